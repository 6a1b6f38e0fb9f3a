//! The annotations that divide an incremental AOF file into checksummed batches.
//!
//! An incremental file is a part of the effect log, written once per event loop turn. A line before
//! each batch gives its length, its checksum and its end offset in the log. Other readers of the
//! format skip the line, because it starts with `#`:
//!
//! ```text
//!   #HF 57 1042 9ab1c2d3 i<id> u<second id>:<until> s 51c0ffee
//!        |    |        |                            |        the line's own CRC32C
//!        |    |        CRC32C of the batch          everything before is durable
//!        |    offset of the log behind the batch
//!        bytes of the batch, which follow
//!   #+14                      here the log had 14 bytes that change nothing (PING)
//!   #-                        the next command is not of the log (SELECT at a file's begin)
//!   *3 $3 SET ...
//! ```
//!
//! In place of `s`, `d<bytes>` says that only that many bytes of the file are durable. The
//! replication id appears only when it differs from the previous line's.
//!
//! This allows the effect log to be rebuilt from the file, with every byte at its original offset.

use std::fmt::Write;

use super::BadCommand;

/// The prefix of a batch header line.
pub const START: &[u8] = b"#HF ";
/// The maximum length of a batch header line.
pub const LINE_BYTES_MAX: usize = 256;
const SUM_DIGITS: usize = 8;

/// The replication id, and the previous id with the offset at which the histories diverge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamNames {
    /// 40 letters and digits.
    pub id: [u8; 40],
    /// The previous replication id, and the offset up to which it is valid.
    pub second: Option<([u8; 40], u64)>,
}

/// A batch header line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchLine {
    /// Bytes of the batch.
    pub bytes: usize,
    /// The effect log offset at the end of the batch.
    pub end: u64,
    /// CRC32C of the batch.
    pub sum: u32,
    /// The replication ids, if they differ from those of the previous header.
    pub names: Option<StreamNames>,
    /// Everything before this line was durable when it was written.
    pub is_durable_before: bool,
    /// The file was durable up to this length when the line was written. It stands in for
    /// `is_durable_before` when batches were appended while the fsync ran.
    pub durable_bytes: Option<u64>,
    /// The log ends here: the node shut down cleanly.
    pub is_last: bool,
}

impl BatchLine {
    /// Appends the line.
    pub fn write(&self, out: &mut Vec<u8>) {
        let mut line = format!("#HF {} {} {:08x}", self.bytes, self.end, self.sum);
        let text = |id: &[u8; 40]| String::from_utf8_lossy(id).into_owned();
        // Writing into a string cannot fail.
        if let Some(names) = &self.names {
            let _ = write!(line, " i{}", text(&names.id));
            if let Some((id, until)) = &names.second {
                let _ = write!(line, " u{}:{until}", text(id));
            }
        }
        if self.is_durable_before {
            line.push_str(" s");
        }
        if let Some(bytes) = self.durable_bytes {
            let _ = write!(line, " d{bytes}");
        }
        if self.is_last {
            line.push_str(" e");
        }
        let sum = crc32c::crc32c(line.as_bytes());
        let _ = write!(line, " {sum:08x}\r\n");
        out.extend_from_slice(line.as_bytes());
    }

    /// Parses a line that begins with [`START`], including its line terminator.
    pub fn parse(line: &[u8]) -> Result<Self, BadCommand> {
        const BAD: BadCommand = BadCommand("a batch header is corrupt");
        let line = line.strip_suffix(b"\r\n").ok_or(BAD)?;
        let (said, sum) =
            line.split_at_checked(line.len().saturating_sub(SUM_DIGITS)).ok_or(BAD)?;
        let said = said.strip_suffix(b" ").ok_or(BAD)?;
        if hexadecimal(sum) != Some(crc32c::crc32c(said)) {
            return Err(BAD);
        }
        let text = said.strip_prefix(START).and_then(|text| std::str::from_utf8(text).ok());
        let mut tokens = text.ok_or(BAD)?.split(' ');
        let mut next = || tokens.next().ok_or(BAD);
        let bytes = next()?.parse().map_err(|_| BAD)?;
        let end = next()?.parse().map_err(|_| BAD)?;
        let sum = hexadecimal(next()?.as_bytes()).ok_or(BAD)?;
        let mut read = BatchLine {
            bytes,
            end,
            sum,
            names: None,
            is_durable_before: false,
            durable_bytes: None,
            is_last: false,
        };
        for token in tokens {
            read.add(token).ok_or(BAD)?;
        }
        Ok(read)
    }

    fn add(&mut self, token: &str) -> Option<()> {
        match token.split_at_checked(1)? {
            ("i", id) => {
                let id = id.as_bytes().try_into().ok()?;
                self.names = Some(StreamNames { id, second: None });
            }
            ("u", second) => {
                let (id, until) = second.split_once(':')?;
                let id = id.as_bytes().try_into().ok()?;
                self.names.as_mut()?.second = Some((id, until.parse().ok()?));
            }
            ("s", "") => self.is_durable_before = true,
            ("d", bytes) => self.durable_bytes = Some(bytes.parse().ok()?),
            ("e", "") => self.is_last = true,
            // Ignore fields added by later versions.
            _ => {}
        }
        Some(())
    }
}

fn hexadecimal(digits: &[u8]) -> Option<u32> {
    let text = std::str::from_utf8(digits).ok()?;
    if text.len() == SUM_DIGITS { u32::from_str_radix(text, 16).ok() } else { None }
}

/// Appends an annotation for log bytes that change no data and are not stored, such as a PING.
pub fn write_gap(out: &mut Vec<u8>, bytes: u64) {
    out.extend_from_slice(format!("#+{bytes}\r\n").as_bytes());
}

/// Appends an annotation that marks the next command as not part of the effect log.
pub fn write_own(out: &mut Vec<u8>) {
    out.extend_from_slice(b"#-\r\n");
}

/// An annotation within a batch, which relates the file to the effect log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Note {
    /// The log had this many bytes that change no data.
    Gap(u64),
    /// The next command is not part of the effect log.
    Own,
    /// Any other annotation.
    None,
}

impl Note {
    /// Parses an annotation, including its line terminator.
    pub fn parse(line: &[u8]) -> Note {
        let line = line.trim_ascii_end();
        let gap = line.strip_prefix(b"#+").and_then(|digits| std::str::from_utf8(digits).ok());
        match gap.and_then(|digits| digits.parse().ok()) {
            Some(bytes) => Note::Gap(bytes),
            None if line == b"#-" => Note::Own,
            None => Note::None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line() -> BatchLine {
        BatchLine {
            bytes: 57,
            end: 1042,
            sum: 0x00ab_c2d3,
            names: Some(StreamNames { id: [b'a'; 40], second: Some(([b'7'; 40], 900)) }),
            is_durable_before: true,
            durable_bytes: Some(4096),
            is_last: true,
        }
    }

    #[test]
    fn a_line_comes_back_and_is_an_annotation_to_others() {
        let plain = BatchLine {
            names: None,
            is_durable_before: false,
            durable_bytes: None,
            is_last: false,
            ..line()
        };
        for line in [line(), plain] {
            let mut bytes = Vec::new();
            line.write(&mut bytes);
            assert!(bytes.len() <= LINE_BYTES_MAX && bytes.starts_with(START));
            assert_eq!(
                super::super::read_command(&bytes),
                Ok(super::super::Step::Annotation(bytes.len()))
            );
            assert_eq!(BatchLine::parse(&bytes), Ok(line));
        }
    }

    #[test]
    fn every_flipped_bit_of_a_line_is_seen() {
        let mut bytes = Vec::new();
        line().write(&mut bytes);
        for index in 0..bytes.len() {
            for bit in 0..8 {
                bytes[index] ^= 1 << bit;
                // Changing the case of a hex digit in the checksum does not change its value.
                let same = BatchLine::parse(&bytes) == Ok(line());
                assert!(BatchLine::parse(&bytes).is_err() || same, "byte {index}, bit {bit}");
                bytes[index] ^= 1 << bit;
            }
        }
    }

    #[test]
    fn notes_say_what_the_log_had() {
        let mut bytes = Vec::new();
        write_gap(&mut bytes, 14);
        assert_eq!(Note::parse(&bytes), Note::Gap(14));
        bytes.clear();
        write_own(&mut bytes);
        assert_eq!(Note::parse(&bytes), Note::Own);
        assert_eq!(Note::parse(b"#TS:1234\r\n"), Note::None);
    }
}
