//! INCREX: an increment with bounds and an expiry. Replicas receive the resulting SET.

use holdfast_store::StringValue;
use holdfast_store::float::{self, FloatError};
use holdfast_store::number::{IntText, parse_i64};

use super::basic::{Expiry, ExpiryOption, delete};
use crate::commands::parse::{integer, is_keyword};
use crate::commands::{CommandError, Ctx};
use crate::engine::keyspace::access::{CommandResult, DONE};
use crate::engine::keyspace::notify::Class;

const CROSSED_BOUNDS: CommandError = CommandError::new("ERR LBOUND can't be greater than UBOUND");
const OVERFLOW: CommandError = CommandError::new("ERR applied increment would overflow");

#[derive(Default)]
struct Options<'a> {
    is_float: bool,
    increment: Option<&'a [u8]>,
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    saturates: bool,
    expiry: Expiry,
    /// ENX: an existing expiry stays.
    keeps_expiry: bool,
}

impl<'a> Options<'a> {
    fn parse(args: &[&'a [u8]]) -> Result<Self, CommandError> {
        let mut options = Self::default();
        let mut rest = args.iter().copied().enumerate().skip(2);
        while let Some((_, arg)) = rest.next() {
            let mut value = || rest.next().ok_or(CommandError::SYNTAX);
            let mut set_expiry =
                |new| std::mem::replace(&mut options.expiry, new) != Expiry::Unsaid;
            let is_repeated = match arg.to_ascii_uppercase().as_slice() {
                b"BYINT" | b"BYFLOAT" => options.increment.replace(value()?.1).is_some(),
                b"LBOUND" => options.lower.replace(value()?.1).is_some(),
                b"UBOUND" => options.upper.replace(value()?.1).is_some(),
                b"SATURATE" => std::mem::replace(&mut options.saturates, true),
                b"ENX" => std::mem::replace(&mut options.keeps_expiry, true),
                b"PERSIST" => set_expiry(Expiry::Clear),
                _ => {
                    let option = ExpiryOption::parse(arg).ok_or(CommandError::SYNTAX)?;
                    set_expiry(Expiry::At(option, value()?.0))
                }
            };
            options.is_float |= is_keyword(arg, "BYFLOAT");
            if is_repeated || options.keeps_expiry && options.expiry == Expiry::Clear {
                return Err(CommandError::SYNTAX);
            }
        }
        if options.keeps_expiry && options.expiry == Expiry::Unsaid {
            return Err(CommandError::new("ERR ENX flag requires an expiration"));
        }
        Ok(options)
    }

    /// The increment and the bounds, as `parse` reads them. `kind` describes a valid one.
    fn numbers<N: PartialOrd>(
        &self,
        [one, min, max]: [N; 3],
        parse: fn(&[u8]) -> Option<N>,
        kind: &str,
    ) -> Result<[N; 3], CommandError> {
        let number = |name: &str, text: Option<&[u8]>, default| {
            let invalid = || CommandError::text(format!("ERR {name} is not {kind}"));
            text.map_or(Some(default), parse).ok_or_else(invalid)
        };
        let increment = number("Increment", self.increment, one)?;
        let (lower, upper) =
            (number("LBOUND", self.lower, min)?, number("UBOUND", self.upper, max)?);
        if lower > upper { Err(CROSSED_BOUNDS) } else { Ok([increment, lower, upper]) }
    }

    /// Writes the reply. Returns the new value, or `None` if it would be out of bounds.
    fn add_integer(&self, ctx: &mut Ctx<'_>, key: &[u8]) -> Result<Option<Vec<u8>>, CommandError> {
        let [increment, lower, upper] =
            self.numbers([1, i64::MIN, i64::MAX], parse_i64, "an integer or out of range")?;
        let old = ctx.keys().text(key)?.map_or(Ok(0), |text| integer(&text))?;
        let new = if self.saturates {
            Some(old.saturating_add(increment).clamp(lower, upper))
        } else {
            old.checked_add(increment).filter(|sum| (lower..=upper).contains(sum))
        };
        ctx.reply.array(2);
        ctx.reply.integer(new.unwrap_or(old));
        ctx.reply.integer(new.unwrap_or(old).checked_sub(old).ok_or(OVERFLOW)?);
        Ok(new.map(|new| IntText::new(new).to_vec()))
    }

    /// The same, with the precision of INCRBYFLOAT.
    fn add_float(&self, ctx: &mut Ctx<'_>, key: &[u8]) -> Result<Option<Vec<u8>>, CommandError> {
        let [increment, lower, upper] =
            self.numbers([1.0, f64::MIN, f64::MAX], float::to_f64, "a valid float")?;
        if increment.is_infinite() {
            return Err(CommandError::new("ERR BYFLOAT increment cannot be Infinity"));
        }
        let old = ctx.keys().text(key)?.map_or(b"0".to_vec(), |text| text.to_vec());
        let add = |left: &[u8], right: &[u8]| {
            float::add(left, right).map_err(|error| match error {
                FloatError::NotANumber => CommandError::NOT_A_FLOAT,
                FloatError::NotFinite => CommandError::new("ERR value cannot be Infinity"),
            })
        };
        let sum = add(&old, self.increment.unwrap_or(b"1"))?;
        let is_less =
            |left, right| float::subtract(left, right).is_ok_and(|rest| rest.starts_with(b"-"));
        let below = self.lower.filter(|bound| lower == f64::INFINITY || is_less(&sum, bound));
        let above = self.upper.filter(|bound| upper == f64::NEG_INFINITY || is_less(bound, &sum));
        let new = match below.or(above) {
            None => Some(sum),
            Some(bound) => self.saturates.then(|| add(bound, b"0")).transpose()?,
        };
        let shown = new.as_ref().unwrap_or(&old);
        ctx.reply.array(2);
        for number in [add(shown, b"0")?, float::subtract(shown, &old).map_err(|_| OVERFLOW)?] {
            if ctx.reply.is_resp3() {
                ctx.reply.raw(&[b",", &number[..], b"\r\n"].concat());
            } else {
                ctx.reply.bulk(&number);
            }
        }
        Ok(new)
    }
}

/// `INCREX key [BYINT n|BYFLOAT x] [LBOUND min] [UBOUND max] [SATURATE]
/// [EX s|PX ms|EXAT s|PXAT ms|PERSIST] [ENX]`
pub(super) fn increx(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let key = args[1];
    let options = Options::parse(args)?;
    let wanted_ms = options.expiry.at_ms(ctx, args)?;
    let (new, event) = if options.is_float {
        (options.add_float(ctx, key)?, "incrbyfloat")
    } else {
        (options.add_integer(ctx, key)?, "incrby")
    };
    let Some(new) = new else { return DONE };
    let old_ms = ctx.keys().expiry_ms(key).flatten();
    let wanted_ms = wanted_ms.filter(|_| !options.keeps_expiry || old_ms.is_none());
    if wanted_ms.is_some_and(|at_ms| at_ms <= ctx.now_ms) {
        delete(ctx, key);
        return DONE;
    }
    let at_ms = wanted_ms.or(old_ms).filter(|_| options.expiry != Expiry::Clear);
    ctx.keys().set(key, StringValue::new(&new), at_ms);
    ctx.touched(key);
    match at_ms {
        Some(at_ms) => ctx.effect(&[&b"SET"[..], key, &new, b"PXAT", &IntText::new(at_ms)]),
        None => ctx.effect(&[&b"SET"[..], key, &new]),
    }
    ctx.notify(Class::String, event, key);
    if wanted_ms.is_some() {
        ctx.notify(Class::Generic, "expire", key);
    } else if at_ms != old_ms {
        ctx.notify(Class::Generic, "persist", key);
    }
    DONE
}
