//! An upper bound of the score of each document in a window.

use super::bits::{Bits, ones};
use crate::index::WINDOW;

#[derive(Debug, Default)]
pub(super) struct Bounds {
    /// Empty until it is needed.
    values: Vec<f32>,
    /// A bit for each 64 values that may not be 0.
    touched: u64,
    /// At least the highest value.
    highest: f32,
}

impl Bounds {
    /// Those that are changed must be passed to [`Bounds::touch`].
    pub(super) fn values_mut(&mut self) -> &mut [f32] {
        self.values.resize(WINDOW, 0.0);
        &mut self.values
    }

    pub(super) fn touch(&mut self, changed: &Bits, highest: f32) {
        self.highest = self.highest.max(highest);
        self.touched |= changed.used_words();
    }

    pub(super) fn raise(&mut self, of: &Bits, by: impl Fn(usize) -> f32) {
        self.touch(of, f32::INFINITY);
        let values = self.values_mut();
        of.iter().for_each(|at| values.get_mut(at).into_iter().for_each(|it| *it += by(at)));
    }

    pub(super) fn get(&self, offset: usize) -> f32 {
        self.values.get(offset).copied().unwrap_or(0.0)
    }

    /// Visits those of a set that reach `least`.
    pub(super) fn each_from(&mut self, least: f32, of: &Bits, mut visit: impl FnMut(usize, f32)) {
        if self.highest < least {
            return;
        }
        let groups = self.values_mut().as_chunks::<64>().0;
        for (at, group) in ones(of.used_words()).filter_map(|at| Some((at, groups.get(at)?))) {
            // Without an early exit, this is vectorised.
            if group.iter().map(|value| u32::from(*value >= least)).sum::<u32>() > 0 {
                let values = ones(of.word(at)).filter_map(|bit| Some((bit, *group.get(bit)?)));
                values.filter(|it| it.1 >= least).for_each(|(bit, it)| visit(at * 64 + bit, it));
            }
        }
    }

    pub(super) fn clear(&mut self) {
        self.highest = 0.0;
        let groups = self.values.as_chunks_mut::<64>().0;
        for at in ones(std::mem::take(&mut self.touched)) {
            groups.get_mut(at).into_iter().for_each(|group| group.fill(0.0));
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of_val(&*self.values)
    }
}
