//! The commands, from their arguments to their replies, on a real store and index.

mod definitions;
mod divisions;
mod queries;
mod valkey;

use holdfast_store::hash::Hash;
use holdfast_store::{HashSeed, Store, StoreConfig, Value};
use holdfast_types::harness::{Memory, shown};
use holdfast_wire::resp::{ReplyBuf, request, value};
use holdfast_wire::slot::SlotSet;

use super::*;
use crate::aggregate::UNFOLDABLE;
use crate::cluster::SharedCursors;
use crate::index::{Index, Source};
use crate::run::Run;

/// A node that answers each query in parts, as shards would.
struct Server {
    store: Store,
    catalog: Catalog,
    cursors: SharedCursors,
    settings: Settings,
    parts: Vec<SlotSet>,
    now_ms: i64,
    /// The id of the last cursor.
    cursor_id: u64,
    /// How many rows the parts have sent for the last query.
    rows_sent: usize,
    /// How often the parts were asked.
    reads: usize,
    /// How far the clock advances each time that a join reads it.
    tick_ms: f64,
    bytes_max: usize,
}

impl Server {
    fn new() -> Self {
        Self {
            store: Store::new(StoreConfig {
                databases: 1,
                cluster: false,
                seed: HashSeed([5; 16]),
            }),
            catalog: Catalog::default(),
            cursors: SharedCursors::default(),
            settings: Settings {
                default_dialect: 2,
                results_max: 1000,
                streams: true,
                ..Settings::default()
            },
            parts: vec![SlotSet::full()],
            now_ms: 1,
            cursor_id: 0,
            rows_sent: 0,
            reads: 0,
            tick_ms: 0.0,
            bytes_max: usize::MAX,
        }
    }

    /// Index `i` with four products. A vector is one byte.
    fn with_products() -> Self {
        let mut server = Self::new();
        server.check(
            r#"
            FT.CREATE i PREFIX 1 p PAYLOAD_FIELD pay SCHEMA name TEXT SORTABLE price NUMERIC
                color TAG v-1 AS v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2 => OK
            HSET p1 name "Red shoes" price 10.50 color red v-1 "\x01" pay aa => OK
            HSET p2 name "red red dress" price 30 color red,new v-1 "\x02" pay ab => OK
            HSET p3 name "blue shoes" price 20 color blue v-1 "\x04" note x => OK
            HSET p10 name hat v-1 "\x08" => OK
            "#,
        );
        server
    }

    /// Each entry is a request, ` => ` and its reply, or `-` and a part of its error. An entry goes
    /// on in lines that are indented more.
    #[track_caller]
    fn check(&mut self, script: &str) {
        let script = script.replace(&format!("\n{:16}", ""), " ");
        for line in script.trim().lines() {
            let (request, expected) = line.rsplit_once(" => ").unwrap();
            let seen = self.say(request);
            let is_error = seen.starts_with('-')
                && expected.strip_prefix('-').is_some_and(|part| seen.contains(part));
            assert!(
                is_error || seen == expected,
                "{}\n gave {seen}\n  not {expected}",
                request.trim()
            );
        }
    }

    /// The reply on one line, without quotes and commas.
    fn say(&mut self, line: &str) -> String {
        let args = request::split_words(line.trim().as_bytes()).unwrap();
        match self.run(&args.iter().map(Vec::as_slice).collect::<Vec<_>>()) {
            Ok(reply) => {
                let (value, len) = value::Parser::default().next(&reply).unwrap().unwrap();
                assert_eq!(len, reply.len(), "more than one reply");
                shown(&value).replace('"', "").replace(", ", " ")
            }
            Err(error) => format!("-{}", error.0),
        }
    }

    fn run(&mut self, args: &[&[u8]]) -> Result<Vec<u8>, Error> {
        if let [b"HSET", key, pairs @ ..] = args {
            let mut hash = Hash::new();
            pairs.chunks(2).for_each(|it| _ = hash.set(it[0], it[1], &self.store.limits()));
            self.store.insert(0, key, Value::Hash(hash.into()), None, self.now_ms);
            return Ok(b"+OK\r\n".to_vec());
        }
        if let [b"JSON.SET", key, ..] = args {
            let (mut memory, mut reply) = (Memory::new(0), ReplyBuf::default());
            memory.run(args, &mut reply);
            let value = Value::Object(memory.keys.remove(*key).unwrap());
            self.store.insert(0, key, value, None, self.now_ms);
            return Ok(reply.into_bytes());
        }
        let args = args.iter().map(|arg| arg.to_vec()).collect();
        let mut command = Command { db: 0, args, settings: self.settings.clone() };
        self.execute(&command).or_else(|error| {
            command.settings.streams = false;
            if error == UNFOLDABLE { self.execute(&command) } else { Err(error) }
        })
    }

    fn execute(&mut self, command: &Command) -> Result<Vec<u8>, Error> {
        let (cursors, now_ms) = (self.cursors.clone(), self.now_ms);
        match command.plan(&self.catalog)?.action {
            Action::Reply(reply) => Ok(reply),
            Action::Change { edits, reply, .. } => {
                self.catalog.merge(&self.catalog.change(edits, now_ms, 0));
                Ok(reply)
            }
            Action::Cursor { id, deletes: true, .. } => {
                cursors.with(|all| all.delete(id, &command.args[2], 0))
            }
            Action::Cursor { id, count, .. } => {
                cursors.read(command, (id, count), now_ms, |_, next| {
                    let Action::Read(read) = next.plan(&self.catalog)?.action else { panic!() };
                    let Joined::Cursor(batch) = self.read(read)? else { panic!() };
                    Ok(batch)
                })
            }
            Action::Read(read) => match self.read(read)? {
                Joined::Reply(reply) => Ok(reply),
                Joined::Cursor(cursor) => {
                    self.cursor_id += 1;
                    cursors.with(|all| all.open((cursor, command), self.cursor_id, now_ms))
                }
            },
        }
    }

    /// Every query takes 5 ms.
    fn read(&mut self, mut read: Read) -> Result<Joined, Error> {
        (read.bytes_max, self.reads) = (self.bytes_max, self.reads + 1);
        let parts = self.answers(&read)?;
        self.rows_sent = parts.iter().flatten().map(|it| it.rows.len()).sum();
        let clock = std::cell::Cell::new(5.0);
        let elapsed_ms = || clock.replace(clock.get() + self.tick_ms);
        read.join(parts, Progress { indexed: 1.0, cursors: self.cursors.len() }, &elapsed_ms)
    }

    /// Of each shard, to each task.
    fn answers(&self, read: &Read) -> Result<Vec<Vec<crate::rows::Rows>>, Error> {
        let source = Source { store: &self.store, db: 0, now_ms: self.now_ms };
        let mut index = Index::new(Schema::parse(self.catalog.get(&read.index).unwrap())?, 1);
        self.store.keys(0).for_each(|view| index.refresh(&source, view.key));
        let answer = |slots| {
            let answers = read.tasks.iter().map(|task| {
                let mut run = Run::new(task.clone());
                std::iter::repeat_with(|| run.step(&index, &source, slots))
                    .find_map(Result::transpose)
                    .unwrap()
            });
            answers.collect::<Result<Vec<_>, _>>()
        };
        self.parts.iter().map(answer).collect()
    }
}

#[test]
fn every_command_has_a_page_and_every_other_page_a_reason() {
    let lines: Vec<_> = MANUAL.lines().chain([""]).collect();
    let pages =
        lines.windows(2).filter(|it| !it[0].starts_with(' ') && !it[1].starts_with("  missing"));
    let pages: Vec<_> = pages.map(|it| it[0].split(' ').next().unwrap()).collect();
    let mut names: Vec<_> = COMMANDS.iter().map(|command| command.name).collect();
    names.sort_unstable();
    assert_eq!(pages, names);
    assert!(COMMANDS.iter().all(|command| command.summary.ends_with('.')));
}
