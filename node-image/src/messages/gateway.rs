//! Passes the links of gateways from the bus thread to the command thread.
//!
//! They bypass the mailbox, which is not read during a long script.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use crate::net::transport::Socket;

/// The connection of a gateway that has authenticated.
pub(crate) struct NewLink {
    pub(crate) socket: Socket,
    pub(crate) gateway_id: u64,
    pub(crate) address: String,
    /// What has been read after its first frame.
    pub(crate) input: Vec<u8>,
}

/// The links that the command thread has yet to take, oldest first.
#[derive(Default)]
pub(crate) struct NewLinks {
    links: Mutex<Vec<NewLink>>,
    has_any: AtomicBool,
}

impl NewLinks {
    pub(crate) fn put(&self, link: NewLink) {
        let mut links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        // A gateway keeps reconnecting while the command thread is stalled.
        links.retain(|former| former.gateway_id != link.gateway_id);
        links.push(link);
        self.has_any.store(true, Ordering::Release);
    }

    pub(crate) fn take(&self) -> Vec<NewLink> {
        if !self.has_any.load(Ordering::Acquire) {
            return Vec::new();
        }
        let mut links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        self.has_any.store(false, Ordering::Release);
        std::mem::take(&mut links)
    }
}
