//! The network part of MIGRATE.
//!
//! The command thread serialises and locks the keys. A separate thread for each MIGRATE sends them,
//! so a dead target blocks only the calling client, and writers of those keys, until the timeout. A
//! connection is cached for 10 seconds, because more keys usually follow.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::messages::bus::FromBus;
use crate::messages::migration::{IdleConnection, KeyRequest};
use crate::messages::reply::AnswerToken;
use crate::messages::{Outbox, ToCore};
use crate::net::peer::{Credentials, Peer, PeerError, Target};
use crate::net::restore::{PackedKey, restore};
use crate::net::tls::Contexts;

/// The most MIGRATE threads that run at once.
const RUNNING_MAX: usize = 64;

/// How long an unused connection is kept.
const KEPT_FOR: Duration = Duration::from_secs(10);

/// What one MIGRATE moves, and how.
#[derive(Debug)]
pub(crate) struct MigrateRequest {
    /// Certificates, if nodes use TLS between each other.
    pub(crate) contexts: Option<Arc<Contexts>>,
    /// Number of the lock on the keys.
    pub lock: u64,
    /// The keys.
    pub keys: Vec<PackedKey>,
    /// The target node.
    pub(crate) target: Target,
    /// The database on the target.
    pub db: usize,
    /// REPLACE: overwrite existing keys on the target.
    pub replace: bool,
    /// Keep the keys here.
    pub copy: bool,
    /// For connecting, and for each answer.
    pub timeout: Duration,
    /// The token for the deferred reply.
    pub token: AnswerToken,
}

/// The cached connections, and the number of running threads.
#[derive(Default)]
pub(crate) struct KeyMovers {
    kept: HashMap<Target, (Peer, Instant)>,
    running: usize,
}

impl KeyMovers {
    /// Starts the transfer. It is always answered by [`KeyRequest::Delivered`], even on failure.
    pub(crate) fn send(&mut self, freight: MigrateRequest, to_core: Outbox<ToCore>) {
        let (lock, token) = (freight.lock, freight.token);
        let kept = self.kept.remove(&freight.target).map(|(peer, _)| peer);
        let answer = to_core.clone();
        self.running += 1;
        let begun = if self.running > RUNNING_MAX {
            Err(std::io::Error::other("too many concurrent MIGRATE commands"))
        } else {
            let thread = std::thread::Builder::new().name("migrate".to_owned());
            thread.spawn(move || deliver(freight, kept, &answer))
        };
        if let Err(error) = begun {
            let result = Err(format!("ERR failed to start MIGRATE: {error}"));
            let request = KeyRequest::Delivered {
                lock,
                arrived: Vec::new(),
                token,
                result,
                connection: None,
            };
            to_core.send(ToCore::Bus(FromBus::Keys(request)));
        }
    }

    /// Closes connections that nobody used for a while.
    pub(super) fn cron(&mut self) {
        self.kept.retain(|_, (_, since)| since.elapsed() < KEPT_FOR);
    }

    /// How many unused connections are open.
    pub(crate) fn kept_count(&self) -> usize {
        self.kept.len()
    }

    pub(super) fn keep(&mut self, target: Target, peer: Peer) {
        self.kept.insert(target, (peer, Instant::now()));
    }

    pub(super) fn ended(&mut self) {
        self.running = self.running.saturating_sub(1);
    }
}

fn deliver(freight: MigrateRequest, kept: Option<Peer>, to_core: &Outbox<ToCore>) {
    let mut arrived = Vec::new();
    let mut peer = None;
    let outcome = connect(&freight, kept).and_then(|connected| {
        let peer = peer.insert(connected);
        peer.select(freight.db)?;
        restore(peer, &freight.keys, freight.replace, &mut arrived)
    });
    let (result, connection) = match outcome {
        Ok(None) => (Ok(()), peer),
        Ok(Some(refusal)) => {
            (Err(format!("ERR Target instance replied with error: {refusal}")), peer)
        }
        Err(PeerError::Refused(_, text)) => {
            (Err(format!("ERR Target instance replied with error: {text}")), None)
        }
        Err(PeerError::Connect { .. }) => {
            (Err("IOERR error or timeout connecting to the client".to_owned()), None)
        }
        Err(PeerError::Broken(_)) => {
            (Err("IOERR error or timeout reading from target instance".to_owned()), None)
        }
    };
    if freight.copy {
        arrived.clear();
    }
    let connection = connection.map(|peer| IdleConnection(freight.target, Box::new(peer)));
    let (lock, token) = (freight.lock, freight.token);
    let request = KeyRequest::Delivered { lock, arrived, token, result, connection };
    to_core.send(ToCore::Bus(FromBus::Keys(request)));
}

/// Returns the cached connection if it still responds, or else a new one.
fn connect(freight: &MigrateRequest, kept: Option<Peer>) -> Result<Peer, PeerError> {
    if let Some(mut peer) = kept {
        peer.set_timeout(freight.timeout);
        // The password may have changed, so each MIGRATE authenticates again.
        let answers = match &freight.target.2 {
            Credentials { password: None, .. } => peer.call(&["PING"]).map(drop),
            credentials => peer.authenticate(credentials),
        };
        match answers {
            Ok(()) => return Ok(peer),
            Err(refused @ PeerError::Refused(..)) => return Err(refused),
            // The connection was closed meanwhile; try a new one.
            Err(_) => {}
        }
    }
    let (host, port, credentials) = &freight.target;
    let contexts = freight.contexts.as_deref();
    Peer::open((host, host), *port, contexts, credentials, freight.timeout)
}
