//! The agent of `spec.standby`. It follows for as long as it runs, and takes no part in a demotion
//! or a promotion: a forced one must work without it.

mod sources;

use std::time::{Duration, Instant};

use holdfast_wire::backup_agent::StandbyJob;

use super::Agent;
use crate::error::{Error, Reason, Result, lock};
use crate::follower::{Follower, Source, Stepped};
use crate::import::Foreign;
use crate::meter::now_ms;
use crate::net::Sockets;
use crate::target::{Lacking, Target};

/// Writes of this long go into one batch.
const STEP_INTERVAL: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// An error that may come after much was copied is tried again more rarely.
const LASTING_RETRY_MAX: Duration = Duration::from_secs(30);
/// A failover or a slot migration causes errors for a moment. The lag shows those anyway.
const REPORTED_AFTER: Duration = Duration::from_secs(2);

struct Standby<'a> {
    agent: &'a Agent,
    job: &'a StandbyJob,
    sockets: &'a Sockets,
    follower: Follower,
    source: Option<Box<dyn Source<Target> + 'a>>,
    target: Option<Target>,
    lacking: Lacking,
    failing_since: Option<Instant>,
}

pub(super) fn run(agent: &Agent, job: &StandbyJob) {
    let (sockets, follower) = (&Sockets::default(), Follower::default());
    let mut standby = Standby {
        agent,
        job,
        sockets,
        follower,
        source: None,
        target: None,
        lacking: Lacking::new(),
        failing_since: None,
    };
    loop {
        let given = agent.wait(Duration::MAX, |given| given.load.then(|| given.recopy.clone()));
        let (consent, started) = (given.flatten(), Instant::now());
        let result = standby.step(consent.as_deref());
        let pause = standby.report(result).saturating_sub(started.elapsed());
        agent.wait(pause, |given| (given.recopy != consent).then_some(()));
    }
}

impl Standby<'_> {
    fn step(&mut self, consent: Option<&str>) -> Result<Stepped> {
        let mut target = match self.target.take() {
            Some(target) => target,
            None => Target::connect_standby(&self.agent.nodes)?,
        };
        let source = match self.source.take() {
            Some(source) => self.source.insert(source),
            None => {
                let mut source = sources::open(self.job, self.sockets)?;
                Foreign::pass_on(source.as_mut(), &mut target)?;
                self.source.insert(source)
            }
        };
        target.lacking = std::mem::take(&mut self.lacking);
        let stepped = self.follower.step(source.as_mut(), &mut target, consent, now_ms());
        self.lacking = std::mem::take(&mut target.lacking);
        let stepped = stepped?;
        // While nothing is written, no error would show that the nodes have changed.
        let is_idle =
            !stepped.is_busy && self.failing_since.is_some_and(|at| at.elapsed() > RETRY_MAX);
        self.target = (!is_idle).then_some(target);
        Ok(stepped)
    }

    /// Returns the time until the next step.
    fn report(&mut self, result: Result<Stepped>) -> Duration {
        lock(&self.agent.state).standby = Some(self.follower.state.clone());
        let (is_busy, retry_max, error) = match result {
            Ok(Stepped { is_busy, gaps, hold }) => {
                let step = match gaps.len() {
                    0 => format!("following {}", sources::name(self.job)),
                    count => format!("copying {count} slots from {}", sources::name(self.job)),
                };
                self.agent.load.update(|progress| progress.step = step);
                (is_busy, RETRY_MAX / 4, hold.map(|hold| hold.error))
            }
            Err(error) if error.reason.is_transient() => (false, RETRY_MAX, Some(error)),
            Err(error) => (false, LASTING_RETRY_MAX, Some(error)),
        };
        let since = error.is_some().then(|| self.failing_since.unwrap_or_else(Instant::now));
        let failing = since.map_or(Duration::ZERO, |at| at.elapsed());
        self.failing_since = since;
        let is_brief = |error: &Error| {
            (error.reason.is_transient() || error.reason == Reason::ContentMismatch)
                && failing < REPORTED_AFTER
        };
        match error.as_ref().filter(|error| is_brief(error)) {
            // Status never shows it, but each one costs a copy.
            Some(error) if error.reason == Reason::ContentMismatch => tracing::warn!("{error}."),
            Some(error) => tracing::debug!("{error}."),
            None => {}
        }
        let error = error.filter(|error| !is_brief(error));
        let failure = error.as_ref().map(Into::into);
        if failure != self.agent.load.read().failure {
            match error {
                Some(error) => tracing::warn!("Not following: {error}."),
                None => tracing::info!("Following again."),
            }
            self.agent.load.update(|progress| progress.failure = failure);
        }
        if is_busy { Duration::ZERO } else { (failing / 8).clamp(STEP_INTERVAL, retry_max) }
    }
}
