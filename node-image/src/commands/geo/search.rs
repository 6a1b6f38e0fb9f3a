//! Searches for the members inside a circle, a box or a polygon, and returns or stores them.

use std::cmp::Ordering;

use holdfast_store::float;
use holdfast_store::geo::{Point, Shape};
use holdfast_store::sorted_set::SortedSet;

use super::add::point;
use super::read::{point_of, unit, write_distance, write_point};
use crate::commands::parse::{integer, is_keyword};
use crate::commands::sorted_set::bounds::Scores;
use crate::commands::sorted_set::range::store;
use crate::commands::{CommandError, Ctx};
use crate::engine::dispatch::reserve::ELEMENT_BYTES;
use crate::engine::keyspace::access::{CommandResult, DONE};
use crate::engine::keyspace::memory::account::Reservation;

/// How the centre and the shape are given, and whether the result may be stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Dialect {
    /// GEORADIUS and GEORADIUSBYMEMBER.
    Radius { by_member: bool, may_store: bool },
    /// GEOSEARCH.
    Search,
    /// GEOSEARCHSTORE.
    SearchStore,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    Nearest,
    Farthest,
}

#[derive(Debug)]
struct Query<'a> {
    middle: Option<Point>,
    has_center: bool,
    shape: Option<Shape>,
    /// The length in metres of the unit for distances.
    unit: f64,
    order: Option<Order>,
    count: usize,
    any: bool,
    with_distance: bool,
    with_hash: bool,
    with_point: bool,
    store: Option<&'a [u8]>,
    stores_distance: bool,
}

fn number(arg: &[u8], text: &'static str) -> Result<f64, CommandError> {
    float::to_f64(arg).ok_or(CommandError::new(text))
}

impl<'a> Query<'a> {
    const EMPTY: Self = Self {
        middle: None,
        has_center: false,
        shape: None,
        unit: 1.0,
        order: None,
        count: 0,
        any: false,
        with_distance: false,
        with_hash: false,
        with_point: false,
        store: None,
        stores_distance: false,
    };

    /// Centres the search on a member. A missing key gives no results, so it needs no centre.
    fn center_on(&mut self, set: Option<&SortedSet>, member: &[u8]) -> Result<(), CommandError> {
        self.has_center = true;
        if let Some(set) = set {
            let point = point_of(set, member);
            self.middle =
                Some(point.ok_or(CommandError::new("ERR could not decode requested zset member"))?);
        }
        Ok(())
    }

    fn circle(&mut self, radius: &[u8], unit_name: &[u8]) -> Result<(), CommandError> {
        let radius = number(radius, "ERR need numeric radius")?;
        if radius < 0.0 {
            return Err(CommandError::new("ERR radius cannot be negative"));
        }
        self.unit = unit(unit_name)?;
        self.shape = Some(Shape::Circle(radius * self.unit));
        Ok(())
    }

    fn rectangle(
        &mut self,
        width: &[u8],
        height: &[u8],
        unit_name: &[u8],
    ) -> Result<(), CommandError> {
        let width = number(width, "ERR need numeric width")?;
        let height = number(height, "ERR need numeric height")?;
        if width < 0.0 || height < 0.0 {
            return Err(CommandError::new("ERR height or width cannot be negative"));
        }
        self.unit = unit(unit_name)?;
        self.shape = Some(Shape::Rectangle(width * self.unit, height * self.unit));
        Ok(())
    }

    /// Parses a vertex count and the vertices. The polygon decides what matches, not its centre.
    fn polygon(
        &mut self,
        count: &[u8],
        rest: &'a [&'a [u8]],
    ) -> Result<&'a [&'a [u8]], CommandError> {
        const INVALID: CommandError = CommandError::new("ERR invalid number of vertices");
        const TOO_FEW: CommandError =
            CommandError::new("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices");
        let count = integer(count).ok().and_then(|count| i32::try_from(count).ok());
        let count = usize::try_from(count.ok_or(INVALID)?).unwrap_or(0);
        if count < 3 {
            return Err(TOO_FEW);
        }
        let parts = count.checked_mul(2).and_then(|arg_count| rest.split_at_checked(arg_count));
        let (arg_count, rest) = parts.ok_or(TOO_FEW)?;
        // Valkey, where BYPOLYGON comes from, rejects hexadecimal numbers.
        if arg_count.iter().any(|arg| arg.contains(&b'x') || arg.contains(&b'X')) {
            return Err(CommandError::NOT_A_FLOAT);
        }
        let corners = arg_count.as_chunks::<2>().0.iter().map(|[east, north]| point(east, north));
        let corners: Vec<Point> = corners.collect::<Result<_, _>>()?;
        self.middle = Some(Point::between(&corners));
        self.has_center = true;
        self.shape = Some(Shape::Polygon(corners));
        Ok(rest)
    }

    fn parse_options(
        &mut self,
        mut args: &'a [&'a [u8]],
        dialect: Dialect,
        set: Option<&SortedSet>,
    ) -> Result<(), CommandError> {
        while let Some((arg, rest)) = args.split_first() {
            args = if let Some(rest) = self.parse_reply_option(arg, rest)? {
                rest
            } else if let Dialect::Radius { may_store, .. } = dialect {
                self.parse_target(arg, rest, may_store)?
            } else {
                self.parse_shape(arg, rest, dialect, set)?
            };
        }
        Ok(())
    }

    /// Parses an option common to all dialects. `None` for any other argument.
    fn parse_reply_option(
        &mut self,
        arg: &[u8],
        rest: &'a [&'a [u8]],
    ) -> Result<Option<&'a [&'a [u8]]>, CommandError> {
        match (arg.to_ascii_uppercase().as_slice(), rest) {
            (b"WITHDIST", _) => self.with_distance = true,
            (b"WITHHASH", _) => self.with_hash = true,
            (b"WITHCOORD", _) => self.with_point = true,
            (b"ANY", _) => self.any = true,
            (b"ASC", _) => self.order = Some(Order::Nearest),
            (b"DESC", _) => self.order = Some(Order::Farthest),
            (b"COUNT", [count, rest @ ..]) => {
                self.count = match integer(count)? {
                    count @ 1.. => count as usize,
                    _ => return Err(CommandError::new("ERR COUNT must be > 0")),
                };
                return Ok(Some(rest));
            }
            _ => return Ok(None),
        }
        Ok(Some(rest))
    }

    fn parse_target(
        &mut self,
        option: &[u8],
        rest: &'a [&'a [u8]],
        may_store: bool,
    ) -> Result<&'a [&'a [u8]], CommandError> {
        let distance = is_keyword(option, "STOREDIST");
        let ([target, rest @ ..], true, true) =
            (rest, may_store, distance || is_keyword(option, "STORE"))
        else {
            return Err(CommandError::SYNTAX);
        };
        self.store = Some(target);
        self.stores_distance = distance;
        Ok(rest)
    }

    fn parse_shape(
        &mut self,
        arg: &[u8],
        rest: &'a [&'a [u8]],
        dialect: Dialect,
        set: Option<&SortedSet>,
    ) -> Result<&'a [&'a [u8]], CommandError> {
        let (has_center, shaped) = (self.has_center, self.shape.is_some());
        match (arg.to_ascii_uppercase().as_slice(), rest) {
            (b"FROMMEMBER", [member, rest @ ..]) if !has_center => {
                self.center_on(set, member)?;
                Ok(rest)
            }
            (b"FROMLONLAT", [longitude, latitude, rest @ ..]) if !has_center => {
                self.middle = Some(point(longitude, latitude)?);
                self.has_center = true;
                Ok(rest)
            }
            (b"BYRADIUS", [radius, unit, rest @ ..]) if !shaped => {
                self.circle(radius, unit)?;
                Ok(rest)
            }
            (b"BYBOX", [width, height, unit, rest @ ..]) if !shaped => {
                self.rectangle(width, height, unit)?;
                Ok(rest)
            }
            (b"BYPOLYGON", [count, rest @ ..]) if !shaped && !has_center => {
                self.polygon(count, rest)
            }
            (b"STOREDIST", _) if dialect == Dialect::SearchStore => {
                self.stores_distance = true;
                Ok(rest)
            }
            _ => Err(CommandError::SYNTAX),
        }
    }

    /// The checks that need all arguments to be parsed.
    fn check(&self, dialect: Dialect, name: &[u8]) -> Result<(), CommandError> {
        if self.store.is_some() && (self.with_distance || self.with_hash || self.with_point) {
            let what = match dialect {
                Dialect::Radius { .. } => "STORE option in GEORADIUS",
                _ => "GEOSEARCHSTORE",
            };
            return Err(CommandError::text(format!(
                "ERR {what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            )));
        }
        let name = String::from_utf8_lossy(name);
        if !self.has_center {
            return Err(CommandError::text(format!(
                "ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for {name}"
            )));
        }
        if self.shape.is_none() {
            return Err(CommandError::text(format!(
                "ERR exactly one of BYRADIUS and BYBOX can be specified for {name}"
            )));
        }
        if self.any && self.count == 0 {
            return Err(CommandError::new("ERR the ANY argument requires COUNT argument"));
        }
        Ok(())
    }

    /// The members inside the shape, ordered and limited as requested.
    fn find(
        &self,
        set: &SortedSet,
        reservation: &mut Reservation,
    ) -> Result<Vec<Found>, CommandError> {
        let (Some(middle), Some(shape)) = (self.middle, &self.shape) else { return Ok(Vec::new()) };
        let enough = if self.any { self.count } else { usize::MAX };
        let mut found = Vec::new();
        for (low, high) in shape.score_ranges(middle) {
            let (start, count) = Scores::from_up_to(low, high).part(set);
            for (member, score) in set.range(start, count) {
                if found.len() >= enough {
                    break;
                }
                let point = Point::from_score(score);
                if let Some(metres) = shape.distance_inside(middle, point) {
                    let distance = metres / self.unit;
                    // Sorting takes half of the vector again.
                    reservation.take(ELEMENT_BYTES + size_of::<Found>() + member.len())?;
                    found.push(Found { member: member.to_vec(), score, point, distance });
                }
            }
        }
        let unordered = self.count > 0 && !self.any;
        let order = self.order.or(unordered.then_some(Order::Nearest));
        let by_distance = |left: &Found, right: &Found| {
            left.distance.partial_cmp(&right.distance).unwrap_or(Ordering::Equal)
        };
        match order {
            Some(Order::Nearest) => found.sort_by(by_distance),
            Some(Order::Farthest) => found.sort_by(|left, right| by_distance(right, left)),
            None => {}
        }
        if self.count > 0 {
            found.truncate(self.count);
        }
        Ok(found)
    }
}

/// A member inside the shape.
#[derive(Debug)]
struct Found {
    member: Vec<u8>,
    score: f64,
    point: Point,
    distance: f64,
}

fn write_found(ctx: &mut Ctx<'_>, query: &Query<'_>, found: &[Found]) {
    let facts = [query.with_distance, query.with_hash, query.with_point];
    let facts = facts.into_iter().filter(|desired| *desired).count();
    ctx.reply.array(found.len());
    for one in found {
        if facts > 0 {
            ctx.reply.array(facts + 1);
        }
        ctx.reply.bulk(&one.member);
        if query.with_distance {
            write_distance(ctx.reply, one.distance);
        }
        if query.with_hash {
            ctx.reply.integer(one.score as i64);
        }
        if query.with_point {
            write_point(ctx.reply, one.point);
        }
    }
}

fn run(ctx: &mut Ctx<'_>, args: &[&[u8]], dialect: Dialect) -> CommandResult {
    let source = if dialect == Dialect::SearchStore { args[2] } else { args[1] };
    let mut reservation = ctx.reservation();
    let mut keys = ctx.keys();
    let set = keys.sorted_set(source)?;
    let mut query = Query::EMPTY;
    let options = match dialect {
        Dialect::Radius { by_member: false, .. } => {
            query.middle = Some(point(args[2], args[3])?);
            query.has_center = true;
            query.circle(args[4], args[5])?;
            6
        }
        Dialect::Radius { by_member: true, .. } => {
            if set.is_some() {
                query.center_on(set, args[2])?;
                query.circle(args[3], args[4])?;
            } else {
                // Without the key Redis does not look at these arguments.
                query.has_center = true;
                query.shape = Some(Shape::Circle(0.0));
            }
            5
        }
        Dialect::Search => 2,
        Dialect::SearchStore => {
            query.store = Some(args[1]);
            3
        }
    };
    query.parse_options(args.get(options..).unwrap_or_default(), dialect, set)?;
    query.check(dialect, args[0])?;
    let found = set.map_or(Ok(Vec::new()), |set| query.find(set, &mut reservation))?;
    let Some(target) = query.store else {
        write_found(ctx, &query, &found);
        return DONE;
    };
    let event = match dialect {
        Dialect::Radius { .. } => "georadiusstore",
        _ => "geosearchstore",
    };
    let (mut result, limits) = (SortedSet::new(), ctx.keys().limits());
    for one in found {
        let score = if query.stores_distance { one.distance } else { one.score };
        result.set(&one.member, score, &limits);
        reservation.build(result.heap_bytes())?;
    }
    store(ctx, (target, event), result, reservation)
}

/// `GEORADIUS key longitude latitude radius unit [options]`
pub(super) fn georadius(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    run(ctx, args, Dialect::Radius { by_member: false, may_store: true })
}

/// `GEORADIUS_RO`: the same without storing.
pub(super) fn georadius_ro(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    run(ctx, args, Dialect::Radius { by_member: false, may_store: false })
}

/// `GEORADIUSBYMEMBER key member radius unit [options]`
pub(super) fn georadiusbymember(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    run(ctx, args, Dialect::Radius { by_member: true, may_store: true })
}

/// `GEORADIUSBYMEMBER_RO`: the same without storing.
pub(super) fn georadiusbymember_ro(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    run(ctx, args, Dialect::Radius { by_member: true, may_store: false })
}

/// `GEOSEARCH key FROMMEMBER member|FROMLONLAT x y BYRADIUS r unit|BYBOX w h unit [options]`, or
/// `BYPOLYGON corners x y x y x y...` without a place
pub(super) fn geosearch(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    run(ctx, args, Dialect::Search)
}

/// `GEOSEARCHSTORE target source ... [STOREDIST]`
pub(super) fn geosearchstore(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    run(ctx, args, Dialect::SearchStore)
}
