//! `docs/reference/plugin.md`, generated from the `--help` output of both programs.

use std::process::Command;

use crate::files::{assert_fresh, page, prose, table};

const INTRODUCTION: &str = "\
Holdfast has two command-line programs: the [kubectl plugin](#kubectl-holdfast) and the
[operator](#holdfast). kubectl finds the plugin when `kubectl-holdfast` is on your `PATH`.

The plugin uses your kubeconfig and your permissions. Commands that change a cluster edit the
RedisCluster, usually by setting an [annotation](crd.md#annotations), and the operator does the
work. Interrupting the plugin does not cancel the operation.

`<NAME>` is the name of the cluster, unless a command says otherwise.";

/// A name or flag, and its description.
type Entry = [String; 2];

/// The parts of one `--help` text.
#[derive(Default)]
struct Help {
    about: String,
    usage: String,
    commands: Vec<Entry>,
    arguments: Vec<Entry>,
}

fn help(program: &str, subcommand: Option<&str>) -> Help {
    // `holdfast node` passes `--help` on to the node, so this asks by the `help` subcommand.
    let output = Command::new(program).arg("help").args(subcommand).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    let (about, rest) = text.split_once("Usage: ").unwrap();
    let (usage, rest) = rest.split_once('\n').unwrap();
    let mut help = Help { about: prose(about), usage: usage.to_owned(), ..Help::default() };
    let mut entries = &mut help.arguments;
    for line in rest.lines().filter(|line| !line.trim().is_empty()) {
        if line == "Commands:" {
            entries = &mut help.commands;
        } else if !line.starts_with(' ') {
            entries = &mut help.arguments;
        } else if line.starts_with("        ") {
            continue_description(&mut entries.last_mut().unwrap()[1], line.trim());
        } else {
            let (name, description) = line.trim().split_once("  ").unwrap_or((line.trim(), ""));
            entries.push([name.to_owned(), description.trim().to_owned()]);
        }
    }
    help.commands.retain(|[name, _]| name != "help");
    help.arguments.retain(|[name, _]| !name.ends_with("--help") && !name.ends_with("--version"));
    help
}

/// clap's long format has the description, each possible value and the default on lines of their
/// own.
fn continue_description(description: &mut String, line: &str) {
    if !description.is_empty() {
        *description += if description.ends_with(['.', ':']) { " " } else { ". " };
    }
    match line.strip_prefix("- ").and_then(|value| value.split_once(':')) {
        Some((value, meaning)) => *description += &format!("`{value}`:{meaning}"),
        None => *description += line,
    }
}

fn arguments(entries: &[Entry]) -> String {
    if entries.is_empty() {
        return String::new();
    }
    let row = |[name, description]: &Entry| {
        assert!(!description.is_empty(), "{name} has no help text");
        let (text, default) = description.split_once(" [default: ").unwrap_or((description, ""));
        let default = default.split_once(']').map(|(value, _)| format!("`{value}`"));
        let text = format!("{}.", text.trim_end_matches('.'));
        [format!("`{name}`"), default.unwrap_or_default(), text]
    };
    table(["Argument", "Default", "Description"], entries.iter().map(row))
}

fn reference(name: &str, program: &str) -> String {
    let heading = |level: &str, name: &str, help: &Help| {
        let about = help.about.trim_end_matches('.');
        format!("\n{level} {name}\n\n{about}.\n\n```text\n{}\n```\n", help.usage)
    };
    let top = help(program, None);
    let link =
        |[command, _]: &Entry| format!("[`{command}`](#{}-{command})", name.replace(' ', "-"));
    let mut text = heading("##", name, &top);
    text +=
        &format!("\nCommands: {}.\n", top.commands.iter().map(link).collect::<Vec<_>>().join(", "));
    if !top.arguments.is_empty() {
        text += "\nEvery command accepts these options:\n";
        text += &arguments(&top.arguments);
    }
    let mut previous = Vec::new();
    for [command, _] in &top.commands {
        let mut own = help(program, Some(command));
        own.arguments.retain(|[flag, _]| top.arguments.iter().all(|[global, _]| global != flag));
        own.arguments.retain(|[flag, about]| {
            flag != "<NAME>" || about.trim_end_matches('.') != "Name of the cluster"
        });
        text += &heading("###", &format!("{name} {command}"), &own);
        if own.arguments.len() > 2 && own.arguments == previous {
            text += "\nIt takes the same arguments as the previous command.\n";
        } else {
            text += &arguments(&own.arguments);
        }
        previous = own.arguments;
    }
    text
}

#[test]
fn the_command_line_reference_is_fresh() {
    let text = page("Command-line reference", "the programs' help texts", INTRODUCTION)
        + &reference("kubectl holdfast", env!("CARGO_BIN_EXE_kubectl-holdfast"))
        + &reference("holdfast", env!("CARGO_BIN_EXE_holdfast"));
    assert_fresh("docs/reference/plugin.md", &text);
}
