//! Complete batches are loaded, a torn tail is truncated, and corruption is refused.

use holdfast_store::aof::batch::{BatchLine, StreamNames, write_gap, write_own};
use holdfast_store::aof::write_command;

use super::*;

const NAMES: StreamNames = StreamNames { id: [b'a'; 40], second: None };

/// Batches as the node writes them: each a command of the log, some with a PING before it.
struct Written {
    bytes: Vec<u8>,
    log: Vec<u8>,
    /// Offsets in the file at which a batch ends.
    ends: Vec<usize>,
}

fn written(batches: usize, is_synced: impl Fn(usize) -> bool) -> Written {
    let mut all = Written { bytes: Vec::new(), log: Vec::new(), ends: vec![0] };
    for n in 0..batches {
        let mut batch = Vec::new();
        if n == 0 {
            write_own(&mut batch);
            write_command(&mut batch, &["SELECT", "0"]);
        }
        if n % 3 == 1 {
            write_gap(&mut batch, 14);
            all.log.extend_from_slice(&[b'\n'; 14]);
        }
        let mut command = Vec::new();
        write_command(&mut command, &["SET", &format!("key{n}"), &"v".repeat(n * 7 % 60)]);
        batch.extend_from_slice(&command);
        all.log.extend_from_slice(&command);
        if n % 7 == 6 {
            all.bytes.extend_from_slice(b"#TS:1798150000\r\n");
        }
        BatchLine {
            bytes: batch.len(),
            end: all.log.len() as u64,
            sum: crc32c::crc32c(&batch),
            names: (n == 0).then_some(NAMES),
            is_durable_before: is_synced(n),
            durable_bytes: None,
            is_last: false,
        }
        .write(&mut all.bytes);
        all.bytes.extend_from_slice(&batch);
        all.ends.push(all.bytes.len());
    }
    all
}

/// Loads a file as startup does. Returns the command count, the log, and where it ends.
fn load(path: &Path) -> Result<(usize, Vec<u8>, Option<LogEnd>), LoadError> {
    load_all(&[path])
}

/// The base with which a node's first set begins.
fn base(dir: &Path) -> PathBuf {
    let path = dir.join("base");
    std::fs::write(&path, [&b"REDIS0010\xff"[..], &[0; 8]].concat()).unwrap();
    path
}

fn load_all(paths: &[&Path]) -> Result<(usize, Vec<u8>, Option<LogEnd>), LoadError> {
    let limits = Limits::new(holdfast_store::HashSeed([0; 16]));
    let options = LoadOptions { cut_torn_tail: true, limits };
    let mut loader = Loader::of(paths.iter().map(PathBuf::from).collect(), options);
    let (mut commands, mut log) = (0, Vec::new());
    while let Some(loaded) = loader.load_next()? {
        match loaded {
            Loaded::Command(args) => commands += usize::from(args[0] == b"SET"),
            Loaded::Log { begin, bytes } => {
                assert_eq!(begin, log.len() as u64);
                log.extend(bytes);
            }
            other => panic!("{other:?}"),
        }
    }
    Ok((commands, log, loader.log_end()))
}

fn load_bytes(bytes: &[u8]) -> Result<(usize, Vec<u8>, Option<LogEnd>), LoadError> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("incr");
    std::fs::write(&path, bytes).unwrap();
    load(&path)
}

#[test]
fn the_file_gives_the_log_back_byte_for_byte() {
    let all = written(10, |_| true);
    let (commands, log, end) = load_bytes(&all.bytes).unwrap();
    assert_eq!((commands, &log), (10, &all.log));
    let expected = LogEnd { names: NAMES, offset: log.len() as u64, is_orderly: false };
    assert_eq!(end, Some(expected));
}

#[test]
fn wherever_the_file_is_torn_the_whole_batches_before_it_are_there_and_nothing_else() {
    let all = written(6, |_| false);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("incr");
    for length in 0..all.bytes.len() {
        std::fs::write(&path, &all.bytes[..length]).unwrap();
        let whole = all.ends.iter().filter(|end| **end <= length).count() - 1;
        let (commands, log, end) = load(&path).unwrap();
        assert_eq!(commands, whole, "torn at {length}");
        assert!(all.log.starts_with(&log));
        assert_eq!(end.map(|end| end.offset), (whole > 0).then_some(log.len() as u64));
        // The file is truncated, so that the next append follows a complete batch.
        assert_eq!(std::fs::metadata(&path).unwrap().len(), all.ends[whole] as u64);
    }
}

#[test]
fn a_flipped_bit_is_refused_or_changes_nothing() {
    let all = written(5, |_| true);
    let whole = load_bytes(&all.bytes).unwrap();
    for index in 0..all.bytes.len() {
        let mut bytes = all.bytes.clone();
        bytes[index] ^= 1 << (index % 8);
        match load_bytes(&bytes) {
            Err(LoadError::Damaged { .. }) => {}
            // A header that is no longer recognised is skipped. Its commands still load.
            Ok((commands, ..)) => assert_eq!(commands, whole.0, "byte {index}"),
            Err(other) => panic!("byte {index}: {other}"),
        }
    }
}

/// After a power loss, a later page may be on disk while an earlier one is lost.
#[test]
fn a_page_that_never_reached_the_disk_ends_the_file_unless_a_later_sync_vouched_for_it() {
    for (synced, refused) in [(false, false), (true, true)] {
        let all = written(300, |n| synced && n == 290);
        let mut bytes = all.bytes.clone();
        bytes[8192..12288].fill(0);
        match load_bytes(&bytes) {
            Ok((commands, ..)) => {
                let whole = all.ends.iter().filter(|end| **end <= 8192).count() - 1;
                assert!(!refused && commands == whole, "{commands} of {whole}");
            }
            Err(error) => assert!(refused, "{error}"),
        }
    }
}

/// If it were truncated like a torn tail, the next startup would find the batch torn again.
#[test]
fn a_whole_batch_that_ends_inside_a_command_is_damage() {
    let (batch, mut file) = (b"*2\r\n$3\r\nDEL", Vec::new());
    let (bytes, sum, names) = (batch.len(), crc32c::crc32c(batch), Some(NAMES));
    BatchLine {
        bytes,
        end: 99,
        sum,
        names,
        is_durable_before: true,
        durable_bytes: None,
        is_last: false,
    }
    .write(&mut file);
    file.extend_from_slice(batch);
    assert!(matches!(load_bytes(&file), Err(LoadError::Damaged { .. })));
}

#[test]
fn a_batch_with_a_time_is_cut_whichever_of_its_pages_is_lost() {
    let all = written(7, |_| true);
    let length = all.ends[7] - all.ends[6];
    for begin in 4097 - length..4096 {
        let padding = format!("#{}\r\n", "x".repeat(begin - 3 - all.ends[6]));
        for lost in [begin..4096, 4096..begin + length] {
            let mut bytes = [padding.as_bytes(), &all.bytes].concat();
            bytes[lost.clone()].fill(0);
            assert_eq!(load_bytes(&bytes).unwrap().0, 6, "{lost:?}");
        }
    }
}

/// Nothing left in the file identifies it as Holdfast's, but startup must still succeed.
#[test]
fn a_new_increment_that_has_lost_its_first_page_is_ours_by_its_base() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("incr");
    std::fs::write(&path, [&[0; 4096][..], b"alue\r\n"].concat()).unwrap();
    assert!(load(&path).is_err());
    assert_eq!(load_all(&[&base(dir.path()), &path]).unwrap().0, 0);
}

#[test]
fn commands_of_another_server_are_loaded_and_end_what_is_known_of_the_log() {
    let mut all = written(3, |_| true);
    write_command(&mut all.bytes, &["SET", "theirs", "1"]);
    let (commands, _, end) = load_bytes(&all.bytes).unwrap();
    assert_eq!((commands, end), (4, None));
}

/// After two timestamp lines, the batch's own header must not be mistaken for a later one that
/// records it as durable. That would refuse the startup (disk simulator seed 3611).
#[test]
fn a_batch_behind_the_times_that_earlier_crashes_left_is_cut_when_it_loses_a_page() {
    let all = written(7, |_| true);
    let (whole, last) = all.bytes.split_at(all.ends[6]);
    let mut bytes = [whole, b"#TS:1798140000\r\n", last].concat();
    bytes.iter_mut().rev().take(5).for_each(|byte| *byte = 0);
    assert_eq!(load_bytes(&bytes).unwrap().0, 6);
}
