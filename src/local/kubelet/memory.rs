//! The memory limit of a container, without a cgroup.
//!
//! The process reads its limit from a file in the format of `memory.max`. The kubelet samples the
//! process's anonymous memory, and learns of a peak between two samples from the kernel's
//! high-water mark. The page cache and socket buffers do not count.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use holdfast_api_store::object::{self, rfc3339};
use holdfast_api_store::patch::Patch;
use holdfast_api_store::{Context, Target, TypeId};
use serde_json::{Value, json};

use super::{KUBELET, Kubelet, NODE, Settings, render};
use crate::api::quantity;

const SAMPLE_PERIOD: Duration = Duration::from_millis(100);

/// The file from which the pod's process reads its limit.
pub(super) fn limit_file(settings: &Settings, pod: &Value) -> PathBuf {
    render::pod_folder(settings, pod).join("memory.max")
}

/// The content of that file.
pub(super) fn limit_text(pod: &Value) -> String {
    limit_bytes(pod).map_or("max\n".to_owned(), |bytes| format!("{bytes}\n"))
}

/// Returns once the process has exceeded the limit that its pod has at that time, with the figures.
pub(super) async fn exceeded(kubelet: &Kubelet, pod: &Value, pid: u32) -> String {
    let (mut usage, mut limit) = (Usage::of(pid), limit_bytes(pod));
    loop {
        tokio::time::sleep(SAMPLE_PERIOD).await;
        let next = kubelet.current(pod).map_or(limit, |pod| limit_bytes(&pod));
        if std::mem::replace(&mut limit, next) != next {
            usage.forget_peak();
        }
        if let Some(limit) = limit
            && let peak = usage.peak_bytes()
            && peak > limit
        {
            return format!("it used {peak} bytes of memory, and its limit is {limit}");
        }
    }
}

/// Records a kill in an event of the Node, which outlasts the pod. The reason is the one that
/// node-problem-detector gives.
pub(super) fn record_kill(kubelet: &Kubelet, pod: &Value, restarts: i64, figures: &str) {
    let message = format!("killed the process of pod {}: {figures}", object::name(pod));
    tracing::warn!("The embedded kubelet {message}.");
    let name = format!("{NODE}.{}.{restarts}", object::uid(pod));
    let target = Target::new(&TypeId::new("", "events"), "default", &name);
    let written = kubelet.api.write(|store, now| {
        let config = json!({
            "metadata": {"name": name}, "involvedObject": {"kind": "Node", "name": NODE},
            "type": "Warning", "reason": "OOMKilling", "message": message, "count": 1,
            "source": {"component": KUBELET},
            "firstTimestamp": rfc3339(now), "lastTimestamp": rfc3339(now),
        });
        store.patch(&target, &Patch::Apply { config, force: true }, &Context::new(now, KUBELET))
    });
    if let Err(e) = written {
        tracing::warn!(error = %e, "Failed to record an OOM kill.");
    }
}

fn limit_bytes(pod: &Value) -> Option<u64> {
    let limit = &pod["spec"]["containers"][0]["resources"]["limits"]["memory"];
    limit.as_str().map_or(limit.as_u64(), quantity::bytes).filter(|bytes| *bytes > 0)
}

/// The samples of one process.
struct Usage {
    pid: u32,
    /// The high-water mark of the last sample.
    mark_bytes: u64,
    /// The most pages of files so far. The mark includes them, even after they were dropped.
    file_bytes: u64,
}

impl Usage {
    fn of(pid: u32) -> Self {
        Self { pid, mark_bytes: 0, file_bytes: 0 }
    }

    /// The most anonymous memory since the last sample. 0 for a process that has ended.
    fn peak_bytes(&mut self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid)).unwrap_or_default();
        let bytes = |name: &str| {
            let value = status.lines().find_map(|line| line.strip_prefix(name));
            let kib = value.and_then(|value| value.split_whitespace().next()?.parse::<u64>().ok());
            kib.unwrap_or(0) << 10
        };
        self.file_bytes = self.file_bytes.max(bytes("RssFile:") + bytes("RssShmem:"));
        let mark_bytes = bytes("VmHWM:");
        let has_risen = mark_bytes > std::mem::replace(&mut self.mark_bytes, mark_bytes);
        let between = if has_risen { mark_bytes.saturating_sub(self.file_bytes) } else { 0 };
        between.max(bytes("RssAnon:"))
    }

    /// A peak under the former limit must neither count against the new one, nor hide later peaks.
    fn forget_peak(&mut self) {
        // This resets the mark. If the kernel refuses, only higher peaks are seen between samples.
        let _ = fs::write(format!("/proc/{}/clear_refs", self.pid), "5");
        self.peak_bytes();
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_peak_between_two_samples_counts_once_even_below_a_forgotten_one() {
        let mut shell = Command::new("sh");
        let mut shell = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (mut input, output) = (shell.stdin.take().unwrap(), shell.stdout.take().unwrap());
        let (mut lines, mut usage) = (BufReader::new(output).lines(), Usage::of(shell.id()));
        let mut use_briefly = |mib: u64| {
            writeln!(input, "x=$(printf %{}s ''); unset x; echo", mib << 20).unwrap();
            lines.next().unwrap().unwrap();
        };
        use_briefly(16);
        usage.forget_peak();
        let at_rest = usage.peak_bytes();
        use_briefly(4);
        assert!((at_rest + (3 << 20)..16 << 20).contains(&usage.peak_bytes()), "{at_rest}");
        drop(input);
        shell.wait().unwrap();
        assert_eq!(usage.peak_bytes(), 0);
    }
}
