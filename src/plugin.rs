//! `kubectl holdfast`: inspects and operates clusters.
//!
//! It uses the API server with the user's own credentials. An operation is an edit of the
//! `RedisCluster`: the operator carries it out, and the plugin shows the progress.

mod backup;
mod cli;
mod completion;
mod connection;
mod control_port;
mod durability;
mod figures;
mod forecast;
mod logs;
mod operations;
mod platform;
mod preview;
mod report;
mod standby;
mod status;
mod table;
mod top;
mod traffic;
mod verify;

use std::ffi::OsString;
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};
use k8s_openapi::api::core::v1::{Pod, Secret};
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config, ResourceExt};

use crate::act::api_error_message;
use crate::api::{LABEL_CLUSTER, RedisCluster};
use crate::runtime::proxy;
use crate::runtime::terminal::exit_code;
use figures::{Current, Scope};

/// Manage Holdfast RedisClusters.
#[derive(Parser)]
#[command(name = "kubectl-holdfast", bin_name = "kubectl holdfast", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    global: GlobalOptions,
}

#[derive(Args)]
struct GlobalOptions {
    /// Namespace of the cluster. Defaults to the namespace of the kubeconfig context.
    #[arg(short, long, global = true)]
    namespace: Option<String>,
    /// Kubeconfig context to use. Defaults to the current context.
    #[arg(long, global = true)]
    context: Option<String>,
    /// Kubeconfig file to use. Defaults to those in KUBECONFIG, or else ~/.kube/config.
    #[arg(long, global = true, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Output format.
    #[arg(short, long, global = true, value_enum, default_value_t = Output::Table)]
    output: Output,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    /// Human-readable text.
    Table,
    /// JSON.
    Json,
}

#[derive(Subcommand)]
enum Command {
    /// Show cluster status. Name a cluster to see its shards.
    Status {
        /// Name of the cluster. Without it, all clusters in the namespace are listed.
        name: Option<String>,
        /// List the clusters in all namespaces.
        #[arg(short = 'A', long, conflicts_with = "name")]
        all_namespaces: bool,
        /// Show all conditions and slot ranges.
        #[arg(short, long)]
        verbose: bool,
        /// Show keys, memory and lag as last stored in the status, without querying the nodes.
        /// Querying needs permission to read the cluster's Secrets and to port-forward to its pods.
        #[arg(long)]
        cached: bool,
    },
    /// Preview a change: slots and bytes to move, and pods to add, remove or replace.
    Plan {
        /// Name of the cluster.
        name: String,
        /// Manifest with the new spec, as you would pass to `kubectl apply`.
        #[arg(short, long, value_name = "FILE")]
        filename: Option<PathBuf>,
        /// New number of shards.
        #[arg(long, value_parser = clap::value_parser!(u16).range(1..=500))]
        shards: Option<u16>,
        /// New number of replicas per shard.
        #[arg(long, value_parser = clap::value_parser!(u8).range(0..=5))]
        replicas: Option<u8>,
    },
    /// Make a replica the primary of its shard, without losing writes.
    Failover {
        /// Name of the cluster.
        name: String,
        /// Pod to promote, for example cache-0-1.
        pod: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Make a standby the primary. Its source is demoted first, so that no write is lost.
    Promote(standby::Promote),
    /// Let a standby give up data to follow its source, or promote the best remaining copy of a
    /// Sync shard that cannot elect. This can lose writes.
    AcceptDataLoss(durability::AcceptLoss),
    /// Run a rolling restart, replicas first. It also applies the operator's default node image.
    Restart {
        /// Name of the cluster.
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Approve the switchovers of a pending update (`spec.update.primary: Supervised`).
    Approve {
        /// Name of the cluster.
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Fence a pod for debugging: it is not replaced or removed, and gives up the primary role.
    Fence {
        /// Name of the cluster.
        name: String,
        /// Pod to fence, for example cache-0-1.
        pod: String,
    },
    /// Return a fenced pod to the operator's control.
    Unfence {
        /// Name of the cluster.
        name: String,
        /// Pod to unfence.
        pod: String,
    },
    /// Even out the shards now, regardless of the tolerance: by bytes under the policy `Memory`,
    /// and otherwise by slots.
    Rebalance {
        /// Name of the cluster.
        name: String,
        /// Only show what would move.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Print the merged logs of all nodes and gateway pods.
    Logs {
        /// Name of the cluster.
        name: String,
        #[command(flatten)]
        options: logs::LogOptions,
    },
    /// Show the hot and the large keys of all shards.
    Top(top::Top),
    /// Write a support bundle: objects, events, node states and logs, without secrets or data.
    Report(report::Report),
    /// Open an interactive client on a node, or run one command. Redirects are followed.
    Cli(cli::Client),
    /// Pause reconciliation. The operator applies no changes and repairs no failures.
    Pause {
        /// Name of the cluster.
        name: String,
    },
    /// Resume reconciliation.
    Resume {
        /// Name of the cluster.
        name: String,
    },
    /// Stop all pods and keep their volumes. Requires persistence.
    Hibernate {
        /// Name of the cluster.
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Start a hibernated cluster.
    Wake {
        /// Name of the cluster.
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Compare every node's view of the cluster and report differences.
    Verify {
        /// Name of the cluster.
        #[arg(required_unless_present = "address")]
        name: Option<String>,
        /// Check any Redis Cluster, starting from this node. The password is read from
        /// REDISCLI_AUTH.
        #[arg(long, conflicts_with = "name", value_name = "HOST:PORT")]
        address: Option<String>,
        #[command(flatten)]
        connect: connection::ConnectOptions,
    },
    /// Test this Kubernetes cluster with a scratch RedisCluster, and then remove that. It gets a
    /// namespace of its own, unless `--namespace` names one.
    CheckPlatform(platform::CheckPlatform),
    #[command(flatten)]
    Backup(backup::BackupCommand),
    /// Print a shell completion script.
    Completion {
        /// What the script is for.
        #[arg(value_enum)]
        target: completion::Target,
    },
}

#[derive(Args)]
struct Wait {
    /// Seconds to wait for the operation to finish. 0 returns immediately.
    #[arg(long, default_value_t = 600)]
    timeout: u64,
}

impl Wait {
    fn duration(&self) -> Duration {
        Duration::from_secs(self.timeout)
    }
}

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
enum PluginError {
    /// No client for the API server could be configured.
    #[error("failed to load the Kubernetes client configuration: {0}")]
    Config(String),
    /// The API server refused or did not answer.
    #[error("failed to {what}: {}", api_error_message(source))]
    Api {
        /// What was requested.
        what: String,
        /// The API error.
        #[source]
        source: Box<kube::Error>,
    },
    /// The operation could not be requested, or was not seen to finish.
    #[error("{0}")]
    Refused(String),
    /// A node could not be queried, or the nodes disagree.
    #[error("{0}")]
    Views(String),
}

/// The API client and the output settings.
#[derive(Clone)]
struct Session {
    client: Client,
    namespace: String,
    /// `--context` and `--kubeconfig`, which select the same cluster for kubectl.
    kubectl_flags: Vec<OsString>,
    output: Output,
    colours: bool,
}

impl Session {
    async fn open(global: &GlobalOptions) -> Result<Self, PluginError> {
        let options =
            KubeConfigOptions { context: global.context.clone(), ..KubeConfigOptions::default() };
        let failed = |error: &dyn std::error::Error| PluginError::Config(error.to_string());
        let config = if let Some(path) = &global.kubeconfig {
            let file = Kubeconfig::read_from(path).map_err(|e| failed(&e))?;
            Config::from_custom_kubeconfig(file, &options).await.map_err(|e| failed(&e))
        } else if global.context.is_some() {
            Config::from_kubeconfig(&options).await.map_err(|e| failed(&e))
        } else {
            Config::infer().await.map_err(|e| failed(&e))
        }?;
        let namespace =
            global.namespace.clone().unwrap_or_else(|| config.default_namespace.clone());
        let client = proxy::client(config).map_err(|e| failed(&e))?;
        let is_plain = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let colours = io::stdout().is_terminal() && !is_plain;
        let context = global.context.iter().map(|name| ["--context".into(), name.into()]);
        let file = global.kubeconfig.iter().map(|path| ["--kubeconfig".into(), path.into()]);
        let kubectl_flags = context.chain(file).flatten().collect();
        Ok(Self { client, namespace, kubectl_flags, output: global.output, colours })
    }

    fn clusters(&self) -> Api<RedisCluster> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    async fn cluster(&self, name: &str) -> Result<RedisCluster, PluginError> {
        let what = format!("read RedisCluster {name} in namespace {}", self.namespace);
        self.clusters().get(name).await.map_err(api_error(what))
    }

    async fn pods(&self, name: &str) -> Result<Vec<Pod>, PluginError> {
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), &self.namespace);
        let nodes = format!("{LABEL_CLUSTER}={name},app.kubernetes.io/name!=holdfast-agent");
        let of_cluster = ListParams::default().labels(&nodes);
        let pods = pods.list(&of_cluster).await.map_err(api_error("list the pods".to_owned()))?;
        Ok(pods.items)
    }

    async fn password(&self, secret_name: &str, key: &str) -> Result<String, PluginError> {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), &self.namespace);
        let secret = secrets.get(secret_name).await;
        let secret = secret.map_err(api_error(format!("read the Secret {secret_name}")))?;
        let password = secret.data.unwrap_or_default().remove(key).unwrap_or_default();
        Ok(String::from_utf8_lossy(&password.0).trim_end().to_owned())
    }

    /// Prints the outcome of an operation as a one-sentence message.
    fn say(&self, message: String) {
        self.print(&serde_json::json!({ "message": message }), || message + "\n");
    }

    fn print(&self, value: &impl serde::Serialize, text: impl FnOnce() -> String) {
        let text = match self.output {
            Output::Table => text(),
            // Only a map with non-string keys could fail.
            Output::Json => match serde_json::to_string_pretty(value) {
                Ok(json) => json + "\n",
                Err(e) => return eprintln!("{e}"),
            },
        };
        // A closed pipe means that the reader has seen enough.
        let _ = io::stdout().write_all(text.as_bytes());
    }
}

fn api_error(what: String) -> impl FnOnce(kube::Error) -> PluginError {
    |source| PluginError::Api { what, source: Box::new(source) }
}

/// Runs the program with the arguments of its process.
pub fn main() -> ExitCode {
    let args = std::env::args_os().skip(1).map(|arg| arg.to_string_lossy().into_owned());
    let args: Vec<String> = args.collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let done = match runtime {
        Ok(runtime) if args.first().is_some_and(|arg| arg == completion::REQUEST) => {
            runtime.block_on(completion::complete(&args[1..]));
            Ok(())
        }
        Ok(runtime) => runtime.block_on(run(Cli::parse())).map_err(|e| e.to_string()),
        Err(e) => Err(format!("failed to start the runtime: {e}")),
    };
    exit_code("kubectl holdfast", done)
}

async fn run(cli: Cli) -> Result<(), PluginError> {
    if let Command::Verify { address: Some(address), connect, .. } = &cli.command {
        let views = verify::of_address(address, connect).await?;
        return verify::print_comparison(&views, cli.global.output == Output::Json);
    }
    if let Command::Completion { target } = cli.command {
        completion::print_script(target);
        return Ok(());
    }
    let session = Session::open(&cli.global).await?;
    match cli.command {
        Command::Completion { .. } => Ok(()),
        Command::Status { name, all_namespaces, verbose, cached } => {
            show_status(&session, name, all_namespaces, verbose, cached).await
        }
        Command::Plan { name, filename, shards, replicas } => {
            preview::show(&session, &name, filename, shards, replicas).await
        }
        Command::Failover { name, pod, wait } => {
            Box::pin(operations::failover(&session, &name, &pod, wait.duration())).await
        }
        Command::Restart { name, wait } => {
            operations::restart(&session, &name, wait.duration()).await
        }
        Command::Approve { name, wait } => {
            Box::pin(operations::approve(&session, &name, wait.duration())).await
        }
        Command::Fence { name, pod } => operations::fence(&session, &name, &pod, true).await,
        Command::Unfence { name, pod } => operations::fence(&session, &name, &pod, false).await,
        Command::Rebalance { name, dry_run: true, .. } => {
            let forecast = forecast::of_rebalance(session.cluster(&name).await?);
            session.print(&forecast, || forecast.to_string());
            Ok(())
        }
        Command::Rebalance { name, wait, .. } => {
            operations::rebalance(&session, &name, wait.duration()).await
        }
        Command::Logs { name, options } => logs::show(&session, &name, &options).await,
        Command::Top(command) => Box::pin(command.run(&session)).await,
        Command::Report(command) => Box::pin(command.run(&session)).await,
        Command::CheckPlatform(command) => {
            Box::pin(command.run(&session, cli.global.namespace.is_some())).await
        }
        Command::Cli(command) => command.run(&session).await,
        Command::Hibernate { name, wait } => {
            operations::hibernate(&session, &name, true, wait.duration()).await
        }
        Command::Wake { name, wait } => {
            operations::hibernate(&session, &name, false, wait.duration()).await
        }
        Command::Promote(command) => Box::pin(command.run(&session, &cli.global)).await,
        Command::AcceptDataLoss(command) => command.run(&session).await,
        Command::Backup(command) => backup::run(&session, command).await,
        Command::Pause { name } => operations::pause(&session, &name, true).await,
        Command::Resume { name } => operations::pause(&session, &name, false).await,
        Command::Verify { name, .. } => {
            let cluster = session.cluster(&name.unwrap_or_default()).await?;
            let views = verify::of_cluster(&session, &cluster).await?;
            verify::print_comparison(&views, session.output == Output::Json)
        }
    }
}

async fn show_status(
    session: &Session,
    name: Option<String>,
    all_namespaces: bool,
    verbose: bool,
    cached: bool,
) -> Result<(), PluginError> {
    let clusters = if let Some(name) = &name {
        vec![session.cluster(name).await?]
    } else {
        let api =
            if all_namespaces { Api::all(session.client.clone()) } else { session.clusters() };
        let list = api.list(&ListParams::default()).await;
        let mut found = list.map_err(api_error("list RedisClusters".to_owned()))?.items;
        found.sort_by_key(|cluster| (cluster.namespace(), cluster.name_any()));
        found
    };
    let is_overview = name.is_none() && !verbose && session.output == Output::Table;
    let scope = match (cached, is_overview) {
        (true, _) => Scope::None,
        (false, true) => Scope::Primaries,
        (false, false) => Scope::All,
    };
    let found = figures::refresh(session, clusters, scope).await;
    let note = |current: &Current| current.note(Timestamp::now());
    let notes: String = found.iter().map(note).collect();
    let text = || {
        if found.is_empty() {
            let searched = if all_namespaces { "any namespace" } else { &session.namespace };
            return format!("No RedisClusters found in {searched}.\n");
        }
        if is_overview {
            return status::overview(&found, all_namespaces, session.colours) + &notes;
        }
        let whole = |current| status::whole(current, verbose, session.colours) + &note(current);
        found.iter().map(whole).collect::<Vec<_>>().join("\n")
    };
    let objects: Vec<_> = found.iter().map(|current| &current.cluster).collect();
    match objects.as_slice() {
        [object] if name.is_some() => session.print(object, text),
        _ => session.print(&objects, text),
    }
    if session.output == Output::Json {
        eprint!("{notes}");
    }
    Ok(())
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
    fn a_refusal_of_the_api_server_is_printed_as_its_message() {
        let status = serde_json::json!({"code": 403, "message": "pods is forbidden"});
        let refusal = kube::Error::Api(serde_json::from_value(status).unwrap());
        let error = api_error("list the pods".to_owned())(refusal);
        assert_eq!(error.to_string(), "failed to list the pods: pods is forbidden");
    }

    #[test]
    fn verify_wants_a_cluster_or_an_address() {
        assert!(Cli::try_parse_from(["x", "verify"]).is_err());
        assert!(Cli::try_parse_from(["x", "verify", "cache"]).is_ok());
        assert!(Cli::try_parse_from(["x", "verify", "--address", "localhost:6379"]).is_ok());
    }
}
