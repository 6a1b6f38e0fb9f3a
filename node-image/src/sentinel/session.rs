//! The requests of one Sentinel client, without I/O. `monitor.rs` has the SENTINEL command.

use std::collections::BTreeSet;
use std::net::IpAddr;

use holdfast_cluster::Millis;
use holdfast_cluster::shard_view::ShardView;
use holdfast_store::glob;
use holdfast_wire::resp::request::{Limits, Parser, Step};
use holdfast_wire::resp::{Protocol, ReplyBuf};

use super::monitor;
use super::report::{Event, Report};
use crate::REDIS_VERSION;
use crate::config::{Config, Name};

const REQUEST_BYTES_MAX: usize = 2048;
const LIMITS: Limits =
    Limits { args_max: 64, bulk_bytes_max: REQUEST_BYTES_MAX, unauthenticated: true };
/// No further request runs once this many bytes of replies wait.
const BATCH_BYTES: usize = 1024;
const SUBSCRIPTIONS_MAX: usize = 48;
const CHANNEL_BYTES_MAX: usize = 48;
const NAME_BYTES_MAX: usize = 256;

/// The commands, with their arity as COMMAND reports it.
const COMMANDS: [(&str, i64); 13] = [
    ("auth", -2),
    ("client", -2),
    ("command", -1),
    ("hello", -1),
    ("info", -1),
    ("ping", -1),
    ("psubscribe", -2),
    ("punsubscribe", -1),
    ("quit", -1),
    ("role", 1),
    ("sentinel", -2),
    ("subscribe", -2),
    ("unsubscribe", -1),
];

/// The error is the text of the reply.
pub(super) type Handled = Result<(), String>;

type Login<'a> = &'a dyn Fn(&[u8], &[u8]) -> Option<bool>;

/// What a session may know and do.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub(super) config: &'a Config,
    pub(super) view: &'a ShardView,
    pub(super) now: Millis,
    pub(super) login: Login<'a>,
    pub(super) switch_over: &'a dyn Fn() -> bool,
}

impl<'a> Context<'a> {
    /// `login` checks a user name and a password, and returns whether a valid user may start a
    /// switchover. `switch_over` starts one, and returns false if no replica can take over.
    pub fn new(
        config: &'a Config,
        view: &'a ShardView,
        now: Millis,
        login: Login<'a>,
        switch_over: &'a dyn Fn() -> bool,
    ) -> Self {
        Self { config, view, now, login, switch_over }
    }

    /// True if the default user needs no password.
    pub(super) fn is_open(&self) -> bool {
        (self.login)(b"default", b"").is_some()
    }

    pub(super) fn master_name(&self) -> &str {
        self.config.text(Name::SentinelMasterName)
    }
}

/// The state of one client.
pub struct Session {
    pub(super) is_secured: bool,
    pub(super) last_request: Option<Millis>,
    id: usize,
    /// The address at which the client reached this node.
    local_ip: IpAddr,
    parser: Parser,
    protocol: Protocol,
    name: Vec<u8>,
    /// They are checked again when they are needed, because they may have been revoked.
    credentials: (Vec<u8>, Vec<u8>),
    auth_failures: u64,
    /// Each with whether it is a pattern.
    subscriptions: BTreeSet<(bool, Vec<u8>)>,
    is_ending: bool,
}

impl Session {
    /// A client without TLS that has connected to `local_ip`.
    pub fn new(id: usize, local_ip: IpAddr) -> Self {
        Self {
            is_secured: false,
            last_request: None,
            id,
            local_ip,
            parser: Parser::new(),
            protocol: Protocol::Resp2,
            name: Vec::new(),
            credentials: (b"default".to_vec(), Vec::new()),
            auth_failures: 0,
            subscriptions: BTreeSet::new(),
            is_ending: false,
        }
    }

    /// Runs the first requests in `input` and removes them. Returns their replies, which are empty
    /// only if more input is needed or the connection ends.
    pub fn serve(&mut self, input: &mut Vec<u8>, context: &Context<'_>) -> Vec<u8> {
        let mut out = ReplyBuf::new(self.protocol);
        while out.len() < BATCH_BYTES && !self.is_ending {
            let handled = match self.next_request(input) {
                Ok(None) => break,
                Ok(Some(request)) => {
                    self.last_request = Some(context.now);
                    let args: Vec<_> = request.iter().map(Vec::as_slice).collect();
                    self.run(&args, context, &mut out)
                }
                Err(error) => {
                    self.is_ending = true;
                    Err(error)
                }
            };
            if let Err(error) = handled {
                out.error(&error);
            }
        }
        out.into_bytes()
    }

    /// True if the connection is to be closed after the replies so far.
    pub fn is_ending(&self) -> bool {
        self.is_ending
    }

    pub(super) fn is_subscribed(&self) -> bool {
        !self.subscriptions.is_empty()
    }

    pub(super) fn take_auth_failures(&mut self) -> u64 {
        std::mem::take(&mut self.auth_failures)
    }

    /// An event as one message for each subscription that matches it.
    pub(super) fn messages(&self, context: &Context<'_>, event: &Event) -> Vec<u8> {
        let (mut out, channel) = (ReplyBuf::new(self.protocol), event.channel.as_bytes());
        for (is_pattern, name) in &self.subscriptions {
            let fits = if *is_pattern { glob::matches(name, channel) } else { name == channel };
            let Some(text) = fits.then(|| self.report(context).text_of(event)).flatten() else {
                continue;
            };
            let head: &[&[u8]] = if *is_pattern { &[b"pmessage", name] } else { &[b"message"] };
            out.push(head.len() + 2);
            head.iter().chain(&[channel, text.as_bytes()]).for_each(|part| out.bulk(part));
        }
        out.into_bytes()
    }

    fn report<'a>(&self, context: &Context<'a>) -> Report<'a> {
        Report { context: *context, is_secured: self.is_secured, local_ip: self.local_ip }
    }

    fn next_request(&mut self, input: &mut Vec<u8>) -> Result<Option<Vec<Vec<u8>>>, String> {
        let allowed = input.get(..REQUEST_BYTES_MAX).unwrap_or(input);
        let step = self.parser.next(allowed, 0, &LIMITS).map_err(|error| format!("ERR {error}"))?;
        let (request, end) = match step {
            Step::Incomplete if input.len() < REQUEST_BYTES_MAX => return Ok(None),
            Step::Incomplete => {
                return Err(format!(
                    "ERR Protocol error: a request to Sentinel has at most {REQUEST_BYTES_MAX} \
                     bytes"
                ));
            }
            Step::Inline { words: args, end } => (args, end),
            Step::Request { end } => {
                let args = self.parser.args().iter().filter_map(|at| input.get(at.clone()));
                (args.map(<[u8]>::to_vec).collect(), end)
            }
        };
        input.drain(..end.min(input.len()));
        Ok(Some(request))
    }

    fn run(&mut self, args: &[&[u8]], context: &Context<'_>, out: &mut ReplyBuf) -> Handled {
        let Some((command, args)) = args.split_first() else { return Ok(()) };
        let command = keyword(command);
        let only_listens = self.is_subscribed() && !out.is_resp3();
        match (command.as_str(), args) {
            ("subscribe", [_, ..]) => self.subscribe(false, args, out)?,
            ("psubscribe", [_, ..]) => self.subscribe(true, args, out)?,
            ("unsubscribe", _) => self.unsubscribe(false, args, out),
            ("punsubscribe", _) => self.unsubscribe(true, args, out),
            ("quit", _) => {
                self.is_ending = true;
                out.ok();
            }
            // A browser was made to send this, and the body may be a command.
            ("post" | "host:", _) => self.is_ending = true,
            ("ping", [] | [_]) if only_listens => {
                out.array(2);
                out.bulk(b"pong");
                out.bulk(args.first().copied().unwrap_or_default());
            }
            _ if only_listens => {
                return Err(format!(
                    "ERR Can't execute '{command}': only (P)SUBSCRIBE / (P)UNSUBSCRIBE / PING / \
                     QUIT are allowed in this context"
                ));
            }
            ("ping", []) => out.simple("PONG"),
            ("ping", [text]) => out.bulk(text),
            ("auth", [password]) => {
                self.log_in(b"default", password, context).map(|()| out.ok())?;
            }
            ("auth", [user, password]) => {
                self.log_in(user, password, context).map(|()| out.ok())?;
            }
            ("hello", _) => self.hello(args, context, out)?,
            ("client", [subcommand, args @ ..]) => self.client(&keyword(subcommand), args, out)?,
            ("command", _) => describe_commands(args, out)?,
            ("info", _) => out.verbatim(*b"txt", self.report(context).info(args).as_bytes()),
            ("role", []) => {
                out.array(2);
                out.bulk(b"sentinel");
                out.array(1);
                out.bulk_str(context.master_name());
            }
            ("sentinel", [subcommand, args @ ..]) => {
                let (report, (user, password)) = (self.report(context), &self.credentials);
                monitor::run(&report, (user, password), &keyword(subcommand), args, out)?;
            }
            _ if COMMANDS.iter().any(|(name, _)| *name == command) => {
                return Err(wrong_arity(&command));
            }
            _ => {
                return Err(format!(
                    "ERR unknown command '{command}' on the Sentinel port; SENTINEL \
                     GET-MASTER-ADDR-BY-NAME names the server that has the data"
                ));
            }
        }
        Ok(())
    }

    fn log_in(&mut self, user: &[u8], password: &[u8], context: &Context<'_>) -> Handled {
        if (context.login)(user, password).is_none() {
            self.auth_failures += 1;
            return Err("WRONGPASS invalid username-password pair or user is disabled.".into());
        }
        self.credentials = (user.to_vec(), password.to_vec());
        Ok(())
    }

    fn hello(&mut self, args: &[&[u8]], context: &Context<'_>, out: &mut ReplyBuf) -> Handled {
        let protocol = match args.first().copied() {
            None => self.protocol,
            Some(b"2") => Protocol::Resp2,
            Some(b"3") => Protocol::Resp3,
            Some(_) => return Err("NOPROTO unsupported protocol version".into()),
        };
        let mut options = args.get(1..).unwrap_or_default();
        while let Some((option, rest)) = options.split_first() {
            options = match (keyword(option).as_str(), rest) {
                ("auth", [user, password, rest @ ..]) => {
                    self.log_in(user, password, context).map(|()| rest)?
                }
                ("setname", [name, rest @ ..]) => self.set_name(name).map(|()| rest)?,
                (option, _) => return Err(format!("ERR Syntax error in HELLO option '{option}'")),
            };
        }
        self.protocol = protocol;
        out.set_protocol(protocol);
        out.map(6);
        for text in ["server", "redis", "version", REDIS_VERSION, "proto"] {
            out.bulk_str(text);
        }
        out.integer(if out.is_resp3() { 3 } else { 2 });
        out.bulk(b"id");
        out.integer(self.id as i64);
        for text in ["mode", "sentinel", "modules"] {
            out.bulk_str(text);
        }
        out.array(0);
        Ok(())
    }

    fn set_name(&mut self, name: &[u8]) -> Handled {
        if name.len() > NAME_BYTES_MAX || !name.iter().all(u8::is_ascii_graphic) {
            return Err(format!(
                "ERR Client names cannot contain spaces, newlines or special characters, or be \
                 longer than {NAME_BYTES_MAX} bytes."
            ));
        }
        self.name = name.to_vec();
        Ok(())
    }

    /// No subcommand shows another client.
    fn client(&mut self, subcommand: &str, args: &[&[u8]], out: &mut ReplyBuf) -> Handled {
        match (subcommand, args) {
            ("id", []) => out.integer(self.id as i64),
            ("setname", [name]) => self.set_name(name).map(|()| out.ok())?,
            ("getname", []) if self.name.is_empty() => out.null(),
            ("getname", []) => out.bulk(&self.name),
            ("setinfo", [_, _]) => out.ok(),
            ("info", []) => {
                let (name, user) = (self.name.escape_ascii(), self.credentials.0.escape_ascii());
                let resp = if out.is_resp3() { 3 } else { 2 };
                let line = format!("id={} name={name} db=0 user={user} resp={resp}\n", self.id);
                out.verbatim(*b"txt", line.as_bytes());
            }
            ("id" | "setname" | "getname" | "setinfo" | "info", _) => {
                return Err(wrong_arity(&format!("client|{subcommand}")));
            }
            _ => {
                return Err(format!(
                    "ERR unknown subcommand '{subcommand}'. The Sentinel port has CLIENT ID, \
                     INFO, GETNAME, SETNAME and SETINFO."
                ));
            }
        }
        Ok(())
    }

    fn subscribe(&mut self, is_pattern: bool, names: &[&[u8]], out: &mut ReplyBuf) -> Handled {
        let mut all = self.subscriptions.clone();
        all.extend(names.iter().map(|name| (is_pattern, name.to_vec())));
        if all.len() > SUBSCRIPTIONS_MAX || names.iter().any(|it| it.len() > CHANNEL_BYTES_MAX) {
            return Err(format!(
                "ERR a Sentinel connection has at most {SUBSCRIPTIONS_MAX} subscriptions of \
                 {CHANNEL_BYTES_MAX} bytes each; PSUBSCRIBE * gets every event"
            ));
        }
        for name in names {
            self.subscriptions.insert((is_pattern, name.to_vec()));
            self.confirm(if is_pattern { "psubscribe" } else { "subscribe" }, Some(name), out);
        }
        Ok(())
    }

    fn unsubscribe(&mut self, is_pattern: bool, names: &[&[u8]], out: &mut ReplyBuf) {
        let kind = if is_pattern { "punsubscribe" } else { "unsubscribe" };
        let mut ended: Vec<_> = names.iter().map(|name| (is_pattern, name.to_vec())).collect();
        if names.is_empty() {
            ended.extend(self.subscriptions.iter().filter(|it| it.0 == is_pattern).cloned());
        }
        if ended.is_empty() {
            self.confirm(kind, None, out);
        }
        for subscription in ended {
            self.subscriptions.remove(&subscription);
            self.confirm(kind, Some(&subscription.1), out);
        }
    }

    fn confirm(&self, kind: &str, name: Option<&[u8]>, out: &mut ReplyBuf) {
        out.push(3);
        out.bulk_str(kind);
        match name {
            Some(name) => out.bulk(name),
            None => out.null(),
        }
        out.integer(self.subscriptions.len() as i64);
    }
}

/// An argument in lower case, and short enough to be quoted in an error.
pub(super) fn keyword(arg: &[u8]) -> String {
    String::from_utf8_lossy(arg.get(..64).unwrap_or(arg)).to_ascii_lowercase()
}

pub(super) fn wrong_arity(command: &str) -> String {
    format!("ERR wrong number of arguments for '{command}' command")
}

/// COMMAND. No command here has keys.
fn describe_commands(args: &[&[u8]], out: &mut ReplyBuf) -> Handled {
    let find = |name: &&[u8]| COMMANDS.into_iter().find(|row| row.0 == keyword(name));
    let subcommand = args.first().map_or("info".to_owned(), |arg| keyword(arg));
    match (subcommand.as_str(), args.get(1..).unwrap_or_default()) {
        ("info", []) => write_commands(&COMMANDS.map(Some), out),
        ("info", names) => write_commands(&names.iter().map(find).collect::<Vec<_>>(), out),
        ("count", []) => out.integer(COMMANDS.len() as i64),
        ("list", []) => {
            out.array(COMMANDS.len());
            COMMANDS.iter().for_each(|(name, _)| out.bulk_str(name));
        }
        ("docs", _) => out.map(0),
        _ => return Err("ERR the Sentinel port has COMMAND COUNT, DOCS, INFO and LIST".into()),
    }
    Ok(())
}

fn write_commands(commands: &[Option<(&str, i64)>], out: &mut ReplyBuf) {
    out.array(commands.len());
    for command in commands {
        let Some((name, arity)) = command else {
            out.null();
            continue;
        };
        out.array(10);
        out.bulk_str(name);
        out.integer(*arity);
        out.set(0);
        (0..3).for_each(|_| out.integer(0));
        (0..4).for_each(|_| out.set(0));
    }
}
