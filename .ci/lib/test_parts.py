"""Tests of .ci/full and its record, in a scratch repository."""

import json
import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from first_build import compiled
from parts import PART_SECONDS_MAX, RESULTS, ROOT, Part, Record, Result, read_parts

A, B, C = [Part(name, 600, "-", "full", ("code*",)) for name in ("a", "b 1/2", "c")]
D = Part("d", 600, "-", "full", ("code*", "other"))
PARTS = [A, B, C, D]
TABLE = """\
@all = .ci/lib/part
@code = code*
a 1 - core @code
c 30 - full @code
d 1 - full @code other
e 1 - bench other
"""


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
    def ran(self, *parts, verdict="passed"):
        for part in parts:
            self.record().store(part, Result(self.record().present_commit(part), verdict, 5))

    def test_unknown_parts_come_first_then_failed_ones_then_the_oldest(self):
        self.ran(B)
        self.commit("code")
        self.ran(A)
        self.commit("code")
        self.ran(C, verdict="FAILED")
        self.assertEqual(self.record().outdated(), [D, C, B, A])

    def test_only_commits_to_its_paths_outdate_a_part(self):
        self.ran(*PARTS)
        for file in "code-README.md", "unrelated", "other", "other":
            self.commit(file)
        (self.root / "uncommitted").write_text("")
        self.assertEqual([self.record().commits_behind(part) for part in PARTS], [0, 0, 0, 2])

    def test_a_pass_on_uncommitted_code_is_never_current(self):
        self.ran(*PARTS)
        (self.root / "code-new").write_text("")
        self.assertEqual(self.record().outdated(), PARTS)
        self.ran(B)
        (self.root / "code-new").unlink()
        self.assertEqual(self.record().outdated(), [B])

    def test_a_commit_that_the_clone_lacks_counts_as_never_run(self):
        self.ran(*PARTS)
        self.record().store(C, Result("0123abcd", "passed", 5))
        self.assertEqual(self.record().outdated(), [C])

    def test_a_failure_does_not_replace_the_estimate(self):
        self.ran(A, verdict="missed")
        self.ran(B, verdict="FAILED")
        self.assertEqual([self.record().expected_s(part) for part in (A, B, C)], [5, 600, 600])

    def test_a_merge_hides_no_failure_and_a_conflict_names_its_line(self):
        (self.root / RESULTS).write_text("a 0123abcd FAILED 5\na 4567abcd passed 5\n")
        self.assertEqual(self.record().results["a"].verdict, "FAILED")
        (self.root / RESULTS).write_text("a 0123abcd missed 5\na 4567abcd passed 5\n")
        self.assertEqual(self.record().results["a"].verdict, "missed")
        (self.root / RESULTS).write_text("a 0123abcd passed 5\n<<<<<<< HEAD\n")
        self.assertRaisesRegex(SystemExit, "results.txt:2: .*delete that line", self.record)


class RunnerTest(Repository):
    def install(self, script):
        """The runner, with `script` in place of every part."""
        (self.root / ".ci/lib").mkdir()
        for file in ".ci/full", ".ci/bench", ".ci/lib/parts.py":
            shutil.copy(ROOT / file, self.root / file)
        (self.root / ".ci/parts.txt").write_text(TABLE)
        (self.root / ".ci/lib/part").write_text(f"#!/bin/sh\n{script}\n")
        (self.root / ".ci/lib/part").chmod(0o755)
        self.commit("code")

    def start(self, *args, program=".ci/full"):
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        return self.enterContext(subprocess.Popen([program, *args], cwd=self.root, **pipes))

    def verdicts(self):
        return {name: result.verdict for name, result in self.record().results.items()}

    def test_each_command_runs_its_own_parts_and_keeps_the_other_results(self):
        self.install("true")
        self.start(program=".ci/bench").wait()
        self.assertEqual(list(self.verdicts()), ["e"])
        self.start("--core", "--resume").wait()
        self.assertEqual(list(self.verdicts()), ["a", "e"])
        self.assertIn("`.ci/bench --status` the benchmarks", self.start("e").communicate()[0])

    def test_the_status_counts_relevant_commits_such_as_a_changed_command(self):
        self.install("true")
        self.start().wait()
        self.commit("other")
        status = self.start("--status").communicate()[0]
        self.assertRegex(status, r"(?s)^a .*, current\nc .*, current\nd .*, 1 relevant commit behind\n.*2 are current")
        self.commit(".ci/lib/part")
        self.assertRegex(self.start("--status").communicate()[0], r"(?s)2 relevant commits behind\n.*0 are current")

    def test_a_missed_target_is_no_pass_and_hides_no_failure(self):
        self.install('mkdir -p "$1"; echo "$LINE" >"$1/figures.log"; [ "$2" = e ]')
        for line, verdict in ("NOT JUDGED: it", "unjudged"), ("NOT JUDGED: it\nMISSED: it", "missed"):
            self.enterContext(mock.patch.dict(os.environ, LINE=line))
            self.assertEqual([self.start(program=".ci/bench").wait(), self.start("a").wait()], [0, 1])
            self.assertEqual(self.verdicts(), {"a": "FAILED", "e": verdict})

    def test_a_run_for_the_noise_records_no_result(self):
        self.install('[ "$HOLDFAST_NOISE" ]')
        self.assertEqual(self.start("--noise", "e", program=".ci/bench").wait(), 0)
        self.assertEqual(self.verdicts(), {})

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

    def test_the_checks_take_at_most_eight_hours_and_the_core_three(self):
        record = Record(ROOT, read_parts())
        for groups, hours in (["core", "full"], 8), (["core"], 3):
            seconds = sum(record.expected_s(part) for part in record.parts if part.group in groups)
            self.assertLessEqual(seconds, hours * 3600, "shorten a part, or repeat one that ran on a busy machine")

    def test_every_path_exists_and_the_core_depends_on_all_shipped_code(self):
        def files(*paths):
            return set(subprocess.check_output(["git", "ls-files", "--", *paths], cwd=ROOT, text=True).split())

        parts = read_parts()
        self.assertEqual([path for path in {it for part in parts for it in part.paths} if not files(path)], [])
        covered = files(*(path for part in parts if part.group == "core" for path in part.paths))
        self.assertEqual(files("*src/*.rs", ":!tests") - covered, set())


class FirstBuildTest(unittest.TestCase):
    def test_only_libraries_and_programs_that_cargo_has_compiled_count(self):
        def artifact(name, fresh=False, test=False, package="path+p"):
            target = {"name": name, "kind": ["lib"]}
            details = {"package_id": package, "target": target, "fresh": fresh, "profile": {"test": test}}
            return {"reason": "compiler-artifact", **details}

        messages = artifact("a"), artifact("b", fresh=True), artifact("c", test=True), {"reason": "build-finished"}
        messages += (artifact("d", package="registry+p"),)
        self.assertEqual(compiled("\n".join(map(json.dumps, messages))), {"lib a of path+p"})
