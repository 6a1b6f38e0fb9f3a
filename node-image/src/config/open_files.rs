//! Raises the limit on open files to fit `maxclients`.
//!
//! The inherited limit is often 1024. If it cannot be raised far enough at startup, `maxclients` is
//! lowered and a warning is logged, so that accepting does not fail later.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::config::{Config, Name, table};

/// Descriptors reserved for other uses than clients: bus links, data files, logs and threads.
const RESERVED: u64 = 128;
/// Requested in addition, for a cluster of 500 shards with three replicas each.
const BUS_LINKS: u64 = 4096;

/// The limit of this process.
fn current() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Raises the limit to fit `clients`, as far as the system allows. Returns how many fit.
pub(crate) fn make_room_for(clients: u64) -> u64 {
    let wanted = clients.saturating_add(RESERVED + BUS_LINKS);
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let reachable = maximum.map_or(wanted, |maximum| maximum.min(wanted));
    // A privileged process may also raise the hard limit.
    for (soft, hard) in [(wanted, maximum.map(|hard| hard.max(wanted))), (reachable, maximum)] {
        if self::current() >= wanted {
            break;
        }
        if soft <= current.unwrap_or(u64::MAX) {
            continue;
        }
        if let Err(error) =
            setrlimit(Resource::Nofile, Rlimit { current: Some(soft), maximum: hard })
        {
            tracing::debug!("failed to raise the limit of open files to {soft}: {error}");
        }
    }
    self::current().saturating_sub(RESERVED)
}

/// The descriptors that neither so many clients nor the node itself need.
pub(crate) fn spare(clients: usize) -> usize {
    usize::try_from(current().saturating_sub(RESERVED + clients as u64)).unwrap_or(usize::MAX)
}

/// At startup, lowers `maxclients` to what the system allows, if necessary.
pub(crate) fn fit(config: &mut Config) -> Result<(), String> {
    let wanted = config.size(Name::Maxclients) as u64;
    let fitting = make_room_for(wanted);
    if fitting >= wanted {
        return Ok(());
    }
    let files = current();
    if fitting == 0 {
        return Err(format!(
            "Your current 'ulimit -n' of {files} is not enough for the server to start. Please \
             increase your open file limit to at least {}. Exiting.",
            wanted + RESERVED
        ));
    }
    tracing::warn!(
        "You requested maxclients of {wanted} requiring at least {} max file descriptors.",
        wanted + RESERVED
    );
    tracing::warn!(
        "Current maximum open files is {files}. maxclients has been reduced to {fitting} to \
         compensate for low ulimit. If you need higher maxclients increase 'ulimit -n'."
    );
    match table::find("maxclients") {
        Some(directive) => config.set(directive, &[&fitting.to_string()]),
        None => Ok(()),
    }
}
