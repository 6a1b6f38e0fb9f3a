"""Writes data of every core type, and reads it back with ordinary commands, without DUMP."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event
from typing import Any

from redis import Connection
from redis.exceptions import MovedError

PASSWORD = "moving-day"
LIBRARY = "#!lua name={0}\nredis.register_function('{0}', function() return {1} end)"
READS = {b"string": ["GET"], b"list": ["LRANGE", 0, -1], b"set": ["SMEMBERS"], b"hash": ["HGETALL"],
         b"zset": ["ZRANGE", 0, -1, "WITHSCORES"], b"stream": ["XRANGE", "-", "+"]}


class Client:
    """Follows redirects, retries nothing, and returns RESP3 replies as they are."""

    def __init__(self, host: str, db: int = 0) -> None:
        self.host, self.db = host, db
        self.links: dict[str, Connection] = {}

    def __call__(self, *args: Any) -> Any:
        if self.host not in self.links:
            self.links[self.host] = Connection(self.host, db=self.db, password=PASSWORD, protocol=3, socket_timeout=30)
        self.links[self.host].send_command(*args)
        try:
            return self.links[self.host].read_response()
        except MovedError as moved:
            self.host = moved.host
            return self(*args)


def write(ask: Client, n: int, field_ttls: bool) -> None:
    """Small and large encodings. Later calls also change the keys of earlier ones."""
    k, items = n % 20, [f"{n}-{i}" for i in range(600 if n < 3 else 3)]
    ask("SET", b"\xff\0 %d" % n, bytes(range(256)) * (9000 if n == 0 else 1), "EX", 9000 + n)
    ask("RPUSH", f"list{k}", n, "x" * 16378, *items)
    ask("SADD", f"set{k}", *items)
    ask("HSET", f"hash{k}", *(part for item in items for part in (item, n)))
    ask("ZADD", f"zset{k}", "-inf", "low", *(part for item in items for part in (n / 7, item)))
    script = f"""INCR count{k}; SADD numbers{k} {n}; SPOP set{k}; LPOP list{k}; EXPIRE zset{k} 9000;
        PFADD unique{k} {n}; SETBIT bits{k} {n} 1; GEOADD geo{k} 13.4 52.5 {n}; DEL count{k + 7};
        XGROUP CREATE stream{k} g{n} $ MKSTREAM; XADD stream{k} {n}-1 a 1; XADD stream{k} {n}-2 b 2;
        XADD stream{k} {n}-3 c 3; XREADGROUP GROUP g{n} worker COUNT 2 STREAMS stream{k} >;
        XACK stream{k} g{n} {n}-1; XDEL stream{k} {n}-1; XCLAIM stream{k} g{n} other 0 {n}-2"""
    if field_ttls:
        script += f"; HEXPIRE hash{k} 9000 FIELDS 1 {n}-0; HINCRBY hash{k} {n}-0 5"
    for line in script.split(";"):
        ask(*line.split())


@contextmanager
def writing(host: str, databases: list[int], field_ttls: bool, first: int) -> Iterator[None]:
    """Writes during the block, and ten more rounds after it."""
    clients, done = [Client(host, db) for db in databases], Event()

    def run() -> None:
        left = 10
        for n in range(first, first + 1000):
            write(clients[n % len(clients)], n, field_ttls)
            if not (left := left - done.wait(0.1)):
                return
        raise TimeoutError("the block has outlasted the writer")

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(run)
        try:
            yield
        finally:
            done.set()
        writer.result()


def read_key(ask: Client, key: bytes) -> list[Any]:
    command, *rest = READS[kind := ask("TYPE", key)]
    value = ask(command, key, *rest)
    found = [kind, ask("PEXPIRETIME", key), sorted(value) if kind == b"set" else value]
    if kind == b"hash":
        found.append(ask("HPEXPIRETIME", key, "FIELDS", len(value), *sorted(value)))
    if kind == b"stream":
        stream = ask("XINFO", "STREAM", key, "FULL", "COUNT", 0)
        found += [stream[name] for name in (b"last-generated-id", b"max-deleted-entry-id", b"entries-added")]
        for group in stream[b"groups"]:
            found += [group[name] for name in (b"name", b"last-delivered-id", b"entries-read", b"pending")]
            found.append([consumer[b"name"] for consumer in group[b"consumers"]])
    return found


def read(primaries: list[str]) -> dict[object, Any]:
    libraries = [sorted(it[b"library_code"] for it in Client(host)("FUNCTION", "LIST", "WITHCODE")) for host in primaries]
    found: dict[object, Any] = {"libraries": set(map(tuple, libraries))}
    for host in primaries:
        for line in Client(host)("INFO", "keyspace").splitlines()[1:]:
            ask = Client(host, int(line[2:].split(b":")[0]))
            for key in ask("KEYS", "*"):
                found[ask.db, key] = read_key(ask, key)
                assert ask.host == host, f"{host} has {key!r} without its slot"
    return found


def assert_equal(expected: dict[object, Any], primaries: list[str], what: str) -> None:
    found = read(primaries)
    for key in expected.keys() | found.keys():
        assert expected.get(key) == found.get(key), f"{what}: {key}\n{expected.get(key)!s:.2000}\n{found.get(key)!s:.2000}"
    assert len(found) > 100
    print(f"{what}: {len(found) - 1} keys are equal", flush=True)
