"""Slot migration and failover under a running client."""

import re
import time
from typing import Any

from .resp import Resp


class Cluster:
    """The topology changes that a client has to live through."""

    def __init__(self, seed: str) -> None:
        self.host, port = seed.rsplit(":", 1)
        self.port = int(port)
        self.moved: tuple[int, int, str, int] | None = None

    def call(self, port: int, *args: object) -> Any:
        with Resp(self.host, port) as r:
            reply = r(*args)
        if isinstance(reply, RuntimeError):
            raise RuntimeError(f"{' '.join(map(str, args))}: {reply}")
        return reply

    def nodes(self) -> list[tuple[str, int, bool, str]]:
        """[(id, port, is_master, master id)] of the nodes that are well."""
        out = []
        for line in self.call(self.port, "CLUSTER", "NODES").splitlines():
            f = line.split()
            if not re.search(r"fail|handshake|noaddr", f[2]):
                out.append((f[0], int(re.findall(r":(\d+)@", f[1])[0]), "master" in f[2], f[3]))
        return out

    def owner(self, slot: int) -> tuple[str, int, list[int]]:
        """(id, port, replica ports) of a slot."""
        for first, last, master, *replicas in self.call(self.port, "CLUSTER", "SLOTS"):
            if first <= slot <= last:
                return master[2], master[1], [r[1] for r in replicas]
        raise RuntimeError(f"slot {slot} has no owner")

    def slot(self, key: str) -> int:
        return self.call(self.port, "CLUSTER", "KEYSLOT", key)

    def hand_over(self, slot: int, port: int) -> tuple[int, str]:
        """Migrates a slot's keys, leaving both ends in the open state: the client meets ASK."""
        source, source_port, _ = self.owner(slot)
        target = next(n[0] for n in self.nodes() if n[1] == port)
        self.call(port, "CLUSTER", "SETSLOT", slot, "IMPORTING", source)
        self.call(source_port, "CLUSTER", "SETSLOT", slot, "MIGRATING", target)
        while keys := self.call(source_port, "CLUSTER", "GETKEYSINSLOT", slot, 100):
            self.call(source_port, "MIGRATE", self.host, port, "", 0, 5000, "KEYS", *keys)
        return source_port, target

    def settle(self, slot: int, port: int, target: str) -> None:
        others = [n[1] for n in self.nodes() if n[2] and n[1] != port]
        for p in [port, *others]:
            self.call(p, "CLUSTER", "SETSLOT", slot, "NODE", target)

    def step(self, what: str, key: str) -> None:
        slot = self.slot(key)
        if what == "ask":
            _, source_port, _ = self.owner(slot)
            used = [n for n in self.nodes() if n[2] and n[1] != source_port]
            port = used[0][1]
            back, target = self.hand_over(slot, port)
            self.moved = (slot, port, target, back)
        elif what == "moved":
            assert self.moved, "no slot is being moved"
            self.settle(*self.moved[:3])
        elif what == "failover":
            self.undo()  # while both ends of the move are still masters
            _, _, replicas = self.owner(slot)
            if not replicas:
                raise RuntimeError("the slot's master has no replica")
            self.call(replicas[0], "CLUSTER", "FAILOVER")
            end = time.monotonic() + 20
            while "role:master" not in self.call(replicas[0], "INFO", "replication"):
                if time.monotonic() > end:
                    raise TimeoutError("the replica does not take over")
                time.sleep(0.05)

    def undo(self) -> None:
        """Moves the slot back, so that the next client finds what the first one found."""
        if self.moved:
            slot, port, target, back = self.moved
            self.settle(slot, port, target)
            _, target = self.hand_over(slot, back)
            self.settle(slot, back, target)
            self.moved = None
