//! What a command may ask of the node: one database at one instant.

use std::any::Any;

use crate::command::Error;
use crate::object::Object;

/// For [`Keyspace::changed`].
pub(crate) const NO_EVENT: &str = "";

/// A command may take this much without asking.
pub(crate) const SMALL_NEED_BYTES: usize = 1 << 20;

/// One database at one instant. A key that holds a string, list or other type of the store itself
/// gives [`Error::WRONG_TYPE`].
pub trait Keyspace {
    /// The value of a key.
    fn object(&mut self, key: &[u8]) -> Result<Option<&dyn Object>, Error>;

    /// Calls `change` with the value of a key, if there is one.
    fn update(&mut self, key: &[u8], change: &mut dyn FnMut(&mut dyn Object)) -> Result<(), Error>;

    /// Sets a key, whatever it held, and keeps its expiry.
    fn put(&mut self, key: &[u8], object: Box<dyn Object>);

    /// Removes a key. Returns false if there is none.
    fn remove(&mut self, key: &[u8]) -> bool;

    /// The keys whose [`Object::terms`] include this one, sorted. Fails in a cluster if another
    /// shard has slots, because the answer would be incomplete, unless [`Self::is_partial`].
    /// `None` if there are more than `max`.
    fn find(&mut self, term: &[u8], max: usize) -> Result<Option<Vec<Vec<u8>>>, Error>;

    /// Whether a gateway joins the reply with those of the other shards.
    fn is_partial(&self) -> bool;

    /// Whether the client may read a key that is not among the arguments.
    fn may_read(&self, key: &[u8]) -> bool;

    /// False if the keys are in different slots of a cluster. A replica never refuses.
    fn shares_slot(&self, key: &[u8], other: &[u8]) -> bool;

    /// Call before a large allocation whose size an argument sets. Fails if it would not fit into
    /// `maxmemory`. A replica never refuses.
    fn reserve(&mut self, bytes: usize) -> Result<(), Error>;

    /// How many bytes the command may still allocate while it runs, whether or not it keeps them.
    /// A replica has no limit. Only a command with a large need asks.
    fn spare_bytes(&self) -> usize;

    /// What a write calls now and then while it replaces many small blocks. The allocator may put
    /// them on other pages than those that they leave, so this returns free pages near the limit.
    fn purge_hook(&self) -> fn();

    /// Reports a changed key to WATCH and client tracking, and publishes a keyspace event. If the
    /// key is gone, `del` follows. With an empty `event`, neither is published.
    fn changed(&mut self, key: &[u8], event: &str);

    /// Replicas run these arguments. They must give the same result at any time.
    fn log(&mut self, args: &[&[u8]]);

    /// Whether the command comes from a replication stream or a log. It has then succeeded on a
    /// server that may have had other limits.
    fn is_replay(&self) -> bool;

    /// Unix time in milliseconds.
    fn now_ms(&self) -> i64;

    /// A random number for a read. A write must not use it, because replicas get another.
    fn seed(&mut self) -> u64;
}

/// The error of a command whose `work` needs more than [`Keyspace::spare_bytes`].
pub(crate) fn out_of_memory(work: &str, spare_bytes: usize) -> Error {
    Error::text(format!(
        "OOM {work} needs more than the {spare_bytes} bytes that are free; split the request, or \
         raise the memory limit"
    ))
}

/// False for a regular expression that is short, and has neither counts nor Unicode classes.
pub(crate) fn may_compile_large(pattern: &[u8]) -> bool {
    pattern.len() > 64 || pattern.iter().any(|byte| matches!(byte, b'{' | b'\\'))
}

impl dyn Keyspace + '_ {
    /// [`Keyspace::spare_bytes`], unless so many bytes need no check.
    pub(crate) fn spare_for(&self, bytes: usize) -> usize {
        if bytes < SMALL_NEED_BYTES { usize::MAX } else { self.spare_bytes() }
    }

    /// Call before any change, with the memory that some `work` of the command takes.
    pub(crate) fn afford(&self, bytes: usize, work: &str) -> Result<(), Error> {
        let spare = self.spare_for(bytes);
        if bytes <= spare { Ok(()) } else { Err(out_of_memory(work, spare)) }
    }

    /// Reports a change to the key at position 1, and logs the arguments.
    pub(crate) fn commit(&mut self, args: &[&[u8]], event: &str) {
        self.changed(key_of(args), event);
        self.log(args);
    }

    /// The value of a key, which must be a `T`.
    pub(crate) fn get<T: Object>(&mut self, key: &[u8]) -> Result<Option<&T>, Error> {
        let object = self.object(key)?.map(|object| object as &dyn Any);
        object.map(|object| object.downcast_ref().ok_or(Error::WRONG_TYPE)).transpose()
    }

    /// Modifies the value of a key, which must be a `T`. Returns `None` if there is none.
    pub(crate) fn modify<T: Object, R>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(&mut T) -> Result<R, Error>,
    ) -> Result<Option<R>, Error> {
        let (mut change, mut result) = (Some(change), None);
        self.update(key, &mut |object| {
            let typed = (object as &mut dyn Any).downcast_mut().ok_or(Error::WRONG_TYPE);
            result = change.take().map(|change| typed.and_then(change));
        })?;
        result.transpose()
    }
}

/// The key of a command that has it at position 1.
pub(crate) fn key_of<'a>(args: &[&'a [u8]]) -> &'a [u8] {
    args.get(1).copied().unwrap_or_default()
}
