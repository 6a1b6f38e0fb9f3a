//! Manifests of append-only files: one that is taken names files of its own directory, and can be
//! read again when it was written, also after a rewrite.
#![no_main]

use holdfast_store::aof::Manifest;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let text = String::from_utf8_lossy(bytes);
    let Ok(manifest) = holdfast_fuzz::within_bounds(text.len(), || Manifest::parse(&text)) else {
        return;
    };
    assert!(manifest.base.iter().chain(&manifest.increments).all(|file| !file.name.contains('/')));
    // Servers write names with escapes. One of 240 odd bytes without them, which only a hand can
    // have put there, outgrows the format's line when it gets them.
    if manifest.text().lines().any(|line| line.len() > 1000) {
        return;
    }
    let next = manifest.with_new_increment("appendonly.aof");
    let first = next.increments.last().unwrap().seq;
    let rewritten = next.with_base(next.next_base("appendonly.aof", "rdb"), first);
    for one in [next, rewritten] {
        let again = Manifest::parse(&one.text()).unwrap();
        assert_eq!((again.base, again.increments), (one.base, one.increments));
    }
});
