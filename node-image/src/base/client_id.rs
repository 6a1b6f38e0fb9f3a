//! The identifier of a client connection.

/// Names a client, also after it has gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ClientId {
    /// Place in the slab.
    pub place: usize,
    /// The id that CLIENT ID tells; never used twice.
    pub serial: u64,
}
