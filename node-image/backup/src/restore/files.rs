//! Reads the RDB files of an import, which may be compressed and encrypted. The content decides,
//! not the name.

use std::io::{self, Read};
use std::sync::mpsc::{Receiver, sync_channel};

use flate2::read::MultiGzDecoder;
use holdfast_store::rdb::COMPRESSED_MAGIC;
use holdfast_store::rdb::Item;
use holdfast_wire::slot::SlotSet;

use super::{Filter, Rdb};
use crate::encryption::{self, Keys};
use crate::error::{Error, Reason, Result};
use crate::format::OBJECT_BYTES_MAX;
use crate::meter::Meter;
use crate::store::{Bucket, Store as _, in_parallel};
use crate::target::Sink;

/// Enough to recognize a tar archive.
const HEAD_BYTES: u64 = 512;
const CHUNK_BYTES: u64 = 128 << 10;
/// LZ4 can grow 255-fold, so the free memory is checked more often.
const LZ4_CHUNK_BYTES: usize = 4 << 10;
/// What Valkey puts before a zstd frame. The RDB reader itself knows only LZ4.
const ZSTD_ENVELOPE: &[u8] = b"VCS\x01\x02\x00\x01";
/// The end mark that `redis-cli --rdb -` leaves after a snapshot.
const MARK_BYTES: usize = 40;
/// An upload may have encrypted a compressed file, and compressed it again.
const LAYERS_MAX: usize = 3;

/// Returns the number of keys.
pub(crate) fn read_files(
    bucket: &Bucket,
    paths: &[String],
    sink: &mut dyn Sink,
    meter: &Meter,
    now_ms: i64,
) -> Result<u64> {
    let sizes: Vec<u64> = paths.iter().map(|path| bucket.size(path)).collect::<Result<_>>()?;
    meter.start(sizes.iter().sum(), "reading the RDB files".to_owned());
    let mut filter = Filter { sink, slots: SlotSet::full(), now_ms, keys: 0 };
    for (path, size) in paths.iter().zip(sizes) {
        let (sender, parts) = sync_channel(0);
        std::thread::scope(|scope| {
            scope.spawn(move || {
                let read = |start: u64| {
                    bucket.range(path, start..size.min(start + OBJECT_BYTES_MAX as u64))
                };
                let starts = (0..size).step_by(OBJECT_BYTES_MAX);
                in_parallel(starts, read, |part| Ok(sender.send(part).is_ok()))
            });
            let mut download = Download { parts, part: io::Cursor::default(), meter };
            read_file(path, &mut download, &bucket.keys()?, &mut |item| filter.item(item))
        })?;
    }
    Ok(filter.keys)
}

/// Passes on the items of one file.
pub(crate) fn read_file(
    path: &str,
    input: &mut dyn Read,
    keys: &Keys,
    visit: &mut dyn FnMut(Item) -> Result,
) -> Result {
    let mut input: Box<dyn Read + '_> = Box::new(input);
    for _ in 0..=LAYERS_MAX {
        let head = read_up_to(path, &mut input, HEAD_BYTES)?;
        let head = head.strip_prefix(ZSTD_ENVELOPE).unwrap_or(&head).to_vec();
        let format = Format::of(&head);
        let whole = io::Cursor::new(head).chain(input);
        input = match format {
            Format::Gzip => Box::new(MultiGzDecoder::new(whole)),
            Format::Zstd => Box::new(zstd::Decoder::new(whole).map_err(|e| failure(path, e))?),
            Format::Age => Box::new(keys.open(path, whole)?.ok_or_else(|| {
                Reason::CorruptObject.error(format!("{path} has an invalid age header"))
            })?),
            Format::Refused(why) => return Reason::UnsupportedData.fail(format!("{path} {why}")),
            Format::Rdb | Format::Unknown => return read_snapshots(path, whole, visit),
        };
    }
    Reason::UnsupportedData.fail(format!("{path} is compressed several times; decompress it"))
}

/// Reads to the end of the input, because a decompressor verifies its checksum only there.
fn read_snapshots(
    path: &str,
    mut input: impl Read,
    visit: &mut dyn FnMut(Item) -> Result,
) -> Result {
    let mut bytes = read_up_to(path, &mut input, CHUNK_BYTES)?;
    loop {
        let mut rdb = Rdb::new(path.to_owned());
        let step = if bytes.starts_with(COMPRESSED_MAGIC) { LZ4_CHUNK_BYTES } else { usize::MAX };
        while !bytes.is_empty() && !rdb.reader.is_ended() {
            bytes.chunks(step).try_for_each(|chunk| rdb.feed(chunk, &mut *visit))?;
            bytes = read_up_to(path, &mut input, CHUNK_BYTES)?;
        }
        rdb.finish()?;
        bytes = [rdb.reader.leftover(), &bytes].concat();
        if bytes.get(..MARK_BYTES).is_some_and(|mark| mark.iter().all(u8::is_ascii_hexdigit)) {
            bytes.drain(..MARK_BYTES);
        }
        match Format::of(&bytes) {
            Format::Rdb => {}
            // The commands after an AOF's preamble are its newest writes.
            Format::Refused(AOF) => return Reason::UnsupportedData.fail(format!("{path} {AOF}")),
            // Such as padding, which Redis ignores too.
            _ => {
                return io::copy(&mut input, &mut io::sink())
                    .map(drop)
                    .map_err(|e| failure(path, e));
            }
        }
    }
}

const AOF: &str = "belongs to an append-only file (AOF); load that into a server, run SAVE, and \
                   import the dump.rdb";

enum Format {
    Rdb,
    Gzip,
    Zstd,
    Age,
    /// What the file is, and the remedy.
    Refused(&'static str),
    Unknown,
}

impl Format {
    fn of(head: &[u8]) -> Self {
        let starts = |magic: &[u8]| head.starts_with(magic);
        Self::Refused(match head {
            [0x1f, 0x8b, ..] => return Self::Gzip,
            // The second is a skippable frame, with which pzstd begins.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
                return Self::Zstd;
            }
            _ if starts(encryption::MAGIC) => return Self::Age,
            _ if starts(b"REDIS0") || starts(b"VALKEY") || starts(COMPRESSED_MAGIC) => {
                return Self::Rdb;
            }
            _ if head.get(257..262) == Some(b"ustar") => {
                "is a tar archive; extract it and list the RDB files in paths"
            }
            _ if starts(b"PK") => "is a zip archive; extract it and list the RDB files in paths",
            _ if starts(b"7z\xbc\xaf") => {
                "is a 7z archive; extract it and list the RDB files in paths"
            }
            _ if starts(b"\xfd7zXZ") => "is compressed with xz; decompress it, or use gzip or zstd",
            _ if starts(b"BZh") => "is compressed with bzip2; decompress it, or use gzip or zstd",
            _ if starts(b"\x04\x22\x4d\x18") => {
                "is compressed with lz4; decompress it, or use gzip or zstd"
            }
            // A command, an annotation, or a line of the manifest.
            [b'*' | b'#', ..] => AOF,
            _ if starts(b"file ") => AOF,
            [] => "is empty; export it again",
            _ => return Self::Unknown,
        })
    }
}

/// The parts of an object, as another thread fetches them.
struct Download<'a> {
    parts: Receiver<Result<Vec<u8>>>,
    part: io::Cursor<Vec<u8>>,
    meter: &'a Meter,
}

impl Read for Download<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.part.position() == self.part.get_ref().len() as u64 {
            let Ok(part) = self.parts.recv() else { return Ok(0) };
            let part = part.map_err(io::Error::other)?;
            self.meter.add(part.len() as u64, part.len() as u64);
            self.part = io::Cursor::new(part);
        }
        self.part.read(buffer)
    }
}

fn read_up_to(path: &str, input: impl Read, count: u64) -> Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(count as usize);
    input.take(count).read_to_end(&mut bytes).map_err(|error| failure(path, error))?;
    Ok(bytes)
}

/// An error of the store keeps its reason, so that it is retried.
fn failure(path: &str, error: io::Error) -> Error {
    error.downcast().unwrap_or_else(|error| {
        Reason::CorruptObject
            .error(format!("failed to decompress {path}: {error}; upload it again"))
    })
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;
    use holdfast_store::StringValue;
    use holdfast_store::rdb::{Writer, WriterOptions};

    use super::*;

    const KEYS: usize = 20_000;

    fn snapshot() -> Vec<u8> {
        let mut writer = Writer::new(WriterOptions::default());
        for n in 0..KEYS {
            writer.value(format!("key{n}").as_bytes(), None, &StringValue::new(b"value").into());
        }
        writer.finish();
        writer.take()
    }

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    fn zstd(bytes: &[u8]) -> Vec<u8> {
        zstd::encode_all(bytes, 1).unwrap()
    }

    fn keys(input: impl Read) -> Result<usize> {
        keys_with(input, &Keys::default())
    }

    fn keys_with(mut input: impl Read, secret: &Keys) -> Result<usize> {
        let mut keys = 0;
        let mut count = |item| {
            keys += usize::from(matches!(item, Item::Entry { .. }));
            Ok(())
        };
        read_file("export", &mut input, secret, &mut count).map(|()| keys)
    }

    #[test]
    fn a_file_loads_however_it_was_compressed() {
        let plain = snapshot();
        let (front, back) = plain.split_at(3);
        for (index, file) in [
            plain.clone(),
            [&plain[..], &[b'a'; 40]].concat(),
            gzip(&plain),
            [gzip(front), gzip(back)].concat(),
            gzip(&gzip(&plain)),
            zstd(&plain),
            [b"\x50\x2a\x4d\x18\x01\0\0\0x".to_vec(), zstd(front), zstd(back)].concat(),
        ]
        .iter()
        .enumerate()
        {
            assert_eq!(keys(&file[..]), Ok(KEYS), "{index}");
        }
        assert_eq!(keys(&gzip(&plain).repeat(2)[..]), Ok(2 * KEYS), "two snapshots in one file");
        let marked = [&plain[..], &[b'a'; 40]].concat();
        assert_eq!(keys(&marked.repeat(2)[..]), Ok(2 * KEYS), "each with an end mark");
    }

    #[test]
    fn an_encrypted_file_needs_its_key() {
        use age::secrecy::ExposeSecret as _;
        let key = Keys::parse(age::pq::Identity::generate().to_string().expose_secret()).unwrap();
        let file = key.encrypt(gzip(&snapshot())).unwrap();
        assert_eq!(keys_with(&file[..], &key), Ok(KEYS));
        assert_eq!(keys(&file[..]).unwrap_err().reason, Reason::AccessDenied);
    }

    #[test]
    fn another_format_is_refused_by_its_name() {
        let tar = [&b"dump.rdb"[..], &[0; 249], b"ustar", &[0; 250], &snapshot()].concat();
        let command = b"*1\r\n$8\r\nFLUSHALL\r\n";
        for (file, name) in [
            (&tar[..], "tar archive"),
            (&gzip(&tar), "tar archive"),
            (b"PK\x03\x04", "zip archive"),
            (b"\xfd7zXZ\0", "xz"),
            (b"BZh9", "bzip2"),
            (command, "AOF"),
            (&[&snapshot()[..], command].concat(), "AOF"),
            (b"file appendonly.aof.1.base.rdb seq 1 type b\n", "AOF"),
            (b"", "empty"),
            (&gzip(&gzip(&gzip(&gzip(b"x")))), "several times"),
        ] {
            let error = keys(file).unwrap_err();
            assert!(
                error.reason == Reason::UnsupportedData && error.message.contains(name),
                "{error}"
            );
        }
    }

    #[test]
    fn a_damaged_file_is_corrupt_but_a_failed_download_is_retried() {
        let plain = snapshot();
        let mut wrong_sum = gzip(&plain);
        let at = wrong_sum.len() - 6;
        wrong_sum[at] ^= 1;
        assert_eq!(keys(&wrong_sum[..]).unwrap_err().reason, Reason::CorruptObject);
        for file in [gzip(&plain), zstd(&plain), plain] {
            let half = &file[..file.len() / 2];
            assert_eq!(keys(half).unwrap_err().reason, Reason::CorruptObject);
            let (sender, parts) = sync_channel(2);
            sender.send(Ok(half.to_vec())).unwrap();
            sender.send(Reason::StoreUnavailable.fail("timed out")).unwrap();
            let download =
                Download { parts, part: io::Cursor::default(), meter: &Meter::default() };
            assert_eq!(keys(download), Reason::StoreUnavailable.fail("timed out"));
        }
    }
}
