//! Rules of ACL SETUSER: what is taken can be shown, and what is shown gives the same rights.
#![no_main]

use holdfast_node::commands::table;
use holdfast_node::engine::acl::{User, joined_selectors};
use libfuzzer_sys::fuzz_target;

fn made_of(rules: &[Vec<u8>]) -> User {
    let mut user = User::new(b"u", false);
    for rule in rules {
        let _ = user.apply(table::get(), rule, false);
    }
    user
}

fuzz_target!(|text: &[u8]| {
    let argv: Vec<&[u8]> = text.split(|byte| *byte == b' ' || *byte == b'\n').collect();
    let Ok(rules) = joined_selectors(&argv) else { return };
    let user = made_of(&rules);
    for request in [&["get", "k"][..], &["config", "get", "x"], &["mset", "a", "1", "b", "2"]] {
        let args: Vec<&[u8]> = request.iter().map(|arg| arg.as_bytes()).collect();
        let command = table::find(args[0]).expect("it exists");
        let _ = user.check(0, command, &args);
    }
    let _ = user.allows_channel(text, false);
    // `user NAME rules`: by them alone another user becomes this one. Blanks cannot be in a line.
    let line = user.line();
    if rules.iter().any(|rule| rule.iter().any(|byte| byte.is_ascii_whitespace())) {
        return;
    }
    let shown: Vec<&[u8]> = line.split(|byte| *byte == b' ').skip(2).collect();
    let shown = joined_selectors(&shown).expect("what is shown is well formed");
    let mut again = User::new(b"u", false);
    for rule in &shown {
        let taken = again.apply(table::get(), rule, false);
        let line = String::from_utf8_lossy(&line);
        assert_eq!(taken, Ok(()), "{} of {line}", String::from_utf8_lossy(rule));
    }
    for command in table::all().iter().flat_map(|c| std::iter::once(*c).chain(c.subcommands)) {
        let args = [command.name.as_bytes(), text, b"1"];
        let (before, after) = (user.check(0, command, &args), again.check(0, command, &args));
        let line = String::from_utf8_lossy(&line);
        assert_eq!(before, after, "{} {} by {line}", command.container, command.name);
    }
});
