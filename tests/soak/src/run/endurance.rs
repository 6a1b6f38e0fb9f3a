//! An endurance run: cycles of episodes under a churn of connections, and what is left after each.
//!
//! A restart would hide a leak, so one process of each kind is spared the faults that end it. A
//! growing log would look like one, so each cycle has new workloads, and deletes their keys.

use std::time::{Duration, Instant};

use super::{Run, workloads};
use crate::checks::levels::Levels;
use crate::checks::standby::Standby;
use crate::checks::state::State;
use crate::checks::{Verdict, content, eventually, resources, restore, users};
use crate::cluster::Cluster;
use crate::plan::{Episode, Plan};
use crate::random::Random;
use crate::{Counts, churn, log, now_ms};

pub(super) fn run(
    cluster: &Cluster<'_>,
    standby: &Standby<'_>,
    plan: &Plan,
    duration: Duration,
) -> Verdict<Counts> {
    Run::new(cluster, Some(standby), &[]).begin(plan)?;
    churn::prepare(cluster)?;
    let (mut levels, began) = (Levels::watch(cluster, &standby.cluster), Instant::now());
    let (mut state, random) = (State::default(), &mut Random::new(plan.seed));
    let (mut spec, mut counts, mut rotations) = (plan.spec.clone(), Counts::new(), 0);
    for cycle in 0.. {
        log(format!("cycle {cycle}"));
        let (workloads, began_ms) = (workloads(plan, cycle), now_ms());
        let mut run = Run { counts, ..Run::new(cluster, Some(standby), &workloads) };
        run.fill()?;
        run.check_at_rest(&spec)?;
        state.change(cluster, random)?;
        for episode in Episode::cycle(cycle, random, &spec, !cluster.platform.is_local()) {
            let losses = run.losses_found();
            rotations += 1;
            users::rotate(cluster, rotations);
            let connections = churn::beside(cluster, || run.episode(&episode))?;
            run.count("connections that were opened and abandoned", connections);
            run.check_after(&episode, losses, &mut state, rotations)?;
            spec = episode.last_spec().clone();
        }
        standby.check_log()?;
        run.count("cycles", 1);
        run.count_writes();
        let is_last = began.elapsed() >= duration;
        if is_last {
            eventually(|| resources::check_quiet(cluster))?;
            // Retention has run by now, and must have left what the last cycle needs.
            let target = restore::choose_time(cluster, began_ms..now_ms(), random)?;
            restore::check(cluster.platform, "restored-a", &target, (&workloads, &[]), random)?;
            run.count("restores", 1);
        }
        counts = run.counts;
        if is_last {
            break;
        }
        content::delete_all_but_constants(cluster)?;
        resources::check_kills(cluster)?;
        cluster.platform.expire_events();
        levels.sample()?;
    }
    levels.check().map(|()| counts)
}
