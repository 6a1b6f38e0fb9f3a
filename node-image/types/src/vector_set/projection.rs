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

/// A matrix that is being read. Its first rows are not kept while they are the usual ones.
#[derive(Debug)]
pub(super) struct Matrix {
    usual: Projection,
    usual_rows: usize,
    rest: Vec<u8>,
}

impl Matrix {
    /// `None` unless a row can have that many inputs.
    pub(super) fn new(inputs: u64) -> Option<Self> {
        let usual = Projection::new(u32::try_from(inputs).ok().filter(|it| *it > 0)? as usize);
        Some(Self { usual, usual_rows: 0, rest: Vec::new() })
    }

    pub(super) fn push(&mut self, part: &[u8]) {
        self.rest.extend_from_slice(part);
        let rows = self.rest.chunks_exact(4 * self.usual.inputs).zip(self.usual_rows..);
        let count = rows.take_while(|(row, at)| *row == self.usual.row(*at)).count();
        self.rest.drain(..count * 4 * self.usual.inputs);
        self.usual_rows += count;
    }

    /// `None` unless the matrix has that many rows.
    pub(super) fn finish(self, outputs: usize) -> Option<Projection> {
        let Self { usual, usual_rows, rest } = self;
        if outputs.checked_sub(usual_rows)?.checked_mul(4 * usual.inputs)? != rest.len() {
            return None;
        }
        let is_usual = rest.is_empty();
        let bytes = (0..usual_rows).flat_map(|at| usual.row(at)).chain(rest);
        Some(Projection { inputs: usual.inputs, other: (!is_usual).then(|| bytes.collect()) })
    }
}
