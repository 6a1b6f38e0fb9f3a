//! A command that reads an index: its tasks, and how their answers become the reply.

use std::cell::Cell;
use std::fmt;

use holdfast_types::Error;
use holdfast_wire::resp::Protocol;

use super::arguments::over_limit;
use super::reply::{self, Item};
use super::{Action, Request};
use crate::catalog::Key;
use crate::codec::MALFORMED;
use crate::cursor::Cursor;
use crate::rows::{Ranking, Row, Rows, compare_keys, name_bytes};
use crate::task::Task;

/// Of all the values that a join builds, beyond those that the shards have sent.
const BUILT_BYTES_MAX: usize = 256 << 20;

/// The shards' work is done when a join begins, so it gets this long even if the time is up.
const JOIN_MS_MIN: u64 = 20;

const TIMEOUT: Error = Error::new("SEARCH_TIMEOUT Timeout limit was reached");

/// Takes the rows of all parts, with one [`Rows`] for each task.
type Finish = Box<dyn FnOnce(Vec<Rows>, &Joining<'_>) -> Result<Joined, Error> + Send>;

pub(crate) struct Read {
    pub(crate) index: Key,
    pub(crate) tasks: Vec<Task>,
    /// 0 means none.
    pub(crate) timeout_ms: u64,
    /// The node's limit for what the join builds.
    pub(crate) bytes_max: usize,
    /// It reads only the slots of the node that got it.
    pub(crate) is_local: bool,
    pub(super) is_profiled: bool,
    protocol: Protocol,
    finish: Finish,
}

/// What FT.INFO reports beside the shards' numbers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Progress {
    /// The share of the backfill that is done, on the slowest shard.
    pub(crate) indexed: f64,
    pub(crate) cursors: usize,
}

#[derive(Debug)]
pub(crate) enum Joined {
    Reply(Vec<u8>),
    Cursor(Cursor),
}

/// The time and memory that a join may use.
pub(crate) struct Joining<'a> {
    pub(super) progress: Progress,
    pub(super) protocol: Protocol,
    /// Of rows in the order of their keys: beyond this key, a shard may have left some out.
    pub(super) complete_until: Option<Box<[u8]>>,
    pub(super) elapsed_ms: &'a dyn Fn() -> f64,
    timeout_ms: u64,
    bytes_max: usize,
    built_bytes: Cell<usize>,
}

impl Request<'_> {
    pub(super) fn read(
        &self,
        index: Key,
        tasks: Vec<Task>,
        timeout_ms: Option<u64>,
        finish: impl FnOnce(Vec<Rows>, &Joining<'_>) -> Result<Joined, Error> + Send + 'static,
    ) -> Action {
        let timeout_ms = timeout_ms.unwrap_or(self.settings.timeout_ms);
        let (protocol, finish) = (self.settings.protocol, Box::new(finish));
        let (bytes_max, is_local, is_profiled) = (usize::MAX, false, false);
        Action::Read(Read {
            index,
            tasks,
            timeout_ms,
            bytes_max,
            is_local,
            is_profiled,
            protocol,
            finish,
        })
    }
}

impl Read {
    /// Each part has one [`Rows`] for each task. The time counts from the start of the command.
    pub(crate) fn join(
        self,
        parts: Vec<Vec<Rows>>,
        progress: Progress,
        elapsed_ms: &dyn Fn() -> f64,
    ) -> Result<Joined, Error> {
        let Self { tasks, timeout_ms, bytes_max, is_profiled, protocol, finish, .. } = self;
        let profile =
            is_profiled.then(|| (parts.iter().map(|it| describe(it)).collect(), elapsed_ms()));
        let complete_until = complete_until(&tasks, &parts);
        let mut answers = vec![Rows::default(); tasks.len()];
        for part in parts {
            if part.len() != answers.len() {
                return Err(MALFORMED);
            }
            for (answer, mut rows) in answers.iter_mut().zip(part) {
                answer.total = answer.total.saturating_add(rows.total);
                if answer.rows.is_empty() {
                    answer.rows = rows.rows;
                } else {
                    answer.rows.reserve_exact(rows.rows.len());
                    answer.rows.append(&mut rows.rows);
                }
            }
        }
        let (bytes_max, built_bytes) = (bytes_max.min(BUILT_BYTES_MAX), Cell::new(0));
        let least_ms = (elapsed_ms() as u64).saturating_add(JOIN_MS_MIN);
        let timeout_ms = if timeout_ms == 0 { 0 } else { timeout_ms.max(least_ms) };
        let joining = Joining {
            progress,
            protocol,
            complete_until,
            elapsed_ms,
            timeout_ms,
            bytes_max,
            built_bytes,
        };
        match (finish(answers, &joining)?, profile) {
            (Joined::Reply(results), Some((shards, shards_ms))) => {
                let coordinator = Item::record([
                    ("Total Coordinator time", Item::Double(elapsed_ms())),
                    ("Time waiting for shards", Item::Double(shards_ms)),
                ]);
                Ok(joining.reply(&reply::profile(results, shards, coordinator, protocol)))
            }
            (Joined::Cursor(_), Some(_)) => {
                Err(Error::new("SEARCH_PARSE_ARGS FT.PROFILE does not support WITHCURSOR"))
            }
            (joined, None) => Ok(joined),
        }
    }
}

impl Joining<'_> {
    /// Accounts for one step of work, which has built this many bytes.
    pub(crate) fn spend(&self, bytes: usize) -> Result<(), Error> {
        self.built_bytes.set(self.built_bytes.get().saturating_add(bytes));
        if self.built_bytes.get() > self.bytes_max {
            return Err(over_limit(format!(
                "The command builds more than {} MiB of values. Narrow the query",
                self.bytes_max >> 20
            )));
        }
        let is_late = self.timeout_ms > 0 && (self.elapsed_ms)() > self.timeout_ms as f64;
        if is_late { Err(TIMEOUT) } else { Ok(()) }
    }

    pub(crate) fn spend_on_names(&self, rows: &[Row]) -> Result<(), Error> {
        self.spend(name_bytes(rows))
    }

    pub(super) fn reply(&self, item: &Item) -> Joined {
        Joined::Reply(item.encode(self.protocol))
    }
}

impl fmt::Debug for Read {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = out.debug_struct("Read");
        out.field("index", &self.index).field("tasks", &self.tasks).finish_non_exhaustive()
    }
}

fn complete_until(tasks: &[Task], parts: &[Vec<Rows>]) -> Option<Box<[u8]>> {
    let Task::Select(selection) = tasks.first()? else { return None };
    let parts =
        parts.iter().filter(|_| selection.ranking == Ranking::Any).filter_map(|it| it.first());
    let ends = parts.filter_map(|Rows { total, rows }| {
        // Only the first batch counts the rows that it leaves out.
        let is_cut = match selection.batch {
            Some(_) => rows.len() >= selection.limit,
            None => *total > rows.len() as u64,
        };
        Some(&rows.last().filter(|last| is_cut || last.is_stop())?.key)
    });
    ends.min_by(|left, right| compare_keys(left, right)).cloned()
}

/// One part's entry in a profile.
fn describe(part: &[Rows]) -> Item {
    let sum = |count: fn(&Rows) -> u64| {
        Item::Integer(part.iter().map(count).fold(0, u64::saturating_add))
    };
    Item::record([("Matches", sum(|it| it.total)), ("Rows sent", sum(|it| it.rows.len() as u64))])
}
