"""The keys of a shard. Any of their values can be computed again, to check a copy."""

import os
import random
import subprocess
from dataclasses import dataclass

from servers import PASSWORD, Client, Server

BLOCK_KEYS = 1000
# The probe overwrites the keys whose number is a multiple of this.
PROBED = 10
MOMENT_SAMPLES = 500


def key(number: int) -> str:
    return f"key:{number:012}"


@dataclass(frozen=True)
class Shard:
    """Keys have 16 bytes. Values are random hexadecimal digits, which compress to half at best."""

    keys: int
    value_bytes: int

    def values(self, block: int) -> list[str]:
        size = self.value_bytes
        digits = random.Random(block).randbytes(BLOCK_KEYS * size // 2).hex()
        return [digits[at : at + size] for at in range(0, len(digits), size)]

    def fill(self, server: Server) -> None:
        head = "*3\r\n$3\r\nSET\r\n$16\r\n{}\r\n" + f"${self.value_bytes}\r\n%s\r\n"
        # The key's last digits are the same in every block.
        template = "".join(head.format(f"@{at:03}") for at in range(BLOCK_KEYS))
        command = ["valkey-cli", "-p", str(server.port), "--pipe", "--pipe-timeout", "0"]
        environment = os.environ | {"REDISCLI_AUTH": PASSWORD}
        with subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, env=environment
        ) as pipe:
            assert pipe.stdin
            for block in range(self.keys // BLOCK_KEYS):
                requests = template.replace("@", key(block * BLOCK_KEYS)[:-3])
                pipe.stdin.write((requests % tuple(self.values(block))).encode())

    def check(self, servers: list[Server], writes: dict[str, str]) -> None:
        """Together, the servers have all keys, these writes, and a sample of the first values."""
        if (found := sum(server.keys() for server in servers)) != self.keys:
            raise SystemExit(f"the copy has {found} of {self.keys} keys")
        clients, expected = [Client(server.port) for server in servers], dict(writes)
        clients[0].ask("READONLY")
        for block in random.choices(range(self.keys // BLOCK_KEYS), k=20):
            for at, value in list(enumerate(self.values(block)))[1::PROBED]:
                expected[key(block * BLOCK_KEYS + at)] = value
        for name, value in expected.items():
            if read(clients, name) != value:
                raise SystemExit(f"the copy has a wrong value in {name}")

    def check_moment(self, server: Server, written: list[str]) -> None:
        """A snapshot shows one moment. So of the keys that were first overwritten in this order,
        the later ones have their first values, and no other has."""
        client, has_first_value = Client(server.port), []
        for name in written[:: len(written) // MOMENT_SAMPLES + 1]:
            block, at = divmod(int(name.removeprefix("key:")), BLOCK_KEYS)
            has_first_value.append(read([client], name) == self.values(block)[at])
        if has_first_value[-1:] == [False] or has_first_value != sorted(has_first_value):
            raise SystemExit("the snapshot has writes that were made after it began")


def read(clients: list[Client], name: str) -> str | None:
    for client in clients:
        try:
            return client.ask(f"GET {name}")
        except OSError as error:
            if not str(error).startswith("MOVED"):
                raise
    return None
