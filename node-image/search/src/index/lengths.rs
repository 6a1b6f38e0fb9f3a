//! A lower bound of each document's length, close together so that a query reads many quickly.

use holdfast_store::heap;
use holdfast_vectors::prefetch;

use super::Id;

/// The ids that a query evaluates at once. Each such window has its own allocation here.
pub(crate) const WINDOW: usize = 4096;

#[derive(Debug, Default)]
pub(crate) struct Lengths {
    windows: Vec<Vec<u16>>,
    window_bytes: usize,
}

impl Lengths {
    /// Those of the window that has this id. Any that are missing at its end are 0.
    pub(crate) fn of_window(&self, id: Id) -> &[u16] {
        self.windows.get(id as usize / WINDOW).map_or(&[], Vec::as_slice)
    }

    /// Starts to load those of ascending ids, as far as they are in the window that begins there.
    #[inline]
    pub(crate) fn prefetch(&self, start: Id, ids: impl Iterator<Item = Id>) {
        let window = self.of_window(start);
        ids.map_while(|id| window.get((id - start) as usize)).for_each(prefetch);
    }

    pub(super) fn set(&mut self, id: Id, length: u32) {
        let (number, at) = (id as usize / WINDOW, id as usize % WINDOW);
        if length > 0 && self.windows.len() <= number {
            self.windows.resize_with(number + 1, Vec::new);
        }
        let Some(window) = self.windows.get_mut(number) else { return };
        if length > 0 && window.len() <= at {
            self.window_bytes -= heap::array::<u16>(window.capacity());
            window.resize((at + 1).next_power_of_two(), 0);
            self.window_bytes += heap::array::<u16>(window.capacity());
        }
        if let Some(stored) = window.get_mut(at) {
            *stored = length.try_into().unwrap_or(u16::MAX);
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.window_bytes + heap::array::<Vec<u16>>(self.windows.capacity())
    }
}
