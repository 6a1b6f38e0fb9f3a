//! The rules of `docs/sizing.md` against the memory that a node counts.

use holdfast_types::random::Random;
use holdfast_wire::resp::request::encode;

use crate::harness::{Node, info};

/// Its prose is also the text of the documents.
const PAGE: &str = include_str!("../../../../docs/sizing.md");

const DOCUMENTS: usize = 1000;

/// The bytes in the row that starts like this, for hashes or for JSON.
fn rule(row: &str, is_json: bool) -> f64 {
    let line = PAGE.lines().find(|line| line.starts_with(&format!("| {row}"))).expect(row);
    line.split('|').nth(2 + usize::from(is_json)).unwrap().trim().parse().unwrap()
}

/// The fields of a document.
#[derive(Debug, Clone, Copy)]
struct Shape {
    tags: usize,
    numbers: usize,
    tokens: usize,
    dimensions: usize,
}

impl Shape {
    /// The name and the type of each field.
    fn schema(self) -> Vec<(String, String)> {
        let vector =
            format!("VECTOR FLAT 6 TYPE FLOAT32 DIM {} DISTANCE_METRIC L2", self.dimensions);
        let kinds = [("TAG", self.tags), ("NUMERIC", self.numbers)];
        let kinds = kinds.into_iter().chain([("TEXT", self.tokens.min(1))]);
        let kinds = kinds.chain([(vector.as_str(), self.dimensions.min(1))]);
        let kinds = kinds.flat_map(|(kind, count)| vec![kind.to_owned(); count]);
        kinds.enumerate().map(|(at, kind)| (format!("field{at}"), kind)).collect()
    }
}

/// The bytes that the documents take, and those that the rules give.
fn measure(shape: Shape, is_json: bool) -> (f64, f64) {
    let (node, mut random, schema) = (Node::start(&[]), Random::new(1), shape.schema());
    let mut client = node.client();
    let (on, path) = if is_json { ("JSON", "$.") } else { ("HASH", "") };
    let fields = schema.iter().map(|(name, kind)| format!("{path}{name} AS {name} {kind}"));
    let create = format!("FT.CREATE i ON {on} SCHEMA {}", fields.collect::<Vec<_>>().join(" "));
    assert_eq!(client.ask(&create), "OK");
    let before: f64 = info(&mut client, "used_memory_dataset").parse().unwrap();
    let is_plain = |token: &&str| token.bytes().all(|byte| byte.is_ascii_alphabetic());
    let prose: Vec<_> = PAGE.split_whitespace().filter(is_plain).collect();
    let floats = (0..shape.dimensions).map(|_| random.next_u64() as i64 as f32 / 1e20);
    let floats: Vec<_> = floats.collect();
    let vector = if is_json {
        format!("{:?}", floats.iter().copied().map(f64::from).collect::<Vec<_>>()).into_bytes()
    } else {
        floats.iter().flat_map(|float| float.to_le_bytes()).collect()
    };
    let (quote, mut text_bytes) = (if is_json { "\"" } else { "" }, 0);
    for number in 0..DOCUMENTS {
        let start = random.below((prose.len() - shape.tokens) as u64) as usize;
        let text = prose[start..start + shape.tokens].join(" ");
        text_bytes += text.len();
        let values = schema.iter().map(|(name, kind)| match kind.as_str() {
            "TAG" => (name, format!("{quote}value{}{quote}", random.below(20)).into_bytes()),
            "NUMERIC" => (name, random.below(1_000_000).to_string().into_bytes()),
            "TEXT" => (name, format!("{quote}{text}{quote}").into_bytes()),
            _ => (name, vector.clone()),
        });
        let mut args = vec![b"HSET".to_vec(), format!("doc:{number:012}").into_bytes()];
        if is_json {
            let members = values.map(|(name, value)| [format!("{name:?}:").into(), value].concat());
            let members = members.collect::<Vec<_>>().join(&b',');
            args[0] = b"JSON.SET".into();
            args.extend([b"$".into(), [b"{", &members[..], b"}"].concat()]);
        } else {
            args.extend(values.flat_map(|(name, value)| [name.clone().into_bytes(), value]));
        }
        client.send_raw(&encode(&args));
    }
    (0..DOCUMENTS).for_each(|_| _ = client.receive());
    let facts = client.ask("FT.INFO i");
    let fact =
        |name| facts.split(' ').skip_while(|it| *it != name).nth(1).unwrap().parse().unwrap();
    assert_eq!(fact("num_docs"), DOCUMENTS);
    let counts = [
        ("A document", DOCUMENTS),
        ("A tag", DOCUMENTS * shape.tags),
        ("A number", DOCUMENTS * shape.numbers),
        ("A byte of text", text_bytes),
        ("A word", DOCUMENTS * shape.tokens),
        ("A dimension", DOCUMENTS * shape.dimensions),
        ("A distinct term", fact("num_terms")),
        ("A distinct tag", 20 * shape.tags),
    ];
    let ruled = counts.into_iter().map(|(row, count)| rule(row, is_json) * count as f64).sum();
    (info(&mut client, "used_memory_dataset").parse::<f64>().unwrap() - before, ruled)
}

#[test]
fn documents_take_what_the_manual_says_within_15_percent() {
    let nothing = Shape { tags: 0, numbers: 0, tokens: 0, dimensions: 0 };
    for shape in [
        Shape { tags: 3, numbers: 2, ..nothing },
        Shape { tokens: 100, ..nothing },
        Shape { dimensions: 384, ..nothing },
    ] {
        for is_json in [false, true] {
            let (counted, ruled) = measure(shape, is_json);
            println!("{shape:?}, JSON {is_json}: {counted} bytes, and {ruled} by the rules");
            assert!((0.85..1.15).contains(&(ruled / counted)));
        }
    }
}
