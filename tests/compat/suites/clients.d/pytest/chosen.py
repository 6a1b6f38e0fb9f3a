"""A pytest plugin. It runs only the tests whose name in the JUnit report matches $CHOSEN_TESTS."""

import os
import re

import pytest
from _pytest.junitxml import mangle_test_address


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    pattern = re.compile(os.environ["CHOSEN_TESTS"])
    items[:] = [it for it in items if pattern.search(".".join(mangle_test_address(it.nodeid)))]
