//! The agent of `spec.bootstrap`. It loads until that succeeds, and then opens the cluster.
//!
//! It opens only once the operator has recorded the success, so no later process loads again.

use std::time::{Duration, Instant};

use holdfast_wire::backup_agent::{Instructions, Job, Progress};

use super::{Agent, importer};
use crate::error::{Reason, Result, lock};
use crate::meter::now_ms;
use crate::restore;
use crate::store::Bucket;
use crate::target::{self, Target};

/// The longest delay between attempts that have moved data. Others cost little.
const RETRY_MAX: Duration = Duration::from_secs(300);
const CHEAP_RETRY_MAX: Duration = Duration::from_secs(10);

pub(super) fn run(agent: &Agent, job: &Job) {
    agent.wait(Duration::MAX, |given| (given.load || given.open).then_some(()));
    load(agent, job);
    while let Some(keys) = agent.wait(Duration::MAX, |given| given.open.then_some(given.keys))
        && let Err(error) = target::open(&agent.nodes, keys)
    {
        if matches!(error.reason, Reason::ContentMismatch | Reason::TargetTooSmall) {
            agent.load.finish(Err(error));
            lock(&agent.state).lag = None;
            agent.wait(Duration::MAX, |given| given.load.then_some(()));
            load(agent, job);
        } else {
            agent.note::<()>("open", Err(error));
            std::thread::sleep(Duration::from_millis(200));
        }
    }
    tracing::info!("The cluster is open to clients.");
    lock(&agent.state).is_open = true;
}

fn load(agent: &Agent, job: &Job) {
    let requests = |given: &Instructions| (given.cutover.clone(), given.recopy.clone());
    let (mut delay, mut seen) = (Duration::ZERO, (None, None));
    loop {
        // A new request of the user ends the delay.
        agent.wait(delay, |given| (given.open || requests(given) != seen).then_some(()));
        let (given, started) = (lock(&agent.state).instructions.clone(), Instant::now());
        if given.open {
            break;
        }
        seen = requests(&given);
        let loaded = Target::connect(&agent.nodes).and_then(|mut target| {
            let summary = match job {
                Job::Import(job) => importer::attempt(agent, job, &mut target)?,
                _ => Some(attempt(agent, job, &mut target)?),
            };
            summary.map(|summary| Ok((target.with_notices(&summary), target.keys()?))).transpose()
        });
        let error = match loaded {
            Ok(Some((summary, keys))) => {
                lock(&agent.state).loaded_keys = keys;
                agent.load.finish(Ok(summary));
                break;
            }
            Ok(None) => {
                (lock(&agent.state).lag, delay) = (None, Duration::ZERO);
                agent.load.update(|now| *now = Progress::default());
                continue;
            }
            Err(error) => error,
        };
        // Leave nothing half done, unless this may be the last copy of a source that is gone.
        if !matches!(job, Job::Import(_)) {
            let _ = Target::connect(&agent.nodes).and_then(|mut target| target.clear());
        }
        let is_cheap = agent.load.read().bytes == 0 && started.elapsed() < CHEAP_RETRY_MAX;
        let has_followed = lock(&agent.state).lag.take().is_some() && error.reason.is_transient();
        if has_followed || matches!(job, Job::Import(_)) && started.elapsed() > 2 * RETRY_MAX {
            delay = Duration::ZERO;
        }
        delay = (delay * 2)
            .clamp(Duration::from_secs(1), if is_cheap { CHEAP_RETRY_MAX } else { RETRY_MAX });
        tracing::warn!("Failed to load the data; trying again in {delay:?}: {error}.");
        agent.load.update(|now| (now.failure, now.done, now.bytes) = (Some((&error).into()), 0, 0));
    }
}

fn attempt(agent: &Agent, job: &Job, target: &mut Target) -> Result<String> {
    target.clear()?;
    let meter = &agent.load;
    let (keys, origin) = match job {
        Job::Recovery(job) => {
            let store = restore::find_cluster(job, now_ms())?;
            let selection = restore::select(&store, job.backup.as_deref(), job.target_ms)?;
            selection.check_archived(now_ms())?;
            (restore::restore(&store, &selection, target, meter, now_ms())?, selection.to_string())
        }
        Job::Files(location, paths) => {
            let keys =
                restore::read_files(&Bucket::new(location)?, paths, target, meter, now_ms())?;
            (keys, "the RDB files".to_owned())
        }
        _ => return Reason::InvalidSettings.fail("this job loads nothing"),
    };
    meter.update(|progress| "waiting for the replicas".clone_into(&mut progress.step));
    match target.finish()? {
        held if held == keys => Ok(format!("loaded {keys} keys from {origin}")),
        held => Reason::ContentMismatch.fail(format!(
            "read {keys} keys from {origin}, but the cluster has {held}; no key may occur twice"
        )),
    }
}
