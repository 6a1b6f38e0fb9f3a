//! Builds large values without a second copy of them.

use std::io::Write;
use std::iter::repeat_n;
use std::sync::Arc;

use super::{Entries, Entry, Tree, Value};
use crate::json::binary;
use crate::json::index::Index;
use crate::json::packed::{self, Kind};
use crate::json::tree::{Leaves, Node};

/// How many members are in memory twice while repeated names are removed.
const COPIED_MEMBERS: usize = 256;

impl Value {
    /// The string of `len` bytes that `fill` passes on in parts. It is in memory only once.
    pub(in crate::json) fn long_string(
        len: usize,
        escape_bytes: usize,
        fill: impl FnOnce(&mut dyn FnMut(&[u8])),
    ) -> Self {
        let (mut header, mut trailer) = (Vec::new(), Vec::new());
        packed::open_string(&mut header, len, escape_bytes);
        packed::close_string(&mut trailer, len, escape_bytes);
        let mut bytes: Arc<[u8]> = repeat_n(0, header.len() + len + trailer.len()).collect();
        let mut rest = Arc::make_mut(&mut bytes);
        let mut put = |part: &[u8]| _ = rest.write(part);
        put(&header);
        fill(&mut put);
        put(&trailer);
        Self::Packed(bytes)
    }

    /// The same value in the form that it has in an array.
    pub(in crate::json) fn into_element(self) -> Self {
        match &self {
            Self::Packed(bytes) if packed::kind(bytes) == Kind::Float => Self::pack(|out| {
                out.extend_from_slice(bytes);
                binary::shorten(out, 0);
            }),
            _ => self,
        }
    }

    /// A container with these entries. Of members with the same name, the first gives the position
    /// and the last the value.
    pub(in crate::json) fn from_leaves(kind: Kind, leaves: Leaves) -> Self {
        let root = leaves.finish();
        let from = |position| Entries { kind, position, run: &[], root: Some(&root) };
        let name_at = |position| from(position).next().map(|entry| entry.name());
        let names = from(0).take_while(|_| kind == Kind::Object).map(|entry| entry.name());
        let (index, has_duplicates) = Index::new(names, |a, b| name_at(a) == name_at(b));
        if has_duplicates {
            drop(index);
            return Self::from_repeating(root);
        }
        let mut value = Self::Tree(Arc::new(Tree { kind, root, index }));
        value.pack_if_small();
        value
    }

    /// Like [`Self::from_leaves`], one member at a time.
    pub(in crate::json) fn from_members(members: Entries<'_>) -> Self {
        let mut object = Self::empty(Kind::Object);
        members.for_each(|member| object.set_member(member));
        object
    }

    /// The same for many members, which are freed as they are copied.
    fn from_repeating(mut root: Node) -> Self {
        let (kind, mut object) = (Kind::Object, Self::empty(Kind::Object));
        while root.count > 0 {
            let members = Entries { kind, position: 0, run: &[], root: Some(&root) };
            members.take(COPIED_MEMBERS).for_each(|member| object.set_member(member));
            root.remove(kind, 0..COPIED_MEMBERS);
        }
        object
    }

    fn set_member(&mut self, member: Entry<'_>) {
        let value = member.value.to_value();
        match self.json().member(member.name()).map(|old| old.position) {
            Some(position) => self.update(position, &mut |old| *old = value.clone()),
            None => self.add_member(member.name(), &value),
        }
    }
}
