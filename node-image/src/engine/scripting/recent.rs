//! A small cache of the most recently run scripts.
//!
//! Clients send the same few scripts repeatedly. These are found by their text, without computing a
//! digest or looking up the Lua function. They are always in the main script cache too, because
//! that holds far more.

use std::rc::Rc;

use super::Script;
use super::session::Program;

/// So many are ready; each takes one of the few references that the host may hold.
const READY_MAX: usize = 16;

/// A longer text is found by its digest.
const BODY_BYTES_MAX: usize = 4096;

struct Ready {
    script: Rc<Script>,
    program: Rc<Program>,
    body: Option<Box<[u8]>>,
}

/// The scripts.
#[derive(Default)]
pub struct Recent {
    ready: Vec<Ready>,
    /// Whose place the next one takes.
    oldest: usize,
}

impl Recent {
    /// The script of that digest, in any case; it is used now.
    pub fn of_digest(&self, sha: &[u8], now: u64) -> Option<Rc<Program>> {
        self.find(now, |ready| ready.script.sha.as_bytes().eq_ignore_ascii_case(sha))
    }

    /// The script of that text; it is used now.
    pub fn of_body(&self, body: &[u8], now: u64) -> Option<Rc<Program>> {
        self.find(now, |ready| ready.body.as_deref() == Some(body))
    }

    fn find(&self, now: u64, is_it: impl Fn(&Ready) -> bool) -> Option<Rc<Program>> {
        let ready = self.ready.iter().find(|ready| is_it(ready))?;
        ready.script.used.set(now);
        Some(Rc::clone(&ready.program))
    }

    /// Keeps a script ready.
    pub fn keep(&mut self, script: Rc<Script>, program: Rc<Program>) {
        let new = Ready { script, program, body: None };
        match self.ready.get_mut(self.oldest) {
            Some(place) => *place = new,
            None => self.ready.push(new),
        }
        self.oldest = (self.oldest + 1) % READY_MAX;
    }

    /// Lets a script that is ready be found by its text, too.
    pub fn keep_body(&mut self, program: &Rc<Program>, body: &[u8]) {
        let is_it = |ready: &&mut Ready| Rc::ptr_eq(&ready.program, program);
        if body.len() <= BODY_BYTES_MAX
            && let Some(ready) = self.ready.iter_mut().find(is_it)
        {
            ready.body = Some(body.into());
        }
    }
}
