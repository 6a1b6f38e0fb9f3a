//! Requests that are typed as a line: quotes and escapes. Words that are quoted come back as they
//! were.
#![no_main]

use std::fmt::Write as _;

use holdfast_wire::resp::request::{Limits, Parser, Step, split_words};
use libfuzzer_sys::fuzz_target;

fn quoted(args: &[Vec<u8>]) -> String {
    let mut line = String::new();
    for arg in args {
        line.push('"');
        for byte in arg {
            write!(line, "\\x{byte:02x}").expect("a string takes everything");
        }
        line.push_str("\" ");
    }
    line
}

fuzz_target!(|line: &[u8]| {
    if let Some(args) = split_words(line) {
        assert_eq!(split_words(quoted(&args).as_bytes()), Some(args));
    }
    if !line.starts_with(b"*") {
        let mut parser = Parser::new();
        let step = parser.next(line, 0, &Limits::authenticated(1 << 20));
        if let Ok(Step::Inline { words: args, end }) = step {
            assert!(end <= line.len());
            assert!(args.iter().map(Vec::len).sum::<usize>() <= end);
        }
    }
});
