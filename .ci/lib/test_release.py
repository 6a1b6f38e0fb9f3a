"""Tests of .ci/notices, of .dockerignore, and of .ci/package with a stand-in for cargo."""

import json
import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from parts import ROOT

CARGO = """
[ "$1" = publish ] || exit 0
cd "$(dirname "$0")"
if [ "$5" = "$REFUSED" ]; then echo "status 403 Forbidden"
elif grep -qx "$5" published; then echo "error: crate $5@1.0.0 already exists on the index"
elif [ $(($(wc -l <published) - $(wc -l <waits))) -ge 5 ]; then echo "status 429 Too Many Requests"
else echo "$5" >>published; exit 0
fi
exit 101
"""


class Release(unittest.TestCase):
    def setUp(self):
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def components(self, *arguments):
        subprocess.run([ROOT / ".ci/notices", self.home, *arguments], check=True)
        system, *components = json.loads((self.home / "sbom.cdx.json").read_text())["components"]
        self.assertEqual(system["type"], "operating-system")
        self.assertIn({"name": "aquasecurity:trivy:SrcName", "value": "glibc"},
                      [one for it in components for one in it.get("properties", [])])
        self.assertLessEqual({"addr2line", "object", "gimli"}, {it["name"] for it in components})
        texts = (self.home / "THIRD-PARTY.txt").read_text()
        self.assertEqual([it for it in components if f"\n{it['name']} {it['version']} (" not in texts], [])
        return {it["name"] for it in components}

    def test_each_image_lists_what_it_links_with_its_licenses(self):
        telling = {"lua", "mimalloc", "zstandard", "libc6-dev", "rust-std", "kube", "proptest", "serde_derive"}
        self.assertEqual(self.components("holdfast", "--features=client") & telling, {"libc6-dev", "rust-std", "kube"})
        self.assertEqual(telling - self.components("holdfast-node", "holdfast-backup"), {"kube", "proptest", "serde_derive"})
        self.assertIn("Lua.org, PUC-Rio", (self.home / "THIRD-PARTY.txt").read_text())

    def test_the_build_context_has_every_source_file(self):
        lines = (ROOT / ".dockerignore").read_text().splitlines()
        patterns = [f"--exclude=/{line}" for line in lines if not line.startswith(("#", "!"))]
        command = ["git", "ls-files", "--cached", "--ignored", *patterns, "src", "node-image", "tests"]
        self.assertEqual(subprocess.check_output(command, cwd=ROOT, text=True), "")

    def test_publishing_waits_for_the_rate_limit_and_resumes_in_the_order_of_dependencies(self):
        for name, script in {"cargo": CARGO, "sleep": 'echo >>"$(dirname "$0")/waits"'}.items():
            (self.home / name).write_text(f"#!/bin/sh\n{script}")
            (self.home / name).chmod(0o755)
        (self.home / "published").touch()
        (self.home / "waits").touch()
        for refused, status in ("holdfast-node", 1), ("", 0):
            variables = os.environ | {"PATH": f"{self.home}:/usr/bin:/bin", "REFUSED": refused}
            done = subprocess.run([ROOT / ".ci/package", "--publish"], env=variables, capture_output=True)
            self.assertEqual(done.returncode, status, done.stderr)
        published = (self.home / "published").read_text().split()
        metadata = subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=ROOT)
        shipped = [it for it in json.loads(metadata)["packages"] if it["publish"] != []]
        self.assertCountEqual(published, [it["name"] for it in shipped])
        for crate in shipped:
            needed = {it["name"] for it in crate["dependencies"] if "path" in it and it["req"] != "*"}
            self.assertLessEqual(needed, set(published[: published.index(crate["name"])]), crate["name"])
