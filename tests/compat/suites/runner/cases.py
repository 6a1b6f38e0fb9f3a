"""Runs pytest and Go test binaries, and reads the outcome of each test from their reports."""

import json
import re
import shutil
import xml.etree.ElementTree as ET
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from .client_builds import SOURCES, sh
from .client_suites import go_redis_home, pytest
from .processes import run_group

TIMEOUT_S = 1800


@dataclass(frozen=True)
class Run:
    """One suite in one protocol, against a server on loopback."""

    port: int
    # None if the suite chooses.
    protocol: int | None
    redis_version: str
    # An empty folder for the log and the report.
    out: Path
    # A regular expression. Only the tests run whose name has a match.
    chosen: str = ""
    # If `port` is a gateway's, the port of a node behind it.
    shard_port: int | None = None


@dataclass(frozen=True)
class Case:
    name: str
    outcome: Literal["passed", "failed", "skipped"]
    message: str = ""


def run_pytest(
    run: Run, home: Path, tree: Path, arguments: Sequence[str], variables: Sequence[str] = ()
) -> list[Case]:
    report = run.out / "report.xml"
    environment = ["env", f"CHOSEN_TESTS={run.chosen}", *variables]
    options = ["-p", "chosen", "--timeout=120", "--tb=short", f"--junitxml={report}"]
    execute(run, [*environment, *pytest(home), *options, *arguments], tree, report)
    cases: dict[str, Case] = {}
    for case in ET.parse(report).iter("testcase"):
        name = f"{case.get('classname')}.{case.get('name')}"
        problems = case.findall("failure") + case.findall("error")
        skip = case.find("skipped")
        # A test that fails, and then fails in its teardown, is reported twice.
        if problems:
            cases.setdefault(name, Case(name, "failed", problems[0].get("message", "")))
        elif skip is not None:
            cases[name] = Case(name, "skipped", skip.get("message", ""))
        else:
            cases[name] = Case(name, "passed")
    return list(cases.values())


def build_go_tests(name: str, files: Sequence[str], setups: Sequence[str]) -> Path:
    """A test binary with these unchanged test files of go-redis, and set-ups from clients.d."""
    home = go_redis_home()
    tree = home / name
    shutil.rmtree(tree, ignore_errors=True)
    tests = shutil.ignore_patterns("*_test.go")
    shutil.copytree(home / "src", tree, ignore=tests, copy_function=shutil.copyfile)
    tree.chmod(0o755)
    for file in files:
        shutil.copy(home / f"src/{file}_test.go", tree)
    for setup in setups:
        for path in (SOURCES / setup).iterdir():
            shutil.copy(path, tree)
    sh("go", "test", "-c", "-vet=off", "-p=1", "-o", home / f"{name}.test", ".", cwd=tree)
    return home / f"{name}.test"


def run_go_tests(run: Run, binary: Path, arguments: Sequence[str] = ()) -> list[Case]:
    """Runs the Ginkgo specs and the plain tests of a binary from `build_go_tests`."""
    report = run.out / "report.json"
    command = [
        "env",
        f"ADDRESS=127.0.0.1:{run.port}",
        f"PROTOCOL={run.protocol}",
        f"REDIS_VERSION={run.redis_version}",
        binary,
        "-test.v",
        "-ginkgo.no-color",
        f"-ginkgo.json-report={report}",
        # Ginkgo puts the suite's name before the name of a spec.
        f"-ginkgo.focus={run.chosen.replace('^', '^go-redis ')}",
        *arguments,
    ]
    log = execute(run, command, run.out, report)
    cases: dict[str, Case] = {}
    for spec in json.loads(report.read_text())[0]["SpecReports"]:
        name = " ".join([*(spec["ContainerHierarchyTexts"] or []), spec["LeafNodeText"]])
        message = spec.get("Failure", {}).get("Message", "")
        if spec["State"] == "passed":
            case = Case(name, "passed")
        elif spec["State"] in ("skipped", "pending"):
            case = Case(name, "skipped", message or spec["State"])
        else:
            case = Case(name, "failed", message)
        # The JSON tests are declared twice under one name. They count once.
        if name not in cases or case.outcome == "failed":
            cases[name] = case
    found = [*cases.values(), *plain_go_cases(log)]
    return [case for case in found if re.search(run.chosen, case.name)]


def plain_go_cases(log: str) -> list[Case]:
    """The tests in the output of `go test -v` that have no subtests and do not start Ginkgo."""
    results = {name: it for it, name in re.findall(r"^ *--- (PASS|FAIL|SKIP): (\S+)", log, re.M)}
    cases = []
    for name, result in results.items():
        if name == "TestGinkgo" or any(other.startswith(f"{name}/") for other in results):
            continue
        output = re.search(rf"^=== RUN +{re.escape(name)}\n +\S+: (.*)", log, re.M)
        message = output[1] if output else ""
        if result == "PASS":
            cases.append(Case(name, "passed"))
        else:
            cases.append(Case(name, "failed" if result == "FAIL" else "skipped", message))
    return cases


def execute(run: Run, command: Sequence[str | Path], cwd: Path, report: Path) -> str:
    log = run.out / "suite.log"
    text, why = run_group([str(argument) for argument in command], cwd, TIMEOUT_S, log)
    if why or not report.exists():
        raise RuntimeError(f"the suite did not finish ({why or 'no report'}), see {log}")
    return text
