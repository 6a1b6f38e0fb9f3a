//! A saved vector graph with a valid checksum: whatever is restored can be searched and changed.
//!
//! The input is XORed with the file of a small graph, of whose vectors some are gone.
#![no_main]

use std::sync::LazyLock;

use holdfast_vectors::{Element, Handle, Metric, Space, Vector, VectorIndex, Worker};
use libfuzzer_sys::fuzz_target;
use xxhash_rust::xxh3::xxh3_64;

const CHECKSUM_BYTES: usize = 8;

static SAVED: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let ((_index, worker), mut file) = (queued(0..12), Vec::new());
    while worker.step() {}
    worker.save(&mut file, false).unwrap();
    file.truncate(file.len() - CHECKSUM_BYTES);
    file
});

fn space() -> Space {
    Space::new(Element::Float32, 2, Metric::L2)
}

fn vector(number: u8) -> Vector {
    space().from_numbers(&[f64::from(number % 4), f64::from(number / 4)]).unwrap()
}

fn queued(numbers: std::ops::Range<u8>) -> (VectorIndex, Worker) {
    let mut index = VectorIndex::hnsw(space(), 2, 8, 1);
    numbers.for_each(|number| _ = index.add(vector(number)));
    let worker = index.worker().unwrap();
    (index, worker)
}

fuzz_target!(|data: &[u8]| {
    let mut file = SAVED.clone();
    file.resize(file.len().max(data.len()), 0);
    file.iter_mut().zip(data).for_each(|(byte, mask)| *byte ^= mask);
    file.extend(xxh3_64(&file).to_le_bytes());
    let ((mut index, worker), query) = (queued(3..15), vector(5));
    let is_restored = worker.restore(&mut &*file).is_ok();
    assert!(is_restored || data.iter().any(|mask| *mask != 0) || data.len() > SAVED.len());
    for handle in 0..12 {
        while worker.step() {}
        let found = index.reader(&query).nearest(4, 8, usize::MAX, &mut |_| true).unwrap();
        assert!(found.iter().all(|(it, _)| (handle..12).contains(&it.0)), "{found:?}");
        index.remove(Handle(handle));
    }
});
