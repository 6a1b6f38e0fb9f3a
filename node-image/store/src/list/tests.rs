//! Compares lists with a plain sequence, and tests what clones share.

use proptest::prelude::*;

use super::*;
use crate::limits::HashSeed;

fn limits(size: i32) -> Limits {
    Limits { list_max_listpack_size: size, ..Limits::new(HashSeed([7; 16])) }
}

fn elements(list: &List) -> Vec<Vec<u8>> {
    list.iter().map(Cow::into_owned).collect()
}

#[test]
fn a_clone_keeps_its_elements_while_the_original_is_written() {
    let limits = limits(4);
    let mut list = List::new();
    (0..100).for_each(|n| list.push(End::Right, n.to_string().as_bytes(), &limits));
    let clone = list.clone();
    list.set(50, b"changed", &limits);
    list.remove_from(End::Left, 40);
    list.insert(20, b"new", &limits);
    assert_eq!(elements(&clone), (0..100).map(|n| n.to_string().into_bytes()).collect::<Vec<_>>());
}

#[test]
fn nodes_keep_the_limit_of_the_configuration() {
    let mut list = List::new();
    (0..100).for_each(|_| list.push(End::Left, b"x", &limits(7)));
    assert!(list.nodes().all(|node| node.len() <= 7));
    let mut list = List::new();
    (0..100).for_each(|_| list.push(End::Right, &[b'x'; 1000], &limits(-1)));
    assert_eq!(list.node_count(), 25);
}

#[test]
fn extending_makes_the_same_nodes_as_pushing() {
    let element = |n: usize| match n % 7 {
        0 => n.to_string().into_bytes(),
        _ => vec![b'x'; n * n % 300],
    };
    let all: Vec<Vec<u8>> = (0..2000).map(element).collect();
    for (size, list_compress_depth) in [(-2, 0), (-1, 1), (5, 2)] {
        let limits = Limits { list_compress_depth, list_plain_from_bytes: 280, ..limits(size) };
        let (mut pushed, mut extended) = (List::new(), List::new());
        all.iter().for_each(|element| pushed.push(End::Right, element, &limits));
        all.chunks(333).for_each(|chunk| extended.extend(chunk.to_vec(), &limits));
        assert_eq!(elements(&extended), all);
        let [pushed, extended] = [pushed, extended].map(|list| {
            let nodes = list.nodes.iter().map(|node| (node.len(), node.is_packed()));
            (list.len(), list.heap_bytes(), nodes.collect::<Vec<_>>())
        });
        assert_eq!(extended, pushed);
    }
}

#[test]
fn numbers_count_as_their_text_towards_the_limit_of_a_node() {
    for depth in [0, 1] {
        let limits = Limits { list_compress_depth: depth, ..limits(-2) };
        let [numbers, texts] = [b"1700000000000", b"170000000000x"].map(|element| {
            let mut list = List::new();
            let is_listpack = (0..3000).map(|_| {
                list.push(End::Right, element, &limits);
                list.fits_one_node(&limits)
            });
            let as_listpack = is_listpack.filter(|fits| *fits).count();
            (as_listpack, list.nodes.iter().map(|node| (node.len(), node.bytes())).collect())
        });
        assert_eq!(numbers, texts);
        assert_eq!(numbers, (546, [[(585, 8191)].repeat(5), vec![(75, 1051)]].concat()));
    }
}

#[test]
fn a_large_element_has_a_node_of_its_own_wherever_it_is_put() {
    let limits = Limits { list_plain_from_bytes: 5, ..limits(-2) };
    let mut list = List::new();
    for element in [&b"a"[..], b"large", b"b", b"c", b"d"] {
        list.push(End::Right, element, &limits);
    }
    assert_eq!(list.node_count(), 3);
    assert!(list.set(3, b"larger", &limits));
    list.insert(1, b"largest", &limits);
    list.push(End::Left, b"z", &limits);
    let nodes: Vec<Vec<Vec<u8>>> =
        list.nodes().map(|node| node.map(Cow::into_owned).collect()).collect();
    for node in &nodes {
        assert!(node.len() == 1 || node.iter().all(|element| element.len() < 5), "{nodes:?}");
    }
    let all: Vec<Vec<u8>> = nodes.concat();
    let wanted: [&[u8]; 7] = [b"z", b"a", b"largest", b"large", b"b", b"larger", b"d"];
    assert_eq!(all, wanted);
}

#[test]
fn nodes_between_the_ends_are_packed_and_take_less_memory() {
    let packing = Limits { list_compress_depth: 2, ..limits(10) };
    let (mut open, mut packed) = (List::new(), List::new());
    for n in 0..200_u32 {
        let element = format!("the same words again and again, number {n}").into_bytes();
        open.push(End::Right, &element, &limits(10));
        packed.push(End::Right, &element, &packing);
    }
    let forms: Vec<bool> = packed.nodes.iter().map(|node| node.is_packed()).collect();
    assert_eq!(forms.iter().position(|is_packed| *is_packed), Some(2));
    assert_eq!(forms.iter().filter(|is_packed| **is_packed).count(), 16);
    assert!(packed.heap_bytes() * 2 < open.heap_bytes());
    assert_eq!(elements(&packed), elements(&open));
    // Removing from an end decompresses the node that becomes the end.
    packed.remove_from(End::Left, 55);
    assert_eq!(packed.pop(End::Left), open.get(55).map(|element| element.into_owned().into()));
}

#[derive(Clone, Debug)]
enum Change {
    Push(bool, u8),
    Pop(bool),
    Set(usize, u8),
    Insert(usize, u8),
    RemoveEqual(u8, usize, bool),
    RemoveFrom(bool, usize),
}

fn change() -> impl Strategy<Value = Change> {
    prop_oneof![
        4 => (any::<bool>(), 0_u8..6).prop_map(|(left, n)| Change::Push(left, n)),
        1 => any::<bool>().prop_map(Change::Pop),
        1 => (0_usize..60, 0_u8..6).prop_map(|(index, n)| Change::Set(index, n)),
        3 => (0_usize..60, 0_u8..6).prop_map(|(index, n)| Change::Insert(index, n)),
        1 => (0_u8..6, 1_usize..5, any::<bool>())
            .prop_map(|(n, count, left)| Change::RemoveEqual(n, count, left)),
        1 => (any::<bool>(), 0_usize..20).prop_map(|(left, n)| Change::RemoveFrom(left, n)),
    ]
}

/// Numbers, what only looks like one, and texts that compress well.
fn element_of(letter: u8) -> Vec<u8> {
    match letter {
        b'a' => b"7".to_vec(),
        b'b' => i64::MIN.to_string().into_bytes(),
        b'A' => b"007".to_vec(),
        b'B' => b"1700000000".to_vec(),
        b'F' => vec![letter; 200],
        _ => vec![letter; 40],
    }
}

fn end(left: bool) -> End {
    if left { End::Left } else { End::Right }
}

fn remove_equal(model: &mut Vec<Vec<u8>>, element: &[u8], count: usize, left: bool) -> usize {
    let mut indexes: Vec<usize> = (0..model.len()).filter(|i| model[*i] == element).collect();
    if !left {
        indexes.reverse();
    }
    indexes.truncate(count);
    indexes.sort_unstable();
    indexes.iter().rev().for_each(|index| {
        model.remove(*index);
    });
    indexes.len()
}

proptest! {
    #[test]
    fn behaves_like_a_plain_sequence(
        changes in prop::collection::vec(change(), 0..150), size in prop_oneof![1..5_i32, Just(-2)],
        depth in 0..3_usize,
    ) {
        let limits = Limits { list_compress_depth: depth, ..limits(size) };
        let mut list = List::new();
        let mut model: Vec<Vec<u8>> = Vec::new();
        for change in changes {
            match change {
                Change::Push(left, n) => {
                    list.push(end(left), &element_of(b'a' + n), &limits);
                    model.insert(if left { 0 } else { model.len() }, element_of(b'a' + n));
                }
                Change::Pop(left) => {
                    let expected = match left {
                        _ if model.is_empty() => None,
                        true => Some(model.remove(0)),
                        false => model.pop(),
                    };
                    prop_assert_eq!(list.pop(end(left)).map(<[u8]>::into_vec), expected);
                }
                Change::Set(index, n) => {
                    let is_set = list.set(index, &element_of(b'A' + n), &limits);
                    prop_assert_eq!(is_set, index < model.len());
                    if let Some(element) = model.get_mut(index) {
                        *element = element_of(b'A' + n);
                    }
                }
                Change::Insert(index, n) => {
                    list.insert(index, &element_of(b'a' + n), &limits);
                    model.insert(index.min(model.len()), element_of(b'a' + n));
                }
                Change::RemoveEqual(n, count, left) => {
                    let element = element_of(b'a' + n);
                    prop_assert_eq!(
                        list.remove_equal(&element, count, end(left), &limits),
                        remove_equal(&mut model, &element, count, left)
                    );
                }
                Change::RemoveFrom(left, count) => {
                    list.remove_from(end(left), count);
                    let count = count.min(model.len());
                    if left {
                        model.drain(..count);
                    } else {
                        model.truncate(model.len() - count);
                    }
                }
            }
            prop_assert_eq!(list.len(), model.len());
            prop_assert_eq!(&elements(&list), &model);
            let mut lent = Vec::new();
            list.lend(0, list.len(), |element| {
                let Lent::Text(text) = element else { panic!("no element is large") };
                lent.push(text.into_owned());
            });
            prop_assert_eq!(&lent, &model);
            prop_assert!(list.matches(b"7").eq(model.iter().map(|element| element == b"7")));
            for (index, element) in model.iter().enumerate() {
                let got = list.get(index);
                prop_assert_eq!(got.as_deref(), Some(&**element));
                prop_assert_eq!(list.iter_from(index).count(), model.len() - index);
            }
            prop_assert!(list.nodes.iter().all(|node| !node.is_empty()));
            let bytes: usize = list.nodes.iter().map(|node| node.heap_bytes()).sum();
            prop_assert_eq!(list.nodes_bytes, bytes);
        }
    }
}
