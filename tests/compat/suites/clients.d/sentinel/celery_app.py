"""A Celery worker or producer on `sentinel://`. See tests/compat/clients/sentinel.

A task does the write, and it counts as acknowledged once the producer has the task's result.
"""

import itertools
import os
import sys
import time

from celery import Celery, exceptions
from celery.result import AsyncResult

addresses, password = os.environ["SENTINELS"], os.environ["PASSWORD"]
url = ";".join(f"sentinel://:{password}@{address}" for address in addresses.split(","))
sentinel = {
    "master_name": "mymaster",
    "sentinel_kwargs": {"socket_timeout": 0.25, "socket_connect_timeout": 0.25, "retry": None},
}
timeouts = {"socket_timeout": 1, "socket_connect_timeout": 1, "health_check_interval": 1}
app = Celery(broker=url, backend=url)
app.conf.update(
    broker_transport_options=sentinel | timeouts,
    result_backend_transport_options=sentinel,
    redis_socket_timeout=1,
    redis_socket_connect_timeout=1,
    result_backend_always_retry=True,
    task_acks_late=True,
    worker_enable_remote_control=False,
)
# The default queue has the name of the list that the task writes.
app.conf.task_default_queue = "tasks"


@app.task(name="write")
def write(number: int) -> None:
    app.backend.client.rpush("celery", number)


def wait_for(result: AsyncResult) -> object:
    try:
        return result.get(timeout=3)
    except exceptions.TimeoutError:
        app.backend.result_consumer.stop()
        raise


if sys.argv[1] == "worker":
    app.worker_main(["worker", "--concurrency=1", "--without-gossip"])
else:
    for number in itertools.count():
        try:
            wait_for(write.delay(number))
            print(number, flush=True)
        except Exception as error:
            print(repr(error), file=sys.stderr)
        time.sleep(0.01)
