//! CPU affinity of threads: `server_cpulist` and related directives.
//!
//! A thread inherits the affinity of its parent, so the command thread sets its own only after the
//! startup threads are running. Threads that it starts later, such as snapshot encoders, share its
//! CPUs unless they have their own list, like the child processes of Redis.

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
