//! Frames of a gateway link: no bytes make the decoder panic, and a decoded frame survives another
//! round of encoding.
#![no_main]

use holdfast_wire::gateway::{Frame, PAYLOAD_BYTES_MAX};
use holdfast_wire::gateway::take_command;
use libfuzzer_sys::fuzz_target;

fn check(mut bytes: &[u8]) {
    while let Ok(Some((frame, len))) = Frame::decode(bytes, PAYLOAD_BYTES_MAX) {
        assert_eq!(Frame::decode(&bytes[..len - 1], PAYLOAD_BYTES_MAX), Ok(None));
        if frame != Frame::Unknown {
            let mut again = Vec::new();
            frame.encode(&mut again);
            assert_eq!(Frame::decode(&again, usize::MAX), Ok(Some((frame, again.len()))));
        }
        bytes = &bytes[len..];
    }
}

/// The arguments of a check of permissions, separated by spaces.
fn check_commands(bytes: &[u8]) {
    let args: Vec<&[u8]> = bytes.split(|byte| *byte == b' ').collect();
    let (mut rest, mut taken) = (&args[..], 0);
    while let Some(command) = take_command(&mut rest) {
        taken += 1 + command.len();
        assert!(!command.is_empty() && args[..taken].ends_with(command) && rest == &args[taken..]);
    }
}

fuzz_target!(|bytes: &[u8]| {
    check_commands(bytes);
    check(bytes);
    // A valid header is hard to guess, and the payload is what matters.
    if let Some((kind, payload)) = bytes.split_first() {
        check(
            &[&[kind % 19][..], &[0; 8], &(payload.len() as u32).to_le_bytes(), payload].concat(),
        );
    }
});
