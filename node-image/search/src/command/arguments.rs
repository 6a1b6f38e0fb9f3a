//! Reads a command's arguments. Its errors name the option that was being read.

use std::fmt::Display;

use holdfast_types::Error;

use crate::rows::Name;
use crate::schema::shown;

const NAME_BYTES_MAX: usize = 4096;

#[derive(Debug, Clone)]
pub(crate) struct Reader<'a> {
    rest: &'a [&'a [u8]],
    /// The last keyword.
    option: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(crate) fn new(command: &'a str, args: &'a [&'a [u8]]) -> Self {
        Self { rest: args, option: command.as_bytes() }
    }

    pub(crate) fn rest(&self) -> &'a [&'a [u8]] {
        self.rest
    }

    pub(crate) fn take_rest(&mut self) -> &'a [&'a [u8]] {
        std::mem::take(&mut self.rest)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Takes the next argument, and returns it in upper case.
    pub(crate) fn keyword(&mut self) -> Option<String> {
        self.option = self.rest.split_off_first()?;
        Some(shown(self.option).to_ascii_uppercase())
    }

    /// Takes the next argument if it is this keyword.
    pub(crate) fn take(&mut self, keyword: &str) -> bool {
        self.rest.first().is_some_and(|next| next.eq_ignore_ascii_case(keyword.as_bytes()))
            && self.keyword().is_some()
    }

    pub(crate) fn expect(&mut self, keyword: &str) -> Result<(), Error> {
        if self.take(keyword) { Ok(()) } else { Err(self.invalid(format!("Expected {keyword}"))) }
    }

    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], Error> {
        let next = self.rest.split_off_first().copied();
        next.ok_or_else(|| self.invalid("Expected an argument, but none provided"))
    }

    pub(crate) fn name(&mut self) -> Result<Name, Error> {
        let bytes = self.bytes()?;
        let name = str::from_utf8(bytes).ok().filter(|name| name.len() <= NAME_BYTES_MAX);
        name.map(Name::from).ok_or_else(|| self.invalid("A name must be UTF-8 of at most 4 KiB"))
    }

    /// A name, without its `@` if it has one.
    pub(crate) fn property(&mut self) -> Result<Name, Error> {
        let name = self.name()?;
        Ok(name.strip_prefix('@').map_or_else(|| name.clone(), Name::from))
    }

    /// The name after an AS.
    pub(crate) fn alias(&mut self) -> Result<Option<Name>, Error> {
        self.take("AS").then(|| self.name()).transpose()
    }

    /// Takes an ASC or DESC.
    pub(crate) fn is_descending(&mut self) -> bool {
        !self.take("ASC") && self.take("DESC")
    }

    pub(crate) fn size(&mut self) -> Result<usize, Error> {
        self.parse("an integer of at least 0", |size: &usize| i64::try_from(*size).is_ok())
    }

    pub(crate) fn number(&mut self) -> Result<f64, Error> {
        self.parse("a finite number", |number: &f64| number.is_finite())
    }

    /// A value for which `is_valid` holds. `expected` describes such values.
    pub(crate) fn parse<T: std::str::FromStr>(
        &mut self,
        expected: &str,
        is_valid: impl Fn(&T) -> bool,
    ) -> Result<T, Error> {
        let bytes = self.bytes()?;
        let value = str::from_utf8(bytes).ok().and_then(|text| text.parse().ok()).filter(is_valid);
        value.ok_or_else(|| self.invalid(format!("Expected {expected}, got `{}`", shown(bytes))))
    }

    /// Takes a count, and that many arguments.
    pub(crate) fn counted(&mut self) -> Result<Self, Error> {
        let count = self.size()?;
        let rest = self.rest.split_off(..count);
        let rest = rest.ok_or_else(|| self.invalid(format!("Expected {count} arguments")))?;
        Ok(Self { rest, option: self.option })
    }

    /// Takes a count, and reads at most `most` items from that many arguments.
    pub(crate) fn list<T>(
        &mut self,
        most: usize,
        mut read: impl FnMut(&mut Self) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        let (mut args, mut items) = (self.counted()?, Vec::new());
        while !args.is_empty() {
            if items.len() == most {
                return Err(self.invalid(format!("Expected at most {most} items")));
            }
            items.push(read(&mut args)?);
        }
        Ok(items)
    }

    pub(crate) fn end(&mut self) -> Result<(), Error> {
        self.keyword().map_or(Ok(()), |_| Err(self.unknown()))
    }

    /// Refuses the last keyword.
    pub(crate) fn unknown(&self) -> Error {
        let option = shown(self.option);
        Error::text(format!("SEARCH_ARG_UNRECOGNIZED Unknown argument `{option}`: not supported"))
    }

    pub(crate) fn invalid(&self, why: impl Display) -> Error {
        let option = shown(self.option).to_ascii_uppercase();
        Error::text(format!("SEARCH_PARSE_ARGS Bad arguments for {option}: {why}"))
    }
}

pub(crate) fn over_limit(what: impl Display) -> Error {
    Error::text(format!("SEARCH_LIMIT_OVER {what}"))
}
