//! The RDB encoding of a stream's idempotent producers, which ends the types 26 and 27.
//!
//! ```text
//!   duration  size  producers (name, messages (name, ms, seq)*)*  added  duplicates
//! ```

use super::chunks::Chunk;
use super::cursor::{Cursor, Stop, damaged};
use super::stream::{id, name_chunk};
use crate::stream::{Producers, Window};

pub(super) fn chunks(producers: Option<&Producers>) -> impl Iterator<Item = Chunk<'_>> {
    let window = producers.map_or_default(Producers::window);
    let count = producers.map_or(0, |all| all.by_producer().len() as u64);
    let each =
        producers.into_iter().flat_map(Producers::by_producer).flat_map(|(name, messages)| {
            let head = [name_chunk(name), Chunk::Length(messages.len() as u64)];
            head.into_iter().chain(messages.iter().flat_map(|(id, message)| {
                [name_chunk(message), Chunk::Length(id.ms), Chunk::Length(id.seq)]
            }))
        });
    let counters = producers.map_or([0; 2], |all| [all.added, all.duplicates]);
    let head = [window.duration_s, window.size, count].map(Chunk::Length);
    head.into_iter().chain(each).chain(counters.map(Chunk::Length))
}

/// Partially read producers.
#[derive(Debug, Default)]
pub(super) struct PartialProducers {
    producers: Producers,
    producers_left: u64,
    name: Vec<u8>,
    messages_left: u64,
}

impl PartialProducers {
    pub(super) fn begin(cursor: &mut Cursor<'_>) -> Result<Self, Stop> {
        let window = Window { duration_s: cursor.length()?, size: cursor.length()? };
        if !Window::DURATIONS_S.contains(&window.duration_s)
            || !Window::SIZES.contains(&window.size)
        {
            return damaged("a stream's IDMP settings are out of range");
        }
        let producers_left = cursor.length()?;
        Ok(Self { producers: Producers::new(window), producers_left, ..Self::default() })
    }

    /// Reads one part. Returns the producers if it was the last.
    pub(super) fn step(&mut self, cursor: &mut Cursor<'_>) -> Result<Option<Producers>, Stop> {
        if self.messages_left > 0 {
            self.producers.record(&self.name, &cursor.string()?, id(cursor)?);
            self.messages_left -= 1;
        } else if self.producers_left > 0 {
            (self.name, self.messages_left) = (cursor.string()?, cursor.length()?);
            self.producers_left -= 1;
        } else {
            (self.producers.added, self.producers.duplicates) =
                (cursor.length()?, cursor.length()?);
            return Ok(Some(std::mem::take(&mut self.producers)));
        }
        Ok(None)
    }
}
