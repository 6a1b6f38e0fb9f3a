//! The numeric, string, time and geo functions of expressions. Times are Unix seconds in UTC.

use holdfast_store::geo::Point;
use holdfast_types::Error;
use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::fmt::strtime::{BrokenDownTime, Config, PosixCustom};
use jiff::tz::{Offset, TimeZone};

use super::{TOO_LARGE, VALUE_BYTES_MAX, boolean};
use crate::rows::Value::{self, List, Null, Number, Text};

/// One directive of a time format can give hundreds of bytes.
const TIME_FORMAT_BYTES_MAX: usize = 1024;

/// `exists` and `case` do not evaluate all their arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Function {
    Exists,
    Case,
    /// A position in [`FUNCTIONS`].
    Plain(usize),
}

#[derive(Clone, Copy)]
enum Body {
    /// Gives NaN for anything but a number.
    Numeric(fn(f64) -> f64),
    /// Takes a time and its seconds. Gives null for anything but a time since 1970.
    Calendar(fn(DateTime, i64) -> i64),
    /// Takes the least and the most arguments. Gives `None` if one has the wrong type.
    General(usize, usize, fn(&[Value]) -> Option<Result<Value, Error>>),
}

use Body::{Calendar, General, Numeric};

const FUNCTIONS: [(&str, Body); 29] = [
    ("abs", Numeric(f64::abs)),
    ("ceil", Numeric(f64::ceil)),
    ("exp", Numeric(f64::exp)),
    ("floor", Numeric(f64::floor)),
    ("log", Numeric(f64::ln)),
    ("log2", Numeric(f64::log2)),
    ("sqrt", Numeric(f64::sqrt)),
    ("minute", Calendar(|_, seconds| seconds - seconds % 60)),
    ("hour", Calendar(|_, seconds| seconds - seconds % 3600)),
    ("day", Calendar(|_, seconds| seconds - seconds % 86400)),
    ("month", Calendar(|time, seconds| (seconds / 86400 - i64::from(time.day() - 1)) * 86400)),
    ("dayofweek", Calendar(|time, _| time.weekday().to_sunday_zero_offset().into())),
    ("dayofmonth", Calendar(|time, _| time.day().into())),
    ("dayofyear", Calendar(|time, _| (time.day_of_year() - 1).into())),
    ("monthofyear", Calendar(|time, _| (time.month() - 1).into())),
    ("year", Calendar(|time, _| time.year().into())),
    ("timefmt", General(1, 2, format_time)),
    ("parsetime", General(2, 2, |it| Some(Ok(parse_time(text(it, 0)?, text(it, 1)?))))),
    ("upper", General(1, 1, |it| Some(Ok(recase(it, str::to_uppercase))))),
    ("lower", General(1, 1, |it| Some(Ok(recase(it, str::to_lowercase))))),
    ("strlen", General(1, 1, |it| Some(Ok(Number(text(it, 0)?.len() as f64))))),
    ("startswith", General(2, 2, |it| Some(Ok(boolean(text(it, 0)?.starts_with(text(it, 1)?)))))),
    ("contains", General(2, 2, |it| Some(Ok(occurrences(text(it, 0)?, text(it, 1)?))))),
    ("substr", General(3, 3, substring)),
    ("format", General(1, usize::MAX, |it| Some(format(text(it, 0)?, it.get(1..)?)))),
    ("split", General(1, 3, split)),
    ("to_number", General(1, 1, |it| Some(Ok(Number(it.first()?.to_number()?))))),
    (
        "to_str",
        General(1, 1, |it| Some(Ok(Value::text(it.first()?.to_text().unwrap_or_default())))),
    ),
    ("geodistance", General(2, 4, geo_distance)),
];

impl Function {
    /// The function of this name, if it takes `count` arguments.
    pub(super) fn find(name: &str, count: usize) -> Result<Self, Error> {
        let name = name.to_ascii_lowercase();
        let known = FUNCTIONS.iter().enumerate().find(|(_, (known, _))| *known == name);
        let (function, least, most) = match (name.as_str(), known) {
            ("exists", _) => (Self::Exists, 1, 1),
            ("case", _) => (Self::Case, 3, 3),
            (_, Some((at, &(_, General(least, most, _))))) => (Self::Plain(at), least, most),
            (_, Some((at, _))) => (Self::Plain(at), 1, 1),
            ("matched_terms", _) => {
                return Err(Error::new(
                    "SEARCH_EXPR The function 'matched_terms' is not supported",
                ));
            }
            _ => return Err(Error::text(format!("SEARCH_EXPR Unknown function name '{name}'"))),
        };
        if (least..=most).contains(&count) {
            return Ok(function);
        }
        let expected = match most {
            usize::MAX => format!("at least {least}"),
            _ if most == least => least.to_string(),
            _ => format!("between {least} and {most}"),
        };
        Err(Error::text(format!(
            "SEARCH_EXPR Function '{name}' expects {expected} arguments, but got {count}"
        )))
    }

    pub(super) fn call(self, arguments: &[Value]) -> Result<Value, Error> {
        let first = arguments.first().unwrap_or(&Null);
        let plain = if let Self::Plain(at) = self { FUNCTIONS.get(at) } else { None };
        match plain {
            // `exists` of something other than a property.
            None => Ok(boolean(*first != Null)),
            Some((_, Numeric(body))) => Ok(Number(first.to_number().map_or(f64::NAN, body))),
            Some((_, Calendar(body))) => {
                let time = timestamp(first).filter(|time| time.as_second() >= 0);
                let part = |time| body(Offset::UTC.to_datetime(time), time.as_second());
                Ok(time.map_or(Null, |time| Number(part(time) as f64)))
            }
            Some((name, General(_, _, body))) => body(arguments).unwrap_or_else(|| {
                Err(Error::text(format!(
                    "SEARCH_PARSE_ARGS Invalid type or value of an argument of function '{name}'"
                )))
            }),
        }
    }
}

fn text(arguments: &[Value], at: usize) -> Option<&[u8]> {
    if let Text(text) = arguments.get(at)? { Some(text) } else { None }
}

fn text_or<'a>(arguments: &'a [Value], at: usize, default: &'a str) -> Option<&'a [u8]> {
    if at < arguments.len() { text(arguments, at) } else { Some(default.as_bytes()) }
}

fn timestamp(value: &Value) -> Option<Timestamp> {
    Timestamp::from_second(value.to_number().filter(|it| it.is_finite())? as i64).ok()
}

fn format_time(arguments: &[Value]) -> Option<Result<Value, Error>> {
    let format = text_or(arguments, 1, "%FT%TZ").filter(|it| it.len() <= TIME_FORMAT_BYTES_MAX)?;
    let formatted = timestamp(arguments.first()?).and_then(|time| {
        let config = Config::new().custom(PosixCustom::new()).lenient(true);
        let time = BrokenDownTime::from(&time.to_zoned_datetime(TimeZone::UTC));
        time.to_string_with_config(&config, format).ok()
    });
    Some(Ok(formatted.map_or(Null, Value::text)))
}

fn parse_time(text: &[u8], format: &[u8]) -> Value {
    let parsed = BrokenDownTime::parse_prefix(format, text).ok().and_then(|(time, _)| {
        time.timestamp().or_else(|| {
            let (month, day) = (time.month().unwrap_or(1), time.day().unwrap_or(1));
            let partial = |_| Date::new(time.year().unwrap_or(1970), month, day);
            let date = time.to_date().or_else(partial).ok()?;
            let civil = date.to_datetime(time.to_time().unwrap_or_default());
            time.offset().unwrap_or(Offset::UTC).to_timestamp(civil).ok()
        })
    });
    parsed.map_or(Null, |time| Number(time.as_second() as f64))
}

fn recase(arguments: &[Value], change: fn(&str) -> String) -> Value {
    let Some(text) = text(arguments, 0) else { return Null };
    let mut changed = Vec::with_capacity(text.len());
    for chunk in text.utf8_chunks() {
        changed.extend(change(chunk.valid()).bytes().chain(chunk.invalid().iter().copied()));
    }
    Text(changed.into())
}

/// Counts overlapping matches too, in linear time (Knuth, Morris and Pratt).
fn occurrences(text: &[u8], pattern: &[u8]) -> Value {
    let advance = |borders: &[u32], mut matched: usize, byte: &u8| {
        while matched > 0 && pattern.get(matched) != Some(byte) {
            matched = borders.get(matched - 1).map_or(0, |border| *border as usize);
        }
        matched + usize::from(pattern.get(matched) == Some(byte))
    };
    let (mut borders, mut matched) = (vec![0], 0);
    for byte in pattern.iter().skip(1) {
        matched = advance(&borders, matched, byte);
        borders.push(matched as u32);
    }
    matched = 0;
    let ends = text.iter().filter(|byte| {
        matched = advance(&borders, matched, byte);
        matched == pattern.len()
    });
    Number((ends.count() + usize::from(pattern.is_empty())) as f64)
}

/// A negative offset or length counts from the end.
fn substring(arguments: &[Value]) -> Option<Result<Value, Error>> {
    let [Text(text), offset, length] = arguments else { return None };
    let within = |value: &Value, len: usize| {
        let number = value.to_number()?.trunc();
        Some(((if number < 0.0 { number + len as f64 } else { number }) as usize).min(len))
    };
    let rest = text.get(within(offset, text.len())?..)?;
    Some(Ok(Value::text(rest.get(..within(length, rest.len())?)?)))
}

fn format(mut pattern: &[u8], mut values: &[Value]) -> Result<Value, Error> {
    let mut text = Vec::new();
    while let Some(&byte) = pattern.split_off_first() {
        if byte != b'%' {
            text.push(byte);
            continue;
        }
        let invalid = |why| Error::text(format!("SEARCH_PARSE_ARGS {why}"));
        match pattern.split_off_first().ok_or_else(|| invalid("Bad format string!"))? {
            b'%' => text.push(b'%'),
            b's' => {
                let value = values.split_off_first();
                let value = value.ok_or_else(|| invalid("Not enough arguments for format"))?;
                text.extend_from_slice(value.to_text().as_deref().unwrap_or(b"(null)"));
            }
            _ => return Err(invalid("Unknown format specifier passed")),
        }
    }
    Ok(Text(text.into()))
}

/// The second argument has the separators, and the third what is stripped from each part.
fn split(arguments: &[Value]) -> Option<Result<Value, Error>> {
    let set = |bytes: &[u8]| {
        let mut set = [false; 256];
        bytes
            .iter()
            .for_each(|&it| set.get_mut(usize::from(it)).into_iter().for_each(|it| *it = true));
        move |byte: &u8| set.get(usize::from(*byte)) == Some(&true)
    };
    let (separates, is_stripped) =
        (set(text_or(arguments, 1, ",")?), set(text_or(arguments, 2, " ")?));
    let parts = text(arguments, 0)?.split(separates).filter_map(|part| {
        let is_kept = |byte| !is_stripped(byte);
        part.get(part.iter().position(is_kept)?..=part.iter().rposition(is_kept)?)
    });
    let mut bytes = 0;
    let values = parts.map(Value::text).map(|value| {
        bytes += value.bytes();
        if bytes > VALUE_BYTES_MAX { Err(TOO_LARGE) } else { Ok(value) }
    });
    Some(values.collect::<Result<_, _>>().map(List))
}

/// Metres between two points, each a text `longitude,latitude` or two numbers.
fn geo_distance(mut arguments: &[Value]) -> Option<Result<Value, Error>> {
    let mut point = || {
        let first = arguments.split_off_first()?;
        if let Some(longitude) = first.to_number() {
            return Point::new(longitude, arguments.split_off_first()?.to_number()?);
        }
        let Text(text) = first else { return None };
        let (longitude, latitude) = str::from_utf8(text).ok()?.trim().split_once([',', ' '])?;
        Point::new(longitude.parse().ok()?, latitude.trim().parse().ok()?)
    };
    let metres = point()?.distance(point()?);
    arguments.is_empty().then(|| Ok(Number((metres * 100.0).round() / 100.0)))
}
