"""Uses the methods of django-redis that send a transaction, on keys in many slots."""

import os

from django.conf import settings
from django.core.cache import cache

BACKEND = "django_redis.cache.RedisCache"
settings.configure(CACHES={"default": {"BACKEND": BACKEND, "LOCATION": os.environ["REDIS_URL"]}})

pages = {f"page:{number}": {"views": number} for number in range(10, 50)}
names = list(pages)
cache.set_many(pages, 600)
assert cache.get_many([*names, "missing"]) == pages
assert all(0 < cache.ttl(name) <= 600 for name in names)
assert cache.delete_pattern("page:[12]*") == 20
assert list(cache.get_many(names)) == names[20:]
assert cache.delete_many(names) == 20
print("passed")
