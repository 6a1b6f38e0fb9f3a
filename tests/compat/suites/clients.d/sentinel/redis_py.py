"""redis-py, with no password for Sentinel. See tests/compat/clients/sentinel."""

import itertools
import os
import sys
import time

from redis import RedisError, Sentinel

addresses, password = os.environ["SENTINELS"], os.environ["PASSWORD"]
hosts = [(host, int(port)) for host, port in (one.split(":") for one in addresses.split(","))]
sentinel = Sentinel(
    hosts, password=password, socket_timeout=2, socket_connect_timeout=2,
    sentinel_kwargs={"socket_timeout": 0.5, "socket_connect_timeout": 0.5, "retry": None},
)
primary, replica = sentinel.master_for("mymaster"), sentinel.slave_for("mymaster")

assert replica.info("replication")["role"] == "slave"
assert Sentinel(hosts, min_other_sentinels=1).discover_master("mymaster")
if sys.argv[1] == "subscriber":
    while True:
        try:
            with primary.pubsub() as pubsub:
                pubsub.subscribe("news")
                while True:
                    if not (message := pubsub.get_message(timeout=1)):
                        pubsub.ping()
                        if not (message := pubsub.get_message(timeout=2)):
                            break
                    if message["type"] == "message":
                        print(message["data"].decode())
        except RedisError:
            time.sleep(0.5)
for number in itertools.count():
    try:
        primary.rpush("redis-py", number)
        print(number, flush=True)
    except RedisError as error:
        print(error, file=sys.stderr)
    time.sleep(0.01)
