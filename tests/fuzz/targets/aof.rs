//! Append-only files, as they are and with good checksums around their parts: no length takes
//! memory, and a file whose torn tail was cut is whole from then on.
#![no_main]

use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use holdfast_node::disk::load::{LoadError, LoadOptions, Loaded, Loader};
use holdfast_store::aof::batch::{BatchLine, StreamNames};
use holdfast_store::{HashSeed, Limits};
use libfuzzer_sys::fuzz_target;
use rustix::fs::{MemfdFlags, memfd_create};

/// How many commands and keys it has.
fn load(path: &Path, cut_torn_tail: bool) -> Result<usize, LoadError> {
    let options = LoadOptions { cut_torn_tail, limits: Limits::new(HashSeed([7; 16])) };
    let (mut loader, mut count) = (Loader::of([path.to_owned()].into(), options), 0);
    while let Some(loaded) = loader.load_next()? {
        count += usize::from(matches!(loaded, Loaded::Command(_) | Loaded::Entry { .. }));
    }
    Ok(count)
}

/// Each part between two `|` as a batch.
fn sealed(bytes: &[u8]) -> Vec<u8> {
    let (mut file, mut end) = (Vec::new(), 1 << 30);
    for part in bytes.split(|byte| *byte == b'|') {
        end += part.len() as u64;
        let names = Some(StreamNames { id: [b'a'; 40], second: None });
        let (bytes, sum, is_durable_before) = (part.len(), crc32c::crc32c(part), end % 2 == 0);
        let (durable_bytes, is_last) = (None, false);
        BatchLine { bytes, end, sum, names, is_durable_before, durable_bytes, is_last }
            .write(&mut file);
        file.extend_from_slice(part);
    }
    file
}

fuzz_target!(|bytes: &[u8]| {
    let file = memfd_create("aof", MemfdFlags::CLOEXEC).unwrap();
    let path = PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
    for bytes in [bytes.to_vec(), sealed(bytes)] {
        std::fs::write(&path, &bytes).unwrap();
        if holdfast_fuzz::within_bounds(bytes.len(), || load(&path, true)).is_ok() {
            load(&path, false).unwrap();
        }
    }
});
