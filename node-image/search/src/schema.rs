//! What an index covers and how: the arguments of FT.CREATE after the name.

#[cfg(test)]
pub(crate) mod tests;
mod valkey;
mod vector;

use holdfast_types::{Error, json_path};

use crate::expression::Expression;
use crate::rows::Name;
use crate::text::{self, Language};
pub(crate) use valkey::{from_valkey, is_default_punctuation};
pub(crate) use vector::{Algorithm, VectorOptions};

const FIELDS_MAX: usize = 1024;

/// A query selects text fields by the bits of a `u128`.
const TEXT_FIELDS_MAX: usize = 128;

/// How many text fields FT.ALTER allows without MAXTEXTFIELDS.
const NARROW_TEXT_FIELDS_MAX: usize = 32;

/// The most prefixes, and the most stop words.
const LIST_MAX: usize = 1024;

/// The definition of an index.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Schema {
    pub(crate) is_json: bool,
    /// At least one. The empty prefix covers all keys.
    pub(crate) prefixes: Vec<Vec<u8>>,
    /// The text of FILTER, and its meaning.
    pub(crate) filter: Option<(Vec<u8>, Expression)>,
    pub(crate) language: Language,
    pub(crate) language_field: Option<Name>,
    pub(crate) score: f64,
    pub(crate) score_field: Option<Name>,
    pub(crate) payload_field: Option<Name>,
    /// Those given of NOFREQS, NOFIELDS, NOOFFSETS, NOHL and MAXTEXTFIELDS. The first three save
    /// memory in Redis at the cost of some queries, which work here regardless.
    pub(crate) flags: Vec<&'static str>,
    /// Folded and sorted. `None` means the default list.
    pub(crate) stop_words: Option<Vec<String>>,
    pub(crate) skips_initial_scan: bool,
    pub(crate) fields: Vec<Field>,
}

/// An attribute of the documents.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Field {
    /// What queries call it.
    pub(crate) name: Name,
    /// The field of a hash, or a JSON path.
    pub(crate) identifier: Name,
    pub(crate) kind: FieldKind,
    pub(crate) is_sortable: bool,
    /// UNF: it sorts by its bytes, and not by its folded text.
    pub(crate) is_unnormalized: bool,
    /// False with NOINDEX.
    pub(crate) is_indexed: bool,
    pub(crate) indexes_empty: bool,
    pub(crate) indexes_missing: bool,
    /// Only for FT.INFO. Suffix and infix queries work without it.
    pub(crate) has_suffix_trie: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum FieldKind {
    Text {
        weight: f64,
        is_stemmed: bool,
        /// One bit, which no other text field has.
        bit: u128,
    },
    Tag {
        separator: Option<u8>,
        is_case_sensitive: bool,
    },
    Numeric,
    Geo,
    /// Points and polygons on a plane.
    Shape,
    Vector(VectorOptions),
}

impl FieldKind {
    /// As in FT.CREATE.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Text { .. } => "TEXT",
            Self::Tag { .. } => "TAG",
            Self::Numeric => "NUMERIC",
            Self::Geo => "GEO",
            Self::Shape => "GEOSHAPE",
            Self::Vector(_) => "VECTOR",
        }
    }
}

impl Schema {
    pub(crate) fn parse(args: &[impl AsRef<[u8]>]) -> Result<Self, Error> {
        let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
        let mut args = Args(&args);
        let mut schema = Self { score: 1.0, ..Self::default() };
        while !args.eat("SCHEMA") {
            schema.read_option(&mut args)?;
        }
        if schema.prefixes.is_empty() {
            schema.prefixes.push(Vec::new());
        }
        schema.read_fields(args)?;
        Ok(schema)
    }

    /// The arguments of FT.CREATE for an index to which FT.ALTER adds these fields.
    pub(crate) fn altered(
        args: &[impl AsRef<[u8]>],
        added: &[impl AsRef<[u8]>],
    ) -> Result<Vec<Vec<u8>>, Error> {
        let mut schema = Self::parse(args)?;
        let is_wide =
            schema.flags.contains(&"MAXTEXTFIELDS") || schema.texts() > NARROW_TEXT_FIELDS_MAX;
        let added: Vec<&[u8]> = added.iter().map(AsRef::as_ref).collect();
        schema.read_fields(Args(&added))?;
        if !is_wide && schema.texts() > NARROW_TEXT_FIELDS_MAX {
            return Err(Error::new(
                "Cannot add more fields. Declare index with wide fields to allow adding unlimited \
                 fields: more than 32 TEXT fields need MAXTEXTFIELDS",
            ));
        }
        let all: Vec<_> = args.iter().map(AsRef::as_ref).chain(added).map(Vec::from).collect();
        // A first field with the name of an option would be read as an option of the former last.
        if Self::parse(&all).ok() != Some(schema) {
            return Err(Error::new("The first added field has the name of a field option"));
        }
        Ok(all)
    }

    /// The position of the field that queries call `name`.
    pub(crate) fn position(&self, name: impl AsRef<[u8]>) -> Option<usize> {
        self.fields.iter().position(|field| field.name.as_bytes() == name.as_ref())
    }

    pub(crate) fn field(&self, name: impl AsRef<[u8]>) -> Option<&Field> {
        self.fields.get(self.position(name)?)
    }

    /// Whether a folded term is left out of documents and queries.
    pub(crate) fn is_stopped(&self, term: &str) -> bool {
        match &self.stop_words {
            Some(terms) => terms.binary_search_by(|it| it.as_str().cmp(term)).is_ok(),
            None => text::is_stopped_by_default(term),
        }
    }

    fn texts(&self) -> usize {
        self.fields.iter().filter(|field| matches!(field.kind, FieldKind::Text { .. })).count()
    }

    fn read_option(&mut self, args: &mut Args<'_>) -> Result<(), Error> {
        const FLAGS: [&str; 5] = ["NOFREQS", "NOFIELDS", "NOOFFSETS", "NOHL", "MAXTEXTFIELDS"];
        let given = args.next().ok_or(Error::new("No schema found"))?;
        let option = shown(given).to_ascii_uppercase();
        match option.as_str() {
            "ON" => {
                let kind = args.value("ON")?;
                self.is_json = kind.eq_ignore_ascii_case(b"JSON");
                if !self.is_json && !kind.eq_ignore_ascii_case(b"HASH") {
                    return Err(Error::text(format!("Invalid rule type: {}", shown(kind))));
                }
            }
            "PREFIX" => self.prefixes = args.list("PREFIX")?.iter().map(|it| it.to_vec()).collect(),
            "FILTER" => {
                let filter = args.value("FILTER")?;
                self.filter = Some((filter.to_vec(), Expression::parse(filter)?));
            }
            "LANGUAGE" => self.language = Language::parse(args.value("LANGUAGE")?)?,
            "SCORE" => {
                let score = text::number(args.value("SCORE")?);
                let score = score.filter(|score| (0.0..=1.0).contains(score));
                self.score = score.ok_or(Error::new("Invalid score: it must be from 0 to 1"))?;
            }
            "LANGUAGE_FIELD" => self.language_field = Some(name(args.value(&option)?)?),
            "SCORE_FIELD" => self.score_field = Some(name(args.value(&option)?)?),
            "PAYLOAD_FIELD" => self.payload_field = Some(name(args.value(&option)?)?),
            "STOPWORDS" => {
                let terms = args.list("STOPWORDS")?.iter().map(|term| text::fold(term));
                self.stop_words.insert(terms.collect()).sort();
            }
            "SKIPINITIALSCAN" => self.skips_initial_scan = true,
            // Redis' default, and a hint that it accepts without effect.
            "ASYNC" => {}
            "INDEXALL" if args.eat("DISABLE") || args.eat("ENABLE") => {}
            "TEMPORARY" => {
                return Err(Error::new(
                    "TEMPORARY is not supported: drop the index with FT.DROPINDEX instead",
                ));
            }
            other => match FLAGS.into_iter().find(|flag| *flag == other) {
                Some(flag) if self.flags.contains(&flag) => {}
                Some(flag) => self.flags.push(flag),
                None => return Err(Error::text(format!("Unknown argument `{}`", shown(given)))),
            },
        }
        Ok(())
    }

    fn read_fields(&mut self, mut args: Args<'_>) -> Result<(), Error> {
        if args.0.is_empty() {
            return Err(Error::new("Fields arguments are missing"));
        }
        while let Some(identifier) = args.next() {
            if self.fields.len() == FIELDS_MAX {
                return Err(Error::text(format!("Schema is limited to {FIELDS_MAX} fields")));
            }
            let field = self.read_field(name(identifier)?, &mut args)?;
            if self.field(&*field.name).is_some() {
                return Err(Error::text(format!("Duplicate field in schema - {}", field.name)));
            }
            if self.is_json {
                json_path::check(field.identifier.as_bytes()).map_err(|error| {
                    Error::text(format!("Invalid JSONPath in field `{}`: {}", field.name, error.0))
                })?;
            }
            self.fields.push(field);
        }
        Ok(())
    }

    fn read_field(&self, identifier: Name, args: &mut Args<'_>) -> Result<Field, Error> {
        let name = if args.eat("AS") {
            name(args.next().ok_or(Error::new("AS requires an argument"))?)?
        } else {
            identifier.clone()
        };
        let kind = args.next();
        let kind =
            kind.ok_or_else(|| Error::text(format!("Field `{name}` does not have a type")))?;
        let kind = match kind.to_ascii_uppercase().as_slice() {
            b"TEXT" if self.texts() == TEXT_FIELDS_MAX => {
                let limit = format!("Schema is limited to {TEXT_FIELDS_MAX} TEXT fields");
                return Err(Error::text(limit));
            }
            b"TEXT" => FieldKind::Text { weight: 1.0, is_stemmed: true, bit: 1 << self.texts() },
            b"TAG" => {
                let separator = (!self.is_json).then_some(b',');
                FieldKind::Tag { separator, is_case_sensitive: false }
            }
            b"NUMERIC" => FieldKind::Numeric,
            b"GEO" => FieldKind::Geo,
            b"GEOSHAPE" if args.eat("FLAT") => FieldKind::Shape,
            b"GEOSHAPE" => {
                return Err(Error::text(format!(
                    "GEOSHAPE SPHERICAL, the default, is not supported in field `{name}`: use \
                     GEOSHAPE FLAT"
                )));
            }
            b"VECTOR" => FieldKind::Vector(VectorOptions::parse(args)?),
            _ => return Err(Error::text(format!("Invalid field type for field `{name}`"))),
        };
        let mut field = Field {
            name,
            identifier,
            kind,
            is_sortable: false,
            is_unnormalized: false,
            is_indexed: true,
            indexes_empty: false,
            indexes_missing: false,
            has_suffix_trie: false,
        };
        while field.read_option(args)? {}
        field.is_unnormalized |= field.is_sortable
            && matches!(
                field.kind,
                FieldKind::Numeric | FieldKind::Tag { is_case_sensitive: true, .. }
            );
        if !field.is_indexed && field.indexes_missing {
            let name = field.name;
            return Err(Error::text(format!(
                "Field `{name}` cannot be defined with both `NOINDEX` and `INDEXMISSING`"
            )));
        }
        Ok(field)
    }
}

impl Field {
    /// Returns false if the next argument is no option of this field.
    fn read_option(&mut self, args: &mut Args<'_>) -> Result<bool, Error> {
        let has_terms = matches!(self.kind, FieldKind::Text { .. } | FieldKind::Tag { .. });
        let is_vector = matches!(self.kind, FieldKind::Vector(_));
        match &mut self.kind {
            FieldKind::Text { is_stemmed, .. } if args.eat("NOSTEM") => *is_stemmed = false,
            FieldKind::Text { weight, .. } if args.eat("WEIGHT") => {
                let given = text::number(args.value("weight")?);
                let given = given.filter(|weight| weight.is_finite() && *weight >= 0.0);
                *weight = given.ok_or_else(|| bad_argument("weight", NOT_CONVERTED))?;
            }
            FieldKind::Text { .. } if args.eat("PHONETIC") => {
                let name = &self.name;
                return Err(Error::text(format!(
                    "PHONETIC is not supported in field `{name}`: use fuzzy terms such as %term%"
                )));
            }
            FieldKind::Tag { is_case_sensitive, .. } if args.eat("CASESENSITIVE") => {
                *is_case_sensitive = true;
            }
            FieldKind::Tag { separator, .. } if args.eat("SEPARATOR") => {
                let given = args.value("SEPARATOR")?;
                let &[byte] = given else {
                    let given = shown(given);
                    return Err(Error::text(format!(
                        "Tag separator must be a single character. Got `{given}`"
                    )));
                };
                *separator = Some(byte);
            }
            _ if has_terms && args.eat("WITHSUFFIXTRIE") => self.has_suffix_trie = true,
            _ if has_terms && args.eat("INDEXEMPTY") => self.indexes_empty = true,
            _ if args.eat("INDEXMISSING") => self.indexes_missing = true,
            _ if !is_vector && args.eat("SORTABLE") => self.is_sortable = true,
            _ if self.is_sortable && args.eat("UNF") => self.is_unnormalized = true,
            _ if !is_vector && args.eat("NOINDEX") => self.is_indexed = false,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

const NOT_CONVERTED: &str = "Could not convert argument to expected type";
const NOT_PROVIDED: &str = "Expected an argument, but none provided";

/// The arguments that are left.
struct Args<'a>(&'a [&'a [u8]]);

impl<'a> Args<'a> {
    fn next(&mut self) -> Option<&'a [u8]> {
        self.0.split_off_first().copied()
    }

    fn eat(&mut self, keyword: &str) -> bool {
        self.0.first().is_some_and(|arg| arg.eq_ignore_ascii_case(keyword.as_bytes()))
            && self.next().is_some()
    }

    fn value(&mut self, option: &str) -> Result<&'a [u8], Error> {
        self.next().ok_or_else(|| bad_argument(option, NOT_PROVIDED))
    }

    /// A count, and that many arguments.
    fn list(&mut self, option: &str) -> Result<&'a [&'a [u8]], Error> {
        let count = text::count(self.value(option)?);
        let count = count.ok_or_else(|| bad_argument(option, NOT_CONVERTED))?;
        if count > LIST_MAX {
            return Err(bad_argument(option, &format!("the limit is {LIST_MAX} values")));
        }
        self.0.split_off(..count).ok_or_else(|| bad_argument(option, NOT_PROVIDED))
    }
}

fn bad_argument(option: &str, reason: &str) -> Error {
    Error::text(format!("Bad arguments for {option}: {reason}"))
}

fn name(arg: &[u8]) -> Result<Name, Error> {
    let invalid = |_| Error::text(format!("The field name `{}` is not UTF-8", shown(arg)));
    str::from_utf8(arg).map(Name::from).map_err(invalid)
}

/// The start of a client's text, for an error message.
pub(crate) fn shown(text: &[u8]) -> String {
    String::from_utf8_lossy(text.get(..128).unwrap_or(text)).replace(['\r', '\n'], " ")
}
