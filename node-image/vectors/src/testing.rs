//! Seeded vectors for the tests.

use crate::graph::mix;
use crate::{Element, Metric, Space, Vector};

pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0 = mix(self.0);
        (self.0 % bound as u64) as usize
    }

    /// From -1 to 1.
    pub(crate) fn numbers(&mut self, count: usize) -> Vec<f64> {
        (0..count).map(|_| self.below(2_000_001) as f64 / 1e6 - 1.0).collect()
    }

    /// Eight random numbers, repeated: like an embedding, it has few degrees of freedom.
    pub(crate) fn vector(&mut self, space: &Space) -> Vector {
        let numbers = self.numbers(8).into_iter().cycle().take(space.dimensions());
        space.from_numbers(&numbers.collect::<Vec<_>>()).unwrap()
    }
}

pub(crate) fn floats(dimensions: usize, metric: Metric) -> Space {
    Space::new(Element::Float32, dimensions, metric)
}

pub(crate) fn raw(space: &Space, floats: &[f32]) -> Vector {
    space.from_bytes(&floats.iter().flat_map(|it| it.to_le_bytes()).collect::<Vec<_>>()).unwrap()
}
