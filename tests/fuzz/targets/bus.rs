//! Frames of the cluster bus: no bytes make the decoder panic, and what it understood it
//! understands again when it is said by us.
#![no_main]

use holdfast_wire::bus::{Body, decode, encode, frame_len, in_sync, lease, light, outcome};
use libfuzzer_sys::fuzz_target;

fn check(frame: &[u8]) {
    let _ = frame_len(frame);
    if lease::is_lease(frame) {
        if let Ok(said) = lease::decode(frame) {
            assert_eq!(lease::decode(&lease::encode(&said)), Ok(said));
        }
        return;
    }
    if outcome::is_outcome(frame) {
        if let Ok(said) = outcome::decode(frame) {
            assert_eq!(outcome::decode(&outcome::encode(&said)), Ok(said));
        }
        return;
    }
    if in_sync::is_in_sync(frame) {
        if let Ok(said) = in_sync::decode(frame) {
            assert_eq!(in_sync::decode(&in_sync::encode(&said)), Ok(said));
        }
        return;
    }
    if light::is_light(frame) {
        if let Ok(said) = light::decode(frame) {
            assert_eq!(light::decode(&light::encode(&said)), Ok(said));
        }
        return;
    }
    let Ok(mut packet) = decode(frame) else { return };
    if let Body::Ping(beat) | Body::Pong(beat) | Body::Meet(beat) = &mut packet.body {
        // What we do not know we do not pass on.
        beat.extensions.unknown = 0;
    }
    assert_eq!(decode(&encode(&packet)).as_ref(), Ok(&packet));
}

fuzz_target!(|bytes: &[u8]| {
    check(bytes);
    // Signature, length and version of a frame are easily right; the rest is what matters.
    if bytes.len() >= 16 {
        let mut frame = bytes.to_vec();
        frame[..4].copy_from_slice(b"RCmb");
        frame[4..8].copy_from_slice(&(bytes.len() as u32).to_be_bytes());
        frame[8..10].copy_from_slice(&1u16.to_be_bytes());
        check(&frame);
    }
});
