//! `kubectl holdfast check-platform`: tests a Kubernetes cluster with a scratch RedisCluster.

mod checks;
mod network_policy;
mod objects;
mod scratch;

use std::time::{Duration, Instant};

use clap::Args;
use futures::FutureExt;
use futures::future::{LocalBoxFuture, select_all};
use serde::Serialize;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::table::{Tone, cell, plain, table};
use super::{PluginError, Session};
use objects::{Created, Overrides, PodSize};
use scratch::Scratch;

type Check = fn(&Scratch) -> LocalBoxFuture<'_, Finding>;

/// An error is a failed check.
type Finding = Result<(Outcome, String), PluginError>;

/// The first writes the keys that the others must find.
const CHECKS: [(&str, Check); 6] = [
    ("Formation", |it| checks::formation(it).boxed_local()),
    ("NetworkPolicy", |it| network_policy::check(it).boxed_local()),
    ("Failover", |it| checks::failover(it).boxed_local()),
    ("Volume", |it| checks::volume(it).boxed_local()),
    ("Memory limit", |it| checks::memory_limit(it).boxed_local()),
    ("Resize", |it| checks::resize(it).boxed_local()),
];

const CREATION_TIMEOUT: Duration = Duration::from_secs(40);

#[derive(Args)]
pub(super) struct CheckPlatform {
    /// StorageClass to test. Defaults to the default StorageClass.
    #[arg(long, value_name = "CLASS")]
    storage_class: Option<String>,
    /// Size of each of the six volumes.
    #[arg(long, value_name = "SIZE", default_value = "1Gi")]
    storage_size: String,
    #[command(flatten)]
    size: PodSize,
    /// The fields `image`, `scheduling` and `podTemplate` of the cluster's spec, as a JSON object.
    #[arg(long, value_name = "JSON", value_parser = Overrides::parse)]
    overrides: Option<Overrides>,
    /// Keep the cluster and its namespace afterwards, for inspection.
    #[arg(long)]
    keep: bool,
    /// Seconds that each check may take. The cleanup gets at least 240.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..))]
    timeout: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
enum Outcome {
    Passed,
    /// Holdfast works, but the platform lacks a feature.
    Warning,
    Failed,
    Skipped,
}

#[derive(Serialize)]
struct Row {
    check: &'static str,
    result: Outcome,
    seconds: u64,
    detail: String,
}

impl CheckPlatform {
    /// With `has_namespace`, the cluster is created in that of the session.
    pub(super) async fn run(
        &self,
        session: &Session,
        has_namespace: bool,
    ) -> Result<(), PluginError> {
        // Before anything is created, so that no signal can prevent its removal.
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        let signals: Result<Vec<_>, _> = kinds.into_iter().map(signal).collect();
        let signals = signals.map_err(|e| failure(format!("failed to handle signals: {e}")))?;
        let scratch = &Scratch::new(session, has_namespace, self.size)?;
        let creation = Box::pin(Created::new(scratch, objects::cluster(&scratch.name, self)?));
        let created = tokio::time::timeout(CREATION_TIMEOUT, creation).await;
        let created = created.unwrap_or_else(|_| Err(failure("the API server did not answer")));
        // Only the answer may have been lost.
        let created = created.inspect_err(|_| scratch.print_removal())?;
        let timeout = Duration::from_secs(self.timeout.into());
        let mut run = Run { scratch, signals, rows: Vec::new(), is_stopped: false };
        for (name, check) in CHECKS {
            if run.is_stopped {
                run.add(name, timeout, async { Ok((Outcome::Skipped, String::new())) }).await;
            } else if run.add(name, timeout, check(scratch)).await == Outcome::Failed {
                run.is_stopped = run.is_stopped || run.rows.len() == 1 || !scratch.is_ready().await;
            }
        }
        let removal = async {
            if self.keep {
                Ok((Outcome::Skipped, String::new()))
            } else {
                Box::pin(created.remove(scratch)).await
            }
        };
        let removed = run.add("Cleanup", timeout.max(objects::REMOVAL_TIMEOUT_MIN), removal).await;
        scratch.end_progress();
        session.print(&run.rows, || render(&run.rows, session.colours));
        if matches!(removed, Outcome::Skipped | Outcome::Failed) {
            scratch.print_removal();
        }
        let failed = run.rows.iter().filter(|row| row.result == Outcome::Failed);
        match failed.map(|row| row.check).collect::<Vec<_>>().as_slice() {
            [] => Ok(()),
            names => Err(failure(format!("these checks failed: {}", names.join(", ")))),
        }
    }
}

struct Run<'a> {
    scratch: &'a Scratch,
    signals: Vec<Signal>,
    rows: Vec<Row>,
    /// The remaining checks are skipped.
    is_stopped: bool,
}

impl Run<'_> {
    async fn add(
        &mut self,
        check: &'static str,
        timeout: Duration,
        work: impl Future<Output = Finding>,
    ) -> Outcome {
        let began = Instant::now();
        self.scratch.begin(check);
        let finding = tokio::select! {
            // Ctrl-C also ends kubectl, which must not look like a failure of the platform.
            biased;
            () = tokio::time::sleep(timeout) => {
                Err(failure(format!("timed out while {}", self.scratch.activity())))
            }
            _ = select_all(self.signals.iter_mut().map(|it| it.recv().boxed())) => {
                self.is_stopped = true;
                Err(failure("interrupted"))
            }
            finding = work => finding,
        };
        let (result, detail) = finding.unwrap_or_else(|e| (Outcome::Failed, e.to_string()));
        self.rows.push(Row { check, result, seconds: began.elapsed().as_secs(), detail });
        result
    }
}

fn failure(why: impl Into<String>) -> PluginError {
    PluginError::Refused(why.into())
}

fn render(rows: &[Row], colours: bool) -> String {
    let cells = |row: &Row| {
        let tone = match row.result {
            Outcome::Passed => Tone::Good,
            Outcome::Warning => Tone::Busy,
            Outcome::Failed => Tone::Bad,
            Outcome::Skipped => Tone::Faint,
        };
        let (result, time) = (format!("{:?}", row.result), format!("{} s", row.seconds));
        vec![plain(row.check), cell(result, tone), plain(time), plain(&row.detail)]
    };
    let rows: Vec<_> = rows.iter().map(cells).collect();
    table(&["CHECK", "RESULT", "TIME", "DETAIL"], &rows, colours)
}
