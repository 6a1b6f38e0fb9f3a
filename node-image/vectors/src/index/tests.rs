//! Compares an index with a list of its vectors, while the worker lags or runs on a thread.

use std::sync::atomic::{AtomicBool, Ordering};

use super::*;
use crate::Metric;
use crate::testing::{Random, floats};

/// Everything that a query can see: the whole graph, and then the queue.
fn everything(index: &VectorIndex, query: &Vector) -> Vec<(Handle, f64)> {
    let reader = index.reader(query);
    let mut found = reader.nearest(usize::MAX, 1, usize::MAX, &mut |_| true).unwrap();
    assert_eq!(reader.within(f64::MAX, 0.01, 1, usize::MAX, &mut |_| true).unwrap(), found);
    let mut from = Some(reader.unlinked_from());
    while let Some(handle) = from {
        from =
            reader.scan_unlinked(handle, 7, &mut |handle, distance| found.push((handle, distance)));
    }
    assert!(found.iter().all(|(handle, distance)| reader.distance(*handle) == Some(*distance)));
    found.sort_by_key(|(handle, _)| *handle);
    found
}

fn churn(index: &mut VectorIndex, mut work: impl FnMut(&mut Random)) {
    let (space, mut random, mut live) = (index.space, Random(1), Vec::new());
    let query = random.vector(&space);
    for round in 0..1000 {
        let vector = random.vector(&space);
        let handle = index.add(vector.clone());
        assert!(index.holds(handle, &vector) && !index.holds(handle, &query));
        live.push((handle, space.distance(&query, &vector)));
        if round % 3 > 0 {
            index.remove(live.remove(random.below(live.len())).0);
        }
        work(&mut random);
        assert_eq!(everything(index, &query), live);
    }
}

#[test]
fn every_live_vector_is_seen_once_however_far_the_worker_is() {
    let space = floats(64, Metric::Cosine);
    churn(&mut VectorIndex::flat(space), |_| {});
    let mut index = VectorIndex::hnsw(space, 4, 20, 1);
    let worker = index.worker().unwrap();
    churn(&mut index, |random| (0..random.below(4)).for_each(|_| _ = worker.step()));
    (0..1000).for_each(|handle| index.remove(Handle(handle)));
    assert_eq!((index.len(), index.heap_bytes()), (0, 0));
    while worker.step() {}
    assert_eq!(index.shared.as_ref().unwrap().read().0.graph.heap_bytes(), 0);
}

#[test]
fn insertions_and_removals_take_turns() {
    let (space, mut random) = (floats(8, Metric::L2), Random(1));
    let mut index = VectorIndex::hnsw(space, 4, 20, 1);
    let worker = index.worker().unwrap();
    (0..200).for_each(|_| _ = index.add(random.vector(&space)));
    (0..100).for_each(|_| assert!(worker.step()));
    (0..100).for_each(|handle| index.remove(Handle(handle)));
    assert_eq!(index.backlog(), 100);
    (0..20).for_each(|_| assert!(worker.step()));
    assert_eq!(index.backlog(), 90);
}

#[test]
fn workers_on_other_threads_change_no_answer() {
    let mut index = VectorIndex::hnsw(floats(64, Metric::L2), 4, 20, 1);
    let is_done = Arc::new(AtomicBool::new(false));
    let threads = [(); 2].map(|()| {
        let (worker, is_done) = (index.worker().unwrap(), is_done.clone());
        std::thread::spawn(move || {
            while !is_done.load(Ordering::Acquire) | worker.step() {
                std::thread::yield_now();
            }
        })
    });
    churn(&mut index, |_| {});
    is_done.store(true, Ordering::Release);
    threads.into_iter().for_each(|thread| thread.join().unwrap());
    assert_eq!(index.backlog(), 0);
}

#[test]
fn a_change_that_a_reader_holds_up_is_committed_by_the_next_reader() {
    let mut index = VectorIndex::hnsw(floats(8, Metric::L2), 4, 20, 1);
    let (worker, vector) = (index.worker().unwrap(), Random(1).vector(&index.space));
    let handle = index.add(vector.clone());
    let reader = index.reader(&vector);
    assert!(worker.step() && worker.step());
    assert_eq!((index.reader(&vector).unlinked_from(), index.backlog()), (Handle(0), 1));
    drop(reader);
    index.remove(handle);
    assert_eq!(index.reader(&vector).unlinked_from(), Handle(1));
    assert_eq!((everything(&index, &vector), index.backlog()), (vec![], 0));
    drop(index);
    assert!(!worker.step());
}

#[test]
fn a_graph_without_a_live_vector_goes_at_once_and_later_vectors_stay() {
    let (space, mut random) = (floats(8, Metric::L2), Random(1));
    let mut index = VectorIndex::hnsw(space, 4, 20, 1);
    let (worker, vector) = (index.worker().unwrap(), random.vector(&space));
    (0..200).for_each(|_| _ = index.add(random.vector(&space)));
    while worker.step() {}
    (0..200).for_each(|handle| index.remove(Handle(handle)));
    let handle = index.add(vector.clone());
    assert_eq!((0..10).take_while(|_| worker.step()).count(), 3);
    assert_eq!(index.shared.as_ref().unwrap().read().0.graph.len(), 1);
    assert_eq!(everything(&index, &vector), [(handle, 0.0)]);
}

/// An index with these vectors in its queue.
fn queued(space: Space, vectors: &[Vector]) -> (VectorIndex, Worker) {
    let mut index = VectorIndex::hnsw(space, 8, 40, 1);
    vectors.iter().for_each(|vector| _ = index.add(vector.clone()));
    let worker = index.worker().unwrap();
    (index, worker)
}

fn saved(space: Space, vectors: &[Vector]) -> Vec<u8> {
    let ((mut index, worker), mut bytes) = (queued(space, vectors), Vec::new());
    while worker.step() {}
    index.remove(Handle(0));
    while worker.step() {}
    worker.save(&mut bytes, false).unwrap();
    bytes
}

#[track_caller]
fn assert_all_are_seen(index: &VectorIndex) {
    let seen = everything(index, &Random(0).vector(&index.space));
    assert!(seen.iter().map(|(handle, _)| handle).eq(index.vectors.keys()));
}

/// Of 2,000.
fn recall(index: &VectorIndex) -> usize {
    let found = (0..200).map(|seed| {
        let query = Random(seed + 100).vector(&index.space);
        let (reader, mut all) = (index.reader(&query), Vec::new());
        reader.scan(Handle(0), usize::MAX, &mut |_, distance| all.push(distance));
        all.sort_by(f64::total_cmp);
        let near = reader.nearest(10, 10, usize::MAX, &mut |_| true).unwrap();
        near.iter().filter(|(_, distance)| *distance <= all[9]).count()
    });
    found.sum()
}

#[test]
fn a_stale_cache_leaves_only_the_new_vectors_to_insert_and_keeps_the_recall() {
    let (space, mut random) = (floats(8, Metric::L2), Random(1));
    let mut vectors: Vec<_> = (0..4500).map(|_| random.vector(&space)).collect();
    (2000..2020).for_each(|at| vectors[at] = vectors[1999].clone());
    let bytes = saved(space, &vectors[..3001]);
    for (gone, new) in [(0, 0), (300, 300), (1400, 0), (1400, 1400)] {
        let mut now = vectors[1 + gone..3001 + new].to_vec();
        now.sort_by_cached_key(|_| random.below(1 << 30));
        let [(index, worker), (rebuilt, other)] = [(); 2].map(|()| queued(space, &now));
        assert_eq!(worker.restore(&mut &*bytes).unwrap(), 3000 - gone);
        assert_eq!(index.backlog(), new);
        while (0..100).all(|_| worker.step()) {
            assert_all_are_seen(&index);
        }
        assert_all_are_seen(&index);
        while other.step() {}
        let [restored, rebuilt] = [&index, &rebuilt].map(recall);
        assert!(restored * 100 >= rebuilt * 97, "{gone} {new}: {restored} {rebuilt}");
    }
}

/// An empty input that runs something when it is read.
struct Meanwhile<F>(F);

impl<F: FnMut()> std::io::Read for Meanwhile<F> {
    fn read(&mut self, _: &mut [u8]) -> std::io::Result<usize> {
        self.0();
        Ok(0)
    }
}

#[test]
fn writes_during_a_restore_are_kept() {
    use std::io::Read;
    let (space, mut random) = (floats(8, Metric::L2), Random(1));
    let vectors: Vec<_> = (0..120).map(|_| random.vector(&space)).collect();
    let bytes = saved(space, &vectors[..100]);
    for stride in [1, 3] {
        let (mut index, worker) = queued(space, &vectors[..1]);
        index.remove(Handle(0));
        vectors.iter().for_each(|vector| _ = index.add(vector.clone()));
        let write = Meanwhile(|| {
            (1..=120).step_by(stride).for_each(|handle| index.remove(Handle(handle)));
            (0..5).for_each(|_| _ = index.add(random.vector(&space)));
        });
        assert_eq!(worker.restore(&mut bytes[..99].chain(write).chain(&bytes[99..])).unwrap(), 99);
        while worker.step() {
            assert_all_are_seen(&index);
        }
        assert_eq!(worker.progress().linked, index.len());
    }
}

#[test]
fn a_restore_ends_early_once_its_index_is_dropped() {
    use std::io::Read;
    let (space, mut random) = (floats(8, Metric::L2), Random(1));
    let vectors: Vec<_> = (0..100).map(|_| random.vector(&space)).collect();
    let bytes = saved(space, &vectors);
    let (index, worker) = queued(space, &vectors[30..]);
    let mut index = Some(index);
    let input = &mut Meanwhile(|| index = None).chain(&*bytes);
    assert_eq!(worker.restore(input).unwrap_err().to_string(), "its index is gone");
}

#[test]
fn a_damaged_cache_only_costs_a_rebuild() {
    let (space, mut random) = (floats(8, Metric::L2), Random(1));
    let vectors: Vec<_> = (0..30).map(|_| random.vector(&space)).collect();
    let bytes = saved(space, &vectors);
    for at in 0..bytes.len() {
        let ((index, worker), mut damaged) = (queued(space, &vectors), bytes.clone());
        damaged[at] ^= 1 << random.below(8);
        assert!(
            worker.restore(&mut &*damaged).is_err() && worker.restore(&mut &bytes[..at]).is_err()
        );
        while worker.step() {}
        assert_all_are_seen(&index);
    }
}
