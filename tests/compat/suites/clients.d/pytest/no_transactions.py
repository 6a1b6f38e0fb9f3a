"""A pytest plugin. redis-py's search tests load their data in pipelines, which are transactions by
default. A gateway refuses those across slots, so this turns the default off, as its users must."""

from functools import partialmethod

import redis
import redis.asyncio
from redis.commands.search import AsyncSearch, Search

for client in (redis.Redis, redis.asyncio.Redis, Search, AsyncSearch):
    client.pipeline = partialmethod(client.pipeline, transaction=False)
