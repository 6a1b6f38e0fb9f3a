//! The account from which commands reserve the memory that depends on a request or a value
//! (ADR 59).
//!
//! ```text
//!   work   the resident set, and the counted memory, stay below the hard mark with it
//!   data   under `noeviction`, the counted memory stays within 17/16 of maxmemory with it
//! ```
//!
//! A command reserves before its first effect, so a refusal changes nothing. The resident set
//! stands for all other threads and buffers. The counted memory stands for a replica and a restart,
//! where values that share their pages here may not. A replayed command is refused only in an
//! import, and only close to the limit itself.

use std::cell::Cell;

use holdfast_store::rdb::saved_len;
use holdfast_store::{Limits, Value};

use super::kernel_bytes;
use super::resident::{Thresholds, last_mark};
use crate::base::buffer_budget::PAYLOAD_FACTOR_MAX;
use crate::config::allocator::{resident_bytes, stays_below};
use crate::engine::core::Core;
use crate::messages::reply::CommandError;

/// Less work than this is not refused.
pub(crate) const UNCHECKED_BYTES: usize = 256 << 10;
/// The same for a write to a node that is above its hard mark.
const UNCHECKED_GROWTH_BYTES: usize = 64 << 10;
/// The same without a memory limit, where only the host's memory is checked.
const UNCHECKED_HOST_BYTES: usize = 16 << 20;

/// The memory limit of the process, and the marks below it.
#[derive(Debug, Clone, Copy)]
struct Ceiling {
    limit: usize,
    soft: usize,
    hard: usize,
}

thread_local! {
    /// For the callbacks of replies and indexes, which have no [`Core`].
    static CEILING: Cell<Option<Ceiling>> = const { Cell::new(None) };
}

impl Ceiling {
    fn of(core: &Core) -> Option<Self> {
        let limit = core.memory.resident.limit()?;
        let Thresholds { soft, hard } = Thresholds::of(limit, core.memory.limit);
        Some(Self { limit, soft, hard })
    }

    /// The growth between two checks. It is well within the margin above the hard mark.
    fn step(self) -> usize {
        ((self.limit - self.hard) / 8).max(UNCHECKED_BYTES)
    }

    /// What the resident set leaves below the hard mark. Free pages are returned first, if they
    /// are a notable part of that.
    fn room(self, counted: usize) -> usize {
        stays_below(self.hard, self.hard.saturating_sub(counted) / 4 * 3);
        self.hard.saturating_sub(resident_bytes())
    }
}

/// Call when the limit or `maxmemory` may have changed.
pub(super) fn publish(core: &Core) {
    CEILING.set(Ceiling::of(core));
}

/// The hard mark, for work on other threads.
pub(crate) fn hard_bytes(core: &Core) -> usize {
    Ceiling::of(core).map_or(usize::MAX, |it| it.hard)
}

/// What the resident set leaves below the hard mark now.
pub(crate) fn room_bytes(core: &Core) -> usize {
    let counted = core.counted_bytes() - core.store.buried_bytes();
    Ceiling::of(core).map_or(usize::MAX, |it| it.room(counted))
}

/// What the limit leaves above the hard mark.
pub(crate) fn margin_bytes(core: &Core) -> usize {
    Ceiling::of(core).map_or(usize::MAX, |it| it.limit - it.hard)
}

/// A quarter of the host's free memory is left to others.
fn host_bytes() -> usize {
    match kernel_bytes("/proc/meminfo", "MemAvailable:") as usize {
        0 => usize::MAX,
        free => (free / 4 * 3).max(UNCHECKED_HOST_BYTES),
    }
}

pub(crate) fn host_has(more: usize) -> bool {
    more <= UNCHECKED_HOST_BYTES || more <= host_bytes()
}

/// Whether the process may take so many more bytes.
pub(crate) fn has_room_for(more: usize) -> bool {
    CEILING.get().is_none_or(|it| more <= it.step() || stays_below(it.hard, more)) && host_has(more)
}

/// For work that frees as much as it allocates, and so has nothing to reserve.
pub(crate) fn purge_near_limit() {
    CEILING.get().into_iter().for_each(|it| _ = stays_below(it.hard, it.step()));
}

/// The same as [`has_room_for`], for the indexing of a value that is stored already. It may use
/// half of the margin, so that what a primary has reserved also fits on its replica.
pub(crate) fn has_room_to_index(more: usize) -> bool {
    CEILING.get().is_none_or(|it| stays_below(it.hard.midpoint(it.limit), more)) && host_has(more)
}

/// What the counted memory and its usual gaps leave below the hard mark. Unlike the resident set,
/// that does not change with the work in progress.
pub(crate) fn steady_bytes(core: &Core) -> usize {
    let counted = core.counted_bytes();
    Ceiling::of(core).map_or(usize::MAX, |it| it.hard.saturating_sub(counted + counted / 16))
}

/// What the last sample of the resident set has left below the hard mark.
pub(crate) fn sampled_room_bytes(core: &Core) -> usize {
    hard_bytes(core).saturating_sub(core.memory.resident.sampled)
}

/// Whether the last sample of the resident set was above the soft mark.
pub(crate) fn is_tight(core: &Core) -> bool {
    Ceiling::of(core).is_some_and(|it| core.memory.resident.sampled > it.soft)
}

/// Whether writes that `maxmemory` does not refuse have used up their part of the headroom.
pub(crate) fn is_exhausted(core: &Core) -> bool {
    let is_above = |it: Ceiling| {
        let (counted, resident) = (core.counted_bytes(), core.memory.resident.sampled);
        counted > core.memory.limit && (counted > it.soft || resident > it.hard)
    };
    core.memory.is_short && Ceiling::of(core).is_some_and(is_above)
}

/// Whether the resident set is above the hard mark, with more counted than a primary keeps.
pub(crate) fn is_overfull(core: &Core) -> bool {
    let memory = &core.memory;
    Ceiling::of(core).is_some_and(|it| memory.resident.sampled > it.hard)
        && memory.limit > 0
        && core.counted_bytes() > memory.tolerated_bytes()
}

/// What indexes could take for good, and also at once.
pub(crate) fn index_room_bytes(core: &Core) -> usize {
    let left =
        |it: Ceiling| it.hard.midpoint(it.limit).saturating_sub(core.memory.resident.sampled);
    steady_bytes(core).min(Ceiling::of(core).map_or(usize::MAX, left))
}

/// Where a reservation fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Refusal {
    AtHardMark,
    AtLastMark,
    Never,
}

/// What one command has reserved. It ends with the command.
#[derive(Debug, Clone)]
pub(crate) struct Reservation {
    ceiling: Option<Ceiling>,
    counted: usize,
    /// The most that may be counted afterwards.
    counted_max: usize,
    /// The sum of [`Self::take`], and the latest [`Self::build`].
    taken: usize,
    built: usize,
    /// The part of `taken` that is not resident yet.
    deferred: usize,
    /// Up to here nothing needs a check.
    granted: usize,
    /// The most that it may have, whatever is free.
    bytes_max: usize,
    refusal: Refusal,
    is_refused: bool,
}

impl Reservation {
    pub(crate) fn new(core: &Core) -> Self {
        let (ceiling, memory) = (Ceiling::of(core), &core.memory);
        let refuses = ceiling.is_some() && memory.limit > 0 && memory.policy.is_none();
        Self {
            ceiling,
            // Deleted values are freed before they could matter to a replica or a restart.
            counted: core.counted_bytes() - core.store.buried_bytes(),
            counted_max: if refuses { memory.tolerated_bytes() } else { usize::MAX },
            granted: ceiling.map_or(UNCHECKED_HOST_BYTES, Ceiling::step),
            taken: 0,
            built: 0,
            deferred: 0,
            bytes_max: usize::MAX,
            refusal: Refusal::AtHardMark,
            is_refused: false,
        }
    }

    /// Refuses nothing, but returns free pages to the kernel in time, as the primary has.
    pub(crate) fn for_replay(core: &Core) -> Self {
        Self { refusal: Refusal::Never, counted: 0, counted_max: usize::MAX, ..Self::new(core) }
    }

    /// For a request of a migration, a restore or a standby. No primary has reserved it on this
    /// node, and its source learns of a failure.
    pub(crate) fn for_import(core: &Core) -> Self {
        Self { refusal: Refusal::AtLastMark, ..Self::for_replay(core) }
    }

    /// For a write that adds data. Those add up, so above the hard mark fewer go unchecked.
    pub(crate) fn for_growth(core: &Core) -> Self {
        let new = Self::new(core);
        let is_above = new.ceiling.is_some_and(|it| core.memory.resident.sampled > it.hard);
        Self { granted: if is_above { UNCHECKED_GROWTH_BYTES } else { new.granted }, ..new }
    }

    pub(crate) fn at_most(self, bytes_max: usize) -> Self {
        Self { bytes_max, granted: self.granted.min(bytes_max), ..self }
    }

    /// Reserves bytes that the command is about to allocate. After one refusal, all calls fail.
    #[inline]
    pub(crate) fn take(&mut self, bytes: usize) -> Result<(), CommandError> {
        self.taken = self.taken.saturating_add(bytes);
        self.check(bytes)
    }

    /// Like [`Self::take`], for bytes that are allocated only when all else has been.
    #[inline]
    pub(crate) fn defer(&mut self, bytes: usize) -> Result<(), CommandError> {
        self.deferred = self.deferred.saturating_add(bytes);
        self.taken = self.taken.saturating_add(bytes);
        self.check(0)
    }

    /// Notes the present size of a result that grows in small steps.
    #[inline]
    pub(crate) fn build(&mut self, bytes: usize) -> Result<(), CommandError> {
        self.built = bytes;
        self.check(0)
    }

    /// Checks that the data may grow by so many of the reserved bytes.
    pub(crate) fn keep(&mut self, bytes: usize) -> Result<(), CommandError> {
        self.check(0)?;
        if bytes <= UNCHECKED_BYTES || self.counted.saturating_add(bytes) <= self.counted_max {
            return Ok(());
        }
        Err(CommandError::text(format!(
            "OOM The write would add {} MiB, which exceeds 'maxmemory'. Delete keys, or add memory.",
            bytes.div_ceil(1 << 20)
        )))
    }

    /// Checks that so many copies of a value's payload fit. Only near the limit is it measured.
    pub(crate) fn check_payload(
        &self,
        value: &Value,
        limits: &Limits,
        copies: usize,
    ) -> Result<(), CommandError> {
        let take = |bytes: usize| self.clone().take(copies * bytes);
        // The text of a JSON document, or the samples of a time series, take more than here.
        let factor = if matches!(value, Value::Object(_)) { PAYLOAD_FACTOR_MAX } else { 1 };
        take(factor * value.heap_bytes()).or_else(|_| take(saved_len(value, limits)))
    }

    /// The most that [`Self::take`] would grant, for work with a budget. A replay has none.
    pub(crate) fn left(&self) -> usize {
        if self.refusal != Refusal::AtHardMark {
            return usize::MAX;
        }
        let below = |it: Ceiling| {
            it.room(self.counted).min(it.hard.saturating_sub(self.counted)).max(self.granted)
        };
        self.ceiling.map_or(usize::MAX, below).min(host_bytes())
    }

    /// Whether so many bytes fit beside what is resident now, for work that keeps no account.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        match self.refusal {
            Refusal::AtHardMark => {
                self.ceiling.is_none_or(|it| stays_below(it.hard, bytes))
                    && host_has(bytes.saturating_add(UNCHECKED_HOST_BYTES))
            }
            Refusal::AtLastMark => {
                self.ceiling.is_none_or(|it| stays_below(last_mark(it.limit), bytes))
            }
            Refusal::Never => true,
        }
    }

    /// How far the counted memory is below the soft mark.
    pub(crate) fn spare_bytes(&self) -> usize {
        let ceiling = self.ceiling.filter(|_| self.refusal == Refusal::AtHardMark);
        ceiling.map_or(usize::MAX, |ceiling| ceiling.soft.saturating_sub(self.counted))
    }

    #[inline]
    fn check(&mut self, pending: usize) -> Result<(), CommandError> {
        let used = self.taken.saturating_add(self.built);
        if used <= self.granted && !self.is_refused { Ok(()) } else { self.extend(used, pending) }
    }

    #[cold]
    fn extend(&mut self, used: usize, pending: usize) -> Result<(), CommandError> {
        let pending = pending.saturating_add(self.deferred);
        let fits = |it: Ceiling| {
            self.counted.saturating_add(used) <= it.hard && stays_below(it.hard, pending)
        };
        let step = self.ceiling.map_or(UNCHECKED_HOST_BYTES, Ceiling::step);
        self.is_refused = self.is_refused
            || used > self.bytes_max
            || !(self.ceiling.is_none_or(fits) && host_has(pending.saturating_add(step)))
                && match self.refusal {
                    Refusal::AtHardMark => true,
                    Refusal::AtLastMark => !self.has_room(pending),
                    Refusal::Never => false,
                };
        self.granted = used.saturating_add(step).min(self.bytes_max);
        if self.is_refused { Err(self.refusal(used)) } else { Ok(()) }
    }

    pub(crate) fn refusal(&self, bytes: usize) -> CommandError {
        let limit = match self.ceiling {
            Some(ceiling) => format!("the memory limit of {} MiB", ceiling.limit >> 20),
            None => "the free memory".to_owned(),
        };
        CommandError::text(format!(
            "OOM The command needs at least {} MiB, which would exceed {limit}. Work on less data \
             at once, or add memory.",
            bytes.div_ceil(1 << 20)
        ))
    }
}
