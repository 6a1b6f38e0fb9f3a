//! The inner loops of all distances, written once for every instruction set.
//!
//! [`crate::cpu`] inlines [`run`] into one function for each instruction set, and the compiler
//! turns the arrays into its registers. The additions have a fixed sequence, so all CPUs with fused
//! multiply-add give the same bits, and replicas build the same graph.

#![expect(clippy::inline_always, reason = "only inlined code gets the caller's instruction set")]

/// Vectors are padded with zeros to whole blocks, so no loop has a remainder.
pub(crate) type Block = [u8; 64];

/// Converts eight half-precision floats.
pub(crate) trait Halves: Fn(&[u8; 16]) -> [f32; 8] {}

impl<T: Fn(&[u8; 16]) -> [f32; 8]> Halves for T {}

/// How the dimensions of a vector are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// The upper 16 bits of each `f32`, then in as many blocks the lower 16. The first half of the
    /// blocks is therefore the same vector as `BFloat16`.
    Split,
    Float64,
    Float16,
    BFloat16,
    Int8,
    Uint8,
    Bits,
}

/// What is summed over the dimensions. Integers always give products, and bits differences.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Term {
    Product,
    SquaredDifference,
}

#[inline(always)]
pub(crate) fn run<const IS_FUSED: bool>(
    layout: Layout,
    term: Term,
    a: &[Block],
    b: &[Block],
    halves: impl Halves,
) -> f64 {
    match (layout, term) {
        (Layout::Int8, _) => integers(a, b, |byte| (byte as i8).into()),
        (Layout::Uint8, _) => integers(a, b, i32::from),
        (Layout::Bits, _) => differing_bits(a, b),
        (Layout::Float64, Term::Product) => doubles::<IS_FUSED, false>(a, b),
        (Layout::Float64, _) => doubles::<IS_FUSED, true>(a, b),
        (_, Term::Product) => floats::<IS_FUSED, false>(layout, a, b, halves),
        _ => floats::<IS_FUSED, true>(layout, a, b, halves),
    }
}

/// [`Halves`] without a special instruction.
#[inline(always)]
pub(crate) fn portable_halves(bytes: &[u8; 16]) -> [f32; 8] {
    let mut floats = [0.0; 8];
    for (float, half) in floats.iter_mut().zip(bytes.as_chunks().0) {
        *float = from_half(u16::from_le_bytes(*half));
    }
    floats
}

#[inline(always)]
pub(crate) fn from_half(half: u16) -> f32 {
    let rest = u32::from(half & 0x7fff);
    let magnitude = match rest {
        0..0x400 => (rest as f32 / 16_777_216.0).to_bits(),
        0x400..0x7c00 => (rest << 13).wrapping_add(112 << 23),
        _ => rest << 13 | 0x7f80_0000,
    };
    f32::from_bits(magnitude | u32::from(half & 0x8000) << 16)
}

const UPPER: u32 = 0xffff_0000;

/// Pairs of 16-bit values.
#[inline(always)]
fn pair(block: &Block, lane: usize) -> u32 {
    u32::from_le_bytes(block.as_chunks().0[lane])
}

#[inline(always)]
fn add<const IS_FUSED: bool, const SUBTRACTS: bool>(sum: &mut f32, a: f32, b: f32) {
    let (a, b) = if SUBTRACTS { (a - b, a - b) } else { (a, b) };
    *sum = if IS_FUSED { a.mul_add(b, *sum) } else { a * b + *sum };
}

#[inline(always)]
fn floats<const IS_FUSED: bool, const SUBTRACTS: bool>(
    layout: Layout,
    a: &[Block],
    b: &[Block],
    halves: impl Halves,
) -> f64 {
    let (add, float) = (add::<IS_FUSED, SUBTRACTS>, f32::from_bits);
    let mut sums = [0.0; 32];
    match layout {
        Layout::Split => {
            let ((a, a_low), (b, b_low)) = (a.split_at(a.len() / 2), b.split_at(b.len() / 2));
            for ((a, a_low), (b, b_low)) in a.iter().zip(a_low).zip(b.iter().zip(b_low)) {
                for lane in 0..16 {
                    let even = |high, low| float(pair(high, lane) << 16 | pair(low, lane) & !UPPER);
                    let odd = |high, low| float(pair(high, lane) & UPPER | pair(low, lane) >> 16);
                    add(&mut sums[lane], even(a, a_low), even(b, b_low));
                    add(&mut sums[lane + 16], odd(a, a_low), odd(b, b_low));
                }
            }
        }
        Layout::BFloat16 => {
            for (a, b) in a.iter().zip(b) {
                for lane in 0..16 {
                    let (a, b) = (pair(a, lane), pair(b, lane));
                    add(&mut sums[lane], float(a << 16), float(b << 16));
                    add(&mut sums[lane + 16], float(a & UPPER), float(b & UPPER));
                }
            }
        }
        _ => {
            for (a, b) in a.iter().zip(b) {
                for part in 0..4 {
                    let (a, b) = (halves(&a.as_chunks().0[part]), halves(&b.as_chunks().0[part]));
                    (0..8).for_each(|lane| add(&mut sums[part * 8 + lane], a[lane], b[lane]));
                }
            }
        }
    }
    total(&sums).into()
}

/// Inlined, this makes the compiler keep the sums in narrow registers throughout the loop.
#[inline(never)]
fn total(sums: &[f32; 32]) -> f32 {
    let mut four = [0.0; 4];
    for lane in 0..4 {
        let low = (sums[lane] + sums[lane + 8]) + (sums[lane + 16] + sums[lane + 24]);
        let high = (sums[lane + 4] + sums[lane + 12]) + (sums[lane + 20] + sums[lane + 28]);
        four[lane] = low + high;
    }
    (four[0] + four[2]) + (four[1] + four[3])
}

#[inline(always)]
fn doubles<const IS_FUSED: bool, const SUBTRACTS: bool>(a: &[Block], b: &[Block]) -> f64 {
    let mut sums = [0.0; 8];
    for (a, b) in a.iter().zip(b) {
        for (lane, sum) in sums.iter_mut().enumerate() {
            let double = |block: &Block| f64::from_le_bytes(block.as_chunks().0[lane]);
            let (a, b) = (double(a), double(b));
            let (a, b) = if SUBTRACTS { (a - b, a - b) } else { (a, b) };
            *sum = if IS_FUSED { a.mul_add(b, *sum) } else { a * b + *sum };
        }
    }
    total_of_doubles(&sums)
}

/// Not inlined, as [`total`].
#[inline(never)]
fn total_of_doubles([a, b, c, d, e, f, g, h]: &[f64; 8]) -> f64 {
    ((a + e) + (c + g)) + ((b + f) + (d + h))
}

#[inline(always)]
fn integers(a: &[Block], b: &[Block], widen: impl Fn(u8) -> i32) -> f64 {
    /// Their sum fits into an `i32`.
    const BLOCKS: usize = 512;
    let mut total = 0.0;
    for (a, b) in a.chunks(BLOCKS).zip(b.chunks(BLOCKS)) {
        let mut sum = 0i32;
        for (a, b) in a.as_flattened().iter().zip(b.as_flattened()) {
            sum = sum.wrapping_add(widen(*a).wrapping_mul(widen(*b)));
        }
        total += f64::from(sum);
    }
    total
}

#[inline(always)]
fn differing_bits(a: &[Block], b: &[Block]) -> f64 {
    let mut sum = 0u64;
    for (a, b) in a.iter().zip(b) {
        for (a, b) in a.as_chunks().0.iter().zip(b.as_chunks().0) {
            let differing = u64::from_le_bytes(*a) ^ u64::from_le_bytes(*b);
            sum = sum.wrapping_add(differing.count_ones().into());
        }
    }
    sum as f64
}
