//! The search for leaked passwords that ends every test.
//!
//! A pod's log is deleted with the pod, so on tests/rig each log file is held open from the moment
//! it appears. Other clusters give no access to their nodes. There the search covers the logs of
//! existing pods, and pod specs instead of running processes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::path::PathBuf;
use std::sync::{Mutex, Once};
use std::time::Duration;

use crate::api::{API, http};
use crate::rig::{self, on_nodes};
use crate::world::{OPERATORS, World, text};

static PASSWORDS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
static LOGS: Mutex<BTreeMap<PathBuf, File>> = Mutex::new(BTreeMap::new());

/// On tests/rig, starts keeping all pod logs open, so that they stay readable after deletion.
pub(crate) fn hold_logs() {
    static BEGUN: Once = Once::new();
    if !rig::is_in_use() {
        return;
    }
    BEGUN.call_once(|| {
        std::thread::spawn(|| {
            loop {
                open_logs();
                std::thread::sleep(Duration::from_secs(1));
            }
        });
    });
}

fn open_logs() {
    for path in on_nodes("log/pods/*/*/*.log") {
        if let Ok(file) = File::open(&path) {
            LOGS.lock().unwrap().entry(path).or_insert(file);
        }
    }
}

/// Remembers the passwords that the namespace has now.
pub(crate) fn mark_passwords(world: &World) {
    let all = r#"go-template={{range .items}}{{range $key, $value := .data}}
        {{if eq $key "password" "control-password"}}{{base64decode $value}}{{end}}{{end}}{{end}}"#;
    let found = world.kubectl(&["get", "secrets", "-o", all]);
    PASSWORDS.lock().unwrap().extend(found.split_whitespace().map(str::to_owned));
}

/// Panics when a log, an event, an object, a metric, an argument or a variable has a password.
pub(crate) fn assert_none(world: &World) {
    mark_passwords(world);
    let kinds = "redisclusters,events,pods,statefulsets,configmaps,services";
    let objects = [(kinds.to_owned(), world.kubectl(&["get", kinds, "-o", "json"]))];
    let metrics = [metrics(OPERATORS, 8080), metrics(&world.namespace, 9121)].concat();
    let mut sources = vec![objects.to_vec(), metrics];
    if rig::is_in_use() {
        sources.extend([logs(), processes()]);
    } else {
        sources.push([OPERATORS, &world.namespace].into_iter().flat_map(served_logs).collect());
    }
    for locations in sources {
        assert!(!locations.is_empty(), "logs, metrics or processes are out of reach");
        for (location, text) in locations {
            let shows = PASSWORDS.lock().unwrap().iter().any(|password| text.contains(password));
            assert!(!shows, "a password shows in {location}");
        }
    }
}

fn logs() -> Vec<(String, String)> {
    open_logs();
    let read = |(path, mut file): (PathBuf, File)| {
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).unwrap();
        (path.display().to_string(), text(&bytes))
    };
    std::mem::take(&mut *LOGS.lock().unwrap()).into_iter().map(read).collect()
}

fn served_logs(namespace: &str) -> Vec<(String, String)> {
    let world = World { namespace: namespace.to_owned() };
    let log = |pod: &str| text(&world.try_kubectl(&["logs", pod, "--all-containers"]).stdout);
    let pods = world.kubectl(&["get", "pods", "-o=name"]);
    pods.lines().map(|pod| (pod.to_owned(), log(pod))).collect()
}

fn metrics(namespace: &str, port: u16) -> Vec<(String, String)> {
    let pods = API.get(&format!("/api/v1/namespaces/{namespace}/pods")).unwrap();
    let scraped = pods["items"].as_array().unwrap().iter().filter_map(|pod| {
        let address = crate::address(pod["status"]["podIP"].as_str()?, port);
        let (_, metrics) = http(&address, "GET /metrics HTTP/1.0\r\n\r\n")?;
        Some((address, metrics))
    });
    scraped.collect()
}

fn processes() -> Vec<(String, String)> {
    let ours = glob::glob("/proc/[0-9]*").unwrap().flatten().filter_map(|process| {
        let read = |file| std::fs::read(process.join(file)).ok().map(|bytes| text(&bytes));
        let args = read("cmdline").filter(|args| args.starts_with("/holdfast"))?;
        Some((process.display().to_string(), args + &read("environ")?))
    });
    ours.collect()
}

/// Adds a text that must appear nowhere.
pub(crate) fn mark(secret: &str) {
    PASSWORDS.lock().unwrap().insert(secret.to_owned());
}
