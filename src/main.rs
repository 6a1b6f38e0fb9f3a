//! The command line of `holdfast`: `run`, `check`, `local`, `node` and `crd`.

#[cfg(target_env = "gnu")]
mod heap;

use std::error::Error;
use std::mem::ManuallyDrop;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use holdfast::api::{CreationDefaults, quantity};
use holdfast::controller::{self, Namespaces, Options};
use holdfast::resources::CertificatePolicy;
use holdfast::runtime::lease::LeaseSettings;
use holdfast::runtime::logging::{self, LogFormat};
use holdfast::runtime::terminal::exit_code;
use holdfast::validate::{Defaults, FleetSettings};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};

/// For `holdfast node`, whose accounting and release of memory rely on this allocator.
#[cfg(feature = "local")]
#[global_allocator]
static ALLOCATOR: holdfast_node::Allocator = holdfast_node::Allocator;

/// A third of a reconcile is allocation. A second thread would mostly wait for the shared heap.
const OPERATOR_THREADS: usize = 1;

/// A Kubernetes operator for Redis Cluster, with online scaling, rolling updates and automatic
/// failover.
///
/// By default, a failure can lose recent writes that had not reached a replica. Set
/// spec.durability.mode to Replicated or Sync to prevent that.
#[derive(Parser)]
#[command(name = "holdfast", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run the operator. It uses the kubeconfig or the pod's service account.
    Run(Box<RunArgs>),
    /// Check that an operator with these arguments is running. `helm test` runs this.
    Check(Box<RunArgs>),
    /// Run the operator and its nodes on this computer, with an embedded Kubernetes API.
    #[cfg(feature = "local")]
    Local {
        #[command(flatten)]
        args: holdfast::local::LocalArgs,
        #[command(flatten)]
        fleet: FleetSettings,
    },
    /// Run one node. It takes the same arguments as redis-server.
    #[cfg(feature = "local")]
    #[command(disable_help_flag = true)]
    Node {
        /// An optional configuration file, then `--directive value` pairs that override it.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Print the CustomResourceDefinition.
    Crd {
        /// Print that of RedisBackup instead.
        #[arg(long)]
        backups: bool,
        /// Print that of RedisUser instead.
        #[arg(long, conflicts_with = "backups")]
        users: bool,
    },
    /// List, verify, export or delete the backups in a store, without a cluster.
    #[cfg(feature = "local")]
    #[command(disable_help_flag = true)]
    Backup {
        /// The arguments of holdfast-backup.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
}

#[derive(Args)]
struct RunArgs {
    /// Namespace in which to manage RedisClusters. Can be repeated.
    #[arg(long = "watch-namespace", value_name = "NAMESPACE")]
    watch_namespaces: Vec<String>,
    /// Manage RedisClusters in all namespaces.
    #[arg(long, conflicts_with = "watch_namespaces")]
    all_namespaces: bool,
    /// Default node image, as REPOSITORY:TAG.
    #[arg(long, default_value = concat!("holdfast/node:", env!("CARGO_PKG_VERSION")))]
    node_image: String,
    /// Memory limit of new clusters that set none, as a Kubernetes quantity. Empty for no limit.
    #[arg(long, value_name = "QUANTITY", default_value = CreationDefaults::MEMORY_LIMIT)]
    default_memory_limit: String,
    #[command(flatten)]
    fleet: FleetSettings,
    /// Name of the Lease for leader election.
    #[arg(long, default_value = "holdfast")]
    lease_name: String,
    /// Namespace of the Lease. Defaults to the namespace of the credentials.
    #[arg(long)]
    lease_namespace: Option<String>,
    /// Seconds after the last renewal until another operator may take the Lease.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u64).range(3..=300))]
    lease_duration_seconds: u64,
    /// Seconds without a successful renewal until the leader steps down.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(2..300))]
    renew_deadline_seconds: u64,
    /// Seconds between attempts to renew or acquire the Lease.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=60))]
    retry_period_seconds: u64,
    /// Read Node objects to confirm that a Kubernetes node is down.
    #[arg(long, default_value_t = true, action = clap::ArgAction::Set)]
    node_access: bool,
    /// Leave the user and group IDs of new clusters to the platform. Defaults to true on OpenShift.
    #[arg(long)]
    openshift: Option<bool>,
    /// ClusterIssuers that a RedisCluster may use, separated by commas. `*` allows all.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', default_value = "*")]
    allowed_cluster_issuers: Vec<String>,
    /// Names that a RedisCluster may add to its certificate, separated by commas. `*.DOMAIN` allows
    /// those below a domain, and `*` all. `{namespace}` is the cluster's namespace.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', default_value = "*")]
    allowed_certificate_names: Vec<String>,
    /// Address on which to serve /metrics, /livez and /readyz. `[::]:PORT` serves IPv4 too, and
    /// falls back to IPv4 alone where IPv6 is disabled.
    #[arg(long, default_value = "127.0.0.1:8080")]
    http_address: SocketAddr,
    /// Log format.
    #[arg(long, value_enum, default_value_t = LogFormat::Json)]
    log_format: LogFormat,
    /// Log level: error, warn, info, debug, trace, or a per-target filter such as
    /// `holdfast=debug,info`.
    #[arg(long, default_value = "info")]
    log_level: String,
}

/// Flags that are invalid, alone or together.
#[derive(Debug, PartialEq, thiserror::Error)]
enum FlagError {
    #[error("--renew-deadline-seconds must be below --lease-duration-seconds")]
    RenewDeadline,
    #[error("--retry-period-seconds must be below --renew-deadline-seconds")]
    RetryPeriod,
    #[error("--node-image {0:?} is not of the form REPOSITORY:TAG")]
    NodeImage(String),
    #[error("--default-memory-limit {0:?} is not a Kubernetes quantity of at least 32Mi")]
    MemoryLimit(String),
}

/// Why a command cannot begin its work.
#[derive(Debug, thiserror::Error)]
enum StartError {
    #[error("failed to render the CRD: {0}")]
    Crd(serde_saphyr::SerializeError),
    #[error("failed to start the runtime: {0}")]
    Runtime(std::io::Error),
    #[error("failed to load the Kubernetes client configuration: {0}")]
    Client(Box<kube::Error>),
}

fn main() -> ExitCode {
    #[cfg(feature = "local")]
    holdfast_node::Allocator::configure();
    let done = match Cli::parse().command {
        Command::Run(args) => runtime(OPERATOR_THREADS).and_then(|runtime| {
            // A large cluster's reconcile may still be computing, and would panic without timers.
            ManuallyDrop::new(runtime).block_on(run(*args))
        }),
        Command::Check(args) => runtime(1).and_then(|runtime| runtime.block_on(check(*args))),
        #[cfg(feature = "local")]
        Command::Local { args, fleet } => runtime(OPERATOR_THREADS + 1).and_then(|runtime| {
            fleet.check()?;
            Ok(runtime.block_on(holdfast::local::run(args, fleet))?)
        }),
        #[cfg(feature = "local")]
        Command::Node { args } => {
            holdfast::local::die_with_parent();
            return holdfast_node::main_with_args(args);
        }
        #[cfg(feature = "local")]
        Command::Backup { args } => {
            holdfast::local::die_with_parent();
            return holdfast_backup::main_with_args(args);
        }
        Command::Crd { backups, users } => print_crd(backups, users),
    };
    exit_code("holdfast", done.map_err(|e| e.to_string()))
}

fn print_crd(backups: bool, users: bool) -> Result<(), Box<dyn Error>> {
    let text = match (backups, users) {
        (true, _) => holdfast::api::backup_crd_yaml(),
        (_, true) => holdfast::api::RedisUser::definition_yaml(),
        _ => holdfast::api::crd_yaml(),
    };
    let text = text.map_err(StartError::Crd)?;
    print!("{text}");
    Ok(())
}

fn runtime(threads: usize) -> Result<Runtime, Box<dyn Error>> {
    #[cfg(target_env = "gnu")]
    heap::share();
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        // A reconcile takes milliseconds between two waits, so sockets are polled more often.
        .event_interval(8)
        .enable_all()
        .build()
        .map_err(|e| StartError::Runtime(e).into())
}

async fn connect(args: RunArgs) -> Result<(kube::Client, Options), Box<dyn Error>> {
    args.fleet.check()?;
    logging::start(args.log_format, &args.log_level)?;
    let config = kube::Config::infer().await.map_err(kube::Error::InferConfig);
    let client =
        config.and_then(controller::client).map_err(|e| StartError::Client(Box::new(e)))?;
    let options = options(args, client.default_namespace())?;
    Ok((client, options))
}

async fn check(args: RunArgs) -> Result<(), Box<dyn Error>> {
    let (client, options) = connect(args).await?;
    let leader = controller::check(&client, &options).await?;
    println!("RedisClusters are readable, and {leader} is the leader.");
    Ok(())
}

async fn run(args: RunArgs) -> Result<(), Box<dyn Error>> {
    let (certificates, fleet) = (certificate_policy(&args), args.fleet.clone());
    let (client, options) = connect(args).await?;
    raise_file_limit();
    let (stop, stopped) = tokio::sync::watch::channel(false);
    tokio::spawn(async move {
        match wait_for_signal().await {
            Ok(name) => tracing::info!(signal = name, "Received a signal; shutting down."),
            Err(e) => {
                tracing::error!(error = %e, "Failed to install signal handlers; shutting down.");
            }
        }
        stop.send_replace(true);
    });
    Ok(controller::run(client, options, certificates, fleet, stopped).await?)
}

/// The operator keeps a connection to each pod, and a container may start with room for 1,024.
fn raise_file_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    if let Err(e) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        tracing::warn!(error = %e, "Failed to raise the limit on open files; each pod needs one.");
    }
}

async fn wait_for_signal() -> std::io::Result<&'static str> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    tokio::select! {
        _ = terminate.recv() => Ok("SIGTERM"),
        _ = interrupt.recv() => Ok("SIGINT"),
    }
}

fn certificate_policy(args: &RunArgs) -> CertificatePolicy {
    let entries = |list: &[String]| list.iter().filter(|one| !one.is_empty()).cloned().collect();
    CertificatePolicy {
        cluster_issuers: entries(&args.allowed_cluster_issuers),
        names: entries(&args.allowed_certificate_names),
    }
}

fn options(args: RunArgs, default_namespace: &str) -> Result<Options, FlagError> {
    let (node_repository, node_tag) = split_image(&args.node_image)?;
    let limit = args.default_memory_limit;
    if !limit.is_empty() && quantity::bytes(&limit) < Some(32 << 20) {
        return Err(FlagError::MemoryLimit(limit));
    }
    if args.renew_deadline_seconds >= args.lease_duration_seconds {
        return Err(FlagError::RenewDeadline);
    }
    if args.retry_period_seconds >= args.renew_deadline_seconds {
        return Err(FlagError::RetryPeriod);
    }
    let namespaces = if args.all_namespaces {
        Namespaces::All
    } else if args.watch_namespaces.is_empty() {
        Namespaces::These(vec![default_namespace.to_owned()])
    } else {
        Namespaces::These(args.watch_namespaces)
    };
    let pod_name = std::env::var("POD_NAME").ok();
    // Credentials from outside of Kubernetes name a namespace, too, but nobody lives there.
    let operator_namespace = pod_name.as_ref().map(|_| default_namespace.to_owned());
    let lease = LeaseSettings {
        namespace: args.lease_namespace.unwrap_or_else(|| default_namespace.to_owned()),
        name: args.lease_name,
        identity: controller::identity(pod_name),
        duration: Duration::from_secs(args.lease_duration_seconds),
        renew_deadline: Duration::from_secs(args.renew_deadline_seconds),
        retry_period: Duration::from_secs(args.retry_period_seconds),
    };
    Ok(Options {
        namespaces,
        defaults: Defaults {
            node_repository,
            node_tag,
            operator_namespace,
            has_dns: true,
            for_new_clusters: CreationDefaults::current(&limit),
        },
        lease,
        node_access: args.node_access,
        openshift: args.openshift,
        http_address: Some(args.http_address),
    })
}

/// Splits `registry:5000/holdfast/node:1.0` at the colon of the tag, not at that of a port.
fn split_image(image: &str) -> Result<(String, String), FlagError> {
    match image.rsplit_once(':') {
        Some((repository, tag)) if !repository.is_empty() && !tag.contains('/') => {
            Ok((repository.to_owned(), tag.to_owned()))
        }
        _ => Err(FlagError::NodeImage(image.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_consistent() {
        use clap::CommandFactory;
        Cli::command().debug_assert();
    }

    #[test]
    fn an_image_is_split_at_its_tag_and_never_at_a_port() {
        let split = |image| split_image(image);
        let of = |r: &str, t: &str| Ok((r.to_owned(), t.to_owned()));
        assert_eq!(split("holdfast/node:1.0"), of("holdfast/node", "1.0"));
        assert_eq!(split("host:5000/node:1.0"), of("host:5000/node", "1.0"));
        assert!(split("host:5000/node").is_err());
        assert!(split("node").is_err());
    }

    #[test]
    fn an_empty_list_allows_no_certificate_and_an_absent_one_all() {
        let of = |flags: &[&str]| match Cli::parse_from([&["x", "run"], flags].concat()).command {
            Command::Run(args) => Some(certificate_policy(&args)),
            _ => None,
        };
        assert_eq!(of(&[]), Some(CertificatePolicy::default()));
        let policy =
            of(&["--allowed-cluster-issuers=", "--allowed-certificate-names=a,b"]).unwrap();
        assert_eq!((policy.cluster_issuers.len(), policy.names.len()), (0, 2));
    }

    #[test]
    fn a_leader_gives_up_before_another_may_lead() {
        let of = |deadline: &str| {
            let args = ["holdfast", "run", "--renew-deadline-seconds", deadline];
            match Cli::parse_from(args).command {
                Command::Run(args) => options(*args, "ops").map(|o| o.lease.namespace),
                _ => unreachable!("the wrong command"),
            }
        };
        assert_eq!(of("14"), Ok("ops".to_owned()));
        assert!(of("15").is_err());
    }
}
