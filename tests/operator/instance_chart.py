"""Renders the instance chart with Helm 3 and 4, alone and as a subchart. Needs PyYAML."""

import json
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "charts/holdfast-instance"


class Helm3(unittest.TestCase):
    program = "helm"

    def render(self, values: object, release: str = "shop", chart: Path = CHART) -> dict[str, Any]:
        command = [self.program, "template", release, str(chart), "--kube-version=1.31.0", "--values=-"]
        done = subprocess.run(command, input=json.dumps(values), text=True, capture_output=True, check=False)
        if done.returncode:
            raise ValueError(done.stderr)
        return {it["metadata"]["name"]: it for it in yaml.safe_load_all(done.stdout) if it}

    def test_every_sample_passes_through_unchanged(self) -> None:
        cleared = dict.fromkeys(["mode", "resources", "storage", "persistence", "bootstrap"])
        objects = [it for file in (ROOT / "crds/samples").iterdir() for it in yaml.safe_load_all(file.read_text())]
        specs = [it["spec"] for it in objects if it["kind"] == "RedisCluster"]
        self.assertGreater(len(specs), 5)
        for spec in specs:
            self.assertEqual(self.render({"spec": cleared | spec})["shop"]["spec"], spec)

    def test_text_stays_text(self) -> None:
        for text in '{{ fail "x" }}\n---\nkind: "Pod" # é\n', "no", "010", "*a: &b":
            spec = {"auth": {"redisUsers": {"enabled": True}}}
            made = self.render({"annotations": {"a": text}, "spec": spec, "users": {"1": {"rules": text}}})
            self.assertEqual(made["shop"]["metadata"]["annotations"], {"a": text})
            self.assertEqual(made["shop-1"]["spec"], {"cluster": "shop", "username": "1", "rules": text})

    def test_a_kept_cluster_keeps_its_users(self) -> None:
        keep, spec = {"helm.sh/resource-policy": "keep"}, {"auth": {"redisUsers": {"enabled": True}}}
        made = self.render({"annotations": keep | {"a": "b"}, "spec": spec, "users": {"u": {"rules": "+get"}}})
        self.assertEqual(made["shop-u"]["metadata"]["annotations"], keep)

    def test_a_mistake_is_named(self) -> None:
        for values, error in {
            "architecture: standalone": "architecture",
            "spec: {storage: {retention: {whenDelted: Retain}}}": "whenDelted",
            "spec: {config: {maxmemory-polcy: noeviction}}": "maxmemory-polcy",
            "spec: {config: {appendonly: yes}}": "spec.persistence",
            "users: {a: {rules: +get, cluster: other}}": "cluster",
            "users: {a: {rules: +get}}": "spec.auth.redisUsers.enabled",
            "{spec: {auth: {redisUsers: {enabled: true}}}, users: {default: {rules: +get}}}": "users.default",
            f"name: {'a' * 41}": "set `name`",
            "enabled: null": "enabled",
        }.items():
            self.assertRaisesRegex(ValueError, error, self.render, yaml.safe_load(values))

    def test_a_parent_has_several_instances(self) -> None:
        shop = Path(self.enterContext(tempfile.TemporaryDirectory()), "shop")
        shutil.copytree(ROOT / "tests/e2e/shop", shop)
        shutil.copytree(CHART, shop / "charts/holdfast-instance")
        made = self.render({}, chart=shop)
        self.assertEqual(made.keys(), {"client", "shop-cache", "shop-cache-orders"})
        self.assertEqual(made["client"]["spec"]["volumes"][0]["secret"]["secretName"], "shop-cache-orders-redis-user")
        both = {"jobQueue": {"enabled": True, "spec": {"storage": None, "persistence": None}}}
        self.assertEqual(self.render(both, chart=shop)["shop-jobqueue"]["spec"].keys(), {"mode", "shards", "resources"})
        long = [name for name, it in self.render(both, "a" * 53, shop).items() if it["kind"] == "RedisCluster"]
        self.assertEqual(list(map(len, long)), [40, 40])
        self.assertRaisesRegex(ValueError, "shard", self.render, {"cache": {"spec": {"shard": 1}}}, chart=shop)
        self.assertRaisesRegex(ValueError, "no user", self.render, {"cache": {"users": {"orders": None}}}, chart=shop)


class Helm4(Helm3):
    program = "helm4"


if __name__ == "__main__":
    unittest.main()
