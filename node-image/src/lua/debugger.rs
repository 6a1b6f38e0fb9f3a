//! The Lua debugger (`SCRIPT DEBUG SYNC`), which stops a client's next script at each line.
//!
//! It speaks the protocol of `redis-cli --ldb-sync-mode`: each debugger command is a request, each
//! reply is an array of lines, and `<endsession>` precedes the script's own reply. A stopped script
//! counts as long-running: other clients get BUSY, and SCRIPT KILL ends it. If its client
//! disconnects, it runs to completion.
//!
//! Local variables cannot be inspected, because that needs Lua's `debug` library, which would let
//! scripts escape the sandbox. `redis.debug(x)` prints them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use holdfast_wire::resp::value::Parser;
use mlua::{Lua, Table, Value};

use super::{api, host, runtime};
use crate::base::reply_text;

/// The maximum number of lines in a reply, and of characters in a line.
const LINES_MAX: usize = 10_000;
const CHARS_MAX: usize = 1024;
/// `list` shows this many lines before and after a line.
const AROUND: usize = 5;

const HELP: &str = "[s]tep, [n]ext    Run this line.
[c]ontinue        Run to the next breakpoint.
[l]ist [line]     Show the source around a line; [w]hole shows all of it.
[b]reak [line]    Show the breakpoints or add one; -line removes it, 0 all.
[e]val <code>     Run Lua, which sees the script's globals.
[p]rint <name>    Show KEYS, ARGV or another global.
[r]edis <command> Run a command.
[t]race           Show the calls that led here.
[a]bort           End the script; what it has written stays.
In the script, redis.debug(...) shows values and redis.breakpoint() stops.";

/// One session.
#[derive(Debug)]
pub(crate) struct Debugger {
    source: Vec<String>,
    globals: Table,
    /// The script stops at its next line.
    steps: Cell<bool>,
    /// A debugger command is running. Its code must not stop, which could recurse without end.
    obeys: Cell<bool>,
    breakpoints: RefCell<BTreeSet<usize>>,
    /// The lines of the next reply.
    lines: RefCell<Vec<String>>,
}

impl Debugger {
    pub(super) fn new(source: &[u8], globals: Table) -> Self {
        let source = String::from_utf8_lossy(source).lines().map(str::to_owned).collect();
        let (obeys, breakpoints, lines) = Default::default();
        Self { source, globals, steps: Cell::new(true), obeys, breakpoints, lines }
    }

    /// Adds to the next answer.
    pub(super) fn say(&self, text: &str) {
        let mut lines = self.lines.borrow_mut();
        let room = LINES_MAX.saturating_sub(lines.len());
        let short = |line: &str| line.chars().filter(|one| *one != '\r').take(CHARS_MAX).collect();
        lines.extend(text.lines().take(room).map(short));
    }

    /// `redis.breakpoint()`.
    pub(super) fn stop(&self) {
        self.steps.set(true);
    }

    /// Records a command and its reply, which are shown while stepping.
    pub(crate) fn note_command(&self, args: &[&[u8]], reply: Result<&[u8], &str>) {
        if !self.steps.get() {
            return;
        }
        self.say(&format!("<redis> {}", String::from_utf8_lossy(&args.join(&b' '))));
        let text = match reply.map(|bytes| Parser::default().next(bytes)) {
            Ok(Ok(Some((reply, _)))) => reply_text::for_people(&reply),
            Ok(_) => b"(cannot be shown)".to_vec(),
            Err(refusal) => refusal.into(),
        };
        self.say(&format!("<reply> {}", String::from_utf8_lossy(&text)));
    }

    fn answer(&self) -> Vec<u8> {
        let lines = self.lines.take();
        let head = format!("*{}\r\n", lines.len());
        lines.iter().fold(head, |all, line| all + "+" + line + "\r\n").into_bytes()
    }

    /// The debugger's final output, sent before the script's reply.
    pub(crate) fn last_answer(&self) -> Vec<u8> {
        self.lines.borrow_mut().push("<endsession>".to_owned());
        self.answer()
    }

    /// Called before each line of the script. Returns true to abort the script.
    pub(super) fn at_line(&self, lua: &Lua, line: usize) -> bool {
        let is_marked = self.breakpoints.borrow().contains(&line);
        if self.obeys.get() || (!is_marked && !self.steps.get()) {
            return false;
        }
        self.steps.set(true);
        let reason = if is_marked { "break point" } else { "step over" };
        self.say(&format!("* Stopped at {line}, stop reason = {reason}"));
        self.list(line..=line, line);
        while let Some(args) = host::ask(|host| host.converse(&self.answer())).flatten() {
            let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
            let Some((command, rest)) = args.split_first() else { continue };
            match command.to_ascii_lowercase().as_slice() {
                b"s" | b"step" | b"n" | b"next" => return false,
                b"a" | b"abort" => return true,
                b"c" | b"continue" => {
                    self.steps.set(false);
                    return false;
                }
                command => {
                    self.obeys.set(true);
                    self.obey(lua, command, rest, line);
                    self.obeys.set(false);
                }
            }
        }
        self.steps.set(false);
        self.breakpoints.take();
        host::ask(|host| host.tick()).unwrap_or(false)
    }

    fn obey(&self, lua: &Lua, command: &[u8], rest: &[&[u8]], line: usize) {
        let text = String::from_utf8_lossy(&rest.join(&b' ')).into_owned();
        match (command, rest.is_empty()) {
            (b"h" | b"help", _) => self.say(HELP),
            (b"w" | b"whole", _) => self.list(1..=self.source.len(), line),
            (b"l" | b"list", _) => {
                let middle = text.parse().unwrap_or(line).min(self.source.len());
                self.list(middle.saturating_sub(AROUND)..=middle + AROUND, line);
            }
            (b"b" | b"break", _) => {
                text.split_whitespace().for_each(|arg| self.mark(arg));
                let marked = self.breakpoints.borrow();
                self.say(&format!("{} breakpoints set", marked.len()));
                self.list(marked.iter().copied(), line);
            }
            (b"t" | b"trace", _) => {
                let mut calls: Vec<usize> = (0..LINES_MAX)
                    .map_while(|level| Some(runtime::location_in_script(lua, level)?.line))
                    .collect();
                calls.dedup();
                self.list(calls, line);
            }
            (b"e" | b"eval" | b"p" | b"print", false) => match self.evaluate(lua, &text) {
                Ok(value) => self.say(&format!("<retval> {}", show(&value))),
                Err(error) => self.say(&format!("<error> {error}")),
            },
            (b"p" | b"print", true) => {
                self.say("Local variables can be shown only with redis.debug(...).");
            }
            (b"r" | b"redis", false) => drop(host::ask(|host| host.command(rest))),
            _ => {
                self.say(
                    "<error> Unknown Redis Lua debugger command or wrong number of arguments.",
                );
            }
        }
    }

    fn mark(&self, arg: &str) {
        let mut marked = self.breakpoints.borrow_mut();
        match arg.parse::<isize>() {
            Ok(0) => marked.clear(),
            Ok(line @ ..0) => _ = marked.remove(&line.unsigned_abs()),
            Ok(line) if line as usize <= self.source.len() => _ = marked.insert(line as usize),
            _ => self.say(&format!("<error> The script has no line {arg}.")),
        }
    }

    fn list(&self, lines: impl IntoIterator<Item = usize>, current: usize) {
        for line in lines {
            let Some(text) = self.source.get(line.wrapping_sub(1)) else { continue };
            let arrow = if line == current { "->" } else { "  " };
            let mark = if self.breakpoints.borrow().contains(&line) { '#' } else { ' ' };
            self.say(&format!("{arrow}{mark}{line:<3} {text}"));
        }
    }

    /// Evaluates in a coroutine: Lua runs no hook inside a hook, so nothing could stop a loop.
    fn evaluate(&self, lua: &Lua, code: &str) -> Result<Value, String> {
        let compile =
            |code: &str| runtime::compile(lua, code.as_bytes(), "@eval", self.globals.clone());
        let function = compile(&format!("return {code}")).or_else(|_| compile(code))?;
        let ran = lua.create_thread(function).and_then(|thread| thread.resume(()));
        ran.map_err(|error| api::error_text(&error))
    }
}

/// Formats a value for display, truncated. Runs none of its metamethods.
pub(super) fn show(value: &Value) -> String {
    let mut text = String::new();
    write(value, 0, &mut text);
    text
}

fn write(value: &Value, depth: usize, out: &mut String) {
    const DEPTH_MAX: usize = 8;
    match value {
        Value::Table(table) if depth < DEPTH_MAX => {
            out.push('{');
            for (at, (name, value)) in
                table.pairs::<Value, Value>().map_while(Result::ok).enumerate()
            {
                if out.len() > CHARS_MAX {
                    break;
                }
                out.push_str(if at == 0 { "" } else { "; " });
                if name.as_usize() != Some(at + 1) {
                    write(&name, depth + 1, out);
                    out.push('=');
                }
                write(&value, depth + 1, out);
            }
            out.push('}');
        }
        Value::String(text) => {
            let bytes = text.as_bytes();
            *out += &format!("\"{}\"", bytes.get(..CHARS_MAX).unwrap_or(&bytes).escape_ascii());
        }
        Value::Boolean(_) | Value::Integer(_) | Value::Number(_) => {
            *out += &value.to_string().unwrap_or_default();
        }
        other => out.push_str(other.type_name()),
    }
}
