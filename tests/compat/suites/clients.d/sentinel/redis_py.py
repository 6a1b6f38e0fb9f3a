"""redis-py, with no password for Sentinel. See tests/compat/clients/sentinel."""

import itertools
import os
import sys
import time

from redis import RedisError, Sentinel

addresses = [address.split(":") for address in os.environ["SENTINELS"].split(",")]
sentinel = Sentinel(
    [(host, int(port)) for host, port in addresses],
    min_other_sentinels=1,
    password=os.environ["PASSWORD"],
    socket_timeout=2,
)
primary = sentinel.master_for("mymaster")
assert sentinel.slave_for("mymaster").info("replication")["role"] == "slave"
for number in itertools.count():
    try:
        primary.rpush("redis-py", number)
        print(number, flush=True)
    except RedisError as error:
        print(error, file=sys.stderr)
    time.sleep(0.01)
