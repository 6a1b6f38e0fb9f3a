//! The sweep's limits, and whether a case stays within them.

use std::fmt;

use super::table::Case;
use crate::Failure;

/// Our CPU time and peak memory may be this many times the peer's.
const RATIO_MAX: f64 = 3.0;

/// A cost may grow this many times faster than its complexity says: ten times the data adds a
/// logarithm, and falls out of a processor cache.
const GROWTH_SLACK: f64 = 3.0;

/// Lower costs count as this much where they divide: they are wake-ups and allocator granularity.
const FLOOR: Cost = Cost { cpu_ms: 1.0, peak_mib: 1.0 };

/// What a case cost one server.
#[derive(Debug, Default, Clone, Copy)]
pub struct Cost {
    /// CPU time of all threads.
    pub cpu_ms: f64,
    /// How far the resident memory rose above its level at the start.
    pub peak_mib: f64,
}

/// For the usual and the tenfold size: our cost and the peer's.
#[derive(Debug, Default, Clone, Copy)]
pub struct Costs(pub [[Cost; 2]; 2]);

impl Costs {
    /// Takes each figure of another attempt that is lower.
    pub fn keep_lowest(&mut self, other: &Self) {
        for (cost, other) in self.0.as_flattened_mut().iter_mut().zip(other.0.as_flattened()) {
            cost.cpu_ms = cost.cpu_ms.min(other.cpu_ms);
            cost.peak_mib = cost.peak_mib.min(other.peak_mib);
        }
    }

    /// Ours divided by the peer's, at the size where that is worse.
    fn ratio(&self, of: fn(&Cost) -> f64) -> f64 {
        let [usual, tenfold] = self.0.map(|[ours, peer]| of(&ours) / of(&peer).max(of(&FLOOR)));
        usual.max(tenfold)
    }

    /// Ours at the tenfold size divided by ours at the usual size.
    fn growth(&self, of: fn(&Cost) -> f64) -> f64 {
        let [[usual, _], [tenfold, _]] = &self.0;
        of(tenfold) / of(usual).max(of(&FLOOR))
    }
}

/// What a case can exceed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    /// CPU time, compared with the peer's.
    Cpu,
    /// Peak memory, compared with the peer's.
    Memory,
    /// The growth of either, compared with the documented complexity.
    Growth,
}

impl Limit {
    /// By its name in `cases.txt`.
    pub fn parse(name: &str) -> Result<Self, Failure> {
        match name {
            "cpu" => Ok(Self::Cpu),
            "memory" => Ok(Self::Memory),
            "growth" => Ok(Self::Growth),
            _ => Err("a limit is cpu, memory or growth".into()),
        }
    }
}

/// How a case compares with the limits.
#[derive(Debug)]
pub struct Verdict {
    /// Our CPU time divided by the peer's.
    pub cpu_ratio: f64,
    /// Our peak memory divided by the peer's.
    pub memory_ratio: f64,
    /// How many times our CPU time or peak memory grows with ten times the size.
    pub growth: f64,
    /// The limits that it exceeds without an exception.
    exceeded: Vec<Limit>,
    /// The reason of its exception, if that was needed.
    excused: Option<String>,
}

impl Verdict {
    /// Compares.
    pub fn of(case: &Case, costs: &Costs) -> Self {
        let cpu_ratio = costs.ratio(|cost| cost.cpu_ms);
        let memory_ratio = costs.ratio(|cost| cost.peak_mib);
        let growth = costs.growth(|cost| cost.cpu_ms).max(costs.growth(|cost| cost.peak_mib));
        let checks = [
            (Limit::Cpu, cpu_ratio > RATIO_MAX),
            (Limit::Memory, memory_ratio > RATIO_MAX),
            (Limit::Growth, growth > GROWTH_SLACK * 10_f64.powi(case.exponent)),
        ];
        let over = checks.into_iter().filter_map(|(limit, is_over)| is_over.then_some(limit));
        let (allowed, reason) = case.exception.clone().unwrap_or_default();
        let (excused, exceeded): (Vec<_>, _) = over.partition(|limit| allowed.contains(limit));
        let excused = (!excused.is_empty()).then_some(reason);
        Self { cpu_ratio, memory_ratio, growth, exceeded, excused }
    }

    /// Whether it exceeds a limit without an exception.
    pub fn fails(&self) -> bool {
        !self.exceeded.is_empty()
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.excused {
            _ if self.fails() => write!(out, "OVER {:?}", self.exceeded),
            Some(reason) => write!(out, "exception: {reason}"),
            None => write!(out, "ok"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sweep::table::Table;

    /// The verdict on these rows, given CPU times and the same peak on both sizes.
    fn verdict(rows: &str, cpu_ms: [[f64; 2]; 2], peaks: [f64; 2]) -> String {
        let table = Table::parse(&format!("family | f | cluster\n{rows}")).unwrap();
        let pair = |ms: [f64; 2]| [0, 1].map(|at| Cost { cpu_ms: ms[at], peak_mib: peaks[at] });
        Verdict::of(&table.families[0].cases[0], &Costs(cpu_ms.map(pair))).to_string()
    }

    #[test]
    fn each_limit_is_checked_above_the_noise_floor() {
        let linear = "- | N | PING";
        assert_eq!(verdict(linear, [[0.9, 0.01], [2.0, 0.1]], [2.0, 0.0]), "ok");
        assert_eq!(verdict(linear, [[7.0, 2.0], [20.0, 20.0]], [0.0; 2]), "OVER [Cpu]");
        assert_eq!(verdict(linear, [[2.0; 2], [20.0; 2]], [7.0, 2.0]), "OVER [Memory]");
        assert_eq!(verdict(linear, [[2.0; 2], [70.0; 2]], [0.0; 2]), "OVER [Growth]");
        assert_eq!(verdict("- | 1 | PING", [[2.0; 2], [7.0; 2]], [0.0; 2]), "OVER [Growth]");
    }

    #[test]
    fn an_exception_covers_only_the_limits_that_it_names() {
        let (rows, slow) = ("- | 1 | PING\nexcept | cpu | why", [[9.0, 2.0]; 2]);
        assert_eq!(verdict(rows, slow, [0.0; 2]), "exception: why");
        assert_eq!(verdict(rows, slow, [9.0, 2.0]), "OVER [Memory]");
    }
}
