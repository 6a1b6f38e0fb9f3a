//! Finds the ends of replies and of their elements, without copying or decoding them.
//!
//! The gateway forwards a node's bytes as they are. Decoding and encoding again would cost time,
//! and would change the spelling of nulls and doubles.

/// Finds the end of a reply that arrives in chunks. Each byte is visited at most once.
#[derive(Debug, Default)]
pub(crate) struct Scanner {
    /// Values whose first line has not ended.
    values: u64,
    /// Bytes of a string and of its line break that are still to come.
    bytes: u64,
    /// The type of the line that has begun, and the number in it so far. `None` is negative.
    line: Option<(u8, Option<u64>)>,
}

impl Scanner {
    /// Continues with `chunk`. Returns how many of its bytes complete the reply, if they do.
    #[inline]
    pub(crate) fn scan(&mut self, chunk: &[u8]) -> Option<usize> {
        let mut rest = chunk;
        loop {
            if self.bytes > 0 {
                let count = self.bytes.min(rest.len() as u64);
                self.bytes -= count;
                rest = rest.get(count as usize..).filter(|_| self.bytes == 0)?;
            } else {
                rest = self.scan_line(rest)?;
            }
            if self.values == 0 && self.bytes == 0 {
                return Some(chunk.len() - rest.len());
            }
        }
    }

    /// The bytes of a string that are known to come.
    pub(crate) fn missing_bytes(&self) -> usize {
        self.bytes as usize
    }

    /// Returns what follows the line, if it ends.
    #[inline]
    fn scan_line<'a>(&mut self, chunk: &'a [u8]) -> Option<&'a [u8]> {
        let mut bytes = chunk.iter();
        let (kind, mut number) = match self.line.take() {
            Some(line) => line,
            None => (*bytes.next()?, Some(0)),
        };
        loop {
            match bytes.next() {
                Some(b'\n') => break,
                Some(b'-') => number = None,
                Some(digit @ b'0'..=b'9') => {
                    let digit = u64::from(digit - b'0');
                    number = number.map(|number| number.wrapping_mul(10).wrapping_add(digit));
                }
                Some(_) => {}
                None => {
                    self.line = Some((kind, number));
                    return None;
                }
            }
        }
        self.values = self.values.saturating_sub(1);
        let more = match (kind, number) {
            (b'$' | b'=' | b'!', Some(len)) => {
                self.bytes = len.saturating_add(2);
                0
            }
            (b'*' | b'~' | b'>', Some(len)) => len,
            (b'%', Some(pairs)) => pairs.saturating_mul(2),
            // An attribute comes before the value that it describes.
            (b'|', Some(pairs)) => pairs.saturating_mul(2).saturating_add(1),
            _ => 0,
        };
        self.values = self.values.saturating_add(more);
        Some(bytes.as_slice())
    }
}

/// Splits off the first line, without its type and its line break.
fn first_line(reply: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = reply.iter().position(|byte| *byte == b'\n')?;
    Some((reply.get(1..end.checked_sub(1)?)?, reply.get(end + 1..)?))
}

/// The elements of an array, a set or a push, or the keys and values of a map. Otherwise nothing.
pub(crate) fn elements(reply: &[u8]) -> impl Iterator<Item = &[u8]> {
    let body = first_line(reply).filter(|_| is_aggregate(reply));
    let mut rest = body.map_or_default(|(_, rest)| rest);
    std::iter::from_fn(move || {
        let element;
        (element, rest) = rest.split_at_checked(Scanner::default().scan(rest)?)?;
        Some(element)
    })
}

pub(crate) fn is_aggregate(reply: &[u8]) -> bool {
    matches!(reply.first(), Some(b'*' | b'~' | b'%' | b'>'))
}

pub(crate) fn is_error(reply: &[u8]) -> bool {
    reply.first() == Some(&b'-')
}

pub(crate) fn integer(reply: &[u8]) -> Option<i64> {
    let (digits, _) = first_line(reply).filter(|_| reply.first() == Some(&b':'))?;
    std::str::from_utf8(digits).ok()?.parse().ok()
}

/// The content of a string of any kind, or of an error.
pub(crate) fn text(reply: &[u8]) -> Option<&[u8]> {
    let (line, rest) = first_line(reply)?;
    match reply.first()? {
        b'+' | b'-' => Some(line),
        b'$' => rest.strip_suffix(b"\r\n"),
        b'=' => rest.strip_suffix(b"\r\n")?.get(4..),
        _ => None,
    }
}

/// An array of elements that are already encoded.
pub(crate) fn array(elements: &[&[u8]]) -> Vec<u8> {
    let mut out = format!("*{}\r\n", elements.len()).into_bytes();
    out.reserve_exact(elements.iter().map(|element| element.len()).sum());
    elements.iter().for_each(|element| out.extend_from_slice(element));
    out
}

/// One array with the elements of all these.
pub(crate) fn concat(arrays: &[Vec<u8>]) -> Vec<u8> {
    let all = || arrays.iter().flat_map(|array| elements(array));
    let mut out = format!("*{}\r\n", all().count()).into_bytes();
    out.reserve_exact(arrays.iter().map(Vec::len).sum());
    all().for_each(|element| out.extend_from_slice(element));
    out
}

/// An error reply. Line breaks in the text become spaces.
pub(crate) fn error(text: &str) -> Vec<u8> {
    format!("-{}\r\n", text.replace(['\r', '\n'], " ")).into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_each_kind_of_reply_is_found_wherever_it_is_split() {
        for reply in [
            "+OK\r\n",
            "-ERR 5 - x\r\n",
            ":-12\r\n",
            "$0\r\n\r\n",
            "$4\r\n\r\n*1\r\n",
            "$-1\r\n",
            "*-1\r\n",
            "*0\r\n",
            "_\r\n",
            "=7\r\ntxt:abc\r\n",
            "*2\r\n*1\r\n$1\r\na\r\n%1\r\n#t\r\n~1\r\n,1.5\r\n",
            "|1\r\n+key\r\n:1\r\n$1\r\nv\r\n",
            ">2\r\n+a\r\n(123\r\n",
        ] {
            let input = format!("{reply}+next\r\n").into_bytes();
            for at in 0..reply.len() {
                let mut scanner = Scanner::default();
                assert_eq!(scanner.scan(&input[..at]), None, "{reply:?} at {at}");
                assert_eq!(scanner.scan(&input[at..]), Some(reply.len() - at), "{reply:?} at {at}");
                assert_eq!(scanner.scan(b"+next\r\n"), Some(7));
            }
        }
    }

    #[test]
    fn elements_and_contents_are_slices_of_the_reply() {
        let found: Vec<_> = elements(b"*3\r\n$1\r\na\r\n$-1\r\n*1\r\n:7\r\n").collect();
        assert_eq!(found, [&b"$1\r\na\r\n"[..], b"$-1\r\n", b"*1\r\n:7\r\n"]);
        assert_eq!((text(found[0]), text(found[1])), (Some(&b"a"[..]), None));
        assert_eq!(elements(found[2]).map(integer).collect::<Vec<_>>(), [Some(7)]);
        assert_eq!(elements(b"$4\r\n:1\r\n\r\n").count(), 0);
    }
}
