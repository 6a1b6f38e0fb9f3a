"""Runs the JSON, probabilistic, time series, array and vector set tests of three libraries."""

import functools
import json
import shutil
import xml.etree.ElementTree as ET
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from .client_builds import SOURCES, VERSIONS, once, pip, python, sh, unpack_sdist
from .client_suites import go_redis_home, pytest, redis_py_home
from .processes import run_group

FAKEREDIS = "2.42.0"
TIMEOUT_S = 900
ARRAY_COMMANDS = (
    "count del get grep info insert lastitems len mget mset next op ring scan seek set".split()
)


@dataclass(frozen=True)
class Run:
    """One suite in one protocol, against a server on loopback."""

    port: int
    protocol: int
    redis_version: str
    # An empty folder for the log and the report.
    out: Path


@dataclass(frozen=True)
class Case:
    name: str
    outcome: Literal["passed", "failed", "skipped"]
    message: str = ""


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
    report = run.out / "report.json"
    other_protocol = {2: 3, 3: 2}[run.protocol]
    command = [
        "env",
        f"ADDRESS=127.0.0.1:{run.port}",
        f"PROTOCOL={run.protocol}",
        f"REDIS_VERSION={run.redis_version}",
        go_redis_tests(),
        "-ginkgo.no-color",
        f"-ginkgo.skip=with protocol version {other_protocol}",
        f"-ginkgo.json-report={report}",
    ]
    execute(run, command, run.out, report)
    cases: dict[str, Case] = {}
    for spec in json.loads(report.read_text())[0]["SpecReports"]:
        name = " ".join([*(spec["ContainerHierarchyTexts"] or []), spec["LeafNodeText"]])
        message = spec.get("Failure", {}).get("Message", "")
        if spec["State"] == "passed":
            case = Case(name, "passed")
        elif spec["State"] not in ("skipped", "pending"):
            case = Case(name, "failed", message)
        elif f"with protocol version {other_protocol}" in name:
            continue
        else:
            case = Case(name, "skipped", message or spec["State"])
        # The JSON tests are declared twice under one name. They count once.
        if name not in cases or case.outcome == "failed":
            cases[name] = case
    return list(cases.values())


@functools.cache
def go_redis_tests() -> Path:
    """A test binary with the unchanged test files of these types, and our own set-up."""
    home = go_redis_home()
    tree = home / "types"
    shutil.rmtree(tree, ignore_errors=True)
    tests = shutil.ignore_patterns("*_test.go")
    shutil.copytree(home / "src", tree, ignore=tests, copy_function=shutil.copyfile)
    tree.chmod(0o755)
    names = ("json", "probabilistic", "timeseries_commands", "array_commands")
    for name in (*names, "vectorset_commands_integration"):
        shutil.copy(home / f"src/{name}_test.go", tree)
    shutil.copy(SOURCES / "go-redis-types/setup_test.go", tree)
    sh("go", "test", "-c", "-vet=off", "-p=1", "-o", home / "types.test", ".", cwd=tree)
    return home / "types.test"


def run_pytest(run: Run, home: Path, tree: Path, arguments: Sequence[str]) -> list[Case]:
    report = run.out / "report.xml"
    options = ["--timeout=60", "--tb=short", f"--junitxml={report}"]
    execute(run, [*pytest(home), *options, *arguments], tree, report)
    cases = []
    for case in ET.parse(report).iter("testcase"):
        name = f"{case.get('classname')}.{case.get('name')}"
        problems = case.findall("failure") + case.findall("error")
        skip = case.find("skipped")
        if problems:
            cases.append(Case(name, "failed", problems[0].get("message", "")))
        elif skip is not None:
            cases.append(Case(name, "skipped", skip.get("message", "")))
        else:
            cases.append(Case(name, "passed"))
    return cases


def execute(run: Run, command: Sequence[str | Path], cwd: Path, report: Path) -> None:
    log = run.out / "suite.log"
    _, why = run_group([str(argument) for argument in command], cwd, TIMEOUT_S, log)
    if why or not report.exists():
        raise RuntimeError(f"the suite did not finish ({why or 'no report'}), see {log}")
