"""Runs ruff, mypy, `go vet` and shellcheck on every file that .ci/unlinted.txt does not name.

Run it in the repository's root, with the Python that has ruff and mypy.
"""

import re
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
SUFFIXES = {".py": "python", ".go": "go", ".sh": "shell", ".bash": "shell"}
INTERPRETERS = {rb"#!.*\bpython": "python", rb"#!.*\b(ba|da)?sh\b": "shell"}
PYTHON_TEST = r"(test_.*|.*_test|tests|conftest)\.py"
RUFF = [sys.executable, "-m", "ruff", "check", "--no-cache", f"--config={HERE}/ruff.toml"]
# A new file may use older modules, and packages that only its own environment has.
MYPY = [
    *(sys.executable, "-m", "mypy", "--strict", "--cache-dir=target/mypy"),
    *("--follow-imports=silent", "--ignore-missing-imports", "--allow-untyped-calls"),
]


def language(file: Path) -> str | None:
    if file.suffix in SUFFIXES:
        return SUFFIXES[file.suffix]
    with file.open("rb") as text:
        first = text.readline(200)
    return next((name for pattern, name in INTERPRETERS.items() if re.match(pattern, first)), None)


def new_files() -> list[Path]:
    exempt = set(Path(".ci/unlinted.txt").read_text().splitlines())
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = set(subprocess.check_output(listing, text=True).split("\0")) - exempt
    return [file for file in map(Path, sorted(names)) if file.is_file()]


def commands(file: Path) -> list[list[str]]:
    match language(file):
        case "python" if re.fullmatch(PYTHON_TEST, file.name):
            return [[*RUFF, str(file)]]
        case "python":
            # One at a time, because all scripts have the same module name.
            return [[*RUFF, str(file)], [*MYPY, str(file)]]
        case "go":
            return [["go", "vet", "-C", str(file.parent), "."]]
        case "shell":
            return [["shellcheck", "--external-sources", str(file)]]
        case _:
            return []


def main() -> None:
    checks = [command for file in new_files() for command in commands(file)]
    failures = 0
    for command in checks:
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            failures += 1
            print(f"FAILED: {' '.join(command)}\n{done.stdout}{done.stderr}")
    print(f"{len(checks) - failures} of {len(checks)} runs of the linters passed")
    sys.exit(bool(failures))


if __name__ == "__main__":
    main()
