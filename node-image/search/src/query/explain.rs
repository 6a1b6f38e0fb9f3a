//! Prints a query as FT.EXPLAIN does.

use std::ops::Bound;

use super::{Clause, Node, Proximity, Query, Reach, STEM_MARK, Scope, VectorClause};
use crate::schema::{FieldKind, Schema};
use crate::text::Pattern;

pub(super) fn explain(query: &Query, schema: &Schema) -> String {
    let mut printer = Printer { query, schema, out: String::new() };
    let knn = query.vectors.last().filter(|_| query.knn().is_some());
    match knn.map(|clause| printer.vector(clause)) {
        Some(knn) if query.root.clause == Clause::All => printer.line(0, &format!("VECTOR {knn}")),
        Some(knn) => {
            printer.line(0, "VECTOR {");
            printer.node(&query.root, 1);
            printer.line(0, &format!("}} => {knn}"));
        }
        None => printer.node(&query.root, 0),
    }
    printer.out
}

struct Printer<'a> {
    query: &'a Query,
    schema: &'a Schema,
    out: String,
}

impl Printer<'_> {
    fn line(&mut self, depth: usize, text: &str) {
        self.out.push_str(&format!("{}{text}\n", "  ".repeat(depth)));
    }

    fn node(&mut self, node: &Node, depth: usize) {
        let (head, attributes) = (self.head(&node.clause), attributes(node));
        let has_scope = !node.children().is_empty()
            || matches!(node.clause, Clause::Term { .. } | Clause::Pattern(_));
        let head = if has_scope { self.scope(node.scope) + &head } else { head };
        if let Clause::Tags { tags, patterns, .. } = &node.clause {
            self.line(depth, &head);
            tags.iter().for_each(|tag| self.line(depth + 1, &term(tag)));
            patterns.iter().for_each(|it| self.line(depth + 1, &pattern(it)));
        } else if node.children().is_empty() {
            let attributes = attributes.replace("{ ", "{").replace(" }", "}");
            return self.line(depth, &(head + &attributes));
        } else {
            self.line(depth, &head);
            node.children().iter().for_each(|child| self.node(child, depth + 1));
        }
        self.line(depth, &format!("}}{attributes}"));
    }

    fn head(&self, clause: &Clause) -> String {
        match clause {
            Clause::Nothing => "<empty>".into(),
            Clause::All => "<WILDCARD>".into(),
            Clause::Term { text, is_expanded: true, .. } => term(text) + "(expanded)",
            Clause::Term { text, .. } => term(text),
            Clause::Pattern(it) => pattern(it),
            Clause::And(_, Proximity::PHRASE) => "EXACT {".into(),
            Clause::And(..) => "INTERSECT {".into(),
            Clause::Or(_) => "UNION {".into(),
            Clause::Not(_) => "NOT{".into(),
            Clause::Optional(_) => "OPTIONAL{".into(),
            Clause::Tags { field, .. } => format!("TAG:@{} {{", self.name(*field)),
            Clause::Range(field, (min, max)) => {
                let [(min, above), (max, below)] = [min, max].map(|bound| match bound {
                    Bound::Included(number) => (*number, "<="),
                    Bound::Excluded(number) => (*number, "<"),
                    Bound::Unbounded => (f64::NAN, "?"),
                });
                format!("NUMERIC {{{min:.6} {above} @{} {below} {max:.6}}}", self.name(*field))
            }
            Clause::Circle { field, centre, radius, unit: (unit, _) } => {
                let (name, x, y) = (self.name(*field), centre.longitude, centre.latitude);
                format!("GEO {name}:{{{x:.6},{y:.6} --> {radius:.6} {unit}}}")
            }
            Clause::Shape(field, relation, _) => {
                format!("GEOSHAPE{{@{} {relation:?}}}", self.name(*field))
            }
            Clause::Missing(field) => format!("ISMISSING{{{}}}", self.name(*field)),
            Clause::Near(position) => {
                let clause = self.query.vectors.get(*position);
                format!("VECTOR {}", clause.map_or_default(|it| self.vector(it)))
            }
        }
    }

    fn name(&self, field: usize) -> &str {
        self.schema.fields.get(field).map_or("", |field| &field.name)
    }

    fn scope(&self, scope: Scope) -> String {
        if scope == Scope::MAX {
            return String::new();
        }
        let names = self.schema.fields.iter().filter_map(|field| match field.kind {
            FieldKind::Text { bit, .. } if scope & bit != 0 => Some(&*field.name),
            _ => None,
        });
        let names = names.collect::<Vec<_>>().join("|");
        // A long list on each of many lines would take far more memory than the query.
        let names = if names.len() > 256 { "..." } else { &names };
        format!("@{}:", if names.is_empty() { "NULL" } else { names })
    }

    fn vector(&self, clause: &VectorClause) -> String {
        let mut text = match clause.reach {
            Reach::Nearest(k) => format!("{{K={k} nearest vectors to"),
            Reach::Radius(radius) => {
                format!("{{Vectors that are within {radius} distance radius from")
            }
        };
        let (parameter, field) = (&clause.parameter, self.name(clause.field));
        text.push_str(&format!(" `${parameter}` in vector index associated with field @{field}"));
        text.extend(clause.options.iter().map(|(name, value)| format!(", {name} = {value}")));
        text.extend(clause.name.iter().map(|name| format!(", yields distance as `{name}`")));
        text + "}"
    }
}

fn term(text: &[u8]) -> String {
    match text {
        [] => "\"\"".into(),
        [STEM_MARK, stem @ ..] => format!("+{}", String::from_utf8_lossy(stem)),
        text => String::from_utf8_lossy(text).into(),
    }
}

fn pattern(pattern: &Pattern) -> String {
    match pattern {
        Pattern::Prefix(text) => format!("PREFIX{{{}*}}", term(text)),
        Pattern::Suffix(text) => format!("SUFFIX{{*{}}}", term(text)),
        Pattern::Infix(text) => format!("INFIX{{*{}*}}", term(text)),
        Pattern::Wildcard(text) => format!("WILDCARD{{{}}}", term(text)),
        Pattern::Fuzzy(text, _) => format!("FUZZY{{{text}}}"),
    }
}

fn attributes(node: &Node) -> String {
    let mut text = String::new();
    if node.weight != 1.0 {
        text = format!(" $weight: {};", node.weight);
    }
    if let Clause::And(_, proximity) = node.clause
        && ![Proximity::PHRASE, Proximity::default()].contains(&proximity)
    {
        text.extend(proximity.slop.map(|slop| format!(" $slop: {slop};")));
        text.push_str(&format!(" $inorder: {};", proximity.is_in_order));
    }
    if text.is_empty() { text } else { format!(" => {{{text} }}") }
}
