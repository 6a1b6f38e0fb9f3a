"""Checks what current clients do only with a current server: current.py PORT VALKEY_CLI"""

import subprocess
import sys
import time

from redis.cache import CacheConfig
from redis.cluster import RedisCluster

PORT = int(sys.argv[1])
KEYS = [f"cached:{number}" for number in range(100)]


def reads(client: RedisCluster) -> int:
    stats = client.info("commandstats", target_nodes="all")
    return sum(node.get("cmdstat_get", {}).get("calls", 0) for node in stats.values())


def check_caching(writer: RedisCluster, reader: RedisCluster, value: bytes) -> None:
    for key in KEYS:
        writer.set(key, value)
    deadline = time.monotonic() + 10
    while [reader.get(key) for key in KEYS] != [value] * len(KEYS):
        assert time.monotonic() < deadline, "the cache was not invalidated"
    # The client may empty its cache while it learns a new topology.
    before = 0
    while (after := reads(writer)) != before:
        assert time.monotonic() < deadline, "the reads were not served from the cache"
        assert all(reader.get(key) == value for key in KEYS)
        before = after
    assert before >= len(KEYS)


def reshard(client: RedisCluster) -> None:
    source, target = client.get_primaries()[:2]
    before = client.dbsize(target_nodes=target)
    command = [sys.argv[2], "--cluster", "reshard", f"127.0.0.1:{PORT}", "--cluster-yes"]
    command += ["--cluster-from", client.cluster_myid(source), "--cluster-to", client.cluster_myid(target)]
    command += ["--cluster-slots", "3000", "--cluster-use-atomic-slot-migration"]
    done = subprocess.run(command, capture_output=True, timeout=60)
    assert done.returncode == 0, done.stdout[-1000:] + done.stderr
    assert client.dbsize(target_nodes=target) > before


def main() -> None:
    writer = RedisCluster("127.0.0.1", PORT)
    reader = RedisCluster("127.0.0.1", PORT, protocol=3, cache_config=CacheConfig())
    check_caching(writer, reader, b"first")
    check_caching(writer, reader, b"second")
    reshard(writer)
    assert all(writer.get(key) == b"second" for key in KEYS)
    check_caching(writer, reader, b"third")
    print("passed: redis-py's client-side caching and valkey-cli's atomic resharding")


main()
