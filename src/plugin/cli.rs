//! `kubectl holdfast cli`: an interactive client on a node of the cluster.
//!
//! The client runs in the node's container, which can reach all nodes and has the password and the
//! certificates. With `holdfast local` there is no container, so `redis-cli` is run instead.

use std::io::IsTerminal;
use std::net::IpAddr;

use clap::Args;
use holdfast_wire::shard_commands::reaches_one_shard;
use holdfast_wire::slot::SLOTS;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use tokio::process::Command;

use super::{Output, PluginError, Session, api_error};
use crate::api::RedisCluster;
use crate::resources::{CLIENT_PORT, READ_PORT, is_gateway_pod};

#[derive(Args)]
pub(super) struct Client {
    /// Name of the cluster.
    name: String,
    /// Pod to connect to. Defaults to the first shard's primary.
    #[arg(long)]
    pod: Option<String>,
    /// Run the command on every shard's primary in turn, and print each reply. With several shards,
    /// commands such as FLUSHALL, KEYS and DBSIZE need this or --pod.
    #[arg(long, conflicts_with = "pod", requires = "words")]
    all_shards: bool,
    /// Command to run, for example `-- GET greeting`.
    #[arg(id = "words", last = true, value_name = "COMMAND")]
    args: Vec<String>,
}

impl Client {
    /// Opens a prompt or runs one command, on the named pod or else on a primary.
    pub(super) async fn run(&self, session: &Session) -> Result<(), PluginError> {
        let (name, cluster) = (&self.name, session.cluster(&self.name).await?);
        if self.all_shards {
            return self.on_all_shards(session, &cluster).await;
        }
        let shards = cluster.status.as_ref().map_or(0, |status| status.shards);
        let shards = shards.max(cluster.spec.shards.into());
        if self.pod.is_none() && shards > 1 && reaches_one_shard(&self.args) {
            return Err(PluginError::Refused(format!(
                "this command would reach only one of the {shards} shards of {name}, so it was not \
                 sent; add --all-shards before the --, or --pod POD for one shard"
            )));
        }
        let pod = self.pod.as_deref().or(first_primary(&cluster)).ok_or_else(|| {
            PluginError::Refused(format!("{name} has no primary yet; see kubectl holdfast status"))
        })?;
        self.on_pod(session, &cluster, pod).await
    }

    /// The replies go to standard output, and the pods' names to standard error.
    async fn on_all_shards(
        &self,
        session: &Session,
        cluster: &RedisCluster,
    ) -> Result<(), PluginError> {
        let shards = cluster.status.iter().flat_map(|status| &status.shard_status);
        let served: Vec<_> = shards.filter(|shard| !shard.primary.is_empty()).collect();
        if served.iter().map(|shard| shard.slot_count).sum::<i32>() != i32::from(SLOTS) {
            return Err(PluginError::Refused(format!(
                "the status of {} does not name a primary for every slot, so the command was not \
                 sent; see kubectl holdfast status, or use --pod",
                self.name
            )));
        }
        for (done, shard) in served.iter().enumerate() {
            let (pod, count) = (&shard.primary, served.len());
            eprintln!("{pod}:");
            self.on_pod(session, cluster, pod).await.map_err(|e| {
                PluginError::Refused(format!(
                    "stopped at {pod}, after {done} of {count} shards: {e}"
                ))
            })?;
        }
        Ok(())
    }

    async fn on_pod(
        &self,
        session: &Session,
        cluster: &RedisCluster,
        pod_name: &str,
    ) -> Result<(), PluginError> {
        let (name, args, primaries) = (&self.name, &self.args, first_primary(cluster));
        let pods: Api<Pod> = Api::namespaced(session.client.clone(), &session.namespace);
        let pod =
            pods.get(pod_name).await.map_err(api_error(format!("read the Pod {pod_name}")))?;
        let is_gateway = is_gateway_pod(&pod);
        let ip = pod.status.and_then(|status| status.pod_ip).unwrap_or_default();
        // In standalone mode, a replica's client port leads to the primary.
        let endpoints = cluster.status.as_ref().and_then(|status| status.endpoints.as_ref());
        let relays =
            endpoints.is_some_and(|all| !all.replicas.is_empty()) && primaries != Some(pod_name);
        let relays = relays && !is_gateway;
        let mut client = if ip.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback()) {
            let port = if relays { READ_PORT } else { CLIENT_PORT };
            let mut client = on_this_host(session, cluster, &ip, port).await?;
            // Otherwise redis-cli exits with 0 after an error reply.
            client.args(self.all_shards.then_some("-e"));
            client
        } else if is_gateway {
            return Err(PluginError::Refused(format!(
                "a gateway pod has no user's password; run kubectl port-forward service/{name}-gateway \
             6379 (6380 with TLS), and connect to that port with redis-cli"
            )));
        } else {
            let has_terminal = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
            let mut client = in_the_pod(session, pod_name, has_terminal);
            client.args(relays.then_some("--read-port"));
            client
        };
        let program = client.as_std().get_program().to_string_lossy().into_owned();
        client.args((session.output == Output::Json).then_some("--json"));
        let ended = client.args(args).status().await;
        let ended =
            ended.map_err(|e| PluginError::Refused(format!("failed to start {program}: {e}")))?;
        if ended.success() {
            return Ok(());
        }
        Err(PluginError::Refused("the client exited with an error".to_owned()))
    }
}

fn first_primary(cluster: &RedisCluster) -> Option<&str> {
    let shards = cluster.status.iter().flat_map(|status| &status.shard_status);
    shards.map(|shard| shard.primary.as_str()).find(|pod| !pod.is_empty())
}

pub(super) fn in_the_pod(session: &Session, pod: &str, has_terminal: bool) -> Command {
    let mut client = Command::new("kubectl");
    client.args(["exec", "--stdin", "--namespace", &session.namespace]);
    client.args(&session.kubectl_flags);
    client.args(has_terminal.then_some("--tty"));
    client.args([pod, "--container=node", "--", "/holdfast-node", "cli"]);
    client
}

async fn on_this_host(
    session: &Session,
    cluster: &RedisCluster,
    ip: &str,
    port: u16,
) -> Result<Command, PluginError> {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    if cluster.spec.tls.as_ref().is_some_and(|tls| !tls.plaintext_port) {
        let why = format!("{name} accepts only TLS: use redis-cli --tls with its certificates");
        return Err(PluginError::Refused(why));
    }
    if cluster.spec.auth.default_user.disabled {
        let why = format!("{name} has no default user: use redis-cli -c -h {ip} --user NAME");
        return Err(PluginError::Refused(why));
    }
    let mut client = Command::new("redis-cli");
    client.args(["-c", "-h", ip, "-p", &port.to_string()]);
    let user = &cluster.spec.auth.default_user;
    if user.no_password {
        client.env_remove("REDISCLI_AUTH");
        return Ok(client);
    }
    if user.password_file.is_some() {
        let why = format!("{name} has its password in a file: use redis-cli -c -h {ip} --askpass");
        return Err(PluginError::Refused(why));
    }
    let endpoints = cluster.status.as_ref().and_then(|status| status.endpoints.as_ref());
    let endpoints = endpoints.ok_or_else(|| {
        PluginError::Refused(format!(
            "{name} has no password Secret yet; see kubectl holdfast status"
        ))
    })?;
    let password = session.password(&endpoints.password_secret, &endpoints.password_key).await?;
    // Not as an argument, which every user on this host could read.
    client.env("REDISCLI_AUTH", password);
    Ok(client)
}
