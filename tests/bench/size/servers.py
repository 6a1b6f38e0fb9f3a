"""A node or Valkey in cluster mode, and the backup agent, on loopback."""

import hmac
import json
import socket
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, TypeVar

PASSWORD = "size"
CLUSTER_ID = "5" * 40
STEP_SECONDS_MAX = 1800
T = TypeVar("T")


def wait_for(what: str, find: Callable[[], T | None]) -> T:
    """A refused connection or an error reply counts as "not yet"."""
    end = time.monotonic() + STEP_SECONDS_MAX
    while time.monotonic() < end:
        with suppress(OSError):
            if found := find():
                return found
        time.sleep(0.05)
    raise SystemExit(f"waited in vain until {what}")


class Client:
    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), STEP_SECONDS_MAX)
        self.replies = self.socket.makefile("rb")
        self.ask(f"AUTH {PASSWORD}")

    def ask(self, line: str) -> str:
        """The reply must be a single value. An error raises."""
        self.socket.sendall(line.encode() + b"\r\n")
        head = self.replies.readline().decode()
        if head[:1] in ("", "-"):
            raise OSError(head[1:].strip())
        if head[0] == "$" and head[1] != "-":
            return self.replies.read(int(head[1:]) + 2)[:-2].decode()
        return head[1:-2]


class Process:
    """Its files and its log are in `home`."""

    def __init__(self, home: Path, port: int, command: list[str]) -> None:
        self.home, self.port, self.command = home, port, command
        home.mkdir(exist_ok=True)
        (home / "password").write_text(PASSWORD)
        self.start()

    def start(self) -> None:
        with (self.home / "log").open("a") as log:
            self.child = subprocess.Popen(self.command, cwd=self.home, stdout=log, stderr=log)
        # If the machine is too small, this process should go, and not another.
        Path(f"/proc/{self.child.pid}/oom_score_adj").write_text("1000")

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()

    def require_running(self) -> None:
        if self.child.poll() is not None:
            log = (self.home / "log").read_text()[-2000:]
            raise SystemExit(f"{log}\n{self.command[0]} has ended with {self.child.returncode}")


class Server(Process):
    def __init__(self, program: str, is_ours: bool, home: Path, port: int) -> None:
        self.is_ours = is_ours
        options = f"""--bind 127.0.0.1 --port {port} --cluster-enabled yes
            --repl-diskless-sync-delay 0 --repl-diskless-load on-empty-db"""
        if is_ours:
            options += f" --holdfast-cluster-id {CLUSTER_ID} --masteruser default"
            options += " --holdfast-log-marks yes"
            for name in ("control-password", "requirepass", "masterauth"):
                options += f" --{name}-file {home}/password"
        else:
            options += f" --requirepass {PASSWORD} --masterauth {PASSWORD}"
        super().__init__(home, port, [program, "--save", "", *options.split()])
        wait_for("the server starts", lambda: self.ask("PING"))

    def ask(self, line: str) -> str:
        self.require_running()
        return Client(self.port).ask(line)

    def info(self, name: str) -> str:
        lines = self.ask("INFO").splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line).get(name, "")

    def keys(self) -> int:
        """Also while it refuses DBSIZE."""
        return int(self.info("db0").split(",")[0].removeprefix("keys=") or 0)

    def take_all_slots(self) -> None:
        self.ask("CLUSTER ADDSLOTSRANGE 0 16383")
        self.wait_for_cluster()

    def join(self, other: "Server") -> None:
        self.ask(f"CLUSTER MEET 127.0.0.1 {other.port}")
        self.wait_for_cluster()
        own_id = self.ask("CLUSTER MYID")
        wait_for("the nodes have met", lambda: own_id in other.ask("CLUSTER NODES"))

    def wait_for_cluster(self) -> None:
        wait_for("the cluster serves", lambda: "cluster_state:ok" in self.ask("CLUSTER INFO"))


class Agent(Process):
    """This script takes the operator's place. `holdfast_wire::backup_agent` has the protocol."""

    def __init__(self, program: str, home: Path, port: int, node: Server, job: object) -> None:
        self.seed = f"127.0.0.1:{node.port}"
        settings = {"controlPort": port, "passwordFile": f"{home}/password", "job": job}
        settings |= {"clusterId": CLUSTER_ID, "seed": self.seed}
        super().__init__(home, port, [program, "agent", json.dumps(settings), "--bind=127.0.0.1"])

    def instruct(self, **instructions: object) -> Any:
        """Returns its state. It would retry after a failure, which must not pass for slowness."""
        self.require_running()
        with socket.create_connection(("127.0.0.1", self.port), 10) as connection:
            lines, text = connection.makefile(), json.dumps({"seeds": [self.seed], **instructions})
            signed = (lines.readline().strip() + text).encode()
            signature = hmac.new(PASSWORD.encode(), signed, "sha256").hexdigest()
            connection.sendall(f"{signature} {text}\n".encode())
            state = json.loads(lines.readline())
        for work in [state["load"], *state["tasks"].values()]:
            if work["failure"]:
                raise SystemExit(f"the agent has failed: {work['failure']}")
        return state
