"""An RQ worker or producer. The worker is the default one, which forks for each job."""

import sys

from redis import Redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry
from rq import Queue, Worker

from workload import QUEUE, SETTINGS, URL, produce, record


def work() -> None:
    # The worker handles a connection error only while it waits for a job. At any other moment it
    # exits, so the client has to retry. `from_url` configures no retries by default.
    options = {} if SETTINGS == "defaults" else {"retry": Retry(ConstantBackoff(1), 30)}
    connection = Redis.from_url(URL, **options)
    # RQ raises the socket timeout to `worker_ttl` - 5 seconds, which is 415 by default.
    worker_ttl = 16 if SETTINGS == "timeouts" else None
    Worker([QUEUE], connection=connection, worker_ttl=worker_ttl).work()


if __name__ == "__main__":
    if sys.argv[1] == "worker":
        work()
    else:
        queue = Queue(QUEUE, connection=Redis.from_url(URL))
        produce(lambda number: queue.enqueue(record, "done", number))
