//! Which type of `holdfast-types` a command belongs to. [`Command`] is released and cannot gain a
//! field, so the index is kept above the bits of its categories.

use holdfast_types::{DataType, Module, TYPES};

use super::spec::{Categories, Command};

impl Categories {
    /// `@search`, instead of the group's.
    pub(crate) const SEARCH: Categories = Categories(1 << 5);

    /// The category of an entry of [`TYPES`], instead of the group's.
    pub(crate) const fn of_type(index: usize) -> Categories {
        Categories((index as u32 + 1) << 8)
    }
}

impl Command {
    pub(crate) fn is_search(&self) -> bool {
        self.extra_categories.has(Categories::SEARCH)
    }

    /// The category that it has instead of its group's.
    pub(crate) fn own_category(&self) -> Option<&'static str> {
        self.is_search().then_some("@search").or_else(|| Some(self.data_type()?.category))
    }

    /// The module that has it in Redis.
    pub(crate) fn module(&self) -> Option<Module> {
        self.is_search().then_some(Module::SEARCH).or_else(|| self.data_type()?.module)
    }

    /// The entry of [`TYPES`] that it belongs to.
    pub(crate) fn data_type(&self) -> Option<&'static DataType> {
        TYPES.get((self.extra_categories.0 as usize >> 8).checked_sub(1)?).copied()
    }

    /// Whether it is a type's command that may use keys which its arguments do not name.
    pub(crate) fn uses_linked_keys(&self) -> bool {
        let own = self.data_type().map_or(&[][..], |data_type| data_type.commands);
        own.iter().any(|command| command.uses_other_keys && command.name == self.name)
    }
}
