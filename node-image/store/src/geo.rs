//! 52-bit geohashes: coordinates as sortable numbers.
//!
//! ```text
//!   longitude  -180 ........ x ........ 180     26 bits  ─┐
//!                                                         ├─ interleaved: 52 bits, a score
//!   latitude  -85.05 ........ y ..... 85.05     26 bits  ─┘
//! ```
//!
//! The bits are interleaved, latitude in the lower position. All points that share a prefix lie in
//! one cell, and a cell is one range of numbers. A search picks a cell size such that the shape
//! fits into three cells in each direction. It scans the centre cell and its eight neighbours, and
//! then filters by distance. 52 bits fit a double, so a sorted set can hold them as scores.
//!
//! Distances are computed on a sphere, as in Redis.

/// Metres.
const EARTH_RADIUS: f64 = 6_372_797.560_856;

/// Half the length of the equator in the Mercator projection, in metres.
const MERCATOR_MAX: f64 = 20_037_726.37;

const LONGITUDE_MAX: f64 = 180.0;

/// The latitude limit of the Mercator projection.
const LATITUDE_MAX: f64 = 85.051_128_78;

/// Bits per coordinate.
const STEPS_MAX: u32 = 26;

/// A position, in degrees east and north.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Point {
    /// -180 to 180.
    pub longitude: f64,
    /// -85.05112878 to 85.05112878.
    pub latitude: f64,
}

/// A shape around a point.
#[derive(Clone, Debug, PartialEq)]
pub enum Shape {
    /// Everything up to a distance, in metres.
    Circle(f64),
    /// A box along the meridians: width and height in metres.
    Rectangle(f64, f64),
    /// A polygon with these vertices on the flat map, independent of the centre point.
    Polygon(Vec<Point>),
}

fn spread(number: u32) -> u64 {
    (0..32).fold(0, |bits, at| bits | u64::from(number >> at & 1) << (2 * at))
}

fn gather(bits: u64) -> u32 {
    (0..32).fold(0, |number, at| number | ((bits >> (2 * at) & 1) as u32) << at)
}

fn radians(degrees: f64) -> f64 {
    degrees * (std::f64::consts::PI / 180.0)
}

fn degrees(radians: f64) -> f64 {
    radians / (std::f64::consts::PI / 180.0)
}

/// The cell index of a coordinate when the range `-max` to `max` is divided into `2^steps` cells.
fn cell(coordinate: f64, max: f64, steps: u32) -> u32 {
    let share = (coordinate + max) / (2.0 * max);
    (share * (1_u64 << steps) as f64) as u32
}

/// The borders of a cell.
fn borders(cell: u32, max: f64, steps: u32) -> (f64, f64) {
    let cells = (1_u64 << steps) as f64;
    let border = |at: f64| -max + (at / cells) * (2.0 * max);
    (border(f64::from(cell)), border(f64::from(cell) + 1.0))
}

impl Point {
    /// Creates a point; `None` if a coordinate is out of range.
    pub fn new(longitude: f64, latitude: f64) -> Option<Self> {
        let on_map = longitude.abs() <= LONGITUDE_MAX && latitude.abs() <= LATITUDE_MAX;
        on_map.then_some(Self { longitude, latitude })
    }

    /// The centre of the cell that a score encodes.
    pub fn from_score(score: f64) -> Self {
        let bits = score as u64;
        let middle = |cell, max: f64| {
            let (low, high) = borders(cell, max, STEPS_MAX);
            f64::midpoint(low, high).clamp(-max, max)
        };
        Self {
            longitude: middle(gather(bits >> 1), LONGITUDE_MAX),
            latitude: middle(gather(bits), LATITUDE_MAX),
        }
    }

    fn bits(self, latitude_max: f64) -> u64 {
        let latitude = cell(self.latitude, latitude_max, STEPS_MAX);
        spread(latitude) | spread(cell(self.longitude, LONGITUDE_MAX, STEPS_MAX)) << 1
    }

    /// The score of a point.
    pub fn score(self) -> f64 {
        self.bits(LATITUDE_MAX) as f64
    }

    /// The point as a standard 11-character geohash, whose latitudes extend to the poles. No bits
    /// remain for the last character, so it is always `0`.
    pub fn geohash(self) -> [u8; 11] {
        const LETTERS: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let bits = self.bits(90.0);
        let mut text = [b'0'; 11];
        for (letter, shift) in text.iter_mut().zip((2..=47).rev().step_by(5)) {
            let at = (bits >> shift & 0x1f) as usize;
            *letter = LETTERS.get(at).copied().unwrap_or(b'0');
        }
        text
    }

    /// The centroid of points on the sphere: the direction of the sum of their unit vectors.
    pub fn between(points: &[Self]) -> Self {
        let (mut x, mut y, mut z) = (0.0_f64, 0.0_f64, 0.0_f64);
        for point in points {
            let (longitude, latitude) = (radians(point.longitude), radians(point.latitude));
            x += latitude.cos() * longitude.cos();
            y += latitude.cos() * longitude.sin();
            z += latitude.sin();
        }
        Self { longitude: degrees(y.atan2(x)), latitude: degrees(z.atan2((x * x + y * y).sqrt())) }
    }

    /// Metres to another point.
    pub fn distance(self, other: Self) -> f64 {
        let v = ((radians(other.longitude) - radians(self.longitude)) / 2.0).sin();
        if v == 0.0 {
            return self.distance_north(other);
        }
        let (from, to) = (radians(self.latitude), radians(other.latitude));
        let u = ((to - from) / 2.0).sin();
        let a = u * u + from.cos() * to.cos() * v * v;
        2.0 * EARTH_RADIUS * a.sqrt().asin()
    }

    fn distance_north(self, other: Self) -> f64 {
        EARTH_RADIUS * (radians(other.latitude) - radians(self.latitude)).abs()
    }
}

/// Point-in-polygon test: a ray going east from the point crosses an odd number of edges.
fn is_between(corners: &[Point], point: Point) -> bool {
    let mut is_inside = false;
    let mut from = corners.last();
    for to in corners {
        if let Some(from) = from.replace(to)
            && (from.latitude > point.latitude) != (to.latitude > point.latitude)
        {
            // The order of operations decides the side of a point on an edge, and is Valkey's.
            let (east, north) = (from.longitude - to.longitude, from.latitude - to.latitude);
            let border = to.longitude + east * (point.latitude - to.latitude) / north;
            is_inside ^= point.longitude < border;
        }
    }
    is_inside
}

/// The west, south, east and north bounds of a polygon.
fn frame(corners: &[Point]) -> [f64; 4] {
    let ends = |of: fn(&Point) -> f64| {
        let ends = (f64::MAX, f64::MIN);
        corners.iter().map(of).fold(ends, |(low, high), at| (low.min(at), high.max(at)))
    };
    let (west, east) = ends(|corner| corner.longitude);
    let (south, north) = ends(|corner| corner.latitude);
    [west, south, east, north]
}

fn corners_of([west, south, east, north]: [f64; 4]) -> [Point; 4] {
    [(west, south), (west, north), (east, south), (east, north)]
        .map(|(longitude, latitude)| Point { longitude, latitude })
}

/// Appends all scores that the disjoint ranges leave out.
fn add_gaps(ranges: &mut Vec<(f64, f64)>) {
    let mut sorted = ranges.clone();
    sorted.sort_by(|one, other| one.0.total_cmp(&other.0));
    let (mut from, end) = (0.0, (1_u64 << (2 * STEPS_MAX)) as f64);
    for (low, high) in sorted.into_iter().chain([(end, end)]) {
        if from < low.min(end) {
            ranges.push((from, low.min(end)));
        }
        from = high;
    }
}

/// The west, south, east and north bounds of the area within these distances of a point.
fn bounds(middle: Point, width: f64, height: f64) -> [f64; 4] {
    let north = degrees(height / EARTH_RADIUS);
    // A degree of longitude is shortest at the end that is nearer to a pole.
    let narrow = if middle.latitude < 0.0 { -north } else { north };
    let east = degrees(width / EARTH_RADIUS / radians(middle.latitude + narrow).cos());
    [
        middle.longitude - east,
        middle.latitude - north,
        middle.longitude + east,
        middle.latitude + north,
    ]
}

impl Shape {
    /// The distance of a point from the centre, in metres, if it is inside the shape.
    pub fn distance_inside(&self, middle: Point, point: Point) -> Option<f64> {
        match *self {
            Self::Polygon(ref corners) => {
                is_between(corners, point).then(|| middle.distance(point))
            }
            Self::Circle(radius) => {
                let distance = middle.distance(point);
                (distance <= radius).then_some(distance)
            }
            Self::Rectangle(width, height) => {
                if middle.distance_north(point) > height / 2.0 {
                    return None;
                }
                let beside = Point { longitude: middle.longitude, latitude: point.latitude };
                if point.distance(beside) > width / 2.0 {
                    return None;
                }
                Some(middle.distance(point))
            }
        }
    }

    /// The bounds of the shape, and how far it extends from the centre in metres.
    fn reach(&self, middle: Point) -> ([f64; 4], f64) {
        match *self {
            Self::Circle(radius) => (bounds(middle, radius, radius), radius),
            Self::Rectangle(width, height) => {
                let (east, north) = (width / 2.0, height / 2.0);
                (bounds(middle, east, north), east.hypot(north))
            }
            Self::Polygon(ref corners) => {
                let bounds = frame(corners);
                let distances = corners_of(bounds).map(|corner| middle.distance(corner));
                (bounds, distances.into_iter().fold(0.0, f64::max))
            }
        }
    }

    /// The half-open score ranges that cover the shape: the centre cell first, then the
    /// neighbouring cells that are needed.
    pub fn score_ranges(&self, middle: Point) -> Vec<(f64, f64)> {
        const AROUND: [(i32, i32); 9] =
            [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)];
        let (bounds, radius) = self.reach(middle);
        let mut steps = steps_for(radius, middle.latitude);
        let mut centre = Cell::of(middle, steps);
        if steps > 1 && !centre.neighbours_reach(bounds) {
            steps -= 1;
            centre = Cell::of(middle, steps);
        }
        let [west, south, east, north] = bounds;
        let [own_west, own_south, own_east, own_north] = centre.bounds();
        let needed = |dx: i32, dy: i32| {
            steps < 2
                || !((dy < 0 && own_south < south)
                    || (dy > 0 && own_north > north)
                    || (dx < 0 && own_west < west)
                    || (dx > 0 && own_east > east))
        };
        let mut ranges: Vec<(f64, f64)> = Vec::new();
        for (dx, dy) in AROUND {
            let range = centre.moved(dx, dy).score_range();
            // With very large cells, two neighbours can be the same cell.
            if needed(dx, dy) && !ranges.contains(&range) {
                ranges.push(range);
            }
        }
        // The centroid of a polygon that is wider than a hemisphere may lie opposite to it.
        let is_far = |corner| {
            let cell = Cell::of(corner, steps);
            cell.x.abs_diff(centre.x) > 1 || cell.y.abs_diff(centre.y) > 1
        };
        if matches!(self, Self::Polygon(_)) && corners_of(bounds).into_iter().any(is_far) {
            add_gaps(&mut ranges);
        }
        ranges
    }
}

/// The geohash precision at which a shape extends at most one cell beyond the centre cell.
fn steps_for(mut radius: f64, latitude: f64) -> u32 {
    if radius == 0.0 {
        return STEPS_MAX;
    }
    let mut steps: i32 = 1;
    while radius < MERCATOR_MAX && steps < 64 {
        radius *= 2.0;
        steps += 1;
    }
    steps -= 2;
    // Cells get narrower towards the poles.
    steps -= i32::from(latitude.abs() > 66.0) + i32::from(latitude.abs() > 80.0);
    steps.clamp(1, STEPS_MAX as i32) as u32
}

/// A geohash cell at a precision of `steps` bits per coordinate.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Cell {
    x: u32,
    y: u32,
    steps: u32,
}

impl Cell {
    fn of(point: Point, steps: u32) -> Self {
        Self {
            x: cell(point.longitude, LONGITUDE_MAX, steps),
            y: cell(point.latitude, LATITUDE_MAX, steps),
            steps,
        }
    }

    /// A neighbouring cell. Both axes wrap; for latitude that only adds candidates. A point on the
    /// very edge of the map lies in an extra cell beyond the last one, so an axis with no offset is
    /// not wrapped.
    fn moved(self, dx: i32, dy: i32) -> Self {
        let mask = (1 << self.steps) - 1;
        let shift = |at: u32, by: i32| match by {
            0 => at,
            by => at.wrapping_add_signed(by) & mask,
        };
        Self { x: shift(self.x, dx), y: shift(self.y, dy), steps: self.steps }
    }

    fn bounds(self) -> [f64; 4] {
        let (west, east) = borders(self.x, LONGITUDE_MAX, self.steps);
        let (south, north) = borders(self.y, LATITUDE_MAX, self.steps);
        [west, south, east, north]
    }

    fn neighbours_reach(self, [west, south, east, north]: [f64; 4]) -> bool {
        let [_, _, _, far_north] = self.moved(0, 1).bounds();
        let [_, far_south, ..] = self.moved(0, -1).bounds();
        let [_, _, far_east, _] = self.moved(1, 0).bounds();
        let [far_west, ..] = self.moved(-1, 0).bounds();
        far_north >= north && far_south <= south && far_east >= east && far_west <= west
    }

    fn score_range(self) -> (f64, f64) {
        let shift = 2 * (STEPS_MAX - self.steps);
        let bits = spread(self.y) | spread(self.x) << 1;
        ((bits << shift) as f64, ((bits + 1) << shift) as f64)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn point(longitude: f64, latitude: f64) -> Point {
        Point::new(longitude, latitude).unwrap()
    }

    #[test]
    fn scores_and_geohashes_are_those_of_redis() {
        let palermo = point(13.361_389, 38.115_556);
        let catania = point(15.087_269, 37.502_669);
        assert_eq!(palermo.score(), 3_479_099_956_230_698.0);
        assert_eq!(catania.score(), 3_479_447_370_796_909.0);
        let kept = Point::from_score(palermo.score());
        assert_eq!(format!("{:.17}", kept.longitude), "13.36138933897018433");
        assert_eq!(format!("{:.17}", kept.latitude), "38.11555639549629859");
        assert_eq!(&kept.geohash(), b"sqc8b49rny0");
        let metres = kept.distance(Point::from_score(catania.score()));
        assert_eq!(format!("{metres:.4}"), "166274.1516");
    }

    #[test]
    fn what_is_off_the_map_is_no_point() {
        for (longitude, latitude) in [(180.1, 0.0), (0.0, 85.06), (f64::NAN, 0.0), (0.0, -90.0)] {
            assert_eq!(Point::new(longitude, latitude), None);
        }
        assert!(Point::new(-180.0, -85.051_128_78).is_some());
        // Any score decodes to a valid position.
        for score in [-1.0, 1e300, f64::INFINITY, 0.5] {
            let point = Point::from_score(score);
            assert!(Point::new(point.longitude, point.latitude).is_some(), "{point:?}");
        }
    }

    #[test]
    fn what_lies_between_corners_is_inside_also_behind_a_bay() {
        let corners = [(0.0, 0.0), (10.0, 0.0), (10.0, 10.0), (5.0, 1.0), (0.0, 10.0)];
        let bay = Shape::Polygon(corners.map(|(east, north)| point(east, north)).to_vec());
        let middle = point(5.0, 5.0);
        for (east, north, is_inside) in [
            (1.0, 5.0, true),
            (9.0, 5.0, true),
            (5.0, 5.0, false),
            (5.0, 0.5, true),
            (11.0, 5.0, false),
        ] {
            let point = point(east, north);
            let found = bay.distance_inside(middle, point);
            assert_eq!(found, is_inside.then(|| middle.distance(point)), "{point:?}");
        }
    }

    #[test]
    fn a_polygon_wider_than_a_hemisphere_has_each_point_in_one_range() {
        for east in [100.0, 160.0, 179.0, 180.0] {
            let corners = corners_of([-east, -2.0, east, 2.0]);
            let ranges = Shape::Polygon(corners.to_vec()).score_ranges(Point::between(&corners));
            for score in (-99..99).map(|longitude| point(longitude.into(), 1.0).score()) {
                assert_eq!(
                    ranges.iter().filter(|(low, high)| (*low..*high).contains(&score)).count(),
                    1
                );
            }
        }
    }

    proptest! {
        #[test]
        fn whatever_is_between_corners_is_in_one_of_its_ranges(
            corners in proptest::collection::vec((-180.0..180.0_f64, -85.0..85.0_f64), 3..8),
            size in 0.0..1.0_f64, east in 0.0..1.0_f64, north in 0.0..1.0_f64,
        ) {
            // Around one corner, from a few metres to all of the map.
            let (first, size) = (corners[0], size.powi(20));
            let near = |(east, north): (f64, f64)| {
                point(first.0 + (east - first.0) * size, first.1 + (north - first.1) * size)
            };
            let corners: Vec<Point> = corners.iter().copied().map(near).collect();
            let between = |share: f64, of: fn(&Point) -> f64| {
                let ends = corners.iter().map(of);
                let (low, high) = (ends.clone().fold(200.0, f64::min), ends.fold(-200.0, f64::max));
                low + share * (high - low)
            };
            let other = point(between(east, |c| c.longitude), between(north, |c| c.latitude));
            let kept = Point::from_score(other.score());
            let shape = Shape::Polygon(corners.clone());
            if shape.distance_inside(kept, kept).is_some() {
                let found = shape.score_ranges(Point::between(&corners)).iter().any(|(low, high)| {
                    (*low..*high).contains(&kept.score())
                });
                prop_assert!(found, "{shape:?} {kept:?}");
            }
        }

        #[test]
        fn whatever_is_inside_a_shape_is_in_one_of_its_ranges(
            longitude in -170.0..170.0_f64, latitude in -80.0..80.0_f64,
            size in 0.0..6.0_f64, ratio in 0.1..10.0_f64, circle in any::<bool>(),
            east in -1.0..1.0_f64, north in -1.0..1.0_f64,
        ) {
            let size = 10_f64.powf(size);
            let shape = if circle {
                Shape::Circle(size)
            } else {
                Shape::Rectangle(size, size * ratio.min(2.0))
            };
            let middle = point(longitude, latitude);
            let reach = degrees(size / EARTH_RADIUS);
            let other = Point::new(
                longitude + east * reach / radians(latitude).cos(),
                latitude + north * reach,
            );
            prop_assume!(other.is_some());
            let kept = Point::from_score(other.unwrap().score());
            if shape.distance_inside(middle, kept).is_some() {
                let score = kept.score();
                let found = shape.score_ranges(middle).iter().any(|(low, high)| {
                    (*low..*high).contains(&score)
                });
                prop_assert!(found, "{shape:?} {middle:?} {kept:?}");
            }
        }
    }
}
