"""Judges a benchmark's figures against the published ones.

"Regressions" in docs/development/benchmarks.md gives the evidence for each noise.
"""

import re
from dataclasses import dataclass, field

from .costs import ELEMENTS, MEAN, SHAPES, TYPES
from .published import Page

MISSED = "MISSED:"
# The exit status after a regression. Python's own failures have 1 and 2.
REGRESSED = 3
# By the name of a figure: its published value, and the factor by which noise can make it worse.
Baselines = dict[str, tuple[float, float]]


@dataclass
class Verdict:
    baselines: Baselines
    is_higher_better: bool = False
    missed: list[str] = field(default_factory=list)
    regressed: list[str] = field(default_factory=list)

    def remeasure(self, name: str, baseline: float) -> None:
        """Replaces a published figure by that of the same build in this run. The noise stays."""
        if name in self.baselines:
            self.baselines[name] = baseline, self.baselines[name][1]

    def judge(self, name: str, value: float, target: float, slack: float = 0) -> None:
        """The target stands in for a missing baseline. `slack` is noise in the figure's unit."""
        sign = -1 if self.is_higher_better else 1
        baseline, noise = self.baselines.get(name, (target, 1))
        bound = baseline * noise**sign + sign * slack
        # Negated, so that NaN fails.
        if not sign * value <= sign * target:
            self.missed.append(f"{MISSED} {name} is {value:.3f}, and its target {target}")
        if not sign * value <= sign * bound:
            self.regressed.append(
                f"REGRESSED: {name} is {value:.3f}. The baseline is {baseline:.3f},"
                f" and noise explains {bound:.3f}."
            )

    def report(self) -> int:
        """Prints each missed target and each regression. Returns the exit status."""
        for line in self.missed + self.regressed:
            print(line)
        return REGRESSED if self.regressed else 0


def numbers(cell: str) -> list[float]:
    return [float(one.replace(",", "")) for one in re.findall(r"\d[\d,]*(?:\.\d+)?", cell)]


def shapes(page: Page) -> Baselines:
    return {
        f"{shape}, {row['Workload']}": (
            float(row[column].split("**")[1]),
            1.08 if row["Workload"] == MEAN else 1.3,
        )
        for row in page.rows("shapes")
        for shape, column in SHAPES.items()
    }


def collections(page: Page) -> Baselines:
    found = {}
    for size, end in (("large", ", for each of a million elements"), ("small", " of 5 elements")):
        for type_name, title in TYPES.items():
            for kind, column in ELEMENTS.items():
                ours, theirs = numbers(page.row("collections", title + end)[column])
                found[f"{size} {type_name} with {kind} elements"] = ours / theirs, 1.05
    return found


def gateway(page: Page) -> Baselines:
    *loads, memory = page.rows("gateway")
    found = {"Resident MB with 10,000 idle clients": (numbers(memory["Gateway"])[1], 1.15)}
    for row in loads:
        name = next(iter(row.values()))
        ratio = numbers(row["Gateway"])[0] / numbers(row["nutcracker"])[0]
        found[name] = ratio, 1.6 if "pipeline" in name else 1.35
    return found


def types(page: Page) -> Baselines:
    noises = {"CPU time": 1.25, "log bytes": 1.05, "Memory": 1.05, "per sample": 1.75}
    return {
        row["Figure"]: (float(row["Measured"]), noise)
        for row in page.rows("types")
        for part, noise in noises.items()
        if part in row["Figure"]
    }


def search(page: Page) -> Baselines:
    found = {}
    for row in page.rows("search"):
        if match := re.fullmatch(r"(CPU time .*), over (\S+) / (\S+) documents", row["Figure"]):
            small, large = numbers(row["Measured"])
            found[f"{match[1]} over {match[3]} / {match[2]}"] = large / small, 1.4
    return found


def vectors(page: Page) -> Baselines:
    rows = [[numbers(cell)[0] for cell in list(row.values())[1:]] for row in page.rows("vectors")]
    (rate, *rates), (build, *builds), (size, *sizes) = zip(*rows)
    return {
        "Query time / the best peer's": (max(rates) / rate, 1.25),
        "Build time / the best peer's": (build / min(builds), 1.25),
        "Memory / the best peer's": (size / min(sizes), 1.05),
    }
