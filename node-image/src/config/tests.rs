//! Tests of the configuration.

use super::*;

fn config(args: &[&str]) -> Result<Config, file::ConfigError> {
    crate::cli::read_config(&args.iter().map(|arg| (*arg).to_owned()).collect::<Vec<_>>())
}

#[test]
fn every_default_of_the_table_can_be_read_and_is_at_its_index() {
    for (at, directive) in TABLE.iter().enumerate() {
        assert_eq!(directive.id as usize, at, "{}", directive.name);
        let args: Vec<&str> = match directive.kind {
            Kind::Text => vec![directive.default],
            _ => directive.default.split_whitespace().collect(),
        };
        let read = directive.kind.parse(&args, &Value::Text(String::new()));
        assert!(read.is_ok(), "{}: {read:?}", directive.name);
    }
}

#[test]
fn no_name_is_used_twice() {
    let mut names: Vec<&str> = TABLE.iter().map(|directive| directive.name).collect();
    names.extend(TABLE.iter().map(|directive| directive.alias).filter(|alias| !alias.is_empty()));
    let count = names.len();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), count);
}

#[test]
fn the_command_line_wins_over_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.conf");
    std::fs::write(&path, "# a comment\nport 7000\nmaxmemory 1mb\nsave 10 1\nsave 20 2\n").unwrap();
    let config = config(&[path.to_str().unwrap(), "--port", "7001"]).unwrap();
    assert_eq!(config.int(Name::Port), 7001);
    assert_eq!(config.int(Name::Maxmemory), 1024 * 1024);
    assert_eq!(config.save_points(), [(10, 1), (20, 2)]);
    assert_eq!(config.bus_port(), 17001);
}

#[test]
fn an_argument_behind_a_directive_is_its_value_even_with_two_dashes() {
    let error = |args: &[&str]| config(args).unwrap_err().to_string();
    assert!(error(&["--port"]).contains("'port'\nwrong number of arguments"));
    assert!(error(&["--port", "1", "2"]).contains("'port \"1\" \"2\"'\nwrong number"));
    assert!(error(&["--port", "--loglevel", "verbose"]).contains("\"--loglevel\" \"verbose\"'"));
    let whole = config(&["--maxmemory 700mb", "--loglevel 'debug'", "--logfile", "--x"]).unwrap();
    assert_eq!(whole.int(Name::Maxmemory), 700 << 20);
    assert_eq!((whole.text(Name::Loglevel), whole.text(Name::Logfile)), ("debug", "--x"));
}

#[test]
fn save_points_of_the_command_line_add_to_those_of_the_file_and_an_empty_one_clears() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.conf");
    std::fs::write(&path, "save 900 1\n").unwrap();
    let path = path.to_str().unwrap();
    let points = |args: &[&str]| config(args).unwrap().save_points();
    assert_eq!(points(&[path, "--save", "100", "100"]), [(900, 1), (100, 100)]);
    assert_eq!(points(&["--save", "100 100"]), [(100, 100)]);
    assert_eq!(points(&[path, "--save", "--loglevel", "debug"]), []);
    assert_eq!(points(&[path, "--save", ""]), []);
    assert_eq!(points(&[path, "--loglevel", "debug", "--save"]), []);
}

#[test]
fn an_included_file_is_read_in_its_place() {
    let dir = tempfile::tempdir().unwrap();
    let (outer, inner) = (dir.path().join("outer"), dir.path().join("inner"));
    std::fs::write(&inner, "port 7002\nhz 50\n").unwrap();
    std::fs::write(&outer, format!("port 1\ninclude {}\nhz 60\n", inner.display())).unwrap();
    let config = config(&[outer.to_str().unwrap()]).unwrap();
    assert_eq!((config.int(Name::Port), config.int(Name::Hz)), (7002, 60));
}

/// Many users start with the redis.conf that ships with Redis.
#[test]
fn a_file_with_directives_that_have_no_effect_loads() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("redis.conf");
    let lines = "daemonize yes\njemalloc-bg-thread yes\nactive-defrag-cycle-min 1\n\
                 syslog-ident redis\nrename-command FLUSHALL \"\"\nlua-replicate-commands yes\n\
                 list-max-ziplist-entries 512\nlist-max-ziplist-value 64\n";
    std::fs::write(&path, lines).unwrap();
    let path = path.to_str().unwrap();
    let config = config(&[path]).unwrap();
    assert_eq!(config.renamed.meaning(b"flushall"), renamed::Meaning::Nothing);
}

#[test]
fn a_conditional_line_applies_only_if_its_directive_is_known() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.conf");
    let lines = "#holdfast-if-known holdfast-rdb-dialect redis\n#holdfast-if-known future 1\n";
    std::fs::write(&path, lines).unwrap();
    assert_eq!(config(&[path.to_str().unwrap()]).unwrap().text(Name::HoldfastRdbDialect), "redis");
}

/// CPU lists use the syntax of redis.conf. An invalid list is refused, not ignored.
#[test]
fn processors_are_listed_one_by_one_in_ranges_and_in_steps() {
    let read = |list: &str| kinds::processor_numbers(list);
    assert_eq!(read("0-7:2"), Ok(vec![0, 2, 4, 6]));
    assert_eq!(read("1,10-12"), Ok(vec![1, 10, 11, 12]));
    for list in ["", "x", "1,", "3-1", "0-7:0", "99999", "0-99999999999", "+1"] {
        assert!(read(list).is_err(), "{list}");
    }
    assert!(config(&["--server-cpulist", "0 1"]).is_err());
    assert_eq!(config(&["--bio_cpulist", "3"]).unwrap().text(Name::BioCpulist), "3");
}

#[test]
fn a_password_comes_from_its_file_and_is_not_written_back() {
    let dir = tempfile::tempdir().unwrap();
    let (secret, path) = (dir.path().join("secret"), dir.path().join("node.conf"));
    std::fs::write(&secret, "geheim\n").unwrap();
    std::fs::write(&path, format!("requirepass-file {}\n", secret.display())).unwrap();
    let config = config(&[path.to_str().unwrap()]).unwrap();
    assert_eq!(config.text(Name::Requirepass), "geheim");
    file::rewrite(&config, &[], false).unwrap();
    assert!(!std::fs::read_to_string(&path).unwrap().contains("geheim"));
}

#[test]
fn a_file_whose_lines_end_in_cr_is_not_taken_for_one_comment() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.conf");
    std::fs::write(&path, "# mine\rrequirepass secret\r").unwrap();
    let error = config(&[path.to_str().unwrap()]).unwrap_err();
    assert!(error.to_string().contains("convert them to LF"), "{error}");
}

#[test]
fn a_rewritten_file_reads_back_as_the_same_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.conf");
    std::fs::write(&path, "# keep me\nport 7000\nsave 10 1\nsave 20 2\n").unwrap();
    let mut first = config(&[path.to_str().unwrap()]).unwrap();
    let changes: &[(&str, &[&str])] = &[
        ("requirepass", &["a \"b\" \\ c#"]),
        ("save", &[""]),
        ("client-output-buffer-limit", &["pubsub 1mb 2kb 3"]),
        ("maxmemory-policy", &["allkeys-lru"]),
        ("maxmemory", &["3gb"]),
    ];
    for (name, args) in changes {
        first.set(table::find(name).unwrap(), args).unwrap();
    }
    file::rewrite(&first, &[], true).unwrap();
    let text = std::fs::read_to_string(&path).unwrap();
    assert!(text.starts_with("# keep me\nport 7000\nsave \"\"\n"), "{text}");
    let second = config(&[path.to_str().unwrap()]).unwrap();
    for directive in TABLE {
        assert_eq!(first.shown(directive), second.shown(directive), "{}", directive.name);
    }
}

/// A comment in Latin-1 must not make CONFIG REWRITE drop the lines that it does not generate.
#[test]
fn what_a_rewrite_does_not_write_itself_stays_byte_for_byte() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.conf");
    let other = dir.path().join("other.conf");
    std::fs::write(&other, "hz 50\n").unwrap();
    let include = format!("include {}", other.display());
    let kept =
        [b"# caf\xe9\r\n", &b"rename-command FLUSHALL \"\"\n"[..], include.as_bytes()].concat();
    std::fs::write(&path, &kept).unwrap();
    let mut first = config(&[path.to_str().unwrap()]).unwrap();
    first.set(table::find("timeout").unwrap(), &["7"]).unwrap();
    let user = b"user bob on ~caf\xe9:*".to_vec();
    file::rewrite(&first, std::slice::from_ref(&user), false).unwrap();
    let written = std::fs::read(&path).unwrap();
    assert!(written.starts_with(&[&kept[..], b"\n"].concat()), "{}", written.escape_ascii());
    let second = config(&[path.to_str().unwrap()]).unwrap();
    assert_eq!((second.int(Name::Timeout), second.int(Name::Hz)), (7, 50));
    assert_eq!(second.renamed.meaning(b"flushall"), renamed::Meaning::Nothing);
    assert_eq!(second.users, [[&b"bob"[..], b"on", b"~caf\xe9:*"].map(<[u8]>::to_vec)]);
}

#[test]
fn a_file_that_cannot_be_read_is_not_rewritten() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config { path: Some(dir.path().to_owned()), ..Config::default() };
    let error = file::rewrite(&config, &[], false).unwrap_err();
    assert!(matches!(error, file::FileError::Read { .. }), "{error}");
    let path = dir.path().join("new.conf");
    let config = Config { path: Some(path.clone()), ..Config::default() };
    file::rewrite(&config, &[], false).unwrap();
    assert!(path.exists());
}

#[test]
fn a_value_that_is_no_text_is_refused_and_not_changed() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.conf");
    for line in [&b"requirepass caf\xe9"[..], b"requirepass \"\\xff\""] {
        std::fs::write(&path, line).unwrap();
        let error = config(&[path.to_str().unwrap()]).unwrap_err().to_string();
        assert!(error.contains("requirepass: the value must be UTF-8 text"), "{error}");
    }
}

#[test]
fn numbers_outside_their_bounds_are_refused() {
    let mut config = Config::default();
    let port = table::find("PORT").unwrap();
    let error = config.set(port, &["65536"]).unwrap_err();
    assert_eq!(error, "argument must be between 0 and 65535 inclusive");
    assert!(config.set(port, &["x"]).is_err());
    assert!(config.set(table::find("appendonly").unwrap(), &["maybe"]).is_err());
    let policy = table::find("maxmemory-policy").unwrap();
    assert!(config.set(policy, &["first-come"]).unwrap_err().contains("must be one of"));
}

#[test]
fn limits_of_output_follow_each_change_of_their_directive() {
    let mut config = config(&["--client-output-buffer-limit", "replica 2mb 1mb 60"]).unwrap();
    assert_eq!(config.output_limit("slave"), (2 << 20, 1 << 20, 60));
    let directive = TABLE.iter().find(|d| d.id == Name::ClientOutputBufferLimit).unwrap();
    config.set(directive, &["normal", "5", "4", "3", "pubsub", "8", "7", "6"]).unwrap();
    assert_eq!(config.output_limit("slave"), (2 << 20, 1 << 20, 60));
    assert_eq!(config.clone().output_limit("normal"), (16_384, 16_384, 3));
    assert_eq!(config.output_limit("pubsub"), (16_384, 16_384, 6));
    assert_eq!(Config::default().output_limit("normal"), (0, 0, 0));
}

#[test]
fn a_replica_is_never_cut_off_for_what_the_backlog_holds_for_it() {
    let backlog = ["--repl-backlog-size", "10mb", "--client-output-buffer-limit"];
    let limit =
        |line: &str| config(&[&backlog[..], &[line]].concat()).unwrap().output_limit("slave");
    assert_eq!(limit("replica 512k 0 0"), (10 << 20, 0, 0));
    assert_eq!(limit("replica 20mb 1mb 60"), (20 << 20, 10 << 20, 60));
    assert_eq!(limit("replica 0 0 0"), (0, 0, 0));
}

#[test]
fn a_host_name_must_fit_into_the_record_of_the_cluster() {
    let named = |name: &str| config(&["--cluster-announce-hostname", name]).is_ok();
    assert!(named("cache-0.shop.example") && named(""));
    for name in ["a b", "a,b", "a?b", &"x".repeat(256)] {
        assert!(!named(name), "{name}");
    }
}
