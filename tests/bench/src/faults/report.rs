//! Summarizes episodes as a table and a histogram, and writes each of them as JSON.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use serde_json::{Value, json};

use crate::Failure;
use crate::episodes::{Episode, Fault};

/// Upper ends of the histogram's classes, in milliseconds.
const CLASSES_MS: [u64; 12] = [20, 50, 100, 200, 300, 500, 700, 1000, 1500, 5000, 15_000, 25_000];

/// All figures so far.
#[derive(Debug, Default)]
pub struct Report {
    rows: Vec<Value>,
    headed: bool,
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis() as u64
}

/// The smallest figure that this share of all do not exceed.
fn quantile(figures: &[u64], share: f64) -> Option<u64> {
    let mut sorted = figures.to_vec();
    sorted.sort_unstable();
    let rank = (sorted.len() as f64 * share).ceil() as usize;
    sorted.get(rank.max(1) - 1).copied()
}

fn shown(figure: Option<u64>) -> String {
    figure.map_or_else(|| "-".to_owned(), |figure| figure.to_string())
}

fn histogram(figures: &[u64]) -> String {
    let mut from = 0;
    let mut parts = Vec::new();
    for to in CLASSES_MS.into_iter().chain([u64::MAX]) {
        let count = figures.iter().filter(|ms| (from..to).contains(*ms)).count();
        if count > 0 {
            let end = if to == u64::MAX { "more".to_owned() } else { format!("<{to}") };
            parts.push(format!("{end}: {count}"));
        }
        from = to;
    }
    parts.join(", ")
}

impl Report {
    /// The episodes of one fault at one server.
    pub fn add(&mut self, name: &str, fault: Fault, episodes: &[Episode]) {
        let all = |of: fn(&Episode) -> u64| episodes.iter().map(of).collect::<Vec<u64>>();
        let some = |of: fn(&Episode) -> Option<u64>| episodes.iter().filter_map(of).collect();
        let silence = all(|episode| millis(episode.silence));
        let control = all(|episode| millis(episode.control));
        let noticed: Vec<u64> = some(|episode| episode.moments.noticed_ms);
        let elected: Vec<u64> = some(|episode| {
            episode.moments.won_ms?.checked_sub(episode.moments.noticed_ms.unwrap_or(0))
        });
        let sum = |of: fn(&Episode) -> u64| all(of).iter().sum::<u64>();
        let acknowledged = sum(|episode| episode.verdict.acknowledged as u64);
        let lost = sum(|episode| episode.verdict.lost as u64);
        let wrong = sum(|episode| episode.verdict.wrong as u64);
        let span = all(|episode| millis(episode.verdict.lost_span)).into_iter().max().unwrap_or(0);
        let epochs = all(|episode| episode.epochs).into_iter().max().unwrap_or(0);
        let mut errors: BTreeMap<&str, u64> = BTreeMap::new();
        for (kind, count) in episodes.iter().flat_map(|episode| &episode.errors) {
            *errors.entry(kind).or_default() += count;
        }
        self.head();
        println!(
            "{name:<10} {:<9} {:>4} {:>9} {:>7} {span:>8} {:>6} {:>6} {:>6} {:>8} {:>8} {:>8} {epochs:>6}",
            format!("{fault:?}").to_lowercase(),
            episodes.len(),
            acknowledged,
            lost,
            shown(quantile(&silence, 0.5)),
            shown(quantile(&silence, 0.99)),
            shown(silence.iter().max().copied()),
            shown(quantile(&control, 0.99)),
            shown(quantile(&noticed, 0.5)),
            shown(quantile(&elected, 0.5)),
        );
        println!("{:20} silences in ms: {}", "", histogram(&silence));
        if wrong > 0 {
            println!("{:20} WRONG: {wrong} ids stand twice or were refused", "");
        }
        if !errors.is_empty() {
            println!("{:20} refused otherwise than by MOVED: {errors:?}", "");
        }
        self.rows.push(json!({
            "server": name, "fault": format!("{fault:?}"), "acknowledged": acknowledged,
            "lost": lost, "lost_span_ms_max": span, "wrong": wrong, "errors": errors,
            "unknown": sum(|episode| episode.unknown), "epochs_max": epochs,
            "silence_ms": silence, "control_ms": control,
            "noticed_ms": noticed, "elected_ms": elected,
        }));
    }

    fn head(&mut self) {
        if !std::mem::replace(&mut self.headed, true) {
            println!(
                "{:<10} {:<9} {:>4} {:>9} {:>7} {:>8} {:>6} {:>6} {:>6} {:>8} {:>8} {:>8} {:>6}",
                "server",
                "fault",
                "runs",
                "acked",
                "lost",
                "lost ms",
                "p50 ms",
                "p99",
                "max",
                "control",
                "noticed",
                "elected",
                "epochs"
            );
        }
    }

    /// Writes everything down, with the figure of each episode. Ids that stand twice, or although
    /// they were refused, are a fault of any server.
    pub fn end(&self, path: Option<&Path>) -> Result<ExitCode, Failure> {
        if let Some(path) = path {
            std::fs::write(path, format!("{:#}", Value::Array(self.rows.clone())))?;
        }
        let is_wrong = self.rows.iter().any(|row| row["wrong"] != 0);
        Ok(if is_wrong { ExitCode::FAILURE } else { ExitCode::SUCCESS })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_is_one_of_the_figures_and_each_has_its_class() {
        let figures: Vec<u64> = (1..=100).rev().collect();
        assert_eq!(quantile(&figures, 0.5), Some(50));
        assert_eq!(quantile(&figures, 0.99), Some(99));
        assert_eq!(quantile(&[7], 0.01), Some(7));
        assert_eq!(quantile(&[], 0.5), None);
        assert_eq!(histogram(&[0, 19, 20, 30_000]), "<20: 2, <50: 1, more: 1");
    }
}
