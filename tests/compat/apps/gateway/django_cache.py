"""Uses each method of Django's Redis cache on keys in many slots. It empties the database."""

import os

from django.conf import settings
from django.core.cache import cache

BACKEND = "django.core.cache.backends.redis.RedisCache"
settings.configure(CACHES={"default": {"BACKEND": BACKEND, "LOCATION": os.environ["REDIS_URL"]}})

pages = {f"page:{number}": {"views": number} for number in range(40)}
names = list(pages)
for timeout in (None, 600):
    assert cache.set_many(pages, timeout) == []
    assert cache.get_many([*names, "missing"]) == pages
server = cache._cache.get_client()
assert all(0 < server.ttl(cache.make_key(name)) <= 600 for name in names)

assert cache.touch("page:1", None) and server.ttl(cache.make_key("page:1")) == -1
assert cache.touch("page:2", 5000) and server.ttl(cache.make_key("page:2")) > 600
assert not cache.touch("missing")
assert cache.add("count", 1) and not cache.add("count", 7)
assert (cache.incr("count", 4), cache.decr("count"), cache.get("count")) == (5, 4, 4)
assert cache.get_or_set("lazy", lambda: "made") == "made" and cache.has_key("lazy")
assert cache.delete("lazy") and not cache.delete("lazy")

cache.delete_many(names[:20])
assert list(cache.get_many(names)) == names[20:]
assert cache.clear()
assert cache.get_many([*names, "count"]) == {} and server.dbsize() == 0
print("passed")
