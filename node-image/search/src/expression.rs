//! The expressions of APPLY, FILTER and an index's FILTER, and their evaluation.

mod functions;
mod parser;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::cmp::Ordering;

use holdfast_types::Error;

use crate::rows::{Name, Value};
use functions::Function;

/// The arguments of one call together, and its result.
const VALUE_BYTES_MAX: usize = 16 << 20;

/// All that one evaluation reads and builds.
pub(crate) const COPIED_BYTES_MAX: usize = 64 << 20;

pub(crate) const COPIES_TOO_MUCH: Error = Error::new(
    "SEARCH_LIMIT_OVER An expression copies more than 64 MiB for one row. Use fewer terms",
);
const TOO_LARGE: Error =
    Error::new("SEARCH_LIMIT_OVER The arguments or the result of a function exceed 16 MiB");
const NOT_A_NUMBER: Error =
    Error::new("SEARCH_NUMERIC_VALUE_INVALID Could not convert value to a number");

/// A parsed expression.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Expression {
    root: Node,
    properties: Vec<Name>,
}

#[derive(Debug, Clone, PartialEq)]
enum Node {
    Literal(Value),
    Property(Name),
    Not(Box<Node>),
    /// Folded from the left, so that a long sum is not a deep tree.
    Chain(Box<Node>, Vec<(Operator, Node)>),
    Call(Function, Vec<Node>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operator {
    Or,
    And,
    /// Whether the values are (`true`) or are not in this relation.
    Compare(Ordering, bool),
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
}

type Get<'a> = &'a dyn Fn(&str) -> Option<Value>;

struct Evaluation<'a> {
    get: Get<'a>,
    room_bytes: &'a Cell<usize>,
}

impl Evaluation<'_> {
    fn counted(&self, value: Value) -> Result<Value, Error> {
        let room_bytes = self.room_bytes.get().checked_sub(value.bytes());
        self.room_bytes.set(room_bytes.ok_or(COPIES_TOO_MUCH)?);
        Ok(value)
    }

    fn property(&self, name: &str) -> Result<Option<Value>, Error> {
        (self.get)(name).map(|value| self.counted(value)).transpose()
    }
}

impl Default for Expression {
    fn default() -> Self {
        Self { root: Node::Literal(Value::Null), properties: Vec::new() }
    }
}

impl Expression {
    pub(crate) fn parse(text: &[u8]) -> Result<Self, Error> {
        Self::parse_with(text, &[])
    }

    /// `$name` stands for the text of a parameter.
    pub(crate) fn parse_with(text: &[u8], params: &[(Vec<u8>, Vec<u8>)]) -> Result<Self, Error> {
        parser::parse(text, params)
    }

    /// The properties that it reads, each once and in the order of the text, without their `@`.
    pub(crate) fn properties(&self) -> Vec<Name> {
        self.properties.clone()
    }

    /// A property for which `get` has no value is an error, except in `exists`.
    pub(crate) fn evaluate(&self, get: Get<'_>) -> Result<Value, Error> {
        self.evaluate_within(get, &Cell::new(COPIED_BYTES_MAX))
    }

    /// Takes what it copies from `room_bytes`.
    pub(crate) fn evaluate_within(
        &self,
        get: Get<'_>,
        room_bytes: &Cell<usize>,
    ) -> Result<Value, Error> {
        self.root.evaluate(&Evaluation { get, room_bytes })
    }
}

impl Node {
    fn evaluate(&self, row: &Evaluation<'_>) -> Result<Value, Error> {
        match self {
            Self::Literal(value) => row.counted(value.clone()),
            Self::Property(name) => row.property(name)?.ok_or_else(|| {
                Error::text(format!(
                    "SEARCH_VALUE_NOT_FOUND Could not find the value for a parameter name, \
                     consider using EXISTS if applicable for {name}"
                ))
            }),
            Self::Not(inner) => Ok(boolean(!inner.evaluate(row)?.is_true())),
            Self::Chain(first, rest) => {
                let apply =
                    |left, (operator, right): &(Operator, _)| operator.apply(&left, right, row);
                rest.iter().try_fold(first.evaluate(row)?, apply)
            }
            Self::Call(function, arguments) => match (function, arguments.as_slice()) {
                (Function::Exists, [Self::Property(name)]) => {
                    Ok(boolean(row.property(name)?.is_some_and(|value| value != Value::Null)))
                }
                (Function::Case, [condition, yes, no]) => {
                    if condition.evaluate(row)?.is_true() { yes } else { no }.evaluate(row)
                }
                _ => {
                    let mut bytes = 0;
                    let values = arguments.iter().map(|argument| {
                        let value = argument.evaluate(row)?;
                        bytes += value.bytes();
                        if bytes > VALUE_BYTES_MAX { Err(TOO_LARGE) } else { Ok(value) }
                    });
                    row.counted(function.call(&values.collect::<Result<Vec<_>, _>>()?)?)
                }
            },
        }
    }
}

impl Operator {
    fn apply(self, left: &Value, right: &Node, row: &Evaluation<'_>) -> Result<Value, Error> {
        let arithmetic: fn(f64, f64) -> f64 = match self {
            Self::Or => return Ok(boolean(left.is_true() || right.evaluate(row)?.is_true())),
            Self::And => return Ok(boolean(left.is_true() && right.evaluate(row)?.is_true())),
            Self::Compare(relation, holds) => {
                return Ok(boolean(
                    is_related(left, relation, &right.evaluate(row)?)? == Some(holds),
                ));
            }
            Self::Add => |a, b| a + b,
            Self::Subtract => |a, b| a - b,
            Self::Multiply => |a, b| a * b,
            Self::Divide => |a, b| a / b,
            Self::Remainder => |a, b| a % b,
            Self::Power => f64::powf,
        };
        let (a, b) = left.to_number().zip(right.evaluate(row)?.to_number()).ok_or(NOT_A_NUMBER)?;
        Ok(Value::Number(arithmetic(a, b)))
    }
}

/// A text beside a number is read as a number. If it is none, they are unequal and have no order.
/// NaN is neither less nor greater, nor the opposite, which gives `None`.
fn is_related(left: &Value, relation: Ordering, right: &Value) -> Result<Option<bool>, Error> {
    use Value::{Number, Text};
    let relate = |left: &Value, right: &Value| {
        let is_defined = relation.is_eq() || !(left.is_nan() || right.is_nan());
        is_defined.then(|| left.compare(right) == relation)
    };
    if !matches!((left, right), (Number(_), Text(_)) | (Text(_), Number(_))) {
        return Ok(relate(left, right));
    }
    match left.to_number().zip(right.to_number()) {
        Some((a, b)) => Ok(relate(&Number(a), &Number(b))),
        None if relation.is_eq() => Ok(Some(false)),
        None => Err(NOT_A_NUMBER),
    }
}

fn boolean(is_true: bool) -> Value {
    Value::Number(u8::from(is_true).into())
}
