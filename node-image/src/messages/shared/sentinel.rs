//! What the Sentinel thread shares with the bus thread and the command thread.

use std::sync::OnceLock;
use std::sync::mpsc::Sender;

use arc_swap::{ArcSwap, ArcSwapOption};
use holdfast_cluster::shard_view::ShardView;

/// Checks a user name and a password. If they are valid, returns whether the user may start a
/// switchover.
pub(crate) type Login = Box<dyn Fn(&[u8], &[u8]) -> Option<bool> + Send + Sync>;

/// It is filled only while the Sentinel port is configured.
#[derive(Default)]
pub(crate) struct SentinelState {
    /// Published by the bus thread.
    pub(crate) view: ArcSwap<ShardView>,
    /// Wakes the Sentinel thread, to announce a new primary or to open or close the port.
    pub(crate) waker: OnceLock<mio::Waker>,
    /// Published by the command thread, with a copy of its users.
    pub(crate) login: ArcSwapOption<Login>,
    /// A request for a switchover. The bus thread takes it, and answers whether one has begun.
    pub(crate) switchover: ArcSwapOption<Sender<bool>>,
}
