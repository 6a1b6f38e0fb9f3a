//! `holdfast-node gateway`: the sockets, signals and metrics around `holdfast-gateway`.
//!
//! One thread serves all clients and links. A second one does what can block: it resolves the seeds
//! and reads the mounted files. A third answers probes. The process holds no data.

mod clients;
mod commands;
mod discovery;
mod event_loop;
mod links;
mod memory;
mod metrics;
mod options;

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use holdfast_gateway::{Gateway, Settings};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use crate::base::clock::SteadyClock;
use crate::config::{Config, Name, open_files};
use crate::net::listen::{ListenError, listen, listen_secured};
use crate::net::tls::TlsError;
use discovery::Discovery;
use event_loop::EventLoop;

pub(crate) use options::{HELP, Options};

/// Why a gateway cannot start or go on.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{0}")]
    Setting(String),
    #[error("{0}")]
    Listen(#[from] ListenError),
    #[error("{0}")]
    Tls(#[from] TlsError),
    #[error("the gateway failed: {0}")]
    System(#[from] io::Error),
}

/// Serves until a signal has drained the gateway.
pub(crate) fn run(options: Options, mut config: Config) -> Result<(), Error> {
    tracing::info!("Holdfast gateway {} starting, PID: {}", crate::VERSION, std::process::id());
    open_files::fit(&mut config).map_err(Error::Setting)?;
    // Huge pages would make the first byte of each size of buffer cost 2 MB.
    let _ = rustix::thread::disable_transparent_huge_pages(config.yes(Name::DisableThp));
    let config = Arc::new(config);
    let discovery = Discovery::start(&options, &config)?;
    let plain = listen(&config)?.into_iter().map(|listener| (listener, false));
    let secured = listen_secured(&config)?.into_iter().map(|listener| (listener, true));
    let listeners: Vec<_> = plain.chain(secured).collect();
    if listeners.is_empty() {
        return Err(Error::Setting("the gateway has no port; set `port` or `tls-port`".into()));
    }
    let status = metrics::serve(&config)?;
    let is_stopping = Arc::new(AtomicBool::new(false));
    for signal in [SIGTERM, SIGINT] {
        // A second signal does not wait for the clients.
        signal_hook::flag::register_conditional_shutdown(signal, 1, Arc::clone(&is_stopping))?;
        signal_hook::flag::register(signal, Arc::clone(&is_stopping))?;
    }
    signal_hook::flag::register(SIGHUP, Arc::default())?;
    let clock = SteadyClock::default();
    let gateway = Gateway::new(settings(&options, &config)?, commands::describe(), clock.now_ms());
    let mut event_loop = EventLoop::new(gateway, listeners, (options, config), discovery)?;
    tracing::info!("Ready to accept connections");
    Ok(event_loop.run(&clock, &status, &is_stopping)?)
}

fn settings(options: &Options, config: &Config) -> io::Result<Settings> {
    let mut settings = Settings {
        gateway_id: getrandom::u64().map_err(io::Error::other)?,
        request_timeout_ms: options.request_timeout_ms,
        splits_transactions: options.splits_transactions,
        closes_on_failure: options.closes_on_failure,
        may_go_quiet: config.yes(Name::DynamicHz),
        idle_timeout_ms: config.size(Name::Timeout) as u64 * 1000,
        bulk_bytes_max: config.size(Name::ProtoMaxBulkLen),
        input_bytes_max: config.size(Name::ClientQueryBufferLimit),
        ..Settings::default()
    };
    if config.size(Name::Maxmemory) > 0 {
        settings.memory_bytes_max = config.size(Name::Maxmemory);
    }
    Ok(settings)
}
