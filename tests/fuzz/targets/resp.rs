//! Requests and replies as they come from a socket: however the bytes are cut into pieces, the same
//! requests come out of them.
#![no_main]

use holdfast_wire::resp::request::{Limits, Parser, Step};
use holdfast_wire::resp::value;
use libfuzzer_sys::fuzz_target;

type Requests = (Vec<Vec<Vec<u8>>>, Option<String>);

/// Reads the bytes in pieces of the given lengths (over and over); gives the requests, and the
/// error that ended them.
fn read(bytes: &[u8], chunks: &[u8], limits: &Limits) -> Requests {
    let (mut parser, mut requests) = (Parser::new(), Vec::new());
    let (mut start, mut here) = (0, 0);
    for chunk in chunks.iter().cycle() {
        loop {
            match parser.next(&bytes[..here], start, limits) {
                Ok(Step::Incomplete) => break,
                Ok(Step::Request { end }) => {
                    let args = parser.args().iter().map(|range| bytes[range.clone()].to_vec());
                    requests.push(args.collect());
                    start = end;
                }
                Ok(Step::Inline { words: argv, end }) => {
                    requests.push(argv);
                    start = end;
                }
                Err(error) => return (requests, Some(error.to_string())),
            }
        }
        if here == bytes.len() {
            break;
        }
        here = bytes.len().min(here + usize::from(*chunk).max(1));
    }
    (requests, None)
}

fuzz_target!(|input: (Vec<u8>, bool, &[u8])| {
    let (chunks, authenticated, bytes) = input;
    let limits =
        if authenticated { Limits::authenticated(512 << 20) } else { Limits::UNAUTHENTICATED };
    let whole = read(bytes, &[255], &limits);
    if !chunks.is_empty() {
        assert_eq!(read(bytes, &chunks, &limits), whole);
    }
    let _ = value::Parser::default().next(bytes);
});
