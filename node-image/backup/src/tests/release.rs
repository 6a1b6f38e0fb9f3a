//! A store that real nodes and the agent of 0.2.0 have written. Every later release must open it.

use holdfast_wire::backup_agent::{Location, RecoveryJob};
use holdfast_wire::log_mark::{LogMark, NAME, Position};
use holdfast_wire::resp::request::encode;

use super::memory::Restored;
use crate::archive::{Archive, Chunk, History, Urgency};
use crate::mandate::Moment;
use crate::meter::Meter;
use crate::net::Requests;
use crate::restore::{find_cluster, restore, select};
use crate::store::{Bucket, Store};

const WINDOW: (i64, i64) = (1_798_388_013_000, 1_798_388_017_000);

fn fixture() -> Bucket {
    let url = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/format-1").to_owned();
    let location = Location { url, ..Location::default() };
    find_cluster(&RecoveryJob { location, ..RecoveryJob::default() }, 0).unwrap()
}

fn restored(store: &dyn Store, backup: Option<&str>) -> Restored {
    let (selection, mut restored) = (select(store, backup, None).unwrap(), Restored::default());
    restore(store, &selection, &mut restored, &Meter::default(), 0).unwrap();
    restored
}

#[test]
fn format_version_1_restores() {
    let store = fixture();
    assert_eq!(History::read(&store).unwrap().history.catalog.windows(), [WINDOW]);
    for (backup, list) in [(Some("first"), vec![1, 2]), (None, vec![1, 2, 3, 4])] {
        let mut restored = restored(&store, backup);
        restored.keys.sort();
        let at_ms = Some(4_102_444_800_000);
        let keys = [
            ("hash", None),
            ("list", None),
            ("set", None),
            ("stream", None),
            ("string", at_ms),
            ("zset", None),
        ];
        assert_eq!(restored.keys, keys.map(|(key, at_ms)| (key.to_owned(), at_ms)));
        assert_eq!((&restored.lists["list"], restored.libraries.len()), (&list, 1));
    }
}

#[test]
fn an_archive_of_format_version_1_continues_without_a_gap_or_a_new_base() {
    let (old, root) = (fixture(), tempfile::tempdir().unwrap());
    let url = root.path().display().to_string();
    let store = Bucket::new(&Location { url, ..Location::default() }).unwrap().within("a.b.c");
    for object in old.list("", "", usize::MAX).unwrap() {
        store.put(&object.name, old.get(&object.name).unwrap().unwrap()).unwrap();
    }
    let (archive, now) = (Archive::new("new".to_owned(), true, None), Moment::default());
    archive.publish(&store, now, Urgency::IfDue).unwrap();
    for chain in archive.with_catalog(|catalog| catalog.chains.clone()) {
        let (stream, last) = (&chain.streams.last().unwrap().0, chain.changes.last().unwrap());
        let position = Position { stream: stream.clone(), ..Position::default() };
        assert_eq!(archive.attach(&position, &last.slots, None), Some(chain.end));
        assert!(!archive.needs_base(stream, 0, None));
        let (time_ms, previous_ms) = (WINDOW.1 + 1000, chain.last_ms());
        let mark =
            serde_json::to_string(&LogMark { time_ms, previous_ms, ..last.clone() }).unwrap();
        let mut bytes = encode(&["RPUSH", "list", "5"]);
        bytes.extend(encode(&["REPLCONF", "GETACK", "*", NAME, &mark]));
        let chunk = Chunk::read(&mut Requests::default(), &bytes).unwrap();
        assert!(archive.append(stream, chain.end, &chunk));
    }
    for urgency in [Urgency::IfDue, Urgency::Checkpoint] {
        archive.publish(&store, now, urgency).unwrap();
        assert_eq!(archive.offer().windows, [(WINDOW.0, WINDOW.1 + 1000)]);
        assert_eq!(restored(&store, None).lists["list"], [1, 2, 3, 4, 5]);
    }
}
