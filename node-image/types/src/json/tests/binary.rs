//! Floats in binary form against the same floats as text.

use holdfast_wire::resp::{Protocol, ReplyBuf};
use proptest::prelude::*;

use super::list;
use crate::harness::Memory;
use crate::json::Document;
use crate::json::json_path::Node;
use crate::json::packed::Kind;
use crate::json::parse::parse;
use crate::json::value::Value;
use crate::object::Object;
use crate::random::Random;

/// `%` is a number of the array, and `#` its position.
const REQUESTS: &str = "GET k|GET k INDENT - $[#] $[#:]|RESP k|TYPE k $[*]|ARRINDEX k $ %|\
    GET k $[?(@>%)]|GET k $[?(@==%)]|GET k FORMAT EXPAND $|NUMINCRBY k $[#] %|NUMMULTBY k $[#:] 3|\
    ARRPOP k $ #|ARRINSERT k $ # %|ARRAPPEND k $ \"a\"|SET k $[#] %|ARRTRIM k $ 1 -2|DEL k $[#]|\
    CLEAR k $[#]|MERGE k $[#] %";

fn any_number() -> impl Strategy<Value = String> {
    use prop::num::f64::{NORMAL, SUBNORMAL, ZERO};
    let singles = || prop_oneof![-1.0..1.0_f32, prop::num::f32::NORMAL];
    prop_oneof![
        singles().prop_map(|number| format!("{number:?}")),
        singles().prop_map(|number| format!("{:?}", f64::from(number))),
        (NORMAL | SUBNORMAL | ZERO).prop_map(|number| format!("{number:e}")),
        (-9.0..9.0_f64, 0..20_usize).prop_map(|(number, digits)| format!("{number:.digits$}")),
        // Two shortest texts can be equally near to these.
        (1..9999, -40..60).prop_map(|(n, power)| format!("{:e}", f64::from(n) * 2_f64.powi(power))),
        any::<i64>().prop_map(|number| number.to_string()),
    ]
}

fn holding(root: Value) -> Memory {
    let mut memory = Memory::new(1);
    memory.keys.insert(b"k".to_vec(), Box::new(Document(root)));
    memory
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn no_reply_file_or_index_sees_the_binary_form(
        numbers in prop::collection::vec(any_number(), 1..400),
        requests in prop::collection::vec(any::<[prop::sample::Index; 2]>(), 25),
    ) {
        // A number that is parsed alone stays text.
        let parsed = |text: &str| parse(text.as_bytes(), None).unwrap().value;
        let mut general = Value::empty(Kind::Array);
        numbers.iter().enumerate().for_each(|(at, number)| general.insert(at, &parsed(number)));
        let mut both = [general, parsed(&format!("[{}]", numbers.join(",")))].map(holding);
        for (round, [request, at]) in requests.into_iter().enumerate() {
            let request = *request.get(&REQUESTS.split('|').collect::<Vec<_>>());
            let at = at.index(numbers.len());
            let line = format!("JSON.{request}").replace('#', &at.to_string());
            let line = line.replace('%', &numbers[at]);
            let [general, binary] = both.each_mut().map(|memory| {
                let seen = memory.keys.values().map(|object| {
                    let elements = Node::root(&**object).unwrap().elements();
                    let contents: Vec<_> = elements.map(Node::content).collect();
                    format!("{contents:?} {:?}", object.fields().collect::<Vec<_>>())
                });
                let seen: String = seen.collect();
                let mut reply = ReplyBuf::new([Protocol::Resp2, Protocol::Resp3][round % 2]);
                memory.run(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>(), &mut reply);
                (seen, reply.into_bytes())
            });
            prop_assert_eq!(general, binary, "{}", line);
        }
    }
}

#[test]
fn an_embedding_takes_less_than_eight_bytes_for_each_32_bit_float() {
    type Print = fn(f64) -> String;
    let forms: [(Print, usize); 3] = [
        (|number| (number as f32).to_string(), 8),
        (|number| f64::from(number as f32).to_string(), 8),
        (|number| number.to_string(), 13),
    ];
    let mut random = Random::new(1);
    for (dimensions, (print, bytes)) in [384, 1536].into_iter().flat_map(|n| forms.map(|f| (n, f)))
    {
        let numbers = list(dimensions, |_| print(random.next_u64() as i64 as f64 / 1e20));
        let document = Document(parse(format!("[{numbers}]").as_bytes(), None).unwrap().value);
        assert!(document.heap_bytes() < dimensions * bytes, "{}", document.heap_bytes());
    }
}
