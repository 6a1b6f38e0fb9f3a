//! The thresholds at which collections change encoding, and the seed of all hash tables.
//!
//! Thresholds can be reconfigured at run time, so each write takes them as an argument. A
//! collection keeps its encoding until a write crosses a current threshold.

use siphasher::sip::SipHasher13;

/// The SipHash-1-3 key. It comes from the operating system, so that an attacker cannot craft
/// colliding keys. In simulation it is fixed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashSeed(pub [u8; 16]);

impl HashSeed {
    /// The hash of a key or a field.
    pub(crate) fn hash(&self, bytes: &[u8]) -> u32 {
        SipHasher13::new_with_key(&self.0).hash(bytes) as u32
    }
}

/// The size from which a list element gets a plain node of its own. Tests can override it.
pub const LIST_PLAIN_FROM_BYTES: usize = 1 << 30;

/// Thresholds of `*-max-listpack-*`, under their names in the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// A hash with more fields than this becomes a table.
    pub hash_max_listpack_entries: usize,
    /// A hash with a longer field or value than this becomes a table.
    pub hash_max_listpack_value: usize,
    /// Positive: elements per list node. -1 to -5: bytes per node, 4 KiB to 64 KiB.
    pub list_max_listpack_size: i32,
    /// A list element of at least this size gets its own node, so that nothing else is moved or
    /// compressed with it. At most 4 GiB.
    pub list_plain_from_bytes: usize,
    /// List nodes left uncompressed at each end; the rest are compressed. 0 disables compression.
    pub list_compress_depth: usize,
    /// A set of numbers with more members than this becomes a table.
    pub set_max_intset_entries: usize,
    /// A set with more members than this becomes a table, unless all are numbers; 0 as in Redis
    /// 7.0.
    pub set_max_listpack_entries: usize,
    /// A set with a longer member than this becomes a table.
    pub set_max_listpack_value: usize,
    /// A sorted set with more members than this becomes large.
    pub zset_max_listpack_entries: usize,
    /// A sorted set with a longer member than this becomes large.
    pub zset_max_listpack_value: usize,
    /// The maximum bytes per stream node; 0 for no limit.
    pub stream_node_max_bytes: usize,
    /// The maximum entries per stream node; 0 for no limit.
    pub stream_node_max_entries: usize,
    /// Write expiring hash fields in the RDB format of Redis instead of Valkey's.
    pub redis_dialect: bool,
    /// The seed of hash tables inside values.
    pub seed: HashSeed,
}

impl Limits {
    /// The defaults of Redis 7.
    pub fn new(seed: HashSeed) -> Self {
        Self {
            hash_max_listpack_entries: 512,
            hash_max_listpack_value: 64,
            list_max_listpack_size: -2,
            list_plain_from_bytes: LIST_PLAIN_FROM_BYTES,
            list_compress_depth: 0,
            set_max_intset_entries: 512,
            set_max_listpack_entries: 128,
            set_max_listpack_value: 64,
            zset_max_listpack_entries: 128,
            zset_max_listpack_value: 64,
            stream_node_max_bytes: 4096,
            stream_node_max_entries: 100,
            redis_dialect: false,
            seed,
        }
    }
}
