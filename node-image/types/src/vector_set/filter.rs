//! The FILTER of VSIM: an expression over the top-level fields of an element's attributes.
//!
//! ```text
//!   .year >= 1980 and (.genre in ["drama", "war"] or not .seen)
//! ```
//!
//! An element that lacks any of the fields does not match, whatever the operators around it are.

mod parse;

use std::borrow::Cow;

use super::arguments::parse_like_c;
use super::attributes::{self, Value};
use crate::command::Error;

/// What the filter of one command may do, in bytes read and operations.
const WORK_MAX: usize = 1 << 30;

/// Redis takes a longer string for 0.
const NUMBER_BYTES_MAX: usize = 255;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operator {
    Or,
    And,
    Equal,
    Unequal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    In,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
}

/// An operation on a stack of values.
#[derive(Debug)]
enum Instruction<'a> {
    Constant(Value<'a>),
    /// An index into [`Filter::fields`].
    Field(usize),
    Not,
    Binary(Operator),
}

#[derive(Debug)]
pub(super) struct Filter<'a> {
    /// In postfix order.
    steps: Vec<Instruction<'a>>,
    /// Each name once.
    fields: Vec<&'a [u8]>,
    work_left: Work,
}

/// `None` once it is used up.
#[derive(Debug)]
struct Work(Option<usize>);

impl Work {
    fn spend(&mut self, amount: usize) -> Option<()> {
        self.0 = self.0?.checked_sub(amount);
        self.0.map(drop)
    }
}

impl<'a> Filter<'a> {
    pub(super) fn parse(text: &'a [u8]) -> Result<Self, Error> {
        let (steps, fields) = parse::parse(text)?;
        Ok(Self { steps, fields, work_left: Work(Some(WORK_MAX)) })
    }

    /// Call [`Self::check_work`] before the answers are used.
    pub(super) fn accepts(&mut self, attributes: &[u8]) -> bool {
        self.evaluate(attributes).unwrap_or(false)
    }

    /// Fails if the filter has given up, and refused elements unseen.
    pub(super) fn check_work(&self) -> Result<(), Error> {
        self.work_left.0.map(drop).ok_or(Error::new(
            "ERR the FILTER expression needs too much work; shorten it or the attributes, or \
             search fewer elements",
        ))
    }

    fn evaluate(&mut self, attributes: &[u8]) -> Option<bool> {
        let work = &mut self.work_left;
        work.spend(self.steps.len() + self.fields.len() * attributes.len())?;
        let fields = self.fields.iter().map(|name| attributes::field(attributes, name));
        let fields: Vec<_> = fields.collect::<Option<_>>()?;
        let mut stack: Vec<Cow<'_, Value<'_>>> = Vec::new();
        for step in &self.steps {
            let result = match step {
                Instruction::Constant(value) => Cow::Borrowed(value),
                Instruction::Field(at) => Cow::Borrowed(fields.get(*at)?),
                Instruction::Not => Cow::Owned(Value::Number((!is_true(&*stack.pop()?)).into())),
                Instruction::Binary(operator) => {
                    let (right, left) = (stack.pop()?, stack.pop()?);
                    work.spend(operator.cost(&left, &right))?;
                    Cow::Owned(Value::Number(operator.apply(&left, &right)))
                }
            };
            stack.push(result);
        }
        stack.last().map(|result| is_true(result))
    }
}

impl Operator {
    fn cost(self, left: &Value<'_>, right: &Value<'_>) -> usize {
        let [left, right] = [left, right].map(|value| match value {
            Value::Text(text) => text.len(),
            Value::Array(text) => text.len(),
            Value::Tuple(items) => {
                let bytes =
                    |item: &Value<'_>| if let Value::Text(text) = item { text.len() } else { 0 };
                items.iter().map(|item| 4 + bytes(item)).sum()
            }
            Value::Null | Value::Number(_) => 1,
        });
        if self == Self::In { right.saturating_mul(1 + left / 8) } else { left + right }
    }

    fn apply(self, left: &Value<'_>, right: &Value<'_>) -> f64 {
        let numbers = |operation: fn(f64, f64) -> f64| operation(number(left), number(right));
        match self {
            Self::Or => (is_true(left) || is_true(right)).into(),
            Self::And => (is_true(left) && is_true(right)).into(),
            Self::Equal => is_equal(left, right).into(),
            Self::Unequal => (!is_equal(left, right)).into(),
            Self::In => is_in(left, right).into(),
            Self::Less => numbers(|a, b| (a < b).into()),
            Self::LessOrEqual => numbers(|a, b| (a <= b).into()),
            Self::Greater => numbers(|a, b| (a > b).into()),
            Self::GreaterOrEqual => numbers(|a, b| (a >= b).into()),
            Self::Add => numbers(|a, b| a + b),
            Self::Subtract => numbers(|a, b| a - b),
            Self::Multiply => numbers(|a, b| a * b),
            Self::Divide => numbers(|a, b| a / b),
            Self::Remainder => numbers(|a, b| a % b),
            Self::Power => numbers(f64::powf),
        }
    }
}

/// Whatever is neither a number nor the text of one counts as 0.
fn number(value: &Value<'_>) -> f64 {
    match value {
        Value::Number(number) => *number,
        Value::Text(text) if text.len() <= NUMBER_BYTES_MAX => {
            parse_like_c(text.trim_ascii_start()).unwrap_or(0.0)
        }
        _ => 0.0,
    }
}

fn is_true(value: &Value<'_>) -> bool {
    match value {
        Value::Null => false,
        Value::Number(number) => *number != 0.0,
        Value::Text(text) => !text.is_empty(),
        Value::Tuple(_) | Value::Array(_) => true,
    }
}

fn is_equal(left: &Value<'_>, right: &Value<'_>) -> bool {
    match (left, right) {
        (Value::Text(left), Value::Text(right)) => left == right,
        (Value::Null, other) | (other, Value::Null) => matches!(other, Value::Null),
        _ => number(left) == number(right),
    }
}

/// An item of a list, or a part of a string.
fn is_in(left: &Value<'_>, right: &Value<'_>) -> bool {
    match (left, right) {
        (_, Value::Tuple(items)) => items.iter().any(|item| is_equal(left, item)),
        (_, Value::Array(text)) => attributes::items(text).flatten().any(|it| is_equal(left, &it)),
        (Value::Text(part), Value::Text(text)) => {
            part.is_empty() || text.windows(part.len()).any(|window| *window == **part)
        }
        _ => false,
    }
}
