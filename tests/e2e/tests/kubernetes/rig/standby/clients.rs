//! Writers of numbered transactions, readers of a standby, and the checks of what they saw.
//!
//! Each transaction appends its number to a list and raises the list's counter. Every tenth also
//! adds a key. Nothing is deleted, and no request is repeated.

use std::collections::BTreeSet;
use std::time::Duration;

pub(super) use holdfast_testkit::history::Outcome;
use holdfast_testkit::history::{Violation, violations};
use holdfast_testkit::writer::Writer;
use holdfast_testkit::{Connection, content, text};

use super::regions::{Site, connect, now_ms};

/// Their hash tags are the numbers below this, two in each quarter of the slots.
const LISTS: usize = 8;
const PAUSE: Duration = Duration::from_millis(40);

/// Its number is its index in the history of its list.
#[derive(Debug, Clone, Copy)]
pub(super) struct Write {
    pub(super) region: &'static str,
    pub(super) sent_ms: i64,
    pub(super) ended_ms: i64,
    pub(super) outcome: Outcome,
}

/// What one transaction on a standby saw.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sample {
    pub(super) at_ms: i64,
    pub(super) length: u64,
    pub(super) counter: u64,
    /// Of the whole shard that has the list.
    pub(super) keys: u64,
}

/// A client of one slot. It begins at the Service, and follows redirects with its next request.
struct Client {
    seed: String,
    redirect: Option<String>,
    node: Option<Connection>,
}

impl Client {
    fn new(seed: &str) -> Self {
        Self { seed: seed.to_owned(), redirect: None, node: None }
    }

    /// The reply to EXEC.
    fn transact(&mut self, lines: &[String]) -> Result<String, Outcome> {
        let host = self.redirect.take().unwrap_or_else(|| self.seed.clone());
        let node = self.node.take().or_else(|| connect(&host, Duration::from_secs(2)));
        let mut node = node.ok_or(Outcome::Refused)?;
        let request = format!("MULTI\r\n{}\r\nEXEC\r\n", lines.join("\r\n"));
        node.write(request.as_bytes()).map_err(|_| Outcome::Unknown)?;
        let replies: Result<Vec<_>, _> = (0..lines.len() + 2).map(|_| node.read()).collect();
        let mut replies = replies.map_err(|_| Outcome::Unknown)?;
        let moved = replies.iter().find_map(|reply| reply.strip_prefix("-MOVED "));
        self.redirect = moved.and_then(|it| Some(it.split_once(' ')?.1.rsplit_once(':')?.0.into()));
        self.node = self.redirect.is_none().then_some(node);
        replies.pop().filter(|reply| reply.starts_with('[')).ok_or(Outcome::Refused)
    }
}

/// A thread for each list. They stop when this is dropped.
pub(super) struct Clients<T>(Vec<Writer<Vec<T>>>);

/// Gets the list, the number of results so far, and the region that the client leads to.
type Attempt<T> = fn(&mut Client, usize, usize, &'static str) -> Option<T>;

impl<T: Send + 'static> Clients<T> {
    fn start(sites: &[Site<'_>], attempt: Attempt<T>) -> Self {
        let seeds: Vec<_> =
            sites.iter().map(|it| (it.region, it.world.service_ip(it.name))).collect();
        let threads = (0..LISTS).map(|list| {
            let mut clients: Vec<_> = seeds.iter().map(|it| (it.0, Client::new(&it.1))).collect();
            let mut count = 0;
            Writer::start(PAUSE, move |_| {
                let mut results = Vec::new();
                for (region, client) in &mut clients {
                    results.extend(attempt(client, list, count + results.len(), region));
                }
                count += results.len();
                Some(results)
            })
        });
        Self(threads.collect())
    }

    /// The results of each list.
    pub(super) fn stop(self) -> Vec<Vec<T>> {
        self.0.into_iter().map(|writer| writer.stop().into_iter().flatten().collect()).collect()
    }
}

/// Each writer tries all of these clusters in turn, whichever has accepted its last write.
pub(super) fn write_to(sites: &[Site<'_>]) -> Clients<Write> {
    Clients::start(sites, |client, list, number, region| {
        let mut lines =
            vec![format!("RPUSH {{{list}}}list {number}"), format!("INCR {{{list}}}count")];
        lines.extend(number.is_multiple_of(10).then(|| format!("SET {{{list}}}{number} 1")));
        let sent_ms = now_ms();
        let outcome = client.transact(&lines).err().unwrap_or(Outcome::Acknowledged);
        Some(Write { region, sent_ms, ended_ms: now_ms(), outcome })
    })
}

/// The keyed commands make sure that the node which counts its keys serves the shard.
pub(super) fn read_from(site: Site<'_>) -> Clients<Sample> {
    Clients::start(&[site], |client, list, _, _| {
        let lines =
            [format!("LLEN {{{list}}}list"), format!("GET {{{list}}}count"), "DBSIZE".into()];
        let reply = client.transact(&lines).ok()?.replace("(nil)", "0");
        let numbers =
            reply.trim_matches(['[', ']']).split(", ").map(|it| it.parse().expect(&reply));
        let numbers: Vec<u64> = numbers.collect();
        Some(Sample { at_ms: now_ms(), length: numbers[0], counter: numbers[1], keys: numbers[2] })
    })
}

/// The writes that a cluster lacks and that were not refused, by list and with their numbers.
/// Panics if it has a write twice, out of order or after a refusal.
pub(super) fn missing(site: Site<'_>, history: &[Vec<Write>]) -> Vec<Vec<(usize, Write)>> {
    let of_list = |(numbers, writes): (Vec<usize>, &Vec<Write>)| {
        let ids: Vec<_> = numbers.iter().map(|number| *number as u64).collect();
        let mut found = violations((0..).zip(writes.iter().map(|it| it.outcome)), &ids);
        found.retain(|it| it.1 != Violation::Lost);
        assert_eq!(found, [], "{numbers:?}");
        let present: BTreeSet<_> = numbers.into_iter().collect();
        let absent = writes.iter().copied().enumerate().filter(|it| !present.contains(&it.0));
        absent.filter(|(_, write)| write.outcome != Outcome::Refused).collect()
    };
    lists(site).into_iter().zip(history).map(of_list).collect()
}

/// The numbers in each list.
pub(super) fn lists(site: Site<'_>) -> Vec<Vec<usize>> {
    let mut nodes = site.primaries();
    let read = |list| {
        let key = format!("{{{list}}}list");
        let owner = nodes.iter_mut().position(|node| node.text(&format!("EXISTS {key}")) == "1");
        let owner = owner.unwrap_or_else(|| panic!("the {} has no {key}", site.region));
        let numbers = content::list(&mut nodes[owner], &format!("LRANGE {key} 0 -1"));
        numbers.iter().map(|number| text(number).parse().unwrap()).collect()
    };
    (0..LISTS).map(read).collect()
}

pub(super) fn acknowledged<'a>(
    writes: impl IntoIterator<Item = &'a Write>,
) -> impl Iterator<Item = &'a Write> {
    writes.into_iter().filter(|write| write.outcome == Outcome::Acknowledged)
}
