//! The Kubernetes of a run, `holdfast local` or tests/rig, with its namespace, Secrets and store.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_e2e::api::API;
use holdfast_e2e::secrets::{Authority, secret};
use holdfast_e2e::world::{OPERATORS, run};
use holdfast_e2e::{World, rig};
use holdfast_testkit::{Process, eventually, until};
use rustix::process::{Pid, Signal, kill_process};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};

use crate::cluster::{NAME, Pod, items, text};
use crate::network::API_PORT;
use crate::store::{ENDPOINT, Store};

/// The Secrets with passwords. Each password is `soak-` and the Secret's name.
pub(crate) const PASSWORD_SECRETS: [&str; 2] = ["first", "second"];

pub(crate) type Undo<'a> = Box<dyn FnOnce() + Send + 'a>;

pub(crate) struct Platform {
    pub(crate) world: World,
    /// The address of the clients and of the store.
    pub(crate) host: &'static str,
    pub(crate) store: Store,
    pub(crate) tls: Arc<ClientConfig>,
    pub(crate) directory: PathBuf,
    local: Option<Process>,
}

impl Platform {
    /// Without `holdfast`, it uses the rig.
    pub(crate) fn start(holdfast: Option<&Path>, directory: PathBuf) -> Self {
        let local = holdfast.map(|program| start_local(program, &directory));
        let (world, host) = match local {
            Some(_) => (World { namespace: "default".to_owned() }, "127.0.0.8"),
            None => (World::on_rig("soak"), rig::HOST),
        };
        let (authority, mut roots) = (Authority::generate(), RootCertStore::empty());
        roots.add(CertificateDer::from_pem_file(&authority.file).unwrap()).unwrap();
        let tls = holdfast_pki::client(roots).unwrap().with_no_client_auth();
        let domain = format!("{}.svc.cluster.local", world.namespace);
        let names = [NAME.into(), format!("{NAME}.{domain}"), format!("*.{NAME}-nodes.{domain}")];
        let keys = [("AWS_ACCESS_KEY_ID", "holdfast"), ("AWS_SECRET_ACCESS_KEY", "soak-store-key")];
        let passwords =
            PASSWORD_SECRETS.map(|it| secret(it, &[("password", &format!("soak-{it}"))]));
        let (store, tls) = (Store::start(host), Arc::new(tls));
        let platform = Self { world, host, store, tls, directory, local };
        for secret in [passwords, [authority.secret("tls", names.into()), secret("s3", &keys)]] {
            secret.iter().for_each(|it| platform.create("secrets", &it.parse().unwrap()));
        }
        platform
    }

    /// Creates a Secret with a new key for the store.
    pub(crate) fn create_key(&self, name: &str) {
        let key = secret(name, &[("age.key", &run("age-keygen", &[], None))]);
        self.create("secrets", &key.parse().unwrap());
    }

    pub(crate) fn is_local(&self) -> bool {
        self.local.is_some()
    }

    /// An object, or with an empty name their list. Null if there is none.
    pub(crate) fn get(&self, kind: &str, name: &str) -> Value {
        API.get(&self.path(kind, name)).unwrap_or_default()
    }

    pub(crate) fn create(&self, kind: &str, object: &Value) {
        self.write("POST", &self.path(kind, ""), "json", object);
    }

    pub(crate) fn patch(&self, kind: &str, name: &str, patch: &Value) {
        self.write("PATCH", &self.path(kind, name), "merge-patch+json", patch);
    }

    pub(crate) fn delete(&self, kind: &str, name: &str) {
        self.write("DELETE", &self.path(kind, name), "json", &Value::Null);
    }

    /// A real API server does that after an hour. The embedded one is in the operator's process.
    pub(crate) fn expire_events(&self) {
        for kind in ["events", "events.k8s.io"].into_iter().filter(|_| self.is_local()) {
            for event in items(&self.get(kind, "")["items"]) {
                self.delete(kind, text(&event["metadata"]["name"]));
            }
        }
    }

    /// The files on a pod's claim.
    pub(crate) fn files(&self, pod: &Pod) -> Vec<PathBuf> {
        let (Some(claim), Some(pid)) = (&pod.claim, pod.pid) else { return Vec::new() };
        let root = if self.is_local() {
            let claim = self.get("persistentvolumeclaims", claim);
            let Some(volume) = claim["spec"]["volumeName"].as_str() else { return Vec::new() };
            format!("{}/{volume}", volumes(&self.directory))
        } else {
            format!("/proc/{pid}/root/data")
        };
        let all = glob::glob(&format!("{}/**/*", glob::Pattern::escape(&root))).unwrap();
        all.flatten().filter(|path| path.is_file()).collect()
    }

    pub(crate) fn fill_volumes(&self) -> Undo<'_> {
        let volumes = volumes(&self.directory);
        // The kernel refuses a size below what is in use, which keeps growing.
        eventually("the volumes are full", || {
            let space = rustix::fs::statvfs(&volumes).unwrap();
            let size = (space.f_blocks - space.f_bfree + 1) * space.f_frsize;
            let mut mount = std::process::Command::new("mount");
            mount
                .args([&format!("-oremount,size={size}"), &volumes])
                .output()
                .unwrap()
                .status
                .success()
        });
        Box::new(move || drop(run("mount", &["-oremount,size=2g", &volumes], None)))
    }

    /// In `holdfast local`, this process is also the API server and the kubelet.
    pub(crate) fn operator_pid(&self) -> Option<u32> {
        match &self.local {
            Some(process) => process.pid(),
            None => pid_of(text(&leader()?["metadata"]["uid"])),
        }
    }

    /// The operator of `holdfast local` cannot die alone, so it loses its Lease instead.
    pub(crate) fn restart_operator(&self) {
        if self.is_local() {
            let spec = json!({"holderIdentity": "soak", "leaseDurationSeconds": 3});
            self.patch("leases", "holdfast", &json!({"spec": spec}));
        } else if let (Some(pod), Some(pid)) = (leader(), self.operator_pid()) {
            signal(pid, Signal::KILL);
            // A new pod has no back-off from earlier seeds.
            let name = text(&pod["metadata"]["name"]);
            run("kubectl", &["delete", "pod", "-n", OPERATORS, name, "--wait=false"], None);
        }
    }

    /// Saves what would be gone with the process.
    pub(crate) fn save_evidence(&self) {
        for kind in ["redisclusters", "redisbackups", "redisusers", "pods", "events"] {
            let list = format!("{:#}", self.get(kind, ""));
            fs::write(self.directory.join(format!("{kind}.json")), list).unwrap();
        }
        self.store.save(&self.directory.join("store"));
        if self.is_local() {
            let mut copy = std::process::Command::new("cp");
            copy.args(["-a", &volumes(&self.directory)]).arg(&self.directory).output().unwrap();
        }
    }

    fn path(&self, kind: &str, name: &str) -> String {
        let (kind, group) = match kind {
            "events.k8s.io" => ("events", "apis/events.k8s.io/v1"),
            "redisclusters" | "redisbackups" | "redisusers" => (kind, "apis/holdfast.dev/v1alpha1"),
            "statefulsets" | "deployments" => (kind, "apis/apps/v1"),
            "leases" => (kind, "apis/coordination.k8s.io/v1"),
            _ => (kind, "api/v1"),
        };
        let path = format!("/{group}/namespaces/{}/{kind}/{name}", self.world.namespace);
        path.trim_end_matches('/').to_owned()
    }

    fn write(&self, method: &str, path: &str, media: &str, body: &Value) {
        let body = body.to_string().replace(ENDPOINT, &self.store.url).parse().unwrap();
        let ask = || API.ask(method, path, media, &body).filter(|(code, _)| *code < 500);
        let (code, answer) = until("the API server answers", ask);
        assert!(code < 300 || (method, code) == ("DELETE", 404), "{method} {path}: {answer}");
    }
}

/// The process may have exited.
pub(crate) fn signal(pid: u32, signal: Signal) {
    let _ = kill_process(Pid::from_raw(pid as i32).unwrap(), signal);
}

/// The process of a pod, whose UID is in its working directory or its cgroup.
pub(crate) fn pid_of(uid: &str) -> Option<u32> {
    let all = fs::read_dir("/proc").unwrap().flatten();
    all.filter_map(|it| it.file_name().to_str()?.parse().ok()).find(|pid| runs_pod(*pid, uid))
}

pub(crate) fn runs_pod(pid: u32, uid: &str) -> bool {
    let read = |file| fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
    let is_its_directory =
        || fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|it| it.ends_with(uid));
    !uid.is_empty()
        && read("comm").starts_with("holdfast")
        && (is_its_directory() || read("cmdline").contains(uid) || read("cgroup").contains(uid))
}

fn leader() -> Option<Value> {
    let holder = World { namespace: OPERATORS.to_owned() }.lease_holder("holdfast")?;
    let pods = API.get(&format!("/api/v1/namespaces/{OPERATORS}/pods"))?;
    items(&pods["items"]).iter().find(|it| holder.contains(text(&it["metadata"]["name"]))).cloned()
}

fn volumes(directory: &Path) -> String {
    format!("{}/state/volumes", directory.display())
}

fn start_local(program: &Path, directory: &Path) -> Process {
    assert_eq!(std::process::id(), 1, "a seed must run in its own namespaces");
    let volumes = volumes(directory);
    fs::create_dir_all(&volumes).unwrap();
    let mount = ["mount", "-ttmpfs", "-osize=2g", "volumes", &volumes];
    for line in [["ip", "link", "set", "lo", "up"], mount] {
        let status = std::process::Command::new(line[0]).args(&line[1..]).status();
        assert!(status.is_ok_and(|status| status.success()), "{line:?} failed");
    }
    let (mut process, state) = (Process::new(program, directory), directory.join("state"));
    process.add_args(&["local", "--port", &API_PORT.to_string(), "--dir", state.to_str().unwrap()]);
    process.add_args(&["--fleet-updates", "--fleet-min-ready-seconds=0"]);
    process.add_args(&[concat!("--fleet-accept-changes=0.0.1:", env!("CARGO_PKG_VERSION"))]);
    process.spawn(&[]).unwrap();
    eventually("holdfast local starts", || state.join("kubeconfig").exists());
    process
}
