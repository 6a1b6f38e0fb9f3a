//! Decompresses a snapshot that Valkey 9.2 has written with `rdbcompression lz4`.
//!
//! ```text
//!   envelope:   "VCS"  version  codec  0  content
//!   LZ4 frame:  magic  flags  block-size  [size]  checksum  (length  block  [xxh32])*  0  [xxh32]
//! ```
//!
//! The frame decoder of `lz4_flex` pulls from a blocking reader, so only its blocks are used. One
//! block is decompressed at a time, because it can grow 255-fold. The snapshot inside has no CRC:
//! it is complete only once the frame's checksums have matched.

use xxhash_rust::xxh32::{Xxh32, xxh32};

use super::Problem;
use super::cursor::{Cursor, Stop, damaged};

/// How a compressed snapshot begins.
pub const COMPRESSED_MAGIC: &[u8] = b"VCS";

const INDEPENDENT_BLOCKS: u8 = 0x20;
const BLOCK_CHECKSUMS: u8 = 0x10;
const CONTENT_SIZE: u8 = 0x08;
const CONTENT_CHECKSUM: u8 = 0x04;
/// In the length of a block.
const UNCOMPRESSED: u32 = 1 << 31;

/// How far back a block can refer.
const WINDOW_BYTES: usize = 64 << 10;
const GROWTH_MAX: usize = 255;

const CORRUPT: &str = "the LZ4 frame is corrupt";
const OTHER_CODEC: Problem = Problem::Content(
    "a compression other than LZ4; save the file again with `rdbcompression` set to lz4 or yes",
);

#[derive(Default)]
pub(super) struct Frame {
    input: Vec<u8>,
    at: usize,
    offset: u64,
    /// The flags and the size of the largest block, once they have been read.
    header: Option<(u8, usize)>,
    /// The latest output.
    window: Vec<u8>,
    checksum: Xxh32,
    is_ended: bool,
}

impl std::fmt::Debug for Frame {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Frame").field("offset", &self.offset).finish_non_exhaustive()
    }
}

impl Frame {
    pub(super) fn feed(&mut self, bytes: &[u8]) {
        self.input.drain(..std::mem::take(&mut self.at));
        self.input.extend_from_slice(bytes);
    }

    /// Compressed bytes that have been read.
    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    /// The bytes after the frame, once it has ended.
    pub(super) fn leftover(&self) -> Option<&[u8]> {
        self.input.get(self.at..).filter(|_| self.is_ended)
    }

    /// Reads the header, a block or the end, and appends any content to `out`.
    pub(super) fn step(&mut self, out: &mut Vec<u8>) -> Result<(), Stop> {
        let mut cursor = Cursor::new(self.input.get(self.at..).unwrap_or_default());
        match self.header {
            _ if self.is_ended => return Err(Stop::Bad(Problem::Truncated)),
            None => self.header = Some(header(&mut cursor)?),
            Some((flags, bytes_max)) => {
                if let Some(content) = block(&mut cursor, flags, bytes_max, &self.window)? {
                    self.checksum.update(&content);
                    out.extend_from_slice(&content);
                    if self.window.len() > 2 * WINDOW_BYTES {
                        self.window.drain(..self.window.len() - WINDOW_BYTES);
                    }
                    if flags & INDEPENDENT_BLOCKS == 0 {
                        self.window.extend(content);
                    }
                } else {
                    if flags & CONTENT_CHECKSUM != 0 {
                        verify(&mut cursor, self.checksum.digest())?;
                    }
                    self.is_ended = true;
                }
            }
        }
        self.at += cursor.at();
        self.offset += cursor.at() as u64;
        Ok(())
    }
}

fn header(cursor: &mut Cursor<'_>) -> Result<(u8, usize), Stop> {
    if cursor.take(7)? != b"VCS\x01\x01\x00\x01" {
        return Err(Stop::Bad(OTHER_CODEC));
    }
    let magic = u32::from_le_bytes(cursor.array()?);
    let [flags, size] = cursor.clone().array()?;
    let descriptor = cursor.take(if flags & CONTENT_SIZE == 0 { 2 } else { 10 })?;
    let is_intact = cursor.byte()? == (xxh32(descriptor, 0) >> 8) as u8;
    // Version 1 without a dictionary, and blocks of 64 KiB to 4 MiB.
    if magic != 0x184d_2204 || !is_intact || flags & 0xc3 != 0x40 || size & 0xcf != 0x40 {
        return damaged(CORRUPT);
    }
    Ok((flags, 256 << (2 * (size >> 4))))
}

/// The content of the next block, or `None` after the last.
fn block(
    cursor: &mut Cursor<'_>,
    flags: u8,
    bytes_max: usize,
    window: &[u8],
) -> Result<Option<Vec<u8>>, Stop> {
    let length @ 1.. = u32::from_le_bytes(cursor.array()?) else { return Ok(None) };
    if (length & !UNCOMPRESSED) as usize > bytes_max {
        return damaged(CORRUPT);
    }
    let block = cursor.take((length & !UNCOMPRESSED).into())?;
    if flags & BLOCK_CHECKSUMS != 0 {
        verify(cursor, xxh32(block, 0))?;
    }
    if length & UNCOMPRESSED != 0 {
        return Ok(Some(block.to_vec()));
    }
    let mut content = vec![0; bytes_max.min(block.len() * GROWTH_MAX)];
    let len = lz4_flex::block::decompress_into_with_dict(block, &mut content, window);
    content.truncate(len.or_else(|_| damaged(CORRUPT))?);
    Ok(Some(content))
}

fn verify(cursor: &mut Cursor<'_>, checksum: u32) -> Result<(), Stop> {
    if cursor.array()? == checksum.to_le_bytes() {
        Ok(())
    } else {
        Err(Stop::Bad(Problem::Checksum))
    }
}
