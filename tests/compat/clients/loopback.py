"""Starts nodes and gateways on loopback, and forms a cluster of them without the operator."""

import itertools
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Self

COMPAT = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(COMPAT / "suites"))

from runner.processes import crashes, end_group, start_group, temporary
from runner.resp import Resp

PASSWORD = "secret"
# How far each port of a node is from its client port.
READ, SENTINEL, CONTROL, BUS = 1, 2, 3, 4


def ask(port: int, *args: object, user: str = "default") -> Any:
    with Resp("127.0.0.1", port) as connection:
        connection("AUTH", user, PASSWORD)
        return connection(*args)


def control(node: int, *args: object) -> Any:
    return ask(node + CONTROL, *args, user="holdfast")


def url(port: int, database: int = 0) -> str:
    return f"redis://default:{PASSWORD}@127.0.0.1:{port}/{database}"


def wait(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        try:
            if holds():
                return
        except OSError:
            pass
        time.sleep(0.1)
    raise TimeoutError(f"waited a minute until {what}")


class Cluster:
    """Servers, named by their client ports, and their clients. All end with the `with` block.

    The block fails if a server has exited or panicked. A failure prints the end of each log.
    """

    def __init__(self, program: str, first_port: int) -> None:
        self.directory = Path(temporary("holdfast-loopback-"))
        self._program = os.path.abspath(program)
        self._ports = itertools.count(first_port, 5)
        self._processes: list[subprocess.Popen[Any]] = []
        self._servers: dict[int, subprocess.Popen[Any]] = {}
        (self.directory / "password").write_text(PASSWORD)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error: object, *_: object) -> None:
        faults = [f"{port} exited" for port, one in self._servers.items() if one.poll() is not None]
        for log in self.directory.glob("[0-9]*.err"):
            faults += crashes(log.read_text())
        if error or faults:
            for log in sorted([*self.directory.glob("*.err"), *self.directory.glob("[0-9]*.out")]):
                print(f"{log.name}:", *log.read_text().splitlines()[-8:], sep="\n  ", file=sys.stderr)
        for process in reversed(self._processes):
            end_group(process, grace=0.2)
        shutil.rmtree(self.directory)
        assert not faults, faults

    def start(self, name: str, command: Sequence[object], **env: object) -> subprocess.Popen[Any]:
        """Starts a program, with its output in the files NAME.out and NAME.err of `directory`."""
        variables = os.environ | {key: str(value) for key, value in env.items()}
        path = self.directory / name
        with open(f"{path}.out", "w") as out, open(f"{path}.err", "w") as err:
            process = start_group(list(map(str, command)), stdout=out, stderr=err, env=variables)
        self._processes.append(process)
        return process

    def form_standalone(self, directives: str = "") -> tuple[int, int]:
        """Starts one shard and three arbiters. Returns the primary and the replica."""
        primary, replica = (self._node(f"--holdfast-mode standalone {directives}") for _ in range(2))
        arbiters = [self._node("--holdfast-arbiter yes") for _ in range(3)]
        ids = self._join([primary])
        assert control(replica, "CLUSTER", "REPLICATE", ids[primary]) == "OK"
        voters = ("HOLDFAST", "VOTERS", *(ids[port] for port in arbiters))
        wait("the arbiters are known", lambda: control(primary, *voters) == "OK")
        for port in (primary, replica):
            wait("they vote", lambda: "voters:arbiters" in control(port, "CLUSTER", "INFO"))
        return primary, replica

    def form_shards(self, count: int) -> list[int]:
        """Starts primaries in cluster mode, and returns them."""
        primaries = [self._node("") for _ in range(count)]
        self._join(primaries)
        return primaries

    def gateway(self, nodes: Sequence[int], options: str = "") -> int:
        port = next(self._ports)
        seeds = ",".join(f"127.0.0.1:{node + BUS}" for node in nodes)
        self._serve(port, "gateway", "--nodes", seeds, *options.split())
        wait("the gateway reaches every shard", lambda: isinstance(ask(port, "DBSIZE"), int))
        return port

    def freeze(self, node: int) -> None:
        """As on a dead host, no port answers and no connection closes."""
        self._servers[node].send_signal(signal.SIGSTOP)

    def thaw(self, node: int) -> None:
        self._servers[node].send_signal(signal.SIGCONT)

    def kill(self, node: int) -> None:
        self._servers.pop(node).kill()

    def _serve(self, port: int, *args: object) -> None:
        password = ["--control-password-file", self.directory / "password"]
        command = [self._program, *args, "--bind", "127.0.0.1", "--port", port, *password]
        self._servers[port] = self.start(str(port), command)

    def _node(self, directives: str) -> int:
        port = next(self._ports)
        (self.directory / str(port)).mkdir()
        directives += f""" --cluster-enabled yes --cluster-port {port + BUS}
            --control-port {port + CONTROL} --requirepass {PASSWORD} --masterauth {PASSWORD}
            --read-port {port + READ} --sentinel-port {port + SENTINEL}"""
        self._serve(port, *directives.split(), "--dir", self.directory / str(port), "--save", "")
        wait(f"{port} answers", lambda: control(port, "PING") == "PONG")
        return port

    def _join(self, primaries: list[int]) -> dict[int, str]:
        """Divides the slots among the primaries, and introduces all nodes. Returns their IDs."""
        ids = {port: control(port, "CLUSTER", "MYID") for port in self._servers}
        for index, port in enumerate(primaries):
            first, end = (16384 * bound // len(primaries) for bound in (index, index + 1))
            assert control(port, "CLUSTER", "ADDSLOTSRANGE", first, end - 1) == "OK"
        for port, other in itertools.combinations(ids, 2):
            control(port, "CLUSTER", "MEET", "127.0.0.1", other, other + BUS)
        for port, other in itertools.product(ids, primaries):
            wait(f"{port} knows {other}", lambda: ids[other] in control(port, "CLUSTER", "NODES"))
        return ids
