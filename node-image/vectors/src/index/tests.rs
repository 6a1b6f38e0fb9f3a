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
        from = reader.scan(handle, 7, &mut |handle, distance| found.push((handle, distance)));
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
