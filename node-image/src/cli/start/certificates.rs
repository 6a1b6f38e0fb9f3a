//! Starts the thread that reloads TLS certificates when their files change.

use std::sync::Arc;
use std::time::Duration;

use crate::messages::shared::Shared;
use crate::net::tls::TlsError;

/// How often the files are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Loads the TLS contexts and reloads them whenever their files change. That includes files that
/// CONFIG SET names later.
pub(crate) fn start(shared: &Arc<Shared>) -> Result<(), TlsError> {
    shared.tls.apply(&shared.config.load())?;
    let watched = Arc::clone(shared);
    let watch = move || {
        loop {
            if watched.tls.contexts().is_some() {
                std::thread::sleep(POLL_INTERVAL);
            } else {
                watched.idle.sleep(POLL_INTERVAL);
            }
            watched.tls.refresh(&watched.config.load_full());
        }
    };
    let thread = std::thread::Builder::new().name("certificates".into()).spawn(watch);
    thread.map(drop).map_err(|error| TlsError::Unfit {
        what: "the certificate watcher thread",
        reason: error.to_string(),
    })
}
