//! The hashes of Redis 8.10 that share their field names. They are read as ordinary hashes.
//!
//! ```text
//!   242  id  count  name*              a template, before the keys of a snapshot
//!   30   listpack(id value*)           a hash that refers to one
//!   32   id  value*
//!   29   names  listpack(id value*)    a hash with its own names, as DUMP writes it
//!   31   names  value*
//!   names: 0 listpack(name*)  |  1 count name*
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use super::chunks::Bytes;
use super::cursor::{Cursor, Stop, damaged};
use super::elements::{Begun, Partial, add_field, listpack_elements};
use super::kind;
use crate::hash::Hash;
use crate::limits::Limits;
use crate::number::parse_i64;

/// The first version of Redis' dialect that has templates.
pub(super) const VERSION: u16 = 15;

/// Field names, at least one.
type Names = Arc<[Vec<u8>]>;

/// The templates of a snapshot, by id.
#[derive(Debug, Default)]
pub(crate) struct Templates(BTreeMap<u64, Names>);

/// A hash whose values are still being read.
#[derive(Debug)]
pub(crate) struct Values {
    names: Names,
    pub(super) hash: Hash,
}

impl Templates {
    /// Reads a template, after its opcode.
    pub(super) fn add(&mut self, cursor: &mut Cursor<'_>) -> Result<(), Stop> {
        let id = cursor.length()?;
        match self.0.insert(id, names(strings(cursor)?)?) {
            None => Ok(()),
            Some(_) => damaged("two hash templates have the same id"),
        }
    }

    /// Starts to read a hash of type `code`.
    pub(super) fn begin(
        &self,
        code: u8,
        cursor: &mut Cursor<'_>,
        limits: &Limits,
    ) -> Result<Begun, Stop> {
        let names = match code {
            kind::HASH_TEMPLATE_ARRAY_REF => Some(self.find(Some(cursor.length()?))?),
            kind::HASH_TEMPLATE_LISTPACK_REF => None,
            _ => Some(match cursor.length()? {
                0 => names(listpack(cursor)?)?,
                1 => names(strings(cursor)?)?,
                _ => return damaged("a hash template's fields have an unknown format"),
            }),
        };
        if let (kind::HASH_TEMPLATE_ARRAY | kind::HASH_TEMPLATE_ARRAY_REF, Some(names)) =
            (code, &names)
        {
            let values = Values { names: Arc::clone(names), hash: Hash::new() };
            return Ok(Begun::Partial(Partial::Templated(values)));
        }
        let mut values = listpack(cursor)?.into_iter();
        let id = values.next().and_then(|id| u64::try_from(parse_i64(&id)?).ok());
        let names = names.map_or_else(|| self.find(id), Ok)?;
        if names.len() != values.len() {
            return damaged("a hash has more or fewer values than its template has fields");
        }
        let mut hash = Hash::new();
        for (name, value) in names.iter().zip(values) {
            add_field(&mut hash, name, &value, None, limits)?;
        }
        Ok(Begun::Whole(hash.into()))
    }

    fn find(&self, id: Option<u64>) -> Result<Names, Stop> {
        let found = id.and_then(|id| self.0.get(&id)).cloned();
        found.map_or(damaged("a hash refers to an unknown template"), Ok)
    }
}

impl Values {
    /// Reads one value. Returns true if it was the last.
    pub(super) fn step(&mut self, cursor: &mut Cursor<'_>, limits: &Limits) -> Result<bool, Stop> {
        if let Some(name) = self.names.get(self.hash.len()) {
            add_field(&mut self.hash, name, &cursor.lend()?, None, limits)?;
        }
        Ok(self.hash.len() == self.names.len())
    }
}

fn names(names: Vec<Vec<u8>>) -> Result<Names, Stop> {
    if names.is_empty() { damaged("a hash template has no fields") } else { Ok(names.into()) }
}

fn strings(cursor: &mut Cursor<'_>) -> Result<Vec<Vec<u8>>, Stop> {
    (0..cursor.length()?).map(|_| cursor.string()).collect()
}

fn listpack(cursor: &mut Cursor<'_>) -> Result<Vec<Vec<u8>>, Stop> {
    Ok(listpack_elements(&cursor.block(crate::listpack::declared_len)?)?
        .into_iter()
        .map(Bytes::into_vec)
        .collect())
}
