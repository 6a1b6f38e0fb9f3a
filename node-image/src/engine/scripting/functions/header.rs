//! Parses the first line of a library: `#!lua name=mylib`.
//!
//! It is split like a configuration line, so a name may be quoted.

use holdfast_wire::resp::request::split_words;

use crate::lua::registration::{BAD_NAME, is_name};
use crate::messages::reply::CommandError;

/// The only option there is.
const NAME: &[u8] = b"name=";

/// A parsed library header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Head {
    /// The library's name.
    pub name: String,
    /// Length of the line without its newline, so that skipping it preserves line numbers.
    pub skip: usize,
}

/// Reads the first line of a library.
pub(super) fn of_library(source: &[u8]) -> Result<Head, CommandError> {
    const INVALID: CommandError = CommandError::new("ERR Invalid library metadata");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if !source.starts_with(b"#!") {
        return Err(CommandError::new("ERR Missing library metadata"));
    }
    let end = source.iter().position(|byte| *byte == b'\n').ok_or(INVALID)?;
    let line = source.get(..end).unwrap_or_default();
    if line.contains(&0) {
        return Err(INVALID);
    }
    let tokens = split_words(line).ok_or(INVALID)?;
    let (first, options) = tokens.split_first().ok_or(INVALID)?;
    let engine = first.get(2..).unwrap_or_default();
    let mut name = None;
    for option in options {
        let (key, value) = option.split_at_checked(NAME.len()).unwrap_or_default();
        if !key.eq_ignore_ascii_case(NAME) {
            let option = text(option);
            return Err(CommandError::text(format!("ERR Invalid metadata value given: {option}")));
        }
        if name.replace(value).is_some() {
            return Err(CommandError::new(
                "ERR Invalid metadata value, name argument was given multiple times",
            ));
        }
    }
    let name = name.ok_or(CommandError::new("ERR Library name was not given"))?;
    if !is_name(name) {
        return Err(CommandError::text(format!("ERR {BAD_NAME}")));
    }
    if !engine.eq_ignore_ascii_case(b"lua") {
        return Err(CommandError::text(format!("ERR Engine '{}' not found", text(engine))));
    }
    Ok(Head { name: text(name), skip: end })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(line: &str) -> Result<String, String> {
        let read = of_library(format!("{line}\nbody").as_bytes());
        read.map(|head| head.name).map_err(|error| error.as_str().to_owned())
    }

    #[test]
    fn the_first_line_gives_the_name_and_keeps_its_number() {
        let head = of_library(b"#!lua name=\"a_1\" \r\nbody").unwrap();
        assert_eq!(head, Head { name: "a_1".to_owned(), skip: 18 });
        assert_eq!(name("#!LUA\tNAME='b'"), Ok("b".to_owned()));
    }

    #[test]
    fn what_is_wrong_with_the_first_line_is_said_as_redis_says_it() {
        for (line, wanted) in [
            ("return 1", "ERR Missing library metadata"),
            ("#!lua", "ERR Library name was not given"),
            ("#!lua name=\"a", "ERR Invalid library metadata"),
            ("#!lua name=a\0b", "ERR Invalid library metadata"),
            ("#!lua name=a x", "ERR Invalid metadata value given: x"),
            ("#! name=a", "ERR Engine '' not found"),
            ("#!js name=a", "ERR Engine 'js' not found"),
        ] {
            assert_eq!(name(line), Err(wanted.to_owned()), "{line}");
        }
        assert!(name("#!lua name=a name=b").unwrap_err().contains("multiple times"));
        assert_eq!(name("#!lua name=a-b"), Err(format!("ERR {BAD_NAME}")));
        assert!(of_library(b"#!lua name=a").is_err());
    }
}
