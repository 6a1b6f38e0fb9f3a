//! A standby that follows an archive, alone or beside the live source, and a standby's own archive.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use holdfast_node::base::clock::unix_ms;
use holdfast_testkit::content::assert_same;
use holdfast_testkit::eventually;
use holdfast_wire::backup_agent::{BackupJob, Job, Location, RecoveryJob, StandbyJob, Task};

use super::pair::{Agent, Cluster, LISTS, read_from, write_to};

pub(crate) const MARKS: [&str; 2] = ["--holdfast-log-marks", "yes"];

fn location(cluster: &Cluster) -> Location {
    let key = Some(cluster.root.path().join("age.key")).filter(|path| path.exists());
    let url = cluster.root.path().join("store").display().to_string();
    Location { url, key_file: key.map(|path| path.display().to_string()), ..Location::default() }
}

fn directory(cluster: &Cluster) -> PathBuf {
    Path::new(&location(cluster).url).join("cache.default.1")
}

pub(crate) fn archiving(cluster: &Cluster) -> Agent {
    std::fs::create_dir_all(directory(cluster)).unwrap();
    let (location, directory) = (location(cluster), "cache.default.1".to_owned());
    let job = BackupJob { location, directory, continuous: true, retention_ms: None };
    let agent = Agent::start(cluster, Some(Job::Backup(job)), None);
    agent.until("the archive begins", |state| !state.windows.is_empty());
    agent
}

fn job(source: &Cluster, delay_ms: i64) -> StandbyJob {
    let archive = Some(RecoveryJob { location: location(source), ..RecoveryJob::default() });
    StandbyJob { archive, delay_ms, ..StandbyJob::default() }
}

fn following(standby: &Cluster, source: &Cluster, delay_ms: i64) -> Agent {
    Agent::start(standby, None, Some(job(source, delay_ms)))
}

/// An idle archive does not advance, so this writes once more.
#[track_caller]
fn assert_equal(how: &str, standby: &Cluster, source: &Cluster) {
    source.ask("INCR writes");
    standby.catch_up();
    assert_same(how, &standby.content(), &source.content());
}

fn fill(source: &Cluster) {
    let writer = write_to(&[source]);
    writer.finish();
}

fn back_up(agent: &mut Agent) {
    agent.instructions.tasks.push(Task { backup: "one.uid".to_owned(), verify: None });
    agent.until("the backup ends", |state| state.tasks.values().any(|one| one.is_finished));
}

fn files(path: &Path) -> Vec<PathBuf> {
    let inside = std::fs::read_dir(path).into_iter().flatten().map(|entry| entry.unwrap().path());
    let mut all: Vec<_> =
        inside.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect();
    all.sort();
    all
}

#[test]
#[ignore = "slow"]
fn an_encrypted_archive_is_followed_through_a_reshard_a_switchover_and_restarts() {
    let mut source = Cluster::form('a', (2, 0), &MARKS);
    let (replica, standby) = (source.add_node(Some(0)), Cluster::standby('b', (1, 0), &[]));
    let key = age::pq::Identity::generate().to_string();
    let key = age::secrecy::ExposeSecret::expose_secret(&key);
    std::fs::write(source.root.path().join("age.key"), key).unwrap();
    fill(&source);
    let (mut archiver, mut agent) = (archiving(&source), following(&standby, &source, 0));
    assert_equal("after the copy", &standby, &source);
    let (new, reader) = (source.add_node(None), read_from(&standby));
    eventually("the new shard is archived", || {
        !source.nodes[new].ask("INFO stats").contains("sync_partial_ok:0")
    });
    let writer = write_to(&[&source]);
    source.migrate((8192, 10000), 1, new);
    source.fail_over(replica, &[]);
    writer.go_on();
    standby.catch_up();
    assert_eq!(agent.figures().recopied_bytes, 0);

    agent.process.kill();
    archiver.process.kill();
    source.migrate((9000, 10000), new, replica);
    writer.go_on();
    archiver.restart();
    agent.restart();
    writer.stop();
    assert_equal("after the restarts", &standby, &source);
    let figures = agent.figures();
    assert_eq!((figures.copied_bytes, figures.recopied_bytes), (0, 0));

    // Either transport continues from the other's positions.
    drop(agent);
    for job in [None, Some(job(&source, 0))] {
        let agent = match job {
            None => Agent::following(&standby, source.job()),
            job => Agent::start(&standby, None, job),
        };
        fill(&source);
        assert_equal("with the other transport", &standby, &source);
        let figures = agent.figures();
        assert_eq!((figures.copied_bytes, figures.recopied_bytes), (0, 0));
    }
    reader.stop();
    // The base of the new shard may lack the slots that it has now.
    let late = Cluster::standby('c', (1, 0), &[]);
    let _agent = following(&late, &source, 0);
    assert_equal("a later standby", &late, &source);
}

#[test]
fn an_accident_arrives_only_after_the_delay() {
    let (mut source, standby) =
        (Cluster::form('a', (1, 0), &MARKS), Cluster::standby('b', (1, 0), &[]));
    fill(&source);
    let (_archiver, before) = (archiving(&source), source.content());
    sleep(Duration::from_secs(1));
    assert_eq!(source.ask("SET young 1"), "OK");
    let agent = following(&standby, &source, 3_600_000);
    standby.until("it has the oldest state", |state| state.incomplete_slots == 0);
    sleep(Duration::from_secs(4));
    assert_same("at the oldest state", &standby.content(), &before);

    drop(agent);
    let (agent, flushed_ms) = (following(&standby, &source, 7000), unix_ms());
    assert_eq!(source.ask("FLUSHALL"), "OK");
    eventually("the flush arrives", || standby.ask("DBSIZE") == "0");
    assert!(unix_ms() - flushed_ms >= 7000);
    fill(&source);
    assert_equal("with a lower delay", &standby, &source);
    let figures = agent.figures();
    assert_eq!((figures.copied_bytes, figures.recopied_bytes), (0, 0));

    let (before, lost_ms) = (standby.content(), unix_ms());
    source.lose_data();
    assert!(agent.until_failure("SourceLostData").contains("has 0 keys"));
    assert!(unix_ms() - lost_ms >= 7000);
    assert_same("after the source's loss", &standby.content(), &before);
}

#[test]
#[ignore = "slow"]
fn ten_thousand_writes_a_second_arrive_within_ten_seconds() {
    let (source, standby) =
        (Cluster::form('a', (1, 0), &MARKS), Cluster::standby('b', (1, 0), &[]));
    let (_archiver, _agent) = (archiving(&source), following(&standby, &source, 0));
    fill(&source);
    assert_equal("at the start", &standby, &source);
    let (mut client, started_ms, mut lag_ms) = (source.nodes[0].connect(), unix_ms(), 0);
    for round in 1..=150 {
        let line = |number| format!("SET key{number} {round:050}\r\n");
        client.write((0..1000).map(line).collect::<Vec<_>>().concat().as_bytes()).unwrap();
        (0..1000).for_each(|_| assert_eq!(client.read().unwrap(), "OK"));
        lag_ms = lag_ms.max(unix_ms() as i64 - standby.states()[0].complete_ms.unwrap());
        sleep(Duration::from_millis((started_ms + 100 * round).saturating_sub(unix_ms())));
    }
    println!("150,000 writes in {} ms, lag up to {lag_ms} ms", unix_ms() - started_ms);
    assert!(lag_ms < 10_000);
    assert_equal("after the load", &standby, &source);
}

#[test]
fn a_fork_in_the_archive_copies_the_slots_of_the_lost_writes() {
    let (mut source, standby) =
        (Cluster::form('a', (1, 1), &MARKS), Cluster::standby('b', (1, 0), &[]));
    // The base is empty, so its size says nothing about the shard at the fork.
    let (_archiver, agent) = (archiving(&source), following(&standby, &source, 0));
    fill(&source);
    assert_equal("before the fork", &standby, &source);
    let reader = read_from(&standby);
    source.nodes[1].server.signal("STOP");
    source.nodes[0].ask("CLIENT KILL TYPE replica");
    assert_eq!(source.nodes[0].ask("SET lost 1"), "OK");
    source.nodes[0].ask("RPUSH {7}other lost");
    eventually("the write arrives", || standby.ask("LLEN {7}other") == "1");
    source.nodes[0].server.kill();
    source.nodes[1].server.signal("CONT");
    source.fail_over(1, &["TAKEOVER"]);
    assert_equal("after the fork", &standby, &source);
    assert_eq!(standby.ask("EXISTS lost"), "0");
    assert!(agent.figures().recopied_bytes > 0 && reader.stop().len() as u64 > LISTS);
}

#[test]
fn a_damaged_segment_is_an_error_until_a_later_base_makes_it_a_gap() {
    let (source, standby) =
        (Cluster::form('a', (1, 0), &MARKS), Cluster::standby('b', (1, 0), &[]));
    let (mut archiver, mut agent) = (archiving(&source), following(&standby, &source, 0));
    fill(&source);
    assert_equal("before the damage", &standby, &source);
    agent.process.kill();
    let (log, before) = (directory(&source).join("log"), standby.content());
    fill(&source);
    archiver.process.signal("TERM");
    eventually("the archiver exits", || !archiver.process.is_running());
    files(&log).iter().for_each(|path| std::fs::write(path, "damaged").unwrap());
    agent.restart();
    assert!(agent.until_failure("CorruptObject").contains("log/"));
    assert_same("with the damage", &standby.content(), &before);
    archiver.restart();
    archiver.until("it has the catalog", |state| !state.windows.is_empty());
    back_up(&mut archiver);
    assert_equal("after a backup", &standby, &source);
}

#[test]
fn the_archive_fills_a_gap_in_the_backlog_and_is_not_needed_otherwise() {
    let source =
        Cluster::form('a', (1, 0), &[&MARKS[..], &["--repl-backlog-size", "64kb"]].concat());
    let (standby, mut both) = (Cluster::standby('b', (1, 0), &[]), job(&source, 0));
    both.source = Some(source.job());
    // There is no store yet.
    let mut agent = Agent::start(&standby, None, Some(both));
    fill(&source);
    let mut archiver = archiving(&source);
    assert_equal("before the gap", &standby, &source);
    for has_store in [true, false] {
        agent.process.kill();
        if !has_store {
            archiver.process.kill();
            std::fs::remove_dir_all(location(&source).url).unwrap();
        }
        for number in 0..60 {
            assert_eq!(source.ask(&format!("SET large{number} {}", "x".repeat(10_000))), "OK");
        }
        agent.restart();
        assert_equal("after the gap", &standby, &source);
        assert_eq!(agent.figures().recopied_bytes == 0, has_store);
    }
}

#[test]
fn a_switchover_and_a_failback_through_two_archives_copy_nothing() {
    let (mut primary, mut standby) =
        (Cluster::form('a', (2, 0), &MARKS), Cluster::standby('b', (1, 0), &MARKS));
    let (_first, mut agent) = (archiving(&primary), following(&standby, &primary, 0));
    let (writer, _second) = (write_to(&[&primary, &standby]), archiving(&standby));
    for round in 0..2 {
        writer.go_on();
        standby.catch_up();
        let figures = agent.figures();
        assert!(figures.recopied_bytes == 0 && (round == 0 || figures.copied_bytes == 0));
        let token = primary.demote();
        let next = following(&primary, &standby, 0);
        next.until_failure("AwaitingPromotion");
        standby.promote(Some(&token));
        agent = next;
        std::mem::swap(&mut primary, &mut standby);
    }
    writer.go_on();
    let acknowledged = writer.stop().len() as u64;
    assert_equal("after the failback", &standby, &primary);
    let length = |tag| primary.ask(&format!("LLEN {{{tag}}}list")).parse::<u64>().unwrap();
    assert_eq!((0..LISTS).map(length).sum::<u64>(), acknowledged);
    let figures = agent.figures();
    assert_eq!((figures.copied_bytes, figures.recopied_bytes), (0, 0));
}

#[test]
fn a_standby_can_be_backed_up_and_its_idle_archive_gets_no_uploads() {
    let (source, standby) =
        (Cluster::form('a', (2, 0), &[]), Cluster::standby('b', (1, 0), &MARKS));
    assert_eq!(source.ask("SET first 1"), "OK");
    let mut agent = Agent::following(&standby, source.job());
    standby.catch_up();
    let mut archiver = archiving(&standby);
    back_up(&mut archiver);
    assert_eq!(source.ask("SET second 1"), "OK");
    standby.catch_up();
    let time = (jiff::Timestamp::now() + jiff::SignedDuration::from_secs(1)).to_string();
    sleep(Duration::from_secs(2));
    assert_eq!(source.ask("SET third 1"), "OK");
    sleep(Duration::from_secs(8));
    let stored = files(&directory(&standby));
    sleep(Duration::from_secs(4));
    assert_eq!(files(&directory(&standby)), stored);
    for (options, keys) in [(["--backup", "one"], 1), (["--target-time", &time], 2)] {
        let mut program = Command::new(env!("CARGO_BIN_EXE_holdfast-backup"));
        let done = program.args(["verify", &location(&standby).url]).args(options).output();
        let summary = String::from_utf8(done.unwrap().stdout).unwrap();
        assert!(summary.contains(&format!("has {keys} keys")), "{options:?}: {summary}");
    }

    // Its own standby is no more complete than it is.
    agent.process.kill();
    let (stopped_ms, last) = (unix_ms() as i64, Cluster::standby('c', (1, 0), &[]));
    sleep(Duration::from_secs(1));
    archiver.process.signal("TERM");
    eventually("the archiver exits", || !archiver.process.is_running());
    let agent = following(&last, &standby, 0);
    last.until("it has the last mark", |state| state.complete_ms > Some(stopped_ms - 3000));
    assert!(last.states()[0].complete_ms <= Some(stopped_ms));
    assert_eq!(last.ask("DBSIZE"), "3");
    assert_eq!(agent.figures().source_term, standby.term);
}

#[test]
#[ignore = "slow"]
fn a_new_history_of_the_same_name_is_reported_until_the_old_one_goes_on() {
    let (source, standby) =
        (Cluster::form('a', (1, 0), &MARKS), Cluster::standby('b', (1, 0), &[]));
    fill(&source);
    let (_archiver, agent) = (archiving(&source), following(&standby, &source, 0));
    assert_equal("at first", &standby, &source);
    agent.until("it follows", |state| {
        state.load.step == "following the archive" && state.load.failure.is_none()
    });
    for other in ["cache.default.bbbbbbbb", "cache.default.c", "app.default.c"] {
        let backups = directory(&source).with_file_name(other).join("backups");
        std::fs::create_dir_all(&backups).unwrap();
        std::fs::write(backups.join("first.uid.json"), "").unwrap();
    }
    assert!(agent.until_failure("SourceChanged").contains("cache.default.c is new"));
    drop(agent);
    let mut job = job(&source, 0);
    job.archive.as_mut().unwrap().cluster = Some("cache.default.1".to_owned());
    let agent = Agent::start(&standby, None, Some(job));
    assert!(agent.until_failure("SourceChanged").contains("cache.default.c is new"));
    assert_equal("beside the namesake", &standby, &source);
    agent.until("it follows", |state| state.load.failure.is_none());
}
