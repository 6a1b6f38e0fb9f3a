//! Recognizes the inbound links that are from gateways, and takes them off the bus.
//!
//! Until its first frame is complete, such a link has the limits of any unknown peer.

use std::collections::VecDeque;

use holdfast_cluster::{Event, LinkId};
use holdfast_wire::gateway::{Frame, Hello, MAGIC};

use super::Links;
use crate::net::buffered::Stream;

/// The limit on the first frame, which anybody may send.
const HELLO_BYTES_MAX: usize = 4096;

impl Links {
    /// The connections that have sent a gateway's first frame. They are not authenticated.
    pub(in crate::cluster_bus) fn take_gateways(&mut self) -> Vec<(Stream, Hello)> {
        std::mem::take(&mut self.gateways)
    }

    /// Handles a link's input if that begins like a gateway's. False if it does not.
    pub(super) fn divert_gateway(
        &mut self,
        id: LinkId,
        is_open: bool,
        events: &mut VecDeque<Event>,
    ) -> bool {
        let Some(link) = self.links.get(&id).filter(|_| id.is_inbound()) else { return false };
        let input = &link.stream.inbox;
        let (magic, rest) = input.split_at(input.len().min(MAGIC.len()));
        if magic.is_empty() || !MAGIC.starts_with(magic) {
            return false;
        }
        let hello = match Frame::decode(rest, HELLO_BYTES_MAX) {
            Ok(None) if is_open => return true,
            Ok(Some((Frame::Hello(hello), len))) if is_open => Some((hello, len)),
            _ => None,
        };
        events.push_back(Event::Closed { link: id, reset: false });
        if let (Some(mut stream), Some((hello, len))) = (self.remove(id), hello) {
            stream.inbox.drain(..MAGIC.len() + len);
            self.gateways.push((stream, hello));
        }
        true
    }
}
