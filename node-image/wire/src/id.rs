//! Ids of nodes, shards, clusters and process incarnations.
//!
//! All are random bytes, printed as lower-case hexadecimal. They are distinct types, so that a
//! shard id cannot be used as a node id.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The text is not an id: wrong length or a character that is no hexadecimal digit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("failed to read an id of {digits} hexadecimal digits from {text:?}")]
pub struct ParseIdError {
    /// How many digits the id has.
    pub digits: usize,
    /// The input, truncated to 64 characters.
    pub text: String,
}

/// The value of each byte as a hexadecimal digit; above 15 if it is not one.
const WORTH: [u8; 256] = {
    let mut table = [u8::MAX; 256];
    let (mut rest, mut byte) = (table.as_mut_slice(), 0u8);
    while let [cell, behind @ ..] = rest {
        if let Some(worth) = (byte as char).to_digit(16) {
            *cell = worth as u8;
        }
        (rest, byte) = (behind, byte.wrapping_add(1));
    }
    table
};

fn parse_hex<const N: usize>(digits: &[u8]) -> Result<[u8; N], ParseIdError> {
    let (mut bytes, mut all) = ([0; N], 0);
    for (byte, pair) in bytes.iter_mut().zip(digits.as_chunks::<2>().0) {
        let [high, low] = pair.map(|digit| *WORTH.get(usize::from(digit)).unwrap_or(&u8::MAX));
        *byte = high << 4 | low;
        all |= high | low;
    }
    if digits.len() != N * 2 || all > 15 {
        let text = String::from_utf8_lossy(digits).chars().take(64).collect();
        return Err(ParseIdError { digits: N * 2, text });
    }
    Ok(bytes)
}

/// Packets contain many ids, so this avoids the slow general formatter.
fn digit(half: u8) -> u8 {
    if half < 10 { b'0' + half } else { b'a' + half - 10 }
}

macro_rules! id {
    ($(#[$doc:meta])* $name:ident, $bytes:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
        pub struct $name(pub [u8; $bytes]);

        /// Byte order. Comparing the first eight bytes as one number almost always decides, which
        /// matters because every table of the bus is ordered by id.
        impl Ord for $name {
            #[inline]
            fn cmp(&self, other: &Self) -> Ordering {
                let head = |id: &Self| id.0.first_chunk().copied().map(u64::from_be_bytes);
                head(self).cmp(&head(other)).then_with(|| self.0.cmp(&other.0))
            }
        }

        impl PartialOrd for $name {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl $name {

            /// The id's bytes.
            pub fn as_bytes(&self) -> &[u8; $bytes] {
                &self.0
            }

            /// Parses the hexadecimal form used in packets and files.
            pub fn from_ascii(digits: &[u8]) -> Result<Self, ParseIdError> {
                parse_hex(digits).map(Self)
            }

            /// The hexadecimal form used in packets and files.
            pub(crate) fn to_ascii(self) -> [u8; $bytes * 2] {
                let mut digits = [0; $bytes * 2];
                for (pair, byte) in digits.as_chunks_mut().0.iter_mut().zip(self.0) {
                    *pair = [digit(byte >> 4), digit(byte & 15)];
                }
                digits
            }

            /// True for the all-zero id, which is never generated and means "none" in fields.
            pub fn is_zero(&self) -> bool {
                self.0.iter().all(|byte| *byte == 0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(std::str::from_utf8(&self.to_ascii()).map_err(|_| fmt::Error)?)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({self})", stringify!($name))
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                Self::from_ascii(text.as_bytes())
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = String::deserialize(deserializer)?;
                text.parse().map_err(serde::de::Error::custom)
            }
        }
    };
}

id! {
    /// A node's identity, independent of its address: 40 digits.
    NodeId, 20
}
id! {
    /// Which shard a primary and its replicas form: 40 digits.
    ShardId, 20
}
id! {
    /// Which cluster a node belongs to (`holdfast-cluster-id`): 40 digits.
    ClusterId, 20
}
id! {
    /// One incarnation of a process, generated at each start: 32 digits.
    BootId, 16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_reads_back_what_it_prints() {
        let text = "0123456789abcdef0123456789abcdef01234567";
        let id: NodeId = text.parse().unwrap();
        assert_eq!(id.to_string(), text);
        assert_eq!(NodeId::from_ascii(text.as_bytes()).unwrap(), id);
    }

    #[test]
    fn ids_are_ordered_by_their_bytes() {
        let id = |first, eighth, last| {
            let mut bytes = [7; 20];
            (bytes[0], bytes[7], bytes[19]) = (first, eighth, last);
            NodeId(bytes)
        };
        let all = [id(0, 9, 9), id(1, 0, 255), id(1, 200, 0), id(1, 200, 1), id(255, 0, 0)];
        assert!(all.is_sorted() && all.map(|id| id.0).is_sorted());
        assert_eq!(all[2].cmp(&all[2]), Ordering::Equal);
    }

    #[test]
    fn an_id_of_wrong_length_or_digits_is_refused() {
        for text in ["", "01", "g123456789abcdef0123456789abcdef01234567", &"é".repeat(20)] {
            assert!(text.parse::<NodeId>().is_err(), "{text}");
        }
        assert!(NodeId::from_ascii(&[0xff; 40]).is_err());
    }
}
