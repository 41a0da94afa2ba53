//! Ports for servers, without conflicts between tests or between test programs.

use std::net::{Ipv4Addr, UdpSocket};
use std::ops::Range;
use std::sync::Mutex;

use tokio::net::TcpSocket;

/// Below the ephemeral range, so that no client socket gets a port before its server binds it.
const PORTS: Range<u16> = 29_000..32_760;
const BLOCK_PORTS: u16 = 20;

/// Returns a different unused port on each call.
pub fn free_port() -> u16 {
    static RESERVED: Mutex<Range<u16>> = Mutex::new(0..0);
    let mut reserved = RESERVED.lock().expect("the range had a free block");
    loop {
        match reserved.find(|port| is_unused(*port)) {
            Some(port) => return port,
            None => *reserved = reserve_block(reserved.end),
        }
    }
}

/// The lock of a block is a UDP socket on its first port, which stays open until this program ends.
/// A thread in a new network namespace sees no lock, so the search begins at `previous_end`.
fn reserve_block(previous_end: u16) -> Range<u16> {
    let later_ports = previous_end.max(PORTS.start)..PORTS.end;
    let mut blocks = later_ports.chain(PORTS).step_by(BLOCK_PORTS.into());
    let lock = |first| UdpSocket::bind((Ipv4Addr::LOCALHOST, first));
    let first = blocks.find(|first| lock(*first).map(std::mem::forget).is_ok());
    let first = first.unwrap_or_else(|| panic!("no free port in {PORTS:?}"));
    first..first + BLOCK_PORTS
}

/// Binds without listening: a child that another thread starts has a copy of the socket for a
/// moment, and a listening copy would block the server.
fn is_unused(port: u16) -> bool {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("a socket option");
    socket.bind((Ipv4Addr::LOCALHOST, port).into()).is_ok()
}
