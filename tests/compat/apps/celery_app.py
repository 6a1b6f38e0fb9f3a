"""A Celery worker or producer, with the server as both broker and result backend."""

import sys

from celery import Celery

from workload import PREFIX, QUEUE, SETTINGS, URL, produce, record

app = Celery("apps", broker=URL, backend=URL)
app.conf.task_default_queue = QUEUE
worker_arguments = ["worker", "--concurrency=1"]
if SETTINGS != "defaults":
    # Gossip and remote control each open a pub/sub channel. With either, a worker that holds a
    # prefetched task when the server goes away can exit with an AttributeError as it closes them.
    worker_arguments.append("--without-gossip")
    app.conf.worker_enable_remote_control = False
    # A connection error from the result backend can otherwise leave the worker alive but idle.
    app.conf.result_backend_always_retry = True
    # Loses fewer tasks, but not none: Celery pops a task before it records it in `unacked`.
    app.conf.task_acks_late = True
    # Tasks that the worker has prefetched when the server goes away stay in the hash `unacked`
    # until the visibility timeout, 1 hour by default. The sweep runs every 100 seconds by default.
    app.conf.broker_transport_options = {"visibility_timeout": 10, "unacked_restore_throttle": 1}
if SETTINGS == "timeouts":
    app.conf.broker_transport_options |= {
        "socket_timeout": 5,
        "socket_connect_timeout": 2,
        "health_check_interval": 5,
    }
    app.conf.redis_socket_timeout = 5
    app.conf.redis_socket_connect_timeout = 2
if PREFIX:
    app.conf.broker_transport_options |= {"global_keyprefix": PREFIX}
    app.conf.result_backend_transport_options = {"global_keyprefix": PREFIX}


@app.task(name="job")
def job(number: int) -> int:
    record("done", number)
    return number


if __name__ == "__main__":
    if sys.argv[1] == "worker":
        app.worker_main(worker_arguments)
    else:
        produce(job.delay)
