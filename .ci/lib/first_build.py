"""usage: first_build.py CLONE

Measures the CPU time in which a clean clone compiles for the README's two commands. Fails if the
second compiles one of our libraries or programs again.
"""

import json
import resource
import subprocess
import sys

CPU_S_TARGET = 30 * 60


def compiled(messages: str) -> set[str]:
    """Our libraries and programs that cargo's JSON messages report as compiled, without tests.

    A dependency that differs shows in them. One that macros and tests both use is rightly compiled twice.
    """
    return {
        f"{it['target']['kind'][0]} {it['target']['name']} of {it['package_id']}"
        for it in map(json.loads, messages.splitlines())
        if it["reason"] == "compiler-artifact" and not it["fresh"] and not it["profile"]["test"]
        if it["package_id"].startswith("path+")
    }


def cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def build(clone: str, arguments: str) -> set[str]:
    command = ["cargo", *arguments.split(), "--locked", "--message-format=json-render-diagnostics"]
    before_s = cpu_s()
    messages = subprocess.check_output(command, cwd=clone, text=True)
    print(f"`cargo {arguments}` took {cpu_s() - before_s:.0f} s of CPU time.", flush=True)
    return compiled(messages)


def main(clone: str) -> None:
    twice = build(clone, "build") & build(clone, "test --workspace --no-run")
    if cpu_s() > CPU_S_TARGET:
        print(f"MISSED: both took {cpu_s():.0f} s of CPU time, and the target is {CPU_S_TARGET} s")
    if twice:
        sys.exit("\n  ".join(["Both commands compile these. Align their features:", *sorted(twice)]))


if __name__ == "__main__":
    main(*sys.argv[1:])
