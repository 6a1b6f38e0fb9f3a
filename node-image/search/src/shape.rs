//! Points and polygons on a plane, for GEOSHAPE fields.
//!
//! A shape is a list of numbers, so that a document stores it like its other values: `x` and `y` of
//! each vertex, and a pair of NaN after each ring. The rings after the first are holes. A point is
//! a ring whose two vertices are equal.

use crate::text;

/// A comparison takes time in proportion to the product of the shapes' vertices.
const VERTICES_MAX: usize = 1024;

type Point = [f64; 2];

/// How the shape of a document must relate to that of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Relation {
    Within,
    Contains,
    Intersects,
    Disjoint,
}

impl Relation {
    pub(crate) fn parse(name: &[u8]) -> Option<Self> {
        match name.to_ascii_uppercase().as_slice() {
            b"WITHIN" => Some(Self::Within),
            b"CONTAINS" => Some(Self::Contains),
            b"INTERSECTS" => Some(Self::Intersects),
            b"DISJOINT" => Some(Self::Disjoint),
            _ => None,
        }
    }

    pub(crate) fn holds(self, own: &[f64], other: &[f64]) -> bool {
        let (own, other) = (own.as_chunks().0, other.as_chunks().0);
        match self {
            Self::Within => is_within(own, other),
            Self::Contains => is_within(other, own),
            Self::Intersects => intersects(own, other),
            Self::Disjoint => !intersects(own, other),
        }
    }
}

/// Reads a POINT or a POLYGON in well-known text.
pub(crate) fn parse(text: &[u8]) -> Result<Vec<f64>, String> {
    let shape = str::from_utf8(text).ok().and_then(|text| {
        let (kind, body) = text.trim_end().strip_suffix(')')?.split_once('(')?;
        if kind.trim().eq_ignore_ascii_case("POINT") {
            return vertex(body).map(|point| vec![point, point, [f64::NAN; 2]]);
        }
        let rings = body.trim_end().strip_suffix(')')?.split(')');
        let mut shape = Vec::new();
        for ring in rings {
            let ring = if shape.is_empty() { ring } else { ring.trim_start().strip_prefix(',')? };
            let ring = ring.trim_start().strip_prefix('(')?.split(',').take(VERTICES_MAX + 1);
            let ring: Vec<_> = ring.map(vertex).collect::<Option<_>>()?;
            if ring.len() < 4 || ring.first() != ring.last() {
                return None;
            }
            shape.extend(ring);
            (shape.len() <= VERTICES_MAX).then(|| shape.push([f64::NAN; 2]))?;
        }
        kind.trim().eq_ignore_ascii_case("POLYGON").then_some(shape)
    });
    shape.map(Vec::into_flattened).ok_or_else(|| {
        format!(
            "Invalid WKT: expected a POINT, or a POLYGON with closed rings and at most \
             {VERTICES_MAX} vertices"
        )
    })
}

fn vertex(text: &str) -> Option<Point> {
    let (x, y) = text.trim().split_once(char::is_whitespace)?;
    let [x, y] = [x, y].map(|it| text::number(it.trim().as_bytes()).filter(|it| it.is_finite()));
    Some([x?, y?])
}

fn edges(shape: &[Point]) -> impl Iterator<Item = (Point, Point)> {
    let pairs = shape.iter().copied().zip(shape.iter().copied().skip(1));
    pairs.filter(|([a, _], [b, _])| !a.is_nan() && !b.is_nan())
}

/// Positive if the point is to the left of the line.
fn side(([ax, ay], [bx, by]): (Point, Point), [x, y]: Point) -> f64 {
    (bx - ax) * (y - ay) - (by - ay) * (x - ax)
}

/// Whether the point is inside, or `None` if it is on the boundary.
fn is_inside(point @ [x, y]: Point, shape: &[Point]) -> Option<bool> {
    edges(shape).try_fold(false, |is_inside, edge @ ([ax, ay], [bx, by])| {
        let side = side(edge, point);
        let is_on = side == 0.0 && (x - ax) * (x - bx) <= 0.0 && (y - ay) * (y - by) <= 0.0;
        (!is_on).then_some(is_inside ^ ((ay > y) != (by > y) && (side > 0.0) == (by > ay)))
    })
}

/// Whether two edges cross at a point that is the end of neither.
fn crosses(left: &[Point], right: &[Point]) -> bool {
    let separates = |edge, (a, b)| side(edge, a) * side(edge, b) < 0.0;
    edges(left).any(|a| edges(right).any(|b| separates(a, b) && separates(b, a)))
}

/// The vertices, and the middle of each edge, which may leave a shape between two of its vertices.
fn samples(shape: &[Point]) -> impl Iterator<Item = Point> {
    edges(shape).flat_map(|([ax, ay], [bx, by])| [[ax, ay], [ax.midpoint(bx), ay.midpoint(by)]])
}

fn intersects(left: &[Point], right: &[Point]) -> bool {
    let touches = |a, b| edges(a).any(|(point, _)| is_inside(point, b) != Some(false));
    touches(left, right) || touches(right, left) || crosses(left, right)
}

fn is_within(inner: &[Point], outer: &[Point]) -> bool {
    // A point on the boundary of a polygon is not within it.
    if let [point, _, _] = inner {
        return is_inside(*point, outer).unwrap_or(outer.len() == inner.len());
    }
    samples(inner).all(|point| is_inside(point, outer) != Some(false))
        && samples(outer).all(|point| is_inside(point, inner) != Some(true))
        && !crosses(inner, outer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shapes_relate_to_a_square_with_a_hole() {
        let square = "POLYGON((0 0, 0 9, 9 9, 9 0, 0 0), (4 4, 4 5, 5 5, 5 4, 4 4))";
        let cases = [
            ("POINT(1 1)", [true, false, true]),
            ("point (0 3)", [false, false, true]),
            ("POINT(4.5 4.5)", [false, false, false]),
            ("POLYGON((0 0, 0 2, 2 0, 0 0))", [true, false, true]),
            ("POLYGON((3 3, 3 6, 6 6, 6 3, 3 3))", [false, false, true]),
            ("POLYGON((-1 1, -1 2, 30 2, 30 1, -1 1))", [false, false, true]),
            ("POLYGON((-1 -1, -1 30, 30 -1, -1 -1))", [false, true, true]),
            ("POLYGON((10 0, 10 2, 12 0, 10 0))", [false, false, false]),
            (square, [true, true, true]),
        ];
        let square = parse(square.as_bytes()).unwrap();
        for (text, expected) in cases {
            let shape = parse(text.as_bytes()).unwrap();
            let relations = [Relation::Within, Relation::Contains, Relation::Intersects];
            assert_eq!(relations.map(|it| it.holds(&shape, &square)), expected, "{text}");
        }
        for text in ["POINT(1)", "POLYGON((0 0, 0 2, 2 0, 1 1))", "LINE((0 0, 0 2, 2 0, 0 0))"] {
            assert!(parse(text.as_bytes()).is_err(), "{text}");
        }
    }
}
