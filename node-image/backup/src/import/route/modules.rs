//! Routes the requests for the types that Redis has in modules.
//!
//! Redis replicates most of them as the client sent them. Their result can then depend on its
//! clock, its random numbers, or its configured defaults. A node logs what it has decided instead.
//! Redis 8.8 does not replicate a VADD that replaces a vector, so a cutover copies each set again.

use std::collections::BTreeMap;

use holdfast_wire::resp::Value;

use super::Router;
use super::request::Keys;
use crate::error::Result;
use crate::import::source::Primary;
use crate::net::text;
use crate::scratch::is_one_of;
use crate::target::{Target, decode};

/// The first byte of the payload of a module's value.
const MODULE_VALUE: u8 = 7;

/// How the payload of a vector set starts.
const VECTOR_SET: &[u8] = b"\x07\x81\xbd\xe7\x2d\xa2\xbb\x1e";

/// Directives of Redis 8, and the commands that depend on them.
struct Family {
    pattern: &'static str,
    commands: &'static [&'static str],
    /// With the values that a node uses.
    directives: &'static [(&'static str, &'static str)],
}

const FAMILIES: [Family; 3] = [
    Family {
        pattern: "bf-*",
        commands: &["bf.add", "bf.madd", "bf.insert", "bf.reserve"],
        directives: &[
            ("bf-error-rate", "0.01"),
            ("bf-initial-size", "100"),
            ("bf-expansion-factor", "2"),
        ],
    },
    Family {
        pattern: "cf-*",
        commands: &["cf.add", "cf.addnx", "cf.insert", "cf.insertnx", "cf.reserve"],
        directives: &[
            ("cf-bucket-size", "2"),
            ("cf-initial-size", "1024"),
            ("cf-max-iterations", "20"),
            ("cf-expansion-factor", "1"),
            ("cf-max-expansions", "32"),
        ],
    },
    Family {
        pattern: "ts-*",
        commands: &["ts.add", "ts.madd", "ts.incrby", "ts.decrby", "ts.create"],
        directives: &[
            ("ts-compaction-policy", ""),
            ("ts-retention-policy", "0"),
            ("ts-duplicate-policy", "block"),
            ("ts-chunk-size-bytes", "4096"),
            ("ts-encoding", "compressed"),
            ("ts-ignore-max-time-diff", "0"),
            ("ts-ignore-max-val-diff", "0"),
        ],
    },
];

/// How the source's directives of a family compare with a node's defaults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Defaults {
    Same,
    Other,
    /// CONFIG GET is forbidden, or the module takes its settings as arguments.
    Unknown,
}

impl Family {
    /// `reply` is that to CONFIG GET.
    fn judge(&self, reply: &Value) -> Defaults {
        let pairs = reply.as_array().unwrap_or_default().as_chunks().0;
        let mut verdict = Defaults::Same;
        for (name, usual) in self.directives {
            let value = pairs.iter().find(|[own, _]| text(own) == *name).map(|[_, it]| text(it));
            let is_same_number =
                |value: &str| value.parse::<f64>().is_ok_and(|number| Ok(number) == usual.parse());
            match value {
                None => verdict = Defaults::Unknown,
                Some(value) if value.eq_ignore_ascii_case(usual) || is_same_number(&value) => {}
                Some(_) => return Defaults::Other,
            }
        }
        verdict
    }
}

/// What is known about the source's modules.
pub(super) struct Modules {
    is_holdfast: bool,
    /// For each of [`FAMILIES`], once the source has used it.
    defaults: [Option<Defaults>; FAMILIES.len()],
    /// A JSON write may have had another effect on a node. Each further one would interrupt the
    /// stream, so none is replayed that has a path.
    doubts_paths: bool,
}

impl Modules {
    pub(super) fn of(primary: &Primary) -> Self {
        Self { is_holdfast: primary.is_holdfast, defaults: Default::default(), doubts_paths: false }
    }

    /// Call for each request after which a node has marked keys as inexact.
    pub(super) fn recall(&mut self, args: &[&[u8]]) {
        self.doubts_paths |= json_paths(args).next().is_some();
    }

    fn family(&self, args: &[&[u8]]) -> Option<usize> {
        FAMILIES.iter().position(|family| !self.is_holdfast && is_one_of(args, family.commands))
    }

    /// Whether running the request again may not give what the source has.
    pub(super) fn is_inexact(&self, args: &[&[u8]]) -> bool {
        let is = |names: &[&str]| is_one_of(args, names);
        let mut times = args.iter().skip(2).step_by(3);
        let uses_clock = if is(&["ts.incrby", "ts.decrby"]) {
            let mut options =
                args.iter().skip(3).skip_while(|it| !is_one_of(&[it], &["timestamp"]));
            options.nth(1).is_none_or(|time| *time == b"*")
        } else {
            is(&["ts.add"]) && args.get(2).is_some_and(|time| *time == b"*")
                || is(&["ts.madd"]) && times.any(|time| *time == b"*")
        };
        // Redis compresses a t-digest whenever it is read, which no stream shows.
        let varies = is(&["topk.add", "topk.incrby", "tdigest.add", "tdigest.merge"])
            || is(&["json.del", "json.forget"]) && args.get(2).is_some_and(|it| may_empty(it))
            // Redis 8.12 has negative increments and CELL_SIZE.
            || is(&["cms.incrby"]) && args.iter().skip(3).step_by(2).any(|it| it.starts_with(b"-"))
            || is(&["cms.initbydim", "cms.initbyprob"]) && args.len() > 4;
        // Newer versions have more filters, and create missing parents beside those that match.
        let creates = is(&["json.set", "json.mset", "json.merge"]);
        let varies = varies
            || json_paths(args).any(|path| {
                path.contains(&b'?')
                    || creates
                        && (path.iter().any(|it| b"*,:".contains(it))
                            || path.windows(2).any(|it| it == b".."))
            });
        uses_clock
            || self.doubts_paths && json_paths(args).next().is_some()
            || varies && !self.is_holdfast
            || self.family(args).is_some_and(|at| self.defaults[at] == Some(Defaults::Other))
    }
}

/// The paths of a JSON write, except the root.
fn json_paths<'a>(args: &'a [&'a [u8]]) -> impl Iterator<Item = &'a [u8]> {
    let is_json = args
        .first()
        .and_then(|name| name.get(..5))
        .is_some_and(|it| it.eq_ignore_ascii_case(b"json."));
    let count =
        if is_json && is_one_of(args, &["json.mset"]) { args.len() } else { usize::from(is_json) };
    args.iter().copied().skip(2).step_by(3).take(count).filter(|path| !matches!(*path, b"$" | b"."))
}

/// Whether deleting a path may leave an empty root, which only some versions of Redis then remove.
fn may_empty(path: &[u8]) -> bool {
    let path = path.strip_prefix(b"$").unwrap_or(path);
    let path = path.strip_prefix(b".").unwrap_or(path);
    let is_nested = path.iter().position(|byte| b".[".contains(byte)).is_some_and(|at| at > 0);
    !path.is_empty() && !is_nested
}

impl Router {
    /// Call for each key of the snapshot.
    pub(crate) fn note_loaded(&mut self, db: usize, key: &[u8], value: &holdfast_store::Value) {
        if let (false, holdfast_store::Value::Object(object)) = (self.modules.is_holdfast, value)
            && object.data_type().name == "vectorset"
        {
            self.recopies.add_silent(db, key);
        }
    }

    /// Tracks the vector sets that a request creates, moves from the first database, or deletes.
    pub(super) fn follow_vector_sets(&mut self, dbs: [usize; 2], args: &[&[u8]], keys: &Keys<'_>) {
        let (is, [db, to_db]) = (|names: &[&str]| is_one_of(args, names), dbs);
        let silent = &mut self.recopies.silent;
        let is_known = |key: &&[u8]| !silent.is_empty() && silent.contains(&(db, key.to_vec()));
        let is_moved = is(&["rename", "renamenx", "copy", "move"]) && keys.all.iter().any(is_known);
        let is_restored = is(&["restore", "restore-asking"])
            && args.get(3).is_some_and(|payload| payload.starts_with(VECTOR_SET));
        if !self.modules.is_holdfast && (is(&["vadd"]) || is_moved || is_restored) {
            keys.written.iter().for_each(|key| self.recopies.add_silent(to_db, key));
        } else if !silent.is_empty() && is(&["del", "unlink"]) {
            keys.all.iter().for_each(|key| _ = silent.remove(&(db, key.to_vec())));
        }
    }

    /// Reads the source's defaults at the first request that depends on them.
    pub(super) fn learn_defaults(&mut self, args: &[&[u8]], primary: &mut Primary) -> Result {
        let unread = self.modules.family(args).filter(|at| self.modules.defaults[*at].is_none());
        let Some(at) = unread else { return Ok(()) };
        let pattern = FAMILIES[at].pattern;
        let defaults = FAMILIES[at].judge(&primary.server.try_call(&["CONFIG", "GET", pattern])?);
        self.modules.defaults[at] = Some(defaults);
        match defaults {
            Defaults::Same => {}
            Defaults::Other => tracing::warn!(
                "The source has changed its {pattern} directives, so the keys that depend on them \
                 are copied whole. After the cutover, new keys get the usual defaults."
            ),
            Defaults::Unknown => {
                self.is_reliable = false;
                tracing::info!(
                    "The source does not report its {pattern} directives, so the cutover will \
                     compare every key."
                );
            }
        }
        Ok(())
    }

    /// JSON.MSET and TS.MADD. A sample can change a destination, so their order is kept. The paths
    /// of one document are resolved together, so they stay in one request.
    pub(super) fn write_triples(
        &mut self,
        db: usize,
        args: &[&[u8]],
        target: &mut Target,
    ) -> Result {
        let Some((name, rest)) = args.split_first() else { return Ok(()) };
        if is_one_of(args, &["ts.madd"]) {
            return rest
                .chunks(3)
                .try_for_each(|it| self.write(db, &[&[*name], it].concat(), target));
        }
        let mut by_key = BTreeMap::new();
        for triple @ [key, ..] in rest.as_chunks::<3>().0 {
            by_key.entry(key).or_insert_with(|| vec![*name]).extend(triple);
        }
        by_key.values().try_for_each(|args| self.write(db, args, target))
    }
}

/// Tracks the compaction rules that a request creates or moves, and refuses one across slots. False
/// if only the source can show what has become of them.
pub(super) fn follow_links(db: usize, args: &[&[u8]], target: &mut Target) -> Result<bool> {
    let is = |names: &[&str]| is_one_of(args, names);
    match *args {
        [_, source, destination, ..] if is(&["ts.createrule"]) => {
            target.check_rule(source, destination)?;
            [source, destination].iter().for_each(|key| target.note_linked(key));
        }
        [_, from, to] if is(&["rename", "renamenx"]) && target.may_have_links(from) => {
            target.note_renamed(from, to);
            return Ok(target.can_link(from, to));
        }
        [_, key, _, payload @ [MODULE_VALUE, ..], ..] if is(&["restore", "restore-asking"]) => {
            let entry = decode(key, Some(payload), None)?;
            entry.iter().try_for_each(|(value, _)| target.note_value(db, key, value))?;
        }
        _ => {}
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_inexact(modules: &Modules, line: &str) -> bool {
        modules.is_inexact(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    }

    #[test]
    fn what_redis_decides_after_it_has_replicated_a_request_is_copied() {
        let [redis, node] = [false, true].map(|is_holdfast| Modules {
            is_holdfast,
            defaults: Default::default(),
            doubts_paths: false,
        });
        for (line, from_redis, from_node) in [
            ("TS.ADD k * 1", true, true),
            ("TS.ADD k 5 1 LABELS a *", false, false),
            ("TS.MADD a 5 1 b * 1", true, true),
            ("TS.MADD * 5 1", false, false),
            ("TS.INCRBY timestamp 1", true, true),
            ("TS.DECRBY k 1 TIMESTAMP *", true, true),
            ("TS.INCRBY k 1 RETENTION 9 timestamp 5", false, false),
            ("CMS.INCRBY k a 1 b -1", true, false),
            ("CMS.INCRBY k -a 1", false, false),
            ("CMS.INITBYDIM k 4 2 CELL_SIZE 4", true, false),
            ("TOPK.ADD k a", true, false),
            ("TOPK.INCRBY k a 5", true, false),
            ("TDIGEST.ADD k 1", true, false),
            ("JSON.DEL k $.a", true, false),
            ("JSON.FORGET k $..a", true, false),
            ("JSON.DEL k $.a[0]", false, false),
            ("JSON.SET k $.a.b *", false, false),
            ("JSON.MSET k $ 1 k $.*.b 1", true, false),
            ("JSON.NUMINCRBY k $.a[?(@.b)].c 1", true, false),
            ("JSON.DEL k $", false, false),
            ("CMS.INCRBY k a 1", false, false),
        ] {
            let verdicts = [&redis, &node].map(|modules| is_inexact(modules, line));
            assert_eq!(verdicts, [from_redis, from_node], "{line}");
        }
    }

    #[test]
    fn other_defaults_make_only_their_own_family_inexact() {
        let judge = |line: &str| {
            let reply = line.split(' ').map(|text| Value::Bulk(text.as_bytes().into())).collect();
            FAMILIES[0].judge(&Value::Array(reply))
        };
        let same = "bf-initial-size 100 bf-error-rate 0.010000 bf-expansion-factor 2";
        assert_eq!(judge(same), Defaults::Same);
        assert_eq!(judge("bf-initial-size 100"), Defaults::Unknown);
        let defaults = [Some(judge(&same.replace("0.01", "0.02"))), None, None];
        let modules = Modules { is_holdfast: false, defaults, doubts_paths: false };
        assert!(is_inexact(&modules, "BF.ADD k a") && !is_inexact(&modules, "CF.ADD k a"));
    }
}
