"""Runs the JSON, probabilistic, time series, array and vector set tests of three libraries."""

import functools
import shutil
from pathlib import Path

from .cases import Case, Run, build_go_tests, run_go_tests, run_pytest
from .client_builds import VERSIONS, once, pip, python, unpack_sdist
from .client_suites import redis_py_home

FAKEREDIS = "2.42.0"
ARRAY_COMMANDS = (
    "count del get grep info insert lastitems len mget mset next op ring scan seek set".split()
)


def redis_py(run: Run) -> list[Case]:
    home = redis_py_home()
    files = [f"test_{name}.py" for name in ("json", "bloom", "timeseries", "vsets")]
    paths = [
        f"{folder}/{file}"
        for folder in ("tests", "tests/test_asyncio")
        for file in (*files, "test_commands.py")
    ]
    selection = " or ".join(files + [f"test_ar{command}" for command in ARRAY_COMMANDS])
    url = f"redis://127.0.0.1:{run.port}/0"
    options = [f"--redis-url={url}", f"--redis-mod-url={url}", f"--protocol={run.protocol}"]
    tree = home / f"redis-{VERSIONS['redis-py']}"
    return run_pytest(run, home, tree, [*options, "-k", selection, *paths])


def fakeredis(run: Run) -> list[Case]:
    """Each test has variants for fakeredis itself and for a real server. Only the latter run."""

    def build(home: Path) -> None:
        python(home)
        # A test file is skipped as a whole without the package that fakeredis needs for its type.
        needed = ["sortedcontainers", "valkey", "jsonpath-ng", "pyprobables", "numpy"]
        pip(home, "install", "pytest", "pytest-asyncio", "pytest-timeout", *needed)
        pip(home, "install", f"fakeredis=={FAKEREDIS}")
        unpack_sdist(home, "fakeredis", FAKEREDIS)

    VERSIONS["fakeredis-types"] = FAKEREDIS
    home = once("fakeredis-types", build)
    # The server's address is fixed in conftest.py, so a copy gets ours.
    source, tree = home / f"fakeredis-{FAKEREDIS}", run.out / "tree"
    shutil.copytree(source / "test", tree / "test")
    shutil.copy(source / "pyproject.toml", tree)
    conftest = tree / "test/conftest.py"
    text = conftest.read_text().replace("6390", str(run.port))
    conftest.write_text(text.replace('"localhost"', '"127.0.0.1"'))
    paths = [
        "test/test_stack",
        "test/test_mixins/test_specific_redis_versions/test_redis_8_8_array_commands.py",
    ]
    return run_pytest(run, home, tree, ["-m", "real", "-k", f"Strict{run.protocol}", *paths])


def go_redis(run: Run) -> list[Case]:
    other_protocol = f"with protocol version {3 if run.protocol == 2 else 2}"
    cases = run_go_tests(run, go_redis_tests(), [f"-ginkgo.skip={other_protocol}"])
    return [case for case in cases if other_protocol not in case.name]


@functools.cache
def go_redis_tests() -> Path:
    files = ("json", "probabilistic", "timeseries_commands", "array_commands")
    return build_go_tests("types", [*files, "vectorset_commands_integration"], ["go-redis-types"])
