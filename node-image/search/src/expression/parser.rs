//! Parses an expression by precedence climbing.

use std::cmp::Ordering::{Equal, Greater, Less};
use std::collections::BTreeSet;

use holdfast_types::Error;

use super::functions::Function;
use super::{Expression, Node, Operator};
use crate::rows::{Name, Value};

/// Of the text, together with each use of a parameter.
const BYTES_MAX: usize = 64 << 10;
const DEPTH_MAX: usize = 128;

const TOO_LONG: Error =
    Error::new("SEARCH_LIMIT_OVER An expression and its parameters may have at most 64 KiB");
const TOO_DEEP: Error = Error::new("SEARCH_LIMIT_OVER An expression may nest at most 128 levels");

/// `!` binds more loosely than a comparison: `!@a == 1` negates the comparison.
const NOT_PRECEDENCE: u8 = 3;
const SIGN_PRECEDENCE: u8 = 7;

/// An operator comes before those that are its prefixes.
const OPERATORS: [(&str, Operator, u8); 14] = [
    ("||", Operator::Or, 1),
    ("&&", Operator::And, 2),
    ("==", Operator::Compare(Equal, true), 4),
    ("!=", Operator::Compare(Equal, false), 4),
    ("<=", Operator::Compare(Greater, false), 4),
    (">=", Operator::Compare(Less, false), 4),
    ("<", Operator::Compare(Less, true), 4),
    (">", Operator::Compare(Greater, true), 4),
    ("+", Operator::Add, 5),
    ("-", Operator::Subtract, 5),
    ("*", Operator::Multiply, 6),
    ("/", Operator::Divide, 6),
    ("%", Operator::Remainder, 6),
    ("^", Operator::Power, 7),
];

pub(super) fn parse(text: &[u8], params: &[(Vec<u8>, Vec<u8>)]) -> Result<Expression, Error> {
    let room = BYTES_MAX.checked_sub(text.len()).ok_or(TOO_LONG)?;
    let mut parser = Parser { text, rest: text, params, room, properties: Vec::new() };
    let root = parser.chain(0, 0)?;
    if !parser.rest.is_empty() {
        return Err(parser.syntax_error());
    }
    let (mut properties, mut seen) = (parser.properties, BTreeSet::new());
    properties.retain(|name| seen.insert(name.clone()));
    Ok(Expression { root, properties })
}

struct Parser<'a> {
    text: &'a [u8],
    rest: &'a [u8],
    params: &'a [(Vec<u8>, Vec<u8>)],
    /// The bytes that parameters may still add.
    room: usize,
    properties: Vec<Name>,
}

impl<'a> Parser<'a> {
    /// An operand and the operators after it that have at least this precedence.
    fn chain(&mut self, least: u8, depth: usize) -> Result<Node, Error> {
        if depth > DEPTH_MAX {
            return Err(TOO_DEEP);
        }
        let first = self.operand(depth + 1)?;
        let mut rest = Vec::new();
        while let Some(&(_, operator, precedence)) =
            OPERATORS.iter().find(|(text, _, precedence)| *precedence >= least && self.take(text))
        {
            let is_left_associative = operator != Operator::Power;
            rest.push((
                operator,
                self.chain(precedence + u8::from(is_left_associative), depth + 1)?,
            ));
        }
        self.rest = self.rest.trim_ascii_start();
        Ok(if rest.is_empty() { first } else { Node::Chain(first.into(), rest) })
    }

    fn operand(&mut self, depth: usize) -> Result<Node, Error> {
        if self.take("(") {
            let inner = self.chain(0, depth)?;
            return if self.take(")") { Ok(inner) } else { Err(self.syntax_error()) };
        }
        if self.take("!") {
            return Ok(Node::Not(self.chain(NOT_PRECEDENCE, depth)?.into()));
        }
        // The sign belongs to a literal, so -2^2 is 4, as in Redis.
        if let Some(number) = self.number() {
            return Ok(Node::Literal(Value::Number(number)));
        }
        if self.take("-") {
            let negated = vec![(Operator::Subtract, self.chain(SIGN_PRECEDENCE, depth)?)];
            return Ok(Node::Chain(Node::Literal(Value::Number(0.0)).into(), negated));
        }
        if self.take("@") {
            let name: Name = self.name()?.into();
            self.properties.push(name.clone());
            return Ok(Node::Property(name));
        }
        if self.take("$") {
            return self.parameter();
        }
        if let Some(quote) = ["\"", "'"].into_iter().find(|quote| self.take(quote)) {
            return self.string(quote);
        }
        match self.name()?.as_str() {
            name if self.take("(") => self.call(name, depth),
            "NULL" => Ok(Node::Literal(Value::Null)),
            name => Err(Error::text(format!("SEARCH_EXPR Unknown symbol '{name}'"))),
        }
    }

    fn call(&mut self, name: &str, depth: usize) -> Result<Node, Error> {
        let mut arguments = Vec::new();
        while !self.take(")") {
            if !arguments.is_empty() && !self.take(",") {
                return Err(self.syntax_error());
            }
            arguments.push(self.chain(0, depth)?);
        }
        Ok(Node::Call(Function::find(name, arguments.len())?, arguments))
    }

    fn parameter(&mut self) -> Result<Node, Error> {
        let name = self.name()?;
        let Some((_, value)) = self.params.iter().find(|(known, _)| known == name.as_bytes())
        else {
            return Err(Error::text(format!(
                "SEARCH_PARAM_NOT_FOUND Parameter not found `{name}`"
            )));
        };
        self.room = self.room.checked_sub(value.len()).ok_or(TOO_LONG)?;
        Ok(Node::Literal(Value::text(value)))
    }

    fn number(&mut self) -> Option<f64> {
        let mut previous = b'e';
        let is_part = |&&byte: &&u8| {
            let is_sign = matches!((previous, byte), (b'e' | b'E', b'+' | b'-'));
            previous = byte;
            is_sign || byte == b'.' || byte.is_ascii_alphanumeric()
        };
        let (text, rest) = self.rest.split_at(self.rest.iter().take_while(is_part).count());
        let number = str::from_utf8(text).ok()?.parse().ok().filter(|it: &f64| !it.is_nan())?;
        self.rest = rest;
        Some(number)
    }

    fn string(&mut self, quote: &str) -> Result<Node, Error> {
        let text = self.unescaped(|byte| !quote.as_bytes().contains(&byte));
        if self.take(quote) {
            Ok(Node::Literal(Value::text(text)))
        } else {
            Err(self.syntax_error())
        }
    }

    fn name(&mut self) -> Result<String, Error> {
        let name = self.unescaped(|it| it == b'_' || it.is_ascii_alphanumeric() || !it.is_ascii());
        String::from_utf8(name).ok().filter(|it| !it.is_empty()).ok_or_else(|| self.syntax_error())
    }

    /// Takes the accepted bytes, and punctuation and spaces that follow a backslash.
    fn unescaped(&mut self, accepts: impl Fn(u8) -> bool) -> Vec<u8> {
        let mut text = Vec::new();
        loop {
            let (byte, rest): (_, &'a [u8]) = match self.rest {
                [b'\\', it, rest @ ..] if it.is_ascii_punctuation() || *it == b' ' => (it, rest),
                [it, rest @ ..] if accepts(*it) => (it, rest),
                _ => return text,
            };
            text.push(*byte);
            self.rest = rest;
        }
    }

    fn take(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_ascii_start();
        self.rest.strip_prefix(token.as_bytes()).map(|rest| self.rest = rest).is_some()
    }

    fn syntax_error(&self) -> Error {
        let offset = self.text.len() - self.rest.len();
        let near = String::from_utf8_lossy(self.rest.get(..20).unwrap_or(self.rest));
        Error::text(format!("SEARCH_EXPR Syntax error at offset {offset} near '{near}'"))
    }
}
