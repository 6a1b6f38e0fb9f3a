//! The types of directive values: parsing, validation and display.
//!
//! Error texts match Redis 7.0, because test suites and tools look for them.

use holdfast_cluster::host_and_port;

use super::Value;

pub(crate) const I64: i64 = i64::MAX;
pub(crate) const I32: i64 = i32::MAX as i64;
pub(crate) const PORT: Kind = Kind::Number { min: 0, max: 65535 };
pub(crate) const SIZE: Kind = Kind::Bytes { min: 0, max: I64 };
pub(crate) const ANY: Kind = Kind::Number { min: 0, max: I32 };

/// The number of CPUs that an affinity mask holds.
pub const CPUS_MAX: usize = 1024;

/// How a directive's arguments are parsed.
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    /// `yes` or `no`.
    YesNo,
    /// A number within bounds.
    Number {
        /// The minimum.
        min: i64,
        /// The maximum.
        max: i64,
    },
    /// A number of bytes with an optional unit (`64mb`), within bounds.
    Bytes {
        /// The minimum.
        min: i64,
        /// The maximum.
        max: i64,
    },
    /// Like [`Kind::Bytes`], or a percentage of something (`5%`), kept as a negative
    /// number.
    BytesOrPercent,
    /// An octal number, a file mode.
    Octal,
    /// One of these words. A word's aliases follow it, separated by `|`.
    Word(&'static [&'static str]),
    /// Any text. Several arguments are joined by spaces.
    Text,
    /// Text whose form is checked and made canonical; the second argument is the value so far.
    Checked(fn(&[&str], &str) -> Result<String, String>),
}

impl Kind {
    /// The value that the table's default means. A default that cannot be read is a defect of the
    /// table, which a test finds.
    pub fn default_value(&self, default: &str) -> Value {
        let args: Vec<&str> = match self {
            Kind::Text => vec![default],
            _ => default.split_whitespace().collect(),
        };
        let none = Value::Text(String::new());
        self.parse(&args, &none).unwrap_or(Value::Text(default.to_owned()))
    }

    /// Parses a directive's arguments.
    pub fn parse(&self, args: &[&str], before: &Value) -> Result<Value, String> {
        if let Kind::Checked(check) = self {
            let before = if let Value::Text(text) = before { text } else { "" };
            return check(args, before).map(Value::Text);
        }
        if let Kind::Text = self {
            return Ok(Value::Text(args.join(" ")));
        }
        let [arg] = args else { return Err("wrong number of arguments".into()) };
        match *self {
            Kind::YesNo => match arg.to_ascii_lowercase().as_str() {
                "yes" => Ok(Value::Number(1)),
                "no" => Ok(Value::Number(0)),
                _ => Err("argument must be 'yes' or 'no'".into()),
            },
            Kind::Number { min, max } => {
                let number = integer(arg)
                    .ok_or_else(|| "argument couldn't be parsed into an integer".to_owned())?;
                within(number, min, max).map(Value::Number)
            }
            Kind::Bytes { min, max } => within(bytes(arg)?, min, max).map(Value::Number),
            Kind::BytesOrPercent => match arg.strip_suffix('%') {
                Some(number) => match number.parse::<i64>() {
                    Ok(number @ 0..=100) => Ok(Value::Number(-number)),
                    Ok(101..) => Err("percentage argument must be less or equal to 100".into()),
                    _ => Err("argument must be a memory or percent value".into()),
                },
                None => match bytes(arg) {
                    Ok(number) => Ok(Value::Number(number)),
                    Err(_) => Err("argument must be a memory or percent value".into()),
                },
            },
            Kind::Octal => match i64::from_str_radix(arg, 8) {
                Ok(mode @ 0..=0o777) => Ok(Value::Number(mode)),
                _ => Err("argument couldn't be parsed as an octal number".into()),
            },
            Kind::Word(choices) => {
                let lower = arg.to_ascii_lowercase();
                let chosen = choices.iter().find(|choice| choice.split('|').any(|w| w == lower));
                match chosen.and_then(|choice| choice.split('|').next()) {
                    Some(chosen) => Ok(Value::Text(chosen.to_owned())),
                    None => Err(must_be_one_of(choices)),
                }
            }
            Kind::Text | Kind::Checked(_) => Ok(Value::Text(args.join(" "))),
        }
    }

    /// A value as CONFIG GET shows it.
    pub fn show(&self, value: &Value) -> String {
        match (self, value) {
            (Kind::YesNo, Value::Number(number)) => {
                if *number != 0 {
                    "yes".into()
                } else {
                    "no".into()
                }
            }
            (Kind::Octal, Value::Number(number)) => format!("{number:o}"),
            (Kind::BytesOrPercent, Value::Number(number)) if *number < 0 => {
                format!("{}%", -number)
            }
            (_, Value::Number(number)) => number.to_string(),
            (_, Value::Text(text)) => text.clone(),
        }
    }
}

/// As in commands, an integer has no plus sign and no leading zeros.
fn integer(text: &str) -> Option<i64> {
    text.parse().ok().filter(|number: &i64| number.to_string() == text)
}

fn within(number: i64, min: i64, max: i64) -> Result<i64, String> {
    if (min..=max).contains(&number) {
        Ok(number)
    } else {
        Err(format!("argument must be between {min} and {max} inclusive"))
    }
}

fn must_be_one_of(choices: &[&str]) -> String {
    let mut text = "argument(s) must be one of the following: ".to_owned();
    for (at, choice) in choices.iter().flat_map(|choice| choice.split('|')).enumerate() {
        if at > 0 {
            text.push_str(", ");
        }
        text.push_str(choice);
    }
    text
}

/// Reads `100`, `1kb` (1024), `1k` (1000), `2mb`, `1gb` and so on.
pub fn bytes(arg: &str) -> Result<i64, String> {
    let digits = arg.len() - arg.trim_start_matches(|c: char| c.is_ascii_digit()).len();
    let (number, unit) = arg.split_at(digits);
    let factor = match unit.to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" => 1000,
        "kb" => 1024,
        "m" => 1000 * 1000,
        "mb" => 1024 * 1024,
        "g" => 1000 * 1000 * 1000,
        "gb" => 1024 * 1024 * 1024,
        _ => return Err("argument must be a memory value".into()),
    };
    let number = number.parse::<i64>().ok().and_then(|number| number.checked_mul(factor));
    number.ok_or_else(|| "argument must be a memory value".into())
}

/// `save`: pairs of seconds and changes. An empty argument clears them.
pub(super) fn save(args: &[&str], before: &str) -> Result<String, String> {
    if args.is_empty() || args == [""] {
        return Ok(String::new());
    }
    let args: Vec<&str> = args.iter().flat_map(|arg| arg.split_whitespace()).collect();
    if !args.len().is_multiple_of(2) {
        return Err("Invalid save parameters".into());
    }
    for pair in args.chunks(2) {
        let [seconds, changes] = pair else { continue };
        match (seconds.parse::<i64>(), changes.parse::<i64>()) {
            (Ok(1..), Ok(0..)) => {}
            _ => return Err("Invalid save parameters".into()),
        }
    }
    // The file's lines add up (`before` is empty for the first of them and for CONFIG SET).
    let all = format!("{before} {}", args.join(" "));
    Ok(all.trim().to_owned())
}

/// `client-output-buffer-limit`: class, hard, soft, seconds, several times; other classes keep
/// theirs.
pub(super) fn output_limits(args: &[&str], before: &str) -> Result<String, String> {
    let args: Vec<&str> = args.iter().flat_map(|arg| arg.split_whitespace()).collect();
    if args.is_empty() || !args.len().is_multiple_of(4) {
        return Err("Wrong number of arguments in buffer limit configuration.".into());
    }
    let mut limits: Vec<(String, String)> = before
        .split_whitespace()
        .collect::<Vec<_>>()
        .as_chunks::<4>()
        .0
        .iter()
        .map(|[class, limits @ ..]| ((*class).to_owned(), limits.join(" ")))
        .collect();
    for group in args.chunks(4) {
        let [class, hard, soft, seconds] = group else { continue };
        let class = match class.to_ascii_lowercase().as_str() {
            "slave" | "replica" => "slave".to_owned(),
            class @ ("normal" | "pubsub") => class.to_owned(),
            _ => return Err("Invalid client class specified in buffer limit configuration.".into()),
        };
        let wrong = || {
            "Error in hard, soft or soft_seconds setting in buffer limit configuration.".to_owned()
        };
        let (hard, soft) = (bytes(hard).map_err(|_| wrong())?, bytes(soft).map_err(|_| wrong())?);
        let seconds: u32 = seconds.parse().map_err(|_| wrong())?;
        let limit = format!("{hard} {soft} {seconds}");
        match limits.iter_mut().find(|(name, _)| *name == class) {
            Some((_, old)) => *old = limit,
            None => limits.push((class, limit)),
        }
    }
    let all: Vec<String> = limits.into_iter().map(|(class, l)| format!("{class} {l}")).collect();
    Ok(all.join(" "))
}

/// `latency-tracking-info-percentiles`: numbers from 0 to 100.
pub(super) fn percentiles(args: &[&str], _: &str) -> Result<String, String> {
    let mut shown = Vec::new();
    for arg in args.iter().flat_map(|args| args.split_whitespace()) {
        match arg.parse::<f64>() {
            Ok(percent) if (0.0..=100.0).contains(&percent) => shown.push(percent.to_string()),
            _ => return Err("percentiles must be numbers between 0.0 and 100.0".into()),
        }
    }
    Ok(shown.join(" "))
}

/// `notify-keyspace-events`: letters of classes, in their canonical order.
pub(super) fn notify_classes(args: &[&str], _: &str) -> Result<String, String> {
    const ALL: &str = "g$lshzxetad";
    const ORDER: &str = "Ag$lshzxetadKEmn";
    let text = args.concat();
    if !text.chars().all(|c| ORDER.contains(c)) {
        return Err("Invalid event class character. Use 'Ag$lshzxeKEtamdn'.".into());
    }
    let has = |c: char| text.contains(c) || (text.contains('A') && ALL.contains(c));
    let mut shown = String::new();
    if ALL.chars().all(has) {
        shown.push('A');
    } else {
        shown.extend(ALL.chars().filter(|c| has(*c)));
    }
    shown.extend("KEmn".chars().filter(|c| has(*c)));
    Ok(shown)
}

/// A file name without a directory.
pub(super) fn file_name(args: &[&str], _: &str) -> Result<String, String> {
    let [name] = args else { return Err("wrong number of arguments".into()) };
    if name.contains('/') {
        return Err("can't be a path, just a filename".into());
    }
    Ok((*name).to_owned())
}

/// Text that can be the value of an INFO field.
pub(super) fn one_line(args: &[&str], _: &str) -> Result<String, String> {
    let text = args.join(" ");
    if text.contains(char::is_control) {
        Err("must not contain control characters".into())
    } else {
        Ok(text)
    }
}

/// `bind`: up to 16 addresses.
pub(super) fn addresses(args: &[&str], _: &str) -> Result<String, String> {
    let args: Vec<&str> = args.iter().flat_map(|arg| arg.split_whitespace()).collect();
    if args.len() > 16 {
        return Err("Too many bind addresses specified.".into());
    }
    Ok(args.join(" "))
}

/// `replicaof`: a host and a port, or `no one`.
pub(super) fn replica_of(args: &[&str], _: &str) -> Result<String, String> {
    let args: Vec<&str> = args.iter().flat_map(|arg| arg.split_whitespace()).collect();
    match args.as_slice() {
        [] => Ok(String::new()),
        [no, one] if no.eq_ignore_ascii_case("no") && one.eq_ignore_ascii_case("one") => {
            Ok(String::new())
        }
        [host, port] if port.parse::<u16>().is_ok() => Ok(format!("{host} {port}")),
        [_, _] => Err("Invalid master port".into()),
        _ => Err("wrong number of arguments".into()),
    }
}

/// A host name as nodes.conf and the bus can hold it; the rules are those of Redis.
pub(super) fn host_name(args: &[&str], _: &str) -> Result<String, String> {
    let text = args.join(" ");
    if text.len() >= 256 {
        return Err("Hostnames must be less than 256 characters".into());
    }
    if text.bytes().any(|byte| !byte.is_ascii_alphanumeric() && byte != b'-' && byte != b'.') {
        return Err("Hostnames may only contain alphanumeric characters, hyphens or dots".into());
    }
    Ok(text)
}

/// `external-address`: a host and port that can be announced on the bus.
pub(super) fn external_address(args: &[&str], _: &str) -> Result<String, String> {
    let text = args.join(" ");
    let fits = text.len() < 256 && text.bytes().all(|byte| byte.is_ascii_graphic());
    if text.is_empty() || (fits && host_and_port(&text).is_some()) {
        return Ok(text);
    }
    Err("must be host:port, for example cache-0-0.example.com:30001".into())
}

/// `cluster-announce-human-nodename`, by the rules of Valkey.
pub(super) fn human_name(args: &[&str], _: &str) -> Result<String, String> {
    let text = args.join(" ");
    if text.len() >= 256 {
        return Err("Node names must be less than 256 characters".into());
    }
    if text.bytes().any(|byte| !byte.is_ascii_alphanumeric() && !b"-._".contains(&byte)) {
        return Err(
            "Node names may only contain alphanumeric characters, hyphens, underscores or \
                    dots"
                .into(),
        );
    }
    Ok(text)
}

/// `holdfast-cluster-id`: 40 hexadecimal digits, or nothing.
pub(super) fn cluster_id(args: &[&str], _: &str) -> Result<String, String> {
    let text = args.concat().to_ascii_lowercase();
    if text.is_empty() || (text.len() == 40 && text.bytes().all(|b| b.is_ascii_hexdigit())) {
        Ok(text)
    } else {
        Err("argument must be 40 hexadecimal digits".into())
    }
}

/// `sentinel-master-name`. Clients split Sentinel's events at spaces, and its INFO at commas.
pub(super) fn master_name(args: &[&str], _: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    match args {
        [name] if (1..=128).contains(&name.len()) && name.bytes().all(is_plain) => {
            Ok((*name).to_owned())
        }
        _ => Err("argument must be 1 to 128 letters, digits, dots, underscores or hyphens".into()),
    }
}

/// `shutdown-on-sigterm` and `shutdown-on-sigint`: SHUTDOWN options, in canonical order.
pub(super) fn shutdown_options(args: &[&str], _: &str) -> Result<String, String> {
    const CHOICES: &[&str] = &["default", "save", "nosave", "now", "force"];
    let args: Vec<String> =
        args.iter().flat_map(|arg| arg.split_whitespace()).map(str::to_ascii_lowercase).collect();
    if args.is_empty() || args.iter().any(|arg| !CHOICES.contains(&arg.as_str())) {
        return Err(must_be_one_of(CHOICES));
    }
    let said = |choice: &&str| args.iter().any(|arg| arg == choice);
    if said(&"save") && said(&"nosave") {
        return Err("shutdown options can't contain both SAVE and NOSAVE".into());
    }
    let chosen: Vec<&str> = CHOICES.iter().skip(1).copied().filter(|c| said(c)).collect();
    Ok(if chosen.is_empty() { "default".to_owned() } else { chosen.join(" ") })
}

/// `oom-score-adj-values`: three scores.
pub(super) fn oom_scores(args: &[&str], _: &str) -> Result<String, String> {
    let args: Vec<&str> = args.iter().flat_map(|arg| arg.split_whitespace()).collect();
    if args.len() != 3 {
        return Err("wrong number of arguments".into());
    }
    let in_range = |arg: &&str| arg.parse().is_ok_and(|score: i32| (-2000..=2000).contains(&score));
    if !args.iter().all(in_range) {
        return Err("Invalid oom-score-adj-values, elements must be between -2000 and 2000.".into());
    }
    Ok(args.join(" "))
}

/// `server_cpulist` and related directives: empty, or a list of CPUs.
pub(super) fn processors(args: &[&str], _: &str) -> Result<String, String> {
    let text = args.join(" ");
    if !text.is_empty() {
        processor_numbers(&text)?;
    }
    Ok(text)
}

/// Parses a CPU list such as `0-7:2,9`: numbers and ranges, where `:2` is a range's step.
pub fn processor_numbers(list: &str) -> Result<Vec<usize>, String> {
    let number = |text: &str| {
        let number = integer(text).and_then(|number| usize::try_from(number).ok());
        number.filter(|number| *number < CPUS_MAX)
    };
    let part = |part: &str| {
        let (range, step) = part.split_once(':').unwrap_or((part, "1"));
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last) = (number(first)?, number(last)?);
        let step = number(step).filter(|step| *step > 0 && first <= last)?;
        Some((first..=last).step_by(step))
    };
    let parts: Option<Vec<_>> = list.split(',').map(part).collect();
    let parts = parts.ok_or("argument must be a list of CPUs, such as 0-7:2,9")?;
    Ok(parts.into_iter().flatten().collect())
}

/// `tls-protocols`: versions that rustls supports.
pub(super) fn tls_protocols(args: &[&str], _: &str) -> Result<String, String> {
    let versions: Vec<&str> = args.iter().flat_map(|arg| arg.split_whitespace()).collect();
    for version in &versions {
        if !["tlsv1.2", "tlsv1.3"].contains(&version.to_ascii_lowercase().as_str()) {
            return Err(format!("'{version}' is not supported: choose TLSv1.2, TLSv1.3 or both"));
        }
    }
    Ok(versions.join(" "))
}

fn unset(args: &[&str], why: &str) -> Result<String, String> {
    if args.iter().all(|arg| arg.is_empty()) { Ok(String::new()) } else { Err(why.to_owned()) }
}

/// `tls-ciphers` and `tls-ciphersuites`: the weak ciphers that they would exclude do not exist
/// here, and a setting that cannot be honoured is not silently accepted.
pub(super) fn unset_ciphers(args: &[&str], _: &str) -> Result<String, String> {
    unset(
        args,
        "cannot be configured: only AES-GCM and ChaCha20-Poly1305 with forward secrecy are \
         supported; remove the directive",
    )
}

/// `socket-mark-id`: ignoring a mark would let packets bypass the rules that depend on it.
pub(super) fn no_socket_mark(args: &[&str], _: &str) -> Result<String, String> {
    match args {
        ["0"] => Ok("0".to_owned()),
        _ => Err("must be 0: socket marks are not supported".into()),
    }
}

/// `tls-dh-params-file`: there is no finite-field Diffie-Hellman.
pub(super) fn unset_dh_params(args: &[&str], _: &str) -> Result<String, String> {
    unset(args, "is not supported: key exchange always uses elliptic curves; remove the directive")
}

/// `tls-key-file-pass`: encrypted private keys cannot be read.
pub(super) fn unset_key_password(args: &[&str], _: &str) -> Result<String, String> {
    unset(
        args,
        "is not supported: provide a private key without a password, readable only by its owner",
    )
}
