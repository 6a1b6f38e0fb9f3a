//! `holdfast-node gateway`: reads the arguments and runs a gateway.

use std::io::Write as _;
use std::process::ExitCode;

use crate::config::logging;
use crate::gateway::{self, HELP, Options};

/// `None` unless the first argument is `gateway`.
pub(super) fn run(args: &[String]) -> Option<ExitCode> {
    let (_, args) = args.split_first().filter(|(first, _)| *first == "gateway")?;
    if args.first().is_some_and(|arg| arg == "--help" || arg == "-h") {
        println!("{HELP}");
        return Some(ExitCode::SUCCESS);
    }
    let result = start(args).inspect_err(|error| {
        // Nothing can be done when standard error is closed, either.
        let _ = writeln!(std::io::stderr(), "{error}");
    });
    Some(if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn start(args: &[String]) -> Result<(), Box<dyn std::error::Error>> {
    let (options, directives) = Options::parse(args)?;
    let config = super::read_config(&directives)?;
    let _log = logging::start(&config).map_err(|error| format!("cannot open logfile: {error}"))?;
    Ok(gateway::run(options, config)?)
}
