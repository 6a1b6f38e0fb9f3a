"""A Celery worker or producer on `sentinel://`. See tests/compat/clients/sentinel.

A task does the write, and it counts as acknowledged once the producer has the task's result.
"""

import itertools
import os
import sys
import time

from celery import Celery

URL = ";".join(
    f"sentinel://:{os.environ['PASSWORD']}@{address}"
    for address in os.environ["SENTINELS"].split(",")
)
app = Celery("sentinel", broker=URL, backend=URL)
app.conf.update(
    broker_transport_options={"master_name": "mymaster"},
    result_backend_transport_options={"master_name": "mymaster"},
    result_backend_always_retry=True,
    task_default_queue="tasks",
    worker_enable_remote_control=False,
)


@app.task(name="write")
def write(number: int) -> None:
    app.backend.client.rpush("celery", number)


if sys.argv[1] == "worker":
    app.worker_main(["worker", "--pool=solo", "--without-gossip", "--without-mingle"])
else:
    for number in itertools.count():
        try:
            write.delay(number).get(timeout=5)
            print(number, flush=True)
        except Exception as error:
            print(repr(error), file=sys.stderr)
        time.sleep(0.01)
