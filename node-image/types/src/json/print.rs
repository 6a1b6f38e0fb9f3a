//! Writes values as JSON text.

use holdfast_wire::resp::ReplyBuf;

use super::binary::Binary;
use super::packed::{self, Kind};
use super::value::{Entries, Json};

/// The longest text in a reply, which is the longest string that clients accept.
pub(super) const REPLY_BYTES_MAX: usize = 512 << 20;

/// Receives text.
pub(super) trait Sink {
    fn put(&mut self, text: &[u8]);

    /// Whether further text would be of no use.
    fn is_full(&self) -> bool {
        false
    }

    /// Takes the length of a text instead of the text, if that is all it needs.
    fn takes_length(&mut self, _len: usize) -> bool {
        false
    }
}

impl Sink for Vec<u8> {
    #[inline]
    fn put(&mut self, text: &[u8]) {
        self.extend_from_slice(text);
    }
}

impl Sink for ReplyBuf {
    #[inline]
    fn put(&mut self, text: &[u8]) {
        self.raw(text);
    }

    fn is_full(&self) -> bool {
        self.is_over()
    }
}

/// Measures a text, until it exceeds [`REPLY_BYTES_MAX`].
#[derive(Debug, Default)]
pub(super) struct Length(pub(super) usize);

impl Sink for Length {
    fn put(&mut self, text: &[u8]) {
        self.0 += text.len();
    }

    fn is_full(&self) -> bool {
        self.0 > REPLY_BYTES_MAX
    }

    fn takes_length(&mut self, len: usize) -> bool {
        self.0 += len;
        true
    }
}

/// What to put between the tokens. The default gives the compact text.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Layout<'a> {
    pub(super) indent: &'a [u8],
    pub(super) newline: &'a [u8],
    pub(super) space: &'a [u8],
}

impl Layout<'_> {
    /// Writes a value that is inside `level` containers.
    pub(super) fn value(&self, out: &mut impl Sink, json: Json<'_>, level: usize) {
        let kind = json.kind();
        if (self.is_compact() || !kind.is_container()) && out.takes_length(json.text_len()) {
            return;
        }
        match json {
            Json::Packed(bytes) if !kind.is_container() => put_scalar(out, bytes),
            _ => self.list(out, kind, level, json.entries(), |out, entry| {
                if kind == Kind::Object {
                    self.key(out, entry.key);
                }
                self.value(out, entry.value, level + 1);
            }),
        }
    }

    /// Writes the brackets and commas of a container, around the items that `put_item` writes.
    #[inline]
    pub(super) fn list<S: Sink, T>(
        &self,
        out: &mut S,
        container: Kind,
        level: usize,
        items: impl Iterator<Item = T>,
        mut put_item: impl FnMut(&mut S, T),
    ) {
        let mut has_items = false;
        Self::open(out, container);
        for item in items {
            if out.is_full() {
                return;
            }
            self.separate(out, level, std::mem::replace(&mut has_items, true));
            put_item(out, item);
        }
        self.close(out, container, level, has_items);
    }

    #[inline]
    pub(super) fn open(out: &mut impl Sink, container: Kind) {
        out.put(brackets(container).0);
    }

    /// Writes what comes before an item.
    #[inline]
    pub(super) fn separate(&self, out: &mut impl Sink, level: usize, has_items: bool) {
        if has_items {
            out.put(b",");
        }
        self.line(out, level + 1);
    }

    #[inline]
    pub(super) fn close(
        &self,
        out: &mut impl Sink,
        container: Kind,
        level: usize,
        has_items: bool,
    ) {
        if has_items {
            self.line(out, level);
        }
        out.put(brackets(container).1);
    }

    /// Writes a packed string and a colon.
    #[inline]
    pub(super) fn key(&self, out: &mut impl Sink, key: &[u8]) {
        put_scalar(out, key);
        out.put(b":");
        if !self.space.is_empty() {
            out.put(self.space);
        }
    }

    fn is_compact(&self) -> bool {
        self.indent.is_empty() && self.newline.is_empty() && self.space.is_empty()
    }

    #[inline]
    fn line(&self, out: &mut impl Sink, level: usize) {
        if !self.newline.is_empty() {
            out.put(self.newline);
        }
        if !self.indent.is_empty() && !out.takes_length(level * self.indent.len()) {
            (0..level).for_each(|_| out.put(self.indent));
        }
    }
}

/// The compact text of a value.
pub(super) fn text(json: Json<'_>) -> Vec<u8> {
    let mut text = Vec::with_capacity(json.text_len());
    Layout::default().value(&mut text, json, 0);
    text
}

/// The compact text in parts of [`Parts::BYTES`], whatever the shape of the trees.
#[derive(Debug, Default)]
pub(super) struct Parts<'a> {
    /// The trees that have begun, and whether each has had an entry.
    open: Vec<(Kind, Entries<'a>, bool)>,
    /// What remains of a string that has begun.
    string: Option<&'a [u8]>,
    text: Vec<u8>,
    /// How much of `text` has been returned.
    sent: usize,
}

impl<'a> Parts<'a> {
    const BYTES: usize = 64 << 10;

    pub(super) fn new(json: Json<'a>) -> Self {
        let mut parts = Self::default();
        parts.begin(json);
        parts
    }

    fn begin(&mut self, json: Json<'a>) {
        match json {
            Json::Tree(_) => {
                self.text.put(brackets(json.kind()).0);
                self.open.push((json.kind(), json.entries(), false));
            }
            Json::Packed(bytes) if bytes.len() > Self::BYTES => {
                self.text.push(b'"');
                self.string = Some(json.scalar());
            }
            Json::Packed(_) => Layout::default().value(&mut self.text, json, 0),
        }
    }

    /// Writes some more text. Returns `None` at the end.
    fn advance(&mut self) -> Option<()> {
        if let Some(string) = self.string.take() {
            let (head, rest) = string.split_at(string.len().min(Self::BYTES));
            put_escaped(&mut self.text, head);
            self.string = Some(rest).filter(|rest| !rest.is_empty());
            self.text.extend(rest.is_empty().then_some(b'"'));
            return Some(());
        }
        let (kind, entries, has_entries) = self.open.last_mut()?;
        let Some(entry) = entries.next() else {
            self.text.put(brackets(*kind).1);
            return self.open.pop().map(drop);
        };
        self.text.extend(std::mem::replace(has_entries, true).then_some(b','));
        if *kind == Kind::Object {
            Layout::default().key(&mut self.text, entry.key);
        }
        self.begin(entry.value);
        Some(())
    }
}

impl Iterator for Parts<'_> {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        if self.text.len() - self.sent < Self::BYTES {
            self.text.drain(..std::mem::take(&mut self.sent));
            while self.text.len() < Self::BYTES && self.advance().is_some() {}
        }
        let part = self.text.get(self.sent..)?.chunks(Self::BYTES).next()?;
        self.sent += part.len();
        Some(part.to_vec())
    }
}

fn brackets(container: Kind) -> (&'static [u8], &'static [u8]) {
    if container == Kind::Object { (b"{", b"}") } else { (b"[", b"]") }
}

#[inline]
fn put_scalar(out: &mut impl Sink, value: &[u8]) {
    let contents = packed::contents(value);
    if packed::kind(value) != Kind::String {
        return match Binary::of(contents) {
            Some(binary) => out.put(binary.text(&mut ryu::Buffer::new()).as_bytes()),
            None => out.put(contents),
        };
    }
    out.put(b"\"");
    if packed::has_escapes(value) {
        put_escaped(out, contents);
    } else {
        out.put(contents);
    }
    out.put(b"\"");
}

/// Writes the inside of a string.
pub(super) fn put_escaped(out: &mut impl Sink, string: &[u8]) {
    let is_special = |byte: &u8| matches!(byte, 0..32 | b'"' | b'\\');
    for part in string.split_inclusive(is_special) {
        let Some((&last, plain)) = part.split_last().filter(|(last, _)| is_special(last)) else {
            return out.put(part);
        };
        out.put(plain);
        match last {
            8 => out.put(br"\b"),
            12 => out.put(br"\f"),
            b'\n' => out.put(br"\n"),
            b'\r' => out.put(br"\r"),
            b'\t' => out.put(br"\t"),
            b'"' | b'\\' => out.put(&[b'\\', last]),
            _ => {
                let hex = |digit: u8| if digit < 10 { b'0' + digit } else { b'a' + digit - 10 };
                out.put(&[b'\\', b'u', b'0', b'0', hex(last >> 4), hex(last & 15)]);
            }
        }
    }
}
