//! The subcommands and flags of `holdfast` and `kubectl-holdfast`, as their help lists them.
//!
//! The node's few subcommands are run on stored data, in `stored`.

use std::process::Command;

use crate::fixtures::{Surface, assert_each};

/// The text of a note such as `[default: 15]`.
fn note<'a>(line: &'a str, label: &str) -> Option<&'a str> {
    Some(line.split_once(&format!("[{label}: "))?.1.split_once(']')?.0)
}

fn describe_option(command: &str, line: &str, into: &mut Surface) {
    let syntax = line.split("  ").next().unwrap();
    let value = if syntax.contains('<') { " VALUE" } else { "" };
    for flag in syntax.split([',', ' ']).filter(|word| word.starts_with('-')) {
        let flag = format!("{command} {}", flag.trim_end_matches('.'));
        into.insert(format!("{flag}{value}"));
        if let Some(default) = note(line, "default") {
            let default = default.replace(concat!(":", env!("CARGO_PKG_VERSION")), ":VERSION");
            into.insert(format!("{flag} defaults to {default}"));
        }
        let choices = note(line, "possible values").into_iter().flat_map(|all| all.split(", "));
        into.extend(choices.map(|choice| format!("{flag} {choice}")));
    }
}

fn describe(program: &str, words: &[&str], into: &mut Surface) {
    let command = words.join(" ");
    into.insert(command.clone());
    // This one passes all its arguments to the node.
    if command == "holdfast node" {
        return;
    }
    let output = Command::new(program).args(&words[1..]).arg("-h").output().unwrap();
    assert!(output.status.success(), "{command} -h: {output:?}");
    let help = String::from_utf8(output.stdout).unwrap();
    // clap puts a long description on the line below its option.
    let help = help.replace("\n          ", "  ");
    let (mut section, mut positionals) = ("", 0);
    for line in help.lines() {
        if let Some(usage) = line.strip_prefix("Usage: ") {
            let required = usage.split(' ').filter(|word| word.starts_with('<')).count();
            into.insert(format!("{command} requires {required} arguments"));
        }
        let Some(entry) = line.strip_prefix("  ").map(str::trim_start) else {
            section = line;
            continue;
        };
        let first = entry.split(' ').next().unwrap();
        match section {
            "Commands:" if first != "help" => describe(program, &[words, &[first]].concat(), into),
            "Arguments:" => {
                positionals += 1;
                into.insert(format!("{command} takes argument {positionals}"));
            }
            _ if first.starts_with('-') && first != "-h," => describe_option(&command, entry, into),
            _ => {}
        }
    }
}

#[test]
fn subcommands_and_flags_are_kept() {
    let mut today = Surface::new();
    describe(env!("CARGO_BIN_EXE_holdfast"), &["holdfast"], &mut today);
    describe(env!("CARGO_BIN_EXE_kubectl-holdfast"), &["kubectl-holdfast"], &mut today);
    // A command that requires fewer arguments still accepts every earlier command line.
    let requires_fewer = |line: &str| {
        let (command, count) = line.strip_suffix(" arguments")?.split_once(" requires ")?;
        let mut fewer = 0..count.parse::<usize>().ok()?;
        fewer.find(|count| today.contains(&format!("{command} requires {count} arguments")))
    };
    assert_each("flags.txt", &today, |line| today.contains(line) || requires_fewer(line).is_some());
}
