//! REDUCE: the matrix that maps a vector to fewer dimensions.
//!
//! Redis uses the first rows of a Hadamard matrix, divided by the root of their length. An entry is
//! negative if its row and column have an odd number of bits in common. So the node computes that
//! matrix as it goes, and stores only another one that a file brings.

use std::sync::Arc;

use crate::heap;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Projection {
    /// The dimensions of the vectors that clients send.
    pub(super) inputs: usize,
    /// The rows of little-endian floats, unless they are the usual ones.
    pub(super) other: Option<Arc<[u8]>>,
}

impl Projection {
    pub(super) fn new(inputs: usize) -> Self {
        Self { inputs, other: None }
    }

    /// `None` unless the matrix has that size.
    pub(super) fn decode(inputs: usize, outputs: usize, matrix: &[u8]) -> Option<Self> {
        if inputs == 0 || inputs.checked_mul(outputs)?.checked_mul(4)? != matrix.len() {
            return None;
        }
        let usual = Self::new(inputs);
        let is_usual = matrix.chunks(4 * inputs).zip(0..).all(|(row, at)| row == usual.row(at));
        Some(Self { inputs, other: (!is_usual).then(|| matrix.into()) })
    }

    /// The usual matrix counts too, because every snapshot and every DUMP has it.
    pub(super) fn heap_bytes(&self, outputs: usize) -> usize {
        heap::shared(4 * self.inputs * outputs)
    }

    /// As it is saved.
    pub(super) fn row(&self, at: usize) -> Vec<u8> {
        self.weights(at).flat_map(f32::to_le_bytes).collect()
    }

    /// The products are added in order and in single precision, which rounds as Redis does.
    pub(super) fn apply(&self, input: &[f32], outputs: usize) -> Vec<f32> {
        let output = |row| self.weights(row).zip(input).fold(0.0, |sum, (a, b)| sum + a * b);
        (0..outputs).map(output).collect()
    }

    fn weights(&self, row: usize) -> impl Iterator<Item = f32> {
        let scale = (1.0 / (self.inputs as f64).sqrt()) as f32;
        let (stored, _) = self.other.as_deref().unwrap_or_default().as_chunks();
        (0..self.inputs).map(move |column| match stored.get(row * self.inputs + column) {
            Some(weight) => f32::from_le_bytes(*weight),
            None if (row & column).count_ones().is_multiple_of(2) => scale,
            None => -scale,
        })
    }
}
