"""Tests of .ci/notices and of .dockerignore."""

import json
import subprocess
import tempfile
import unittest
from pathlib import Path

from parts import ROOT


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
