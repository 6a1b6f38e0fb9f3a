//! Which type of `holdfast-types` a command belongs to. Each type lists its commands by name.

use std::collections::HashMap;
use std::sync::LazyLock;

use holdfast_types::{DataType, Module, TYPES};

use super::spec::{Categories, Command, Group};

/// A type, and its own definition of one of its commands.
pub(crate) type Definition = (&'static DataType, &'static holdfast_types::Command);

static BY_NAME: LazyLock<HashMap<&str, Definition>> = LazyLock::new(|| {
    let of_type = |it: &'static DataType| it.commands.iter().map(move |own| (own.name, (it, own)));
    TYPES.into_iter().flat_map(of_type).collect()
});

impl Categories {
    /// `@search`, instead of the group's.
    pub(crate) const SEARCH: Categories = Categories(1 << 5);
}

impl Command {
    pub(crate) fn is_search(&self) -> bool {
        self.extra_categories.has(Categories::SEARCH)
    }

    /// Whether it is a search command that any node can coordinate.
    pub(crate) fn spans_shards(&self) -> bool {
        self.is_search() && self.keys.is_empty()
    }

    /// The category that it has instead of its group's.
    pub(crate) fn own_category(&self) -> Option<&'static str> {
        self.is_search().then_some("@search").or_else(|| Some(self.definition()?.0.category))
    }

    /// The module that has it in Redis.
    pub(crate) fn module(&self) -> Option<Module> {
        self.is_search().then_some(Module::SEARCH).or_else(|| self.definition()?.0.module)
    }

    /// Its entry in [`TYPES`]. The commands of those have no group of their own.
    pub(crate) fn definition(&self) -> Option<Definition> {
        let may_have_one = self.group == Group::Generic && self.container.is_empty();
        may_have_one.then(|| BY_NAME.get(self.name).copied())?
    }

    /// Whether it is a type's command that may use keys which its arguments do not name.
    pub(crate) fn uses_linked_keys(&self) -> bool {
        self.definition().is_some_and(|(_, own)| own.uses_other_keys)
    }
}
