//! Which processors threads may use: `server_cpulist` and its kin.
//!
//! A thread inherits the processors of the one that starts it. So the core takes its own when the
//! threads of a start run already, and what it starts later, snapshots above all, shares them
//! unless it has a list of its own, as with Redis' children.
//! Not known here: what the threads do.

use rustix::thread::{CpuSet, sched_setaffinity};

use crate::config::{Config, Name, kinds};

/// Binds this thread to the processors of a directive; an empty one changes nothing. A list that
/// the machine has not is no reason not to serve.
pub fn bind(config: &Config, directive: Name) {
    let list = config.text(directive);
    if list.is_empty() {
        return;
    }
    let mut processors = CpuSet::new();
    for number in kinds::processor_numbers(list).unwrap_or_default() {
        processors.set(number);
    }
    if let Err(error) = sched_setaffinity(None, &processors) {
        tracing::warn!("Failed to pin a thread to CPUs {list}: {error}.");
    }
}

/// Who asks for threads that share the work would wait for a speed that does not come.
pub fn warn_of_threads(config: &Config) {
    let threads = config.int(Name::IoThreads);
    if threads > 1 {
        tracing::warn!(
            "io-threads {threads} has no effect: one thread handles all commands and their I/O. \
             Add shards to use more CPUs."
        );
    }
}
