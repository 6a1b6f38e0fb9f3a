//! CPU affinity of threads: `server_cpulist` and related directives.
//!
//! A thread inherits the affinity of its parent, so the command thread sets its own only after the
//! startup threads are running. Threads that it starts later, such as snapshot encoders, share its
//! CPUs unless they have their own list, like the child processes of Redis.

use rustix::thread::{CpuSet, sched_setaffinity};

use crate::config::{Config, Name, kinds};

const _: () = assert!(kinds::CPUS_MAX <= CpuSet::MAX_CPU);

/// Pins this thread to the CPUs that a directive lists. An empty list changes nothing. CPUs that
/// the host lacks cause only a warning.
pub(crate) fn bind(config: &Config, directive: Name) {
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
