"""Checks that Django's Redis cache backend reads back what it has written.

Each round reads all keys and then sets them to the round's number. The read comes first, and a
round whose read fails writes nothing, so that a new write cannot hide a lost one.
"""

from django.conf import settings
from django.core.cache import cache

from workload import QUEUE, SETTINGS, URL, produce, record

# In different hash slots, which a Redis Cluster would refuse in one command.
KEYS = ["user:17", "session:abc", "page:/home", "cart:4", "feature-flags"]


class Checker:
    def __init__(self) -> None:
        # The last acknowledged write and every write attempted after it.
        self._allowed: list[int] = []

    def round(self, number: int) -> None:
        if self._allowed:
            found = cache.get_many(KEYS)
            if any(found.get(key) not in self._allowed for key in KEYS):
                print(f"round {number}: read {found}, expected one of {self._allowed}")
                record("wrong", number)
            self._allowed.append(number)
        cache.set_many(dict.fromkeys(KEYS, number))
        self._allowed = [number]
        record("done", number)


if __name__ == "__main__":
    timeouts = {"socket_timeout": 2, "socket_connect_timeout": 2}
    backend = {
        "BACKEND": "django.core.cache.backends.redis.RedisCache",
        "LOCATION": URL,
        "KEY_PREFIX": QUEUE,
        "OPTIONS": timeouts if SETTINGS == "timeouts" else {},
    }
    settings.configure(CACHES={"default": backend})
    produce(Checker().round)
