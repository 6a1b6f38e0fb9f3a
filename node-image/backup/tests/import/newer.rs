//! Imitations of Redis 8.12 and Valkey 9.2.

use holdfast_store::rdb::with_right_sum;
use holdfast_testkit::{content, eventually, text};
use holdfast_wire::backup_agent::{Cutover, Job, Location};
use holdfast_wire::resp::Value;

use crate::harness::{Import, Source, job_at};
use crate::redis_modules::{Edit, editing};
use crate::relay::{Relay, Rules};
use crate::standby::pair::{Agent, Cluster};

/// The keys `k0` to `k4`.
const LZ4: &[u8] = include_bytes!("../../../../tests/fuzz/corpus/rdb/valkey_lz4");

fn bulk(bytes: &[u8]) -> Vec<u8> {
    [format!("${}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat()
}

fn with_json_encoding_5(reply: &Value, bytes: Vec<u8>) -> Vec<u8> {
    let start = &b"\x07\x81\x45\xe2\x52\x38\xdf\x91\x2c"[..];
    let rest = reply.as_bytes().and_then(|payload| payload.strip_prefix(start));
    rest.map_or(bytes, |rest| bulk(&with_right_sum(&[start, &[5], &rest[1..]].concat())))
}

/// A sketch's width is also its cell size.
fn with_cell_sizes(reply: &Value, bytes: Vec<u8>) -> Vec<u8> {
    match reply.as_bytes() {
        Some(old @ [7, 0x81, 8, ..]) => bulk(&with_right_sum(
            &[&old[..9], &[1], &old[10..16], &old[10..12], &old[16..]].concat(),
        )),
        Some([b'#', ..]) => {
            let info = text(reply).replace("holdfast_version", "other");
            bulk(format!("redis_version:8.12.0\r\n{info}").as_bytes())
        }
        _ => bytes,
    }
}

fn with_a_blessed_key(reply: &Value, bytes: Vec<u8>) -> Vec<u8> {
    match text(reply) {
        info if info.starts_with('#') => bulk(format!("blessed_keys:1\r\n{info}").as_bytes()),
        error if error.contains("BLESS") => b"*2\r\n$1\r\n0\r\n*1\r\n$4\r\nkey7\r\n".to_vec(),
        _ => bytes,
    }
}

#[test]
fn what_cannot_be_loaded_is_named_before_the_source_forks() {
    let source = Source::ours(&[]);
    source.fill("key", 500);
    (0..50).for_each(|n| assert_eq!(source.ask(&format!("CMS.INITBYDIM usual{n} 4 1")), "OK"));
    assert_eq!(source.ask("CMS.INITBYDIM narrow 2 1"), "OK");
    assert_eq!(source.ask("JSON.SET document $ 1"), "OK");
    for (edit, key, cause) in [
        (with_json_encoding_5 as Edit, "'document'", "encoding"),
        (with_cell_sizes, "'narrow'", "CELL_SIZE"),
        (with_a_blessed_key, "'key7'", "BLESS CLEAR"),
    ] {
        let import = Import::start(1, job_at(editing(source.port, edit)));
        let message = import.until_failure("UnsupportedData");
        assert!(message.contains(key) && message.contains(cause), "{message}");
        let standby = Cluster::standby('b', (1, 0), &["--holdfast-mode", "standalone"]);
        let agent = Agent::following(&standby, job_at(editing(source.port, edit)));
        assert!(agent.until_failure("UnsupportedData").contains(key));
        assert_eq!(source.info("sync_full"), "0");
    }
}

#[test]
fn a_json_write_that_means_something_else_here_costs_only_a_copy_of_its_key() {
    // The first misses, because its parent does not exist. The second is an error.
    for newer_path in ["$.no.such", "$.a[size]"] {
        let source = Source::ours(&[]);
        source.fill("key", 500);
        assert_eq!(source.ask("JSON.SET document $ {}"), "OK");
        let rewrite = Some(("$.abcdefg", newer_path));
        let relay = Relay::start(Rules { backend: source.port, rewrite, ..Rules::default() });
        let mut import = Import::start(1, job_at(relay.port));
        import.until_following();
        assert_eq!(source.ask("JSON.SET document $.abcdefg 1"), "OK");
        assert_eq!(source.ask("RENAME document renamed"), "OK");
        eventually("the node objects", || import.agent.log().contains("its key is copied again"));
        import.until_following();
        assert_eq!(source.ask("JSON.SET renamed $.abcdefg 2"), "OK");
        import.cut_over(Cutover::default()).unwrap();
        assert_eq!(import.content(&[]), content::of(&source.server, &[]));
        assert_eq!(import.copies(), 1);
        assert_eq!(import.agent.log().matches("its key is copied again").count(), 1);
    }
}

#[test]
fn compressed_files_of_valkey_load_in_a_node_and_in_an_import() {
    let mut source = Source::ours(&[]);
    source.fill("key", 10);
    source.save();
    source.server.kill();
    let zstd = zstd::encode_all(std::fs::File::open(source.dir.join("dump.rdb")).unwrap(), 1);
    let files =
        [("dump.rdb", LZ4), ("zstd.rdb", &[b"VCS\x01\x02\0\x01", &zstd.unwrap()[..]].concat())];
    files.iter().for_each(|(name, bytes)| std::fs::write(source.dir.join(name), bytes).unwrap());
    source.server.restart();
    assert_eq!(source.ask("STRLEN k4"), "60000");
    let location = Location { url: source.dir.display().to_string(), ..Location::default() };
    let job = Job::Files(location, files.map(|(name, _)| name.to_owned()).into());
    let mut import = Import::start_with(1, &[], job);
    import.open();
    assert_eq!(import.keys(), 15);
}
