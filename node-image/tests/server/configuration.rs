//! The configuration file, the command line, CONFIG.

use crate::harness::{Node, info, run_to_end};

#[test]
fn an_unknown_directive_ends_the_start_and_is_named_with_its_line() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.conf");
    std::fs::write(&path, "# fine\nport 0\n\nno-such-directive yes\n").unwrap();
    let output = run_to_end(&[path.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(1));
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(error.contains("FATAL CONFIG FILE ERROR"), "{error}");
    assert!(error.contains("at line 4\n>>> 'no-such-directive yes'"), "{error}");
    let output = run_to_end(&["--maxmemory", "lots"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8(output.stderr).unwrap().contains("maxmemory \"lots\""));
}

#[test]
fn an_empty_password_file_does_not_open_the_node_to_everyone() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "\n").unwrap();
    let output = run_to_end(&["--requirepass-file", file.path().to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8(output.stderr).unwrap().contains("is empty; write a password"));
}

/// While keys came to an empty node, one SET of 40,000 took above a millisecond: it paid for a page
/// of 2 MB.
#[test]
fn huge_pages_are_off_unless_asked_for() {
    assert_eq!(Node::start(&[]).status("THP_enabled"), 0);
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let ours = u64::from(status.lines().any(|line| line == "THP_enabled:\t1"));
    assert_eq!(Node::start(&["--disable-thp", "no"]).status("THP_enabled"), ours);
}

/// Users of Redis bind processes to processors; here these are threads.
#[test]
fn threads_keep_to_the_processors_of_their_lists() {
    let of = |file: String| {
        let text = std::fs::read_to_string(file).unwrap();
        let line = text.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
        line.unwrap().trim().to_owned()
    };
    let all = of("/proc/self/status".to_owned());
    let last = all.rsplit([',', '-']).next().unwrap();
    let node = Node::start(&["--server-cpulist", last]);
    let process = info(&mut node.client(), "process_id");
    assert_eq!(of(format!("/proc/{process}/status")), last);
    let tasks = std::fs::read_dir(format!("/proc/{process}/task")).unwrap();
    let mut tasks = tasks.map(|task| task.unwrap().path().display().to_string());
    let name = |task: &String| std::fs::read_to_string(format!("{task}/comm")).unwrap();
    let disk = tasks.find(|task| name(task) == "disk\n").unwrap();
    assert_eq!(of(format!("{disk}/status")), all);
}

#[test]
fn a_directive_without_effect_is_logged() {
    // The socket's folder is missing, so that the start ends by itself.
    let requested =
        ["--port", "0", "--io-threads-do-reads", "yes", "--unixsocket", "/no/such/folder/socket"];
    let log = String::from_utf8(run_to_end(&requested).stdout).unwrap();
    assert!(log.contains("io-threads-do-reads has no effect"), "{log}");
}

#[test]
fn a_port_that_is_taken_ends_the_start() {
    let node = Node::start(&[]);
    let port = node.port.to_string();
    let path = node.path().to_str().unwrap();
    let output = run_to_end(&["--port", &port, "--bind", "127.0.0.1", "--dir", path]);
    assert_eq!(output.status.code(), Some(1));
    let log = String::from_utf8(output.stdout).unwrap();
    assert!(log.contains("Failed listening on port"), "{log}");
    assert!(!log.contains(" PID: "), "whoever reads the PID connects: {log}");
}

#[test]
fn config_get_takes_patterns_and_aliases() {
    let node = Node::start(&["--slave-read-only", "no"]);
    let mut client = node.client();
    assert_eq!(client.ask("CONFIG GET replica-read-only"), "[replica-read-only no]");
    assert_eq!(client.ask("CONFIG GET SLAVE-READ-ONLY"), "[slave-read-only no]");
    assert_eq!(
        client.ask("CONFIG GET hash-max-listpack-*"),
        "[hash-max-listpack-entries 512 hash-max-listpack-value 64]"
    );
    assert_eq!(client.ask("CONFIG GET no-such-*"), "[]");
}

#[test]
fn config_set_changes_all_or_nothing() {
    let node = Node::start(&[]);
    let mut client = node.client();
    assert_eq!(client.ask("CONFIG SET maxmemory 1mb maxclients 77"), "OK");
    assert_eq!(client.ask("CONFIG GET maxmemory"), "[maxmemory 1048576]");
    let refused = client.ask("CONFIG SET maxmemory 2mb maxclients many");
    assert_eq!(
        refused,
        "-ERR CONFIG SET failed (possibly related to argument 'maxclients') - argument couldn't \
         be parsed into an integer"
    );
    assert_eq!(client.ask("CONFIG GET maxmemory"), "[maxmemory 1048576]");
    assert!(client.ask("CONFIG SET databases 5").contains("can't set immutable config"));
    assert!(client.ask("CONFIG SET dir /").contains("can't set protected config"));
    assert!(client.ask("CONFIG SET nonsense 5").starts_with("-ERR Unknown option"));
}

/// The password was another one than was said, and let nobody in.
#[test]
fn a_password_that_is_no_text_is_refused_by_its_name() {
    let node = Node::start(&[]);
    let mut client = node.client();
    client.send_raw(b"*4\r\n$6\r\nCONFIG\r\n$3\r\nSET\r\n$11\r\nrequirepass\r\n$1\r\n\xff\r\n");
    let refused = crate::harness::text(&client.receive());
    assert!(refused.contains("'requirepass') - the value must be UTF-8 text"), "{refused}");
    assert_eq!(node.client().ask("PING"), "PONG");
}

#[test]
fn a_rewritten_file_starts_the_same_node() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.conf");
    std::fs::write(&path, "# kept\nmaxmemory 1mb\n").unwrap();
    let node = Node::start(&[path.to_str().unwrap()]);
    let mut client = node.client();
    assert_eq!(client.ask("CONFIG SET maxmemory 2mb timeout 33"), "OK");
    assert_eq!(client.ask("CONFIG REWRITE"), "OK");
    drop(node);
    let text = std::fs::read_to_string(&path).unwrap();
    assert!(text.starts_with("# kept\nmaxmemory 2097152\n"), "{text}");
    let node = Node::start(&[path.to_str().unwrap()]);
    assert_eq!(node.client().ask("CONFIG GET timeout"), "[timeout 33]");
    let unnamed = Node::start(&[]);
    assert_eq!(
        unnamed.client().ask("CONFIG REWRITE"),
        "-ERR The server is running without a config file"
    );
}

#[test]
fn debug_is_off_unless_it_is_asked_for() {
    let node = Node::start(&[]);
    assert!(node.client().ask("DEBUG SLEEP 100").starts_with("-ERR DEBUG command not allowed"));
}

#[test]
fn a_renamed_command_is_found_by_its_new_name_only() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.conf");
    let file = "rename-command FLUSHALL wipe\nrename-command KEYS \"\"\nappendonly yes\n";
    std::fs::write(&path, file).unwrap();
    let node = Node::start(&[path.to_str().unwrap()]);
    let mut client = node.client();
    assert_eq!(client.ask("SET k 1"), "OK");
    for line in ["FLUSHALL", "KEYS *"] {
        assert!(client.ask(line).starts_with("-ERR unknown command"), "{line}");
    }
    let from_script = client.call(&["EVAL", "return redis.call('keys','*')", "0"]);
    assert!(crate::harness::text(&from_script).contains("Unknown command"));
    assert_eq!(client.ask("CONFIG REWRITE"), "OK");
    assert_eq!(client.ask("WIPE"), "OK");
    assert_eq!(client.ask("SET l 1"), "OK");
}

#[test]
fn included_files_may_be_many_or_none() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    // As Kubernetes mounts a ConfigMap: with directories of its own.
    std::fs::create_dir_all(path("map/..data")).unwrap();
    std::fs::write(path("map/a.conf"), "timeout 11\n").unwrap();
    std::fs::write(path("map/b.conf"), "tcp-keepalive 22\n").unwrap();
    let main = format!("include {}\ninclude {}\n", path("map/*"), path("none*"));
    std::fs::write(path("node.main"), main).unwrap();
    let node = Node::start(&[&path("node.main")]);
    assert_eq!(node.client().ask("CONFIG GET timeout"), "[timeout 11]");
    assert_eq!(node.client().ask("CONFIG GET tcp-keepalive"), "[tcp-keepalive 22]");
}

/// A node that was made a replica by order was a primary again after a restart, and the other way
/// round.
#[test]
fn whom_a_node_follows_by_command_stands_in_its_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.conf");
    std::fs::write(&path, "# kept\n").unwrap();
    let node = Node::start(&[path.to_str().unwrap()]);
    let mut client = node.client();
    let rewritten = |client: &mut crate::harness::Client| {
        assert_eq!(client.ask("CONFIG REWRITE"), "OK");
        std::fs::read_to_string(&path).unwrap().contains("\nreplicaof 127.0.0.1 1\n")
    };
    client.ask("REPLICAOF 127.0.0.1 1");
    assert_eq!(client.ask("CONFIG GET replicaof"), "[replicaof 127.0.0.1 1]");
    assert!(rewritten(&mut client));
    client.ask("REPLICAOF NO ONE");
    assert!(!rewritten(&mut client));
}

/// The image holds no other client. A pod's configuration has all that one needs.
#[test]
fn the_program_is_a_client_of_the_node_whose_configuration_it_reads() {
    let node = Node::start(&["--requirepass", "secret"]);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.conf");
    std::fs::write(&path, format!("port {}\nrequirepass secret\n", node.port)).unwrap();
    let ask = |args: &[&str]| {
        let output = run_to_end(&[&["cli", "--config", path.to_str().unwrap()], args].concat());
        (output.status.success(), String::from_utf8(output.stdout).unwrap())
    };
    assert_eq!(ask(&["SET", "key", "two words"]), (true, "OK\n".to_owned()));
    assert_eq!(ask(&["GET", "key"]), (true, "two words\n".to_owned()));
    let (went_well, said) = ask(&["INCR", "key"]);
    assert!(!went_well && said.contains("not an integer"), "{said}");
    let mut client = node.client();
    assert_eq!(client.ask("AUTH secret"), "OK");
    assert_eq!(client.ask("SETRANGE large 9000000 x"), "9000001");
    // It would be taken from the node's memory.
    assert_eq!(ask(&["GET", "large"]), (false, String::new()));
    let output = run_to_end(&["cli", "--config", "/no/such/file", "PING"]);
    assert!(String::from_utf8(output.stderr).unwrap().contains("pass the node's configuration"));
}
