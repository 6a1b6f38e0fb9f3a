//! Loopback ports for the servers that tests start.
//!
//! A server binds its port some time after the test has chosen it, and again after each restart. So
//! nothing else may take it meanwhile:
//!
//! - A process reserves a block of ports against other test processes with a UDP socket, and hands
//!   out each port of it once.
//! - The default bus port, 10,000 higher, is outside all blocks.
//! - Both lie below the kernel's ephemeral range, so no outgoing connection takes them.

use std::collections::VecDeque;
use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::sync::Mutex;

const FIRST: u16 = 12_000;
const BUS_OFFSET: u16 = 10_000;
const BLOCK_LEN: u16 = 50;
const BLOCKS: u16 = BUS_OFFSET / BLOCK_LEN;

/// A process gives up its oldest block, whose tests have long ended, so that others find one.
const BLOCKS_HELD_MAX: usize = 40;

/// A loopback port that nothing listens on, and that no other test gets.
pub fn free_port() -> u16 {
    static PORTS: Mutex<Ports> = Mutex::new(Ports::new());
    PORTS.lock().unwrap().take()
}

/// Frees the port of `listener` at once.
///
/// A drop does not: a child process that another thread is starting holds a copy of each descriptor
/// until its `exec`, and the socket listens as long as a copy is open.
pub fn stop_listening(listener: TcpListener) {
    TcpStream::from(OwnedFd::from(listener)).shutdown(Shutdown::Both).unwrap();
}

/// Whether a server can listen on this loopback port now.
pub fn is_port_free(port: u16) -> bool {
    TcpListener::bind(("127.0.0.1", port)).map(stop_listening).is_ok()
}

struct Ports {
    reservations: VecDeque<UdpSocket>,
    /// The rest of the newest block.
    unused: Range<u16>,
}

impl Ports {
    const fn new() -> Self {
        Self { reservations: VecDeque::new(), unused: 0..0 }
    }

    fn take(&mut self) -> u16 {
        for _ in 0..BLOCKS {
            if let Some(port) =
                self.unused.find(|port| is_port_free(*port) && is_port_free(port + BUS_OFFSET))
            {
                return port;
            }
            self.reserve_block();
        }
        panic!("no port from {FIRST} to {} is free", FIRST + BUS_OFFSET);
    }

    fn reserve_block(&mut self) {
        let start = match self.unused.end {
            0 => (std::process::id() % u32::from(BLOCKS)) as u16,
            end => (end - FIRST) / BLOCK_LEN,
        };
        let mut firsts = (start..start + BLOCKS).map(|block| FIRST + block % BLOCKS * BLOCK_LEN);
        let reserve = |first| Some((first, UdpSocket::bind(("127.0.0.1", first)).ok()?));
        let (first, socket) = firsts.find_map(reserve).expect("other tests hold all ports");
        self.unused = first..first + BLOCK_LEN;
        self.reservations.push_back(socket);
        if self.reservations.len() > BLOCKS_HELD_MAX {
            self.reservations.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn two_processes_never_get_the_same_port_although_neither_binds_it() {
        let (mut one, mut other) = (Ports::new(), Ports::new());
        let taken: BTreeSet<u16> = (0..200).flat_map(|_| [one.take(), other.take()]).collect();
        assert_eq!(taken.len(), 400);
    }

    #[test]
    fn a_port_is_free_although_a_copy_of_its_former_listener_is_open() {
        let address = ("127.0.0.1", free_port());
        let listener = TcpListener::bind(address).unwrap();
        let _in_a_child_process = listener.try_clone().unwrap();
        stop_listening(listener);
        TcpListener::bind(address).unwrap();
    }

    #[test]
    fn a_port_whose_bus_port_is_in_use_is_left_out() {
        let mut ports = Ports::new();
        let next = ports.take() + 1;
        let _bus = TcpListener::bind(("127.0.0.1", next + BUS_OFFSET));
        assert_ne!(ports.take(), next);
    }
}
