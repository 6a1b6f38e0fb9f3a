//! A TCP proxy in front of a source, with the faults of load balancers and managed endpoints.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

#[derive(Default)]
pub(crate) struct Rules {
    /// The port to which new connections lead.
    pub(crate) backend: u16,
    /// Delays each request.
    pub(crate) delay: Duration,
    /// Closes a connection that has carried nothing for this long.
    pub(crate) idle_max: Option<Duration>,
    /// Replaces text in replies with text of the same length.
    pub(crate) rewrite: Option<(&'static str, &'static str)>,
    /// Closes the connections that are older.
    pub(crate) cut: Option<Instant>,
    /// Discards the replication streams that are older, and leaves their connections open.
    pub(crate) mute: Option<Instant>,
}

pub(crate) struct Relay {
    pub(crate) port: u16,
    rules: Arc<Mutex<Rules>>,
}

/// One direction of a connection.
fn carry(
    [mut from, mut to]: [&TcpStream; 2],
    is_reply: bool,
    used: &Mutex<Instant>,
    rules: &Mutex<Rules>,
) {
    let (mut buffer, opened, mut is_stream) = (vec![0; 1 << 16], Instant::now(), false);
    from.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
    loop {
        let read = from.read(&mut buffer);
        let Rules { delay, idle_max, rewrite, cut, mute, .. } = *rules.lock().unwrap();
        let is_idle = idle_max.is_some_and(|max| used.lock().unwrap().elapsed() > max);
        let bytes = match read {
            _ if is_idle || cut > Some(opened) => break,
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => continue,
            Ok(0) | Err(_) => break,
            Ok(count) => &mut buffer[..count],
        };
        *used.lock().unwrap() = Instant::now();
        is_stream |= bytes.starts_with(b"+FULLRESYNC") || bytes.starts_with(b"+CONTINUE");
        if is_stream && mute > Some(opened) {
            continue;
        }
        if !is_reply {
            sleep(delay);
        } else if let Some((old, new)) = rewrite
            && let Some(at) = bytes.windows(old.len()).position(|one| one == old.as_bytes())
        {
            bytes[at..at + old.len()].copy_from_slice(new.as_bytes());
        }
        if to.write_all(bytes).is_err() {
            break;
        }
    }
    let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
}

impl Relay {
    pub(crate) fn start(rules: Rules) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let relay =
            Self { port: listener.local_addr().unwrap().port(), rules: Arc::new(rules.into()) };
        let rules = Arc::clone(&relay.rules);
        spawn(move || {
            for client in listener.incoming().flatten() {
                let (rules, backend) = (Arc::clone(&rules), rules.lock().unwrap().backend);
                let Ok(server) = TcpStream::connect(("127.0.0.1", backend)) else { continue };
                spawn(move || {
                    let used = Mutex::new(Instant::now());
                    std::thread::scope(|scope| {
                        scope.spawn(|| carry([&client, &server], false, &used, &rules));
                        carry([&server, &client], true, &used, &rules);
                    });
                });
            }
        });
        relay
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut Rules)) {
        change(&mut self.rules.lock().unwrap());
    }
}
