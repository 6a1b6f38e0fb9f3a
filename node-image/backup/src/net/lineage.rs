//! Asks a Holdfast node for its ledger and for the sizes of its slots.

use holdfast_wire::ledger::Lineage;
use holdfast_wire::resp::Value;
use holdfast_wire::slot::{Slot, SlotSet};

use super::{Connection, text};
use crate::error::{Error, Result};
use crate::follower::Size;

impl Connection {
    pub(crate) fn lineage(&mut self) -> Result<Lineage> {
        self.send(&["HOLDFAST", "LINEAGE"])?;
        self.json_reply()
    }

    pub(crate) fn json_reply<T: serde::de::DeserializeOwned>(&mut self) -> Result<T> {
        let reply = self.reply()?;
        serde_json::from_str(&text(&self.check(reply)?)).map_err(|error| self.error(error))
    }

    /// The slots that have keys, in ascending order.
    pub(crate) fn slot_sizes(&mut self) -> Result<Vec<(Slot, Size)>> {
        let reply = self.call(&["HOLDFAST", "SLOT-SIZES"])?;
        let number = |value: &Value| u64::try_from(value.as_integer()?).ok();
        let sizes =
            reply.as_array().unwrap_or_default().as_chunks().0.iter().map(|[slot, keys, bytes]| {
                Some((
                    Slot::new(number(slot)?)?,
                    Size { keys: number(keys)?, bytes: number(bytes)? },
                ))
            });
        sizes.collect::<Option<_>>().ok_or_else(|| self.error("invalid reply to SLOT-SIZES"))
    }

    /// The error for an unexpected line in reply to PSYNC.
    pub(crate) fn refusal(&self, line: &str) -> Error {
        let reply = Value::Error(line.trim_start_matches('-').as_bytes().into());
        self.check(reply).err().unwrap_or_else(|| self.error(line))
    }
}

pub(crate) fn sum_of(sizes: &[(Slot, Size)], slots: &SlotSet) -> Size {
    let own = sizes.iter().filter(|(slot, _)| slots.contains(*slot));
    own.fold(Size::default(), |sum, (_, size)| Size {
        keys: sum.keys.saturating_add(size.keys),
        bytes: sum.bytes.saturating_add(size.bytes),
    })
}
