//! Every type of the table in `holdfast_testkit::types`, in imports, backups and restores.

use std::time::{Duration, Instant};

use holdfast_testkit::types::{Examples, assert_compacted, run};
use holdfast_testkit::{Connection, eventually};
use holdfast_wire::backup_agent::{Cutover, ImportJob, Job, Location, RecoveryJob, Task};

use crate::archive::{archiving, stop_agent};
use crate::every_write::follow;
use crate::harness::{Import, Source, job_at};
use crate::redis_modules;

const STANDALONE: &[&str] = &["holdfast-mode", "standalone"];
const NOTIFYING: &[&str] = &["--notify-keyspace-events", "EA"];

/// `lines` are separated by semicolons.
fn run_all(client: &mut Connection, lines: &str) {
    run(client, &lines.split(';').map(str::to_owned).collect::<Vec<_>>());
}

fn create_rule(client: &mut Connection, source: &str, destination: &str) {
    run_all(client, &format!("TS.CREATE {source}; TS.CREATE {destination}"));
    run_all(client, &format!("TS.CREATERULE {source} {destination} AGGREGATION sum 2"));
}

#[track_caller]
fn cut_over(import: &mut Import) {
    let verdict = import.cut_over(Cutover { full: true, ..Cutover::default() });
    assert!(verdict.is_ok() && import.copies() == 1, "{verdict:?}\n{}", import.agent.log());
}

/// One set of values exists before the import, and one is created during it. Both are in the last
/// shard.
fn check_import(route: &str, shards: usize, source: &Source, job: ImportJob) {
    let client = &mut source.connect();
    let mut old = Examples::create(client, "a");
    let mut import = Import::start(shards, job);
    import.until_following();
    let mut new = Examples::create(client, "e");
    for _ in 0..3 {
        old.write(client);
        new.write(client);
    }
    cut_over(&mut import);
    for mut examples in [old, new] {
        let content = examples.content(client);
        examples.assert_arrived(route, &mut import.nodes[shards - 1].connect(), &content);
    }
}

#[test]
fn values_are_imported_from_a_node() {
    for (route, shards, scan_only) in [("PSYNC", 1, false), ("SCAN", 2, true)] {
        let source = Source::ours(NOTIFYING);
        check_import(route, shards, &source, ImportJob { scan_only, ..source.job() });
    }
}

#[test]
fn values_are_imported_from_modules_that_leave_out_rules_events_and_times() {
    for (route, shards, scan_only) in [("PSYNC", 2, false), ("SCAN", 1, true)] {
        let source = Source::ours(NOTIFYING);
        let job = ImportJob { scan_only, ..job_at(redis_modules::in_front_of(source.port)) };
        check_import(route, shards, &source, job);
    }
}

#[test]
fn a_source_that_does_not_notify_of_modules_or_arrays_is_not_followed_by_scan() {
    for classes in ["Eg$lshzxeta", "Eg$lshzxetd"] {
        let source = Source::ours(&["--notify-keyspace-events", classes]);
        let import = Import::start(1, ImportJob { scan_only: true, ..source.job() });
        assert!(import.until_failure("InvalidSettings").contains("notify-keyspace-events"));
    }
}

/// SORT makes the import read its destination from the source, and RENAME passes that on to a
/// series. Each group of keys is used only briefly, so that no later read repairs a mistake.
#[test]
fn a_rule_whose_source_or_destination_is_read_ahead_gets_each_bucket_once() {
    let source = Source::ours(&[]);
    let (mut import, client) = (follow(&source, 1), &mut source.connect());
    let (started, mut sums) = (Instant::now(), Vec::new());
    run_all(client, "RPUSH list 1");
    for group in (0..).take_while(|group| *group < 8 || started.elapsed() < Duration::from_secs(2))
    {
        import.agent.signal(if group % 16 < 4 { "STOP" } else { "CONT" });
        let (raw, sum) = (format!("raw{group}"), format!("sum{group}"));
        create_rule(client, &raw, &sum);
        for time in 1..40 {
            run_all(client, &format!("TS.ADD {raw} {time} {group}"));
            if time == 9 {
                let key = if group % 2 == 0 { &raw } else { &sum };
                run_all(client, &format!("SORT list STORE x{group}; RENAME {key} x{group}"));
                run_all(client, &format!("RENAME x{group} {key}"));
            }
            std::thread::sleep(Duration::from_micros(500));
        }
        if group % 4 == 0 {
            run_all(client, &format!("DEL {raw}"));
        }
        sums.push(format!("TS.RANGE {sum} - +"));
    }
    import.agent.signal("CONT");
    cut_over(&mut import);
    sums.iter().for_each(|line| assert_eq!(import.nodes[0].ask(line), source.ask(line), "{line}"));
}

#[track_caller]
fn assert_refused(import: &Import, source: &str, destination: &str) {
    let message = import.until_failure("UnsupportedData");
    let names = format!("'{source}' has a compaction rule into '{destination}'");
    let has_remedy = message.contains("hash tag") && message.contains("Standalone");
    assert!(message.contains(&names) && has_remedy, "{message}");
}

#[test]
fn a_rule_across_slots_is_refused_unless_the_cluster_is_standalone() {
    let source = Source::ours(NOTIFYING);
    let client = &mut source.connect();
    create_rule(client, "raw", "sums");
    run_all(client, "TS.ADD raw 1 1; SAVE");
    let location = Location { url: source.dir.display().to_string(), ..Location::default() };
    let files = Job::Files(location, vec!["dump.rdb".to_owned()]);
    for job in [Job::Import(source.job()), files.clone()] {
        let import = Import::start_with(1, &[], job);
        assert_refused(&import, "raw", "sums");
        assert_eq!(import.copies(), 0);
    }
    let mut import = Import::start_with(1, STANDALONE, files.clone());
    import.open();
    assert_eq!(import.nodes[0].ask("TS.ADD raw 5 1"), "5");
    assert_compacted("standalone", &mut import.nodes[0].connect(), "raw", "sums");

    // The half that is left of this rule does nothing.
    run_all(client, "DEL sums; SAVE");
    Import::start_with(1, &[], files).open();

    for (scan_only, change, destination) in [
        (false, "TS.CREATE other; TS.CREATERULE {a}raw other AGGREGATION sum 2", "other"),
        (false, "RENAME {a}sums renamed", "renamed"),
        (true, "RENAME {a}sums renamed", "renamed"),
    ] {
        run_all(client, "FLUSHALL");
        create_rule(client, "{a}raw", "{a}sums");
        let import = Import::start(1, ImportJob { scan_only, ..source.job() });
        import.until_following();
        run_all(client, change);
        assert_refused(&import, "{a}raw", destination);
    }
}

#[test]
fn values_are_restored_from_a_backup_and_to_a_point_in_time() {
    let store = tempfile::tempdir().unwrap();
    let mut cluster = archiving(store.path(), "cache.default.1");
    let client = &mut cluster.nodes[1].connect();
    let mut examples = Examples::create(client, "a");
    let at_backup = examples.content(client);
    cluster.instructions.tasks.push(Task { backup: "first.uid".to_owned(), verify: None });
    cluster.until("the backup ends", |state| state.tasks.values().any(|one| one.is_finished));
    (0..3).for_each(|_| examples.write(client));
    let (at_time, now_ms) = (examples.content(client), || jiff::Timestamp::now().as_millisecond());
    let target_ms = (now_ms() / 1000 + 1) * 1000;
    eventually("that time has passed", || now_ms() > target_ms + 50);
    examples.write(client);
    stop_agent(&mut cluster);
    drop(cluster);

    let location = Location { url: store.path().display().to_string(), ..Location::default() };
    let job = RecoveryJob { location, ..RecoveryJob::default() };
    let later = Job::Recovery(RecoveryJob { target_ms: Some(now_ms() + 2000), ..job.clone() });
    Import::start_with(1, &[], later).until("a later time is waited for", |state| {
        state.load.failure.as_ref().is_some_and(|it| it.reason == "AwaitingArchive")
    });
    for (route, shards, job, content) in [
        ("backup", 2, RecoveryJob { backup: Some("first".to_owned()), ..job.clone() }, at_backup),
        ("point in time", 1, RecoveryJob { target_ms: Some(target_ms), ..job }, at_time),
    ] {
        let mut restored = Import::start_with(shards, &[], Job::Recovery(job));
        restored.open();
        examples.assert_arrived(route, &mut restored.nodes[shards - 1].connect(), &content);
    }
}
