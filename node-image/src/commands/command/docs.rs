//! COMMAND DOCS, built from the command table and the manual.

use holdfast_wire::resp::ReplyBuf;

use super::{find, full_name};
use crate::commands::manual::syntax::{Argument, Kind};
use crate::commands::manual::{self, Page};
use crate::commands::{Command, CommandError, Ctx, Outcome, table};

/// `COMMAND DOCS [command-name ...]`. Unknown names are skipped.
pub(crate) fn docs(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let names = args.get(2..).unwrap_or_default();
    let wanted: Vec<&'static Command> = if names.is_empty() {
        table::all().to_vec()
    } else {
        names.iter().filter_map(|name| find(name)).collect()
    };
    ctx.reply.map(wanted.len());
    for command in wanted {
        write_command(ctx.reply, command);
    }
    Ok(Outcome::Done)
}

fn write_command(reply: &mut ReplyBuf, command: &Command) {
    let page = manual::page(command);
    reply.bulk_str(&full_name(command));
    let doc_flags = doc_flags(page);
    let module = command.module();
    let fields = 4
        + usize::from(module.is_some())
        + usize::from(!doc_flags.is_empty())
        + 2 * usize::from(page.deprecated.is_some())
        + usize::from(!page.history.is_empty())
        + usize::from(!page.arguments.is_empty())
        + usize::from(!command.subcommands.is_empty());
    reply.map(fields);
    write_text(reply, "summary", command.summary);
    write_text(reply, "since", command.since);
    write_text(reply, "group", if module.is_some() { "module" } else { manual::family(command) });
    write_text(reply, "complexity", command.complexity);
    if let Some(module) = module {
        write_text(reply, "module", module.name);
    }
    if !doc_flags.is_empty() {
        reply.bulk_str("doc_flags");
        write_keywords(reply, &doc_flags);
    }
    if let Some((since, instead)) = page.deprecated {
        write_text(reply, "deprecated_since", since);
        write_text(reply, "replaced_by", instead);
    }
    if !page.history.is_empty() {
        reply.bulk_str("history");
        reply.set(page.history.len());
        for (version, change) in &page.history {
            reply.array(2);
            reply.bulk_str(version);
            reply.bulk_str(change);
        }
    }
    if !page.arguments.is_empty() {
        reply.bulk_str("arguments");
        write_arguments(reply, &page.arguments);
    }
    if !command.subcommands.is_empty() {
        reply.bulk_str("subcommands");
        reply.map(command.subcommands.len());
        for sub in command.subcommands {
            write_command(reply, sub);
        }
    }
}

fn doc_flags(page: &Page) -> Vec<&'static str> {
    let deprecated = page.deprecated.map(|_| "deprecated");
    deprecated.into_iter().chain(page.internal.then_some("syscmd")).collect()
}

fn write_text(reply: &mut ReplyBuf, name: &str, text: &str) {
    reply.bulk_str(name);
    reply.bulk_str(text);
}

fn write_keywords(reply: &mut ReplyBuf, keywords: &[&str]) {
    reply.set(keywords.len());
    for keyword in keywords {
        reply.simple(keyword);
    }
}

fn write_arguments(reply: &mut ReplyBuf, arguments: &[Argument]) {
    reply.array(arguments.len());
    for argument in arguments {
        write_argument(reply, argument);
    }
}

fn write_argument(reply: &mut ReplyBuf, argument: &Argument) {
    let flags: Vec<&str> = [
        (argument.optional, "optional"),
        (argument.multiple, "multiple"),
        (argument.multiple_token, "multiple_token"),
    ]
    .into_iter()
    .filter_map(|(holds, name)| holds.then_some(name))
    .collect();
    let has_parts = matches!(argument.kind, Kind::OneOf | Kind::Block);
    let fields = 2
        + usize::from(argument.key_spec.is_some())
        + usize::from(argument.token.is_some())
        + usize::from(argument.since.is_some())
        + usize::from(argument.deprecated_since.is_some())
        + usize::from(!flags.is_empty())
        + usize::from(has_parts);
    reply.map(fields);
    write_text(reply, "name", &argument.name);
    write_text(reply, "type", argument.kind.name());
    if let Some(index) = argument.key_spec {
        reply.bulk_str("key_spec_index");
        reply.integer(index as i64);
    }
    if let Some(token) = argument.token {
        write_text(reply, "token", token);
    }
    if let Some(since) = argument.since {
        write_text(reply, "since", since);
    }
    if let Some(since) = argument.deprecated_since {
        write_text(reply, "deprecated_since", since);
    }
    if !flags.is_empty() {
        reply.bulk_str("flags");
        write_keywords(reply, &flags);
    }
    if has_parts {
        reply.bulk_str("arguments");
        write_arguments(reply, &argument.parts);
    }
}
