//! Imports from Redis and Valkey under a random load of every kind of write.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_e2e::World;
use holdfast_e2e::rig::HOST;
use holdfast_e2e::secrets::{Authority, secret};
use holdfast_e2e::world::{WAIT_MAX, manifest, run};
use holdfast_testkit::content::{self, Content};
use holdfast_testkit::{Connection, Process, free_port, programs, until, writes};

use super::{connect, delete, plugin, primaries};

const PASSWORD: &str = "the-password-of-the-source";
/// The rules that the manual gives.
const USER: &str = "user importer on >the-password-of-the-source ~* &* +info +scan +type +dump +pexpiretime +pttl \
                    +select +cluster|nodes +psync +replconf";
const SCAN_RULES: &str = "-psync -replconf +psubscribe +ping +function|dump +config|get";

struct Source {
    port: u16,
    _process: Process,
    _directory: tempfile::TempDir,
}

impl Source {
    fn start(program: &Path, lines: &str) -> Self {
        let (directory, port) = (tempfile::tempdir().unwrap(), free_port());
        let (file, root) = (directory.path().join("conf"), directory.path().display());
        let common = format!(
            "bind {HOST}\nport {port}\ndir {root}\nrequirepass {PASSWORD}\nmasterauth {PASSWORD}"
        );
        std::fs::write(&file, format!("{common}\nsave ''\nrepl-diskless-sync-delay 0\n{lines}\n"))
            .unwrap();
        let mut process = Process::new(program, directory.path());
        process.add_args(&[file]);
        process.add_args(lines.starts_with("sentinel").then_some("--sentinel").as_slice());
        process.spawn(&[]).unwrap();
        until("the source serves", || connect(HOST, port, PASSWORD));
        Self { port, _process: process, _directory: directory }
    }

    fn connect(&self) -> Connection {
        connect(HOST, self.port, PASSWORD).unwrap()
    }
}

fn redis_8() -> PathBuf {
    programs::of_release("redis-8.8.0", "redis-server")
}

fn world(test: &str) -> World {
    let world = World::on_rig(test);
    world.apply(&secret("source", &[("password", PASSWORD)])).unwrap();
    world
}

fn spec(shape: &str, port: u16, more: &str) -> String {
    let login = "username: importer, passwordSecretRef: {name: source}";
    format!(
        "{shape}\nreplicasPerShard: 0\nbootstrap: {{import: {{address: '{HOST}:{port}', {login}, {more}}}}}"
    )
}

/// Servers replicate neither the times of stream consumers nor their counters exactly.
fn content_of(servers: impl IntoIterator<Item = Connection>) -> Content {
    servers.into_iter().flat_map(|server| content::through(server, LEFT_OUT)).collect()
}

const LEFT_OUT: &[&str] = &["entries-read", "lag", "consumers", "pending"];

/// Each write goes to every primary, and the owner of its keys runs it.
fn write(sources: &[Source], has_databases: bool, stop: &AtomicBool) {
    let (mut load, began) = (writes::Load::new(true), Instant::now());
    let mut servers: Vec<_> = sources.iter().map(Source::connect).collect();
    while !stop.load(Relaxed) && began.elapsed() < WAIT_MAX {
        let request = load.request();
        if has_databases || !request.iter().any(|arg| arg == b"MOVE" || arg == b"DB") {
            servers.iter_mut().for_each(|server| drop(server.request(&request)));
        }
        sleep(Duration::from_millis(1));
    }
}

fn import(world: &World, name: &str, sources: &[Source], spec: &str) {
    if let [only] = sources {
        writes::prepare(&mut only.connect());
    }
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| write(sources, spec.contains("Standalone"), &stop));
        world.apply(&manifest(name, spec)).unwrap();
        world.wait_for_condition(name, "Bootstrapped", "False Following");
        sources.iter().for_each(|source| writes::load_library(&mut source.connect(), "late"));
        sleep(Duration::from_secs(3));
        let refusal = plugin(world, &format!("cutover {name}"));
        stop.store(true, Relaxed);
        assert!(
            refusal.as_ref().is_err_and(|why| why.contains("still receives writes")),
            "{refusal:?}"
        );
    });
    let log = || world.kubectl(&["logs", &format!("{name}-bootstrap-0")]);
    assert_eq!(log().matches("Started: copying").count(), 1, "{}", log());
    let (stopped, summary) = (Instant::now(), plugin(world, &format!("cutover {name}")).unwrap());
    println!("write pause {:.2?}: {}", stopped.elapsed(), summary.trim());
    let (original, copy) =
        (content_of(sources.iter().map(Source::connect)), content_of(primaries(world, name)));
    assert!(original.len() > 30 && original.len() == copy.len());
    original.iter().for_each(|(key, value)| assert_eq!(Some(value), copy.get(key), "{key}"));
    delete(world, name);
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn standalone_servers_and_clusters_arrive_equal() {
    let world = world("import");
    let servers = [
        ("redis7", programs::redis("redis-server")),
        ("redis8", redis_8()),
        ("valkey9", programs::valkey(9)),
    ];
    for (name, program) in servers {
        let source = [Source::start(&program, USER)];
        import(&world, name, &source, &spec("shards: 3", source[0].port, ""));
        let member = |_| {
            Source::start(
                &program,
                &format!("{USER}\ncluster-enabled yes\ncluster-port {}", free_port()),
            )
        };
        let nodes: Vec<Source> = (0..6).map(member).collect();
        let addresses: Vec<_> = nodes.iter().map(|node| format!("{HOST}:{}", node.port)).collect();
        let create = format!(
            "-a {PASSWORD} --cluster create {} --cluster-replicas 1 --cluster-yes",
            addresses.join(" ")
        );
        let cli = programs::of_release("redis-8.8.0", "redis-cli");
        run(cli.to_str().unwrap(), &create.split(' ').collect::<Vec<_>>(), None);
        import(
            &world,
            &format!("{name}-cluster"),
            &nodes[..3],
            &spec("shards: 2", nodes[4].port, ""),
        );
    }
    world.end();
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn sentinel_tls_and_a_source_without_psync_work() {
    let (world, standalone) = (world("import-kinds"), "shards: 1\nmode: Standalone");
    let source = [Source::start(&redis_8(), USER)];
    let monitor = format!(
        "sentinel monitor main {HOST} {} 1\nsentinel auth-pass main {PASSWORD}",
        source[0].port
    );
    let sentinel = Source::start(&redis_8(), &monitor);
    let more = "sentinel: {name: main, passwordSecretRef: {name: source}}";
    import(&world, "sentinel", &source, &spec(standalone, sentinel.port, more));

    let (directory, port) = (tempfile::tempdir().unwrap(), free_port());
    world.apply(&Authority::generate().secret("tls", vec![HOST.to_owned()])).unwrap();
    let mut lines = format!("{USER} {SCAN_RULES}\nnotify-keyspace-events EA\ntls-port {port}");
    for (kind, name) in [("cert", "tls.crt"), ("key", "tls.key"), ("ca-cert", "ca.crt")] {
        let (file, template) =
            (directory.path().join(name), format!("{{{{index .data {name:?} | base64decode}}}}"));
        std::fs::write(&file, world.kubectl(&["get", "secret", "tls", "--template", &template]))
            .unwrap();
        lines += &format!("\ntls-{kind}-file {}", file.display());
    }
    import(
        &world,
        "scan",
        &[Source::start(&redis_8(), &lines)],
        &spec("shards: 2", port, "tls: {secretName: tls}"),
    );
    world.end();
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn what_cannot_be_imported_is_named_and_a_missed_flush_is_found() {
    let world = world("import-refused");
    let source = Source::start(&redis_8(), &format!("{USER} {SCAN_RULES} +client"));
    let (mut server, condition) = (source.connect(), || world.condition("copy", "Bootstrapped"));
    let mut send = |lines: &str| {
        lines.split(';').for_each(|line| assert!(!server.text(line).starts_with('-')));
    };
    send("SET old 1;SELECT 3;SET a 1");
    world.apply(&manifest("copy", &spec("shards: 1", source.port, ""))).unwrap();
    for (message, remedy) in [
        ("database 3", "FLUSHDB;SELECT 0"),
        ("notify-keyspace-events", "CONFIG SET notify-keyspace-events EA"),
        ("Following", "FLUSHALL;SET new 1"),
    ] {
        world.wait(message, WAIT_MAX, || condition().contains(message).then_some(()));
        send(remedy);
    }
    assert!(
        plugin(&world, "cutover copy")
            .unwrap_err()
            .contains("the source has 1 keys and this cluster 2")
    );
    world.wait("the cutover succeeds", WAIT_MAX, || {
        // Some of these expire during the pause, when the source still counts them.
        (1..300).for_each(|ms| send(&format!("SET brief{ms} 1 PX {ms}")));
        let result = plugin(&world, "cutover copy --pause-source 5");
        result.inspect_err(|why| assert!(why.contains("not following"), "{why}")).ok()
    });
    assert_eq!(primaries(&world, "copy")[0].text("KEYS *"), "[new]");
    world.end();
}
