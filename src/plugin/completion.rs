//! Shell completion.
//!
//! To complete `kubectl holdfast ...`, kubectl runs `kubectl_complete-holdfast` with the words so
//! far. That program prints one candidate a line, and then a directive for the shell. Shells
//! complete the plain `kubectl-holdfast` with a script from clap.

use std::io::{self, Write};
use std::time::Duration;

use clap::{Arg, CommandFactory, ValueEnum};
use clap_complete::Shell;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::ListParams;
use kube::config::Kubeconfig;
use kube::{Api, ResourceExt};

use super::{Cli, GlobalOptions, Output, Session};

/// The first argument with which `kubectl_complete-holdfast` calls the plugin.
pub(super) const REQUEST: &str = "__complete";

/// A shell must not hang on an API server that does not answer.
const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, ValueEnum)]
pub(super) enum Target {
    /// For `kubectl holdfast` in any shell. Save it as the executable `kubectl_complete-holdfast`
    /// on your `PATH`.
    Kubectl,
    /// For `kubectl-holdfast` in Bash.
    Bash,
    /// For `kubectl-holdfast` in Zsh.
    Zsh,
    /// For `kubectl-holdfast` in fish.
    Fish,
}

pub(super) fn print_script(target: Target) {
    let generate = |shell: Shell| {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut Cli::command(), "kubectl-holdfast", &mut script);
        script
    };
    let script = match target {
        Target::Kubectl => format!("#!/bin/sh\nexec kubectl-holdfast {REQUEST} \"$@\"\n").into(),
        Target::Bash => generate(Shell::Bash),
        Target::Zsh => generate(Shell::Zsh),
        Target::Fish => generate(Shell::Fish),
    };
    // A closed pipe means that the reader has seen enough.
    let _ = io::stdout().write_all(&script);
}

/// Prints the candidates for the last of these words.
pub(super) async fn complete(args: &[String]) {
    let (last, before) = args.split_last().map_or(("", args), |(last, rest)| (last, rest));
    let mut root = Cli::command();
    root.build();
    let mut line = Line::read(&root, before);
    let mut prefix = last;
    if let Some((flag, value)) = last.split_once('=').filter(|_| line.open.is_none()) {
        (line.open, prefix) = (line.option(flag), value);
    }
    let found = tokio::time::timeout(TIMEOUT, line.candidates(prefix)).await;
    let found = found.ok().flatten().unwrap_or_default();
    let matching = found.into_iter().filter(|candidate| candidate.starts_with(prefix));
    let text: String = matching.map(|candidate| candidate + "\n").collect();
    // The directive 0 lets the shell offer file names, and 4 forbids it.
    let is_file = line.open.and_then(Arg::get_value_names).is_some_and(|names| names == ["FILE"]);
    let _ = writeln!(io::stdout(), "{text}:{}", if is_file { 0 } else { 4 });
}

/// The words before the cursor.
struct Line<'a> {
    command: &'a clap::Command,
    /// The value of each argument so far, by its ID.
    values: Vec<(&'a str, &'a str)>,
    /// An option that still needs its value.
    open: Option<&'a Arg>,
}

impl<'a> Line<'a> {
    fn read(root: &'a clap::Command, args: &'a [String]) -> Self {
        let mut line = Self { command: root, values: Vec::new(), open: None };
        for arg in args {
            if let Some(option) = line.open.take() {
                line.values.push((option.get_id().as_str(), arg));
            } else if arg.starts_with('-') {
                match arg.split_once('=') {
                    Some((flag, value)) => {
                        let id = line.option(flag).map(|option| option.get_id().as_str());
                        line.values.extend(id.map(|id| (id, value)));
                    }
                    None => line.open = line.option(arg),
                }
            } else if let Some(command) = line.command.find_subcommand(arg) {
                line.command = command;
            } else if let Some(positional) = line.next_positional() {
                line.values.push((positional.get_id().as_str(), arg));
            }
        }
        line
    }

    /// The option with this flag, if it takes a value.
    fn option(&self, flag: &str) -> Option<&'a Arg> {
        self.command.get_opts().find(|option| {
            option.get_long().is_some_and(|long| flag == format!("--{long}"))
                || option.get_short().is_some_and(|short| flag == format!("-{short}"))
        })
    }

    fn value(&self, id: &str) -> Option<String> {
        self.values.iter().rfind(|(of, _)| *of == id).map(|(_, value)| (*value).to_owned())
    }

    fn next_positional(&self) -> Option<&'a Arg> {
        self.command.get_positionals().find(|arg| self.value(arg.get_id().as_str()).is_none())
    }

    async fn candidates(&self, prefix: &str) -> Option<Vec<String>> {
        if self.open.is_none() && prefix.starts_with('-') {
            let flags = self.command.get_arguments().filter_map(Arg::get_long);
            return Some(flags.map(|long| format!("--{long}")).collect());
        }
        let Some(argument) = self.open.or_else(|| self.next_positional()) else {
            let commands = self.command.get_subcommands();
            return Some(commands.map(|command| command.get_name().to_owned()).collect());
        };
        // The primary of a switchover may be elsewhere.
        let is_from = argument.get_id().as_str().starts_with("from");
        let value =
            |id: &str| self.value(&format!("from_{id}")).filter(|_| is_from).or(self.value(id));
        let options = GlobalOptions {
            namespace: value("namespace"),
            context: value("context"),
            kubeconfig: self.value("kubeconfig").map(Into::into),
            output: Output::Table,
        };
        let (session, all) = (async || Session::open(&options).await.ok(), ListParams::default());
        Some(match argument.get_id().as_str() {
            "name" | "from" => names(session().await?.clusters().list(&all).await.ok()?),
            "backup" => names(session().await?.backups().list(&all).await.ok()?),
            "pod" => names(session().await?.pods(&self.value("name")?).await.ok()?),
            "namespace" | "from_namespace" => {
                names(Api::<Namespace>::all(session().await?.client).list(&all).await.ok()?)
            }
            "context" | "from_context" => {
                let path = options.kubeconfig.as_ref();
                let file = path.map_or_else(Kubeconfig::read, Kubeconfig::read_from).ok()?;
                file.contexts.into_iter().map(|context| context.name).collect()
            }
            _ => argument.get_possible_values().iter().map(|one| one.get_name().into()).collect(),
        })
    }
}

fn names(objects: impl IntoIterator<Item = impl ResourceExt>) -> Vec<String> {
    objects.into_iter().map(|object| object.name_any()).collect()
}
