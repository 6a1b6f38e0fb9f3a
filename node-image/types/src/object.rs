//! What a type provides: a [`DataType`] that describes it, and [`Object`] for its values.

use std::any::Any;
use std::fmt::Debug;
use std::hash::Hash;

use siphasher::sip128::{Hasher128, SipHasher};

use crate::command::Command;
use crate::format::{Field, Format};
use crate::keyspace::Keyspace;

/// A Redis module, as `MODULE LIST` reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Module {
    /// The name that clients look for.
    pub name: &'static str,
    /// The release whose commands the types have: 80800 is 8.8.0.
    pub version: u32,
}

impl Module {
    /// The module that has the commands of `holdfast-search`.
    pub const SEARCH: Self = Self { name: "search", version: 80_800 };
    pub(crate) const JSON: Self = Self { name: "ReJSON", version: 80_800 };
    pub(crate) const BLOOM: Self = Self { name: "bf", version: 80_800 };
    pub(crate) const TIME_SERIES: Self = Self { name: "timeseries", version: 80_800 };
    pub(crate) const VECTOR_SET: Self = Self { name: "vectorset", version: 1 };
}

/// Called with the key that now holds a value, and the key that it was renamed from, if any.
pub(crate) type Arrived = fn(&mut dyn Keyspace, &[u8], Option<&[u8]>);

/// Receives commands in order.
pub(crate) type Emit<'a> = dyn FnMut(&[&[u8]]) + 'a;

/// The description of a type.
#[derive(Debug)]
pub struct DataType {
    /// The reply of TYPE.
    pub name: &'static str,
    /// The reply of OBJECT ENCODING.
    pub encoding: &'static str,
    /// The ACL category of its commands, with its `@`.
    pub category: &'static str,
    /// The module that has it in Redis. `None` if it is part of the server there.
    pub module: Option<Module>,
    /// The first is the form that is written. The others are only read.
    pub formats: &'static [Format],
    /// Its commands.
    pub commands: &'static [Command],
    /// The pages of its commands, in the notation of the node's `commands/manual.rs`.
    pub manual: &'static str,
    /// Runs after RENAME, COPY, MOVE and RESTORE, also on replicas, so it logs nothing.
    pub arrived: Option<Arrived>,
}

/// A value of one of the [`crate::TYPES`].
///
/// The same commands must give the same fields on every node, whether the value was built by them
/// or loaded from a snapshot in between.
pub trait Object: Any + Debug + Send + Sync {
    /// Its type.
    fn data_type(&self) -> &'static DataType;

    /// A clone for a snapshot or COPY. A large value shares its parts with the clone. A write then
    /// copies only the parts that it changes, and reports them to [`crate::unshared`].
    fn share(&self) -> Box<dyn Object>;

    /// Its memory in bytes, including its own box, by [`crate::heap`]. This takes constant time,
    /// and is the same for a clone.
    fn heap_bytes(&self) -> usize;

    /// The work to free it, in allocations.
    fn parts(&self) -> usize {
        1
    }

    /// Frees about `count` parts of a value that is then only dropped. Returns how many, or 0 when
    /// the rest is cheap to drop.
    fn free_parts(&mut self, _count: usize) -> usize {
        0
    }

    /// Its RDB form, produced as it is consumed.
    fn fields(&self) -> Box<dyn Iterator<Item = Field<'_>> + '_>;

    /// Passes what DEBUG DIGEST covers to `mix`, in order. This also defines equality.
    fn digest(&self, mix: &mut dyn FnMut(&[u8])) {
        self.fields().for_each(|field| field.digest(mix));
    }

    /// Whether another server's value holds the same, however each has arranged it. The
    /// [`crate::Links`] of a series are not compared, because they depend on other keys.
    fn has_same_contents(&self, other: &dyn Object) -> bool {
        is_equal(self, other)
    }

    /// Emits short commands that recreate a large value in a key that does not exist. Returns
    /// false if the type has none, and the value must be sent as one RESTORE.
    fn recreate(&self, _key: &[u8], _emit: &mut Emit<'_>) -> bool {
        false
    }

    /// The terms under which [`Keyspace::find`] finds it. They must not change in place: store a
    /// changed clone with [`Keyspace::put`] instead.
    fn terms(&self) -> Vec<Vec<u8>> {
        Vec::new()
    }

    /// The other keys that writes to it change. In cluster mode they must be in its slot.
    fn linked_keys(&self) -> Vec<&[u8]> {
        Vec::new()
    }
}

impl Clone for Box<dyn Object> {
    fn clone(&self) -> Self {
        self.share()
    }
}

impl PartialEq for dyn Object {
    fn eq(&self, other: &Self) -> bool {
        is_equal(self, other)
    }
}

fn is_equal(own: &(impl Object + ?Sized), other: &dyn Object) -> bool {
    own.data_type().name == other.data_type().name && digested(own) == digested(other)
}

fn digested(object: &(impl Object + ?Sized)) -> u128 {
    let mut hasher = SipHasher::new();
    object.digest(&mut |part| part.hash(&mut hasher));
    hasher.finish128().as_u128()
}
