//! nodes.conf: a node that starts from it runs, and can start again from what it wrote.
#![no_main]

use holdfast_cluster::{Config, Event, Millis, Node, nodes_conf};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let text = String::from_utf8_lossy(bytes);
    let start = |text: &str| Node::new(Config::default(), Some(text), [7; 32]);
    let Ok(mut node) = holdfast_fuzz::within_bounds(text.len(), || start(&text)) else { return };
    let booted = Event::Booted { has_data_mark: true, keys: bytes.len() as u64 % 2 };
    for (at_ms, event) in [(1000, Event::Tick), (1100, booted), (60_000, Event::Tick)] {
        if let Some(persist) = node.handle(Millis(at_ms), event).persist {
            assert_eq!(start(&persist.text).unwrap().id(), node.id());
            let _ = nodes_conf::choose(&persist.text, &text);
        }
    }
    node.state();
});
