//! The faults: their choice, what each can destroy, and their injection.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use holdfast_e2e::rig;
use rustix::process::Signal;
use serde_json::Value;

use crate::client::Connection;
use crate::cluster::{Cluster, Pod, Role};
use crate::platform::{Undo, signal};
use crate::random::Random;
use crate::{edits, log, network, store};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Kill(Target),
    Freeze(Target),
    /// From everything but the kubelet.
    Partition(Target),
    PartitionWithClients(Target),
    /// Its present connections drop every packet for good. New ones work.
    CutConnections(Target),
    DeletePod(Target),
    LoseVolume(Target),
    /// It is killed, and starts without one of its files.
    LoseFile(Target),
    /// At the end it is killed, and starts with its files as they were at the beginning. Half of
    /// the time the rest of its shard restarts too, and so cannot have taken over by then.
    RollBack(Target),
    /// Idle clients take all connections, if `maxclients` is low.
    Crowd,
    FullVolumes,
    CrashKubernetesNode,
    Store(store::Fault),
    DeleteObject,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    One(Role),
    Shard,
    AllPods,
    Operator,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Harm {
    Delays,
    LosesMemory,
    LosesFiles,
}

#[derive(Debug)]
pub(crate) struct Fault {
    pub(crate) kind: Kind,
    pub(crate) duration: Duration,
    /// Selects the pod, the file or the object.
    choice: u64,
}

impl Fault {
    pub(crate) fn new(random: &mut Random, spec: &Value, on_rig: bool) -> Self {
        let mut roles = vec![Role::Primary; 3];
        roles.extend(vec![Role::Replica; edits::replicas(spec).min(1) * 2]);
        let node = Target::One(random.pick(&roles));
        roles.extend(edits::has_arbiters(spec).then_some(Role::Arbiter));
        roles.extend(spec["backup"].is_object().then_some(Role::Agent));
        let pod = Target::One(random.pick(&roles));
        let process = if random.percent(12) { Target::Operator } else { pod };
        let many = random.pick(&[Target::Shard, Target::AllPods]);
        let mut kinds = vec![
            Kind::Kill(process),
            Kind::Kill(process),
            Kind::Freeze(process),
            Kind::Partition(pod),
            Kind::PartitionWithClients(node),
            Kind::CutConnections(process),
            Kind::DeletePod(pod),
            random.pick(&[Kind::Kill(many), Kind::DeletePod(many)]),
            random.pick(&[Kind::DeleteObject, Kind::Crowd]),
        ];
        if spec["storage"].is_object() {
            kinds.extend([Kind::LoseVolume(node), Kind::LoseFile(node)]);
            kinds.push(if on_rig { Kind::CrashKubernetesNode } else { Kind::FullVolumes });
            kinds.extend((edits::is_sync(spec) && !on_rig).then_some(Kind::RollBack(node)));
        }
        if spec["backup"].is_object() {
            kinds.extend([Kind::Store(random.pick(&store::Fault::ALL)); 2]);
        }
        let duration = Duration::from_millis(random.pick(&[500, 1500, 4000, 8000]));
        Self { kind: random.pick(&kinds), duration, choice: random.below(1000) as u64 }
    }

    pub(crate) fn kill(role: Role, random: &mut Random) -> Self {
        let (kind, choice) = (Kind::Kill(Target::One(role)), random.below(1000) as u64);
        Self { kind, duration: Duration::ZERO, choice }
    }

    /// The copies of a shard that it can take away, where 2 stands for all. An arbiter counts as
    /// one, because a shard that loses a copy together with voters may have to wait.
    pub(crate) fn copies(&self) -> usize {
        match (self.kind, self.target()) {
            (Kind::FullVolumes | Kind::CrashKubernetesNode, _) => 2,
            (_, Some(Target::Shard | Target::AllPods)) => 2,
            (_, None | Some(Target::Operator | Target::One(Role::Agent | Role::Gateway))) => 0,
            (_, Some(Target::One(_))) => 1,
        }
    }

    pub(crate) fn harm(&self) -> Harm {
        match self.kind {
            _ if self.copies() == 0 => Harm::Delays,
            _ if self.target() == Some(Target::One(Role::Arbiter)) => Harm::Delays,
            Kind::LoseVolume(_) | Kind::LoseFile(_) | Kind::RollBack(_) => Harm::LosesFiles,
            Kind::Kill(_) | Kind::DeletePod(_) | Kind::CrashKubernetesNode => Harm::LosesMemory,
            _ => Harm::Delays,
        }
    }

    pub(crate) fn spans_shards(&self) -> bool {
        matches!(self.kind, Kind::FullVolumes | Kind::CrashKubernetesNode)
            || self.target() == Some(Target::AllPods)
    }

    pub(crate) fn ends_a_pod(&self) -> bool {
        match self.kind {
            Kind::Kill(target) | Kind::DeletePod(target) => target != Target::Operator,
            Kind::LoseVolume(_) | Kind::LoseFile(_) | Kind::RollBack(_) => true,
            kind => kind == Kind::CrashKubernetesNode,
        }
    }

    pub(crate) fn is_graceful(&self) -> bool {
        matches!(self.kind, Kind::DeletePod(_))
    }

    /// Returns how to end the fault. `None` if it found no target, as in a hibernated cluster.
    pub(crate) fn inject<'a>(&self, cluster: &'a Cluster<'_>) -> Option<Vec<Undo<'a>>> {
        let (random, platform) = (&mut Random::new(self.choice), cluster.platform);
        let undo = match self.kind {
            Kind::FullVolumes => Some(platform.fill_volumes()),
            Kind::Store(fault) => Some(platform.store.inject(fault)),
            Kind::CrashKubernetesNode => {
                let node = random.pick(&["node1", "node2", "node3"]);
                rig::do_to_node("crash", node);
                Some(Box::new(|| rig::do_to_node("restart", node)) as Undo<'_>)
            }
            Kind::Crowd => {
                let pod = self.victims(cluster, Target::One(Role::Primary), random)?.remove(0);
                let open = (0..150).map_while(|_| Connection::direct(platform, &pod.ip));
                let open: Vec<_> = open.collect();
                Some(Box::new(|| drop(open)) as Undo<'_>)
            }
            Kind::DeleteObject => {
                let objects = [("configmaps", "-config"), ("services", ""), ("services", "-nodes")];
                let (kind, suffix) = random.pick(&objects);
                platform.delete(kind, &format!("{}{suffix}", cluster.name));
                None
            }
            Kind::Kill(Target::Operator) => {
                platform.restart_operator();
                None
            }
            Kind::Freeze(Target::Operator) => Some(freeze(platform.operator_pid()?)),
            Kind::CutConnections(Target::Operator) => {
                network::cut_connections(platform.operator_pid()?)?;
                None
            }
            _ => {
                let victims = self.victims(cluster, self.target()?, random)?;
                let harm = |pod| self.harm_pod(cluster, pod, random);
                let hit: Vec<_> = victims.iter().filter_map(harm).collect();
                return (!hit.is_empty()).then(|| hit.into_iter().flatten().collect());
            }
        };
        Some(undo.into_iter().collect())
    }

    fn target(&self) -> Option<Target> {
        match self.kind {
            Kind::Kill(target)
            | Kind::Freeze(target)
            | Kind::Partition(target)
            | Kind::PartitionWithClients(target)
            | Kind::CutConnections(target)
            | Kind::DeletePod(target)
            | Kind::LoseVolume(target)
            | Kind::RollBack(target)
            | Kind::LoseFile(target) => Some(target),
            _ => None,
        }
    }

    fn victims(
        &self,
        cluster: &Cluster<'_>,
        target: Target,
        random: &mut Random,
    ) -> Option<Vec<Pod>> {
        let mut pods = cluster.refresh();
        pods.retain(|pod| match target {
            Target::One(role) => pod.role == role,
            Target::Shard => pod.has_data(),
            Target::AllPods | Target::Operator => true,
        });
        pods.retain(|pod| pod.pid.is_some() && !(self.ends_a_pod() && cluster.is_spared(pod)));
        let one = pods.get(random.below(pods.len().max(1)))?.clone();
        pods.retain(|pod| match target {
            Target::One(_) => pod.name == one.name,
            Target::Shard => pod.shard == one.shard,
            Target::AllPods | Target::Operator => true,
        });
        Some(pods)
    }

    /// As [`Self::inject`], for one pod.
    fn harm_pod<'a>(
        &self,
        cluster: &'a Cluster<'_>,
        pod: &Pod,
        random: &mut Random,
    ) -> Option<Vec<Undo<'a>>> {
        let (platform, pid) = (cluster.platform, pod.pid?);
        log(format!("  on {} at {}", pod.name, pod.ip));
        match self.kind {
            Kind::Freeze(_) => return Some(vec![freeze(pid)]),
            Kind::Partition(_) => return Some(vec![network::partition(pid, &pod.ip, None)?]),
            Kind::PartitionWithClients(_) => {
                return Some(vec![network::partition(pid, &pod.ip, Some(platform.host))?]);
            }
            Kind::RollBack(_) => {
                return Some(vec![roll_back(cluster, pod.clone(), pid, random.percent(50))]);
            }
            Kind::CutConnections(_) => network::cut_connections(pid)?,
            Kind::DeletePod(_) => platform.delete("pods", &pod.name),
            Kind::LoseVolume(_) => {
                let claim = pod.claim.as_ref()?;
                signal(pid, Signal::STOP);
                platform.delete("persistentvolumeclaims", claim);
                platform.delete("pods", &pod.name);
                signal(pid, Signal::KILL);
            }
            Kind::LoseFile(_) => {
                signal(pid, Signal::STOP);
                let mut files = platform.files(pod);
                // The other files come and go, so only this one can be told from a plan.
                if self.choice % 10 == 2 {
                    files.retain(|file| file.ends_with("nodes.conf"));
                }
                let file = files.get(random.below(files.len().max(1)));
                let removed = file.filter(|file| fs::remove_file(file).is_ok());
                signal(pid, Signal::KILL);
                log(format!("  removed {}", removed?.display()));
            }
            _ => signal(pid, Signal::KILL),
        }
        Some(Vec::new())
    }
}

fn freeze<'a>(pid: u32) -> Undo<'a> {
    signal(pid, Signal::STOP);
    Box::new(move || signal(pid, Signal::CONT))
}

fn roll_back<'a>(cluster: &'a Cluster<'_>, pod: Pod, pid: u32, with_shard: bool) -> Undo<'a> {
    let (platform, thaw) = (cluster.platform, freeze(pid));
    let read = |file| Some((fs::read(&file).ok()?, file));
    let saved: Vec<(_, PathBuf)> = platform.files(&pod).into_iter().filter_map(read).collect();
    thaw();
    Box::new(move || {
        let mut others = cluster.refresh();
        others.retain(|other| with_shard && other.has_data() && other.shard == pod.shard);
        log(format!("  rolls back {}, and kills {} of its shard", pod.name, others.len().max(1)));
        let pids: Vec<_> = others.iter().filter_map(|other| other.pid).chain([pid]).collect();
        pids.iter().for_each(|pid| signal(*pid, Signal::STOP));
        let files = platform.files(&pod);
        // Otherwise another process may be using the volume.
        if fs::read_link(format!("/proc/{pid}/exe")).is_ok() {
            files.iter().for_each(|file| _ = fs::remove_file(file));
            saved.iter().for_each(|(content, file)| _ = fs::write(file, content));
        }
        pids.iter().for_each(|pid| signal(*pid, Signal::KILL));
    })
}
