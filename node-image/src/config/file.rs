//! Reads and rewrites the redis.conf format, and parses the command line.
//!
//! A line is a directive and its arguments, with optional quotes; `#` starts a comment. `include`
//! inserts another file. Command-line options (`--name value ...`) are read last and take
//! precedence.
//!
//! Comments may use any encoding and are preserved. Directive values must be UTF-8, but ACL rules
//! may contain any bytes.

use std::io::{ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};

use holdfast_directives::IF_KNOWN;
use holdfast_wire::resp::request::{push_quoted, split_words};

use super::notices::Resolved;
use super::renamed::Lookup;
use super::table::{self, Name};
use super::{Config, Directive, TABLE, as_text};
use crate::base::durable;

/// How deep files may include each other.
const INCLUDES_MAX: usize = 16;

/// A configuration that cannot be used. Shown as the lines that Redis shows.
#[derive(Debug, thiserror::Error)]
#[error(
    "\n*** FATAL CONFIG FILE ERROR (Redis {}) ***\n{source_name}, at line {line}\n>>> '{text}'\n{why}",
    crate::REDIS_VERSION
)]
pub struct ConfigError {
    source_name: String,
    line: usize,
    text: String,
    why: String,
}

/// A configuration whose file could not be rewritten or read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FileError {
    /// It was started without a file.
    #[error("The server is running without a config file")]
    NoFile,
    /// The file cannot be read, so a rewrite would lose its comments and other lines.
    #[error("failed to read {path}, so it was not rewritten: {source}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// The file cannot be written.
    #[error("failed to write {path}: {source}")]
    Write {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
}

/// Why one line is refused.
#[derive(Debug, thiserror::Error)]
enum LineError {
    #[error("Unbalanced quotes in configuration line")]
    Quotes,
    #[error("wrong number of arguments")]
    Arity,
    #[error("Bad directive or wrong number of arguments")]
    BadDirective,
    #[error("Duplicate user found. A user can only be defined once in config files")]
    DuplicateUser,
    #[error("include files are nested too deeply")]
    IncludeDepth,
    #[error(transparent)]
    Included(#[from] ConfigError),
    #[error(transparent)]
    Pattern(#[from] glob::PatternError),
    #[error(transparent)]
    Directory(#[from] glob::GlobError),
    /// The directive's parser refuses the value.
    #[error("{0}")]
    Value(String),
}

struct Reader<'a> {
    commands: Lookup<'a>,
    config: Config,
    /// `save` lines of one file add up, but the first one replaces the default.
    save_seen: bool,
}

/// Reads the command line (without the program's name): an optional file, or `-` for standard
/// input, then `--name value`.
pub(crate) fn read(args: &[String], commands: Lookup<'_>) -> Result<Config, ConfigError> {
    let mut reader = Reader { commands, config: Config::default(), save_seen: false };
    let mut rest = args;
    if let Some((first, others)) = args.split_first()
        && !first.starts_with("--")
    {
        rest = others;
        if first == "-" {
            let mut bytes = Vec::new();
            let source_name = "Reading standard input";
            std::io::stdin().read_to_end(&mut bytes).map_err(|error| ConfigError {
                source_name: source_name.to_owned(),
                line: 0,
                text: String::new(),
                why: error.to_string(),
            })?;
            reader.lines(source_name, &bytes, 0)?;
        } else {
            let path = std::path::absolute(first).unwrap_or_else(|_| PathBuf::from(first));
            reader.file(&path, 0)?;
            reader.config.path = Some(path);
        }
    }
    for (at, text) in lines_of(rest).iter().enumerate() {
        reader.text(text.as_bytes(), 0).map_err(|why| ConfigError {
            source_name: "Reading the command line".to_owned(),
            line: at + 1,
            text: text.clone(),
            why: why.to_string(),
        })?;
    }
    refuse_what_is_not_done(&reader.config)?;
    reader.secrets()?;
    Ok(reader.config)
}

/// Converts command-line arguments to configuration lines. `--name` starts a line, but the argument
/// after it is always its value, even with `--`. `"--name value"` is a whole line.
fn lines_of(args: &[String]) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    let mut value_may_follow = false;
    for (at, arg) in args.iter().enumerate() {
        match arg.strip_prefix("--").filter(|_| !value_may_follow) {
            Some(line) => {
                let has_value = split_words(line.as_bytes()).is_some_and(|args| args.len() > 1);
                let another = args.get(at + 1).is_none_or(|next| next.starts_with("--"));
                // `--save` alone means no save points.
                let empty = another && line.eq_ignore_ascii_case("save");
                lines.push(if empty { format!("{line} \"\"") } else { line.to_owned() });
                value_may_follow = !has_value && !empty;
            }
            None => {
                let arg = quoted(arg);
                match lines.last_mut() {
                    Some(line) => *line = format!("{line} {arg}"),
                    None => lines.push(arg),
                }
                value_may_follow = false;
            }
        }
    }
    lines
}

impl Reader<'_> {
    fn file(&mut self, path: &Path, depth: usize) -> Result<(), ConfigError> {
        let source_name = format!("Reading the configuration file {}", path.display());
        match std::fs::read(path) {
            Ok(bytes) => self.lines(&source_name, &bytes, depth),
            Err(error) => Err(ConfigError {
                source_name,
                line: 0,
                text: String::new(),
                why: format!("Fatal error, can't open config file: {error}"),
            }),
        }
    }

    fn lines(&mut self, source_name: &str, bytes: &[u8], depth: usize) -> Result<(), ConfigError> {
        let error = |line: usize, text: &[u8], why: String| ConfigError {
            source_name: source_name.to_owned(),
            line,
            text: String::from_utf8_lossy(text).into_owned(),
            why,
        };
        let whole = bytes.trim_ascii();
        if whole.starts_with(b"#") && whole.contains(&b'\r') && !whole.contains(&b'\n') {
            // It would be one comment, and the node would start without its settings.
            return Err(error(1, b"#", "its lines end in CR; convert them to LF".to_owned()));
        }
        for (at, text) in bytes.split(|byte| *byte == b'\n').enumerate() {
            let trimmed = known_optional(text).unwrap_or(text).trim_ascii();
            if trimmed.is_empty() || trimmed.starts_with(b"#") {
                continue;
            }
            self.text(trimmed, depth).map_err(|why| error(at + 1, trimmed, why.to_string()))?;
        }
        Ok(())
    }

    fn text(&mut self, text: &[u8], depth: usize) -> Result<(), LineError> {
        let Some(args) = split_words(text) else {
            return Err(LineError::Quotes);
        };
        let Some((name, values)) = args.split_first() else { return Ok(()) };
        if name.eq_ignore_ascii_case(b"user") {
            return self.user(values);
        }
        let name = String::from_utf8_lossy(name);
        let values: Vec<&str> = values
            .iter()
            .map(|value| as_text(value))
            .collect::<Result<_, _>>()
            .map_err(|why| LineError::Value(format!("{name}: {why}")))?;
        self.line(&name, &values, depth)
    }

    fn line(&mut self, name: &str, values: &[&str], depth: usize) -> Result<(), LineError> {
        if name.eq_ignore_ascii_case("include") {
            let [path] = values else { return Err(LineError::Arity) };
            if depth >= INCLUDES_MAX {
                return Err(LineError::IncludeDepth);
            }
            return self.include(path, depth + 1);
        }
        if name.eq_ignore_ascii_case("rename-command") {
            return self.config.renamed.rename(values, self.commands).map_err(LineError::Value);
        }
        let directive = match self.config.notices.resolve(name, &values.join(" ")) {
            Resolved::Known(directive, None) => directive,
            Resolved::Known(directive, Some(value)) => {
                return self.config.set(directive, &[&value]).map_err(LineError::Value);
            }
            Resolved::Foreign(verdict) if !values.is_empty() => {
                return verdict.map_err(LineError::Value);
            }
            _ => return Err(LineError::BadDirective),
        };
        if directive.id == Name::Save && !std::mem::replace(&mut self.save_seen, true) {
            self.config.set(directive, &[""]).map_err(LineError::Value)?;
        }
        self.config.named.push(directive.id);
        self.config.set(directive, values).map_err(LineError::Value)
    }

    /// Reads an included path. With wildcards it may match many files or none.
    fn include(&mut self, path: &str, depth: usize) -> Result<(), LineError> {
        if !path.contains(['*', '?', '[']) {
            return Ok(self.file(Path::new(path), depth)?);
        }
        // Mounted volumes contain internal directories whose names begin with a dot.
        let options =
            glob::MatchOptions { require_literal_leading_dot: true, ..glob::MatchOptions::new() };
        for found in glob::glob_with(path, options)? {
            self.file(&found?, depth)?;
        }
        Ok(())
    }

    fn user(&mut self, args: &[Vec<u8>]) -> Result<(), LineError> {
        let Some(name) = args.first() else { return Err(LineError::Arity) };
        if self.config.users.iter().any(|user| user.first().is_some_and(|known| known == name)) {
            return Err(LineError::DuplicateUser);
        }
        self.config.users.push(args.to_vec());
        Ok(())
    }

    /// Reads passwords from mounted files, which keeps them out of the environment and arguments.
    fn secrets(&mut self) -> Result<(), ConfigError> {
        let pairs =
            [(Name::RequirepassFile, Name::Requirepass), (Name::MasterauthFile, Name::Masterauth)];
        for (from, to) in pairs {
            let path = self.config.text(from).to_owned();
            if path.is_empty() {
                continue;
            }
            let error = |why: String| ConfigError {
                source_name: "Reading a secret".into(),
                line: 0,
                text: path.clone(),
                why,
            };
            let secret = read_secret(Path::new(&path)).map_err(|e| error(e.to_string()))?;
            let Some(directive) = TABLE.get(to as usize) else { continue };
            self.config.set(directive, &[&secret]).map_err(error)?;
        }
        if pairs.iter().all(|(file, _)| !self.config.text(*file).is_empty()) {
            // A read error is reported when the control port is opened.
            let control = read_secret(Path::new(self.config.text(Name::ControlPasswordFile))).ok();
            self.config.peer_secret = control.filter(|password| !password.is_empty());
        }
        Ok(())
    }
}

/// Rejects settings that the node would not honour. Only the final value counts, so the command
/// line can override a setting in an existing Redis configuration file.
fn refuse_what_is_not_done(config: &Config) -> Result<(), ConfigError> {
    if !config.yes(Name::SyslogEnabled) {
        return Ok(());
    }
    let why =
        "not supported: the node logs to standard output or to `logfile`; remove the directive";
    Err(ConfigError {
        source_name: "Reading the whole configuration".to_owned(),
        line: 0,
        text: "syslog-enabled yes".to_owned(),
        why: why.to_owned(),
    })
}

/// The directive of an [`IF_KNOWN`] line, if this node knows it.
fn known_optional(line: &[u8]) -> Option<&[u8]> {
    let rest = line.strip_prefix(IF_KNOWN.as_bytes())?;
    let name = rest.split(u8::is_ascii_whitespace).next()?;
    table::find(as_text(name).ok()?).map(|_| rest)
}

/// Reads a password file. One trailing line break is not part of the password.
pub fn read_secret(path: &Path) -> std::io::Result<String> {
    Ok(without_line_break(&std::fs::read_to_string(path)?).to_owned())
}

/// A text without one trailing LF, CRLF or CR.
pub(crate) fn without_line_break(text: &str) -> &str {
    let text = text.strip_suffix('\n').unwrap_or(text);
    text.strip_suffix('\r').unwrap_or(text)
}

/// CONFIG REWRITE: keeps the file's comments and order, updates the lines of changed directives,
/// and adds missing ones that differ from the default. The file's `user` lines are replaced by
/// `users`.
pub(crate) fn rewrite(
    config: &Config,
    users: &[Vec<u8>],
    force_all: bool,
) -> Result<(), FileError> {
    let path = config.path.as_ref().ok_or(FileError::NoFile)?;
    let old = match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        old => old.map_err(|source| FileError::Read { path: path.clone(), source })?,
    };
    let text = rewritten(config, users, &old, force_all);
    durable::replace(path, &text).map_err(|source| FileError::Write { path: path.clone(), source })
}

const ADDED: &str = "# Generated by CONFIG REWRITE";

fn rewritten(config: &Config, users: &[Vec<u8>], old: &[u8], force_all: bool) -> Vec<u8> {
    let mut text = Vec::new();
    let mut done: Vec<Name> = Vec::new();
    let mut announced = false;
    for line in old.split_inclusive(|byte| *byte == b'\n') {
        let mut args = known_optional(line)
            .unwrap_or(line)
            .split(u8::is_ascii_whitespace)
            .filter(|arg| !arg.is_empty());
        let arg = args.next().unwrap_or_default();
        if arg.eq_ignore_ascii_case(b"user") {
            continue;
        }
        match std::str::from_utf8(arg).ok().and_then(table::find) {
            Some(directive) => {
                if !done.contains(&directive.id) {
                    done.push(directive.id);
                    write_directive(&mut text, config, directive);
                }
            }
            None => {
                announced |= line.trim_ascii_end() == ADDED.as_bytes();
                text.extend_from_slice(line);
                if !line.ends_with(b"\n") {
                    text.push(b'\n');
                }
            }
        }
    }
    for directive in TABLE {
        let wanted = force_all || !config.is_default(directive);
        // A password that came from a mounted file stays there.
        let from_file = match directive.id {
            Name::Requirepass => !config.text(Name::RequirepassFile).is_empty(),
            Name::Masterauth => !config.text(Name::MasterauthFile).is_empty(),
            _ => false,
        };
        if wanted && !from_file && !done.contains(&directive.id) {
            if !announced {
                let _ = writeln!(text, "{ADDED}");
                announced = true;
            }
            write_directive(&mut text, config, directive);
        }
    }
    for user in users {
        if !announced {
            let _ = writeln!(text, "{ADDED}");
            announced = true;
        }
        text.extend_from_slice(user);
        text.push(b'\n');
    }
    text
}

fn write_directive(text: &mut Vec<u8>, config: &Config, directive: &Directive) {
    let shown = config.shown(directive);
    let name = directive.name;
    match directive.id {
        Name::Save if shown.is_empty() => text.extend_from_slice(b"save \"\"\n"),
        Name::Save => {
            for (seconds, changes) in config.save_points() {
                let _ = writeln!(text, "save {seconds} {changes}");
            }
        }
        Name::ClientOutputBufferLimit => {
            let args: Vec<&str> = shown.split_whitespace().collect();
            for group in args.chunks(4) {
                let _ = writeln!(text, "{name} {}", group.join(" "));
            }
        }
        // `replicaof` without arguments is not a valid line.
        Name::Replicaof if shown.is_empty() => {}
        Name::Bind
        | Name::OomScoreAdjValues
        | Name::LatencyTrackingInfoPercentiles
        | Name::Replicaof
            if !shown.is_empty() =>
        {
            let _ = writeln!(text, "{name} {shown}");
        }
        _ => {
            let _ = writeln!(text, "{name} {}", quoted_when_needed(&shown));
        }
    }
}

fn quoted_when_needed(value: &str) -> String {
    let plain = |b: u8| b.is_ascii_graphic() && !matches!(b, b'"' | b'\'' | b'\\' | b'#');
    if !value.is_empty() && value.bytes().all(plain) {
        return value.to_owned();
    }
    quoted(value)
}

fn quoted(value: &str) -> String {
    let mut quoted = String::new();
    push_quoted(&mut quoted, value.as_bytes());
    quoted
}
