//! Reads the records of RediSearch 2 and Redis 8 in a snapshot. Their indexes are in database 0.
//!
//! ```text
//!   record:  when  count  index*
//!   index:   name  flags  count  field*  rule  [stop words]  [synonyms]  timeout  count  alias*
//!   field:   name  [path]  type  options  position  (the parameters of its type)
//!   rule:    HASH|JSON  count  prefix*  [filter]  [3 field names]  score  language  index-all
//! ```
//!
//! Each value has a type, so a layout that is not the expected one soon fails to read.

use holdfast_store::rdb::ModuleAux;
use holdfast_types::Field;

use super::{Draft, Found, name_of};
use crate::catalog::Kind;

mod since {
    //! The encoding versions.
    pub(super) const RULES: u16 = 17;
    pub(super) const PATHS: u16 = 18;
    pub(super) const BLOB_SIZES: u16 = 20;
    pub(super) const MULTI_VALUES: u16 = 21;
    pub(super) const TIERS: u16 = 22;
    pub(super) const COORDINATES: u16 = 23;
    pub(super) const INDEX_ALL: u16 = 24;
    pub(super) const VAMANA: u16 = 25;
    /// From here on, numbers that tune the storage may follow a vector field or an index.
    pub(super) const TUNING: u16 = 27;
}

const HAS_STOP_LIST: u64 = 0x8;
const IS_WIDE: u64 = 0x80;
const HAS_SYNONYMS: u64 = 0x100;
const IS_TEMPORARY: u64 = 0x200;

/// The options of an index that clear a flag.
const SAVINGS: [(u64, &str); 4] =
    [(0x10, "NOFREQS"), (0x2, "NOFIELDS"), (0x1, "NOOFFSETS"), (0x40, "NOHL")];

const FIELD_OPTIONS: [(u64, &[&str]); 8] = [
    (0x2, &["NOSTEM"]),
    (0x8, &["PHONETIC", "dm:en"]),
    (0x40, &["WITHSUFFIXTRIE"]),
    (0x100, &["INDEXEMPTY"]),
    (0x200, &["INDEXMISSING"]),
    (0x1, &["SORTABLE"]),
    (0x21, &["UNF"]),
    (0x4, &["NOINDEX"]),
];

const LANGUAGES: &str = "english arabic basque catalan chinese danish dutch finnish french german \
    greek hindi hungarian italian indonesian irish lithuanian nepali norwegian portuguese romanian \
    russian spanish swedish tamil turkish armenian serbian yiddish";
const ELEMENTS: &str = "FLOAT32 FLOAT64 BFLOAT16 FLOAT16 INT8 UINT8";

const FLAT: u64 = 0;
const HNSW: u64 = 1;
const TIERED: u64 = 2;
const VAMANA: u64 = 3;

/// `None` unless the whole record is read.
pub(super) fn indexes(record: &ModuleAux<'_>, found: &mut Found) -> Option<()> {
    let mut input = Input::of(record).filter(|input| input.version >= since::RULES)?;
    for _ in 0..input.number()? {
        let name = input.text()?;
        found.reading = Some(name.to_vec());
        input.index(name, found)?;
    }
    found.reading = None;
    input.fields.is_empty().then_some(())
}

/// The dictionaries of FT.SPELLCHECK: each has a name, and terms with a score.
pub(super) fn dictionaries(record: &ModuleAux<'_>, found: &mut Found) -> Option<()> {
    let mut input = Input::of(record)?;
    for _ in 0..input.number()? {
        let name = input.text()?;
        found.reading = Some(name.to_vec());
        let terms = input.list(|input| Some((input.text()?.to_vec(), input.double()?).0))?;
        found.add(0, Kind::DICTIONARY, name, terms);
    }
    input.fields.is_empty().then_some(())
}

struct Input<'a> {
    fields: &'a [Field<'a>],
    version: u16,
}

impl<'a> Input<'a> {
    fn of(record: &'a ModuleAux<'a>) -> Option<Self> {
        Some(Self { fields: record.fields.get(1..)?, version: record.version })
    }

    fn number(&mut self) -> Option<u64> {
        let Field::Unsigned(number) = self.fields.split_off_first()? else { return None };
        Some(*number)
    }

    fn double(&mut self) -> Option<f64> {
        let Field::Double(number) = self.fields.split_off_first()? else { return None };
        Some(*number)
    }

    /// Most have a terminating zero.
    fn text(&mut self) -> Option<&'a [u8]> {
        let Field::Text(text) = self.fields.split_off_first()? else { return None };
        Some(text.strip_suffix(&[0]).unwrap_or(text))
    }

    /// Empty if it is absent.
    fn optional_text(&mut self) -> Option<&'a [u8]> {
        if self.number()? == 0 { Some(&[]) } else { self.text() }
    }

    /// `read` must consume a field.
    fn list<T>(&mut self, mut read: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.number()?).map(|_| read(self)).collect()
    }

    /// Passes a number that has no meaning here, if this version has it.
    fn skip_if(&mut self, is_present: bool) -> Option<()> {
        if is_present { self.number().map(drop) } else { Some(()) }
    }

    /// Whatever follows a field or an index begins with a text.
    fn skip_tuning(&mut self) {
        while self.version >= since::TUNING
            && let [Field::Unsigned(_) | Field::Double(_), rest @ ..] = self.fields
        {
            self.fields = rest;
        }
    }

    fn index(&mut self, name: &[u8], found: &mut Found) -> Option<()> {
        let (flags, mut fields) = (self.number()?, Draft::default());
        self.list(|input| input.field(&mut fields))?;
        let mut draft = self.rule()?;
        SAVINGS.iter().filter(|(flag, _)| flags & flag == 0).for_each(|(_, it)| draft.add(it));
        if flags & IS_WIDE != 0 {
            draft.add("MAXTEXTFIELDS");
        }
        if flags & HAS_STOP_LIST != 0 {
            draft.list("STOPWORDS", &self.list(Self::text)?);
        }
        let mut synonyms = Vec::new();
        if flags & HAS_SYNONYMS != 0 {
            self.list(|input| {
                let (term, groups) = (input.text()?, input.list(Self::text)?);
                // Each pair has a copy of the term, so a long one must not have many groups.
                (term.len().saturating_mul(groups.len()) <= 64 << 10).then_some(())?;
                synonyms.extend(groups.iter().flat_map(|group| [group.to_vec(), term.to_vec()]));
                Some(())
            })?;
        }
        let timeout_ms = self.number()?;
        if flags & IS_TEMPORARY != 0 {
            draft.pair("TEMPORARY", (timeout_ms / 1000).to_string());
        }
        let aliases = self.list(Self::text)?;
        (name.len().saturating_mul(aliases.len()) <= 1 << 20).then_some(())?;
        self.skip_tuning();
        draft.add("SCHEMA");
        draft.0.append(&mut fields.0);
        found.add(0, Kind::INDEX, name, draft.0);
        found.add(0, Kind::SYNONYMS, name, synonyms);
        aliases.iter().for_each(|alias| found.add(0, Kind::ALIAS, alias, vec![name.to_vec()]));
        Some(())
    }

    fn rule(&mut self) -> Option<Draft> {
        let mut draft = Draft::default();
        draft.pair("ON", self.text()?);
        draft.list("PREFIX", &self.list(Self::text)?);
        for option in ["FILTER", "LANGUAGE_FIELD", "SCORE_FIELD", "PAYLOAD_FIELD"] {
            if let value @ [_, ..] = self.optional_text()? {
                draft.pair(option, value);
            }
        }
        draft.pair("SCORE", self.double()?.to_string());
        draft.pair("LANGUAGE", name_of(LANGUAGES, self.number()?));
        self.skip_if(self.version >= since::INDEX_ALL)?;
        Some(draft)
    }

    fn field(&mut self, draft: &mut Draft) -> Option<()> {
        let name = self.text()?;
        let path = if self.version >= since::PATHS { self.optional_text()? } else { &[] };
        draft.field(if path.is_empty() { name } else { path }, name);
        let (kind, options, _position) = (self.number()?, self.number()?, self.number()?);
        match kind {
            1 => {
                let (_bit, weight) = (self.number()?, self.double()?);
                draft.add("TEXT");
                draft.pair("WEIGHT", weight.to_string());
            }
            2 => draft.add("NUMERIC"),
            4 => draft.add("GEO"),
            8 => {
                let flags = self.number()?;
                draft.add("TAG");
                draft.separator(self.text()?);
                if flags & 1 != 0 {
                    draft.add("CASESENSITIVE");
                }
            }
            16 => self.vector(draft)?,
            32 => {
                let system = if self.version >= since::COORDINATES { self.number()? } else { 0 };
                draft.pair("GEOSHAPE", name_of("FLAT SPHERICAL", system));
            }
            // A type without parameters, or the record cannot be read further.
            _ => draft.add("UNKNOWN"),
        }
        let given = FIELD_OPTIONS.iter().filter(|(bits, _)| options & bits == *bits);
        given.flat_map(|(_, arguments)| *arguments).for_each(|argument| draft.add(argument));
        Some(())
    }

    fn vector(&mut self, draft: &mut Draft) -> Option<()> {
        self.skip_if(self.version >= since::BLOB_SIZES)?;
        let (mut algorithm, mut threshold) = (self.number()?, 0);
        if algorithm == TIERED && self.version >= since::TIERS {
            (algorithm, threshold) = (self.number()?, self.number()?);
        }
        let (mut given, has_capacity) = (Draft::default(), self.version < since::VAMANA);
        given.pair("TYPE", name_of(ELEMENTS, self.number()?));
        given.number("DIM", self.number()?);
        given.pair("DISTANCE_METRIC", name_of("L2 IP COSINE", self.number()?));
        self.skip_if(self.version >= since::MULTI_VALUES)?;
        self.skip_if(has_capacity)?;
        let name = match algorithm {
            FLAT => self.skip_if(has_capacity).map(|()| "FLAT")?,
            HNSW => {
                for parameter in ["M", "EF_CONSTRUCTION", "EF_RUNTIME"] {
                    given.number(parameter, self.number()?);
                }
                if self.version >= since::VAMANA {
                    given.number("EPSILON", self.double()?);
                }
                "HNSW"
            }
            VAMANA => self.vamana(threshold, &mut given).map(|()| "SVS-VAMANA")?,
            _ => return None,
        };
        self.skip_tuning();
        draft.add("VECTOR");
        draft.list(name, &given.0);
        Some(())
    }

    fn vamana(&mut self, threshold: u64, given: &mut Draft) -> Option<()> {
        let compression = match self.number()? {
            0 => None,
            4 => Some("LVQ4"),
            0x404 => Some("LVQ4x4"),
            0x804 => Some("LVQ4x8"),
            0x1_0804 => Some("LeanVec4x8"),
            0x1_0808 => Some("LeanVec8x8"),
            _ => Some("LVQ8"),
        };
        if let Some(compression) = compression {
            given.pair("COMPRESSION", compression);
            given.number("TRAINING_THRESHOLD", threshold);
        }
        for name in ["GRAPH_MAX_DEGREE", "CONSTRUCTION_WINDOW_SIZE", "REDUCE", "SEARCH_WINDOW_SIZE"]
        {
            given.number(name, self.number()?);
        }
        given.number("EPSILON", self.double()?);
        Some(())
    }
}
