//! Finds a phrase in one window, from the positions in the postings.

use holdfast_vectors::prefetch;

use super::pass::{Matches, POSTINGS_PER_WORK, Pass, Within};
use super::plan::Leaf;
use crate::index::block::{BLOCK_LEN, Posting, positions};
use crate::run::Work;

/// One term of the phrase in one document.
#[derive(Clone, Copy)]
struct Located<'a> {
    /// Empty if the posting lacks the positions.
    gaps: &'a [u8],
    /// In the phrase.
    ordinal: u32,
    /// Each position is in a field that the query asks for.
    is_in_scope: bool,
}

impl Located<'_> {
    /// Where the phrase may start.
    fn starts(self) -> impl Iterator<Item = u32> {
        positions(self.gaps).map(move |position| position.wrapping_sub(self.ordinal))
    }

    /// The same modulo 64, which rules out most documents without a comparison.
    fn start_bits(self) -> u64 {
        let unknown = if self.gaps.is_empty() { u64::MAX } else { 0 };
        self.starts().fold(unknown, |bits, start| bits | 1 << (start % 64))
    }
}

impl<'a> Pass<'a> {
    pub(super) fn phrase(
        &mut self,
        leaves: &mut [(Leaf, u32)],
        within: Within<'_>,
        out: &mut Matches,
    ) {
        let Matches { sure: mut candidates, unsure } =
            self.intersect(leaves, within, |pass, (leaf, _), within, out| {
                pass.term::<false>(leaf, within, out);
            });
        out.unsure.add(&unsure);
        let (len, mut table) = (candidates.len(), Vec::new());
        self.work.spend(len * leaves.len() / 2);
        if len == 0 || self.work.is_spent() {
            return;
        }
        // A row for each term, and a column for each candidate.
        table.reserve_exact(len * leaves.len());
        for (leaf, ordinal) in leaves {
            self.locate(leaf, *ordinal, Within::new(&candidates), &mut table);
        }
        let mut columns = 0..;
        candidates.retain(|at| {
            let cells = std::iter::successors(columns.next(), |cell| Some(cell + len));
            let verdict =
                is_phrase(cells.map_while(|cell| table.get(cell).copied()), &mut self.work);
            if verdict.is_none() {
                out.unsure.insert(at);
            }
            verdict == Some(true)
        });
        out.sure.add(&candidates);
    }

    fn locate(
        &mut self,
        leaf: &Leaf,
        ordinal: u32,
        within: Within<'_>,
        row: &mut Vec<Located<'a>>,
    ) {
        self.select(leaf, within, &mut |block, chosen| {
            let Some((&first, &last)) = chosen.first().zip(chosen.last()) else { return };
            let (first, last) = (usize::from(first), usize::from(last));
            let (mut ends, mut end) = ([0u16; BLOCK_LEN], block.gaps_start(first) as u16);
            let between = block.heads().get(first..=last).unwrap_or_default();
            for (own, head) in ends.iter_mut().zip(between) {
                end += Posting::from(head).position_bytes() as u16;
                *own = end;
            }
            let (heads, gaps) = (block.heads(), block.gaps());
            row.extend(chosen.iter().filter_map(|at| {
                let posting = Posting::from(heads.get(usize::from(*at))?);
                let end = usize::from(*ends.get(usize::from(*at) - first)?);
                let gaps = gaps.get(end - posting.position_bytes()..end)?;
                prefetch(gaps);
                Some(Located { gaps, ordinal, is_in_scope: posting.fields() & leaf.outside == 0 })
            }));
        });
    }
}

/// `None` if only the document can tell.
#[inline]
fn is_phrase<'a>(
    mut terms: impl Iterator<Item = Located<'a>> + Clone,
    work: &mut Work,
) -> Option<bool> {
    let decoding = terms.clone().map(|term| term.gaps.len()).sum::<usize>() / POSTINGS_PER_WORK;
    work.spend(decoding);
    (!work.is_spent()).then_some(())?;
    let shared = terms.clone().fold(u64::MAX, |bits, term| bits & term.start_bits());
    if shared == 0 {
        return Some(false);
    }
    terms.clone().all(|term| term.is_in_scope && !term.gaps.is_empty()).then_some(())?;
    let starts = terms.next()?.starts().filter(|start| shared >> (start % 64) & 1 == 1);
    let mut starts = starts.inspect(|_| work.spend(decoding));
    Some(starts.any(|start| terms.clone().all(|term| term.starts().any(|it| it == start))))
}
