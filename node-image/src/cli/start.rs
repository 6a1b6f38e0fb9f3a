//! Starts a node from its command-line arguments.
//!
//! The order matters: configuration, log, sockets, data directory, disk thread, bus thread, data,
//! clients. Sockets come early so that a port conflict aborts before anything is written. The bus
//! thread precedes the data so that a node that loads for minutes does not appear dead.

pub(crate) mod certificates;

use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use holdfast_store::limits::HashSeed;
use holdfast_store::store::{Store, StoreConfig};
use holdfast_wire::id::BootId;
use holdfast_wire::state::BootState;
use mio::net::TcpListener;
use sd_notify::NotifyState;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use super::{check, client, gateway};
use crate::base::clock::unix_ms;
use crate::commands::table;
use crate::config::secrets::hex;
use crate::config::{Config, Name, allocator, cpu_affinity, logging, open_files};
use crate::disk::load::LoadError;
use crate::engine::acl::{self, mounted};
use crate::engine::clients::unix_socket::{listen_unix, serve_unix};
use crate::engine::core::{Core, Parts};
use crate::engine::persistence::boot::BootError;
use crate::engine::runtime_catalog;
use crate::engine::{oom_score, persistence};
use crate::messages::shared::Shared;
use crate::messages::{Outbox, ToCore, mailbox};
use crate::net::listen::{listen, listen_at, listen_external, listen_secured, read_port};
use crate::net::tls;
use crate::net::tokens::MAILBOX;
use crate::server::EventLoop;
use crate::{REDIS_VERSION, VERSION, admin, cluster_bus, disk, sentinel};

const HELP: &str = "\
A server compatible with Redis Cluster.

Usage: holdfast-node [CONFIG_FILE|-] [--directive value ...]
       holdfast-node check-aof [--fix [--before=OFFSET]] MANIFEST|FILE
       holdfast-node check-rdb [--fix] FILE
       holdfast-node cli [--json] [--config FILE] [COMMAND [ARG ...]]
       holdfast-node gateway --nodes HOST:PORT[,...] [OPTION ...]
       holdfast-node --version

Without a subcommand, start the server. CONFIG_FILE has the redis.conf format, and - reads it from
standard input. Directives on the command line take precedence: holdfast-node --port 7000

Subcommands:
  check-aof  Check the append-only file of a stopped node
  check-rdb  Check the RDB snapshot of a stopped node
  cli        Run a command on this pod's node, or open a prompt
  gateway    Serve a cluster at one address; see gateway --help

With --fix, a check backs up the file and then discards everything from the first error on.";

/// Why a node cannot start.
#[derive(Debug, thiserror::Error)]
enum StartError {
    #[error("failed to {what}: {source}")]
    System { what: &'static str, source: std::io::Error },
    #[error("Can't chdir to '{0}': it is not a directory")]
    NoDirectory(String),
    #[error("{0}")]
    Listen(#[from] crate::net::listen::ListenError),
    #[error("{0}")]
    Bus(#[from] cluster_bus::StartError),
    #[error("{0}")]
    Load(#[from] persistence::boot::BootError),
    #[error("{0}")]
    Tls(#[from] tls::TlsError),
    #[error("{0}")]
    Users(#[from] acl::FileError),
    #[error("{0}")]
    Taken(#[from] disk::lock::LockError),
    #[error("{0}")]
    Other(String),
}

fn system(what: &'static str) -> impl Fn(std::io::Error) -> StartError {
    move |source| StartError::System { what, source }
}

/// Runs a node until it exits. `args` excludes the program's name.
pub fn main_with_args(args: Vec<String>) -> ExitCode {
    allocator::Allocator::configure();
    match args.first().map(String::as_str) {
        Some("--version" | "-v") => {
            println!("holdfast-node v={VERSION} redis={REDIS_VERSION}");
            return ExitCode::SUCCESS;
        }
        Some("--help" | "-h") => {
            println!("{HELP}");
            return ExitCode::SUCCESS;
        }
        _ => {}
    }
    if let Some(code) =
        check::run(&args).or_else(|| client::run(&args)).or_else(|| gateway::run(&args))
    {
        return code;
    }
    let config = match super::read_config(&args) {
        Ok(config) => config,
        Err(error) => {
            // Nothing can be done when standard error is closed, either.
            let _ = writeln!(std::io::stderr(), "{error}");
            return ExitCode::FAILURE;
        }
    };
    let file = config.text(Name::RequirepassFile);
    if !file.is_empty() && config.text(Name::Requirepass).is_empty() {
        let remedy = "write a password into it, or remove the directive";
        let _ = writeln!(std::io::stderr(), "requirepass-file {file} is empty; {remedy}");
        return ExitCode::FAILURE;
    }
    let log = match logging::start(&config) {
        Ok(log) => log,
        Err(error) => {
            let file = config.text(Name::Logfile);
            let _ = writeln!(std::io::stderr(), "Can't open the log file {file}: {error}");
            return ExitCode::FAILURE;
        }
    };
    match run(config, log, args) {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            tracing::error!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// The kernel zeroes a whole huge page on first touch, so that command takes a millisecond or more
/// instead of microseconds. Small pages cost almost no throughput.
fn choose_pages(config: &Config) {
    if config.yes(Name::DisableThp)
        && let Err(error) = rustix::thread::disable_transparent_huge_pages(true)
    {
        tracing::warn!("Failed to disable transparent huge pages: {error}.");
    }
}

/// Opens all client ports, each with whether it uses TLS.
fn listen_everywhere(config: &Config) -> Result<[(Vec<TcpListener>, bool); 5], StartError> {
    let warn = |id, what: &str| {
        tracing::warn!("Failed listening on port {} ({what}), aborting.", config.int(id));
    };
    let has_tls = config.int(Name::TlsPort) != 0;
    let external = || listen_external(config);
    Ok([
        (listen(config).inspect_err(|_| warn(Name::Port, "TCP"))?, false),
        (listen_secured(config).inspect_err(|_| warn(Name::TlsPort, "TLS"))?, true),
        (external().inspect_err(|_| warn(Name::ExternalPort, "external-port"))?, has_tls),
        (listen_at(config, read_port(config, false))?, false),
        (listen_at(config, read_port(config, true))?, true),
    ])
}

/// Nodes with the same hash seed scan in the same order, so they can continue each other's cursors.
fn new_store(config: &Config) -> Result<Store, StartError> {
    let texts = [Name::HashSeed, Name::HoldfastClusterId].map(|name| config.text(name));
    let seed = match texts.into_iter().find(|text| !text.is_empty()) {
        Some(text) => xxhash_rust::xxh3::xxh3_128(text.as_bytes()).to_le_bytes(),
        None => random()?,
    };
    let (databases, cluster) = (config.databases(), config.cluster_enabled());
    let mut store = Store::new(StoreConfig { databases, cluster, seed: HashSeed(seed) });
    // SPOP must not repeat its choices after a restart.
    *store.random() = holdfast_store::random::Random::new(u64::from_le_bytes(random()?));
    Ok(store)
}

fn run(config: Config, log: logging::Log, args: Vec<String>) -> Result<u8, StartError> {
    tracing::info!("Holdfast {VERSION} starting, Redis version={REDIS_VERSION}");
    let ports = listen_everywhere(&config)?;
    // Scripts that start Redis take the PID in the log as the sign that they can connect.
    tracing::info!("Listening, PID: {}", std::process::id());
    let mut config = prepare_directory(config)?;
    let _held_to_the_end = disk::lock::take(&config)?;
    config.check_durability().map_err(|why| StartError::Other(why.to_string()))?;
    open_files::fit(&mut config).map_err(StartError::Other)?;
    choose_pages(&config);
    allocator::start(config.clone()).map_err(system("start a thread"))?;
    config.notices.log();
    let unix = listen_unix(&config).map_err(system("listen on `unixsocket`"))?;
    write_pid_file(&config);
    let poll = mio::Poll::new().map_err(system("create the poller"))?;
    let waker = mio::Waker::new(poll.registry(), MAILBOX).map_err(system("create a waker"))?;
    let registry = poll.registry().try_clone().map_err(system("clone the poller"))?;
    let (to_core, core_mailbox) = mailbox(Some(Arc::new(waker)));
    let store = new_store(&config)?;
    let config = Arc::new(config);
    let (boot_id, run_id) = (BootId(random::<16>()?), hex(&random::<20>()?));
    let shared = Arc::new(Shared::new(Arc::clone(&config), boot_id, run_id, unix_ms(), log));
    let (to_disk, disk_mailbox) = mailbox(None);
    certificates::start(&shared).inspect_err(|_| {
        tracing::warn!("Failed to configure TLS. Check logs for more info.");
    })?;
    let bus_parts = cluster_bus::open(&config)?;
    let to_bus = bus_parts.outbox();
    let to_nodes_conf =
        disk::start_all(&shared, (to_disk.clone(), disk_mailbox), &to_core, &to_bus)
            .map_err(system("start the disk threads"))?;
    watch_signals(to_core.clone(), Arc::clone(&shared))?;
    let parts = Parts {
        shared: Arc::clone(&shared),
        store,
        to_bus,
        to_disk: to_disk.clone(),
        to_core: to_core.clone(),
        registry,
        now_ms: unix_ms() as i64,
    };
    let mut core = Core::new(parts, table::get());
    acl::load_at_start(&mut core)?;
    persistence::boot::begin(&mut core);
    runtime_catalog::load_at_start(&mut core);
    mounted::watch(&shared, to_core.clone(), args, core.commands).map_err(system("watch files"))?;
    sentinel::start(&shared, bus_parts.outbox()).map_err(system("start the Sentinel thread"))?;
    // The control port must know that from its first command on.
    shared.stats.loading.set(1);
    cluster_bus::start(bus_parts, &shared, to_core, to_disk, to_nodes_conf)?;
    admin::start_for(&shared).map_err(system("start the admin port"))?;
    let mut event_loop = EventLoop::new(poll, core_mailbox);
    for (listeners, secured) in ports {
        event_loop
            .serve(&mut core, listeners, secured)
            .map_err(system("register a client port"))?;
    }
    serve_unix(&mut core, unix).map_err(system("register the Unix socket"))?;
    oom_score::follow_role(&mut core);
    cpu_affinity::bind(&core.config, Name::ServerCpulist);
    start_io_threads(&mut core).map_err(system("start an I/O thread"))?;
    load(&mut core, &mut event_loop)?;
    let code = core.exit_code.unwrap_or_else(|| serve(&mut core, &mut event_loop));
    runtime_catalog::finish(&mut core);
    remove_pid_file(&core.config);
    // Freeing each key would take seconds for a large shard, during which it cannot restart.
    std::mem::forget(std::mem::replace(&mut core.store, new_store(&core.config)?));
    Ok(code)
}

/// As in Redis, `io-threads` counts the command thread, and the others inherit its CPU list.
fn start_io_threads(core: &mut Core) -> std::io::Result<()> {
    (1..core.config.int(Name::IoThreads)).try_for_each(|_| {
        let to_core = core.to_core.clone();
        core.io_threads.spawn(move |ready| to_core.send(ToCore::Io(ready)))
    })
}

/// Serves until the node shuts down. Returns the exit code.
fn serve(core: &mut Core, event_loop: &mut EventLoop) -> u8 {
    tracing::info!("Ready to accept connections");
    notify_supervisor(core.config.text(Name::Supervised));
    event_loop.run(core)
}

/// `supervised`: systemd waits for this notification before it starts dependent units.
fn notify_supervisor(supervised: &str) {
    let is_there = std::env::var_os("NOTIFY_SOCKET").is_some();
    match supervised {
        "systemd" | "auto" if is_there => {
            let states = [NotifyState::Ready, NotifyState::Status("Ready to accept connections")];
            if let Err(error) = sd_notify::notify(&states) {
                tracing::warn!("Failed to notify systemd of readiness: {error}.");
            }
        }
        "systemd" => {
            tracing::warn!("systemd supervision requested, but NOTIFY_SOCKET not found");
        }
        "upstart" => tracing::warn!(
            "`supervised upstart` is not supported; no readiness notification is sent."
        ),
        _ => {}
    }
}

/// Loads the data once it is known to belong to this cluster. Meanwhile clients get LOADING.
fn load(core: &mut Core, event_loop: &mut EventLoop) -> Result<(), StartError> {
    tracing::info!("Server initialized");
    persistence::await_adoption(core, &mut |core| event_loop.turn(core, None));
    if core.exit_code.is_some() {
        return Ok(());
    }
    persistence::load(core, &mut |core| event_loop.turn(core, Some(0))).inspect_err(|error| {
        if matches!(error, BootError::File(LoadError::Snapshot { .. })) {
            // The messages that Redis administrators search for.
            tracing::error!("RDB integrity check failed: {error}");
            tracing::error!("Terminating server after rdb file reading failure.");
        }
    })?;
    core.shared.stats.loading.set(0);
    if core.shared.boot() == BootState::Loading {
        core.shared.set_boot(BootState::Ready);
    }
    core.choose_expiry_rule();
    Ok(())
}

/// Makes `dir` absolute, so that paths below it do not depend on the working directory.
fn prepare_directory(mut config: Config) -> Result<Config, StartError> {
    let text = config.text(Name::Dir).to_owned();
    let path = std::path::absolute(&text).map_err(system("find the data directory"))?;
    if !path.is_dir() {
        return Err(StartError::NoDirectory(text));
    }
    if let Some(directive) = crate::config::table::find("dir") {
        let path = path.to_string_lossy();
        config.set(directive, &[&path]).map_err(StartError::Other)?;
    }
    Ok(config)
}

fn write_pid_file(config: &Config) {
    let path = config.text(Name::Pidfile);
    if !path.is_empty()
        && let Err(error) = std::fs::write(Path::new(path), format!("{}\n", std::process::id()))
    {
        tracing::warn!("failed to write the pid file {path}: {error}");
    }
}

fn remove_pid_file(config: &Config) {
    let path = config.text(Name::Pidfile);
    if !path.is_empty()
        && let Err(error) = std::fs::remove_file(path)
    {
        tracing::warn!("failed to remove the pid file {path}: {error}");
    }
}

/// The first signal asks the command thread for a clean shutdown, and the second exits at once.
/// SIGHUP is ignored, as in Redis.
fn watch_signals(to_core: Outbox<ToCore>, shared: Arc<Shared>) -> Result<(), StartError> {
    let mut signals =
        Signals::new([SIGTERM, SIGINT, SIGHUP]).map_err(system("install signal handlers"))?;
    let watch = move || {
        for signal in signals.forever().filter(|signal| *signal != SIGHUP) {
            let asked = &shared.stats.shutdown_asked;
            if asked.get() > 0 {
                tracing::warn!("You insist... exiting now.");
                persistence::save::remove_temporary(&shared.config.load());
                std::process::exit(1);
            }
            asked.set(1);
            let name = if signal == SIGINT { "SIGINT" } else { "SIGTERM" };
            tracing::warn!("Received {name} scheduling shutdown...");
            to_core.send(ToCore::Signal { is_interrupt: signal == SIGINT });
        }
    };
    let thread = std::thread::Builder::new().name("signals".into()).spawn(watch);
    thread.map(drop).map_err(system("start the signal thread"))
}

fn random<const N: usize>() -> Result<[u8; N], StartError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)
        .map_err(|e| StartError::Other(format!("failed to get random bytes: {e}")))?;
    Ok(bytes)
}
