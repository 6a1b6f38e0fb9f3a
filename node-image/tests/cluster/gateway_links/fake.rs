//! A gateway that only speaks frames, and shows what a node sends as text.

use std::collections::{HashMap, VecDeque};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use holdfast_node::config::secrets::hash;
use holdfast_testkit::{eventually, until};
use holdfast_wire::gateway::{
    Frame, Hello, MAGIC, Mark, Opening, PAYLOAD_BYTES_MAX, Peer, Session, View,
};
use holdfast_wire::resp::value::Parser;
use holdfast_wire::resp::{Value, request};

use crate::nodes::{PASSWORD, Server};

/// The client ID of stream 0. Each stream has its own, unless it is opened with another.
pub(super) const CLIENT_IDS: u64 = 1 << 32;

#[derive(Default)]
pub(super) struct State {
    pub(super) view: Option<View>,
    pub(super) peers: Vec<Peer>,
    /// The number of views and lists of peers so far.
    pub(super) announcements: usize,
    pub(super) heartbeats: usize,
    pub(super) session: Session,
    /// The view when a stream last ended.
    pub(super) view_at_end: View,
    /// Bytes that are not a whole reply yet.
    pub(super) partial: HashMap<u64, Vec<u8>>,
    /// It sends no heartbeats.
    pub(super) is_silent: bool,
    /// It does not read.
    pub(super) is_deaf: bool,
    /// By stream. Those of the link itself are under 0.
    events: HashMap<u64, VecDeque<String>>,
    outbox: Vec<u8>,
    last_stream: u64,
}

/// A link. Dropping it closes the connection.
pub(super) struct Link(Arc<Mutex<State>>);

pub(super) struct Stream<'a> {
    pub(super) id: u64,
    link: &'a Link,
}

pub(super) fn dial(node: &Server) -> TcpStream {
    let socket = TcpStream::connect(("127.0.0.1", node.bus_port)).unwrap();
    socket.set_nodelay(true).unwrap();
    socket.set_read_timeout(Some(Duration::from_millis(2))).unwrap();
    socket
}

impl Link {
    /// Connects, and waits for the first view.
    pub(super) fn to(node: &Server) -> Self {
        let link = Self::over(dial(node), 1, PASSWORD);
        eventually("the node sends its view", || link.state().announcements >= 2);
        link
    }

    pub(super) fn over(
        mut socket: impl Read + Write + Send + 'static,
        gateway_id: u64,
        password: &str,
    ) -> Self {
        let secret = hash(format!("holdfast gateway\0{password}").as_bytes());
        let hello = Hello { gateway_id, secret };
        let link = Self(Arc::new(Mutex::new(State { outbox: MAGIC.into(), ..State::default() })));
        link.send(&Frame::Hello(hello));
        let shared = Arc::downgrade(&link.0);
        std::thread::spawn(move || {
            let (mut inbox, mut beat) = (Vec::new(), Instant::now());
            while let Some(link) = shared.upgrade().map(Link) {
                if beat.elapsed().as_millis() >= 100 && !link.state().is_silent {
                    link.send(&Frame::Heartbeat);
                    beat = Instant::now();
                }
                if !link.exchange(&mut socket, &mut inbox) {
                    return link.state().note(0, "closed".into());
                }
            }
        });
        link
    }

    fn exchange(&self, socket: &mut (impl Read + Write), inbox: &mut Vec<u8>) -> bool {
        let outbox = std::mem::take(&mut self.state().outbox);
        // A failed write shows in the read, after the last frames.
        let _ = socket.write_all(&outbox);
        if self.state().is_deaf {
            std::thread::sleep(Duration::from_millis(2));
            return true;
        }
        let mut chunk = vec![0; 64 * 1024];
        match socket.read(&mut chunk) {
            Ok(0) => return false,
            Ok(count) => inbox.extend_from_slice(&chunk[..count]),
            Err(error) => return error.kind() == ErrorKind::WouldBlock,
        }
        while let Some((frame, len)) = Frame::decode(inbox, PAYLOAD_BYTES_MAX).unwrap() {
            self.state().take(frame);
            inbox.drain(..len);
        }
        true
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    pub(super) fn view(&self) -> View {
        self.state().view.clone().unwrap()
    }

    pub(super) fn send(&self, frame: &Frame<'_>) {
        frame.encode(&mut self.state().outbox);
    }

    /// The next event of the link itself.
    pub(super) fn next(&self) -> String {
        Stream { id: 0, link: self }.next()
    }

    /// Opens a stream of the default user.
    pub(super) fn open(&self) -> Stream<'_> {
        let (stream, mut session) = (self.open_with(|_| {}), Session::default());
        session.state = br#"{"authenticated":true}"#.into();
        self.send(&Frame::Session(stream.id, session));
        stream
    }

    pub(super) fn listen(&self, request: &str) -> Stream<'_> {
        let listener = self.open_with(|it| (it.is_listener, it.has_marks) = (true, true));
        assert_eq!(listener.ask(request), "OK");
        listener
    }

    pub(super) fn open_with(&self, change: impl FnOnce(&mut Opening)) -> Stream<'_> {
        let (mut state, mut opening) = (self.state(), Opening::default());
        state.last_stream += 1;
        let id = state.last_stream;
        (opening.client_id, opening.address) = (CLIENT_IDS + id, format!("192.0.2.1:{id}"));
        opening.local_address = "192.0.2.2:6379".into();
        change(&mut opening);
        Frame::Open(id, opening).encode(&mut state.outbox);
        Stream { id, link: self }
    }
}

impl State {
    fn note(&mut self, stream: u64, event: String) {
        self.events.entry(stream).or_default().push_back(event);
    }

    fn take(&mut self, frame: Frame<'_>) {
        match frame {
            Frame::Heartbeat | Frame::Idle => self.heartbeats += 1,
            Frame::View(view) => {
                (self.view, self.announcements) = (Some(view), self.announcements + 1);
            }
            Frame::Peers(peers) => {
                (self.peers, self.announcements) = (peers, self.announcements + 1);
            }
            Frame::Refused(why) => self.note(0, format!("refused: {why}")),
            Frame::Bytes(stream, bytes) => {
                let mut partial = self.partial.remove(&stream).unwrap_or_default();
                partial.extend_from_slice(bytes);
                while let Some((value, len)) = Parser::default().next(&partial).unwrap() {
                    if !matches!(Mark::decode(&partial[..len]), Some(Mark::Gained(_))) {
                        self.note(stream, text(value));
                    }
                    partial.drain(..len);
                }
                self.partial.insert(stream, partial);
            }
            Frame::Session(stream, session) => {
                self.session = session;
                self.note(stream, "session".into());
            }
            Frame::Blocked { stream, timeout_ms, request } => {
                let request = Parser::default().next(request).unwrap();
                let request = request.map(|(value, _)| format!(" {}", text(value)));
                let seconds = timeout_ms.div_ceil(10_000) * 10;
                self.note(stream, format!("blocked {seconds}s{}", request.unwrap_or_default()));
            }
            Frame::Woken(stream) => self.note(stream, "woken".into()),
            Frame::Ended(stream, end, message) => {
                self.view_at_end = self.view.clone().unwrap();
                self.note(stream, format!("{end:?}: {message}"));
            }
            Frame::Leaving | Frame::Restricted(_) => {}
            other => panic!("a node sent {other:?}"),
        }
    }
}

fn text(value: Value) -> String {
    match value {
        Value::Push(all) => format!(">{}", text(Value::Array(all))),
        Value::Map(all) => text(Value::Array(all.into_iter().flat_map(<[_; 2]>::from).collect())),
        other => holdfast_testkit::text(&other),
    }
}

impl Stream<'_> {
    /// Sends requests, separated by `; `, in one frame.
    pub(super) fn send(&self, requests: &str) {
        let encode = |line: &str| request::encode(&line.split(' ').collect::<Vec<_>>());
        let bytes: Vec<u8> = requests.split("; ").flat_map(encode).collect();
        self.link.send(&Frame::Bytes(self.id, &bytes));
    }

    pub(super) fn try_next(&self) -> Option<String> {
        self.link.state().events.get_mut(&self.id)?.pop_front()
    }

    pub(super) fn next(&self) -> String {
        until("the node sends something", || self.try_next())
    }

    pub(super) fn ask(&self, request: &str) -> String {
        self.send(request);
        self.next()
    }

    /// Asserts how each of the next events begins.
    #[track_caller]
    pub(super) fn expect(&self, events: &[&str]) {
        for expected in events {
            let event = self.next();
            assert!(event.starts_with(expected), "expected {expected:?} of {events:?}: {event:?}");
        }
    }

    #[track_caller]
    pub(super) fn run(&self, requests: &str, events: &[&str]) {
        self.send(requests);
        self.expect(events);
    }
}
