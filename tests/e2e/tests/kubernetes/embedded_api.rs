//! The embedded API server answers like a real one: to every edit in tests/operator/edits, to the
//! requests that the operator relies on, and to kubectl.

use std::io::{BufRead, BufReader};

use holdfast_e2e::api::{API, Api, tethered};
use holdfast_e2e::context::command;
use holdfast_e2e::world::run;
use holdfast_e2e::{World, program, rounds};
use holdfast_edits::{beginnings, fields};
use serde_json::{Value, json};

const APPLY: &str = "apply-patch+yaml";
const MERGE: &str = "merge-patch+json";

struct Both {
    embedded: Api,
    asked: usize,
    differences: Vec<String>,
}

impl Both {
    fn ask(&mut self, story: &str, [method, path, media]: [&str; 3], body: &Value) {
        let [real, embedded] = [&*API, &self.embedded].map(|api| {
            let (code, answer) = api.ask(method, path, media, body).unwrap();
            let parts =
                ["/reason", "/spec", "/data", "/metadata/generation", "/metadata/finalizers"];
            (code, json!(parts.map(|part| answer.pointer(part))))
        });
        self.asked += 1;
        if real != embedded {
            let reported = [real, embedded].map(|(code, parts)| format!("{code} {parts}"));
            self.differences
                .push(format!("{story:.200}\n  real {}\n  ours {}", reported[0], reported[1]));
        }
    }
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn both_api_servers_give_the_same_answers() {
    let world = World::new("agree");
    let mut local = tethered(&[&program("holdfast"), "local"]);
    let mut said = BufReader::new(local.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
    let kubeconfig = said.find_map(|line| Some(line.split_once("KUBECONFIG=")?.1.to_owned()));
    let kubeconfig = kubeconfig.unwrap();
    let embedded = ["--kubeconfig", &kubeconfig];
    let mut both = Both { embedded: Api::through(&embedded), asked: 0, differences: Vec::new() };
    let namespace = json!({"metadata": {"name": world.namespace}});
    both.embedded.ask("POST", "/api/v1/namespaces", "json", &namespace).unwrap();
    requests(&mut both, &world);
    edits(&mut both, &world);
    println!("{} requests to both, {} differences", both.asked, both.differences.len());
    assert!(both.differences.is_empty(), "{}", both.differences.join("\n"));
    explain_and_edit(&embedded, &world);
    explain_and_edit(&[], &world);
    local.wait().unwrap();
    world.end();
}

fn requests(both: &mut Both, world: &World) {
    let all = format!("/api/v1/namespaces/{}/configmaps", world.namespace);
    let map = |data| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": data});
    for (method, path, media, body) in [
        ("GET", "/a", "json", Value::Null),
        ("PATCH", "/a", MERGE, json!({})),
        ("PATCH", "/a?fieldManager=one", APPLY, map(json!({"x": "1", "y": "1"}))),
        ("POST", "", "json", map(json!({}))),
        ("PATCH", "/a?fieldManager=two", APPLY, map(json!({"x": "2"}))),
        ("PATCH", "/a?fieldManager=two&force=true", APPLY, map(json!({"x": "2"}))),
        ("PATCH", "/a?fieldManager=one", APPLY, map(json!({"z": "1"}))),
        ("PATCH", "/a", MERGE, json!({"metadata": {"resourceVersion": "1"}, "data": null})),
        ("PUT", "/a", "json", json!({"metadata": {"name": "a", "resourceVersion": "1"}})),
        ("PATCH", "/a", MERGE, json!({"metadata": {"finalizers": ["a.b/c"]}})),
        ("DELETE", "/a", "json", json!({"preconditions": {"uid": "another"}})),
        ("DELETE", "/a", "json", Value::Null),
        ("GET", "/a", "json", Value::Null),
        ("PATCH", "/a", MERGE, json!({"metadata": {"finalizers": ["a.b/c", "a.b/d"]}})),
        ("PATCH", "/a", MERGE, json!({"metadata": {"finalizers": null}})),
        ("DELETE", "/a", "json", Value::Null),
    ] {
        both.ask(
            &format!("{method} {path} {body}"),
            [method, &format!("{all}{path}"), media],
            &body,
        );
    }
}

/// Compares schema, defaults and rules, which are CEL in Kubernetes and Rust in the embedded API.
fn edits(both: &mut Both, world: &World) {
    let fields = fields().unwrap();
    for (name, mut spec) in ["plain", "much"].into_iter().zip(beginnings()) {
        spec["paused"] = json!(true);
        let object = json!({"apiVersion": "holdfast.dev/v1alpha1", "kind": "RedisCluster",
            "metadata": {"name": name}, "spec": spec});
        let path = format!("{}?fieldManager=test", world.path_of(name));
        both.ask(name, ["PATCH", &path, APPLY], &object);
        let path = format!("{path}&dryRun=All");
        let edits = fields.iter().flat_map(|field| field.values.iter().map(move |v| (field, v)));
        for (field, value) in edits.step_by(rounds(5, 1) as usize) {
            let edited = field.set(&spec, value.as_ref());
            let patch = json!([{"op": "replace", "path": "/spec", "value": edited}]);
            let story = format!("{name}: {} = {}", field.path.join("."), json!(value));
            both.ask(&story, ["PATCH", &path, "json-patch+json"], &patch);
        }
    }
}

fn explain_and_edit(flags: &[&str], world: &World) {
    let at = [flags, &["--namespace", &world.namespace]].concat();
    let kubectl = |args: &[&str]| run("kubectl", &[&at[..], args].concat(), None);
    let explained = |path: &str| {
        let text = kubectl(&["explain", path, "--recursive"]);
        text.split_once("FIELDS:").unwrap().1.matches("\t<").count()
    };
    // `fields` counts `config` once, while `kubectl explain` also lists each directive.
    let directives = explained("rediscluster.spec.config");
    assert!(directives > 200, "{directives} directives");
    assert_eq!(explained("rediscluster.spec"), fields().unwrap().len() + directives);
    let mut edit = command("kubectl");
    edit.args(&at)
        .args(["edit", "rdc/plain"])
        .env("KUBE_EDITOR", "sed -i s/Unsupervised/Supervised/");
    assert!(edit.status().unwrap().success());
    assert_eq!(kubectl(&["get", "rdc/plain", "-o=jsonpath={.spec.update.primary}"]), "Supervised");
}
