//! Chooses the instruction set for [`crate::kernels`] at run time, and prefetches memory.

#![allow(unsafe_code)]

use crate::kernels::{self, Block, Layout, Term};

/// An instruction set that this CPU has. Only [`Cpu::all`] makes one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Cpu(Instructions);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Instructions {
    Portable,
    #[cfg(target_arch = "x86_64")]
    Avx2,
    #[cfg(target_arch = "x86_64")]
    Avx512,
    #[cfg(target_arch = "aarch64")]
    Neon,
}

impl Cpu {
    pub(crate) fn best() -> Self {
        Self::all().last().unwrap_or(Self(Instructions::Portable))
    }

    /// From the slowest to the fastest.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let known = [
            (Instructions::Portable, true),
            #[cfg(target_arch = "x86_64")]
            (Instructions::Avx2, x86::has_avx2()),
            #[cfg(target_arch = "x86_64")]
            (Instructions::Avx512, x86::has_avx512()),
            #[cfg(target_arch = "aarch64")]
            (Instructions::Neon, std::arch::is_aarch64_feature_detected!("neon")),
        ];
        known.into_iter().filter_map(|(instructions, has)| has.then_some(Self(instructions)))
    }

    #[inline]
    pub(crate) fn sum(self, layout: Layout, term: Term, a: &[Block], b: &[Block]) -> f64 {
        match self.0 {
            Instructions::Portable => portable(layout, term, a, b),
            // SAFETY: `all` has detected the features.
            #[cfg(target_arch = "x86_64")]
            Instructions::Avx2 => unsafe { x86::avx2(layout, term, a, b) },
            // SAFETY: as above.
            #[cfg(target_arch = "x86_64")]
            Instructions::Avx512 => unsafe { x86::avx512(layout, term, a, b) },
            // SAFETY: as above.
            #[cfg(target_arch = "aarch64")]
            Instructions::Neon => unsafe { neon(layout, term, a, b) },
        }
    }
}

/// Starts to load the cache line in which `value` begins.
#[inline]
pub fn prefetch<T: ?Sized>(value: &T) {
    let address = std::ptr::from_ref(value).cast::<i8>();
    // SAFETY: a prefetch changes nothing and never faults. Every x86-64 CPU has it.
    #[cfg(target_arch = "x86_64")]
    unsafe {
        std::arch::x86_64::_mm_prefetch(address, std::arch::x86_64::_MM_HINT_T0);
    }
    // SAFETY: as above.
    #[cfg(target_arch = "aarch64")]
    unsafe {
        std::arch::asm!("prfm pldl1keep, [{}]", in(reg) address, options(nostack, readonly));
    }
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    let _ = address;
}

#[inline(never)]
fn portable(layout: Layout, term: Term, a: &[Block], b: &[Block]) -> f64 {
    kernels::run::<false>(layout, term, a, b, kernels::portable_halves)
}

#[cfg(target_arch = "aarch64")]
#[target_feature(enable = "neon")]
fn neon(layout: Layout, term: Term, a: &[Block], b: &[Block]) -> f64 {
    use std::arch::aarch64::{float32x4_t, vld1q_u8};
    // SAFETY: it reads the 16 bytes, and every bit pattern is a valid `f32`.
    let halves = |bytes: &[u8; 16]| unsafe {
        let (low, high): (float32x4_t, float32x4_t);
        std::arch::asm!(
            "fcvtl {low:v}.4s, {halves:v}.4h",
            "fcvtl2 {high:v}.4s, {halves:v}.8h",
            halves = in(vreg) vld1q_u8(bytes.as_ptr()),
            low = out(vreg) low,
            high = lateout(vreg) high,
            options(pure, nomem, nostack),
        );
        std::mem::transmute::<[float32x4_t; 2], [f32; 8]>([low, high])
    };
    kernels::run::<true>(layout, term, a, b, halves)
}

#[cfg(target_arch = "x86_64")]
mod x86 {
    use std::arch::is_x86_feature_detected as has;
    use std::arch::x86_64::{__m128i, __m256, _mm256_cvtph_ps};
    use std::mem::transmute;

    use crate::kernels::{self, Block, Layout, Term};

    pub(super) fn has_avx2() -> bool {
        has!("avx2") && has!("fma") && has!("f16c") && has!("popcnt")
    }

    pub(super) fn has_avx512() -> bool {
        has_avx2() && has!("avx512f") && has!("avx512bw") && has!("avx512vl")
    }

    #[target_feature(enable = "avx2,fma,f16c,popcnt")]
    pub(super) fn avx2(layout: Layout, term: Term, a: &[Block], b: &[Block]) -> f64 {
        kernels::run::<true>(layout, term, a, b, |bytes: &[u8; 16]| halves(*bytes))
    }

    #[target_feature(enable = "avx2,fma,f16c,popcnt,avx512f,avx512bw,avx512vl")]
    pub(super) fn avx512(layout: Layout, term: Term, a: &[Block], b: &[Block]) -> f64 {
        kernels::run::<true>(layout, term, a, b, |bytes: &[u8; 16]| halves(*bytes))
    }

    #[inline]
    #[target_feature(enable = "f16c")]
    fn halves(bytes: [u8; 16]) -> [f32; 8] {
        // SAFETY: the sizes are equal, and every bit pattern is valid in all four types.
        unsafe { transmute::<__m256, _>(_mm256_cvtph_ps(transmute::<[u8; 16], __m128i>(bytes))) }
    }
}
