"""A minimal RESP2 client for setting servers up."""

import socket
import time
from typing import Any, Self


class Resp:
    """Just enough RESP2 to set a server up; the suites bring their own clients."""

    def __init__(self, host: str, port: int, timeout: float = 5.0) -> None:
        self.sock = socket.create_connection((host, int(port)), timeout)
        self.file = self.sock.makefile("rb")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.sock.close()

    def __call__(self, *args: object) -> Any:
        out = b"*%d\r\n" % len(args)
        for arg in (str(arg).encode() for arg in args):
            out += b"$%d\r\n%s\r\n" % (len(arg), arg)
        self.sock.sendall(out)
        return self.reply()

    def reply(self) -> Any:
        line = self.file.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("closed by the server")
        kind, rest = line[:1], line[1:-2]
        if kind == b"+":
            return rest.decode()
        if kind == b"-":
            return RuntimeError(rest.decode(errors="replace"))
        if kind == b":":
            return int(rest)
        if kind == b"$":
            return (
                None
                if rest == b"-1"
                else self.file.read(int(rest) + 2)[:-2].decode(errors="replace")
            )
        if kind == b"*":
            return [self.reply() for _ in range(int(rest))]
        raise ConnectionError(f"not RESP2: {line!r}")


def answers(host: str, port: int, within: float) -> bool:
    """Whether the server takes commands (a -LOADING or -NOAUTH is an answer) in time."""
    end = time.monotonic() + within
    while True:
        try:
            with Resp(host, port, 2) as r:
                if "LOADING" not in str(r("PING")):
                    return True
        except OSError:
            pass
        if time.monotonic() > end:
            return False
        time.sleep(0.05)


def own_all_slots(host: str, port: int, within: float = 20.0) -> None:
    """Makes a lone cluster node serve every slot, as Redis's CI does for this mode."""
    with Resp(host, port) as r:
        info = str(r("CLUSTER", "INFO"))
        if "cluster_slots_assigned:0" in info:
            done = r("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
            if isinstance(done, RuntimeError):  # older servers and early ones lack the range form
                r("CLUSTER", "ADDSLOTS", *range(16384))
        end = time.monotonic() + within
        while "cluster_state:ok" not in str(r("CLUSTER", "INFO")):
            if time.monotonic() > end:
                raise TimeoutError("the node's cluster_state does not become ok")
            time.sleep(0.1)
