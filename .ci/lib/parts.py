"""The parts of .ci/full, and the committed record of their latest results."""

import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PART_SECONDS_MAX = 30 * 60
RESULTS = ".ci/results.txt"
CANDIDATE = ".ci/candidate.txt"
HEADER = "# The latest run of each part: commit, result, seconds without builds. Only .ci/full writes this.\n"
# What a result depends on. Only .ci/run checks the manual.
CODE = ["--", ".", ":!docs", ":!*.md", f":!{RESULTS}", f":!{CANDIDATE}"]


@dataclass(frozen=True)
class Part:
    name: str
    estimate_s: int
    needs: str

    @property
    def seconds_max(self) -> int:
        """Only a part whose purpose is its length has a longer estimate."""
        return PART_SECONDS_MAX if self.estimate_s <= PART_SECONDS_MAX else self.estimate_s + PART_SECONDS_MAX


@dataclass(frozen=True)
class Result:
    commit: str
    passed: bool
    seconds: int

    @property
    def verdict(self) -> str:
        return "passed" if self.passed else "FAILED"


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
    table = rows(ROOT / ".ci/parts.txt", r"(\w.*?) +(\d+) +(rig|-)", "give a name, minutes, and rig or -")
    return [Part(name, int(minutes) * 60, needs) for name, minutes, needs in table]


class Record:
    def __init__(self, root: Path, parts: list[Part]) -> None:
        self.root, self.parts = root, parts
        self.results = self._read()

    def present_commit(self) -> str:
        """HEAD, marked if the checkout has other code."""
        is_dirty = self._git("status", "--porcelain", *CODE)
        return f"{self._git('rev-parse', '--short=8', 'HEAD')}{'-dirty' if is_dirty else ''}"

    def has_changed_since(self, unix_s: float) -> bool:
        """Whether code was written after that time, even if the edit has been undone."""
        files = [self.root / name for name in (self._git("ls-files", "-z", *CODE) or "").split("\0") if name]
        return any(not file.exists() or file.lstat().st_mtime > unix_s for file in files)

    def commits_behind(self, part: Part) -> int | None:
        """The changes of the code since the part ran. None if this clone lacks what it ran on."""
        if not (result := self.results.get(part.name)):
            return None
        commit = result.commit.removesuffix("-dirty")
        count = self._git("rev-list", "--count", f"{commit}...HEAD", *CODE)
        if count is None:
            return None
        is_dirty = result.commit != commit or self.present_commit().endswith("-dirty")
        return int(count) + is_dirty

    def candidate(self) -> str | None:
        """The commit that is to be released, once every part has passed on it or a later one."""
        named = rows(self.root / CANDIDATE, r"([0-9a-f]{7,40})", "give only the hash of a commit")
        return named[-1][0] if named else None

    def has_passed_since(self, part: Part, commit: str) -> bool:
        """On committed code of this branch, which lacks no change of the code in that commit."""
        result = self.results.get(part.name)
        if not result or not result.passed or result.commit.endswith("-dirty"):
            return False
        pairs = (commit, result.commit), (result.commit, "HEAD")
        return all(self._git("rev-list", "--count", a, f"^{b}", *CODE) == "0" for a, b in pairs)

    def expected_s(self, part: Part) -> int:
        """A failed run may have ended early."""
        result = self.results.get(part.name)
        return result.seconds if result and result.passed else part.estimate_s

    def outdated(self) -> list[Part]:
        """The parts without a pass on this code: unknown ones, failed ones, then the oldest."""
        behind = {part: self.commits_behind(part) for part in self.parts}
        unknown = [part for part, count in behind.items() if count is None]
        known = {part: count for part, count in behind.items() if count is not None}
        failed = [part for part in known if not self.results[part.name].passed]
        old = [part for part, count in known.items() if count and part not in failed]
        return unknown + failed + sorted(old, key=lambda part: -known[part])

    def store(self, part: Part, result: Result) -> None:
        # Read again, because another run may have ended meanwhile.
        self.results = self._read() | {part.name: result}
        kept = [(one.name, self.results[one.name]) for one in self.parts if one.name in self.results]
        lines = [f"{name:26} {it.commit:14} {it.verdict} {it.seconds:5}\n" for name, it in kept]
        (self.root / RESULTS).write_text(HEADER + "".join(lines))

    def _read(self) -> dict[str, Result]:
        table = rows(self.root / RESULTS, r"(\w.*?) +(\S+) +(passed|FAILED) +(\d+)", "delete that line")
        # A merge can leave two rows of a part. A failure is read last, so that no pass hides it.
        table.sort(key=lambda row: row[2] != "passed")
        return {name: Result(commit, verdict == "passed", int(s)) for name, commit, verdict, s in table}

    def _git(self, *args: str) -> str | None:
        done = subprocess.run(["git", *args], cwd=self.root, capture_output=True, text=True)
        return done.stdout.strip() if done.returncode == 0 else None
