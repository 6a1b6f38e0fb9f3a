"""What one step costs: time, CPU time, memory, and the longest wait of a client."""

import multiprocessing
import os
import random
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from multiprocessing.connection import Connection
from pathlib import Path

from data import PROBED, Shard, key
from servers import Agent, Client, Process, Server

REQUEST_PERIOD_S = 0.001


@dataclass
class Cost:
    seconds: float = 0
    cpu_seconds: float = 0
    # Of the largest server, with the pages that its child process has copied.
    peak_mb: float = 0
    agent_mb: float = 0
    pause_ms: float = 0
    # The last value of each key that the probe has written, in the order of their first writes.
    writes: dict[str, str] = field(default_factory=dict)


def cpu_seconds(process: Process) -> float:
    """With its children."""
    fields = Path(f"/proc/{process.child.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


def peak_mb(process: Process) -> float:
    lines = Path(f"/proc/{process.child.pid}/status").read_text().splitlines()
    sizes = {line.split()[0]: int(line.split()[1]) for line in lines if line.endswith("kB")}
    return (sizes["VmHWM:"] - sizes["RssFile:"]) * 1024 / 1e6


def queued_s(*pids: int) -> float:
    """For how long their first threads have waited for a core."""
    return sum(int(Path(f"/proc/{pid}/schedstat").read_text().split()[1]) for pid in pids) / 1e9


def probe(servers: list[Server], shard: Shard | None, parent: Connection) -> None:
    """Sends PING to each server, and with a shard overwrites a key, until the parent asks for the
    longest wait and the most that a child process has copied. A busy host adds little to a wait."""
    clients = {server.port: (Client(server.port), server.child.pid) for server in servers}
    longest_s, copied_bytes, rounds, writes = 0.0, 0, 0, dict[str, str]()
    # Valkey can refuse writes during a split of many keys. The node must not.
    refusals = ("MOVED", "LOADING") + (() if servers[0].is_ours else ("CLUSTERDOWN",))

    def ask(port: int, line: str) -> str:
        nonlocal longest_s
        client, pid = clients[port]
        began = time.perf_counter() - queued_s(pid, os.getpid())
        try:
            reply = client.ask(line)
        except OSError as error:
            if not (reply := str(error)).startswith(refusals):
                raise
        longest_s = max(longest_s, time.perf_counter() - queued_s(pid, os.getpid()) - began)
        return reply

    while not parent.poll(REQUEST_PERIOD_S):
        for port in clients:
            ask(port, "PING")
        if shard:
            name = key(random.randrange(0, shard.keys, PROBED))
            value = random.randbytes(shard.value_bytes // 2).hex()
            if (reply := ask(servers[0].port, f"SET {name} {value}")).startswith("MOVED"):
                reply = ask(int(reply.rsplit(":", 1)[1]), f"SET {name} {value}")
            if reply == "OK":
                writes[name] = value
        if (rounds := rounds + 1) % 100 == 0:
            info = ask(servers[0].port, "INFO persistence").partition("current_cow_peak:")[2]
            copied_bytes = max(copied_bytes, int(info.split()[0]) if info else 0)
    parent.send((longest_s, copied_bytes, writes))


@contextmanager
def measure(
    servers: list[Server], written: Shard | None, agent: Agent | None = None
) -> Iterator[Cost]:
    """The result is complete after the block."""
    cost, processes = Cost(), [*servers, *filter(None, [agent])]
    for server in servers:
        Path(f"/proc/{server.child.pid}/clear_refs").write_text("5")
    # A process of its own, because a thread would wait for Python's lock.
    own_end, other_end = multiprocessing.Pipe()
    forking = multiprocessing.get_context("fork")
    client = forking.Process(target=probe, args=(servers, written, other_end))
    client.start()
    other_end.close()
    try:
        cpu_before, began = sum(map(cpu_seconds, processes)), time.monotonic()
        yield cost
        cost.seconds = time.monotonic() - began
        cost.cpu_seconds = sum(map(cpu_seconds, processes)) - cpu_before
        own_end.send(None)
        longest_s, copied_bytes, cost.writes = own_end.recv()
    finally:
        client.kill()
        client.join()
    cost.pause_ms = longest_s * 1000
    cost.peak_mb = max(peak_mb(servers[0]) + copied_bytes / 1e6, *map(peak_mb, servers))
    cost.agent_mb = peak_mb(agent) if agent else 0
