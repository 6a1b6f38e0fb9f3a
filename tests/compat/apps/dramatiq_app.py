"""An actor for `python -m dramatiq`, and its producer when run as a program."""

import dramatiq
from dramatiq.brokers.redis import RedisBroker

from workload import PREFIX, QUEUE, URL, produce, record

dramatiq.set_broker(RedisBroker(url=URL, namespace=PREFIX) if PREFIX else RedisBroker(url=URL))


@dramatiq.actor(queue_name=QUEUE)
def job(number: int) -> None:
    record("done", number)


if __name__ == "__main__":
    produce(job.send)
