"""What the Python applications share: their environment, job records and producer loop."""

import itertools
import os
import time
from collections.abc import Callable
from pathlib import Path

URL = os.environ["REDIS_URL"]
QUEUE = os.environ["APPS_QUEUE"]
SETTINGS = os.environ["APPS_SETTINGS"]
PREFIX = os.environ.get("APPS_PREFIX")
# If set, the producer keeps this many jobs waiting, instead of sending one in each interval.
BACKLOG = int(os.environ.get("APPS_BACKLOG", 0))
INTERVAL_S = 0.1


def record(name: str, number: int) -> None:
    """Appends a job number to a file in the working directory, where `run` reads it."""
    with open(name, "a") as file:
        file.write(f"{number}\n")


def count(name: str) -> int:
    return Path(name).read_text().count("\n") if os.path.exists(name) else 0


def produce(enqueue: Callable[[int], object]) -> None:
    for number in itertools.count():
        while os.path.exists("paused") or 0 < BACKLOG <= count("acknowledged") - count("done"):
            time.sleep(INTERVAL_S)
        try:
            enqueue(number)
        except Exception as error:  # noqa: BLE001  # each library has its own error types
            print(f"job {number}: {type(error).__name__}: {error}")
            record("errors", number)
        else:
            record("acknowledged", number)
        time.sleep(0 if BACKLOG else INTERVAL_S)
