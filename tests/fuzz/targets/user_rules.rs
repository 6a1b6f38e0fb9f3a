//! Rules of a RedisUser: whatever the operator grants loads on a node, and stays inside the cap.
//!
//! The first line is a key or a channel to try, and the others are the rules.
#![no_main]

use holdfast::api::RedisUserPolicy;
use holdfast::validate::Cap;
use holdfast_node::commands::table;
use holdfast_node::engine::acl::{User, joined_selectors};
use libfuzzer_sys::fuzz_target;

const DENIED: [&str; 6] =
    ["acl setuser u", "config set a b", "debug log x", "psync ? -1", "flushall", "function flush"];

fn allows(user: &User, request: &[&str]) -> bool {
    let args: Vec<_> = request.iter().map(|arg| arg.as_bytes()).collect();
    user.check(0, table::get().find_request(&args).unwrap(), &args).is_ok()
}

fuzz_target!(|text: &str| {
    let (name, rules) = text.split_once('\n').unwrap_or(("b", text));
    let capped = r#"{"keys": ["a:*", "%R~r:*", "e\\*", "[x]*"], "channels": ["a:*"]}"#;
    for policy in ["{}", capped] {
        let policy: RedisUserPolicy = serde_json::from_str(policy).unwrap();
        let Ok(line) = Cap::of(&policy).grant(rules) else { continue };
        assert!(!line.contains(char::is_control), "{line:?}");
        let mut user = User::new(b"u", true);
        let granted: Vec<_> = line.split_ascii_whitespace().map(str::as_bytes).collect();
        for rule in joined_selectors(&granted).expect(&line) {
            user.apply(table::get(), &rule, true).expect(&line);
        }
        assert!(user.passwords().is_empty() && !user.no_password, "{line}");
        for request in DENIED {
            assert!(!allows(&user, &request.split(' ').collect::<Vec<_>>()), "{request}: {line}");
        }
        let may_publish = policy.keys.is_none() || name.starts_with("a:");
        let may_write = may_publish || name == "e*" || name.starts_with('x');
        let may_read = may_write || name.starts_with("r:");
        assert!(may_publish || !allows(&user, &["publish", name, "m"]), "{name:?}: {line}");
        assert!(may_write || !allows(&user, &["set", name, "v"]), "{name:?}: {line}");
        assert!(may_read || !allows(&user, &["get", name]), "{name:?}: {line}");
    }
});
