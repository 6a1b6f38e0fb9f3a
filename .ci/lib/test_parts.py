"""Tests of .ci/full and its record, in a scratch repository."""

import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from parts import CANDIDATE, PART_SECONDS_MAX, RESULTS, ROOT, Part, Record, Result, read_parts

A, B, C, D = PARTS = [Part(name, 600, "-") for name in ("a", "b 1/2", "c", "d")]


class Repository(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.root / ".ci").mkdir()
        self.git("init")
        self.commit("code")

    def git(self, *args):
        identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
        subprocess.run(["git", *identity, *args], cwd=self.root, check=True, capture_output=True)

    def commit(self, file):
        with (self.root / file).open("a") as out:
            out.write("line\n")
        self.git("add", "--all")
        self.git("commit", "--message", file)

    def record(self):
        return Record(self.root, PARTS)


class RecordTest(Repository):
    def ran(self, *parts, passed=True):
        for part in parts:
            self.record().store(part, Result(self.record().present_commit(), passed, 5))

    def test_unknown_parts_come_first_then_failed_ones_then_the_oldest(self):
        self.ran(B)
        self.commit("code")
        self.ran(A)
        self.commit("code")
        self.ran(C, passed=False)
        self.assertEqual(self.record().outdated(), [D, C, B, A])

    def test_the_manual_and_the_record_outdate_nothing(self):
        self.ran(*PARTS)
        self.commit("README.md")
        self.assertEqual(self.record().outdated(), [])

    def test_a_pass_on_uncommitted_code_is_never_current(self):
        self.ran(*PARTS)
        (self.root / "new").write_text("")
        self.assertEqual(self.record().outdated(), PARTS)
        self.ran(B)
        (self.root / "new").unlink()
        self.assertEqual(self.record().outdated(), [B])

    def test_a_commit_that_the_clone_lacks_counts_as_never_run(self):
        self.ran(*PARTS)
        self.record().store(C, Result("0123abcd", True, 5))
        self.assertEqual(self.record().outdated(), [C])

    def test_a_candidate_needs_a_pass_on_its_committed_code_or_later(self):
        self.ran(A)
        self.commit("code")
        self.ran(B)
        self.commit("README.md")
        (self.root / CANDIDATE).write_text(self.record().present_commit())
        self.commit("code")
        self.ran(C)
        self.ran(D, passed=False)
        candidate = self.record().candidate()
        passed = lambda: [part for part in PARTS if self.record().has_passed_since(part, candidate)]
        self.assertEqual(passed(), [B, C])
        (self.root / "new").write_text("")
        self.ran(C)
        self.record().store(B, Result("0123abcd", True, 5))
        self.assertEqual(passed(), [])

    def test_only_a_pass_replaces_the_estimate(self):
        self.ran(A)
        self.ran(B, passed=False)
        self.assertEqual([self.record().expected_s(part) for part in (A, B, C)], [5, 600, 600])

    def test_a_merge_hides_no_failure_and_a_conflict_names_its_line(self):
        (self.root / RESULTS).write_text("a 0123abcd FAILED 5\na 4567abcd passed 5\n")
        self.assertFalse(self.record().results["a"].passed)
        (self.root / RESULTS).write_text("a 0123abcd passed 5\n<<<<<<< HEAD\n")
        self.assertRaisesRegex(SystemExit, "results.txt:2: .*delete that line", self.record)


class RunnerTest(Repository):
    def install(self, script):
        """The runner, with `script` in place of every part."""
        (self.root / ".ci/lib").mkdir()
        for file in ".ci/full", ".ci/lib/parts.py":
            shutil.copy(ROOT / file, self.root / file)
        (self.root / ".ci/parts.txt").write_text("a 1 -\nc 30 -\nd 1 -\n")
        (self.root / ".ci/lib/part").write_text(f"#!/bin/sh\n{script}\n")
        (self.root / ".ci/lib/part").chmod(0o755)
        self.commit("code")

    def start(self, *args):
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        return self.enterContext(subprocess.Popen([".ci/full", *args], cwd=self.root, **pipes))

    def verdicts(self):
        return {name: result.verdict for name, result in self.record().results.items()}

    def test_it_runs_what_fits_and_goes_on_after_a_failure(self):
        self.install('[ "$2" != a ]')
        self.assertEqual(self.start("--for", "5m").wait(), 1)
        self.assertEqual(self.verdicts(), {"a": "FAILED", "d": "passed"})

    def test_an_edit_that_is_undone_during_a_run_still_counts(self):
        self.install("sleep 0.1; echo mended >code; git checkout -q code")
        self.assertEqual(self.start("a").wait(), 0)
        self.assertIn(A, self.record().outdated())

    def test_a_part_runs_once_at_a_time_and_ends_with_the_runner(self):
        self.install("""timeout 60 sh -c 'trap "" TERM; echo started; sleep 60' & wait""")
        first = self.start("a")
        self.assertEqual(first.stdout.readline(), "started\n")
        self.assertIn("already running", self.start("a").communicate(timeout=30)[0])
        first.terminate()
        # The pipe closes only when `sleep` has ended too.
        self.assertEqual(first.communicate(timeout=30)[0], "a was interrupted\n")
        self.assertEqual(self.verdicts(), {})


class TableTest(unittest.TestCase):
    def test_parts_and_steps_correspond_and_fit_the_limit(self):
        lines = (ROOT / ".ci/lib/part").read_text().splitlines()
        steps = {line.split("(")[0] for line in lines if line.startswith("step_")}
        parts = read_parts()
        self.assertEqual({"step_" + part.name.split()[0].replace("-", "_") for part in parts}, steps)
        self.assertEqual([part.name for part in parts if part.estimate_s > PART_SECONDS_MAX], ["endurance"])
