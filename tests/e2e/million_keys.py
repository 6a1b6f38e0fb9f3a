"""Writes keys of mixed types through redis-py's cluster client, or reads them all back.

  million_keys.py fill|check HOST PASSWORD COUNT

Both print the same line when every key has its value: the count and a checksum that is computed
on this side, from what was sent (fill) or from what was read (check).
"""

import hashlib
import multiprocessing
import sys
import time
from collections.abc import Callable
from typing import Any

import redis
from redis.cluster import ClusterPipeline, RedisCluster

BATCH = 2000
# Of the numbers, each by a process of its own: the client takes more time than the cluster.
PARTS = 2


def expected(number: int) -> tuple[str, str, Any]:
    """The key and value of a number: strings, hashes and lists, short and long, in turn."""
    key = f"m:{number}"
    kind = number % 4
    if kind == 0:
        return key, "string", f"v{number}"
    if kind == 1:
        return key, "string", f"v{number}" * (1 + number % 40)
    if kind == 2:
        return key, "hash", {f"f{i}": f"{number}.{i}" for i in range(1 + number % 4)}
    return key, "list", [f"{number}-{i}" for i in range(1 + number % 5)]


def write(pipe: ClusterPipeline, key: str, kind: str, value: Any) -> None:
    if kind == "string":
        pipe.set(key, value)
    elif kind == "hash":
        pipe.hset(key, mapping=value)
    else:
        pipe.delete(key)
        pipe.rpush(key, *value)


def read(pipe: ClusterPipeline, key: str, kind: str) -> None:
    if kind == "string":
        pipe.get(key)
    elif kind == "hash":
        pipe.hgetall(key)
    else:
        pipe.lrange(key, 0, -1)


def canonical(key: str, value: object) -> bytes:
    if isinstance(value, dict):
        value = sorted(value.items())
    return f"{key}={value!r}\n".encode()


def execute(build: Callable[[], ClusterPipeline]) -> list[Any]:
    """A pipeline run once more from the start when it fails half-way: each command is idempotent."""
    for attempt in range(20):
        try:
            pipe = build()
            return pipe.execute()
        except (redis.RedisError, OSError) as error:
            print(f"attempt {attempt}: {error!r}", file=sys.stderr)
            time.sleep(0.5)
    raise SystemExit("the cluster did not answer twenty attempts")


def part(verb: str, host: str, password: str, first: int, last: int) -> str:
    """Fills or checks the numbers from first up to last, and gives the checksum of them."""
    client = RedisCluster(host=host, port=6379, password=password, decode_responses=True)
    digest = hashlib.sha256()
    for start in range(first, last, BATCH):
        batch = [expected(number) for number in range(start, min(start + BATCH, last))]

        def build() -> ClusterPipeline:
            pipe = client.pipeline()
            for key, kind, value in batch:
                write(pipe, key, kind, value) if verb == "fill" else read(pipe, key, kind)
            return pipe

        answers = execute(build)
        values = [value for _, _, value in batch] if verb == "fill" else answers
        for (key, _, _), value in zip(batch, values):
            digest.update(canonical(key, value))
    return digest.hexdigest()


def main() -> None:
    verb, host, password, count = sys.argv[1], sys.argv[2], sys.argv[3], int(sys.argv[4])
    bounds = [count * i // PARTS for i in range(PARTS + 1)]
    parts = [(verb, host, password, *pair) for pair in zip(bounds, bounds[1:])]
    with multiprocessing.Pool(PARTS) as pool:
        digests = pool.starmap(part, parts)
    print(f"{count} keys, sha256 {hashlib.sha256(''.join(digests).encode()).hexdigest()}")


if __name__ == "__main__":
    main()
