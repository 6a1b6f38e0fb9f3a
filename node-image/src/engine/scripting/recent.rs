//! A small cache of the most recently run scripts.
//!
//! Clients send the same few scripts repeatedly. These are found by their text, without computing a
//! digest or looking up the Lua function. They are always in the main script cache too.

use std::rc::Rc;

use super::Script;
use super::session::Program;

/// Cache capacity. Each entry uses one of the limited Lua references that the host may hold.
const READY_MAX: usize = 16;

/// A longer text is found by its digest.
const BODY_BYTES_MAX: usize = 4096;

struct Ready {
    script: Rc<Script>,
    program: Rc<Program>,
    body: Option<Box<[u8]>>,
}

/// The recently run scripts.
#[derive(Default)]
pub(crate) struct Recent {
    ready: Vec<Ready>,
    /// Index of the next entry to replace.
    oldest: usize,
}

impl Recent {
    /// Looks up a script by its digest (case-insensitive) and marks it as used.
    pub(crate) fn of_digest(&self, sha: &[u8], now: u64) -> Option<Rc<Program>> {
        self.find(now, |ready| ready.script.sha.as_bytes().eq_ignore_ascii_case(sha))
    }

    /// Looks up a script by its text and marks it as used.
    pub(crate) fn of_body(&self, body: &[u8], now: u64) -> Option<Rc<Program>> {
        self.find(now, |ready| ready.body.as_deref() == Some(body))
    }

    fn find(&self, now: u64, is_it: impl Fn(&Ready) -> bool) -> Option<Rc<Program>> {
        let ready = self.ready.iter().find(|ready| is_it(ready))?;
        ready.script.used.set(now);
        Some(Rc::clone(&ready.program))
    }

    /// Adds a script, replacing the oldest entry if the cache is full.
    pub(crate) fn keep(&mut self, script: Rc<Script>, program: Rc<Program>) {
        let new = Ready { script, program, body: None };
        match self.ready.get_mut(self.oldest) {
            Some(cell) => *cell = new,
            None => self.ready.push(new),
        }
        self.oldest = (self.oldest + 1) % READY_MAX;
    }

    pub(super) fn forget(&mut self, script: &Rc<Script>) {
        if let Some(at) = self.ready.iter().position(|ready| Rc::ptr_eq(&ready.script, script)) {
            self.ready.remove(at);
            self.oldest = self.ready.len();
        }
    }

    /// Makes a cached script findable by its text too.
    pub(crate) fn keep_body(&mut self, program: &Rc<Program>, body: &[u8]) {
        let is_it = |ready: &&mut Ready| Rc::ptr_eq(&ready.program, program);
        if body.len() <= BODY_BYTES_MAX
            && let Some(ready) = self.ready.iter_mut().find(is_it)
        {
            ready.body = Some(body.into());
        }
    }
}
