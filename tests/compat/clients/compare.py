"""Compares what the libraries' own tests said here with what they say of Redis 7.0.15.

compare.py OUTPUT REFERENCE EXCUSED SKIPS REPORT [OPTION...]: the tool's output, its counts and
failures of the reference, tests that must fail here with the reasons, redis-py's tests that are
skipped there, its report of this run, and the tool's options. With RECORD=1 in the environment SKIPS
is written from REPORT instead.
"""

import json
import os
import re
import sys
import xml.etree.ElementTree as ET

output, reference, excused_file, skips_file, report = sys.argv[1:6]
reference = json.load(open(reference))


def excuses(path: str) -> dict[str, str]:
    found = {}
    for line in open(path):
        name, _, reason = line.partition("#")
        if name.strip():
            found[name.strip()] = reason.strip()
    return found


library, counts, failed = "", {}, {}
for line in open(output):
    if m := re.match(
        r"(\S+) \S+ \(its own suite\): (\d+) passed, (\d+) failed, (\d+) skipped", line
    ):
        library = m[1]
        counts[library] = tuple(map(int, m.groups()[1:]))
    elif m := re.match(r"  fail (.*)", line):
        failed.setdefault(library, []).append(m[1].removesuffix(" (fails on Redis 7.0.15 too)"))
    elif re.match(r"  (fail|skip)", line):
        failed.setdefault(library, []).append(line.strip())

excused, used, wrong = excuses(excused_file), set(), []
for library, (passed, failing, skipped) in counts.items():
    known = reference[library]
    print(
        f"{library}: {passed} passed, {failing} failed, {skipped} skipped; Redis 7.0.15: "
        f"{known['passed']}, {known['failed']}, {known['skipped']}"
    )
    for name in failed.get(library, []):
        if name in excused:
            used.add(name)
            print(f"excused: {name}: {excused[name]}")
        else:
            wrong.append(f"{library}: {name}")
    mended = sorted(set(known["failing"]) - set(failed.get(library, [])))
    print(f"{library}: {len(mended)} of the reference's {len(known['failing'])} failures pass here")
for library in [name for name in sys.argv[6:] if name in reference] or reference:
    passed, expected = counts.get(library, (0,))[0], reference[library]["passed"]
    if passed < 0.95 * expected:
        wrong.append(f"{library}: only {passed} tests passed, and {expected} on the reference")

if "redis-py" in counts:
    cases = ET.parse(report).iter("testcase")
    skipped = {
        f"{c.get('classname')}.{c.get('name')}" for c in cases if c.find("skipped") is not None
    }
    if os.environ.get("RECORD"):
        open(skips_file, "w").write("".join(f"{name}\n" for name in sorted(skipped)))
    else:
        on_reference = set(open(skips_file).read().split("\n"))
        more = sorted(skipped - on_reference)
        print(
            f"redis-py: {len(on_reference - skipped) - 1} tests run here that are skipped on the "
            f"reference, {len(more)} the other way round"
        )
        wrong += [f"redis-py: {name} is skipped here" for name in more if name not in excused]
        used |= set(more) & set(excused)
# The names of redis-py's tests are module paths.
ran = {name for name in excused if ("redis-py" if name.startswith("tests.") else "go-redis") in counts}
if not os.environ.get("RECORD"):
    wrong += [f"{name} passes: take it off the excused" for name in sorted(ran - used)]
for line in wrong:
    print(f"FAILED {line}")
sys.exit(1 if wrong else 0)
