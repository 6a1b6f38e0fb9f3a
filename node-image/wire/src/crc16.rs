//! CRC-16/XMODEM (polynomial 0x1021, initial value 0), which maps keys to slots.
//!
//! It uses slicing-by-8. A byte followed by `n` more in its group of eight is looked up in the
//! table for `n` trailing zero bytes, and the eight results are XORed. The lookups are independent,
//! unlike those of a byte-by-byte loop.

#![allow(
    clippy::indexing_slicing,
    reason = "the indices are bytes, the tables have 256 entries; CRC steps are one expression"
)]

/// Bytes that are taken at a time.
const LANES: usize = 8;

/// `TABLES[n][byte]`: the CRC of `byte` followed by `n` zero bytes.
const TABLES: [[u16; 256]; LANES] = tables();

const fn tables() -> [[u16; 256]; LANES] {
    let mut tables = [[0; 256]; LANES];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = (byte as u16) << 8;
        let mut bit = 0;
        while bit < 8 {
            crc = if crc & 0x8000 != 0 { crc << 1 ^ 0x1021 } else { crc << 1 };
            bit += 1;
        }
        tables[0][byte] = crc;
        byte += 1;
    }
    let mut lane = 1;
    while lane < LANES {
        let mut byte = 0;
        while byte < 256 {
            let before = tables[lane - 1][byte];
            tables[lane][byte] = before << 8 ^ tables[0][(before >> 8) as usize];
            byte += 1;
        }
        lane += 1;
    }
    tables
}

/// The checksum of `bytes`.
pub(crate) fn crc16(bytes: &[u8]) -> u16 {
    let (eights, rest) = bytes.as_chunks::<LANES>();
    let mut crc: u16 = 0;
    for [a, b, c, d, e, f, g, h] in eights {
        let [high, low] = crc.to_be_bytes();
        crc = TABLES[7][usize::from(a ^ high)]
            ^ TABLES[6][usize::from(b ^ low)]
            ^ TABLES[5][usize::from(*c)]
            ^ TABLES[4][usize::from(*d)]
            ^ TABLES[3][usize::from(*e)]
            ^ TABLES[2][usize::from(*f)]
            ^ TABLES[1][usize::from(*g)]
            ^ TABLES[0][usize::from(*h)];
    }
    rest.iter().fold(crc, |crc, byte| crc << 8 ^ TABLES[0][usize::from((crc >> 8) as u8 ^ byte)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gives_the_check_value_of_the_specification() {
        assert_eq!(crc16(b"123456789"), 0x31c3);
        assert_eq!(crc16(b""), 0);
    }

    #[test]
    fn eight_bytes_at_a_time_are_the_same_as_bit_after_bit() {
        let bytes: Vec<u8> = (0..67_u32).map(|n| (n * 151 + 7) as u8).collect();
        for end in 0..=bytes.len() {
            let slowly = bytes[..end].iter().fold(0_u16, |crc, byte| {
                (0..8).fold(crc ^ u16::from(*byte) << 8, |crc, _| {
                    if crc & 0x8000 != 0 { crc << 1 ^ 0x1021 } else { crc << 1 }
                })
            });
            assert_eq!(crc16(&bytes[..end]), slowly, "{end} bytes");
        }
    }
}
