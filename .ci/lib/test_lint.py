"""Runs the real linters in a scratch repository, so it needs the Python that has ruff and mypy."""

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from parts import ROOT

# Each has a mistake that only one linter finds.
BAD = {
    "unused.py": ("import os\n", "F401"),
    "test_unused.py": ("import sys\n", "`sys` imported but unused"),
    "untyped": ("#!/usr/bin/env -S python3 -B\ndef f(x):\n    return x\n", "no-untyped-def"),
    "unquoted": ("#!/usr/bin/env bash\nrm $1\n", "SC2086"),
    "main.go": ('package main\n\nimport "fmt"\n\nfunc main() { fmt.Printf("%d", "") }\n', "wrong type"),
}


class Lint(unittest.TestCase):
    def test_each_linter_refuses_a_bad_new_file_and_no_old_one(self) -> None:
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        subprocess.run(["git", "init", "--quiet"], cwd=root, check=True)
        (root / ".ci").mkdir()
        (root / "go.mod").write_text("module bad\n\ngo 1.27\n")
        (root / "test_untyped.py").write_text("def f(x):\n    return x\n")
        for name, (text, _) in BAD.items():
            (root / name).write_text(text)

        def lint(*exempt: str) -> subprocess.CompletedProcess[str]:
            (root / ".ci/unlinted.txt").write_text("\n".join(exempt))
            command = [sys.executable, "-B", ROOT / ".ci/lib/lint.py"]
            return subprocess.run(command, cwd=root, capture_output=True, text=True, check=False)

        new, old = lint(), lint(*BAD)
        self.assertEqual((new.returncode, old.returncode), (1, 0), old.stdout + old.stderr)
        self.assertEqual([name for name, (_, finding) in BAD.items() if finding not in new.stdout], [])
