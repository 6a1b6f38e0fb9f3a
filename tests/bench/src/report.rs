//! Prints results as a table while they arrive, and as JSON at the end.
//!
//! A ratio above 1 favors Holdfast, except in the sweep, which divides Holdfast's cost by the
//! peer's.

use serde_json::{Value, json};

use crate::fixed_rate::Paced;
use crate::load::Run;
use crate::memory::Bytes;
use crate::sweep::{Costs, SIZES, Verdict};

/// All figures so far.
#[derive(Debug, Default)]
pub struct Report {
    rows: Vec<Value>,
    speed_headed: bool,
    memory_headed: bool,
}

/// The median of one figure over the runs.
pub fn median<R>(runs: &[R], of: fn(&R) -> f64) -> Option<f64> {
    let mut all: Vec<f64> = runs.iter().map(of).collect();
    all.sort_by(f64::total_cmp);
    all.get(all.len() / 2).copied()
}

fn shown(figure: Option<f64>, decimals: usize) -> String {
    figure.map_or_else(|| "missing".to_owned(), |figure| format!("{figure:.decimals$}"))
}

fn ratio(over: Option<f64>, under: Option<f64>) -> Option<f64> {
    Some(over? / under?)
}

impl Report {
    /// A speed workload: the runs of ours and of the peer.
    pub fn speed(&mut self, name: &str, [ours, peer]: &[Vec<Run>; 2]) {
        if !std::mem::replace(&mut self.speed_headed, true) {
            println!(
                "{:<18} {:>19} {:>15} {:>6} {:>17} {:>17} {:>17}",
                "workload", "requests/s", "CPU us/request", "ratio", "p50 us", "p99 us", "p99.9 us"
            );
        }
        let both = |of: fn(&Run) -> f64| [median(ours, of), median(peer, of)];
        let (rate, cpu) = (both(|run| run.per_second), both(|run| run.cpu_us));
        let times = [both(|run| run.p50_us), both(|run| run.p99_us), both(|run| run.p999_us)];
        let cpu_ratio = ratio(cpu[1], cpu[0]);
        let pair = |pair: [Option<f64>; 2], decimals| {
            format!("{} / {}", shown(pair[0], decimals), shown(pair[1], decimals))
        };
        println!(
            "{name:<18} {:>19} {:>15} {:>6} {:>17} {:>17} {:>17}",
            pair(rate, 0),
            pair(cpu, 3),
            shown(cpu_ratio, 2),
            pair(times[0], 0),
            pair(times[1], 0),
            pair(times[2], 0)
        );
        self.rows.push(json!({
            "workload": name, "runs": ours.len(), "requests_per_second": rate,
            "cpu_us_per_request": cpu, "cpu_ratio": cpu_ratio, "rate_ratio": ratio(rate[0], rate[1]),
            "p50_us": times[0], "p99_us": times[1], "p999_us": times[2],
        }));
    }

    /// A workload at a fixed rate: the runs of ours and of the peer.
    pub fn pace(&mut self, name: &str, rate: f64, [ours, peer]: &[Vec<Paced>; 2]) {
        let both = |of: fn(&Paced) -> f64| [median(ours, of), median(peer, of)];
        let times = [both(|run| run.p50_us), both(|run| run.p99_us), both(|run| run.p999_us)];
        let pair =
            |[ours, peer]: [Option<f64>; 2]| format!("{} / {} us", shown(ours, 0), shown(peer, 0));
        let [p50, p99, p999] = times.map(pair);
        println!("{name:<18} at {rate} requests/s   p50 {p50}   p99 {p99}   p99.9 {p999}");
        self.rows.push(json!({
            "workload": name, "runs": ours.len(), "rate": rate,
            "p50_us": times[0], "p99_us": times[1], "p999_us": times[2],
        }));
    }

    /// A memory case: ours and the peer's.
    pub fn memory(&mut self, name: &str, both: &[Option<Bytes>]) {
        if !std::mem::replace(&mut self.memory_headed, true) {
            println!(
                "{:<18} {:>21} {:>6} {:>21}",
                "bytes per key", "used_memory", "ratio", "resident"
            );
        }
        let of = |decimal: usize, of: fn(&Bytes) -> f64| both.get(decimal)?.as_ref().map(of);
        let used = [of(0, |bytes| bytes.used), of(1, |bytes| bytes.used)];
        let resident = [of(0, |bytes| bytes.resident), of(1, |bytes| bytes.resident)];
        let pair =
            |pair: [Option<f64>; 2]| format!("{} / {}", shown(pair[0], 1), shown(pair[1], 1));
        let used_ratio = ratio(used[1], used[0]);
        println!(
            "{name:<18} {:>21} {:>6} {:>21}",
            pair(used),
            shown(used_ratio, 2),
            pair(resident)
        );
        self.rows.push(json!({
            "case": name, "used_memory": used, "resident": resident, "used_ratio": used_ratio,
        }));
    }

    /// A case of the sweep. The table shows the tenfold size, and ratios at the worse size.
    pub fn cost(&mut self, name: &str, costs: &Costs, verdict: &Verdict) {
        if self.rows.is_empty() {
            println!(
                "{:<64} {:>15} {:>6} {:>13} {:>6} {:>6}",
                "case (ours / peer)", "CPU ms", "ratio", "peak MiB", "ratio", "growth"
            );
        }
        let cpu_ms = costs.0.map(|both| both.map(|cost| cost.cpu_ms));
        let peak_mib = costs.0.map(|both| both.map(|cost| cost.peak_mib));
        let tenfold = |[_, [ours, peer]]: [[f64; 2]; 2]| format!("{ours:.1} / {peer:.1}");
        let Verdict { cpu_ratio, memory_ratio, growth, .. } = verdict;
        println!(
            "{name:<64.64} {:>15} {cpu_ratio:>6.1} {:>13} {memory_ratio:>6.1} {growth:>6.1}  {}",
            tenfold(cpu_ms),
            tenfold(peak_mib),
            verdict
        );
        self.rows.push(json!({
            "case": name, "sizes": SIZES, "cpu_ms": cpu_ms, "peak_mib": peak_mib,
            "cpu_ratio": cpu_ratio, "memory_ratio": memory_ratio, "growth": growth,
            "verdict": verdict.to_string(),
        }));
    }

    /// Everything, for programs. Pairs are ours and the peer's.
    pub fn json(&self) -> String {
        format!("{:#}\n", Value::Array(self.rows.clone()))
    }
}
