//! An upper bound of the score of each document in a window.

use super::bits::{Bits, ones};
use crate::index::WINDOW;

#[derive(Debug, Default)]
pub(super) struct Bounds {
    /// Empty until it is needed.
    values: Vec<f32>,
    /// The values that may not be 0.
    touched: Bits,
    /// At least the highest value.
    highest: f32,
}

impl Bounds {
    /// All values if they are needed, which must then go to [`Bounds::restore`], or else none.
    pub(super) fn take_values(&mut self, are_needed: bool) -> Vec<f32> {
        if !are_needed {
            return Vec::new();
        }
        self.values_mut();
        std::mem::take(&mut self.values)
    }

    pub(super) fn restore(&mut self, values: Vec<f32>, changed: [&Bits; 2], highest: f32) {
        self.values = values;
        changed.into_iter().for_each(|bits| self.touch(bits, highest));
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
            if has_few(of.word(at))
                || group.iter().map(|it| u32::from(*it >= least)).sum::<u32>() > 0
            {
                let values = ones(of.word(at)).filter_map(|bit| Some((bit, *group.get(bit)?)));
                values.filter(|it| it.1 >= least).for_each(|(bit, it)| visit(at * 64 + bit, it));
            }
        }
    }

    pub(super) fn clear(&mut self) {
        self.highest = 0.0;
        let groups = self.values.as_chunks_mut::<64>().0;
        for at in ones(self.touched.used_words()) {
            let (Some(group), word) = (groups.get_mut(at), self.touched.word(at)) else { continue };
            if has_few(word) {
                ones(word).for_each(|bit| group.get_mut(bit).into_iter().for_each(|it| *it = 0.0));
            } else {
                group.fill(0.0);
            }
        }
        self.touched = Bits::NONE;
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of_val(&*self.values)
    }

    fn values_mut(&mut self) -> &mut [f32] {
        self.values.resize(WINDOW, 0.0);
        &mut self.values
    }

    fn touch(&mut self, changed: &Bits, highest: f32) {
        self.highest = self.highest.max(highest);
        self.touched.add(changed);
    }
}

/// Whether so few bits are set that their values are best reached one by one.
fn has_few(word: u64) -> bool {
    (0..4).fold(word, |rest, _| rest & rest.wrapping_sub(1)) == 0
}
