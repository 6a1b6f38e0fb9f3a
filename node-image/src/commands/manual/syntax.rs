//! Parses the one-line notation for command arguments into the tree that COMMAND DOCS returns.
//!
//! ```text
//!   key value [condition:<NX | XX>@2.6.12] [GET@6.2.0] [EX seconds:integer] [LIMIT limit:(a b)]
//! ```
//!
//! - `name:type` is an argument. The type may be omitted for strings, and for arguments named `key`
//!   or `pattern`, which have the type of that name.
//! - An upper-case word is a token, and belongs to the following argument. If a token, a bracket or
//!   nothing follows, it is an argument itself, named in lower case or explicitly: `change:CH`.
//! - `name:<a | b>` is a choice, and `name:(a b)` is a sequence.
//! - `[a]` is optional. `a...` may repeat, and `a+...` repeats together with its token.
//! - `@6.2.0` is the version that added an argument, and `!2.8.12` the one that deprecated it.
//! - Keys map to the key specifications in order; `#0` selects one explicitly.

use std::borrow::Cow;

/// The type of an argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Any bytes.
    String,
    /// A whole number.
    Integer,
    /// A number with a fraction.
    Double,
    /// The name of a key.
    Key,
    /// A glob.
    Pattern,
    /// Seconds or milliseconds since 1970.
    UnixTime,
    /// Its token and nothing else.
    Token,
    /// One of its parts.
    OneOf,
    /// All of its parts.
    Block,
}

impl Kind {
    const VALUES: [Kind; 6] =
        [Kind::String, Kind::Integer, Kind::Double, Kind::Key, Kind::Pattern, Kind::UnixTime];

    /// As COMMAND DOCS names it.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Kind::String => "string",
            Kind::Integer => "integer",
            Kind::Double => "double",
            Kind::Key => "key",
            Kind::Pattern => "pattern",
            Kind::UnixTime => "unix-time",
            Kind::Token => "pure-token",
            Kind::OneOf => "oneof",
            Kind::Block => "block",
        }
    }

    fn of(name: &str) -> Option<Kind> {
        Kind::VALUES.into_iter().find(|kind| kind.name() == name)
    }
}

/// One argument with its parts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Argument {
    /// What it is called.
    pub name: Cow<'static, str>,
    /// Its type.
    pub kind: Kind,
    /// The keyword before it, or the keyword itself for a pure token.
    pub token: Option<&'static str>,
    /// The key specification that covers it.
    pub key_spec: Option<usize>,
    /// The version that added it, if different from the command's.
    pub since: Option<&'static str>,
    /// The version that deprecated it.
    pub deprecated_since: Option<&'static str>,
    /// May be left out.
    pub optional: bool,
    /// May be repeated.
    pub multiple: bool,
    /// Is repeated together with its token.
    pub multiple_token: bool,
    /// Its parts.
    pub parts: Vec<Argument>,
}

/// Parses a line of arguments. The error names the problem and the unparsed rest of the line.
pub(crate) fn parse(line: &'static str) -> Result<Vec<Argument>, String> {
    let mut reader = Reader { rest: line, keys: 0 };
    let arguments = reader.sequence().map_err(|error| error.to_string())?;
    match reader.rest {
        "" => Ok(arguments),
        rest => Err(format!("nothing opens what closes at `{rest}`")),
    }
}

/// What is missing from a syntax line. The last field is the rest of the line.
#[derive(Debug, thiserror::Error)]
enum SyntaxError {
    #[error("`{0}` before `{1}`")]
    Delimiter(&'static str, &'static str),
    #[error("an argument is missing before `{0}`")]
    Argument(&'static str),
    #[error("no number before `{0}`")]
    Number(&'static str),
}

struct Reader {
    rest: &'static str,
    keys: usize,
}

fn is_token(token: &str) -> bool {
    !token.is_empty() && !token.contains(|c: char| c.is_ascii_lowercase())
}

impl Reader {
    fn skip_spaces(&mut self) {
        self.rest = self.rest.trim_start();
    }

    fn take(&mut self, wanted: &str) -> bool {
        let rest = self.rest.strip_prefix(wanted);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn demand(&mut self, wanted: &'static str) -> Result<(), SyntaxError> {
        self.skip_spaces();
        if self.take(wanted) { Ok(()) } else { Err(SyntaxError::Delimiter(wanted, self.rest)) }
    }

    /// The next word, which ends at whitespace or a syntax character.
    fn peek_token(&self) -> &'static str {
        let ends = |c: char| c.is_whitespace() || "[]<>()|@!#".contains(c);
        let end = self.rest.find(ends).unwrap_or(self.rest.len());
        let token = self.rest.get(..end).unwrap_or_default();
        let token = token.strip_suffix("...").unwrap_or(token);
        token.strip_suffix('+').unwrap_or(token)
    }

    fn token(&mut self) -> &'static str {
        let token = self.peek_token();
        self.take(token);
        token
    }

    fn sequence(&mut self) -> Result<Vec<Argument>, SyntaxError> {
        let mut arguments = Vec::new();
        loop {
            self.skip_spaces();
            if self.rest.is_empty() || self.rest.starts_with([']', '>', ')', '|']) {
                return Ok(arguments);
            }
            arguments.push(self.argument()?);
        }
    }

    fn argument(&mut self) -> Result<Argument, SyntaxError> {
        let optional = self.take("[");
        let mut argument = self.required()?;
        if optional {
            self.demand("]")?;
            argument.optional = true;
        }
        Ok(argument)
    }

    fn required(&mut self) -> Result<Argument, SyntaxError> {
        let token = self.token();
        if is_token(token) && !token.contains(':') {
            self.skip_spaces_before_value();
            let next = self.peek_token();
            let own_name = next.split_once(':').is_some_and(|(_, core)| is_token(core));
            if next.is_empty() || is_token(next) || own_name {
                return self.suffixes(blank(Cow::Owned(token.to_lowercase()), Kind::Token, token));
            }
            let mut argument = self.required()?;
            argument.token = Some(token);
            return Ok(argument);
        }
        if token.is_empty() {
            return Err(SyntaxError::Argument(self.rest));
        }
        let (name, core) = token.rsplit_once(':').unwrap_or((token, ""));
        let argument = if core == "\"\"" {
            blank(name.into(), Kind::Token, "")
        } else if is_token(core) {
            blank(name.into(), Kind::Token, core)
        } else if let Some(kind) = Kind::of(core) {
            value(name, kind)
        } else if self.take("<") {
            Argument { parts: self.choices()?, ..value(name, Kind::OneOf) }
        } else if self.take("(") {
            let parts = self.sequence()?;
            self.demand(")")?;
            Argument { parts, ..value(name, Kind::Block) }
        } else {
            let kind = match token {
                "key" => Kind::Key,
                "pattern" => Kind::Pattern,
                _ => Kind::String,
            };
            value(token, kind)
        };
        self.suffixes(argument)
    }

    /// Skips spaces, but only if a value follows that a token could belong to.
    fn skip_spaces_before_value(&mut self) {
        let rest = self.rest.trim_start();
        if rest.len() < self.rest.len() && !rest.starts_with(['[', ']', '<', '>', '(', ')', '|']) {
            self.rest = rest;
        }
    }

    fn choices(&mut self) -> Result<Vec<Argument>, SyntaxError> {
        let mut parts = Vec::new();
        loop {
            self.skip_spaces();
            parts.push(self.argument()?);
            self.skip_spaces();
            if self.take(">") {
                return Ok(parts);
            }
            self.demand("|")?;
        }
    }

    fn suffixes(&mut self, mut argument: Argument) -> Result<Argument, SyntaxError> {
        if argument.kind == Kind::Key {
            argument.key_spec = Some(self.keys);
            self.keys += 1;
        }
        loop {
            if self.take("@") {
                argument.since = Some(self.version());
            } else if self.take("!") {
                argument.deprecated_since = Some(self.version());
            } else if self.take("#") {
                let index = self.token();
                let wrong = || SyntaxError::Number(self.rest);
                argument.key_spec = Some(index.parse().map_err(|_| wrong())?);
            } else if self.take("+...") {
                argument.multiple = true;
                argument.multiple_token = true;
            } else if self.take("...") {
                argument.multiple = true;
            } else {
                return Ok(argument);
            }
        }
    }

    fn version(&mut self) -> &'static str {
        let version = self.token();
        version.trim_end_matches('.')
    }
}

fn value(name: &'static str, kind: Kind) -> Argument {
    Argument { token: None, ..blank(name.into(), kind, "") }
}

fn blank(name: Cow<'static, str>, kind: Kind, token: &'static str) -> Argument {
    Argument {
        name,
        kind,
        token: Some(token),
        key_spec: None,
        since: None,
        deprecated_since: None,
        optional: false,
        multiple: false,
        multiple_token: false,
        parts: Vec::new(),
    }
}

/// The arguments as a person reads them: `key value [NX | XX] [EX seconds]`.
#[cfg(test)]
pub(crate) fn shown(arguments: &[Argument]) -> String {
    arguments.iter().map(shown_one).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
fn shown_one(argument: &Argument) -> String {
    let parts = || argument.parts.iter().map(shown_one).collect::<Vec<_>>();
    let token = argument.token.map(|token| if token.is_empty() { "\"\"" } else { token });
    let core = match argument.kind {
        Kind::Token => String::new(),
        Kind::OneOf if argument.optional && token.is_none() => parts().join(" | "),
        Kind::OneOf => format!("<{}>", parts().join(" | ")),
        Kind::Block => parts().join(" "),
        _ => argument.name.to_string(),
    };
    let once = match (token, core.is_empty()) {
        (None, _) => core.clone(),
        (Some(token), true) => token.to_owned(),
        (Some(token), false) => format!("{token} {core}"),
    };
    let again = if argument.multiple_token { &once } else { &core };
    let whole = match argument.multiple {
        true if argument.kind == Kind::OneOf => format!("{once} ..."),
        true => format!("{once} [{again} ...]"),
        false => once.clone(),
    };
    if argument.optional { format!("[{whole}]") } else { whole }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(line: &'static str) -> Argument {
        let mut arguments = parse(line).unwrap();
        assert_eq!(arguments.len(), 1, "{arguments:?}");
        arguments.remove(0)
    }

    #[test]
    fn a_value_has_its_type_from_its_name_or_behind_the_colon() {
        assert_eq!(one("key").kind, Kind::Key);
        assert_eq!(one("pattern").kind, Kind::Pattern);
        assert_eq!(one("member").kind, Kind::String);
        assert_eq!(
            (one("at:unix-time").name, one("at:unix-time").kind),
            ("at".into(), Kind::UnixTime)
        );
        assert_eq!(one("ip:port").name, "ip:port");
    }

    #[test]
    fn a_token_belongs_to_the_argument_behind_it_or_stands_alone() {
        let count = one("[COUNT count:integer@7.0.0]");
        assert_eq!((count.token, &*count.name, count.optional), (Some("COUNT"), "count", true));
        assert_eq!(count.since, Some("7.0.0"));
        let both = parse("NO ONE").unwrap();
        assert_eq!(both.iter().map(|a| &*a.name).collect::<Vec<_>>(), ["no", "one"]);
        let change = one("change:CH");
        assert_eq!((change.token, &*change.name, change.kind), (Some("CH"), "change", Kind::Token));
        assert_eq!(one("nothing:\"\"").token, Some(""));
        let before_a_bracket = parse("FULL [COUNT count:integer]").unwrap();
        assert_eq!(before_a_bracket.len(), 2);
    }

    #[test]
    fn parts_stand_in_the_tree_below_their_argument() {
        let limit = one("[LIMIT limit:(offset:integer count:integer)]");
        assert_eq!((limit.kind, limit.parts.len(), limit.token), (Kind::Block, 2, Some("LIMIT")));
        let how = one("how:<MIN | MAX | at:(key id...)>...");
        assert_eq!((how.kind, how.parts.len(), how.multiple), (Kind::OneOf, 3, true));
        assert!(how.parts[2].parts[1].multiple);
    }

    #[test]
    fn keys_are_counted_and_may_name_their_specification() {
        let keys = parse("source:key destination:key [by:pattern#1]").unwrap();
        let specs: Vec<_> = keys.iter().map(|a| a.key_spec).collect();
        assert_eq!(specs, [Some(0), Some(1), Some(1)]);
        assert_eq!(parse("key1:key key2:key#0").unwrap()[1].key_spec, Some(0));
    }

    #[test]
    fn what_does_not_close_or_open_is_an_error() {
        for line in ["[key", "a:<b | c", "a:(b", "key]", "a:<b c>", "a:<>", "[ ]", "key#x"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn people_read_it_as_in_the_manuals_of_redis() {
        let line = "key value... [condition:<NX | XX>] [EX seconds:integer] GET path+...";
        assert_eq!(
            shown(&parse(line).unwrap()),
            "key value [value ...] [NX | XX] [EX seconds] GET path [GET path ...]"
        );
        let line = "[WEIGHTS weight:integer...] <aggregate";
        assert!(parse(line).is_err());
    }
}
