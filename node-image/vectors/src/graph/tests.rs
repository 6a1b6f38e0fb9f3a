//! Checks the graph's invariants and its recall, under insertions and removals.

use std::collections::BTreeSet;

use super::restore::GraphError;
use super::*;
use crate::testing::{Random, floats, raw};
use crate::{Metric, Storage};

fn add(graph: &mut Graph, key: u64, vector: Vector) -> NodeId {
    graph.insert(key, vector, graph.seeded_level(key), 60)
}

fn filled(space: Space, m: usize, count: u64) -> Graph {
    let (mut graph, mut random) = (Graph::new(space, m), Random(count));
    (0..count).for_each(|key| _ = add(&mut graph, key, random.vector(&space)));
    graph
}

/// By descending key, so that the IDs change when it is restored.
fn saved(graph: &Graph) -> Vec<SavedNode> {
    let key = |id| graph.key(id).unwrap();
    let links = |id| (0..=graph.level(id).unwrap()).map(move |at| graph.links(id, at).map(key));
    let node = |id| {
        let links = links(id).map(Iterator::collect).collect();
        SavedNode::new(key(id), graph.vector(id).unwrap().clone(), links)
    };
    let mut nodes: Vec<_> = graph.ids().map(node).collect();
    nodes.sort_by_key(|node| std::cmp::Reverse(node.key));
    nodes
}

fn shape(graph: &Graph) -> Vec<(u64, Vec<Vec<u64>>)> {
    saved(graph).into_iter().map(|node| (node.key, node.links)).collect()
}

fn check(graph: &Graph) {
    let restored = Graph::restore(graph.space, graph.m, saved(graph)).unwrap();
    assert_eq!((restored.len, restored.links_bytes), (graph.len, graph.links_bytes));
    let Some(entry) = graph.entry() else { return assert!(graph.is_empty()) };
    assert_eq!(graph.key(entry), restored.key(restored.entry().unwrap()));
    for layer in 0..=graph.level(entry).unwrap() {
        let (mut reached, mut open) = (BTreeSet::from([entry]), vec![entry]);
        while let Some(id) = open.pop() {
            open.extend(graph.links(id, layer).filter(|next| reached.insert(*next)));
        }
        assert_eq!(reached.len(), graph.ids().filter(|id| graph.level(*id) >= Some(layer)).count());
    }
}

fn recall(graph: &Graph) -> f64 {
    let (mut random, mut hits) = (Random(99), 0);
    for query in (0..100).map(|_| random.vector(&graph.space)) {
        let worst = graph.scan(&query, 10, &mut |_| true)[9].1;
        let found = graph.nearest(&query, 10, 30, usize::MAX, &mut |_| true).nodes;
        hits += found.iter().filter(|(_, distance)| *distance <= worst).count();
    }
    hits as f64 / 1000.0
}

#[test]
fn recall_holds_while_all_nodes_are_replaced_twice() {
    let spaces = [Metric::L2, Metric::Cosine, Metric::InnerProduct].map(|it| floats(64, it));
    for space in spaces.into_iter().chain([Space::of_set(Storage::Q8, 8)]) {
        let (mut graph, mut random) = (filled(space, 8, 2000), Random(1));
        let before = recall(&graph);
        for key in 2000..6000 {
            assert!(graph.remove(NodeId(random.below(2000) as u32)));
            add(&mut graph, key, random.vector(&space));
        }
        check(&graph);
        assert_eq!(graph.id_bound(), 2000);
        assert!(before > 0.97 && recall(&graph) > 0.97, "{before} {} {space:?}", recall(&graph));
    }
}

#[test]
fn removals_keep_recall_and_return_the_memory() {
    let mut graph = filled(floats(64, Metric::L2), 8, 3000);
    let full = graph.heap_bytes();
    (0..2700).for_each(|id| assert!(graph.remove(NodeId(id))));
    assert!(!graph.remove(NodeId(0)) && !graph.remove(NodeId(u32::MAX)));
    assert!(recall(&graph) > 0.97 && graph.heap_bytes() < full / 5, "{}", recall(&graph));
    (2700..3000).for_each(|id| assert!(graph.remove(NodeId(id))));
    assert_eq!((graph.heap_bytes(), graph.entry()), (0, None));
}

#[test]
fn every_layer_stays_connected_with_few_links_and_special_values() {
    let values = [0.0, 1.0, -1.0, 2.0, 0.5, 1e38, f32::INFINITY, f32::NAN];
    for (seed, metric) in (0..).zip([Metric::L2, Metric::Cosine, Metric::InnerProduct]) {
        let (mut random, space) = (Random(seed), floats(2, metric));
        let mut graph = Graph::new(space, 2);
        for key in 0..1500 {
            let vector = raw(&space, &[values[random.below(8)], values[random.below(8)]]);
            graph.insert(key, vector, graph.seeded_level(key), 4);
            for _ in 0..key / 500 * 2 {
                graph.remove(NodeId(random.below(graph.id_bound().max(1) as usize) as u32));
            }
            if key % 10 == 0 {
                check(&graph);
            }
        }
    }
}

#[test]
fn equal_vectors_form_no_island() {
    let (mut random, space) = (Random(1), floats(8, Metric::L2));
    let (mut graph, equal) = (Graph::new(space, 8), [(); 3].map(|()| random.vector(&space)));
    for key in 0..4000 {
        let vector = equal.get(key % 4).cloned().unwrap_or_else(|| random.vector(&space));
        add(&mut graph, key as u64, vector);
    }
    for start in [0, 2000] {
        (0..start).for_each(|id| assert!(graph.remove(NodeId(id))));
        check(&graph);
        let each = graph.len() / 4;
        assert_eq!(graph.within(&equal[0], 0.0, 0.01, 1, usize::MAX).nodes.len(), each);
        let last = graph.nearest(&equal[0], 1, 10, usize::MAX, &mut |id| id.0 == start + 400);
        assert_eq!(last.nodes, [(NodeId(start + 400), 0.0)]);
        let is_found = |id: &u32| {
            let query = graph.vector(NodeId(*id)).unwrap();
            graph.nearest(query, 1, 30, 500, &mut |_| true).nodes[0].0 == NodeId(*id)
        };
        assert_eq!((start + 3..4000).step_by(4).filter(is_found).count(), each);
        assert!(recall(&graph) > 0.99, "{}", recall(&graph));
    }
}

#[test]
fn vectors_of_zeros_do_not_hide_the_others_under_the_cosine() {
    let (mut random, space) = (Random(1), floats(64, Metric::Cosine));
    let mut graph = Graph::new(space, 8);
    for key in 0..4000 {
        let is_zero = key < 100 || key % 2 == 0;
        add(&mut graph, key, if is_zero { raw(&space, &[0.0; 64]) } else { random.vector(&space) });
    }
    check(&graph);
    assert!(recall(&graph) > 0.97, "{}", recall(&graph));
}

#[test]
fn a_filter_is_obeyed_and_the_effort_is_bounded() {
    let graph = filled(floats(8, Metric::L2), 8, 1000);
    let (query, mut rare) = (Random(5).vector(&graph.space), |id: NodeId| id.0 % 200 == 1);
    let found = graph.nearest(&query, 10, 10, 1000, &mut rare);
    assert!(found.is_complete && found.nodes.len() == 5);
    assert_eq!(found.nodes, graph.scan(&query, 10, &mut rare));
    assert!(!graph.nearest(&query, 10, 10, 500, &mut rare).is_complete);
    assert!(graph.scan(&query, 0, &mut rare).is_empty());
    let all = graph.nearest(&query, usize::MAX, usize::MAX, usize::MAX, &mut |_| true).nodes;
    assert_eq!(graph.within(&query, all[299].1, 0.1, 1, usize::MAX).nodes, all[..300]);
    assert!(!graph.within(&query, all[299].1, 0.1, 1, 200).is_complete);
    let is_complete = |ef| graph.within(&query, all[0].1, 0.0, ef, graph.len() - 50).is_complete;
    assert!(is_complete(1) && !is_complete(graph.len()));
}

#[test]
fn a_restored_graph_evolves_as_its_original() {
    // Sign bits give many ties.
    let space = Space::of_set(Storage::Binary, 8);
    let original = filled(space, 3, 500);
    let restored = Graph::restore(space, 3, saved(&original)).unwrap();
    let [a, b] = [original, restored].map(|mut graph| {
        let mut random = Random(2);
        for key in 0..400 {
            let id = graph.ids().find(|id| graph.key(*id) == Some(key)).unwrap();
            graph.remove(id);
            graph.remove(graph.entry().filter(|_| key == 399).unwrap_or(NodeId(u32::MAX)));
            add(&mut graph, 500 + key, random.vector(&space));
        }
        shape(&graph)
    });
    assert_eq!(a, b);
}

#[test]
fn a_write_copies_a_few_pages_and_leaves_the_clone_as_it_was() {
    let mut graph = filled(floats(8, Metric::L2), 4, 5000);
    let (clone, before) = (graph.clone(), shape(&graph));
    assert_eq!((clone.heap_bytes(), graph.unshared_bytes()), (graph.heap_bytes(), 0));
    graph.remove(NodeId(7));
    add(&mut graph, 5000, Random(3).vector(&clone.space));
    assert!((1..graph.heap_bytes() / 10).contains(&graph.unshared_bytes()));
    assert_eq!(shape(&clone), before);
    assert!(std::iter::repeat_with(|| graph.free_nodes(100)).take_while(|it| *it > 0).count() > 30);
    assert!(filled(Space::of_set(Storage::Q8, 8), 16, 1).heap_bytes() < 256);
}

#[test]
fn damaged_links_are_refused_and_separate_parts_are_usable() {
    let space = floats(8, Metric::L2);
    let restore = |nodes: &[(u64, &[&[u64]])]| {
        let node = |(key, links): &(u64, &[&[u64]])| {
            let links = links.iter().map(|layer| layer.to_vec()).collect();
            SavedNode::new(*key, Random(*key).vector(&space), links)
        };
        Graph::restore(space, 4, nodes.iter().map(node).collect())
    };
    let error = |nodes: &[(u64, &[&[u64]])]| restore(nodes).unwrap_err();
    assert_eq!(error(&[(1, &[&[]]), (1, &[&[]])]), GraphError::RepeatedKey(1));
    assert_eq!(error(&[(1, &[])]), GraphError::Level(1));
    assert_eq!(error(&[(1, &[&[][..]; 18])]), GraphError::Level(1));
    assert_eq!(error(&[(1, &[&[1]])]), GraphError::Target(1));
    assert_eq!(error(&[(1, &[&[2]])]), GraphError::Target(1));
    assert_eq!(error(&[(1, &[&[2, 2]]), (2, &[&[1, 1]])]), GraphError::OneWay(0));
    assert_eq!(error(&[(1, &[&[2], &[2]]), (2, &[&[1]])]), GraphError::OneWay(1));
    let mut graph = restore(&[(1, &[&[], &[]]), (2, &[&[]]), (3, &[&[], &[]])]).unwrap();
    for (id, entry) in [(0, Some(NodeId(2))), (2, Some(NodeId(1))), (1, None)] {
        assert!(graph.remove(NodeId(id)) && graph.entry() == entry);
    }
}

#[test]
fn the_center_of_a_large_star_can_be_removed() {
    let (mut random, space) = (Random(1), floats(8, Metric::L2));
    let links = |key| vec![if key == 0 { (1..1000).collect() } else { vec![0] }];
    let nodes = (0..1000).map(|key| SavedNode::new(key, random.vector(&space), links(key)));
    let mut graph = Graph::restore(space, 2, nodes.collect()).unwrap();
    assert!(graph.remove(NodeId(0)));
    check(&graph);
    assert!(graph.ids().all(|id| graph.links(id, 0).len() <= 6));
}

#[test]
fn among_equal_vectors_a_neighbor_becomes_the_entry() {
    let space = floats(8, Metric::L2);
    let (mut graph, vector) = (Graph::new(space, 8), Random(1).vector(&space));
    (0..200).for_each(|key| _ = add(&mut graph, key, vector.clone()));
    while let Some(entry) = graph.entry() {
        let neighbors: Vec<_> = graph.links(entry, 0).collect();
        assert!(graph.remove(entry));
        check(&graph);
        assert!(graph.len() < 64 || neighbors.contains(&graph.entry().unwrap()));
    }
    assert!(graph.is_empty());
}
