//! `kubectl holdfast logs`: merges the logs of all nodes and gateways into one readable stream.
//!
//! Nodes log one JSON line per event. Without `--follow`, the lines are sorted by time. With it,
//! they are printed as they arrive.

use std::io::{self, Write};

use clap::Args;
use futures::{AsyncBufReadExt, TryStreamExt};
use k8s_openapi::api::core::v1::Pod;
use kube::api::LogParams;
use kube::{Api, ResourceExt};
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::table::{Tone, paint};
use super::{Output, PluginError, Session, api_error};
use crate::resources::{GATEWAY, is_gateway_pod};

/// Which log lines to show.
#[derive(Args, Clone)]
pub(super) struct LogOptions {
    /// Keep streaming new log lines.
    #[arg(short, long)]
    follow: bool,
    /// Number of recent lines to show from each node.
    #[arg(long, default_value_t = 50)]
    tail: i64,
    /// Show only this pod's log.
    #[arg(long)]
    pod: Option<String>,
    /// Show the logs of the previous containers.
    #[arg(short, long, conflicts_with = "follow")]
    previous: bool,
}

/// One line of one pod.
struct Line {
    pod: String,
    text: String,
}

impl Line {
    fn json(&self) -> Option<Value> {
        serde_json::from_str(&self.text).ok()
    }

    fn time(&self) -> String {
        let json = self.json().unwrap_or_default();
        json.get("timestamp").and_then(Value::as_str).unwrap_or_default().to_owned()
    }

    /// `12:00:01.123 cache-0-0 INFO Ready to accept connections.` Non-JSON lines are not parsed.
    fn render(&self, colours: bool) -> String {
        let Some(json) = self.json() else { return format!("{} {}", self.pod, self.text) };
        let text = |name: &str| json.get(name).and_then(Value::as_str).unwrap_or_default();
        let time = text("timestamp").split('T').next_back().unwrap_or_default();
        let time = time.get(..12).unwrap_or(time);
        let level = text("level");
        let tone = match level {
            "ERROR" | "WARN" => Tone::Bad,
            _ => Tone::Plain,
        };
        let mut args = Vec::new();
        for (name, value) in json.get("fields").and_then(Value::as_object).into_iter().flatten() {
            let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            if name == "message" {
                args.insert(0, value);
            } else {
                args.push(format!("{name}={value}"));
            }
        }
        let said = paint(&format!("{level:5} {}", args.join(" ")), tone, colours);
        format!("{time} {} {said}", self.pod)
    }
}

/// Prints the logs of the cluster's pods.
pub(super) async fn show(
    session: &Session,
    name: &str,
    options: &LogOptions,
) -> Result<(), PluginError> {
    session.cluster(name).await?;
    let pods: Api<Pod> = Api::namespaced(session.client.clone(), &session.namespace);
    let mut chosen = session.pods(name).await?;
    chosen.retain(|pod| options.pod.as_ref().is_none_or(|desired| *desired == pod.name_any()));
    if chosen.is_empty() {
        let which = options.pod.as_deref().unwrap_or("yet");
        return Err(PluginError::Refused(format!("{name} has no pod {which}")));
    }
    let (sender, mut lines) = mpsc::channel(1024);
    let mut readers = JoinSet::new();
    for pod in chosen {
        readers.spawn(read(pods.clone(), pod, options.clone(), sender.clone()));
    }
    drop(sender);
    let print = |line: &Line| match session.output {
        Output::Table => writeln!(io::stdout(), "{}", line.render(session.colours)),
        Output::Json => writeln!(io::stdout(), "{}", line.text),
    };
    let mut kept = Vec::new();
    while let Some(line) = lines.recv().await {
        if !options.follow {
            kept.push(line);
        } else if print(&line).is_err() {
            return Ok(());
        }
    }
    kept.sort_by_cached_key(Line::time);
    // A closed pipe means that the reader has seen enough.
    if kept.iter().try_for_each(print).is_err() {
        return Ok(());
    }
    while let Some(ended) = readers.join_next().await {
        ended.map_err(|e| PluginError::Refused(e.to_string()))??;
    }
    Ok(())
}

async fn read(
    pods: Api<Pod>,
    pod: Pod,
    options: LogOptions,
    sender: mpsc::Sender<Line>,
) -> Result<(), PluginError> {
    let container = if is_gateway_pod(&pod) { GATEWAY } else { "node" };
    let pod = pod.name_any();
    let which = LogParams {
        container: Some(container.to_owned()),
        follow: options.follow,
        previous: options.previous,
        tail_lines: Some(options.tail),
        ..LogParams::default()
    };
    let stream = pods.log_stream(&pod, &which).await;
    let stream = stream.map_err(api_error(format!("read the log of {pod}")))?;
    let mut lines = stream.lines();
    loop {
        let next = lines.try_next().await;
        let next = next
            .map_err(|e| PluginError::Refused(format!("failed to read the log of {pod}: {e}")))?;
        let Some(text) = next else { return Ok(()) };
        // The receiver is gone.
        if sender.send(Line { pod: pod.clone(), text }).await.is_err() {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_described_in_prose() {
        let line = |text: &str| Line { pod: "cache-0-0".into(), text: text.into() };
        let event = r#"{"timestamp":"2026-12-19T12:00:01.123456Z","level":"INFO",
            "fields":{"message":"Ready.","port":6379},"target":"x"}"#;
        assert_eq!(line(event).render(false), "12:00:01.123 cache-0-0 INFO  Ready. port=6379");
        assert_eq!(line("plain words").render(false), "cache-0-0 plain words");
    }
}
