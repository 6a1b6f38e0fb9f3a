"""One connection of redis-py that neither retries nor reconnects. See ../README.md."""

import json
import os
import sys

from redis import Redis, ResponseError
from redis.backoff import NoBackoff
from redis.retry import Retry


def say(value: object) -> None:
    print(json.dumps(value, default=lambda error: {"error": str(error)}), flush=True)


client = Redis.from_url(
    os.environ["REDIS_URL"], retry=Retry(NoBackoff(), 0), socket_timeout=None, decode_responses=True
)
for line in sys.stdin:
    commands = json.loads(line)
    if commands[0][0] == "SUBSCRIBE":
        subscriber = client.pubsub()
        subscriber.subscribe(commands[0][1])
        for message in subscriber.listen():
            say([message["data"]])
    elif len(commands) == 1:
        try:
            say([client.execute_command(*commands[0])])
        except ResponseError as error:
            say([error])
    else:
        pipeline = client.pipeline(transaction=False)
        for command in commands:
            pipeline.execute_command(*command)
        say(pipeline.execute(raise_on_error=False))
