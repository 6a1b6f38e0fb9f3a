//! A file that makes the latest text durable with one small write.
//!
//! Replacing a file commits the file system's journal, including other writers' data. On a busy
//! disk that takes seconds, and votes and claims would wait for it. This file's blocks are written
//! in advance, so a text costs one in-place write and a sync of only that:
//!
//! ```text
//!   | magic, edition 8, length, sum | text ... |      | magic, edition 9, length, sum | text ... |
//!   '-- first half of the file ---------------'      '-- second half, written by turns ---------'
//! ```
//!
//! A crash can tear the half being written. Its checksum reveals that, and the other half has the
//! previous text.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use crate::base::durable;

const MAGIC: &[u8; 8] = b"HFEDITN1";
/// Magic, edition, text length, and a CRC32C of those fields and the text.
const HEAD: usize = 8 + 8 + 4 + 4;
const HALF_MIN: usize = 64 * 1024;

/// The file, open for writing.
#[derive(Debug)]
pub(crate) struct Journal {
    file: File,
    half: usize,
    /// The half that the next text goes to.
    second: bool,
}

impl Journal {
    /// Creates a blank journal, replacing any old one, with room for twice `text_len`.
    pub(crate) fn create(path: &Path, text_len: usize) -> io::Result<Self> {
        let half = (2 * text_len + HEAD).next_power_of_two().max(HALF_MIN);
        let temporary = durable::temporary_beside(path);
        let mut file = File::create(&temporary)?;
        // Write real zeros. Allocating blocks later would need a file system journal commit.
        file.write_all(&vec![0; 2 * half])?;
        file.sync_all()?;
        durable::publish(&temporary, path)?;
        Ok(Self { file, half, second: false })
    }

    /// True if a text of this length fits.
    pub(crate) fn fits(&self, text_len: usize) -> bool {
        HEAD + text_len <= self.half
    }

    /// Makes a text durable. The previous one stays intact until then.
    pub(crate) fn write(&mut self, edition: u64, text: &str) -> io::Result<()> {
        let mut record = Vec::with_capacity(HEAD + text.len());
        record.extend_from_slice(MAGIC);
        record.extend_from_slice(&edition.to_le_bytes());
        record.extend_from_slice(&u32::try_from(text.len()).unwrap_or(u32::MAX).to_le_bytes());
        let sum = crc32c::crc32c_append(crc32c::crc32c(&record), text.as_bytes());
        record.extend_from_slice(&sum.to_le_bytes());
        record.extend_from_slice(text.as_bytes());
        let at = if self.second { self.half } else { 0 };
        self.file.write_all_at(&record, at as u64)?;
        self.file.sync_data()?;
        if self.file.metadata()?.nlink() == 0 {
            // A restart would not find a deleted file.
            return Err(io::Error::new(io::ErrorKind::NotFound, "the journal file was deleted"));
        }
        self.second = !self.second;
        Ok(())
    }
}

/// Returns the journal's newest intact text, or `None` if there is no text or no journal. The text
/// is durable on return, even if its writer crashed before syncing.
pub(crate) fn read(path: &Path) -> io::Result<Option<String>> {
    let mut file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        result => result?,
    };
    file.sync_data()?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    let (first, second) = bytes.split_at(bytes.len() / 2);
    let newest = [first, second].into_iter().filter_map(parse).max_by_key(|(edition, _)| *edition);
    Ok(newest.map(|(_, text)| text))
}

fn parse(half: &[u8]) -> Option<(u64, String)> {
    let (head, rest) = half.split_at_checked(HEAD)?;
    let (summed, sum) = head.split_at(HEAD - 4);
    let (magic, numbers) = summed.split_at(MAGIC.len());
    let (edition, len) = numbers.split_at(8);
    let len = u32::from_le_bytes(len.try_into().ok()?) as usize;
    let text = rest.get(..len)?;
    let is_whole = crc32c::crc32c_append(crc32c::crc32c(summed), text).to_le_bytes() == sum;
    let edition = u64::from_le_bytes(edition.try_into().ok()?);
    (magic == MAGIC && is_whole).then(|| Some((edition, String::from_utf8(text.to_vec()).ok()?)))?
}

/// The path of a file's journal.
pub(crate) fn path_of(file: &Path) -> PathBuf {
    let mut name = file.file_name().unwrap_or_default().to_owned();
    name.push(".journal");
    file.with_file_name(name)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_newest_whole_text_is_read_however_the_last_one_is_torn() {
        let dir = tempfile::tempdir().unwrap();
        let path = path_of(&dir.path().join("nodes.conf"));
        assert_eq!(read(&path).unwrap(), None);
        let mut journal = Journal::create(&path, 100).unwrap();
        assert_eq!(read(&path).unwrap(), None);
        journal.write(7, "seven").unwrap();
        assert_eq!(read(&path).unwrap().as_deref(), Some("seven"));
        journal.write(9, "nine").unwrap();
        let before = fs::read(&path).unwrap();
        journal.write(10, "ten, and longer").unwrap();
        let after = fs::read(&path).unwrap();
        assert_eq!(read(&path).unwrap().as_deref(), Some("ten, and longer"));
        let record = HEAD + "ten, and longer".len();
        for torn in 0..record {
            let mut bytes = before.clone();
            bytes[..torn].copy_from_slice(&after[..torn]);
            fs::write(&path, bytes).unwrap();
            assert_eq!(read(&path).unwrap().as_deref(), Some("nine"), "{torn} bytes");
        }
    }

    #[test]
    fn a_text_that_has_no_room_is_known_before() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        let journal = Journal::create(&path, 0).unwrap();
        assert!(journal.fits(HALF_MIN - HEAD) && !journal.fits(HALF_MIN));
        assert!(Journal::create(&path, HALF_MIN).unwrap().fits(2 * HALF_MIN));
    }

    #[test]
    fn bytes_that_are_no_journal_hold_no_text() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        for bytes in [&b""[..], b"x", b"HFEDITN1", &[0xff; 100]] {
            fs::write(&path, bytes).unwrap();
            assert_eq!(read(&path).unwrap(), None);
        }
    }
}
