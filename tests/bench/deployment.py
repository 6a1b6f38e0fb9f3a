"""Starts servers on loopback for the benchmark scripts. Needs valkey-cli, and openssl for TLS."""

import contextlib
import shlex
import subprocess
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

# The shapes without a replica and an AOF.
SINGLE = ("bare", "tls")


def run(*args: object) -> str:
    words = [str(arg) for arg in args]
    return subprocess.run(words, check=True, capture_output=True, text=True, timeout=120).stdout


def write(file: Path, requests: Iterable[list[str]]) -> Path:
    with file.open("w") as out:
        for args in requests:
            out.write(f"*{len(args)}\r\n" + "".join(f"${len(arg)}\r\n{arg}\r\n" for arg in args))
    return file


@dataclass
class Server:
    pid: int
    port: int
    home: Path
    has_tls: bool

    def ask(self, command: str, expected: str = "") -> str:
        """Repeats a command until its reply contains the expected text."""
        for _ in range(300):
            with contextlib.suppress(subprocess.CalledProcessError):
                reply = run("valkey-cli", "-s", self.home / "socket", *command.split())
                if expected in reply:
                    return reply.strip()
            time.sleep(0.1)
        raise SystemExit(f"{command}: no {expected}\n{(self.home / 'log').read_text()}")

    def load(self, commands: Path) -> None:
        """Runs a file of commands."""
        with commands.open() as lines:
            words = ["valkey-cli", "-s", str(self.home / "socket"), "--pipe"]
            subprocess.run(words, stdin=lines, check=True, capture_output=True, timeout=600)

    def cpu_us(self) -> tuple[float, float]:
        """The CPU time of all threads, and of the command thread."""
        threads = Path(f"/proc/{self.pid}/task").glob("*/schedstat")
        times = {int(one.parent.name): int(one.read_text().split()[0]) / 1000 for one in threads}
        return sum(times.values()), times[self.pid]


@contextlib.contextmanager
def start(program: str, root: Path, port: int, shape: str, is_cluster: bool) -> Iterator[Server]:
    home, has_tls = root / str(port), shape.startswith("tls")
    home.mkdir(exist_ok=True)
    options = f"--bind 127.0.0.1 --dir {home} --unixsocket {home}/socket --logfile {home}/log"
    options += " --repl-diskless-sync-delay 0 --enable-debug-command local"
    options += " --cluster-enabled yes" * is_cluster
    if shape not in SINGLE:
        options += " --appendonly yes --auto-aof-rewrite-percentage 0"
    if has_tls:
        options += f" --port 0 --tls-port {port} --tls-cluster yes --tls-replication yes"
        options += f" --tls-auth-clients no --tls-key-file {root}/key"
        options += f" --tls-cert-file {root}/cert --tls-ca-cert-file {root}/ca"
    else:
        options += f" --port {port}"
    with subprocess.Popen([*shlex.split(program), "--save", "", *options.split()]) as process:
        try:
            server = Server(process.pid, port, home, has_tls)
            server.ask("ACL SETUSER app on >secret ~key:* +@all -@dangerous +config|get", "OK")
            yield server
        finally:
            process.kill()


def deploy(stack: contextlib.ExitStack, program: str, root: Path, port: int, shape: str) -> Server:
    is_cluster = shape != "standalone" or "holdfast" in run(shlex.split(program)[0], "--version")
    primary = stack.enter_context(start(program, root, port, shape, is_cluster))
    if is_cluster:
        primary.ask("CLUSTER ADDSLOTSRANGE 0 16383", "OK")
        primary.ask("CLUSTER INFO", "cluster_state:ok")
    if shape in SINGLE:
        return primary
    replica = stack.enter_context(start(program, root, port + 1, shape, is_cluster))
    if is_cluster:
        replica.ask(f"CLUSTER MEET 127.0.0.1 {port}", "OK")
        replica.ask(f"CLUSTER REPLICATE {primary.ask('CLUSTER MYID')}", "OK")
    else:
        replica.ask(f"REPLICAOF 127.0.0.1 {port}", "OK")
    primary.ask("INFO replication", "state=online")
    if is_cluster and shape == "standalone":
        for server in (primary, replica):
            server.ask("CONFIG SET holdfast-mode standalone", "OK")
    return primary


def issue_certificates(root: Path) -> None:
    new = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
    run(*f"{new} -subj /CN=ca -keyout {root}/ca-key -out {root}/ca".split())
    new += f" -subj /CN=node -keyout {root}/key -out {root}/cert -CA {root}/ca -CAkey {root}/ca-key"
    run(*f"{new} -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1".split())
