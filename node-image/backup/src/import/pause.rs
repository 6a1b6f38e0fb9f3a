//! Pauses the writers of a source, on every server that could become its primary.
//!
//! A pause belongs to one process, and survives its promotion. Sentinel even causes a failover,
//! because a paused primary looks dead to it. The agent is gone soon after the cutover and cannot
//! react. So all replicas are paused too, and a source with unknown replicas is refused.
//!
//! A paused replica applies nothing. It must catch up first, or a failover after a refused cutover
//! would lose the source's last writes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::locate::Source;
use super::source::{Info, Primary};
use crate::error::{Error, Reason, Result};
use crate::meter::now_ms;
use crate::net::{Connection, Refusal};

const RENEWAL: Duration = Duration::from_millis(250);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct Pause {
    seconds: u32,
    /// Each with the index of its primary.
    replicas: Vec<(usize, Connection)>,
    renewed: Instant,
}

fn unsafe_source(why: impl std::fmt::Display) -> Error {
    Reason::InvalidSettings.error(format!(
        "a failover by Sentinel, the cluster or a provider could end the pause early: {why}"
    ))
}

/// The addresses of a server's replicas. A tool such as this import has no port.
fn listed_replicas(info: &Info) -> Option<Vec<String>> {
    let address = |index: u64| {
        let fields = info.text(&format!("slave{index}")).split(',');
        let field = |name| fields.clone().find_map(|one| one.strip_prefix(name));
        Some(format!("{}:{}", field("ip=")?, field("port=")?))
    };
    let mut all: Vec<_> =
        (0..info.text("connected_slaves").parse().ok()?).map(address).collect::<Option<_>>()?;
    all.retain(|address| !address.ends_with(":0"));
    Some(all)
}

/// Connects to the direct and indirect replicas of a primary.
fn replicas_of(source: &mut Source<'_>, primary: &mut Primary) -> Result<Vec<Connection>> {
    let (info, address) = (primary.info()?, primary.server.address.clone());
    let hidden = || unsafe_source(format!("{address} does not list its replicas"));
    let (mut listed, mut candidates) =
        (listed_replicas(&info).ok_or_else(hidden)?, source.candidates(primary)?);
    let (mut replicas, mut run_ids) = (Vec::new(), BTreeSet::new());
    // INFO may have other addresses for the same replicas, so it only fills the gaps.
    let (mut links, mut linked) = (listed.len(), 0);
    while let Some(next) = candidates.pop().or_else(|| listed.pop().filter(|_| linked < links)) {
        let reached = source.connect(&next).and_then(|mut one| Ok((Info::of(&mut one)?, one)));
        let (own, replica) = reached.map_err(|error| {
            unsafe_source(format!(
                "the replica {next} cannot be paused ({error}). Repair it, or remove it, with \
                 SENTINEL RESET or CLUSTER FORGET if it is gone"
            ))
        })?;
        if own.text("role") != "slave"
            || own.text("master_link_status") != "up"
            || own.text("master_replid") != info.text("master_replid")
        {
            return Err(unsafe_source(format!("{next} is not in sync with {address}")));
        }
        if run_ids.insert(own.text("run_id").to_owned()) {
            let further = listed_replicas(&own).ok_or_else(hidden)?;
            (links, linked) = (links + further.len(), linked + 1);
            listed.extend(further);
            replica.keep_alive(&["INFO", "cluster"])?;
            replicas.push(replica);
        }
    }
    if linked < links {
        return Err(hidden());
    }
    // There, the end of any manual failover also ends the pause.
    if !primary.is_redis_7 && !replicas.is_empty() {
        return Err(unsafe_source(format!("{address} has replicas, and is older than Redis 7")));
    }
    if !replicas.is_empty() && source.has_valkey_9_sentinel(primary)? {
        return Err(unsafe_source("Valkey's Sentinel unpauses servers in a coordinated failover"));
    }
    Ok(replicas)
}

fn all_replicas(
    source: &mut Source<'_>,
    primaries: &mut [Primary],
) -> Result<Vec<(usize, Connection)>> {
    let mut all = Vec::new();
    for (index, primary) in primaries.iter_mut().enumerate() {
        all.extend(replicas_of(source, primary)?.into_iter().map(|replica| (index, replica)));
    }
    Ok(all)
}

/// A provider can move its endpoint to a new server. It shows by the commands that it removes.
fn refuse_managed(server: &mut Connection) -> Result {
    for command in ["PSYNC", "CONFIG"] {
        if Refusal::of(&server.try_call(&[command])?) == Refusal::UnknownCommand {
            let address = &server.address;
            return Err(unsafe_source(format!(
                "{address} lacks {command}, as managed services do"
            )));
        }
    }
    Ok(())
}

impl Pause {
    /// Finds the servers to pause, and changes nothing.
    pub(super) fn plan(
        source: &mut Source<'_>,
        primaries: &mut [Primary],
        seconds: u32,
    ) -> Result<Self> {
        primaries.iter_mut().try_for_each(|primary| refuse_managed(&mut primary.server))?;
        Ok(Self { seconds, replicas: all_replicas(source, primaries)?, renewed: Instant::now() })
    }

    pub(super) fn start(&mut self, primaries: &mut [Primary]) -> Result {
        let (mut offsets, started) = (Vec::new(), Instant::now());
        for primary in primaries.iter_mut() {
            primary.server.call(&self.request())?;
            offsets.push(primary.info()?.number("master_repl_offset"));
        }
        for (index, replica) in &mut self.replicas {
            while Info::of(replica)?.number("slave_repl_offset") < offsets[*index] {
                if started.elapsed() > CATCH_UP_TIMEOUT {
                    return Err(replica.error("this replica is behind its primary"));
                }
                std::thread::sleep(Duration::from_millis(5));
            }
        }
        self.renew(primaries)
    }

    fn request(&self) -> [String; 4] {
        ["CLIENT", "PAUSE", &format!("{}000", self.seconds), "WRITE"].map(str::to_owned)
    }

    fn renew(&mut self, primaries: &mut [Primary]) -> Result {
        let request = self.request();
        self.renewed = Instant::now();
        self.servers(primaries).try_for_each(|server| server.call(&request).map(drop))
    }

    fn servers<'a>(
        &'a mut self,
        primaries: &'a mut [Primary],
    ) -> impl Iterator<Item = &'a mut Connection> {
        let replicas = self.replicas.iter_mut().map(|(_, replica)| replica);
        primaries.iter_mut().map(|one| &mut one.server).chain(replicas)
    }

    pub(super) fn renew_if_due(&mut self, primaries: &mut [Primary]) -> Result {
        if self.renewed.elapsed() > RENEWAL { self.renew(primaries) } else { Ok(()) }
    }

    /// Renews the pause, also on new replicas. Fails if a replica has been promoted meanwhile.
    pub(super) fn seal(&mut self, source: &mut Source<'_>, primaries: &mut [Primary]) -> Result {
        self.replicas.extend(all_replicas(source, primaries)?);
        self.renew(primaries)?;
        for (_, replica) in &mut self.replicas {
            if Info::of(replica)?.text("role") != "slave" {
                return Err(replica.error("this replica was promoted during the cutover"));
            }
        }
        Ok(())
    }

    /// The Unix time before which no server accepts writes.
    pub(super) fn until_ms(&self) -> i64 {
        now_ms() - self.renewed.elapsed().as_millis() as i64 + i64::from(self.seconds) * 1000
    }

    /// The pause also ends by itself, so errors are ignored.
    pub(super) fn cancel(mut self, source: &Source<'_>, primaries: &mut [Primary]) {
        let unpause = |server: &mut Connection| server.try_call(&["CLIENT", "UNPAUSE"]);
        for server in self.servers(primaries) {
            // Sentinel disconnects the clients of a server that it reconfigures.
            let _ = unpause(server).or_else(|_| unpause(&mut source.connect(&server.address)?));
        }
    }
}
