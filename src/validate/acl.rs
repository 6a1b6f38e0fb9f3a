//! Confines the rules of a RedisUser to what its cluster allows (ADR 63).
//!
//! ```text
//!   asked    +@all ~a:* (+get ~b:*)
//!   granted  resetchannels +@all ~a:* ( +get ~b:* DENIALS ) DENIALS
//! ```
//!
//! The last rule about a command decides. So the denials that end each selector hold whatever comes
//! before them, on any version of the node. Patterns cannot be subtracted, so each must be inside
//! one of the cluster's. Any other kind of rule is refused.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use super::Faults;
use crate::api::RedisUserPolicy;

/// Sentinel clients need ROLE, which only reads.
const ALWAYS: &str = "-@admin +role";

/// These reach other users' data or code, or other servers, whatever the key patterns are.
const DENIED_BY_DEFAULT: &str = "flushall flushdb swapdb migrate restore-asking function|load \
    function|delete function|flush function|restore function|kill script|flush script|kill \
    script|debug";

/// As JSON. Three times this for each user must fit into the users Secret.
const GRANTED_BYTES_MAX: usize = 3072;

/// The commands that each name in a rule stands for. The file is generated from the node's table.
static COMMANDS: LazyLock<BTreeMap<&str, Vec<&str>>> = LazyLock::new(|| {
    let mut by_name: BTreeMap<_, Vec<_>> = BTreeMap::new();
    let lines = include_str!("acl/commands.txt").lines().skip(1);
    for (command, groups) in lines.filter_map(|line| line.split_once(' ')) {
        for name in groups.split(' ').chain([command]) {
            by_name.entry(name).or_default().push(command);
        }
    }
    by_name
});

/// Why rules are not granted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuleFault {
    #[error("spec.rules: {0}")]
    Invalid(String),
    #[error("spec.rules: the cluster's spec.auth.redisUsers does not allow {0:?}; {1}")]
    NotAllowed(String, String),
}

/// `spec.auth.redisUsers`, ready to judge rules.
pub struct Cap<'a> {
    policy: &'a RedisUserPolicy,
    denials: String,
    denied: BTreeSet<&'static str>,
}

/// The marks, `~` or `&`, for which a selector allows everything. No pattern may follow that.
type Unlimited = BTreeSet<char>;

impl<'a> Cap<'a> {
    /// The policy must be valid.
    pub fn of(policy: &'a RedisUserPolicy) -> Self {
        let names = policy.denied_commands.as_ref().map(|all| all.join(" ").to_ascii_lowercase());
        let mut denied: BTreeSet<_> = commands("@admin").iter().copied().collect();
        denied.remove("role");
        let mut denials = ALWAYS.to_owned();
        for name in names.as_deref().unwrap_or(DENIED_BY_DEFAULT).split_whitespace() {
            denied.extend(commands(name));
            denials += &format!(" -{name}");
        }
        Self { policy, denials, denied }
    }

    /// The rules for the nodes, on one line.
    pub fn grant(&self, rules: &str) -> Result<String, RuleFault> {
        let mut granted = vec!["resetchannels"];
        let (mut root, mut selector) = (Unlimited::new(), None);
        for mut rule in rules.split_ascii_whitespace() {
            if let Some(rest) = rule.strip_prefix('(').filter(|_| selector.is_none()) {
                (rule, selector) = (rest, Some(Unlimited::new()));
                granted.push("(");
            }
            let last = rule.strip_suffix(')').filter(|_| selector.is_some());
            rule = last.unwrap_or(rule);
            if !rule.is_empty() {
                self.check(rule, selector.as_mut().unwrap_or(&mut root))?;
                granted.push(rule);
            }
            if last.is_some() {
                granted.extend([&self.denials, ")"]);
                selector = None;
            }
        }
        granted.push(&self.denials);
        let granted = granted.join(" ");
        if selector.is_some() {
            Err(RuleFault::Invalid("a selector lacks its closing parenthesis".to_owned()))
        } else if serde_json::json!(granted).to_string().len() > GRANTED_BYTES_MAX {
            Err(RuleFault::Invalid(format!(
                "with the denied commands in each selector, they exceed {GRANTED_BYTES_MAX} bytes; \
                 use fewer rules or selectors"
            )))
        } else {
            Ok(granted)
        }
    }

    fn check(&self, rule: &str, unlimited: &mut Unlimited) -> Result<(), RuleFault> {
        let lower = rule.to_ascii_lowercase();
        let is_number = |text: &str| text.parse::<u16>().is_ok_and(|it| it.to_string() == text);
        match lower.as_str() {
            "allcommands" | "nocommands" | "alldbs" | "resetdbs" => {}
            "allkeys" => self.check_pattern("~*", unlimited)?,
            "allchannels" => self.check_pattern("&*", unlimited)?,
            "resetkeys" => _ = unlimited.remove(&'~'),
            "resetchannels" => _ = unlimited.remove(&'&'),
            _ if lower.strip_prefix("db=").is_some_and(|all| all.split(',').all(is_number)) => {}
            _ if rule.starts_with(['~', '%', '&']) => self.check_pattern(rule, unlimited)?,
            _ if rule.starts_with(['+', '-']) => self.check_command(&lower)?,
            _ => {
                // The rest may be a password.
                let shown = if rule.contains(['>', '<', '#', '!']) { 1 } else { 64 };
                return Err(RuleFault::Invalid(format!(
                    "remove the rule that starts with \"{rule:.shown$}\"; only rules for commands, \
                     keys, channels and databases are allowed"
                )));
            }
        }
        Ok(())
    }

    /// A rule of which nothing would be left is a mistake that its author should learn of.
    fn check_command(&self, rule: &str) -> Result<(), RuleFault> {
        let named = commands(rule.get(1..).unwrap_or_default());
        let is_void = |one: &&str| {
            self.denied.contains(one)
                || named.len() > 1 && (one.ends_with("|help") || commands(one).len() > 1)
        };
        if named.is_empty() {
            Err(RuleFault::Invalid(format!("{rule:?} names no command, subcommand or category")))
        } else if rule == "+@admin" || rule.starts_with('+') && named.iter().all(is_void) {
            Err(RuleFault::NotAllowed(rule.to_owned(), format!("it imposes {}", self.denials)))
        } else {
            Ok(())
        }
    }

    fn check_pattern(&self, rule: &str, unlimited: &mut Unlimited) -> Result<(), RuleFault> {
        let invalid = |why: &str| Err(RuleFault::Invalid(format!("{rule:?} {why}")));
        let (mark, allowed) = if rule.starts_with('&') {
            ('&', &self.policy.channels)
        } else {
            ('~', &self.policy.keys)
        };
        let Some(asked) = Pattern::parse(rule, mark) else { return invalid(Pattern::FORM) };
        if matches!(rule, "~*" | "&*") {
            unlimited.insert(mark);
        } else if unlimited.contains(&mark) {
            return invalid(&format!("has no effect after {mark}*; remove one of them"));
        }
        let Some(allowed) = allowed else { return Ok(()) };
        if allowed.iter().filter_map(|one| Pattern::parse(one, mark)).any(|one| one.covers(asked)) {
            return Ok(());
        }
        let remedy = format!("stay within [{:.512}]", allowed.join(" "));
        Err(RuleFault::NotAllowed(rule.to_owned(), remedy))
    }
}

fn commands(name: &str) -> &'static [&'static str] {
    COMMANDS.get(name).map_or(&[], Vec::as_slice)
}

#[derive(Clone, Copy)]
struct Pattern<'a> {
    reads: bool,
    writes: bool,
    glob: &'a str,
}

impl<'a> Pattern<'a> {
    const FORM: &'static str =
        "must be one pattern without spaces or parentheses, such as ~a:*, %R~a:* or &a:*";

    /// The `mark` is optional.
    fn parse(text: &'a str, mark: char) -> Option<Self> {
        let (access, glob) = match text.strip_prefix('%').filter(|_| mark == '~') {
            Some(rest) => rest.split_once('~')?,
            None => ("rw", text.strip_prefix(mark).unwrap_or(text)),
        };
        let access = access.to_ascii_lowercase();
        let splits = |c: char| c.is_control() || c.is_whitespace() || "()".contains(c);
        (matches!(&*access, "r" | "w" | "rw" | "wr") && !glob.is_empty() && !glob.contains(splits))
            .then(|| Self { reads: access.contains('r'), writes: access.contains('w'), glob })
    }

    /// Proves it only for an equal glob, and for a literal prefix followed by `*`.
    fn covers(self, other: Pattern<'_>) -> bool {
        let prefix = self.glob.strip_suffix('*').filter(|it| !it.contains(['*', '?', '[', '\\']));
        (self.reads || !other.reads)
            && (self.writes || !other.writes)
            && (self.glob == other.glob || prefix.is_some_and(|it| other.glob.starts_with(it)))
    }
}

/// The policy, if it admits RedisUsers.
pub(super) fn check(
    policy: Option<&RedisUserPolicy>,
    faults: &mut Faults,
) -> Option<RedisUserPolicy> {
    let policy = policy.filter(|policy| policy.enabled)?;
    for (at, name) in policy.denied_commands.iter().flatten().enumerate() {
        if commands(&name.to_ascii_lowercase()).is_empty() {
            let why = "must name a command or a category, such as keys, script|load or @dangerous";
            faults.add(format!("spec.auth.redisUsers.deniedCommands[{at}]"), why);
        }
    }
    for (field, mark, all) in [("keys", '~', &policy.keys), ("channels", '&', &policy.channels)] {
        for (at, text) in all.iter().flatten().enumerate() {
            if Pattern::parse(text, mark).is_none() {
                faults.add(format!("spec.auth.redisUsers.{field}[{at}]"), Pattern::FORM);
            }
        }
    }
    Some(policy.clone())
}
