//! Count-min sketches: how often each item was seen, in a fixed amount of memory.
//!
//! ```text
//!   row 0   | . | 7 | . | . |      an item adds to one counter in each row: the column is
//!   row 1   | . | . | . | 3 |      its hash with the row as the seed. The estimate is the
//!   row 2   | 4 | . | . | . |      smallest of them, because collisions only add.
//! ```
//!
//! The table has Redis' layout and hash, so an imported sketch gives the same answers.
//!
//! Invariants: the table has `width * depth` counters of 32 bits, and neither factor is 0. A
//! counter stays at its maximum once it has reached it.

mod commands;
#[cfg(test)]
pub(crate) mod tests;

use crate::format::{DecodeError, Field, Fields, Format, Input};
use crate::object::{DataType, Module, Object};
use crate::pages::Pages;
use crate::{heap, murmur};

pub(crate) static TYPE: DataType = DataType {
    name: "CMSk-TYPE",
    encoding: "raw",
    category: "@cms",
    module: Some(Module::BLOOM),
    formats: &[Format::Module { name: "CMSk-TYPE", version: 0, decode }],
    commands: commands::COMMANDS,
    manual: include_str!("count_min/manual.txt"),
    arrived: None,
};

const COUNTER_BYTES: usize = 4;

/// A table of 1 GiB.
const COUNTERS_MAX: u64 = 1 << 28;

/// An item is hashed once for each row.
const DEPTH_MAX: u64 = 1024;

/// A merge sums this many counters at a time.
const BATCH_COUNTERS: usize = 2048;

#[derive(Debug, Clone)]
struct CountMin {
    width: u32,
    depth: u32,
    /// The sum of all increments. It wraps around, as in Redis.
    total: u64,
    table: Pages,
}

impl CountMin {
    /// The size of a table, or `None` if it is empty or exceeds a limit.
    fn table_bytes(width: u64, depth: u64) -> Option<usize> {
        let counters = width.checked_mul(depth)?;
        let fits = (1..=COUNTERS_MAX).contains(&counters) && depth <= DEPTH_MAX;
        fits.then(|| counters as usize * COUNTER_BYTES)
    }

    /// The offsets of an item's counters.
    fn offsets<'a>(&self, item: &'a [u8]) -> impl Iterator<Item = usize> + use<'a> {
        let width = self.width;
        let index = move |row| row * width + murmur::hash32(item, row) % width;
        (0..self.depth).map(move |row| index(row) as usize * COUNTER_BYTES)
    }

    fn estimate(&self, item: &[u8]) -> u32 {
        self.offsets(item).map(|at| u32::from_le_bytes(self.table.get(at))).min().unwrap_or(0)
    }

    /// Returns the new estimate.
    fn add(&mut self, item: &[u8], increment: u64) -> u32 {
        self.total = self.total.wrapping_add(increment);
        let increment = u32::try_from(increment).unwrap_or(u32::MAX);
        let counts = self.offsets(item).map(|at| {
            let count = u32::from_le_bytes(self.table.get(at)).saturating_add(increment);
            self.table.set(at, count.to_le_bytes());
            count
        });
        counts.min().unwrap_or(0)
    }

    /// Becomes the weighted sum of sketches of its dimensions. It must be empty before. Returns
    /// `None` if a counter or the total is negative or too large.
    fn sum(mut self, sources: &[(Self, i64)]) -> Option<Self> {
        let total = sources.iter().try_fold(0i64, |sum, (source, weight)| {
            sum.checked_add(i64::try_from(source.total).ok()?.checked_mul(*weight)?)
        });
        self.total = total?.try_into().ok()?;
        let len = self.table.len();
        for at in (0..len).step_by(BATCH_COUNTERS * COUNTER_BYTES) {
            let mut sums = vec![0i64; BATCH_COUNTERS.min((len - at) / COUNTER_BYTES)];
            for (source, weight) in sources {
                let bytes = source.table.read(at, sums.len() * COUNTER_BYTES);
                for (sum, count) in sums.iter_mut().zip(bytes.as_chunks().0) {
                    let count = i64::from(u32::from_le_bytes(*count));
                    *sum = sum.checked_add(count.checked_mul(*weight)?)?;
                }
            }
            if sums.iter().any(|sum| *sum != 0) {
                let counts = sums.iter().map(|sum| u32::try_from(*sum).ok().map(u32::to_le_bytes));
                self.table.write(at, counts.collect::<Option<Vec<_>>>()?.as_flattened());
            }
        }
        Some(self)
    }
}

impl Object for CountMin {
    fn data_type(&self) -> &'static DataType {
        &TYPE
    }

    fn share(&self) -> Box<dyn Object> {
        Box::new(self.clone())
    }

    fn heap_bytes(&self) -> usize {
        heap::boxed::<Self>() + self.table.heap_bytes()
    }

    fn parts(&self) -> usize {
        self.table.parts()
    }

    fn free_parts(&mut self, count: usize) -> usize {
        self.table.free_parts(count)
    }

    fn fields(&self) -> Box<dyn Iterator<Item = Field<'_>> + '_> {
        let head = [self.width.into(), self.depth.into(), self.total].map(Field::Unsigned);
        Box::new(head.into_iter().chain(self.table.fields()))
    }
}

fn decode(version: u16, fields: &mut Fields) -> Result<Box<dyn Object>, DecodeError> {
    if version > 1 {
        return Err(DecodeError::Unsupported("a count-min sketch has a version above 1"));
    }
    let (width, depth, total) = (fields.unsigned()?, fields.unsigned()?, fields.unsigned()?);
    if version == 1 && fields.unsigned()? != COUNTER_BYTES as u64 {
        return Err(DecodeError::Unsupported("a count-min sketch has a CELL_SIZE other than 4"));
    }
    let bytes = CountMin::table_bytes(width, depth)
        .ok_or(DecodeError::Unsupported("a count-min sketch's width or depth is out of range"))?;
    let table = Pages::decode(fields)?;
    if table.len() != bytes {
        return Err(DecodeError::Damaged("a count-min sketch's table has the wrong size"));
    }
    Ok(Box::new(CountMin { width: width as u32, depth: depth as u32, total, table }))
}
