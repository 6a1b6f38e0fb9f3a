//! Slots that are reassigned by hand while clients write, or while a migration moves them.

use std::time::Duration;

use holdfast_wire::slot::key_slot;

use crate::nodes::{Cluster, until};

/// The first node's `{b}` keys are in this slot.
const SLOT: u16 = 3300;

#[test]
fn a_slot_is_given_up_only_if_no_write_has_been_acknowledged() {
    let cluster = Cluster::create(3, 0, &["--cluster-require-full-coverage", "no"]);
    let (owner, target) = (&cluster.nodes[0], cluster.nodes[1].id());
    let (mut admin, mut writer) = (owner.open(), owner.open());
    // The write comes a little later each time, until the command wins.
    let mut delay = Duration::ZERO;
    let mut race = |command: &str, key: &str| {
        admin.send(&command.split(' ').collect::<Vec<_>>()).unwrap();
        std::thread::sleep(delay);
        let (written, given) = (writer.text(&format!("SET {key} paid")), admin.read().unwrap());
        assert!((written == "OK") != (given == "OK"), "{command}: {given}, and SET: {written}");
        if given == "OK" {
            delay = Duration::ZERO;
        } else {
            delay = delay * 2 + Duration::from_micros(20);
            assert_eq!(writer.text(&format!("DEL {key}")), "1");
        }
        given == "OK"
    };
    for key in (0..300).map(|n| format!("order:{n}")).filter(|it| key_slot(it.as_bytes()).0 < SLOT)
    {
        race(&format!("CLUSTER SETSLOT {} NODE {target}", key_slot(key.as_bytes())), &key);
    }
    for command in ["CLUSTER FLUSHSLOTS", "CLUSTER RESET"] {
        until("it serves", || {
            owner.ask(&format!("CLUSTER ADDSLOTS {SLOT}"));
            (owner.ask("GET b") == "(nil)").then_some(())
        });
        until("the command comes first", || race(command, "b").then_some(()));
    }
}

#[test]
fn a_write_later_in_the_same_transaction_keeps_the_slot() {
    let cluster = Cluster::create(3, 0, &[]);
    let (mut client, target) = (cluster.nodes[0].open(), cluster.nodes[1].id());
    let requests = format!("MULTI\r\nCLUSTER SETSLOT {SLOT} NODE {target}\r\nSET b 1\r\nEXEC\r\n");
    let reply = client.pipeline(requests.as_bytes(), 4).pop().unwrap();
    assert!(reply.contains("still hold keys"), "{reply}");
    assert_eq!(client.text("GET b"), "1");
}

#[test]
fn a_migration_fails_if_one_of_its_slots_was_reassigned() {
    let cluster = Cluster::create(3, 0, &["--enable-debug-command", "yes"]);
    let (source, target) = (&cluster.nodes[0], cluster.nodes[1].id());
    let run = |command: String| assert_eq!(source.ask(&command), "OK", "{command}");
    [
        "SET b 1".to_owned(),
        "DEBUG MIGRATION-HOLD 1".to_owned(),
        format!("CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {} NODE {target}", SLOT + 1),
    ]
    .into_iter()
    .for_each(run);
    until("the key is sent", || source.state().migrations.pop().filter(|it| it.keys_moved == 1));
    [
        format!("CLUSTER DELSLOTS {SLOT}"),
        format!("CLUSTER ADDSLOTS {SLOT}"),
        "DEBUG MIGRATION-HOLD 0".to_owned(),
    ]
    .into_iter()
    .for_each(run);
    let job =
        until("it ends", || source.state().migrations.pop().filter(|it| it.state != "running"));
    assert!(job.state == "failed" && job.error.contains("slot 3300"), "{job:?}");
    assert_eq!(source.ask(&format!("CLUSTER COUNTKEYSINSLOT {SLOT}")), "1");
}
