//! The payloads of `DUMP`, `RESTORE` and `MIGRATE` (one value), and of `FUNCTION DUMP` and
//! `FUNCTION RESTORE` (any number of libraries).
//!
//! ```text
//!   type | value          | version (u16 LE) | crc64 of all before (u64 LE)
//!   (opcode 245 | source)* | version          | crc64
//! ```

use super::cursor::{Cursor, HasRoom, Stop, TOO_LARGE};
use super::elements::{Begun, begin};
use super::format::version_of;
use super::templates::Templates;
use super::version::Version;
use super::writer::{Writer, WriterOptions};
use super::{Problem, RdbError, VERSION_WRITTEN, opcode};
use crate::crc64::crc64;
use crate::limits::Limits;
use crate::value::Value;

const FOOTER_BYTES: usize = 10;

/// Appends the footer to `body`, which is a type and its value.
pub fn seal_payload(mut body: Vec<u8>) -> Vec<u8> {
    let version = body.first().copied().map_or(VERSION_WRITTEN, version_of);
    body.extend_from_slice(&version.to_le_bytes());
    let sum = crc64(0, &body);
    body.extend_from_slice(&sum.to_le_bytes());
    body
}

/// The payload of `DUMP`.
pub fn dump_payload(value: &Value, limits: &Limits) -> Vec<u8> {
    let mut writer = Writer::bare(WriterOptions::with_limits(limits));
    writer.bare_value(value);
    seal_payload(writer.into_bytes())
}

/// The size of a value in a snapshot, without its type and its key. It is counted chunk by chunk.
pub fn saved_len(value: &Value, limits: &Limits) -> usize {
    let options = WriterOptions { checksum: false, ..WriterOptions::with_limits(limits) };
    let mut writer = Writer::bare(options);
    let (mut rest, mut bytes) = (writer.rest(value), 0);
    while writer.go_on(&mut rest) {
        bytes += writer.take().len();
    }
    bytes + writer.take().len()
}

/// Decodes a payload, with the thresholds of `limits`.
///
/// `RESTORE` reports [`Problem::Version`] and [`Problem::Checksum`], which concern the footer, as
/// `ERR DUMP payload version or checksum are wrong`, and other errors as `ERR Bad data format`.
pub fn restore_payload(payload: &[u8], limits: &Limits) -> Result<Value, RdbError> {
    restore(payload, limits, Cursor::new)
}

/// Like [`restore_payload`], but asks for room before each large allocation and about every `step`
/// bytes, and fails with [`TOO_LARGE`] without it. A payload can be a hundredth of its value.
pub fn restore_payload_within(
    payload: &[u8],
    limits: &Limits,
    step: usize,
    has_room: HasRoom<'_>,
) -> Result<Value, RdbError> {
    restore(payload, limits, |body| Cursor::within(body, step, has_room))
}

fn restore<'a>(
    payload: &'a [u8],
    limits: &Limits,
    cursor: impl FnOnce(&'a [u8]) -> Cursor<'a>,
) -> Result<Value, RdbError> {
    let read = |(version, body)| whole(version, cursor(body), limits);
    body(payload).and_then(read).map_err(|problem| RdbError { offset: 0, key: None, problem })
}

/// A copy of a payload with its checksum recomputed, for tests that corrupt payloads on purpose.
pub fn with_right_sum(payload: &[u8]) -> Vec<u8> {
    let mut right = payload.to_vec();
    if let Some((body, sum)) = right.split_last_chunk_mut::<8>() {
        *sum = crc64(0, body).to_le_bytes();
    }
    right
}

/// The error for a function library in the obsolete format of the Redis 7.0 release candidates.
pub(super) const EARLY_LIBRARY: Problem =
    Problem::Content("a function library in the pre-release format of Redis 7.0");

/// The payload of `FUNCTION DUMP`.
pub fn libraries_payload<S: AsRef<[u8]>>(
    sources: impl IntoIterator<Item = S>,
    options: WriterOptions,
) -> Vec<u8> {
    let mut writer = Writer::bare(options);
    for source in sources {
        writer.library(source.as_ref());
    }
    seal_payload(writer.into_bytes())
}

/// The sources of a payload's libraries, in its order; errors as with [`restore_payload`].
pub fn payload_libraries(payload: &[u8]) -> Result<Vec<Vec<u8>>, Problem> {
    libraries(Cursor::new(body(payload)?.1))
}

/// Like [`payload_libraries`], but asks for room as [`restore_payload_within`] does.
pub fn payload_libraries_within(
    payload: &[u8],
    step: usize,
    has_room: HasRoom<'_>,
) -> Result<Vec<Vec<u8>>, Problem> {
    libraries(Cursor::within(body(payload)?.1, step, has_room))
}

fn libraries(mut cursor: Cursor<'_>) -> Result<Vec<Vec<u8>>, Problem> {
    let mut sources = Vec::new();
    while !cursor.is_at_end() {
        let source = match cursor.byte() {
            Ok(opcode::FUNCTION) => cursor.string(),
            Ok(opcode::FUNCTION_BEFORE_7) => return Err(EARLY_LIBRARY),
            Ok(code) => return Err(Problem::Type { name: "value", code }),
            Err(stop) => Err(stop),
        };
        sources.push(source.map_err(problem)?);
    }
    Ok(sources)
}

/// Verifies a payload's footer, and returns its version and the bytes before the footer.
fn body(payload: &[u8]) -> Result<(Version, &[u8]), Problem> {
    let (body, footer) = payload.split_last_chunk::<FOOTER_BYTES>().ok_or(Problem::Checksum)?;
    let (version, sum) = footer.split_last_chunk::<8>().ok_or(Problem::Checksum)?;
    let summed = payload.get(..body.len() + version.len()).unwrap_or_default();
    let version = version.first_chunk::<2>().copied().map_or(0, u16::from_le_bytes);
    let version = Version::of_payload(version)?;
    let sum = u64::from_le_bytes(*sum);
    // Redis 8.8 accepts 0 for no checksum, and 8.10 replicates HIMPORT with such payloads.
    let is_omitted = sum == 0 && version.is_redis_since(14);
    if !is_omitted && sum != crc64(0, summed) {
        return Err(Problem::Checksum);
    }
    Ok((version, body))
}

fn problem(stop: Stop) -> Problem {
    match stop {
        Stop::Need(_) => Problem::Truncated,
        Stop::Bad(problem) => problem,
    }
}

fn whole(version: Version, mut cursor: Cursor<'_>, limits: &Limits) -> Result<Value, Problem> {
    let value = value(version, &mut cursor, limits);
    // The decoders of objects report any failure to read as damage.
    let value = value.map_err(|stop| if cursor.is_spent() { TOO_LARGE } else { problem(stop) })?;
    if cursor.is_at_end() { Ok(value) } else { Err(Problem::Damaged("bytes follow the value")) }
}

fn value(version: Version, cursor: &mut Cursor<'_>, limits: &Limits) -> Result<Value, Stop> {
    let code = cursor.byte()?;
    match begin(code, version, &Templates::default(), cursor, limits)? {
        Begun::Whole(value) => Ok(value),
        Begun::Partial(mut partial) => loop {
            let start = cursor.at();
            if partial.step(cursor, limits)? {
                break Ok(partial.take());
            }
            cursor.end_record(start)?;
        },
    }
}
