"""Port blocks that keep concurrent runs apart."""

import fcntl
import socket
import time
from collections.abc import Sequence

from .cache import CACHE


class Ports:
    """A block of 1000 ports that no other run of these tools has, held by a file lock.
    The suites look for free ports themselves, but Tcl 8.6 calls a port free when only
    its IPv6 half is, so two runs at once would take each other's. Blocks lie below
    20000, so that the cluster bus (+10000) stays below the kernel's own range."""

    def __init__(self, blocks: Sequence[int] = range(11000, 20000, 1000)) -> None:
        folder = CACHE / "ports"
        folder.mkdir(parents=True, exist_ok=True)
        while True:
            for self.base in blocks:
                self.lock = open(folder / str(self.base), "w")
                try:
                    fcntl.flock(self.lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    return
                except OSError:
                    self.lock.close()
            time.sleep(1)

    def free(self, first: int = 900, last: int = 1000) -> int:
        """A free port of the block whose cluster bus port is free too."""
        for port in range(self.base + first, self.base + last):
            try:
                for p in (port, port + 10000):
                    with socket.socket() as s:
                        s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                        s.bind(("127.0.0.1", p))
                return port
            except OSError:
                continue
        raise OSError("no free port")

    def options(self) -> list[str]:
        """For test_helper.tcl: its own port is one of the 32 below --baseport."""
        return ["--baseport", str(self.base + 32), "--portcount", "850"]
