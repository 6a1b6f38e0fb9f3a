//! Turns the text of a filter into tokens, and those into steps.

use std::iter::Peekable;

use super::{Instruction, Operator};
use crate::command::Error;
use crate::vector_set::arguments::parse_like_c;
use crate::vector_set::attributes::{Scanner, Value};

const TEXT_BYTES_MAX: usize = 1 << 20;
const FIELDS_MAX: usize = 256;

/// This bounds the recursion.
const DEPTH_MAX: usize = 128;

/// How tightly `not` binds: more than any operator below.
const NOT_BINDING: u8 = 6;

/// With how tightly each binds. Where one name starts another, the longer one comes first.
const OPERATORS: [(&str, Operator, u8); 17] = [
    ("or", Operator::Or, 0),
    ("||", Operator::Or, 0),
    ("and", Operator::And, 1),
    ("&&", Operator::And, 1),
    ("==", Operator::Equal, 2),
    ("!=", Operator::Unequal, 2),
    ("<=", Operator::LessOrEqual, 2),
    ("<", Operator::Less, 2),
    (">=", Operator::GreaterOrEqual, 2),
    (">", Operator::Greater, 2),
    ("in", Operator::In, 2),
    ("+", Operator::Add, 3),
    ("-", Operator::Subtract, 3),
    ("**", Operator::Power, 5),
    ("*", Operator::Multiply, 4),
    ("/", Operator::Divide, 4),
    ("%", Operator::Remainder, 4),
];

enum Token<'a> {
    Constant(Value<'a>),
    Field(&'a [u8]),
    Open,
    Close,
    Not,
    Binary(Operator, u8),
}

/// The steps, and the names of the fields that they use.
pub(super) fn parse(text: &[u8]) -> Result<(Vec<Instruction<'_>>, Vec<&[u8]>), Error> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(too_large(TEXT_BYTES_MAX, "bytes"));
    }
    let (mut rest, mut tokens) = (Scanner(text), Vec::new());
    while rest.peek().is_some() {
        let is_after_operand =
            matches!(tokens.last(), Some(Token::Constant(_) | Token::Field(_) | Token::Close));
        let token = token(&mut rest, is_after_operand);
        tokens.push(token.ok_or_else(|| near(if rest.0.is_empty() { text } else { rest.0 }))?);
    }
    let tokens = tokens.into_iter().peekable();
    let mut parser = Parser { text, tokens, steps: Vec::new(), fields: Vec::new() };
    parser.expression(0, 0)?;
    if parser.tokens.peek().is_some() { Err(near(text)) } else { Ok((parser.steps, parser.fields)) }
}

fn near(text: &[u8]) -> Error {
    let text = String::from_utf8_lossy(text);
    Error::text(format!("ERR syntax error in FILTER expression near: {text}"))
}

fn too_large(limit: usize, unit: &str) -> Error {
    Error::text(format!("ERR a FILTER expression may have at most {limit} {unit}"))
}

/// After a failure, `rest` is what the error shows.
fn token<'a>(rest: &mut Scanner<'a>, is_after_operand: bool) -> Option<Token<'a>> {
    let is_in_name = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
    match *rest.0 {
        [b'0'..=b'9' | b'"' | b'\'', ..] => constant(rest).map(Token::Constant),
        [b'-', b'0'..=b'9', ..] if !is_after_operand => constant(rest).map(Token::Constant),
        [b'[', ..] => tuple(rest).map(Token::Constant),
        [b'.', first, ..] if is_in_name(first) => {
            rest.take(b'.').map(|()| Token::Field(rest.take_while(is_in_name)))
        }
        _ => {
            let binary = OPERATORS.map(|(name, it, binding)| (name, Token::Binary(it, binding)));
            let others = [
                ("(", Token::Open),
                (")", Token::Close),
                ("!", Token::Not),
                ("not", Token::Not),
                ("null", Token::Constant(Value::Null)),
            ];
            let mut all = binary.into_iter().chain(others);
            let Some((name, token)) = all.find(|it| rest.0.starts_with(it.0.as_bytes())) else {
                rest.take_while(|byte| byte.is_ascii_alphabetic() || b"=|&".contains(&byte));
                return None;
            };
            rest.0.split_off(..name.len()).map(|_| token)
        }
    }
}

/// A number or a string. As in Redis, a backslash keeps a quote in the string, and stays there too.
fn constant<'a>(rest: &mut Scanner<'a>) -> Option<Value<'a>> {
    if let quote @ (b'"' | b'\'') = rest.peek()? {
        return rest.quoted(quote).map(|text| Value::Text(text.into()));
    }
    let mut previous = b'e';
    let is_in_number = |byte: &&u8| match (std::mem::replace(&mut previous, **byte), **byte) {
        (b'e' | b'E', b'-' | b'+') | (_, b'0'..=b'9' | b'.' | b'e' | b'E') => true,
        (_, _) => false,
    };
    let len = rest.0.iter().take_while(is_in_number).count();
    parse_like_c(rest.0.split_off(..len)?).map(Value::Number)
}

fn tuple<'a>(rest: &mut Scanner<'a>) -> Option<Value<'a>> {
    rest.take(b'[')?;
    let mut items = Vec::new();
    while rest.take(b']').is_none() {
        items.push(constant(rest)?);
        if rest.peek()? != b']' {
            rest.take(b',')?;
        }
    }
    Some(Value::Tuple(items))
}

struct Parser<'a> {
    text: &'a [u8],
    tokens: Peekable<std::vec::IntoIter<Token<'a>>>,
    steps: Vec<Instruction<'a>>,
    fields: Vec<&'a [u8]>,
}

impl Parser<'_> {
    /// An operand, and the operators after it that bind at least so tightly.
    fn expression(&mut self, binding_min: u8, depth: usize) -> Result<(), Error> {
        if depth > DEPTH_MAX {
            return Err(too_large(DEPTH_MAX, "levels"));
        }
        self.operand(depth + 1)?;
        while let Some(&Token::Binary(operator, binding)) = self.tokens.peek()
            && binding >= binding_min
        {
            self.tokens.next();
            // Only a power groups from the right.
            self.expression(binding + u8::from(operator != Operator::Power), depth + 1)?;
            self.steps.push(Instruction::Binary(operator));
        }
        Ok(())
    }

    fn operand(&mut self, depth: usize) -> Result<(), Error> {
        let step = match self.tokens.next() {
            Some(Token::Constant(value)) => Instruction::Constant(value),
            Some(Token::Field(name)) => {
                let known = self.fields.iter().position(|known| *known == name);
                let at = known.unwrap_or(self.fields.len());
                if at == FIELDS_MAX {
                    return Err(too_large(FIELDS_MAX, "different fields"));
                }
                self.fields.extend(known.is_none().then_some(name));
                Instruction::Field(at)
            }
            Some(Token::Not) => self.expression(NOT_BINDING, depth).map(|()| Instruction::Not)?,
            Some(Token::Open) => {
                self.expression(0, depth)?;
                let close = self.tokens.next_if(|token| matches!(token, Token::Close));
                return close.map(drop).ok_or_else(|| near(self.text));
            }
            _ => return Err(near(self.text)),
        };
        self.steps.push(step);
        Ok(())
    }
}
