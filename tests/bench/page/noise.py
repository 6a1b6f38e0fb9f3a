"""The noise of each published figure, from repeated runs of one build."""

import json
import os
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

from .section import Failure

TABLE = Path(__file__).resolve().parents[1] / "noise.txt"
HEADER = "# The noise as a factor, the measured commit, and the figure. Only `noise` writes this.\n"
# With fewer, the spread is often too narrow for one of a benchmark's dozens of figures.
RUNS = 10
# Names the file to which a benchmark adds its figures, each divided by its baseline.
VARIABLE = "HOLDFAST_FIGURES"
# The exit status after a regression. Python's own failures have 1 and 2.
REGRESSED = 3


def rows(table: Path) -> dict[str, tuple[float, str]]:
    cells = (line.split(maxsplit=2) for line in table.read_text().splitlines() if not line.startswith("#"))
    return {name: (float(factor), commit) for factor, commit, name in cells}


def recorded(table: Path = TABLE) -> dict[str, float]:
    return {name: factor for name, (factor, _) in rows(table).items()}


def note(name: str, value: float) -> None:
    if file := os.environ.get(VARIABLE):
        with open(file, "a") as out:
            print(json.dumps([name, value]), file=out)


def measure(command: Sequence[str]) -> dict[str, float]:
    """The baseline and a later figure can each be off by the spread of the runs, so it is squared."""
    values = defaultdict[str, list[float]](list)
    with tempfile.NamedTemporaryFile("r") as file:
        for _ in range(RUNS):
            status = subprocess.call(command, env=os.environ | {VARIABLE: file.name})
            if status not in (0, REGRESSED):
                raise Failure(f"{command[0]} has ended with status {status}")
        for name, value in map(json.loads, file):
            values[name].append(value)
    if not values:
        raise Failure(f"{command[0]} has no published figures")
    for name, runs in values.items():
        if len(runs) != RUNS or not all(value > 0 for value in runs):
            raise Failure(f"{name} needs one positive value from each of {RUNS} runs, but has {runs}")
    return {name: (max(runs) / min(runs)) ** 2 for name, runs in values.items()}


def store(factors: dict[str, float], commit: str, table: Path = TABLE) -> None:
    merged = rows(table) | {name: (factor, commit) for name, factor in factors.items()}
    lines = (f"{factor:.4f} {at} {name}\n" for name, (factor, at) in sorted(merged.items()))
    table.write_text(HEADER + "".join(lines))
