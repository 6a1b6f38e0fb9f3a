//! The agent of `spec.bootstrap`. It loads until that succeeds, and then opens the cluster.
//!
//! It opens only once the operator has recorded the success, so no later process loads again.

use std::time::{Duration, Instant};

use holdfast_wire::backup_agent::{ImportJob, Job};

use super::Agent;
use crate::error::{Reason, Result, lock};
use crate::import::Import;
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
    let may_open = |timeout| agent.wait(timeout, |given| given.open.then_some(())).is_some();
    let mut delay = Duration::ZERO;
    while !may_open(delay) {
        let started = Instant::now();
        let loaded = Target::connect(&agent.nodes)
            .and_then(|mut target| Ok((attempt(agent, job, &mut target)?, target.keys()?)));
        let error = match loaded {
            Ok((summary, keys)) => {
                lock(&agent.state).loaded_keys = keys;
                agent.load.finish(Ok(summary));
                break;
            }
            Err(error) => error,
        };
        // Leave nothing half done, unless this may be the last copy of a source that is gone.
        if !matches!(job, Job::Import(_))
            || matches!(error.reason, Reason::TargetTooSmall | Reason::UnsupportedData)
        {
            let _ = Target::connect(&agent.nodes).and_then(|mut target| target.clear());
        }
        let is_cheap = agent.load.read().bytes == 0 && started.elapsed() < CHEAP_RETRY_MAX;
        if lock(&agent.state).lag.take().is_some() && started.elapsed() > RETRY_MAX {
            delay = Duration::ZERO;
        }
        delay = (delay * 2)
            .clamp(Duration::from_secs(1), if is_cheap { CHEAP_RETRY_MAX } else { RETRY_MAX });
        tracing::warn!("Failed to load the data; trying again in {delay:?}: {error}.");
        agent.load.update(|now| (now.failure, now.done, now.bytes) = (Some((&error).into()), 0, 0));
    }
}

fn attempt(agent: &Agent, job: &Job, target: &mut Target) -> Result<String> {
    if let Job::Import(job) = job {
        return import(agent, job, target);
    }
    target.clear()?;
    let meter = &agent.load;
    let (keys, origin) = match job {
        Job::Recovery(job) => {
            let store = restore::find_cluster(job)?;
            let selection = restore::select(&store, job.backup.as_deref(), job.target_ms)?;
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

fn import(agent: &Agent, job: &ImportJob, target: &mut Target) -> Result<String> {
    let (mut import, mut checked) = (Import::begin(job, target, &agent.load)?, Instant::now());
    loop {
        // This comes first, so that a request from before this attempt is refused, not delayed.
        let tried = lock(&agent.state).refused_cutover.clone().map(|(id, _)| id);
        let request = lock(&agent.state).instructions.cutover.clone();
        if let Some(request) = request.filter(|request| Some(&request.id) != tried.as_ref()) {
            let (why, result) = match import.cut_over(&request) {
                Ok(Ok(summary)) => return Ok(summary),
                Ok(Err(why)) => (why, Ok(())),
                Err(error) => (error.to_string(), Err(error)),
            };
            tracing::warn!("The cutover was refused: {why}.");
            lock(&agent.state).refused_cutover = Some((request.id, why));
            result?;
        }
        import.run_for(Duration::from_millis(20))?;
        if checked.elapsed() >= Duration::from_secs(1) {
            let lag = import.check()?;
            (lock(&agent.state).lag, checked) = (lag, Instant::now());
        }
    }
}
