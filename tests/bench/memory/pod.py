"""A node with the settings of a small pod, and the most memory that it has had."""

import contextlib
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

MIB = 1 << 20
LIMIT = 128 * MIB
MAXMEMORY = LIMIT * 3 // 4
END = b"the-end-of-the-replies"

Request = Sequence[bytes]


def encode(request: Request) -> bytes:
    return b"*%d\r\n" % len(request) + b"".join(b"$%d\r\n%s\r\n" % (len(it), it) for it in request)


def wait_for(what: str, holds: Callable[[], object], seconds: float = 30) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        with contextlib.suppress(OSError):
            if holds():
                return
        time.sleep(0.02)
    raise TimeoutError(f"waited in vain for {what}")


@dataclass
class Pod:
    process: subprocess.Popen[bytes]
    port: int

    def connect(self) -> socket.socket:
        return socket.create_connection(("127.0.0.1", self.port), 120)

    def ask(self, *request: object) -> bytes:
        """The reply, which must be a single value. An error raises."""
        with self.connect() as connection, connection.makefile("rb") as replies:
            connection.sendall(encode([str(it).encode() for it in request]))
            line = replies.readline()
            if line[:1] in (b"", b"-"):
                raise OSError(f"{request[0]}: {line!r}")
            return replies.read(int(line[1:])) if line[:1] == b"$" else line[1:-2]

    def send(self, requests: bytes) -> str:
        """Discards the replies. Returns "served", "closed", or the first error among them."""
        head, tail = b"", b""
        with contextlib.suppress(ConnectionError), self.connect() as connection:
            with contextlib.suppress(ConnectionError):
                connection.sendall(requests + encode([b"ECHO", END]))
            while not tail.endswith(END + b"\r\n") and (part := connection.recv(MIB)):
                head, tail = head + part[: 4096 - len(head)], (tail + part[-64:])[-64:]
        errors = [it for it in head.split(b"\r\n") if it[:1] == b"-" and it[1:3].isalpha()]
        if errors and tail.endswith(END + b"\r\n"):
            return errors[0][1:].decode(errors="replace")
        return "served" if tail.endswith(END + b"\r\n") else "closed"

    def info(self, field: str) -> str:
        lines = (
            self.ask("INFO", "memory", "stats", "replication", "persistence", "search")
            .decode()
            .splitlines()
        )
        return dict(line.split(":", 1) for line in lines if ":" in line).get(field, "")

    def wait_until_indexed(self) -> None:
        """A backfill may also stop for lack of memory."""
        before = None
        while self.info("search_number_of_active_indexes_indexing") != "0":
            if before == (before := self.info("search_used_memory_indexes")):
                return
            time.sleep(0.5)

    def peak(self) -> int:
        """The largest resident set so far, without the program's code."""
        lines = Path(f"/proc/{self.process.pid}/status").read_text().splitlines()
        sizes = {line.split()[0]: int(line.split()[1]) for line in lines if line.endswith("kB")}
        return (sizes["VmHWM:"] - sizes["RssFile:"]) * 1024


@contextlib.contextmanager
def start(program: Sequence[str], home: Path, port: int, *options: str) -> Iterator[Pod]:
    """Ends it with SIGKILL."""
    home.mkdir(exist_ok=True)
    usual = f"""--bind 127.0.0.1 --port {port} --dir {home} --logfile {home}/log --appendonly yes
        --maxmemory {MAXMEMORY} --maxmemory-clients 10% --holdfast-memory-limit {LIMIT}
        --repl-diskless-sync-delay 0 --cluster-enabled no --search-timeout 0"""
    command = [program[0], "--save", "", *usual.split(), *options, *program[1:]]
    with subprocess.Popen(command) as process:
        try:
            pod = Pod(process, port)
            wait_for("the node to start", lambda: pod.ask("PING"))
            if process.poll() is not None:
                raise SystemExit(f"the node has ended; is port {port} in use?")
            yield pod
        finally:
            process.kill()
