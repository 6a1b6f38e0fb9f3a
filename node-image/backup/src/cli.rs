//! The command line of `holdfast-backup`.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener};
use std::process::ExitCode;

use clap::{Args, Parser};
use holdfast_wire::backup_agent::{Location, REVISION, RecoveryJob, Settings};

use crate::archive::History;
use crate::error::{Reason, Result};
use crate::format::{Manifest, Snapshot};
use crate::meter::{Meter, date, now_ms};
use crate::restore::Selection;
use crate::store::{Bucket, Store};
use crate::{agent, restore};

/// Inspect Holdfast's backups without a cluster. Credentials come from the environment, such as
/// AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
#[derive(Parser)]
#[command(name = "holdfast-backup", version, no_binary_name = true)]
enum Command {
    /// List the clusters in a store, with their backups and the times that can be restored.
    List(StoreArgs),
    /// Read and check everything that a restore would. Defaults to the newest state.
    Verify(StateArgs),
    /// Write RDB files for Valkey or Redis, and list what those cannot load. Defaults to the
    /// newest state.
    Export {
        #[command(flatten)]
        state: StateArgs,
        #[command(flatten)]
        export: restore::ExportArgs,
    },
    /// Delete a backup of a cluster that no longer exists. Snapshots that its archive needs stay.
    Delete {
        #[command(flatten)]
        store: StoreArgs,
        /// The cluster, if the store has several.
        #[arg(long)]
        cluster: Option<String>,
        /// The name or the ID of the backup.
        #[arg(long)]
        backup: String,
        /// Delete it even if it is kept.
        #[arg(long)]
        force: bool,
    },
    /// Run the agent. The operator starts this.
    #[command(hide = true)]
    Agent {
        settings: String,
        #[arg(long)]
        bind: Option<IpAddr>,
        /// The settings have fields of this revision of the protocol.
        #[arg(long, value_parser = clap::value_parser!(u32).range(..=i64::from(REVISION)))]
        needs_revision: Option<u32>,
    },
}

#[derive(Args)]
struct StateArgs {
    #[command(flatten)]
    store: StoreArgs,
    /// The cluster, if the store has several.
    #[arg(long)]
    cluster: Option<String>,
    /// The name of a backup.
    #[arg(long, conflicts_with = "target_time")]
    backup: Option<String>,
    /// A time in RFC 3339.
    #[arg(long)]
    target_time: Option<jiff::Timestamp>,
}

impl StateArgs {
    fn select(self) -> Result<(Bucket, Selection)> {
        let Self { store, cluster, backup, target_time } = self;
        let target_ms = target_time.map(jiff::Timestamp::as_millisecond);
        let job = RecoveryJob { location: store.into(), cluster, backup, target_ms };
        let store = restore::find_cluster(&job, now_ms())?;
        restore::select(&store, job.backup.as_deref(), target_ms).map(|found| (store, found))
    }
}

#[derive(Args)]
struct StoreArgs {
    /// The store, as in spec.backup.destination.url, or a directory.
    url: String,
    /// The URL of an S3-compatible service.
    #[arg(long)]
    endpoint: Option<String>,
    /// The S3 region.
    #[arg(long)]
    region: Option<String>,
    /// The age identity file, if the store is encrypted.
    #[arg(long)]
    key_file: Option<String>,
}

impl From<StoreArgs> for Location {
    fn from(StoreArgs { url, endpoint, region, key_file }: StoreArgs) -> Self {
        Self { url, endpoint, region, credentials_dir: None, key_file }
    }
}

/// Runs the program. `args` excludes its name.
pub fn main_with_args(args: Vec<String>) -> ExitCode {
    holdfast_node::Allocator::configure();
    // With huge pages, a block that is barely used takes 2 MiB. Some kernels lack them anyway.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    let command = Command::parse_from(args);
    // The HTTP client's own messages can have credentials.
    let is_agent = matches!(command, Command::Agent { .. });
    let filter = if is_agent { "holdfast_backup=info" } else { "off" };
    tracing_subscriber::fmt().json().with_env_filter(filter).init();
    // An agent without one of its threads would look healthy. Kubernetes restarts it instead.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        std::process::exit(1);
    }));
    match run(command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("holdfast-backup: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> Result {
    match command {
        Command::List(store) => list(&store.into()),
        Command::Export { state, export } => {
            let ((store, selection), now_ms) = (state.select()?, now_ms());
            println!("reading {selection}");
            export.run(|sink| restore::restore(&store, &selection, sink, &Meter::default(), now_ms))
        }
        Command::Verify(state) => {
            let (store, selection) = state.select()?;
            println!("{}", restore::verify(&store, &selection, &Meter::default())?);
            Ok(())
        }
        Command::Delete { store, cluster, backup, force } => {
            let (location, backup) = (store.into(), Some(backup));
            let job = RecoveryJob { location, cluster, backup, target_ms: None };
            delete(&restore::find_cluster(&job, now_ms())?, job.backup.as_deref(), force)
        }
        Command::Agent { settings, bind, .. } => {
            let settings: Settings = serde_json::from_str(&settings)
                .map_err(|error| Reason::InvalidSettings.error(error))?;
            let listen =
                |any: IpAddr| TcpListener::bind((bind.unwrap_or(any), settings.control_port));
            let listener = listen(Ipv6Addr::UNSPECIFIED.into())
                .or_else(|_| listen(Ipv4Addr::UNSPECIFIED.into()));
            agent::run(&settings, &listener.map_err(|error| Reason::InvalidSettings.error(error))?)
        }
    }
}

fn list(location: &Location) -> Result {
    for directory in restore::clusters(location)? {
        let store: &dyn Store = &Bucket::new(location)?.within(&directory);
        println!("{directory}");
        // The backups do not depend on the catalog.
        let found = History::read(store);
        let is_corrupt = |id| found.iter().any(|found| found.history.catalog.corrupt.contains(&id));
        for backup in store.manifests(store.backup_ids()?.iter().map(|(id, _)| id))? {
            let keys: BTreeSet<_> = backup.snapshots().flat_map(|one| &one.key).collect();
            let has_failed = backup.snapshots().any(|one| is_corrupt(one.id.clone()));
            let notes = keys.into_iter().map(|key| format!("  key {key}"));
            let notes = notes.chain(has_failed.then(|| "  corrupt".to_owned()));
            println!(
                "  backup {}  {}  {} bytes{}",
                backup.id,
                date(backup.started_ms),
                backup.stored_bytes(),
                notes.chain(backup.is_kept.then(|| "  kept".to_owned())).collect::<String>()
            );
        }
        let found = found?;
        let catalog = found.history.catalog;
        for (from, to) in catalog.windows() {
            println!("  window {} to {}", date(from), date(to));
        }
        let of_segments = catalog.chains.iter().flat_map(|chain| chain.keys.keys());
        let keys: BTreeSet<_> =
            catalog.bases().flat_map(|one| &one.key).chain(of_segments).collect();
        keys.iter().for_each(|key| println!("  archive key {key}"));
        match found.unreadable {
            Some(_) if location.key_file.is_none() && !keys.is_empty() => {
                println!("  the window may go on for some minutes; --key-file shows those too");
            }
            Some(error) => println!("  the last minutes are not shown: {error}"),
            None => {}
        }
    }
    Ok(())
}

fn delete(store: &dyn Store, name: Option<&str>, force: bool) -> Result {
    let ids = store.backup_ids()?.into_iter().map(|(id, _)| id);
    let ids: Vec<String> = ids.filter(|id| restore::is_meant(id, name)).collect();
    if ids.len() > 1 {
        return Reason::BackupNotFound.fail(format!(
            "several backups have that name; set --backup to: {}",
            ids.join(" or ")
        ));
    }
    let Selection::Backup(backup) = restore::select(store, name, None)? else { return Ok(()) };
    if backup.is_kept && !force {
        return Reason::InvalidSettings.fail(format!("backup {} is kept; add --force", backup.id));
    }
    let (catalog, manifest) = (History::read(store)?.history.catalog, Manifest::name(&backup.id));
    store.delete(std::slice::from_ref(&manifest))?;
    if store.document::<Manifest>(&manifest)?.is_some() {
        return Reason::StoreUnavailable.fail(format!("the store has not deleted {manifest}"));
    }
    let (bases, others): (Vec<_>, Vec<_>) =
        backup.snapshots().partition(|one| catalog.bases().any(|base| base.id == one.id));
    store.delete(&others.into_iter().flat_map(Snapshot::part_names).collect::<Vec<_>>())?;
    println!("deleted backup {}; the archive keeps {} of its snapshots", backup.id, bases.len());
    Ok(())
}
