//! A row for each entry of `holdfast_types::TYPES`, from which the tests of every route are made.
//!
//! | In a line | Becomes |
//! |---|---|
//! | `<key>` | The key |
//! | `<tag>` | Its hash tag, without the braces |
//! | `<n>` | A number that grows with each round of writes |
//! | `<many>` | The row's `element`, with each `<n>` up to 10,000 |

use std::time::Duration;

use holdfast_wire::resp::request::encode_into;
use holdfast_wire::slot::{Slot, key_slot};

use crate::Connection;
use crate::content::{Content, list, payload_sum};

const MANY: u64 = 10_000;

/// The large values expire in the year 2100.
const EXPIRY_MS: &str = "4102444800000";

/// How to use one type. The lines of a field are separated by semicolons.
pub struct Row {
    /// The reply of TYPE.
    pub name: &'static str,
    /// The ACL category.
    pub category: &'static str,
    /// The letter in `notify-keyspace-events`.
    pub class: char,
    small: &'static str,
    /// Creates a value of more than 64 kB, which is sent and read in parts.
    large: &'static str,
    element: &'static str,
    /// The first changes the reply to `read`.
    writes: &'static str,
    /// What the first write publishes, if anything.
    pub event: &'static str,
    read: &'static str,
}

/// The table.
pub const ROWS: &[Row] = &[
    Row {
        name: "array",
        category: "array",
        class: 'a',
        small: "ARINSERT <key> a 2 3.5",
        large: "ARINSERT <key> <many>",
        element: "element<n> ",
        writes: "ARINSERT <key> new<n>; ARMSET <key> 9<n>00000 far 1 <n>; ARDEL <key> 2<n>",
        event: "arinsert",
        read: "ARLASTITEMS <key> 2",
    },
    Row {
        name: "ReJSON-RL",
        category: "json",
        class: 'd',
        small: r#"JSON.SET <key> $ {"count":0,"list":[1.0,null]}"#,
        large: r#"JSON.SET <key> $ {"count":0,"list":[<many>1.0]}"#,
        element: r#"{"id":<n>,"é":"text"},"#,
        writes: r#"JSON.NUMINCRBY <key> $.count 0.1; JSON.ARRINSERT <key> $.list 1 <n> [];
                   JSON.DEL <key> $.list[0]; JSON.MERGE <key> $ {"new<n>":{"a":true}}"#,
        event: "json.numincrby",
        read: "JSON.GET <key> $.count",
    },
    Row {
        name: SERIES,
        category: "timeseries",
        class: 'd',
        small: "TS.CREATE <key> DUPLICATE_POLICY SUM LABELS tag <tag>; TS.CREATE <key>:sum;
                TS.CREATERULE <key> <key>:sum AGGREGATION sum 2; TS.MADD <key> 1 1 <key> 4 2",
        large: "TS.CREATE <key> ENCODING UNCOMPRESSED DUPLICATE_POLICY SUM LABELS tag <tag>;
                TS.CREATE <key>:sum; TS.CREATERULE <key> <key>:sum AGGREGATION sum 2;
                TS.MADD <many>",
        element: "<key> <n> <n>.25 ",
        writes: "TS.ADD <key> * <n>; TS.INCRBY <key> 2; TS.MADD <key> 1 <n> <key> * 1;
                 TS.DEL <key> 1<n> 1<n>",
        event: "ts.add",
        read: "TS.GET <key>",
    },
    Row {
        name: "MBbloom--",
        category: "bloom",
        class: 'd',
        small: "BF.RESERVE <key> 0.0001 2",
        large: "BF.RESERVE <key> 0.001 100000; BF.MADD <key> <many>",
        element: "element<n> ",
        writes: "BF.ADD <key> new<n>; BF.INSERT <key> NOCREATE ITEMS a<n> b<n>",
        event: "bf.add",
        read: "BF.CARD <key>",
    },
    Row {
        name: "bloomfltr",
        category: "bloom",
        class: 'd',
        // This is how Valkey replicates a new filter.
        small: "BF.INSERT <key> CAPACITY 2 ERROR 0.0001 TIGHTENING 0.5 ITEMS a",
        large: "BF.INSERT <key> CAPACITY 100000 ERROR 0.001 TIGHTENING 0.5 ITEMS <many>",
        element: "element<n> ",
        writes: "BF.ADD <key> new<n>; BF.MADD <key> a<n> b<n>",
        event: "bf.add",
        read: "BF.CARD <key>",
    },
    Row {
        name: "MBbloomCF",
        category: "cuckoo",
        class: 'd',
        small: "CF.RESERVE <key> 4 EXPANSION 2",
        large: "CF.RESERVE <key> 100000; CF.INSERT <key> ITEMS <many>",
        element: "element<n> ",
        writes: "CF.ADD <key> new<n>; CF.INSERT <key> ITEMS a<n> b<n>; CF.DEL <key> a<n>",
        event: "cf.add",
        read: "CF.INFO <key>",
    },
    Row {
        name: "CMSk-TYPE",
        category: "cms",
        class: 'd',
        small: "CMS.INITBYDIM <key> 8 2",
        large: "CMS.INITBYDIM <key> 10000 3; CMS.INCRBY <key> <many>",
        element: "element<n> <n> ",
        writes: "CMS.INCRBY <key> new<n> 3 all 1; CMS.MERGE <key> 1 <key>",
        event: "cms.incrby",
        read: "CMS.QUERY <key> all",
    },
    Row {
        name: "TopK-TYPE",
        category: "topk",
        class: 'd',
        small: "TOPK.RESERVE <key> 3 4 2 0.9",
        large: "TOPK.RESERVE <key> 20 3000 4 0.9; TOPK.ADD <key> <many>",
        element: "element<n> ",
        writes: "TOPK.INCRBY <key> all 50 new<n> 7; TOPK.ADD <key> a b c d e f",
        event: "topk.incrby",
        read: "TOPK.LIST <key> WITHCOUNT",
    },
    Row {
        name: "TDIS-TYPE",
        category: "tdigest",
        class: 'd',
        small: "TDIGEST.CREATE <key> COMPRESSION 2; TDIGEST.ADD <key> 0 0.5",
        large: "TDIGEST.CREATE <key> COMPRESSION 5000; TDIGEST.ADD <key> <many>",
        element: "-<n>.5 ",
        writes: "TDIGEST.ADD <key> <n> 0.25 -1 -2 -3 -4 -5 -6",
        event: "tdigest.add",
        read: "TDIGEST.QUANTILE <key> 0.5 1",
    },
    Row {
        name: "vectorset",
        category: "vectorset",
        class: 'd',
        small: "VADD <key> REDUCE 2 VALUES 3 1 2 3 a",
        large: "VADD <key> REDUCE 2 VALUES 3 1 2 3 a<many>",
        element: "; VADD <key> REDUCE 2 VALUES 3 <n> -5000 1 element<n> EF 8",
        writes: r#"VADD <key> REDUCE 2 VALUES 3 <n> 7 1 new<n> SETATTR {"n":<n>};
                   VADD <key> REDUCE 2 VALUES 3 1 <n> 2 a; VSETATTR <key> a <n>;
                   VREM <key> element<n>"#,
        event: "",
        read: "VSIM <key> ELE a COUNT 100 FILTER .n>0 FILTER-EF 99999 WITHSCORES",
    },
];

/// Its values have a second key, the destination of a compaction rule, whose name ends in `:sum`.
pub const SERIES: &str = "TSDB-TYPE";

/// One key, with the lines for it.
#[derive(Clone)]
pub struct Example {
    /// Its type.
    pub row: &'static Row,
    /// Its name.
    pub key: String,
    /// Whether it has the large value of its row.
    pub is_large: bool,
}

impl Example {
    fn lines(&self, lines: &str, number: u64) -> Vec<String> {
        let tag = self.key.split(['{', '}']).nth(1).unwrap_or("none");
        let lines = lines.replace("<key>", &self.key).replace("<tag>", tag);
        lines.replace("<n>", &number.to_string()).split(';').map(|it| it.trim().into()).collect()
    }

    /// The lines that create it.
    pub fn creation(&self) -> Vec<String> {
        if !self.is_large {
            return self.lines(self.row.small, 0);
        }
        let many = (1..=MANY).map(|number| self.row.element.replace("<n>", &number.to_string()));
        let lines = self.row.large.replace("<many>", &many.collect::<String>());
        self.lines(&format!("{lines}; PEXPIREAT <key> {EXPIRY_MS}"), 0)
    }

    /// One round of writes, some of which depend on the time or on chance. Rounds count from 1.
    pub fn writes(&self, round: u64) -> Vec<String> {
        self.lines(self.row.writes, round)
    }

    /// A read whose reply changes with the first of the writes.
    pub fn read(&self) -> String {
        self.lines(self.row.read, 0).concat()
    }

    /// The destination of its compaction rule.
    pub fn destination(&self) -> Option<String> {
        (self.row.name == SERIES).then(|| format!("{}:sum", self.key))
    }
}

/// A small and a large value of every type, all in one slot.
pub struct Examples {
    /// In the order of [`ROWS`].
    pub all: Vec<Example>,
    tag: &'static str,
    rounds: u64,
}

/// Sends lines in one pipeline. Panics if one fails.
#[track_caller]
pub fn run(client: &mut Connection, lines: &[String]) {
    let mut requests = Vec::new();
    for line in lines {
        encode_into(&mut requests, &line.split_whitespace().collect::<Vec<_>>());
    }
    for (line, reply) in lines.iter().zip(client.pipeline(&requests, lines.len())) {
        let is_error = |part: &str| part.starts_with('-') && part.contains(' ');
        assert!(!reply.split(['[', ',']).any(|it| is_error(it.trim())), "{line:.80}: {reply:.200}");
    }
}

impl Examples {
    /// Creates them with this hash tag, and writes to them once. Panics if a type has no row.
    pub fn create(client: &mut Connection, tag: &'static str) -> Self {
        for data_type in holdfast_types::TYPES {
            let name = data_type.name;
            assert!(ROWS.iter().any(|row| row.name == name), "add a row for {name} to ROWS");
        }
        let pairs = ROWS.iter().flat_map(|row| {
            [("small", false), ("large", true)].map(|(size, is_large)| Example {
                row,
                key: format!("{{{tag}}}{}:{size}", row.name),
                is_large,
            })
        });
        let mut examples = Self { all: pairs.collect(), tag, rounds: 0 };
        run(client, &examples.all.iter().flat_map(Example::creation).collect::<Vec<_>>());
        examples.write(client);
        examples
    }

    /// Their slot.
    pub fn slot(&self) -> Slot {
        key_slot(self.tag.as_bytes())
    }

    /// Their keys, and the destinations of their rules.
    pub fn keys(&self) -> Vec<String> {
        self.all
            .iter()
            .flat_map(|one| [Some(one.key.clone()), one.destination()])
            .flatten()
            .collect()
    }

    /// The next round of writes to each. It closes a bucket of each compaction rule.
    pub fn next_writes(&mut self) -> Vec<String> {
        std::thread::sleep(Duration::from_millis(3));
        self.rounds += 1;
        self.all.iter().flat_map(|one| one.writes(self.rounds)).collect()
    }

    /// Sends [`Self::next_writes`].
    #[track_caller]
    pub fn write(&mut self, client: &mut Connection) {
        run(client, &self.next_writes());
    }

    /// The payload and the expiry of each key, and the replies to the reads.
    pub fn content(&self, client: &mut Connection) -> Content {
        let mut content = Content::new();
        for key in self.keys() {
            content.insert(format!("DUMP {key}"), payload_sum(client, &key));
            content.insert(format!("expiry of {key}"), client.text(&format!("PEXPIRETIME {key}")));
        }
        content.extend(self.all.iter().map(|one| (one.read(), client.text(&one.read()))));
        content
    }

    /// Panics unless this server has the content, and finds the series by their label. A server
    /// that has only some of the slots must refuse that query.
    #[track_caller]
    pub fn assert_same(&self, route: &str, client: &mut Connection, expected: &Content) {
        crate::content::assert_same(route, &self.content(client), expected);
        for Example { row, key, .. } in &self.all {
            assert_eq!(client.text(&format!("TYPE {key}")), row.name, "{route}");
        }
        let found = client.text(&format!("TS.QUERYINDEX tag={}", self.tag));
        let slots = client.text("CLUSTER SLOTS");
        if slots.starts_with('-') || slots.starts_with("[[0, 16383,") {
            let series = format!("{{{}}}{SERIES}", self.tag);
            assert_eq!(found, format!("[{series}:large, {series}:small]"), "{route}");
        } else {
            assert!(found.starts_with("-CROSSSLOT"), "{route}: {found}");
        }
    }

    /// The same for a primary, where the values must also take writes and go on compacting.
    #[track_caller]
    pub fn assert_arrived(&mut self, route: &str, client: &mut Connection, expected: &Content) {
        self.assert_same(route, client, expected);
        self.write(client);
        for one in &self.all {
            assert_ne!(client.text(&one.read()), expected[&one.read()], "{route}: {}", one.key);
            one.destination().inspect(|other| assert_compacted(route, client, &one.key, other));
        }
    }
}

/// Panics unless the destination has the sum of each closed bucket of 2 ms.
#[track_caller]
pub fn assert_compacted(route: &str, client: &mut Connection, source: &str, destination: &str) {
    let mut buckets = list(client, &format!("TS.RANGE {source} - + AGGREGATION sum 2"));
    buckets.pop();
    let stored = list(client, &format!("TS.RANGE {destination} - +"));
    let difference = buckets.iter().zip(&stored).find(|(own, other)| own != other);
    assert!(!buckets.is_empty(), "{route}: {source} has no closed bucket");
    assert_eq!((stored.len(), difference), (buckets.len(), None), "{route}: {destination}");
}
