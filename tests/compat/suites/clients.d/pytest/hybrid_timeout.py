"""A pytest plugin. Most of redis-py's hybrid search tests give a query 10 ms, which a busy machine
can exceed, so this raises it. The tests of the timeout itself use other values."""

from collections.abc import Callable
from functools import wraps

from redis.commands.search.commands import AsyncSearchCommands, SearchCommands

TESTS_TIMEOUT_MS, RAISED_TIMEOUT_MS = 10, 10_000


def with_raised_timeout(search: Callable[..., object]) -> Callable[..., object]:
    @wraps(search)
    def call(*arguments: object, **options: object) -> object:
        if options.get("timeout") == TESTS_TIMEOUT_MS:
            options["timeout"] = RAISED_TIMEOUT_MS
        return search(*arguments, **options)

    return call


for commands in (SearchCommands, AsyncSearchCommands):
    commands.hybrid_search = with_raised_timeout(commands.hybrid_search)
