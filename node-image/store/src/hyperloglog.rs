//! HyperLogLog: counts distinct elements in at most 12 KiB, with a standard error of 0.81 %.
//!
//! Clients can GET, SET and DUMP the string, so its layout matches Redis byte for byte:
//!
//! ```text
//!   0      4    5    8           16
//!   "HYLL" form 000  cardinality registers ...
//! ```
//!
//! The cardinality is an 8-byte little-endian cache; its highest bit marks it stale. There are
//! 16384 registers. The low 14 bits of an element's hash select a register. The register keeps the
//! longest run of zeros seen in the remaining bits, plus one.
//!
//! ```text
//!   form 0, dense   six bits a register, lowest bits first: 12288 bytes       [`dense`]
//!   form 1, sparse  runs of equal registers, for sets of few elements        [`sparse`]
//! ```
//!
//! The sparse form becomes dense when it exceeds a size limit or holds a value above 32. Reading
//! terminates for any string that a client may have set, and returns [`Corrupt`] if it is invalid.

mod dense;
mod estimate;
mod sparse;

use dense::DENSE_BYTES;

/// Number of registers.
pub const REGISTERS: usize = 1 << INDEX_BITS;

const INDEX_BITS: u32 = 14;

/// The hash bits in which the run of zeros is counted. A register's maximum is one more.
const RUN_BITS: u32 = 64 - INDEX_BITS;

const HEADER_BYTES: usize = 16;
const MAGIC: &[u8] = b"HYLL";
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
const STALE: u8 = 0x80;

/// All registers, a byte each.
pub(crate) type Registers = [u8; REGISTERS];

/// The string is not a HyperLogLog at all.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the string is not a HyperLogLog")]
pub struct NotHyperLogLog;

/// The header is valid, but the registers are not.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the registers of the HyperLogLog are corrupt")]
pub struct Corrupt;

/// Creates an empty HyperLogLog in the sparse form.
pub fn new() -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_BYTES + 2);
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&[SPARSE, 0, 0, 0]);
    bytes.extend_from_slice(&[0; 8]);
    sparse::write_zeros(&mut bytes, REGISTERS);
    bytes
}

/// Checks the header and, for the dense form, the length.
pub fn check(bytes: &[u8]) -> Result<(), NotHyperLogLog> {
    let right = match bytes.get(..HEADER_BYTES) {
        Some([b'H', b'Y', b'L', b'L', DENSE, ..]) => bytes.len() == HEADER_BYTES + DENSE_BYTES,
        Some([b'H', b'Y', b'L', b'L', SPARSE, ..]) => true,
        _ => false,
    };
    if right { Ok(()) } else { Err(NotHyperLogLog) }
}

/// Whether it is in the sparse form.
pub fn is_sparse(bytes: &[u8]) -> bool {
    bytes.get(MAGIC.len()) == Some(&SPARSE)
}

/// The cached cardinality, unless it is stale.
pub fn cached(bytes: &[u8]) -> Option<u64> {
    let cache = bytes.get(8..HEADER_BYTES)?;
    let number = u64::from_le_bytes(cache.try_into().ok()?);
    (number >> 63 == 0).then_some(number)
}

/// Stores a cardinality in the header's cache.
pub fn cache(bytes: &mut [u8], cardinality: u64) {
    if let Some(cell) = bytes.get_mut(8..HEADER_BYTES) {
        cell.copy_from_slice(&(cardinality & (u64::MAX >> 1)).to_le_bytes());
    }
}

/// Marks the cached cardinality as stale.
pub fn forget_cached(bytes: &mut [u8]) {
    if let Some(highest) = bytes.get_mut(HEADER_BYTES - 1) {
        *highest |= STALE;
    }
}

/// Adds an element and returns whether a register changed. The sparse form is converted to dense if
/// it would exceed `sparse_bytes_max`.
pub fn add(bytes: &mut Vec<u8>, element: &[u8], sparse_bytes_max: usize) -> Result<bool, Corrupt> {
    let (index, value) = offer(element);
    raise(bytes, index, value, sparse_bytes_max)
}

/// The register index and the candidate value for an element.
fn offer(element: &[u8]) -> (usize, u8) {
    // The seed is part of the format.
    let hash = holdfast_types::murmur::hash(element, 0xadc8_3b19);
    let index = hash as usize & (REGISTERS - 1);
    // A sentinel bit limits the run of zeros to `RUN_BITS`.
    let run = (hash >> INDEX_BITS) | 1 << RUN_BITS;
    (index, run.trailing_zeros() as u8 + 1)
}

/// Raises a register to `value` if it is lower. Returns whether it changed.
fn raise(
    bytes: &mut Vec<u8>,
    index: usize,
    value: u8,
    sparse_bytes_max: usize,
) -> Result<bool, Corrupt> {
    if is_sparse(bytes) {
        match sparse::raise(bytes, index, value, sparse_bytes_max)? {
            sparse::Raised::Yes => return Ok(true),
            sparse::Raised::No => return Ok(false),
            sparse::Raised::DoesNotFit => make_dense(bytes)?,
        }
    }
    Ok(dense::raise(bytes.get_mut(HEADER_BYTES..).unwrap_or_default(), index, value))
}

/// Changes to the dense form, if it is sparse.
pub fn make_dense(bytes: &mut Vec<u8>) -> Result<(), Corrupt> {
    if !is_sparse(bytes) {
        return Ok(());
    }
    let mut registers = [0; REGISTERS];
    merge_into(&mut registers, bytes)?;
    let mut new = Vec::with_capacity(HEADER_BYTES + DENSE_BYTES);
    new.extend_from_slice(bytes.get(..HEADER_BYTES).ok_or(Corrupt)?);
    if let Some(form) = new.get_mut(MAGIC.len()) {
        *form = DENSE;
    }
    dense::write(&mut new, &registers);
    *bytes = new;
    Ok(())
}

/// Raises each register to that of a HyperLogLog.
pub fn merge_into(registers: &mut Registers, bytes: &[u8]) -> Result<(), Corrupt> {
    let body = bytes.get(HEADER_BYTES..).ok_or(Corrupt)?;
    if !is_sparse(bytes) {
        dense::merge_into(registers, body);
        return Ok(());
    }
    sparse::each_run(body, |from, len, value| {
        if value > 0 {
            let run = registers.get_mut(from..from + len).unwrap_or_default();
            run.iter_mut().for_each(|register| *register = (*register).max(value));
        }
    })
}

/// Merges `registers` into a HyperLogLog. If `dense` is set, first converts it to the dense form.
pub fn raise_all(
    bytes: &mut Vec<u8>,
    registers: &Registers,
    dense: bool,
    sparse_bytes_max: usize,
) -> Result<(), Corrupt> {
    if dense {
        make_dense(bytes)?;
    }
    if !is_sparse(bytes) {
        let mut merged = *registers;
        merge_into(&mut merged, bytes)?;
        bytes.truncate(HEADER_BYTES);
        dense::write(bytes, &merged);
        return Ok(());
    }
    for (index, value) in registers.iter().enumerate().filter(|(_, value)| **value > 0) {
        raise(bytes, index, *value, sparse_bytes_max)?;
    }
    Ok(())
}

/// Estimates the cardinality from the registers, ignoring the cache.
pub fn cardinality(bytes: &[u8]) -> Result<u64, Corrupt> {
    let body = bytes.get(HEADER_BYTES..).ok_or(Corrupt)?;
    let mut histogram = estimate::Histogram::default();
    if is_sparse(bytes) {
        sparse::each_run(body, |_, len, value| histogram.add(value, len))?;
    } else {
        dense::each(body, |value| histogram.add(value, 1));
    }
    Ok(histogram.estimate())
}

/// Estimates the cardinality of unpacked registers.
pub fn cardinality_of(registers: &Registers) -> u64 {
    let mut histogram = estimate::Histogram::default();
    registers.iter().for_each(|value| histogram.add(*value, 1));
    histogram.estimate()
}

/// The runs of the sparse form as PFDEBUG DECODE prints them, such as `Z:16382 v:1,2`.
pub fn shown(bytes: &[u8]) -> Result<String, Corrupt> {
    sparse::shown(bytes.get(HEADER_BYTES..).ok_or(Corrupt)?)
}

#[cfg(test)]
mod tests;
