//! What the long-lived processes hold after each cycle of an endurance run, which must level off.
//!
//! The first third of the samples fills caches and pools. The median of the last third may exceed
//! that of the second only by a figure's noise.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use holdfast_testkit::field;

use super::resources::{descriptors, process_status};
use super::{Check, Verdict, status};
use crate::cluster::{Cluster, Pod, Role};
use crate::log;

/// Three in each third, so that a median ignores one outlier.
const SAMPLES_MIN: usize = 9;
const RESIDENT_INTERVAL: Duration = Duration::from_millis(200);

/// A name, and the growth that noise explains: an amount plus a percentage.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Figure(&'static str, usize, usize);

const RESIDENT: Figure = Figure("resident KiB", 1024, 5);
const USED: Figure = Figure("used_memory KiB", 256, 0);
const DESCRIPTORS: Figure = Figure("descriptors", 4, 0);
const THREADS: Figure = Figure("threads", 1, 0);
const FILES: Figure = Figure("files", 2, 0);
/// The append-only file grows to twice the data between two rewrites.
const FILE_SIZE: Figure = Figure("KiB in files", 16 << 10, 0);
const REQUESTS: Figure = Figure("requests a minute", 0, 25);

pub(crate) struct Levels<'a> {
    cluster: &'a Cluster<'a>,
    pods: Vec<Pod>,
    /// The pods' processes, and the operator's.
    processes: Vec<Process>,
    /// The store's count at the last sample.
    requests: (usize, Instant),
    samples: BTreeMap<(String, Figure), Vec<usize>>,
}

impl<'a> Levels<'a> {
    /// Watches the first shard, the agents, the standby, a gateway, an arbiter and the operator.
    pub(crate) fn watch(cluster: &'a Cluster<'a>, standby: &Cluster<'_>) -> Self {
        let all = cluster.refresh();
        let first_of = |role| all.iter().find(|pod| pod.role == role);
        let others = [Role::Gateway, Role::Arbiter, Role::Agent].map(|it| first_of(it).unwrap());
        let own = all.iter().filter(|pod| pod.has_data()).chain(others).cloned();
        let pods: Vec<_> = own.chain(standby.refresh()).collect();
        cluster.spare(&pods);
        let (platform, samples) = (cluster.platform, BTreeMap::new());
        let requests = (platform.store.requests(), Instant::now());
        let mut processes = vec![Process::watch("the operator", platform.operator_pid().unwrap())];
        processes.extend(pods.iter().map(|pod| Process::watch(&pod.name, pod.pid.unwrap())));
        Self { cluster, pods, processes, requests, samples }
    }

    pub(crate) fn sample(&mut self) -> Verdict {
        let platform = self.cluster.platform;
        for process in self.processes.clone() {
            self.record(&process.name, &process.sample()?);
        }
        for pod in self.pods.clone().into_iter().filter(Pod::has_data) {
            let info = status::connect(self.cluster, &pod)?.text("INFO memory");
            let used: usize = field(&info, "used_memory").parse().unwrap();
            let files = platform.files(&pod);
            let bytes: u64 = files.iter().flat_map(fs::metadata).map(|it| it.len()).sum();
            let sizes = [(USED, used >> 10), (FILE_SIZE, bytes as usize >> 10)];
            self.record(&pod.name, &[&sizes[..], &[(FILES, files.len())]].concat());
        }
        let now = (platform.store.requests(), Instant::now());
        let (before, since) = std::mem::replace(&mut self.requests, now);
        let rate = (now.0 - before) * 60 / since.elapsed().as_secs().max(1) as usize;
        self.record("the store", &[(REQUESTS, rate)]);
        Ok(())
    }

    /// Prints the medians of each third.
    pub(crate) fn check(&self) -> Verdict {
        let (cycles, mut growing) = (self.samples.values().next().map_or(0, Vec::len), Vec::new());
        Check::Growth.require(cycles >= SAMPLES_MIN, || {
            format!("{cycles} samples are too few to judge: raise --minutes")
        })?;
        for ((owner, figure), samples) in &self.samples {
            let [first, second, last] = thirds(samples);
            let line = format!("{owner} has {first}, {second} and {last} {}", figure.0);
            println!("level: {line}");
            growing.extend((!figure.levels_off(samples)).then_some(line));
        }
        Check::Growth.require(growing.is_empty(), || growing.join("; "))
    }

    fn record(&mut self, owner: &str, figures: &[(Figure, usize)]) {
        let texts: Vec<_> = figures.iter().map(|(it, value)| format!("{value} {}", it.0)).collect();
        log(format!("sample: {owner} has {}", texts.join(", ")));
        for (figure, value) in figures {
            self.samples.entry((owner.to_owned(), *figure)).or_default().push(*value);
        }
    }
}

#[derive(Clone)]
struct Process {
    name: String,
    pid: u32,
    /// The lowest resident memory since the last sample. A leak raises it, whereas a single reading
    /// mostly tells how full the agents' stream buffers are.
    lowest_kib: Arc<AtomicUsize>,
}

impl Process {
    fn watch(name: &str, pid: u32) -> Self {
        let lowest_kib = Arc::new(AtomicUsize::new(usize::MAX));
        let watched = Arc::downgrade(&lowest_kib);
        std::thread::spawn(move || {
            while let Some(lowest_kib) = watched.upgrade() {
                lowest_kib.fetch_min(resident_kib(pid), Relaxed);
                std::thread::sleep(RESIDENT_INTERVAL);
            }
        });
        Self { name: name.to_owned(), pid, lowest_kib }
    }

    fn sample(&self) -> Verdict<[(Figure, usize); 3]> {
        let Self { name, pid, lowest_kib } = self;
        let resident = lowest_kib.swap(usize::MAX, Relaxed).min(resident_kib(*pid));
        Check::Growth.require(resident > 0, || format!("{name} has ended, which hides a leak"))?;
        let threads = lasting_threads(*pid);
        Ok([(RESIDENT, resident), (THREADS, threads), (DESCRIPTORS, descriptors(*pid))])
    }
}

/// 0 if the process has ended.
fn resident_kib(pid: u32) -> usize {
    process_status(pid)("RssAnon")
}

/// The pools of search have a fixed limit, and their size follows the last burst of queries.
fn lasting_threads(pid: u32) -> usize {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let names = threads.flat_map(|thread| fs::read_to_string(thread.path().join("comm")));
    names.filter(|name| !name.starts_with("search")).count()
}

impl Figure {
    fn levels_off(self, samples: &[usize]) -> bool {
        let (Self(_, amount, percent), [_, second, last]) = (self, thirds(samples));
        last <= second + amount + second * percent / 100
    }
}

/// The median of each third.
fn thirds(samples: &[usize]) -> [usize; 3] {
    [0, 1, 2].map(|third| {
        let mut part = samples[samples.len() * third / 3..samples.len() * (third + 1) / 3].to_vec();
        part.sort_unstable();
        part[part.len() / 2]
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_leak_is_found_and_a_warm_up_or_an_outlier_is_none() {
        let series = |at: fn(usize) -> usize| (0..30).map(at).collect::<Vec<_>>();
        assert!(!DESCRIPTORS.levels_off(&series(|cycle| 20 + cycle / 2)));
        assert!(!RESIDENT.levels_off(&series(|cycle| 20_000 + 300 * cycle)));
        assert!(RESIDENT.levels_off(&series(|cycle| 20_000 + 3000 * cycle.min(10))));
        assert!(DESCRIPTORS.levels_off(&series(|cycle| if cycle % 4 == 0 { 90 } else { 20 })));
    }
}
