//! The configuration and ACL files of other servers load.

use std::fs;
use std::path::Path;

use holdfast_testkit::{programs, text};
use tempfile::tempdir;

use crate::content::list;
use crate::{node, redis, start};

/// Starts the node with every directive that a server has, and then with the files that it writes.
fn files_load(program: &Path) {
    let dir = tempdir().unwrap();
    let [rewritten, complete, users] =
        ["rewritten", "complete", "users"].map(|name| dir.path().join(name).display().to_string());
    for (args, save) in
        [(rewritten.clone(), "CONFIG REWRITE"), (format!("--aclfile {users}"), "ACL SAVE")]
    {
        fs::write(args.rsplit(' ').next().unwrap(), "").unwrap();
        let source = start(program, dir.path(), &args);
        let mut client = source.connect();
        assert_eq!(client.text("ACL SETUSER app on >pw ~app:* +@all -del"), "OK");
        let has_databases = client.text("ACL SETUSER app db=0,2") == "OK";
        let all = list(&mut client, "CONFIG GET *");
        let set = all.chunks(2).filter(|pair| !text(&pair[1]).is_empty());
        let lines = set.map(|pair| format!("{} {:?}\n", text(&pair[0]), text(&pair[1])));
        fs::write(&complete, lines.collect::<String>()).unwrap();
        for category in list(&mut client, "ACL CAT").iter().map(text) {
            let commands = list(&mut client, &format!("ACL CAT {category}"));
            let rules: String = commands.iter().map(|name| " +".to_owned() + &text(name)).collect();
            assert_eq!(client.text(&format!("ACL SETUSER {category} -@{category}{rules}")), "OK");
        }
        assert_eq!(client.text(save), "OK");
        let loaded = start(&node(), dir.path(), &args);
        let mut client = loaded.connect();
        let is_denied = ["AUTH app pw", "GET app:1", "DEL app:1", "SELECT 1"]
            .map(|line| client.text(line).starts_with('-'));
        assert_eq!(is_denied, [false, false, true, has_databases]);
    }
    assert_eq!(start(&node(), dir.path(), &complete).ask("PING"), "PONG");
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn every_directive_and_the_saved_files_of_each_release_load() {
    for version in ["6.2.6", "7.4.7", "8.6.2", "8.8.0"] {
        files_load(&redis(version));
    }
    for major in [8, 9] {
        files_load(&programs::valkey(major));
    }
    files_load(&programs::of_release("valkey-9.1.0", "valkey-server"));
}

#[test]
#[ignore = "needs the source of Valkey 8.1"]
fn a_default_file_loads_with_one_log_line_for_each_directive_without_effect() {
    let dir = tempdir().unwrap();
    let file = programs::fetched().join("valkey-8.1.1-source/valkey.conf");
    let node = start(
        &node(),
        dir.path(),
        &format!("{} --pidfile {}/pid --logfile own.log", file.display(), dir.path().display()),
    );
    let log = fs::read_to_string(dir.path().join("own.log")).unwrap();
    for (name, lines) in [("locale-collate", 1), ("daemonize", 1), ("appendonly", 0)] {
        assert_eq!(log.matches(&format!("{name} has no effect")).count(), lines, "{log}");
    }
    assert!(node.ask("CONFIG SET import-mode yes").contains("remove this directive"));
}
