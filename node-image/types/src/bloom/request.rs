//! The arguments of BF.RESERVE and BF.INSERT, and the filter that they describe.

use super::filter::{EXACT_SIZE, NON_SCALING, Settings, Shape, WIDE_HASH};
use super::layers::{UNKNOWN_ARGUMENT, check_limits, letter, refusal};
use super::rate::is_rate;
use super::valkey::{FIXED_SEED, Valkey};
use crate::command::{Error, is_keyword, parse_f64};
use crate::integer::parse_i64;

const CAPACITY_MAX: i64 = 1 << 30;
const EXPANSION_MAX: i64 = 32_768;
/// Redis treats a higher error rate as this one.
const ERROR_MAX: f64 = 0.25;

const BAD_CAPACITY: Error = Error::new("Bad capacity");
const BAD_EXPANSION: Error = Error::new("Bad expansion");

/// The filter to create if the key does not exist.
#[derive(Debug, Clone, Copy)]
pub(super) struct Request<'a> {
    pub(super) may_create: bool,
    capacity: i64,
    error: f64,
    expansion: i64,
    is_scaling: bool,
    /// Valkey replicates the creation of a filter with these two. Either selects its type.
    seed: Option<&'a [u8; 32]>,
    tightening: Option<f64>,
    /// A total capacity that the filter must be able to reach within the limits.
    scale_to: u64,
}

impl<'a> Request<'a> {
    pub(super) const DEFAULT: Self = Self {
        may_create: true,
        capacity: 100,
        error: 0.01,
        expansion: 2,
        is_scaling: true,
        seed: None,
        tightening: None,
        scale_to: 0,
    };

    /// Like Redis, this ignores arguments that it does not know.
    pub(super) fn of_reserve(args: &[&[u8]]) -> Result<Self, Error> {
        let Some([_, _, error, capacity, options @ ..]) = (args.len() <= 7).then_some(args) else {
            return Err(Error::wrong_arity(args));
        };
        let error = parse_f64(error).ok_or(Error::new("ERR bad error rate"))?;
        if !is_rate(error) {
            return Err(Error::new("ERR error rate must be in the range (0.000000, 1.000000)"));
        }
        let capacity = parse_i64(capacity).ok_or(Error::new("ERR bad capacity"))?;
        if !(1..=CAPACITY_MAX).contains(&capacity) {
            return Err(Error::new("ERR capacity must be in the range [1, 1073741824]"));
        }
        let is_scaling = !options.iter().any(|arg| is_keyword(arg, "nonscaling"));
        let mut request = Self { capacity, error, is_scaling, ..Self::DEFAULT };
        if let Some(at) = options.iter().position(|arg| is_keyword(arg, "expansion")) {
            let value = options.get(at + 1).ok_or(Error::new("ERR no expansion"))?;
            request.expansion = parse_i64(value).ok_or(Error::new("ERR bad expansion"))?;
            if !is_scaling && request.expansion != 0 {
                return Err(Error::new("Nonscaling filters cannot expand"));
            }
            if !(0..=EXPANSION_MAX).contains(&request.expansion) {
                return Err(Error::new("ERR expansion must be in the range [0, 32768]"));
            }
        }
        Ok(request)
    }

    /// Also returns the position of the first item.
    pub(super) fn of_insert(args: &[&'a [u8]]) -> Result<(Self, usize), Error> {
        let (mut request, mut rest) = (Self::DEFAULT, args.iter().skip(2));
        let mut has_items = false;
        while let Some(option) = rest.next() {
            let mut value = || rest.next().copied().ok_or_else(|| Error::wrong_arity(args));
            match letter(option, 0) {
                b'i' => {
                    has_items = true;
                    break;
                }
                b'e' if letter(option, 1) == b'r' => {
                    let error = parse_f64(value()?).filter(|error| is_rate(*error));
                    request.error = error.ok_or(Error::new("Bad error rate"))?;
                }
                b'e' => request.expansion = parse_i64(value()?).ok_or(BAD_EXPANSION)?,
                b'c' => request.capacity = parse_i64(value()?).ok_or(BAD_CAPACITY)?,
                b'n' if letter(option, 2) == b'c' => request.may_create = false,
                b'n' => request.is_scaling = false,
                _ if is_keyword(option, "seed") => {
                    let seed = value()?.try_into().map_err(|_| Error::new("ERR invalid seed"))?;
                    request.seed = Some(seed);
                }
                _ if is_keyword(option, "tightening") => {
                    let ratio = parse_f64(value()?).filter(|ratio| is_rate(*ratio));
                    request.tightening = Some(ratio.ok_or(Error::new("ERR bad tightening ratio"))?);
                }
                _ if is_keyword(option, "validatescaleto") => {
                    let capacity = parse_i64(value()?).filter(|capacity| *capacity > 0);
                    request.scale_to = capacity.ok_or(BAD_CAPACITY)? as u64;
                }
                _ => return Err(UNKNOWN_ARGUMENT),
            }
        }
        let is_valkey = request.valkey().is_some();
        let (capacity_max, expansion_max) =
            if is_valkey { (i64::MAX, u32::MAX.into()) } else { (CAPACITY_MAX, EXPANSION_MAX) };
        if !(1..=capacity_max).contains(&request.capacity) {
            return Err(BAD_CAPACITY);
        }
        if !(0..=expansion_max).contains(&request.expansion) {
            return Err(BAD_EXPANSION);
        }
        // Valkey replicates BF.RESERVE as BF.INSERT without ITEMS.
        if rest.len() == 0 && (has_items || !is_valkey) {
            return Err(Error::wrong_arity(args));
        }
        Ok((request, args.len() - rest.len()))
    }

    /// The settings and the first layer, which have passed [`Settings::check`].
    pub(super) fn plan(&self) -> Result<(Settings, Shape), Error> {
        let expansion = self.expansion as u64;
        let is_scaling = self.is_scaling && expansion != 0;
        let settings = match self.valkey() {
            Some(valkey) => valkey.settings(if is_scaling { expansion } else { 0 }),
            None => {
                let options = EXACT_SIZE | WIDE_HASH | if is_scaling { 0 } else { NON_SCALING };
                Settings { options, expansion, valkey: None }
            }
        };
        let first = settings.first_shape(self.capacity as u64, self.error.min(ERROR_MAX));
        settings.check(&[first]).map_err(|error| refusal(error, "ERR could not create filter"))?;
        if self.scale_to != 0 && !(is_scaling && self.can_scale(&settings, first)) {
            return Err(Error::new(
                "ERR the filter cannot scale to the capacity of VALIDATESCALETO",
            ));
        }
        Ok((settings, first))
    }

    fn valkey(&self) -> Option<Valkey> {
        (self.seed.is_some() || self.tightening.is_some()).then(|| Valkey {
            error: self.error,
            tightening: self.tightening.unwrap_or(0.5),
            seed: *self.seed.unwrap_or(&FIXED_SEED),
        })
    }

    fn can_scale(&self, settings: &Settings, mut last: Shape) -> bool {
        let (mut layers, mut bytes, mut capacity) = (1, last.bytes, last.capacity);
        while capacity < self.scale_to {
            let Ok(next) = settings.next_shape(layers, &last) else { return false };
            (layers, bytes, capacity) = (layers + 1, bytes + next.bytes, capacity + next.capacity);
            if check_limits(layers as u64, bytes).is_err() {
                return false;
            }
            last = next;
        }
        true
    }
}
