//! Appends to lists in all shards, and remembers when each write was sent and acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_e2e::World;
use holdfast_testkit::writer::Writer;
use holdfast_testkit::{content, text};

use super::{connect, primaries};

pub(crate) fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

/// An element is the time at which it was sent. This maps it to that of its acknowledgement.
type Acks = BTreeMap<i64, i64>;
type Lists = BTreeMap<String, Vec<i64>>;

pub(crate) struct Writers(Vec<(String, Writer<(i64, i64)>)>);

/// The lists as the original cluster had them in the end. A failover may have lost some writes.
pub(crate) struct History(Lists, BTreeMap<String, Acks>);

fn write(key: String, seed: String, password: String, pause: Duration) -> Writer<(i64, i64)> {
    let mut node = None;
    Writer::start(pause, move |_| {
        node = node.take().or_else(|| connect(&seed, 6379, &password));
        let sent_ms = now_ms();
        let reply =
            node.as_mut().map_or_default(|node| node.text(&format!("RPUSH {key} {sent_ms}")));
        if reply.parse::<u64>().is_ok() {
            return Some((sent_ms, now_ms()));
        }
        let host = reply.strip_prefix("-MOVED ").and_then(|rest| rest.split([' ', ':']).nth(1));
        node = host.and_then(|host| connect(host, 6379, &password));
        None
    })
}

fn lists(world: &World, name: &str) -> Lists {
    let mut lists = Lists::new();
    for mut node in primaries(world, name) {
        for key in content::list(&mut node, "KEYS list*").iter().map(text) {
            let list = content::list(&mut node, &format!("LRANGE {key} 0 -1"));
            assert!(
                lists
                    .insert(key, list.iter().map(|at| text(at).parse().unwrap()).collect())
                    .is_none()
            );
        }
    }
    lists
}

impl Writers {
    pub(crate) fn start(world: &World, name: &str, lists: u32, pause: Duration) -> Self {
        let (seed, password) = (world.service_ip(name), world.password(name));
        let start = |key: String| (key.clone(), write(key, seed.clone(), password.clone(), pause));
        Self((0..lists).map(|number| start(format!("list{number}"))).collect())
    }

    pub(crate) fn finish(self, world: &World, name: &str) -> History {
        let acks =
            self.0.into_iter().map(|(key, one)| (key, Acks::from_iter(one.stop()))).collect();
        let history = History(lists(world, name), acks);
        println!("{} writes, {} lost", history.1.values().flatten().count(), history.lost());
        history
    }
}

impl History {
    /// Counts the acknowledged writes that the original cluster did not have in the end.
    pub(crate) fn lost(&self) -> usize {
        let lost = |(key, acks): (&String, &Acks)| {
            let kept: BTreeSet<_> = self.0[key].iter().collect();
            acks.keys().filter(|at| !kept.contains(at)).count()
        };
        self.1.iter().map(lost).sum()
    }

    /// Each list is a prefix, with every write before `from_ms` and none after `to_ms`.
    pub(crate) fn check(&self, world: &World, name: &str, from_ms: i64, to_ms: i64) {
        let mut restored = lists(world, name);
        for (key, original) in &self.0 {
            let list = restored.remove(key).unwrap_or_default();
            let rest =
                original.strip_prefix(&*list).unwrap_or_else(|| panic!("{key} is no prefix"));
            let missing =
                rest.iter().filter_map(|at| self.1[key].get(at)).find(|at| **at < from_ms);
            assert_eq!(
                (missing, list.last().filter(|at| **at > to_ms)),
                (None, None),
                "{name}: {key}"
            );
        }
    }
}
