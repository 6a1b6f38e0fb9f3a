"""Judges a benchmark's figures against the published ones.

"Regressions" in docs/development/benchmarks.md has the rules.
"""

import math
import re
from dataclasses import dataclass, field
from decimal import Decimal

from .costs import ELEMENTS, SHAPES, TYPES
from .noise import REGRESSED, note, recorded
from .published import Page

MISSED = "MISSED:"
# By the name of a figure: its published value, and the factor that the page's rounding can hide.
Baselines = dict[str, tuple[float, float]]


@dataclass
class Verdict:
    baselines: Baselines
    is_higher_better: bool = False
    noises: dict[str, float] = field(default_factory=recorded)
    missed: list[str] = field(default_factory=list)
    unjudged: list[str] = field(default_factory=list)
    regressed: list[str] = field(default_factory=list)

    def remeasure(self, name: str, baseline: float) -> None:
        """Replaces a published figure by that of the same build in this run."""
        if name in self.baselines:
            self.baselines[name] = baseline, 1

    def judge(self, name: str, value: float, target: float, slack: float = 0) -> None:
        """The target stands in for a missing baseline. `slack` is noise in the figure's unit."""
        sign = -1 if self.is_higher_better else 1
        baseline, rounding = self.baselines.get(name, (target, 1))
        bound = baseline * (rounding * self.noises.get(name, 1)) ** sign + sign * slack
        if name in self.baselines:
            note(name, value / baseline)
        # Negated, so that NaN fails.
        if not sign * value <= sign * target:
            self.missed.append(f"{MISSED} {name} is {value:.3f}, and its target {target}")
        if sign * value <= sign * bound:
            return
        if name in self.baselines and name not in self.noises and math.isfinite(value):
            self.unjudged.append(
                f"NOT JUDGED: {name} is {value:.3f}. The baseline is {baseline:.3f},"
                " and the noise is unknown: measure it with `.ci/bench --noise PART`."
            )
        else:
            self.regressed.append(
                f"REGRESSED: {name} is {value:.3f}. The baseline is {baseline:.3f},"
                f" and noise explains {bound:.3f}."
            )

    def report(self) -> int:
        """Prints each missed target and each regression. Returns the exit status."""
        for line in self.missed + self.unjudged + self.regressed:
            print(line)
        return REGRESSED if self.regressed else 0


def numbers(cell: str) -> list[Decimal]:
    return [Decimal(one.replace(",", "")) for one in re.findall(r"\d[\d,]*(?:\.\d+)?", cell)]


def published(above: Decimal, below: Decimal | None = None) -> tuple[float, float]:
    """A number of the page, or the ratio of two. Each can be off by half of its last digit."""
    printed = [above] if below is None else [above, below]
    errors = (Decimal("0.5").scaleb(one.as_tuple().exponent) / one for one in printed)
    return float(above / (below or 1)), float(math.prod(1 / (1 - error) for error in errors))


def shapes(page: Page) -> Baselines:
    return {
        f"{shape}, {row['Workload']}": published(Decimal(row[column].split("**")[1]))
        for row in page.rows("shapes")
        for shape, column in SHAPES.items()
    }


def collections(page: Page) -> Baselines:
    found = {}
    for size, end in (("large", ", for each of a million elements"), ("small", " of 5 elements")):
        for type_name, title in TYPES.items():
            for kind, column in ELEMENTS.items():
                ours, theirs = numbers(page.row("collections", title + end)[column])
                found[f"{size} {type_name} with {kind} elements"] = published(ours, theirs)
    return found


def gateway(page: Page) -> Baselines:
    *loads, memory = page.rows("gateway")
    found = {"Resident MB with 10,000 idle clients": published(numbers(memory["Gateway"])[1])}
    for row in loads:
        name = next(iter(row.values()))
        found[name] = published(numbers(row["Gateway"])[0], numbers(row["nutcracker"])[0])
    return found


def types(page: Page) -> Baselines:
    return {
        row["Figure"]: published(Decimal(row["Measured"]))
        for row in page.rows("types")
        if not row["Figure"].startswith("False positives")
    }


def search(page: Page) -> Baselines:
    found = {}
    for row in page.rows("search"):
        if match := re.fullmatch(r"(CPU time .*), over (\S+) / (\S+) documents", row["Figure"]):
            small, large = numbers(row["Measured"])
            found[f"{match[1]} over {match[3]} / {match[2]}"] = published(large, small)
    return found


def vectors(page: Page) -> Baselines:
    rows = [[numbers(cell)[0] for cell in list(row.values())[1:]] for row in page.rows("vectors")]
    (rate, *rates), (build, *builds), (size, *sizes) = zip(*rows)
    return {
        "Query time / the best peer's": published(max(rates), rate),
        "Build time / the best peer's": published(build, min(builds)),
        "Memory / the best peer's": published(size, min(sizes)),
    }
