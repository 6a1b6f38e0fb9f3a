//! Large sets: a model, recall, memory and sharing.

use std::collections::BTreeMap;

use super::*;

#[test]
fn random_writes_agree_with_a_map_and_with_a_replica_that_reloads() {
    let (mut memory, mut replica, mut random) = (Memory::new(0), Memory::new(0), Random::new(3));
    let mut model: BTreeMap<String, (String, Option<u64>)> = BTreeMap::new();
    for step in 0..16_000 {
        let (name, vector) = (format!("e{}", random.below(1500)), values(&mut random, 3));
        let is_known = model.contains_key(&name);
        // The set grows, and then shrinks to a few elements.
        let (line, reply) = match random.below(if step < 6000 { 4 } else { 40 }) {
            0 | 1 => {
                model.entry(name.clone()).or_default().0 = vector.clone();
                (format!("VADD k {vector} {name} EF 10 M 4"), !is_known)
            }
            2 => {
                model.entry(name.clone()).and_modify(|(_, attributes)| *attributes = Some(step));
                (format!("VSETATTR k {name} {step}"), is_known)
            }
            _ => (format!("VREM k {name}"), model.remove(&name).is_some()),
        };
        assert_eq!(say(&mut memory, &line), u8::from(reply).to_string(), "{line}");
        say(&mut replica, &line);
        if step % 500 != 499 {
            continue;
        }
        assert!(saved(set_of(&memory)) == saved(set_of(&replica)), "step {step}");
        replica.keys.insert(b"k".to_vec(), reloaded(set_of(&replica)));
        let expected: Vec<_> = model.keys().filter(|it| **it > name).cloned().collect();
        assert_eq!(names(&mut memory, &format!("VRANGE k ({name} +")), expected);
        let mut plain = Memory::new(0);
        for (name, (vector, attributes)) in &model {
            let attributes = attributes.map_or_default(|number| number.to_string());
            say(&mut plain, &format!("VADD k {vector} {name} EF 1 M 4 SETATTR '{attributes}'"));
        }
        assert!(plain.keys == memory.keys, "step {step}");
        let counts = [&plain, &memory].map(|it| set_of(it).elements.with_attributes());
        assert_eq!(counts, [model.values().filter(|it| it.1.is_some()).count(); 2]);
    }
}

#[test]
fn a_search_finds_the_nearest_also_after_half_are_replaced() {
    for storage in ["NOQUANT", "Q8"] {
        let (mut memory, mut random) = (filled(3000, 24, storage), Random::new(8));
        for at in (0..3000).step_by(2) {
            say(&mut memory, &format!("VADD k {} e{at} {storage}", values(&mut random, 24)));
        }
        let mut hits = 0;
        for _ in 0..100 {
            let query = format!("VSIM k {}", values(&mut random, 24));
            let truth = names(&mut memory, &format!("{query} TRUTH"));
            hits += names(&mut memory, &query).iter().filter(|name| truth.contains(name)).count();
        }
        assert!(hits >= 970, "{storage}: {hits}");
    }
}

#[test]
fn a_write_copies_little_of_a_shared_set_and_freeing_takes_steps() {
    let mut memory = filled(5000, 64, "EF 10");
    let (mut clone, bytes) = (set_of(&memory).share(), set_of(&memory).heap_bytes());
    assert_eq!(clone.heap_bytes(), bytes);
    assert!((300..500).contains(&(bytes / 5000)), "{bytes}");
    let (fields, before) = (saved(clone.as_ref()), unshared::total());
    for line in [&format!("VADD k {} e1", values(&mut Random::new(1), 64)), "VREM k e2"] {
        say(&mut memory, line);
    }
    assert!((4000..bytes / 3).contains(&(unshared::total() - before)));
    assert!(saved(clone.as_ref()) == fields);

    let before = set_of(&memory).heap_bytes();
    say(&mut memory, &format!("VSETATTR k e3 {}", "x".repeat(9000)));
    assert_eq!(set_of(&memory).heap_bytes() - before, heap::shared(9000) - heap::shared(7));
    say(&mut memory, r#"VSETATTR k e3 '{"n":3}'"#);
    assert_eq!(set_of(&memory).heap_bytes(), before);

    let steps = std::iter::from_fn(|| Some(clone.free_parts(400)).filter(|freed| *freed > 0));
    assert!((30..=60).contains(&steps.count()));
}
