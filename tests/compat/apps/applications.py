"""The applications' processes, and the waits for their jobs."""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

HERE = Path(__file__).resolve().parent
CACHE = Path(os.environ.get("HOLDFAST_CACHE") or Path.home() / ".cache/holdfast").resolve() / "apps"
PYTHON = str(CACHE / "venv/bin/python")
RUBY = ["ruby", "-I", str(CACHE / "sidekiq/lib")]
VARIABLES = {
    "NODE_PATH": str(CACHE / "node/node_modules"),
    "PYTHONDONTWRITEBYTECODE": "1",
    "PYTHONUNBUFFERED": "1",
}

PROGRESS_TIMEOUT_S = 60
PROGRESS_JOBS = 10
DRAIN_TIMEOUT_S = 90
LOG_TAIL_LINES = 30


def commands() -> dict[str, dict[str, list[str]]]:
    """Each application's processes. Its position here is its database number."""
    celery = [PYTHON, str(HERE / "celery_app.py")]
    sidekiq = str(HERE / "sidekiq_app.rb")
    rq = [PYTHON, str(HERE / "rq_app.py")]
    bullmq = ["node", str(HERE / "bullmq_app.js")]
    return {
        "celery": {"worker": [*celery, "worker"], "producer": [*celery, "producer"]},
        "sidekiq": {
            "worker": [*RUBY, str(CACHE / "sidekiq/bin/sidekiq"), "-c", "2", "-r", sidekiq],
            "producer": [*RUBY, sidekiq],
        },
        "rq": {"worker": [*rq, "worker"], "producer": [*rq, "producer"]},
        "bullmq": {"worker": [*bullmq, "worker"], "producer": [*bullmq, "producer"]},
        "django": {"client": [PYTHON, str(HERE / "django_app.py")]},
    }


def has_exited(process: subprocess.Popen[bytes]) -> bool:
    # Not reaped, so that its process group id cannot be reused before it is signalled.
    return os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None


class Application:
    """The processes of one application and the files in which they record job numbers."""

    def __init__(self, name: str, directory: Path) -> None:
        self.name = name
        self._directory = directory
        self._processes: list[subprocess.Popen[bytes]] = []
        directory.mkdir()

    def start(self, role: str, command: list[str], variables: dict[str, str]) -> None:
        with open(self._directory / f"{role}.log", "wb") as log:
            process = subprocess.Popen(
                command,
                cwd=self._directory,
                env=os.environ | VARIABLES | variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self._processes.append(process)

    def send_signal(self, number: signal.Signals) -> None:
        for process in self._processes:
            os.killpg(process.pid, number)

    def pause(self) -> None:
        """Stops a Python producer before its next job."""
        (self._directory / "paused").touch()

    def resume(self) -> None:
        (self._directory / "paused").unlink()

    def alive(self) -> bool:
        return not any(map(has_exited, self._processes))

    def stopped(self) -> bool:
        return all(map(has_exited, self._processes))

    def numbers(self, record: str) -> set[int]:
        try:
            text = (self._directory / record).read_text()
        except FileNotFoundError:
            return set()
        # What follows the last newline is still being written.
        return {int(line) for line in text.split("\n")[:-1]}

    def in_flight(self) -> int:
        """The highest number whose enqueue call may have begun."""
        return max(self.numbers("acknowledged") | self.numbers("errors"), default=-1) + 1

    def done_after(self, number: int) -> int:
        return sum(done > number for done in self.numbers("done"))

    def status(self, progressed: bool) -> dict[str, object]:
        counts = {name: len(self.numbers(name)) for name in ("acknowledged", "done", "errors")}
        return {**counts, "alive": self.alive(), "progressed": progressed}

    def logs(self) -> str:
        return "".join(log.read_text(errors="replace") for log in self._directory.glob("*.log"))

    def print_logs(self) -> None:
        for log in sorted(self._directory.glob("*.log")):
            tail = log.read_text(errors="replace").splitlines()[-LOG_TAIL_LINES:]
            print(f"--- {self.name} {log.name}", *tail, sep="\n", file=sys.stderr, flush=True)


def wait_until(condition: Callable[[], bool], timeout_s: float) -> None:
    deadline = time.monotonic() + timeout_s
    while not condition() and time.monotonic() < deadline:
        time.sleep(0.2)


def wait_for_each(
    apps: list[Application], condition: Callable[[Application], bool], timeout_s: float
) -> None:
    """Does not wait for an application that has lost a process, because nothing restarts it."""
    wait_until(lambda: all(condition(app) or not app.alive() for app in apps), timeout_s)


def progress(apps: list[Application]) -> dict[str, object]:
    before = {app: app.in_flight() for app in apps}

    def progressed(app: Application) -> bool:
        return app.done_after(before[app]) >= PROGRESS_JOBS

    wait_for_each(apps, progressed, PROGRESS_TIMEOUT_S)
    for app in apps:
        if not (progressed(app) and app.alive()):
            app.print_logs()
    return {app.name: app.status(progressed(app)) for app in apps}


def drain(apps: list[Application]) -> dict[str, object]:
    acknowledged = {app: app.numbers("acknowledged") for app in apps}

    def pending(app: Application) -> set[int]:
        return acknowledged[app] - app.numbers("done")

    wait_for_each(apps, lambda app: not pending(app), DRAIN_TIMEOUT_S)
    answer: dict[str, object] = {}
    for app in apps:
        undone = pending(app)
        missing = sorted(app.numbers("wrong") if app.name == "django" else undone)
        if missing or not app.alive():
            app.print_logs()
        answer[app.name] = app.status(progressed=not undone) | {"missing": missing}
    return answer


def exit_on_signals() -> None:
    """The applications have their own process groups, so an interrupted run must reach `stop`."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _frame: sys.exit(128 + received))


def stop(apps: list[Application]) -> None:
    # RQ runs each job in a process group of its own, which it kills on the second SIGTERM.
    for number in (signal.SIGTERM, signal.SIGTERM, signal.SIGKILL):
        for app in apps:
            app.send_signal(number)
        wait_until(lambda: all(app.stopped() for app in apps), 2)


def versions() -> dict[str, str]:
    found = {}
    for info in CACHE.glob("venv/lib/python*/site-packages/*.dist-info"):
        name, _, version = info.stem.lower().partition("-")
        if name in ("celery", "kombu", "rq", "dramatiq", "django", "django_redis", "redis"):
            found["redis-py" if name == "redis" else name] = version
    for name in json.loads((HERE / "package.json").read_text())["dependencies"]:
        manifest = CACHE / "node/node_modules" / name / "package.json"
        found[name] = json.loads(manifest.read_text())["version"]
    ruby = [*RUBY, "-rsidekiq/version", "-rredis/version", "-e"]
    output = subprocess.check_output([*ruby, "puts Sidekiq::VERSION, Redis::VERSION"], text=True)
    found["sidekiq"], found["redis-rb"] = output.split()
    return dict(sorted(found.items()))
