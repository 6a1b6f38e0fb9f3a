"""The parts of .ci/full and .ci/bench, and the committed record of their latest results."""

import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PART_SECONDS_MAX = 30 * 60
RESULTS = ".ci/results.txt"
HEADER = "# The latest run of each part: commit, result, seconds without builds. Only the runner writes this.\n"
# From the best to the worst. `unjudged` means that a figure is worse than its baseline, and its noise unknown.
VERDICTS = ("passed", "unjudged", "missed", "FAILED")


@dataclass(frozen=True)
class Part:
    name: str
    estimate_s: int
    needs: str
    # core, full or bench.
    group: str
    paths: tuple[str, ...]

    @property
    def pathspec(self) -> list[str]:
        return ["--", *self.paths, ":!*README.md"]

    @property
    def seconds_max(self) -> int:
        """Only a part whose purpose is its length has a longer estimate."""
        return PART_SECONDS_MAX if self.estimate_s <= PART_SECONDS_MAX else self.estimate_s + PART_SECONDS_MAX


@dataclass(frozen=True)
class Result:
    commit: str
    verdict: str
    seconds: int

    @property
    def has_failed(self) -> bool:
        return self.verdict == "FAILED"


def rows(file: Path, pattern: str, remedy: str) -> list[tuple[str, ...]]:
    """The groups of `pattern` in each line of a table."""
    found = []
    for number, line in enumerate(file.read_text().splitlines() if file.exists() else [], 1):
        if match := re.fullmatch(pattern, line.strip()):
            found.append(match.groups())
        elif line.strip() and not line.startswith("#"):
            sys.exit(f"{file}:{number}: cannot read {line!r}: {remedy}")
    return found


def read_parts() -> list[Part]:
    pattern = r"(?:(@\S+) =|(\w.*?) +(\d+) +(rig|-) +(core|full|bench)) +(.+)"
    table = rows(ROOT / ".ci/parts.txt", pattern, "give a name, minutes, rig or -, a set, and paths")
    lists: dict[str, list[str]] = {}
    parts = []
    for list_name, name, minutes, needs, group, words in table:
        paths = [path for word in words.split() for path in lists.get(word, [word])]
        if list_name:
            lists[list_name] = paths
        else:
            parts.append(Part(name, int(minutes) * 60, needs, group, (*lists["@all"], *paths)))
    return parts


class Record:
    def __init__(self, root: Path, parts: list[Part]) -> None:
        self.root, self.parts = root, parts
        self.results = self._read()

    def present_commit(self, part: Part) -> str:
        """HEAD, marked if the checkout differs from it in the part's paths."""
        is_dirty = self._git("status", "--porcelain", "--untracked-files=all", *part.pathspec)
        return f"{self._git('rev-parse', '--short=8', 'HEAD')}{'-dirty' if is_dirty else ''}"

    def has_changed_since(self, part: Part, unix_s: float) -> bool:
        """Whether one of its files was written after that time, even if the edit has been undone."""
        names = (self._git("ls-files", "-z", *part.pathspec) or "").split("\0")
        files = [self.root / name for name in names if name]
        return any(not file.exists() or file.lstat().st_mtime > unix_s for file in files)

    def commits_behind(self, part: Part) -> int | None:
        """The commits to its paths since the part ran. None if this clone lacks what it ran on."""
        if not (result := self.results.get(part.name)):
            return None
        commit = result.commit.removesuffix("-dirty")
        count = self._git("rev-list", "--count", f"{commit}...HEAD", *part.pathspec)
        if count is None:
            return None
        is_dirty = result.commit != commit or self.present_commit(part).endswith("-dirty")
        return int(count) + is_dirty

    def expected_s(self, part: Part) -> int:
        """A failed run may have ended early."""
        result = self.results.get(part.name)
        return result.seconds if result and not result.has_failed else part.estimate_s

    def outdated(self) -> list[Part]:
        """The parts that are due: unknown ones, failed ones, then those most commits behind."""
        behind = {part: self.commits_behind(part) for part in self.parts}
        unknown = [part for part, count in behind.items() if count is None]
        known = {part: count for part, count in behind.items() if count is not None}
        failed = [part for part in known if self.results[part.name].has_failed]
        old = [part for part, count in known.items() if count and part not in failed]
        return unknown + failed + sorted(old, key=lambda part: -known[part])

    def store(self, part: Part, result: Result) -> None:
        # Read again, because another run may have ended meanwhile.
        self.results = self._read() | {part.name: result}
        kept = [(one.name, self.results[one.name]) for one in self.parts if one.name in self.results]
        lines = [f"{name:26} {it.commit:14} {it.verdict} {it.seconds:5}\n" for name, it in kept]
        (self.root / RESULTS).write_text(HEADER + "".join(lines))

    def _read(self) -> dict[str, Result]:
        pattern = rf"(\w.*?) +(\S+) +({'|'.join(VERDICTS)}) +(\d+)"
        table = rows(self.root / RESULTS, pattern, "delete that line")
        # A merge can leave two rows of a part. The worse is read last, so that no pass hides it.
        table.sort(key=lambda row: VERDICTS.index(row[2]))
        return {name: Result(commit, verdict, int(s)) for name, commit, verdict, s in table}

    def _git(self, *args: str) -> str | None:
        done = subprocess.run(["git", *args], cwd=self.root, capture_output=True, text=True)
        return done.stdout.strip() if done.returncode == 0 else None
