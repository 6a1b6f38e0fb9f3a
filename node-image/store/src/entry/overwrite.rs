//! Overwrites a long string with one of similar length, without a new allocation.

use std::sync::Arc;

use super::{Entry, allocated};
use crate::string::StringValue;
use crate::value::Value;

impl Entry {
    /// A clone shares the bytes of a long string; this gives it its own.
    pub(crate) fn own_its_text(&mut self) {
        if let Ok(Value::String(StringValue::Raw(bytes))) = self.value_mut() {
            Arc::make_mut(bytes);
        }
    }

    /// Copies a string over the one that is here, if that has the room that a new one would get and
    /// nobody shares it: no reply on its way out, and no cut.
    pub(super) fn overwrite(&mut self, text: &[u8]) -> bool {
        let Ok(Value::String(StringValue::Raw(bytes))) = self.value_mut() else { return false };
        if allocated(bytes.capacity()) != allocated(text.len()) || bytes.capacity() < text.len() {
            return false;
        }
        let Some(bytes) = Arc::get_mut(bytes) else { return false };
        bytes.clear();
        bytes.extend_from_slice(text);
        true
    }
}
