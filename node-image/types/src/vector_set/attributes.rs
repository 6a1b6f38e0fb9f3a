//! Finds the top-level fields of an element's attributes, for a filter.
//!
//! Attributes are stored as they came, and may be any bytes. This reads only as far as the field
//! and skips the rest unchecked, so it needs neither memory for a document nor recursion.

use std::borrow::Cow;

use super::arguments::parse_like_c;

/// An operand of a filter.
#[derive(Debug, Clone)]
pub(super) enum Value<'a> {
    Null,
    /// Also `true` and `false`, as 1 and 0.
    Number(f64),
    Text(Cow<'a, [u8]>),
    /// A list in the filter.
    Tuple(Vec<Value<'a>>),
    /// The JSON text of an array. See [`items`].
    Array(&'a [u8]),
}

/// The text that has not been read yet.
pub(super) struct Scanner<'a>(pub(super) &'a [u8]);

impl<'a> Scanner<'a> {
    /// Skips white space, and returns the next byte.
    pub(super) fn peek(&mut self) -> Option<u8> {
        self.take_while(|byte| byte.is_ascii_whitespace() || byte == 0x0b);
        self.0.first().copied()
    }

    /// Takes the next byte, if it is this one.
    pub(super) fn take(&mut self, wanted: u8) -> Option<()> {
        (self.peek()? == wanted).then(|| _ = self.0.split_off_first())
    }

    pub(super) fn take_while(&mut self, is_wanted: impl Fn(u8) -> bool) -> &'a [u8] {
        let len = self.0.iter().take_while(|byte| is_wanted(**byte)).count();
        self.0.split_off(..len).unwrap_or_default()
    }

    /// What is between two quotes, with its escapes.
    pub(super) fn quoted(&mut self, quote: u8) -> Option<&'a [u8]> {
        self.take(quote)?;
        let start = self.0;
        loop {
            self.take_while(|byte| byte != quote && byte != b'\\');
            if *self.0.split_off_first()? == quote {
                return start.get(..start.len() - self.0.len() - 1);
            }
            self.0.split_off_first()?;
        }
    }

    /// The text of one JSON value.
    fn json(&mut self) -> Option<&'a [u8]> {
        self.peek();
        let (start, mut depth) = (self.0, 0_usize);
        loop {
            match self.peek()? {
                b'"' => _ = self.quoted(b'"')?,
                byte @ (b'[' | b'{') => depth += self.take(byte).map(|()| 1)?,
                byte @ (b']' | b'}') if depth > 0 => depth -= self.take(byte).map(|()| 1)?,
                _ if depth > 0 => _ = self.take_while(|byte| !b"\"[]{}".contains(&byte)),
                _ => _ = self.take_while(|byte| byte > b' ' && !b",]}".contains(&byte)),
            }
            if depth == 0 {
                return start.get(..start.len() - self.0.len()).filter(|text| !text.is_empty());
            }
        }
    }
}

/// The first field with this name. `None` if there is none, or it is or lists an object.
pub(super) fn field<'a>(attributes: &'a [u8], name: &[u8]) -> Option<Value<'a>> {
    let mut rest = Scanner(attributes);
    rest.take(b'{')?;
    loop {
        let is_wanted = rest.quoted(b'"')? == name;
        rest.take(b':')?;
        let text = rest.json()?;
        if is_wanted {
            return value(text).filter(|_| items(text).all(|item| item.is_some()));
        }
        rest.take(b',')?;
    }
}

/// The items of an array. `None` stands for one that a filter cannot use.
pub(super) fn items(array: &[u8]) -> impl Iterator<Item = Option<Value<'_>>> {
    let mut rest = Scanner(array);
    let mut has_more = rest.take(b'[').is_some() && rest.peek() != Some(b']');
    std::iter::from_fn(move || {
        let item = has_more.then(|| rest.json().and_then(value))?;
        has_more = rest.take(b',').is_some();
        Some(item.filter(|_| has_more || rest.peek() == Some(b']')))
    })
}

fn value(text: &[u8]) -> Option<Value<'_>> {
    match text {
        b"null" => Some(Value::Null),
        b"true" => Some(Value::Number(1.0)),
        b"false" => Some(Value::Number(0.0)),
        [b'"', inner @ .., b'"'] => Some(Value::Text(unescaped(inner))),
        [b'[', ..] => Some(Value::Array(text)),
        [b'0'..=b'9' | b'-' | b'+', ..] => parse_like_c(text).map(Value::Number),
        _ => None,
    }
}

/// As in Redis, any other escape only loses its backslash, even `\u00e9`.
fn unescaped(text: &[u8]) -> Cow<'_, [u8]> {
    if !text.contains(&b'\\') {
        return text.into();
    }
    let mut bytes = text.iter().copied();
    let next = || match bytes.next()? {
        b'\\' => bytes.next().map(|letter| match letter {
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            other => other,
        }),
        byte => Some(byte),
    };
    std::iter::from_fn(next).collect()
}
