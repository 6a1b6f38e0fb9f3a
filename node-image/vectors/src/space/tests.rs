//! Compares every kernel that this CPU can run with a plain loop, and tries special values.

use super::*;
use crate::testing::{Random, floats, raw};

const METRICS: [Metric; 3] = [Metric::L2, Metric::InnerProduct, Metric::Cosine];
const ELEMENTS: [Element; 6] = {
    use Element::{BFloat16, Float16, Float32, Float64, Int8, Uint8};
    [Float32, Float64, Float16, BFloat16, Int8, Uint8]
};

fn plain(metric: Metric, a: &[f64], b: &[f64]) -> f64 {
    let dot = |a: &[f64], b: &[f64]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f64>();
    match metric {
        Metric::L2 => a.iter().zip(b).map(|(a, b)| (a - b) * (a - b)).sum(),
        Metric::InnerProduct => 1.0 - dot(a, b),
        Metric::Cosine if dot(a, a) * dot(b, b) == 0.0 => 1.0,
        Metric::Cosine => 1.0 - dot(a, b) / (dot(a, a) * dot(b, b)).sqrt(),
    }
}

fn random_bytes(random: &mut Random, element: Element, dimensions: usize) -> Vec<u8> {
    match element.bytes() {
        1 => (0..dimensions).map(|_| random.below(256) as u8).collect(),
        _ => element.encode(&random.numbers(dimensions)).unwrap(),
    }
}

#[test]
fn every_kernel_agrees_with_a_plain_loop_at_every_length() {
    let mut random = Random(1);
    for (element, dimensions) in ELEMENTS.iter().flat_map(|it| (1..=200).map(|len| (*it, len))) {
        let [a, b] = [(); 2].map(|()| random_bytes(&mut random, element, dimensions));
        for (cpu, metric) in Cpu::all().flat_map(|cpu| METRICS.map(|metric| (cpu, metric))) {
            let space = Space { cpu, ..Space::new(element, dimensions, metric) };
            let expected = plain(metric, &element.decode(&a), &element.decode(&b));
            let [a, b] = [&a, &b].map(|bytes| space.from_bytes(bytes).unwrap());
            let found = space.distance(&a, &b);
            let error_max = if element == Element::Float64 { 1e-14 } else { 3e-6 };
            assert!((found - expected).abs() <= error_max * expected.abs().max(1.0), "{space:?}");
            assert_eq!(found, space.distance(&b, &a));
            if metric != Metric::InnerProduct && a.0.square > 0.0 {
                assert_eq!((space.distance(&a, &a), space.estimate(&a, &a)), (0.0, 0.0));
            }
        }
    }
}

#[test]
fn all_cpus_with_fused_arithmetic_give_the_same_bits() {
    let (mut random, space) = (Random(2), floats(200, Metric::InnerProduct));
    let [a, b] = [(); 2].map(|()| space.from_numbers(&random.numbers(200)).unwrap());
    let (a, b, halves) = (a.blocks(), b.blocks(), crate::kernels::portable_halves);
    let expected = crate::kernels::run::<true>(Layout::Split, Term::Product, a, b, halves);
    for cpu in Cpu::all().skip(1) {
        assert_eq!(cpu.sum(Layout::Split, Term::Product, a, b), expected);
    }
}

#[test]
fn quantized_distances_and_estimates_are_close() {
    let mut random = Random(3);
    for (metric, dimensions) in METRICS.iter().flat_map(|it| (64..=200).map(|len| (*it, len))) {
        let numbers = [(); 2].map(|()| random.numbers(dimensions));
        let expected = plain(metric, &numbers[0], &numbers[1]);
        let scale = if metric == Metric::Cosine { 1.0 } else { dimensions as f64 };
        for space in [floats(dimensions, metric), floats(dimensions, metric).quantized()] {
            let [a, b] = numbers.each_ref().map(|it| space.from_numbers(it).unwrap());
            assert!((space.estimate(&a, &b) - expected).abs() < 0.005 * scale, "{space:?}");
            assert!(metric == Metric::InnerProduct || space.distance(&a, &a) == 0.0);
        }
    }
}

#[test]
fn an_estimate_is_exact_where_only_the_lower_halves_differ() {
    for metric in METRICS {
        let space = floats(64, metric);
        let (a, b) = (raw(&space, &[1000.5; 64]), raw(&space, &[1001.0, 1000.0].repeat(32)));
        assert_eq!(space.estimate(&a, &b), space.distance(&a, &b));
    }
}

#[test]
fn floats_of_16_bits_convert_both_ways() {
    for (element, bits) in ELEMENTS[2..4].iter().flat_map(|it| (0..=u16::MAX).map(|b| (*it, b))) {
        let number = element.decode(&bits.to_le_bytes())[0];
        let expected = if number.is_finite() { Ok(bits.to_le_bytes().to_vec()) } else { Err(0) };
        assert_eq!(element.encode(&[number]), expected);
    }
    assert_eq!(Element::Float16.decode(&[0, 0x3c, 0xff, 0xfb]), [1.0, -65504.0]);
    assert_eq!(Element::Float16.decode(&[1, 0]), [2f64.powi(-24)]);
    assert_eq!(Element::Float16.encode(&[2049.0, 2051.0]), Ok(vec![0, 0x68, 2, 0x68]));
}

#[test]
fn wrong_sizes_and_numbers_are_refused() {
    let space = |element| Space::new(element, 2, Metric::L2);
    let error = space(Element::Float32).from_bytes(&[0; 7]).unwrap_err();
    assert_eq!(error, VectorError::Bytes { expected: 8, found: 7 });
    let error = space(Element::Int8).from_numbers(&[1.0]).unwrap_err();
    assert_eq!(error, VectorError::Dimensions { expected: 2, found: 1 });
    let numbers = [1e39, f64::NAN, 65520.0, 1e300, 128.0, 0.5];
    for (element, number) in ELEMENTS.into_iter().zip(numbers) {
        assert_eq!(space(element).from_numbers(&[1.0, number]), Err(VectorError::OutOfRange(1)));
    }
}

#[test]
fn special_values_have_the_distances_of_redis_and_nan_sorts_last() {
    let distance = |space: Space, a, b| space.distance(&raw(&space, a), &raw(&space, b));
    let (product, cosine) = (floats(2, Metric::InnerProduct), floats(2, Metric::Cosine));
    assert_eq!(distance(product, &[1e38; 2], &[1e38; 2]), f64::NEG_INFINITY);
    assert_eq!(distance(product, &[1e38; 2], &[-1e38; 2]), f64::INFINITY);
    for space in [product, cosine, cosine.quantized(), floats(2, Metric::L2)] {
        assert!(distance(space, &[1.0; 2], &[-f32::NAN, 0.0]).total_cmp(&f64::INFINITY).is_gt());
    }
    assert_eq!(distance(cosine, &[0.0; 2], &[1.0; 2]), 1.0);
    assert!(distance(cosine, &[1e38; 2], &[1e-42; 2]) < 1e-6);
}

#[test]
fn long_integer_vectors_do_not_overflow() {
    let space = Space::new(Element::Uint8, 100_000, Metric::InnerProduct);
    let vector = space.from_bytes(&vec![255; 100_000]).unwrap();
    assert_eq!(space.distance(&vector, &vector) as f32, 1.0 - 255.0 * 255.0 * 1e5);
}

#[test]
fn vectors_of_sets_have_the_bytes_of_redis() {
    let unit = [0.6f32, -0.8].iter().flat_map(|it| it.to_le_bytes()).collect();
    for (storage, bytes, range) in [
        (Storage::Float32, unit, 0.0),
        (Storage::Q8, vec![95, 129], 0.8),
        (Storage::Binary, vec![1, 0, 0, 0, 0, 0, 0, 0], 0.0),
    ] {
        let space = Space::of_set(storage, 2);
        let (vector, length) = space.normalized(&[3.0, -4.0]).unwrap();
        assert_eq!((space.stored(&vector), length), ((bytes.clone(), range), 5.0));
        assert_eq!(space.from_stored(&bytes, range).as_ref(), Ok(&vector));
        assert!(space.from_stored(&bytes[1..], range).is_err());
        assert!(space.distance(&vector, &raw(&space, &[-3.0, 4.0])) > 1.99);
    }
}

#[test]
fn bits_are_counted_at_every_length() {
    let mut random = Random(4);
    for (cpu, dimensions) in Cpu::all().flat_map(|cpu| (1..=600).map(move |len| (cpu, len))) {
        let space = Space { cpu, ..Space::of_set(Storage::Binary, dimensions) };
        let [a, b] = [(); 2].map(|()| random.numbers(dimensions));
        let differing = a.iter().zip(&b).filter(|(a, b)| (**a > 0.0) != (**b > 0.0)).count();
        let [a, b] = [a, b].map(|it| space.from_numbers(&it).unwrap());
        assert_eq!(space.distance(&a, &b) as f32, 2.0 * differing as f32 / dimensions as f32);
    }
}
