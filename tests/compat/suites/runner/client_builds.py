"""Downloads and builds the client libraries at pinned versions."""

import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from .cache import CACHE, HERE

SOURCES = HERE / "clients.d"
HOME = CACHE / "clients"
# Pinned, so that the numbers of two days can be compared.
VERSIONS = {
    "redis-py": "8.2.1",
    "ioredis": "6.2.0",
    "node-redis": "6.4.0",
    "redis-rs": "1.8.6",
    "go-redis": "9.24.1",
    "jedis": "8.0.2",
}
PROGRAMS = list(VERSIONS)
SUITES = ["redis-py", "go-redis"]

# Passed, failed and skipped tests, and a line for each that did not pass.
Score = tuple[int, int, int, list[str]]


def sh(*words: object, cwd: Path | None = None, env: dict[str, str] | None = None) -> None:
    done = subprocess.run(
        [str(w) for w in words],
        cwd=cwd,
        env=dict(os.environ, **(env or {})),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    if done.returncode:
        raise RuntimeError(f"{words[0]}: {done.stdout[-800:]}")


def once(name: str, build: Callable[[Path], None]) -> Path:
    """A folder in the cache that `build` fills the first time; half a build is redone."""
    home = HOME / f"{name}-{VERSIONS[name]}"
    if not (home / ".built").exists():
        shutil.rmtree(home, ignore_errors=True)
        home.mkdir(parents=True)
        build(home)
        (home / ".built").touch()
    return home


def copied(name: str, home: Path) -> None:
    """Compiled clients build in the cache, from a copy: sources here stay free of targets."""
    shutil.copytree(SOURCES / name, home, dirs_exist_ok=True)


def tool(name: str) -> None:
    if not shutil.which(name):
        raise FileNotFoundError(f"{name} is needed on PATH")


def python(home: Path) -> None:
    sh(sys.executable, "-m", "venv", home / "venv")
    pip(home, "install", f"redis=={VERSIONS['redis-py']}")


def pip(home: Path, *arguments: object) -> None:
    sh(home / "venv/bin/pip", "--disable-pip-version-check", "-q", *arguments)


def unpack_sdist(home: Path, package: str, version: str) -> None:
    """Puts the source distribution of a Python package into `home`/PACKAGE-VERSION."""
    pip(home, "download", "--no-deps", "--no-binary", package, "-d", home, f"{package}=={version}")
    sh("tar", "xzf", home / f"{package}-{version}.tar.gz", "-C", home)


def prepare(name: str) -> tuple[list[str | Path], dict[str, Path]]:
    """The command line of a client program, built if need be."""
    version = VERSIONS[name]
    if name == "redis-py":
        return [once(name, python) / "venv/bin/python", SOURCES / "redis_py.py"], {}
    if name in ("ioredis", "node-redis"):
        tool("npm")
        package = {"ioredis": "ioredis", "node-redis": "redis"}[name]
        home = once(
            name,
            lambda h: sh(
                "npm",
                "install",
                "--silent",
                "--no-audit",
                "--no-fund",
                "--prefix",
                h,
                f"{package}@{version}",
            ),
        )
        return ["node", SOURCES / f"{name.replace('-', '_')}.js"], {
            "NODE_PATH": home / "node_modules"
        }
    if name == "redis-rs":
        tool("cargo")
        home = once(name, lambda h: copied(name, h))
        copied(name, home)
        sh(
            "cargo",
            "build",
            "-q",
            "--release",
            "-j",
            "1",
            cwd=home,
            env={"CARGO_TARGET_DIR": str(home / "target")},
        )
        return [home / "target/release/redis-rs-check"], {}
    if name == "go-redis":
        tool("go")
        home = once(name, lambda h: copied(name, h))
        copied(name, home)
        sh("go", "get", f"github.com/redis/go-redis/v9@v{version}", cwd=home)
        sh("go", "build", "-p", "1", "-o", "check", ".", cwd=home)
        return [home / "check"], {}
    if name == "jedis":
        tool("mvn")
        home = once(name, lambda h: copied(name, h))
        copied(name, home)
        if not (home / "lib").exists():
            sh(
                "mvn",
                "-q",
                "-B",
                "-f",
                home / "pom.xml",
                f"-Djedis.version={version}",
                "dependency:copy-dependencies",
                f"-DoutputDirectory={home / 'lib'}",
            )
        sh("javac", "-cp", f"{home / 'lib'}/*", "-d", home / "out", home / "Check.java")
        return ["java", "-cp", f"{home / 'lib'}/*:{home / 'out'}", "Check"], {}
    raise KeyError(name)
