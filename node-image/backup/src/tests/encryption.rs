//! Encryption, and the rotation of its keys.

#![expect(deprecated, reason = "age-keygen makes classic keys by default")]

use age::secrecy::ExposeSecret as _;
use age::x25519::Identity;

use super::agent::Agent;
use super::cluster::Cluster;
use super::memory::Memory;
use crate::archive::Urgency;
use crate::encryption::Keys;
use crate::error::Reason;
use crate::store::Store;

fn keys(identities: &[&Identity]) -> Keys {
    let line =
        |key: &&Identity| format!("# a comment\r\n{}\r\n\r\n", key.to_string().expose_secret());
    Keys::parse(&identities.iter().map(line).collect::<String>()).unwrap()
}

/// Writes for ten seconds, and takes a backup. Returns the newest second.
fn run(cluster: &mut Cluster, agent: &mut Agent, backup: &str) -> i64 {
    for step in 0..10 {
        if step == 2 {
            agent.back_up(backup);
        }
        cluster.write(None);
        cluster.pass(1000);
        agent.contact();
        agent.read(cluster);
        agent.work().unwrap();
    }
    agent.run_retention().unwrap();
    agent.archive.offer().windows.pop().unwrap().1
}

#[test]
fn every_object_with_data_is_an_age_file() {
    let (store, key) = (Memory::default(), Identity::generate());
    store.shared().keys = keys(&[&key]);
    let cluster = Cluster::run(2, 9, store.clone());
    cluster.check(None, None, 0..i64::MAX).unwrap();
    for kind in ["snapshots/", "log/", "journal/"] {
        assert!(!store.names(kind).is_empty());
        for name in store.names(kind) {
            let frame = age::decrypt(&key, &store.get(&name).unwrap().unwrap()).ok().unwrap();
            zstd::decode_all(frame.as_slice()).unwrap();
        }
    }
    for wrong in [Keys::default(), keys(&[&Identity::generate()])] {
        store.shared().keys = wrong;
        for backup in [None, Some("b1")] {
            let error = cluster.check(backup, None, 0..i64::MAX).unwrap_err();
            assert!(error.contains("encryptionSecret"), "{error}");
        }
    }
}

#[test]
fn an_old_key_is_needed_only_until_its_data_has_expired() {
    let mut cluster = Cluster::new(7, Memory::default());
    let (mut agent, [old, new]) =
        (Agent::start(&cluster, Some(3_600_000)), [(); 2].map(|()| Identity::generate()));
    let mut times = vec![run(&mut cluster, &mut agent, "plain")];
    for (backup, now) in [("old", keys(&[&old])), ("new", keys(&[&new, &old]))] {
        cluster.store.shared().keys = now;
        times.push(run(&mut cluster, &mut agent, backup));
    }
    agent.retention.check_keys(&cluster.store, &agent.archive).unwrap();
    let check =
        |cluster: &Cluster, at_ms| cluster.check(None, Some(at_ms), at_ms - 1000..at_ms + 1000);
    times.iter().for_each(|at_ms| check(&cluster, *at_ms).unwrap());

    cluster.store.shared().keys = keys(&[&new]);
    let restores = |id| cluster.check(Some(id), None, 0..i64::MAX).is_ok();
    assert_eq!(["plain", "old", "new"].map(restores), [true, false, true]);
    check(&cluster, times[2]).unwrap();
    let error = agent.retention.check_keys(&cluster.store, &agent.archive).unwrap_err();
    assert!(error.message.contains(&old.to_public().to_string()), "{error}");

    cluster.pass(2 * 3_600_000);
    run(&mut cluster, &mut agent, "last");
    agent.retention.check_keys(&cluster.store, &agent.archive).unwrap();
}

#[test]
fn a_journal_whose_key_is_missing_is_kept_and_names_the_way_out() {
    let store = Memory::default();
    store.shared().keys = keys(&[&Identity::generate()]);
    let mut cluster = Cluster::run(2, 9, store.clone());
    let (journal, mut agent) = (store.names("journal/"), Agent::start(&cluster, None));
    store.shared().keys = keys(&[&Identity::generate()]);
    for is_first in [true, false] {
        store.fail(None);
        let error = agent.publish(Urgency::IfDue).unwrap_err();
        assert!(error.message.contains("delete the directory journal"), "{error}");
        assert_eq!(store.shared().steps > 0, is_first);
    }
    assert_eq!(store.names("journal/"), journal);
    store.delete(&journal).unwrap();
    cluster.pass(60_000);
    run(&mut cluster, &mut agent, "new");
    cluster.check(None, None, 0..i64::MAX).unwrap();
}

#[test]
fn a_post_quantum_key_works_too() {
    let key = age::pq::Identity::generate();
    let keys = Keys::parse(key.to_string().expose_secret()).unwrap();
    let object = keys.encrypt(b"data".to_vec()).unwrap();
    assert_eq!(age::decrypt(&key, &object).ok().unwrap(), b"data");
    assert_eq!(keys.decrypt("name", object), Ok(Some(b"data".to_vec())));
    assert!(key.to_public().to_string().starts_with(&keys.current().unwrap()));
}

#[test]
fn a_key_file_without_a_secret_key_is_refused_without_repeating_it() {
    let key = Identity::generate();
    let (public, secret) = (key.to_public().to_string(), key.to_string());
    for text in ["", "# only a comment", &public, &secret.expose_secret()[..40]] {
        let error = Keys::parse(text).err().unwrap();
        assert_eq!(error.reason, Reason::InvalidSettings);
        assert!(
            error.message.contains("age.key") && (text.is_empty() || !error.message.contains(text))
        );
    }
}

#[test]
fn the_loss_of_a_new_key_is_noticed_before_the_next_run_of_retention() {
    let mut cluster = Cluster::new(7, Memory::default());
    cluster.store.shared().keys = keys(&[&Identity::generate()]);
    let mut agent = Agent::start(&cluster, None);
    agent.run_retention().unwrap();
    agent.read(&mut cluster);
    agent.upload().unwrap();
    cluster.store.shared().keys = keys(&[&Identity::generate()]);
    assert!(agent.retention.check_keys(&cluster.store, &agent.archive).is_err());
}
