"""Where downloads and reference results are kept."""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent.parent
CACHE = Path(os.environ.get("HOLDFAST_CACHE") or Path.home() / ".cache/holdfast") / "suites"

# The counts of the reference server, by suite file or client library.
Reference = dict[str, dict[str, Any]]


def fetch(what: str) -> Path:
    """The path of a third-party package, downloaded first if it is not in the cache."""
    done = subprocess.run([str(HERE / "fetch"), what], stdout=subprocess.PIPE, text=True)
    if done.returncode:
        sys.exit(f"cannot fetch {what}")
    return Path(done.stdout.strip().splitlines()[-1])


def reference(name: str) -> Reference:
    path = HERE / "reference" / f"{name}.json"
    return json.loads(path.read_text()) if path.exists() else {}
