"""What redis-py does with a cluster that speaks TLS only; called by the script `tls`.

Each check prints a line; the first that fails ends the run. The last one replaces the certificate of
all nodes while requests go on, and prints the figures.
"""

import socket
import ssl
import subprocess
import sys
import threading
import time
from typing import Any

import redis
from redis.cluster import ClusterNode, LoadBalancingStrategy, RedisCluster

BASE, CERTS, CERTIFICATE = int(sys.argv[1]), sys.argv[2], sys.argv[3]


def tls(name: str = "alice") -> dict[str, Any]:
    return dict(
        ssl=True,
        ssl_ca_certs=f"{CERTS}/ca.crt",
        ssl_certfile=f"{CERTS}/{name}.crt",
        ssl_keyfile=f"{CERTS}/{name}.key",
        ssl_check_hostname=True,
    )


def cluster(**more: Any) -> RedisCluster:
    return RedisCluster(startup_nodes=[ClusterNode("localhost", BASE)], **tls(), **more)


def node(port: int, name: str = "alice", **more: Any) -> redis.Redis:
    return redis.Redis(host="localhost", port=port, decode_responses=True, **tls(name), **more)


def users() -> None:
    assert node(BASE).acl_whoami() == "alice"
    try:
        node(BASE, "nobody", retry=None).ping()
        raise AssertionError("a certificate without a user is let in")
    except redis.AuthenticationError:
        pass
    try:
        plain = dict(tls(), ssl_certfile=None, ssl_keyfile=None)
        redis.Redis(host="localhost", port=BASE, retry=None, **plain).ping()
        raise AssertionError("a client without a certificate is let in")
    except (redis.ConnectionError, ssl.SSLError, OSError):
        pass
    assert int(node(BASE).info("stats")["acl_access_denied_tls_cert"]) >= 1


def keys() -> None:
    rc = cluster()
    for n in range(300):
        assert rc.set(f"key:{n}", n)
    assert all(rc.get(f"key:{n}") == b"%d" % n for n in range(300))
    assert rc.mset({"{t}a": 1, "{t}b": 2}) and rc.mget("{t}a", "{t}b") == [b"1", b"2"]
    big = b"x" * 3_000_000
    assert rc.set("big", big) and rc.get("big") == big


def pipelines() -> None:
    rc = cluster()
    with rc.pipeline() as pipe:
        for n in range(500):
            pipe.incr(f"count:{n}")
        assert pipe.execute() == [1] * 500
    with rc.pipeline(transaction=True) as pipe:
        pipe.set("{t}x", 1).incr("{t}x").get("{t}x")
        assert pipe.execute()[-1] == b"2"


def scripts_and_scans() -> None:
    rc = cluster()
    assert rc.eval("return redis.call('incrby', KEYS[1], ARGV[1])", 1, "n", 5) == 5
    rc.mset_nonatomic({f"scan:{n}": n for n in range(200)})
    assert len(set(rc.scan_iter("scan:*"))) == 200


def messages() -> None:
    rc = cluster()
    listener = rc.pubsub()
    listener.subscribe("channel")
    for _ in range(50):
        listener.get_message(timeout=0.1)
        if rc.publish("channel", "hello"):
            break
    until = time.monotonic() + 10
    while time.monotonic() < until:
        message = listener.get_message(timeout=0.5)
        if message and message["type"] == "message":
            assert message["data"] == b"hello"
            break
    else:
        raise AssertionError("no message came")
    sharded = rc.pubsub()
    sharded.ssubscribe("shard")
    until = time.monotonic() + 10
    while time.monotonic() < until:
        rc.execute_command("SPUBLISH", "shard", "hello")
        message = sharded.get_sharded_message(timeout=0.5)
        if message and message["type"] == "smessage":
            return
    raise AssertionError("no message of the shard came")


def redirections() -> None:
    """A slot moves under the client: ASK, then MOVED, each to a port that speaks TLS."""
    rc = cluster()
    slot = rc.keyslot("{m}1")
    for n in range(20):
        rc.set(f"{{m}}{n}", n)
    owner = rc.nodes_manager.get_node_from_slot(slot)
    other = next(n for n in rc.get_primaries() if n.port != owner.port)
    source, target = node(owner.port), node(other.port)
    source_id, target_id = source.cluster("MYID"), target.cluster("MYID")
    target.cluster("SETSLOT", slot, "IMPORTING", source_id)
    source.cluster("SETSLOT", slot, "MIGRATING", target_id)
    source.execute_command(
        "MIGRATE",
        "127.0.0.1",
        other.port,
        "",
        0,
        5000,
        "AUTH2",
        "node",
        "any",
        "KEYS",
        *[f"{{m}}{n}" for n in range(10)],
    )
    assert all(rc.get(f"{{m}}{n}") == b"%d" % n for n in range(20)), "while it moves"
    source.execute_command(
        "MIGRATE",
        "127.0.0.1",
        other.port,
        "",
        0,
        5000,
        "AUTH2",
        "node",
        "any",
        "KEYS",
        *[f"{{m}}{n}" for n in range(10, 20)],
    )
    for conn in (target, source):
        conn.cluster("SETSLOT", slot, "NODE", target_id)
    assert all(rc.get(f"{{m}}{n}") == b"%d" % n for n in range(20)), "when it has moved"


def failover() -> None:
    rc = cluster(load_balancing_strategy=LoadBalancingStrategy.ROUND_ROBIN)
    assert rc.get("key:1") == b"1"
    replica = rc.get_replicas()[0]
    node(replica.port).cluster("FAILOVER")
    until = time.monotonic() + 20
    while node(replica.port).role()[0] != "master":
        assert time.monotonic() < until, "the replica was not promoted"
        time.sleep(0.1)
    fresh = cluster()
    for n in range(300):
        assert fresh.set(f"key:{n}", n)


def serial(port: int) -> str:
    """The serial number of the certificate that a new connection sees."""
    context = ssl.create_default_context(cafile=f"{CERTS}/ca.crt")
    context.load_cert_chain(f"{CERTS}/alice.crt", f"{CERTS}/alice.key")
    with socket.create_connection(("localhost", port), 5) as plain:
        with context.wrap_socket(plain, server_hostname="localhost") as secured:
            return secured.getpeercert()["serialNumber"]


def renewal() -> None:
    counts, failures, stop = {"kept": 0, "new": 0}, [], threading.Event()

    def load(kind: str) -> None:
        rc = (
            cluster(retry=redis.retry.Retry(redis.backoff.NoBackoff(), 0))
            if kind == "kept"
            else None
        )
        n = 0
        while not stop.is_set():
            try:
                n += 1
                if rc:
                    rc.set(f"load:{n % 1000}", n)
                else:
                    client = node(BASE + n % 6, retry=None)
                    client.ping()
                    client.close()
                counts[kind] += 1
            except Exception as error:
                failures.append(f"{kind}: {type(error).__name__}: {error}")

    threads = [threading.Thread(target=load, args=(kind,)) for kind in ("kept", "kept", "new")]
    for thread in threads:
        thread.start()
    time.sleep(2)
    before = [serial(BASE + at) for at in range(6)]
    shown = []
    for _ in range(3):
        subprocess.run([CERTIFICATE, CERTS, "node"], check=True)
        began = time.monotonic()
        while any(serial(BASE + at) == before[at] for at in range(6)):
            assert time.monotonic() - began < 20, "the new certificate is not shown"
            time.sleep(0.05)
        shown.append(time.monotonic() - began)
        before = [serial(BASE + at) for at in range(6)]
        time.sleep(1)
    stop.set()
    for thread in threads:
        thread.join()
    revisions = {node(BASE + at).info("server")["tls_revision"] for at in range(6)}
    print(
        f"   {counts['kept']} requests by kept connections, {counts['new']} by new ones, "
        f"{len(failures)} failed; three new certificates were shown by all six nodes after "
        f"{', '.join(f'{s:.1f} s' for s in shown)}; tls_revision {revisions}",
        flush=True,
    )
    assert not failures, failures[:5]


for check in (users, keys, pipelines, scripts_and_scans, messages, redirections, failover, renewal):
    began = time.monotonic()
    check()
    print(f"ok {check.__name__} ({time.monotonic() - began:.1f} s)", flush=True)
