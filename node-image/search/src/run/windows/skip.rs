//! Skips the windows in which the two rarest terms of an intersection have no common document.
//!
//! For rare terms, most of the cost of a window is fixed, so it is cheaper to merge their ids.

use std::ops::Range;

use super::pass::{POSTINGS_PER_WORK, SEEK_WORK};
use super::plan::Part;
use crate::index::{Id, IdList, Index, WINDOW};
use crate::run::Work;

/// With more postings, even unrelated terms have a common document in most windows.
const POSTINGS_PER_WINDOW_MAX: usize = WINDOW.isqrt();

/// A merge cannot pause, so it ends after reading this many.
const POSTINGS_MAX: usize = if cfg!(test) { 100 } else { 4096 };

/// Enough for a term with its stems and a few synonyms.
const FORMS_MAX: usize = 8;

/// For each form of a term: its current id or `Id::MAX`, and those after it.
type Cursors<I> = Vec<(Id, I)>;

/// The part has no match between the start of `ids` and the result, which may be beyond their end.
pub(super) fn first_possible(part: &Part, index: &Index, ids: Range<Id>, work: &mut Work) -> Id {
    let Part::And(parts) = part else { return ids.start };
    let len_max = (index.id_end() as usize).div_ceil(WINDOW) * POSTINGS_PER_WINDOW_MAX;
    let rare = parts.first_chunk().filter(|[_, second]| second.len_max() <= len_max);
    let sides = rare.map(|two| two.each_ref().map(|part| cursors(part, index, ids.start)));
    let Some([Some(mut left), Some(mut right)]) = sides else { return ids.start };
    let (mut next, mut read) = (ids.start, 0);
    while next < ids.end && read < POSTINGS_MAX {
        let of_left = seek(&mut left, next, &mut read).max(next);
        next = seek(&mut right, of_left, &mut read).max(of_left);
        if next == of_left {
            break;
        }
    }
    work.spend((left.len() + right.len()) * SEEK_WORK + read / POSTINGS_PER_WORK);
    next
}

/// `None` unless the part is a term, or a union of a few.
fn cursors(part: &Part, index: &Index, from: Id) -> Option<Cursors<impl Iterator<Item = Id>>> {
    let forms = match part {
        Part::Or(forms) if forms.len() <= FORMS_MAX => forms,
        term => std::slice::from_ref(term),
    };
    let mut cursors = Vec::new();
    for form in forms {
        let Part::Term(leaf) = form else { return None };
        let ids = index.terms().postings(leaf.term).map(|postings| postings.ids_from(from));
        cursors.extend(ids.and_then(|mut ids| Some((ids.next()?, ids))));
    }
    Some(cursors)
}

/// The first id from `target` on. It may be an earlier one once [`POSTINGS_MAX`] have been read.
fn seek(cursors: &mut Cursors<impl Iterator<Item = Id>>, target: Id, read: &mut usize) -> Id {
    let mut first = Id::MAX;
    for (id, rest) in cursors {
        while *id < target && *read < POSTINGS_MAX {
            *id = rest.next().unwrap_or(Id::MAX);
            *read += 1;
        }
        first = first.min(*id);
    }
    first
}
