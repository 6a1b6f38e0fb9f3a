"""What the Python applications share: their environment, job records and producer loop."""

import itertools
import os
import time
from collections.abc import Callable

URL = os.environ["REDIS_URL"]
QUEUE = os.environ["APPS_QUEUE"]
SETTINGS = os.environ["APPS_SETTINGS"]
INTERVAL_S = 0.1


def record(name: str, number: int) -> None:
    """Appends a job number to a file in the working directory, where `run` reads it."""
    with open(name, "a") as file:
        file.write(f"{number}\n")


def produce(enqueue: Callable[[int], object]) -> None:
    for number in itertools.count():
        try:
            enqueue(number)
        except Exception as error:  # noqa: BLE001  # each library has its own error types
            print(f"job {number}: {error!r}")
            record("errors", number)
        else:
            record("acknowledged", number)
        time.sleep(INTERVAL_S)
