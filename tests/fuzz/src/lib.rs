//! What the fuzz targets share: a node inside the process, and a bound on memory.
//!
//! Every input gets a node of its own, so that a finding needs nothing but its input. The node is
//! the real core and its event loop; what is missing are the other threads (disk, bus) and the
//! network: connections are pairs of local sockets. Not known here: what is sent.

pub mod arguments;

use std::alloc::System;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use cap::Cap;
use holdfast_node::config::{Config, table};
use holdfast_node::disk::ToDisk;
use holdfast_node::engine::acl::RuleError;
use holdfast_node::engine::core::{Core, Parts};
use holdfast_node::messages::bus::ToBus;
use holdfast_node::messages::mailbox;
use holdfast_node::messages::shared::Shared;
use holdfast_node::server::EventLoop;
use holdfast_store::limits::HashSeed;
use holdfast_store::store::{Store, StoreConfig};
use holdfast_wire::id::BootId;

/// An input that makes the process hold more than this ends it, which is a finding.
pub const HEAP_BYTES_MAX: usize = 480 * 1024 * 1024;

#[global_allocator]
static ALLOCATOR: Cap<System> = Cap::new(System, HEAP_BYTES_MAX);

/// Runs a reader of so many bytes with the memory that they can really need: the densest LZF makes
/// 88 of one, and small elements take some more in the store. A length that is believed ends it.
pub fn within_bounds<R>(input_bytes: usize, read: impl FnOnce() -> R) -> R {
    let bound = ALLOCATOR.allocated() + (4 << 20) + 4096 * input_bytes;
    ALLOCATOR.set_limit(bound.min(HEAP_BYTES_MAX)).expect("no more than that is in use");
    let result = read();
    ALLOCATOR.set_limit(HEAP_BYTES_MAX).expect("it only grows");
    result
}

/// Turns without any news after which a node is thought to be done.
const QUIET_TURNS: usize = 3;

/// What nobody may do here: it would reach other hosts, end the process, write files, or take the
/// rights away that keep these rules.
const REFUSED: &[u8] = b"-replicaof -slaveof -migrate -shutdown -failover -save -bgsave \
    -bgrewriteaof -debug -acl|setuser -acl|deluser -acl|load -acl|save -config|set -config|rewrite";

/// A node and the ends of mailboxes that nobody empties.
pub struct Node {
    core: Core,
    event_loop: EventLoop,
    _to_bus: Receiver<ToBus>,
    _to_disk: Receiver<ToDisk>,
}

/// The client's end of a connection.
pub struct Connection(UnixStream);

impl Node {
    /// A node without data. `directives`: pairs of names and values.
    pub fn new(directives: &[(&str, &str)]) -> Self {
        let mut config = Config::default();
        for (name, value) in [("save", ""), ("loglevel", "nothing")].iter().chain(directives) {
            let directive = table::find(name).expect("the directive exists");
            config.set(directive, &[value]).expect("the value fits");
        }
        let log =
            holdfast_node::config::logging::start(&config).expect("a log that writes nothing");
        let store = StoreConfig { databases: 4, cluster: false, seed: HashSeed([7; 16]) };
        let config = Arc::new(config);
        let shared = Shared::new(config, BootId([1; 16]), "0".repeat(40), 0, log);
        let poll = mio::Poll::new().expect("a poll");
        let registry = poll.registry().try_clone().expect("its registry");
        let (to_core, core_mailbox) = mailbox(None);
        let (to_bus, bus_mailbox) = mailbox(None);
        let (to_disk, disk_mailbox) = mailbox(None);
        let parts = Parts {
            shared: Arc::new(shared),
            store: Store::new(store),
            to_bus,
            to_disk,
            to_core,
            registry,
            now_ms: 1,
        };
        let mut core = Core::new(parts, holdfast_node::commands::table::get());
        core.shared.set_boot(holdfast_wire::state::BootState::Ready);
        let mut user = (*core.acl.default_user().as_ref()).clone();
        for rule in REFUSED.split(|byte| *byte == b' ').filter(|rule| !rule.is_empty()) {
            // What does not exist needs no rule.
            let applied = user.apply(core.commands, rule, true);
            assert!(matches!(applied, Ok(()) | Err(RuleError::UnknownCommand)), "{applied:?}");
        }
        holdfast_node::engine::acl::put(&mut core, user);
        let event_loop = EventLoop::new(poll, core_mailbox);
        Node { core, event_loop, _to_bus: bus_mailbox, _to_disk: disk_mailbox }
    }

    /// Lets it look at what has come.
    pub fn turn(&mut self) {
        self.event_loop.turn(&mut self.core, Some(0));
    }

    /// A new client.
    pub fn connect(&mut self) -> Connection {
        let (ours, theirs) = UnixStream::pair().expect("a pair of sockets");
        ours.set_nonblocking(true).expect("it does not block");
        theirs.set_nonblocking(true).expect("it does not block");
        self.event_loop.take_in(&mut self.core, mio::net::UnixStream::from_std(theirs));
        Connection(ours)
    }

    /// Sends bytes and gives everything that comes back, until nothing comes any more.
    pub fn talk(&mut self, connection: &mut Connection, bytes: &[u8]) -> Vec<u8> {
        let (mut rest, mut replies, mut quiet) = (bytes, Vec::new(), 0);
        let mut room = vec![0; 64 * 1024];
        while quiet < QUIET_TURNS {
            quiet += 1;
            match connection.0.write(rest) {
                Ok(count) if count > 0 => {
                    rest = &rest[count..];
                    quiet = 0;
                }
                _ => {}
            }
            self.event_loop.turn(&mut self.core, Some(0));
            loop {
                match connection.0.read(&mut room) {
                    Ok(0) => return replies,
                    Ok(count) => {
                        replies.extend_from_slice(&room[..count]);
                        quiet = 0;
                    }
                    Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                    Err(_) => return replies,
                }
            }
        }
        replies
    }
}

/// The connection on which somebody asks again and again that the running script ends.
static KILLER: Mutex<Option<UnixStream>> = Mutex::new(None);

/// From now on `connection` says SCRIPT KILL every few milliseconds, as an operator would whose
/// patience is short. The one before is forgotten.
pub fn kill_scripts_by(connection: &Connection) {
    static STARTED: OnceLock<()> = OnceLock::new();
    *KILLER.lock().expect("nobody panics with it") = connection.0.try_clone().ok();
    STARTED.get_or_init(|| {
        std::thread::spawn(|| {
            loop {
                std::thread::sleep(Duration::from_millis(20));
                if let Ok(mut killer) = KILLER.lock()
                    && let Some(stream) = killer.as_mut()
                {
                    let _ = stream.write(b"SCRIPT KILL\r\n");
                }
            }
        });
    });
}
