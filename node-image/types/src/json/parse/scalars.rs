//! Reads literals, numbers and strings.

use std::mem::take;

use super::{EOF_IN_VALUE, Invalid, Parser};
use crate::json::number;
use crate::json::packed::{self, Kind};
use crate::json::value::Value;

const EOF_IN_STRING: &str = "EOF while parsing a string";
const INVALID_NUMBER: &str = "invalid number";
const LONE_SURROGATE: &str = "lone leading surrogate in hex escape";

/// A longer string is read twice, so that it needs no buffer.
const BUFFERED_BYTES_MAX: usize = 64 << 10;

impl<'a> Parser<'a> {
    pub(super) fn literal(&mut self, kind: Kind, text: &[u8]) -> Result<(), Invalid> {
        for byte in text {
            if self.peek() != Some(*byte) {
                return Err(self.unexpected_or("expected ident", EOF_IN_VALUE));
            }
            self.at += 1;
        }
        packed::put_plain(&mut self.out, kind, text);
        Ok(())
    }

    pub(super) fn number(&mut self) -> Result<(), Invalid> {
        let start = self.at;
        self.eat(b"-");
        let whole = self.digits()?;
        if let [b'0', _, ..] = whole {
            self.at -= whole.len() - 1;
            return Err(self.unexpected(INVALID_NUMBER));
        }
        let fraction = if self.eat(b".") { self.digits()? } else { &[] };
        let has_exponent = self.eat(b"eE");
        if has_exponent {
            self.eat(b"+-");
            self.digits()?;
        }
        if self.is_partial && self.peek().is_none() {
            return Err(self.error(EOF_IN_VALUE));
        }
        let text = self.text.get(start..self.at).unwrap_or_default();
        let ascii = || str::from_utf8(text).unwrap_or_default();
        let fits = || ascii().parse::<i64>().is_ok() || ascii().parse::<u64>().is_ok();
        if !has_exponent && fraction.is_empty() && text != b"-0" && (whole.len() < 19 || fits()) {
            packed::put_plain(&mut self.out, Kind::Integer, text);
        } else if !has_exponent && is_printed_form(whole, fraction) {
            packed::put_plain(&mut self.out, Kind::Float, text);
        } else {
            let float = ascii().parse().ok().filter(|float: &f64| float.is_finite());
            let float = float.ok_or_else(|| self.error("number out of range"))?;
            number::put_float(&mut self.out, float);
        }
        Ok(())
    }

    #[inline]
    fn digits(&mut self) -> Result<&'a [u8], Invalid> {
        match self.take_while(|byte| byte.is_ascii_digit()) {
            [] => Err(self.unexpected_or(INVALID_NUMBER, EOF_IN_VALUE)),
            digits => Ok(digits),
        }
    }

    /// Packs a string into `out`, or returns it if it is long.
    pub(super) fn string(&mut self) -> Result<Option<Value>, Invalid> {
        self.at += 1;
        let (start, plain) = (self.at, self.plain());
        if plain.len() <= BUFFERED_BYTES_MAX && self.eat(b"\"") {
            packed::put_plain(&mut self.out, Kind::String, plain);
            return Ok(None);
        }
        let (mut buffer, mut len, mut escape_bytes) = (take(&mut self.unescaped), 0, 0);
        buffer.clear();
        self.unescape(plain, |part, is_escape| {
            len += part.len();
            escape_bytes += if is_escape { packed::escape_bytes(part) } else { 0 };
            buffer.extend_from_slice(if len <= BUFFERED_BYTES_MAX { part } else { &[] });
        })?;
        self.unescaped = buffer;
        if len <= BUFFERED_BYTES_MAX {
            packed::put_string(&mut self.out, &self.unescaped);
            return Ok(None);
        }
        self.spend(len)?;
        self.at = start + plain.len();
        let fill = |put: &mut dyn FnMut(&[u8])| _ = self.unescape(plain, |part, _| put(part));
        Ok(Some(Value::long_string(len, escape_bytes, fill)))
    }

    #[inline]
    fn plain(&mut self) -> &'a [u8] {
        self.take_while(|byte| !matches!(byte, 0..32 | b'"' | b'\\'))
    }

    /// Passes on the `plain` start of a string and then its other parts, each with whether it was
    /// an escape.
    fn unescape(&mut self, plain: &[u8], mut put: impl FnMut(&[u8], bool)) -> Result<(), Invalid> {
        put(plain, false);
        loop {
            match self.next_in_string()? {
                b'"' => return Ok(()),
                b'\\' => put(self.escape()?.encode_utf8(&mut [0; 4]).as_bytes(), true),
                _ => {
                    let text = r"control character (\u0000-\u001F) found while parsing a string";
                    return Err(self.error(text));
                }
            }
            put(self.plain(), false);
        }
    }

    fn escape(&mut self) -> Result<char, Invalid> {
        Ok(match self.next_in_string()? {
            byte @ (b'"' | b'\\' | b'/') => byte.into(),
            b'b' => '\x08',
            b'f' => '\x0c',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let mut code = self.hex()?;
                if (0xd800..0xdc00).contains(&code) {
                    if self.next_in_string()? != b'\\' || self.next_in_string()? != b'u' {
                        return Err(self.error("unexpected end of hex escape"));
                    }
                    let low = self.hex()?.checked_sub(0xdc00).filter(|low| *low < 0x400);
                    let low = low.ok_or_else(|| self.error(LONE_SURROGATE))?;
                    code = 0x1_0000 + ((code - 0xd800) << 10) + low;
                }
                char::from_u32(code).ok_or_else(|| self.error(LONE_SURROGATE))?
            }
            _ => return Err(self.error("invalid escape")),
        })
    }

    fn hex(&mut self) -> Result<u32, Invalid> {
        let mut code = Some(0);
        for _ in 0..4 {
            let digit = char::from(self.next_in_string()?).to_digit(16);
            code = code.zip(digit).map(|(code, digit)| code * 16 + digit);
        }
        code.ok_or_else(|| self.error("invalid escape"))
    }

    #[inline]
    fn next_in_string(&mut self) -> Result<u8, Invalid> {
        let byte = self.peek().ok_or_else(|| self.error(EOF_IN_STRING))?;
        self.at += 1;
        Ok(byte)
    }
}

/// Whether a decimal prints as it was written. A double keeps any 15 digits apart.
fn is_printed_form(whole: &[u8], fraction: &[u8]) -> bool {
    whole.len() + fraction.len() <= 15
        && matches!(fraction, [_] | [.., b'1'..=b'9'])
        && !fraction.starts_with(b"00000")
}
