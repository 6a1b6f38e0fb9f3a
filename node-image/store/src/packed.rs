//! A small collection in one block of bytes, modified in place.
//!
//! ```text
//!   | count 4 | element | element | ...          (see `packed_element.rs`)
//! ```
//!
//! A hundred short strings cost little more than their bytes. DUMP and RDB files get them as a
//! listpack ([`Packed::to_listpack`]). Lookup is linear, so this suits collections below the
//! `*-max-listpack-*` thresholds. A position (*place*) is an element's byte offset in the block.
//!
//! Invariant: the first four bytes hold the element count; an empty block has no bytes.

use crate::{
    exact_buf::ExactBuf,
    listpack::{Builder, Element},
    packed_element::{self, EncodedElement, PackedElement, word_bytes},
};

/// The size of the element count.
const COUNT_BYTES: usize = 4;

/// The block. See the module documentation.
#[derive(Clone, Debug, Default)]
pub(crate) struct Packed(ExactBuf);

impl Packed {
    /// The offset of the first element.
    pub(crate) const START: usize = COUNT_BYTES;

    /// Builds a block from these strings.
    pub(crate) fn of<E: AsRef<[u8]>>(texts: impl IntoIterator<Item = E>) -> Self {
        let mut bytes = vec![0; COUNT_BYTES];
        let mut count = 0;
        for text in texts {
            let word = EncodedElement::of(text.as_ref());
            let end = bytes.len();
            bytes.resize(end + word.len(), 0);
            word.write(bytes.get_mut(end..).unwrap_or_default());
            count += 1;
        }
        let mut packed = Self(bytes.into());
        packed.recount(count);
        packed
    }

    /// The inverse of [`Packed::as_bytes`].
    pub(crate) fn from_block(block: &[u8]) -> Self {
        Self(block.to_vec().into())
    }

    /// The number of elements.
    pub(crate) fn count(&self) -> usize {
        self.0.first_chunk().map_or(0, |count| u32::from_le_bytes(*count) as usize)
    }

    /// The bytes of the block.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The elements as a listpack, for RDB files and DUMP payloads.
    pub(crate) fn to_listpack(&self) -> Vec<u8> {
        let mut builder = Builder::default();
        for (_, word) in self.iter() {
            match word {
                PackedElement::Element(element) => builder.push_element(element),
                word @ PackedElement::Numbered(..) => {
                    builder.push_element(Element::Bytes(&word.text()));
                }
            }
        }
        builder.finish()
    }

    /// Bytes on the heap.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }

    /// Every element with its offset.
    pub(crate) fn iter(&self) -> PackedElements<'_> {
        PackedElements { bytes: &self.0, place: Self::START }
    }

    /// The element at an offset.
    pub(crate) fn word(&self, place: usize) -> Option<PackedElement<'_>> {
        packed_element::read(self.0.get(place..)?).map(|(word, _)| word)
    }

    /// The offset after skipping `words` elements from `place`; `None` if there are fewer.
    pub(crate) fn behind(&self, mut place: usize, words: usize) -> Option<usize> {
        for _ in 0..words {
            place += word_bytes(self.0.get(place..)?)?;
        }
        Some(place)
    }

    /// Whether `more` bytes fit under the 1 GiB cap, which applies whatever the configured limits.
    /// Redis has the same cap; the file format allows at most 4 GiB.
    pub(crate) fn has_room(&self, more: usize) -> bool {
        self.0.len() + more < 1 << 30
    }

    /// The offset after the last element.
    pub(crate) fn end(&self) -> usize {
        self.0.len().max(Self::START)
    }

    /// The offset of a string, comparing only every `step`-th element.
    pub(crate) fn find(&self, text: &[u8], step: usize) -> Option<usize> {
        self.find_word(&EncodedElement::of(text), step)
    }

    /// Like `find`, for a string that is already encoded.
    pub(crate) fn find_word(&self, wanted: &EncodedElement<'_>, step: usize) -> Option<usize> {
        let mut place = Self::START;
        loop {
            if wanted.is_at(self.0.get(place..)?) {
                return Some(place);
            }
            place = self.behind(place, step)?;
        }
    }

    /// Replaces the element at an offset.
    pub(crate) fn replace(&mut self, place: usize, word: EncodedElement<'_>) {
        let Some(end) = self.behind(place, 1) else { return };
        word.write(self.0.splice(place, end - place, word.len()));
    }

    /// Inserts elements at an offset.
    pub(crate) fn insert<const N: usize>(&mut self, place: usize, words: [EncodedElement<'_>; N]) {
        let bytes = words.iter().map(EncodedElement::len).sum();
        let mut gap = self.open_gap(place, bytes, N);
        for word in words {
            gap = word.write(gap);
        }
    }

    /// Opens a gap of `bytes` for `words` new elements.
    fn open_gap(&mut self, place: usize, bytes: usize, words: usize) -> &mut [u8] {
        let count = self.count() + words;
        // An empty block has no count yet, so make room for that too.
        let lead = if self.0.is_empty() { COUNT_BYTES } else { 0 };
        self.0.splice(place - lead, 0, lead + bytes);
        self.recount(count);
        self.0.bytes_mut().get_mut(place..place + bytes).unwrap_or_default()
    }

    /// Removes `words` elements, starting at an offset.
    pub(crate) fn remove(&mut self, place: usize, words: usize) {
        let Some(end) = self.behind(place, words) else { return };
        let count = self.count() - words;
        self.0.splice(place, end - place, 0);
        self.recount(count);
    }

    fn recount(&mut self, count: usize) {
        if count == 0 {
            self.0 = ExactBuf::default();
        } else if let Some(bytes) = self.0.bytes_mut().first_chunk_mut() {
            *bytes = (count as u32).to_le_bytes();
        }
    }
}

/// See [`Packed::iter`].
#[derive(Clone, Debug)]
pub(crate) struct PackedElements<'a> {
    bytes: &'a [u8],
    place: usize,
}

impl<'a> Iterator for PackedElements<'a> {
    type Item = (usize, PackedElement<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let place = self.place;
        let (word, bytes) = packed_element::read(self.bytes.get(place..)?)?;
        self.place += bytes;
        Some((place, word))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::listpack;

    #[test]
    fn a_word_is_replaced_by_a_shorter_a_longer_and_an_equally_long_one() {
        let mut packed = Packed::of(["a", "1", "b", "2"]);
        let place = packed.behind(packed.find(b"b", 2).unwrap(), 1).unwrap();
        for value in ["3", "", "a somewhat longer one", "another one of 21 byt", "70000", "4"] {
            packed.replace(place, EncodedElement::of(value.as_bytes()));
            assert_eq!(packed.as_bytes(), Packed::of(["a", "1", "b", value]).as_bytes());
        }
    }

    proptest! {
        #[test]
        fn a_block_that_was_changed_has_its_texts_as_a_listpack_would(
            changes in prop::collection::vec(
                (any::<bool>(), any::<u16>(), prop_oneof![
                    prop::collection::vec(any::<u8>(), 0..200),
                    any::<i64>().prop_map(|n| n.to_string().into_bytes()),
                    any::<i16>().prop_map(|n| format!("id:{n:08}").into_bytes()),
                ]),
                0..60,
            ),
        ) {
            let mut model: Vec<Vec<u8>> = Vec::new();
            let mut packed = Packed::default();
            for (insert, at, text) in changes {
                let at = usize::from(at) % (model.len() + 1);
                let place = packed.iter().nth(at).map_or(packed.end(), |(place, _)| place);
                if insert {
                    packed.insert(place, [EncodedElement::of(&text)]);
                    model.insert(at, text);
                } else if at < model.len() {
                    packed.remove(place, 1);
                    model.remove(at);
                }
            }
            let whole = Packed::of(&model);
            prop_assert_eq!(packed.as_bytes(), whole.as_bytes());
            prop_assert_eq!(packed.count(), model.len());
            let mut expected = listpack::Builder::default();
            model.iter().for_each(|text| expected.push(text));
            prop_assert_eq!(packed.to_listpack(), expected.finish());
            for text in &model {
                let place = packed.find(text, 1).unwrap();
                prop_assert_eq!(&*packed.word(place).unwrap().text(), &text[..]);
            }
        }
    }
}
