//! The gateway's own command-line options. All others are directives of the node.

use std::path::PathBuf;

pub(crate) const HELP: &str = "\
One address for a Holdfast cluster, for clients without cluster support.

Usage: holdfast-node gateway --nodes HOST:PORT[,...] [OPTION ...] [FILE] [--directive value ...]

Options:
  --nodes HOST:PORT[,...]    Bus ports of some nodes. Every address of a name is tried.
  --hosts-file PATH          Resolve names in this file first, which has the format of /etc/hosts
  --request-timeout SECONDS  How long a request waits for a node that can run it (default 15)
  --drain-delay SECONDS      How long to go on as usual after SIGTERM (default 5)
  --drain-timeout SECONDS    When to exit after SIGTERM, even with clients left (default 25)
  --split-transactions yes   Divide MSET, DEL and the like, and a transaction without WATCH, by
                             slot instead of refusing them. They are then atomic only within a slot.
  --close-on-failure yes     Close a connection instead of answering UNKNOWN or CLUSTERDOWN

The directives are those of the node. control-password-file is required, with the nodes' password.
Also used: bind, port, tls-*, admin-port, protected-mode, maxclients, maxmemory, timeout,
tcp-keepalive, client-query-buffer-limit, proto-max-bulk-len, dynamic-hz, logfile, log-format and
loglevel. Commands keep their original names, whatever rename-command says. Without a FILE,
maxclients defaults to 20000.";

/// A Service does not spread clients evenly, and a pod takes over those of one that stops.
const CLIENTS_MAX: &str = "20000";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Options {
    pub(super) seeds: Vec<(String, u16)>,
    pub(super) hosts_file: Option<PathBuf>,
    pub(super) request_timeout_ms: u64,
    pub(super) drain_delay_ms: u64,
    pub(super) drain_timeout_ms: u64,
    pub(super) splits_transactions: bool,
    pub(super) closes_on_failure: bool,
}

impl Options {
    /// Returns the options and the remaining arguments.
    pub(crate) fn parse(args: &[String]) -> Result<(Self, Vec<String>), String> {
        let mut options = Self {
            seeds: Vec::new(),
            hosts_file: None,
            request_timeout_ms: 15_000,
            drain_delay_ms: 5000,
            drain_timeout_ms: 25_000,
            splits_transactions: false,
            closes_on_failure: false,
        };
        let (mut args, mut rest) = (args.iter(), Vec::new());
        while let Some(name) = args.next() {
            let mut value = || args.next().ok_or_else(|| format!("{name} needs a value"));
            match name.as_str() {
                "--nodes" => {
                    let seeds: Result<Vec<_>, _> = value()?.split(',').map(seed).collect();
                    options.seeds.extend(seeds?);
                }
                "--hosts-file" => options.hosts_file = Some(value()?.into()),
                "--request-timeout" => options.request_timeout_ms = millis(name, value()?, 1)?,
                "--drain-delay" => options.drain_delay_ms = millis(name, value()?, 0)?,
                "--drain-timeout" => options.drain_timeout_ms = millis(name, value()?, 0)?,
                "--split-transactions" => options.splits_transactions = is_yes(name, value()?)?,
                "--close-on-failure" => options.closes_on_failure = is_yes(name, value()?)?,
                _ => rest.push(name.clone()),
            }
        }
        if options.seeds.is_empty() {
            return Err("--nodes is missing; give the bus port of a node, as HOST:PORT".into());
        }
        if rest.first().is_none_or(|first| first.starts_with("--")) {
            rest.splice(..0, ["--maxclients".to_owned(), CLIENTS_MAX.to_owned()]);
        }
        Ok((options, rest))
    }
}

fn seed(text: &str) -> Result<(String, u16), String> {
    let parsed = text.rsplit_once(':').and_then(|(host, port)| {
        let host = host.trim_start_matches('[').trim_end_matches(']');
        Some((host.to_owned(), port.parse().ok()?))
            .filter(|(_, port)| !host.is_empty() && *port > 0)
    });
    parsed.ok_or_else(|| format!("--nodes: '{text}' is not HOST:PORT, such as 10.0.0.1:16379"))
}

fn is_yes(name: &str, text: &str) -> Result<bool, String> {
    let wrong = || format!("{name}: '{text}' is neither yes nor no");
    matches!(text, "yes" | "no").then_some(text == "yes").ok_or_else(wrong)
}

fn millis(name: &str, text: &str, least: u64) -> Result<u64, String> {
    const SECONDS_MAX: u64 = 86_400;
    let seconds = text.parse().ok().filter(|seconds| (least..=SECONDS_MAX).contains(seconds));
    let wrong = || format!("{name}: '{text}' is not a number from {least} to {SECONDS_MAX}");
    seconds.map(|seconds| seconds * 1000).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<(Options, Vec<String>), String> {
        Options::parse(&line.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn options_are_taken_out_and_a_bad_one_is_named() {
        let (options, rest) =
            parse("--nodes a:1,[::1]:2 my.conf --port 7 --drain-delay 0").unwrap();
        assert_eq!(options.seeds, [("a".into(), 1), ("::1".into(), 2)]);
        assert_eq!((options.drain_delay_ms, rest.join(" ")), (0, "my.conf --port 7".into()));
        for (line, name) in [
            ("--port 7", "--nodes"),
            ("--nodes a", "--nodes"),
            ("--nodes a:1 --request-timeout 0", "--request-timeout"),
            ("--nodes a:1 --split-transactions on", "--split-transactions"),
            ("--nodes a:1 --hosts-file", "--hosts-file"),
        ] {
            assert!(parse(line).unwrap_err().starts_with(name), "{line}");
        }
    }
}
