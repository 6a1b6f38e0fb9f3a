//! Remembers recent Lua scripts, so that EVALSHA finds its script on any shard.
//!
//! On one server, a script that EVAL or SCRIPT LOAD has sent stays available. Here it may be needed
//! by another shard, a promoted replica or a shard that did not exist then. So the gateway loads it
//! before an EVALSHA, until that node has shown that it has it.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use holdfast_wire::resp::request::encode;
use sha1::{Digest, Sha1};

const BYTES_MAX: usize = 4 * 1024 * 1024;
pub(crate) const SCRIPTS_MAX: usize = 1000;

pub(crate) type Sha = [u8; 20];

#[derive(Default)]
pub(crate) struct Scripts {
    /// The request that loads each script.
    loads: BTreeMap<Sha, Rc<[u8]>>,
    oldest_first: VecDeque<Sha>,
    bytes: usize,
}

impl Scripts {
    pub(crate) fn remember(&mut self, script: &[u8]) {
        if script.len() > BYTES_MAX / 4 {
            return;
        }
        let sha: Sha = Sha1::digest(script).into();
        if self.loads.contains_key(&sha) {
            return;
        }
        let load: Rc<[u8]> = encode(&[&b"SCRIPT"[..], b"LOAD", script]).into();
        self.bytes += load.len();
        self.loads.insert(sha, load);
        self.oldest_first.push_back(sha);
        while (self.bytes > BYTES_MAX || self.loads.len() > SCRIPTS_MAX)
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.bytes -= self.loads.remove(&oldest).map_or(0, |load| load.len());
        }
    }

    pub(crate) fn load_request(&self, sha: &Sha) -> Option<Rc<[u8]>> {
        self.loads.get(sha).cloned()
    }
}

pub(crate) fn parse_sha(hex: &[u8]) -> Option<Sha> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let (pairs, []) = hex.as_chunks::<2>() else { return None };
    let bytes = pairs.iter().map(|[high, low]| Some((digit(high)? << 4 | digit(low)?) as u8));
    bytes.collect::<Option<Vec<u8>>>()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_is_found_by_its_digest_until_newer_ones_replace_it() {
        let sha = parse_sha(b"E0E1F9FABFC9D4800C877A703B823AC0578FF8DB").unwrap();
        let mut scripts = Scripts::default();
        scripts.remember(b"return 1");
        assert!(scripts.load_request(&sha).unwrap().ends_with(b"return 1\r\n"));
        (0..SCRIPTS_MAX).for_each(|n| scripts.remember(format!("return 1 + {n}").as_bytes()));
        assert_eq!(scripts.load_request(&sha), None);
    }
}
