//! Translates the regular expressions of ARGREP into the syntax of the `regex` crate.
//!
//! Redis reads POSIX extended expressions over bytes, with the additions of the TRE library. Passed
//! on unchanged, some would silently mean something else: in `[\d]` the backslash is a literal, `.`
//! matches a newline, and `\A` is the letter. Every literal is therefore written as `\xNN`.

use regex::bytes::{Regex, RegexBuilder};

use crate::command::Error;

const REPEAT_MAX: u32 = 255;

/// The compiler recurses once for each level of groups, repetitions and alternatives.
const NESTING_MAX: u32 = 200;

const CLASSES: [&str; 12] = [
    "alnum", "alpha", "blank", "cntrl", "digit", "graph", "lower", "print", "punct", "space",
    "upper", "xdigit",
];

/// What is wrong with an expression, as Redis puts it.
type Invalid = &'static str;

const BAD_SYNTAX: Invalid = "Invalid regexp";
const BAD_BOUNDS: Invalid = "Invalid contents of {}";
const BAD_RANGE: Invalid = "Invalid character range";
const OPEN_BRACE: Invalid = "Missing '}'";

/// Compiles an expression into at most `bytes_max` bytes.
pub(super) fn compile(
    pattern: &[u8],
    ignores_case: bool,
    bytes_max: usize,
) -> Result<Regex, Error> {
    let invalid = |reason: &str| Error::text(format!("ERR invalid regular expression: {reason}"));
    if pattern.is_empty() {
        return Err(Error::new("ERR regular expression is empty"));
    }
    let mut translator = Translator { rest: pattern, ..Translator::default() };
    translator.translate().map_err(invalid)?;
    match translator.highest_reference {
        Some(group) if group > translator.groups => return Err(invalid("Invalid back reference")),
        Some(_) => {
            return Err(Error::new("ERR regular expression backreferences are not supported"));
        }
        None => {}
    }
    let mut builder = RegexBuilder::new(&translator.output);
    builder.unicode(false).dot_matches_new_line(true).case_insensitive(ignores_case);
    builder.size_limit(bytes_max).dfa_size_limit(bytes_max).nest_limit(NESTING_MAX);
    builder.build().map_err(|error| {
        Error::text(if matches!(error, regex::Error::CompiledTooBig(_)) {
            format!("ERR regular expression is too complex, maximum is {bytes_max} bytes compiled")
        } else {
            format!("ERR regular expression is nested too deeply, maximum is {NESTING_MAX} levels")
        })
    })
}

#[derive(Default)]
struct Translator<'a> {
    rest: &'a [u8],
    output: String,
    /// The open groups. True for one that `(?i)` opened, which ends with the group around it.
    open: Vec<bool>,
    /// The number of capturing groups.
    groups: usize,
    highest_reference: Option<usize>,
}

impl Translator<'_> {
    fn translate(&mut self) -> Result<(), Invalid> {
        while let Some(byte) = self.next() {
            match byte {
                b'(' => self.open_group()?,
                b')' if self.open.contains(&false) => self.close_group(),
                b'[' => self.bracket()?,
                b'\\' => self.escape()?,
                b'*' | b'+' | b'?' | b'{' => self.repetition(byte)?,
                b'.' | b'^' | b'$' | b'|' => self.output.push(byte.into()),
                _ => self.literal(byte),
            }
        }
        if self.open.contains(&false) {
            return Err("Missing ')'");
        }
        self.close_group();
        Ok(())
    }

    fn next(&mut self) -> Option<u8> {
        self.rest.split_off_first().copied()
    }

    fn skip(&mut self, prefix: &[u8]) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Reads up to `digits_max` digits. `None` if there are none.
    fn number(&mut self, radix: u32, digits_max: usize) -> Option<u32> {
        let digits = self.rest.iter().map_while(|byte| char::from(*byte).to_digit(radix));
        let digits = digits.take(digits_max).inspect(|_| _ = self.rest.split_off_first());
        digits.reduce(|number, digit| number.saturating_mul(radix).saturating_add(digit))
    }

    fn literal(&mut self, byte: u8) {
        self.output.push_str(&format!("\\x{byte:02x}"));
    }

    fn open_group(&mut self) -> Result<(), Invalid> {
        if !self.skip(b"?") {
            self.groups += 1;
            self.open.push(false);
            self.output.push_str("(?:");
            return Ok(());
        }
        let (mut case, mut newline, mut is_on) = (None, None, true);
        let is_implicit = loop {
            match self.next().ok_or(BAD_SYNTAX)? {
                b'i' => case = Some(if is_on { "(?i)" } else { "(?-i)" }),
                b'n' => newline = Some(if is_on { "(?-s)" } else { "(?s)" }),
                // These choose between matches, and only the existence of one counts here.
                b'r' | b'U' => {}
                b'-' => is_on = false,
                b':' => break false,
                b')' => break true,
                b'#' => {
                    while self.next().ok_or(BAD_SYNTAX)? != b')' {}
                    break true;
                }
                _ => return Err(BAD_SYNTAX),
            }
        };
        // The inner group keeps an operator that follows from applying to the flags.
        self.open.push(is_implicit);
        self.output.extend(["(?:", case.unwrap_or_default(), newline.unwrap_or_default(), "(?:"]);
        self.open.push(true);
        Ok(())
    }

    fn close_group(&mut self) {
        while let Some(is_implicit) = self.open.pop() {
            self.output.push(')');
            if !is_implicit {
                break;
            }
        }
    }

    fn repetition(&mut self, operator: u8) -> Result<(), Invalid> {
        // With nothing before it, an operator repeats the empty string.
        if self.output.is_empty() || self.output.ends_with([':', '|']) {
            self.output.push_str("(?:)");
        }
        if operator == b'{' {
            self.bounds()?;
        } else {
            self.output.push(operator.into());
        }
        if self.skip(b"?") {
            self.output.push('?');
        } else if matches!(self.rest, [b'*' | b'+', ..]) {
            return Err("Invalid use of repetition operators");
        }
        Ok(())
    }

    fn bounds(&mut self) -> Result<(), Invalid> {
        let min = self.number(10, usize::MAX);
        let has_comma = self.skip(b",");
        let max = if has_comma { self.number(10, usize::MAX) } else { min };
        if max.is_some() && min > max {
            return Err(BAD_BOUNDS);
        }
        if min.max(max) > Some(REPEAT_MAX) {
            return Err("Maximum repetition in {} larger than 255");
        }
        if self.next().ok_or(OPEN_BRACE)? != b'}' || (min.is_none() && !has_comma) {
            return Err(BAD_BOUNDS);
        }
        let max = max.map_or_default(|max| max.to_string());
        self.output.push_str(&format!("{{{},{max}}}", min.unwrap_or(0)));
        Ok(())
    }

    fn escape(&mut self) -> Result<(), Invalid> {
        match self.next().ok_or("Trailing backslash")? {
            byte if b"afnrtdDsSwWB<>".contains(&byte) => self.output.extend(['\\', byte.into()]),
            b'b' => self.output.push_str(r"(?:\b|^|$)"),
            b'e' => self.literal(0x1b),
            b'x' => {
                let is_braced = self.skip(b"{");
                let code = self.number(16, if is_braced { usize::MAX } else { 2 }).unwrap_or(0);
                if is_braced && !self.skip(b"}") {
                    return Err(OPEN_BRACE);
                }
                match u8::try_from(code) {
                    Ok(byte) => self.literal(byte),
                    // No byte matches it.
                    Err(_) => self.output.push_str(r"[^\x00-\xff]"),
                }
            }
            b'Q' => {
                while !self.skip(br"\E")
                    && let Some(byte) = self.next()
                {
                    self.literal(byte);
                }
                self.output.push_str("(?:)");
            }
            digit @ b'0'..=b'9' => {
                self.highest_reference = self.highest_reference.max(Some((digit - b'0').into()));
            }
            byte => self.literal(byte),
        }
        Ok(())
    }

    fn bracket(&mut self) -> Result<(), Invalid> {
        let opening = if self.skip(b"^") { "[^" } else { "[" };
        self.output.push_str(opening);
        let mut is_first = true;
        loop {
            match *self.rest {
                [] => return Err("Missing ']'"),
                [b']', ..] if !is_first => break,
                [low, b'-', high, ..] if high != b']' => {
                    if low > high {
                        return Err(BAD_RANGE);
                    }
                    self.output.push_str(&format!(r"\x{low:02x}-\x{high:02x}"));
                    self.skip(&[low, b'-', high]);
                }
                [b'[', b'.' | b'=', ..] => return Err("Unknown collating element"),
                [b'[', b':', ..] => {
                    let is_next = |name: &&str| self.skip(format!("[:{name}:]").as_bytes());
                    let name = CLASSES.into_iter().find(is_next);
                    self.output.extend(["[:", name.ok_or("Unknown character class name")?, ":]"]);
                }
                [b'-', next, ..] if !is_first && next != b']' => return Err(BAD_RANGE),
                [byte, ..] => {
                    self.literal(byte);
                    self.next();
                }
            }
            is_first = false;
        }
        self.next();
        self.output.push(']');
        Ok(())
    }
}
