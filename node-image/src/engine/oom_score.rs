//! `oom-score-adj`: sets the process's priority for the kernel's OOM killer.
//!
//! The three values are for a primary, a replica and a forked child; the node never forks. The
//! original score is restored when the directive is turned off.

use crate::config::{Config, Name};
use crate::engine::core::Core;

const FILE: &str = "/proc/self/oom_score_adj";

/// The kernel's bound in both directions.
const MAX: i32 = 1000;

/// The saved original OOM score.
#[derive(Debug, Default)]
pub(crate) struct OomScore {
    /// The score before we changed it; none while we have not.
    base: Option<i32>,
}

/// Sets the score that the configuration and the role ask for.
pub(crate) fn apply(core: &mut Core, config: &Config) -> std::io::Result<()> {
    let requested = config.text(Name::OomScoreAdj);
    let base = core.oom_score.base;
    if requested == "no" {
        if let Some(base) = base {
            write(base)?;
            core.oom_score.base = None;
        }
        return Ok(());
    }
    let base = match base {
        Some(base) => base,
        None => read()?,
    };
    let index = usize::from(core.replication.is_replica());
    let values = config.text(Name::OomScoreAdjValues);
    let value = values.split_whitespace().nth(index).and_then(|token| token.parse::<i32>().ok());
    let value = value.unwrap_or(0);
    let score = if requested == "absolute" { value } else { base + value };
    write(score.clamp(-MAX, MAX))?;
    core.oom_score.base = Some(base);
    Ok(())
}

/// Updates the score after a role change.
pub(crate) fn follow_role(core: &mut Core) {
    let config = std::sync::Arc::clone(&core.config);
    if let Err(error) = apply(core, &config) {
        tracing::warn!("failed to set {FILE}: {error}");
    }
}

fn read() -> std::io::Result<i32> {
    let text = std::fs::read_to_string(FILE)?;
    text.trim().parse().map_err(std::io::Error::other)
}

fn write(score: i32) -> std::io::Result<()> {
    std::fs::write(FILE, format!("{score}\n"))
}
