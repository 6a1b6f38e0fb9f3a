//! Trimming: removes the oldest entries of a stream.

use std::{ops::Bound, sync::Arc};

use super::{Log, Stream, StreamId};

/// Which entries XTRIM keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trim {
    /// The newest entries, up to this many.
    MaxLen(u64),
    /// Those from this id on.
    MinId(StreamId),
}

/// How the removal of an entry treats the consumer groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum References {
    /// KEEPREF: it stays pending.
    #[default]
    Keep,
    /// DELREF: it stops being pending in all groups.
    Delete,
    /// ACKED: it is removed only if all groups have read and acknowledged it.
    Acked,
}

impl Stream {
    /// Trims exactly, entry by entry. Returns how many entries it removed, and the last one's id.
    /// `limit` bounds that number, checked one node at a time.
    pub fn trim_entries(
        &mut self,
        to: Trim,
        references: References,
        limit: Option<u64>,
    ) -> (u64, StreamId) {
        let Self { log, groups } = self;
        let spares = references == References::Acked;
        let read = groups.iter().map(|(_, group)| group.last_id).min().filter(|_| spares);
        let in_range = |id: StreamId| {
            read.is_none_or(|read| id <= read) && !matches!(to, Trim::MinId(min) if id >= min)
        };
        let kept = if let Trim::MaxLen(len) = to { len } else { 0 };
        let (before, mut last, mut from) = (log.len, StreamId::MIN, Bound::Unbounded);
        while let Some((&base, node)) = log.nodes.range_mut((from, Bound::Unbounded)).next()
            && log.len > kept
            && in_range(base)
            && limit.is_none_or(|limit| before - log.len + node.live <= limit)
        {
            from = Bound::Excluded(base);
            // Redis stops here even if ACKED spares entries, and its replicas must do the same.
            let is_last = log.len - node.live < kept;
            let entries = node.entries(base).take_while(|entry| in_range(entry.id));
            let entries = entries.filter(|entry| !(spares && groups.need(entry.id)));
            let entries = entries.take((log.len - kept) as usize);
            let (ids, positions): (Vec<_>, Vec<_>) =
                entries.map(|entry| (entry.id, entry.position())).unzip();
            if ids.len() as u64 == node.live {
                log.drop_node(base);
            } else {
                log.len -= ids.len() as u64;
                positions.into_iter().for_each(|position| Arc::make_mut(node).delete(position));
            }
            last = ids.last().copied().unwrap_or(last);
            if references == References::Delete {
                ids.into_iter().for_each(|id| _ = groups.acknowledge(id));
            }
            if is_last {
                break;
            }
        }
        log.find_first();
        (before - log.len, last)
    }
}

impl Log {
    /// Removes entries from the front and returns how many. `limit` bounds that number, checked one
    /// node at a time. Approximate trimming removes whole nodes only.
    pub fn trim(&mut self, to: Trim, approximate: bool, limit: Option<u64>) -> u64 {
        let before = self.len;
        while let Some((base, node)) = self.nodes.first_key_value() {
            let whole = match to {
                Trim::MaxLen(len) if self.len <= len => break,
                Trim::MaxLen(len) => self.len - node.live >= len,
                Trim::MinId(id) => node.last_id < id,
            };
            if limit.is_some_and(|limit| before - self.len + node.live > limit) {
                break;
            }
            if !whole {
                if !approximate {
                    self.trim_first_node(to);
                }
                break;
            }
            let base = *base;
            self.drop_node(base);
        }
        if self.len != before {
            self.find_first();
        }
        before - self.len
    }

    fn trim_first_node(&mut self, to: Trim) {
        let Some(mut first) = self.nodes.first_entry() else { return };
        let base = *first.key();
        let count = match to {
            Trim::MaxLen(len) => usize::try_from(self.len - len).unwrap_or(usize::MAX),
            Trim::MinId(_) => usize::MAX,
        };
        let goes = |id: StreamId| !matches!(to, Trim::MinId(min) if id >= min);
        let entries = first.get().entries(base).take_while(|entry| goes(entry.id));
        let positions: Vec<_> = entries.take(count).map(|entry| entry.position()).collect();
        if positions.is_empty() {
            return;
        }
        if positions.len() as u64 == first.get().live {
            return self.drop_node(base);
        }
        self.len -= positions.len() as u64;
        let node = Arc::make_mut(first.get_mut());
        positions.into_iter().for_each(|position| node.delete(position));
    }
}
