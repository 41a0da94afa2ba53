//! The network between controllers, brokers and clients: a proxy in front of each controller's
//! listener, which all others know as its address.
//!
//! A cut is silent: the proxy stops forwarding data and connection closes, but closes and refuses
//! nothing. When the cut heals, pending data is delivered late, as in TCP. New connections to a cut
//! node hang, because its accept backlog is filled and the kernel drops further attempts. The proxy
//! identifies the sender of a request by its client id (`raft-client-1` or `1`); all other clients
//! are outsiders. It cannot read TLS frames, and kraftd's probes have the client id of its tools,
//! so there the sender is the node whose process owns the socket.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;
use std::{fs, thread};

use super::link::{Link, transmit};
use super::ports::free_port;
use super::process::hold;
use super::proxy::relay;

/// A node id, or [`OUTSIDE`].
pub(crate) type Party = i32;
/// Any client whose client id names no node of the quorum.
const OUTSIDE: Party = -1;
/// Vote, by its API key.
const VOTE: i16 = 52;
/// Connections that may wait to be accepted.
const QUEUE: u32 = 16;
/// More connections than the accept backlog holds.
const FILLERS_MAX: usize = 64;
/// First byte of a TLS connection.
const TLS: u8 = 0x16;
/// The maximum size of a forwarded request.
const FRAME_MAX: usize = 64 << 20;

/// Free ports that are tried before a scenario fails.
const PORTS_TRIED: usize = 20;

/// The active cuts and the counts of forwarded requests.
#[derive(Default)]
struct State {
    /// Nodes whose outgoing traffic is blocked.
    mute: BTreeSet<Party>,
    /// Nodes whose incoming traffic is blocked.
    deaf: BTreeSet<Party>,
    /// Nodes whose connections are closed when they send a Vote request.
    barred: BTreeSet<Party>,
    /// The slow link of a node: its outgoing and its incoming direction.
    slow: BTreeMap<Party, [Arc<Link>; 2]>,
    /// Where each node's proxy listens.
    proxies: BTreeMap<Party, SocketAddr>,
    /// The process that runs each node, or ran it last.
    pids: BTreeMap<Party, u32>,
    /// Connections that fill the accept backlog of a cut node.
    fillers: Vec<TcpStream>,
    /// Requests by sender, receiver and API key.
    requests: BTreeMap<(Party, Party, i16), u64>,
    closed: bool,
}

/// All proxies of a scenario and what is cut between them. Dropping the last one ends them.
#[derive(Clone, Default)]
pub(crate) struct Network(Arc<Wire>);

#[derive(Default)]
struct Wire {
    state: Mutex<State>,
    changed: Condvar,
}

impl Network {
    /// Starts a proxy for a node's port and returns the proxy's port.
    pub(crate) fn guard(&self, node: Party, port: u16) -> u16 {
        // Another process may have taken it since it was found free.
        let listening = (0..PORTS_TRIED).find_map(|_| {
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
            Some((listen(address).ok()?, address))
        });
        let (listener, address) = listening.expect("a free port");
        self.change(|state| {
            state.proxies.insert(node, address);
        });
        let network = self.clone();
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let reachable =
                    |state: &State| !state.mute.contains(&node) && !state.deaf.contains(&node);
                if !network.wait(reachable) {
                    return;
                }
                let network = network.clone();
                thread::spawn(move || network.serve(client, node, port));
            }
        });
        address.port()
    }

    /// Records the process id of a node.
    pub(crate) fn runs_as(&self, node: Party, pid: u32) {
        self.change(|state| {
            state.pids.insert(node, pid);
        });
    }

    /// Connects to a node's proxy until its accept backlog is full.
    fn fill(&self, node: Party) {
        let Some(address) = self.state().proxies.get(&node).copied() else {
            return;
        };
        let mut fillers = Vec::new();
        let mut refused = 0;
        // The proxy may still accept a connection, so the backlog counts as full only after three
        // failures in a row.
        while refused < 3 && fillers.len() < FILLERS_MAX {
            match TcpStream::connect_timeout(&address, Duration::from_millis(60)) {
                Ok(filler) => {
                    refused = 0;
                    fillers.push(filler);
                }
                Err(_) => refused += 1,
            }
        }
        self.change(|state| state.fillers.extend(fillers));
    }

    /// Cuts a node off both ways.
    pub(crate) fn cut(&self, node: Party) {
        self.change(|state| {
            state.mute.insert(node);
            state.deaf.insert(node);
        });
        self.fill(node);
    }

    /// Blocks only the outgoing traffic of this node.
    pub(crate) fn mute(&self, node: Party) {
        self.change(|state| {
            state.mute.insert(node);
        });
        self.fill(node);
    }

    /// Blocks only the incoming traffic of this node.
    pub(crate) fn deafen(&self, node: Party) {
        self.change(|state| {
            state.deaf.insert(node);
        });
        self.fill(node);
    }

    /// Gives all traffic of this node a delay and a rate limit, in each direction.
    pub(crate) fn slow_down(&self, node: Party, delay: Duration, bytes_per_second: Option<u32>) {
        let links = [(); 2].map(|()| Arc::new(Link::new(delay, bytes_per_second)));
        self.change(|state| drop(state.slow.insert(node, links)));
    }

    /// The slow links between two parties.
    fn links(&self, from: Party, to: Party) -> Vec<Arc<Link>> {
        let state = self.state();
        let ends = [(from, 0), (to, 1)].into_iter();
        let links = ends.filter_map(|(node, way)| Some(Arc::clone(&state.slow.get(&node)?[way])));
        links.collect()
    }

    /// Waits for the delay of the links between two parties.
    fn travel(&self, from: Party, to: Party) {
        hold(self.links(from, to).iter().map(|it| it.delay).sum());
    }

    /// Ends every cut and slow link.
    pub(crate) fn heal(&self) {
        self.change(|state| {
            state.slow.clear();
            state.mute.clear();
            state.deaf.clear();
            state.fillers.clear();
        });
    }

    /// Drops the Vote requests of exactly these nodes, so that another node wins the next election.
    /// With TLS, drops all of their requests.
    pub(crate) fn bar(&self, nodes: impl IntoIterator<Item = Party>) {
        self.change(|state| state.barred = nodes.into_iter().collect());
    }

    /// How many requests of an API went from one node to another.
    pub(crate) fn requests(&self, from: Party, to: Party, api: i16) -> u64 {
        let state = self.state();
        state.requests.get(&(from, to, api)).copied().unwrap_or(0)
    }

    /// Stops all proxies. Each open connection closes when it next receives data.
    pub(crate) fn close(&self) {
        self.change(|state| state.closed = true);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().expect("no pump panics")
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state());
        self.0.changed.notify_all();
    }

    /// Waits while traffic from `from` to `to` is blocked. Returns false if the network was closed.
    fn pass(&self, from: Party, to: Party) -> bool {
        self.wait(|state| !state.mute.contains(&from) && !state.deaf.contains(&to))
    }

    /// Waits for a condition. Returns false if the network was closed.
    fn wait(&self, condition: impl Fn(&State) -> bool) -> bool {
        let state = self
            .0
            .changed
            .wait_while(self.state(), |state| !state.closed && !condition(state));
        !state.expect("no pump panics").closed
    }

    /// Forwards one connection: requests on this thread, responses on another.
    fn serve(&self, client: TcpStream, node: Party, port: u16) {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let Ok(server) = TcpStream::connect_timeout(&address, Duration::from_secs(5)) else {
            // Without a listener the client fails at once, unless the node is cut off.
            self.pass(node, OUTSIDE);
            return;
        };

        let party = Mutex::new(OUTSIDE);
        relay(
            &client,
            &server,
            || self.pass_requests(&client, &server, node, &party),
            || self.pass_answers(&server, &client, node, &party),
        );
    }

    fn pass_requests(
        &self,
        from: &TcpStream,
        to: &TcpStream,
        node: Party,
        party: &Mutex<Party>,
    ) -> io::Result<()> {
        let mut first = [0];
        if from.peek(&mut first)? == 1 && first[0] == TLS {
            return self.pass_encrypted(from, to, node, party);
        }
        let mut prober = None;
        loop {
            let frame = read_frame(from);
            if let Ok(frame) = &frame {
                let (api, mut sender) = sender(frame);
                if client_id(frame) == Some("kraftd") {
                    sender = *prober.get_or_insert_with(|| self.owner_of(from));
                }
                if api == VOTE && self.state().barred.contains(&sender) {
                    return Ok(());
                }
                *party.lock().expect("no pump panics") = sender;
            }
            let sender = *party.lock().expect("no pump panics");
            if !self.pass(sender, node) {
                return Ok(());
            }
            let frame = frame?;
            let (api, named) = self::sender(&frame);
            let count = (named, node, api);
            *self.state().requests.entry(count).or_default() += 1;
            self.travel(sender, node);
            transmit(to, &frame, || self.links(sender, node))?;
        }
    }

    /// The node whose process has opened this connection.
    fn owner_of(&self, client: &TcpStream) -> Party {
        let pids = self.state().pids.clone();
        let address = client.peer_addr().ok();
        (address.and_then(|it| owner(&pids, it.port()))).unwrap_or(OUTSIDE)
    }

    fn pass_encrypted(
        &self,
        mut from: &TcpStream,
        to: &TcpStream,
        node: Party,
        party: &Mutex<Party>,
    ) -> io::Result<()> {
        let sender = self.owner_of(from);
        *party.lock().expect("no pump panics") = sender;
        let mut bytes = vec![0; 64 << 10];
        loop {
            // What arrives during the delay passes with the first byte.
            from.peek(&mut bytes[..1])?;
            self.travel(sender, node);
            let read = from.read(&mut bytes)?;
            let is_barred = self.state().barred.contains(&sender);
            if is_barred || !self.pass(sender, node) || read == 0 {
                return Ok(());
            }
            transmit(to, &bytes[..read], || self.links(sender, node))?;
        }
    }

    fn pass_answers(
        &self,
        mut from: &TcpStream,
        to: &TcpStream,
        node: Party,
        party: &Mutex<Party>,
    ) -> io::Result<()> {
        let mut bytes = vec![0; 64 << 10];
        loop {
            let _ = from.peek(&mut bytes[..1]);
            let receiver = *party.lock().expect("no pump panics");
            self.travel(node, receiver);
            let read = from.read(&mut bytes).unwrap_or(0);
            if !self.pass(node, receiver) || read == 0 {
                return Ok(());
            }
            transmit(to, &bytes[..read], || self.links(node, receiver))?;
        }
    }
}

/// A listener with a short accept backlog.
fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    // The standard library cannot set the backlog; the runtime only creates the socket.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let _entered = runtime.enter();
    let socket = tokio::net::TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    let listener = socket.listen(QUEUE)?.into_std()?;
    listener.set_nonblocking(false)?;
    Ok(listener)
}

/// Reads a whole frame, including its length.
pub(super) fn read_frame(mut from: &TcpStream) -> io::Result<Vec<u8>> {
    let mut head = [0; 4];
    from.read_exact(&mut head)?;
    let length = usize::try_from(i32::from_be_bytes(head)).unwrap_or(usize::MAX);
    if length > FRAME_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut frame = vec![0; 4 + length];
    frame[..4].copy_from_slice(&head);
    from.read_exact(&mut frame[4..])?;
    Ok(frame)
}

/// The node whose process has the connected socket with this local port.
fn owner(pids: &BTreeMap<Party, u32>, port: u16) -> Option<Party> {
    // The tables are long, and the handshake waits for this: only matching lines are split.
    let port = format!(":{port:04X}");
    let inode = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let is_it = words[1].ends_with(&port) && words[9] != "0";
        is_it.then(|| PathBuf::from(format!("socket:[{}]", words[9])))
    };
    let tables = ["tcp", "tcp6"].map(|name| fs::read_to_string(format!("/proc/net/{name}")));
    let lines = tables.iter().flatten().flat_map(|table| {
        let found = memchr::memmem::find_iter(table.as_bytes(), &port);
        found.filter_map(|at| table[table[..at].rfind('\n')? + 1..].lines().next())
    });
    let inodes: Vec<PathBuf> = lines.filter_map(inode).collect();
    let owns = |pid: u32| {
        let files = fs::read_dir(format!("/proc/{pid}/fd"))
            .into_iter()
            .flatten();
        let mut files = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
        files.any(|file| inodes.contains(&file))
    };
    pids.iter().find(|it| owns(*it.1)).map(|it| *it.0)
}

fn short(frame: &[u8], at: usize) -> Option<i16> {
    Some(i16::from_be_bytes(frame.get(at..at + 2)?.try_into().ok()?))
}

pub(super) fn client_id(frame: &[u8]) -> Option<&str> {
    let length = usize::try_from(short(frame, 12)?).ok()?;
    std::str::from_utf8(frame.get(14..14 + length)?).ok()
}

/// The API key and the sender of a frame.
fn sender(frame: &[u8]) -> (i16, Party) {
    let digits = client_id(frame).map(|it| it.strip_prefix("raft-client-").unwrap_or(it));
    let node = digits.and_then(|it| it.parse().ok());
    (short(frame, 4).unwrap_or(-1), node.unwrap_or(OUTSIDE))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[runs::in_ci]
    fn the_sender_of_a_request_is_the_node_that_its_client_id_names() {
        let frame = |api: i16, client: &str| {
            let mut frame = vec![0, 0, 0, 0];
            frame.extend(api.to_be_bytes());
            frame.extend([0; 6]);
            frame.extend(i16::try_from(client.len()).expect("short").to_be_bytes());
            frame.extend(client.as_bytes());
            frame
        };
        assert_eq!(sender(&frame(52, "raft-client-3")), (52, 3));
        assert_eq!(sender(&frame(62, "7")), (62, 7));
        assert_eq!(sender(&frame(19, "adminclient-1")), (19, OUTSIDE));
        assert_eq!(sender(&[0, 0]), (-1, OUTSIDE));
    }

    #[runs::in_ci]
    fn the_owner_of_a_socket_is_found_by_its_local_port() {
        let client = TcpStream::connect((Ipv4Addr::LOCALHOST, echo())).expect("it listens");
        let port = client.local_addr().expect("connected").port();
        let pids = [(1, std::process::id())].into();
        assert_eq!(owner(&pids, port), Some(1));
        drop(client);
        assert_eq!(owner(&pids, port), None);
    }

    /// A server that answers each byte of a request with the same byte.
    fn echo() -> u16 {
        let port = free_port();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).expect("a free port");
        thread::spawn(move || {
            for mut socket in listener.incoming().map_while(Result::ok) {
                thread::spawn(move || {
                    let mut bytes = [0; 64];
                    while let Ok(read @ 1..) = socket.read(&mut bytes) {
                        if socket.write_all(&bytes[..read]).is_err() {
                            return;
                        }
                    }
                });
            }
        });
        port
    }

    #[runs::in_ci]
    fn cut_delays_data_until_it_heals() {
        let network = Network::default();
        let port = network.guard(1, echo());
        let mut client = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("it listens");
        let frame = [0, 0, 0, 10, 0, 1, 0, 0, 0, 0, 0, 9, 0xff, 0xff];
        let mut answer = [0; 14];
        let wait = |client: &TcpStream, ms| {
            let limit = Some(Duration::from_millis(ms));
            client.set_read_timeout(limit).expect("not zero");
        };
        for cut in [Network::cut, Network::mute, Network::deafen] {
            wait(&client, 20_000);
            client.write_all(&frame).expect("open");
            client.read_exact(&mut answer).expect("an answer");
            cut(&network, 1);
            client.write_all(&frame).expect("open");
            wait(&client, 100);
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
            let refused = TcpStream::connect_timeout(&address, Duration::from_millis(200));
            assert_eq!(
                refused.expect_err("silence").kind(),
                io::ErrorKind::TimedOut
            );
            let silent = client.read(&mut answer).expect_err("silence");
            assert_eq!(silent.kind(), io::ErrorKind::WouldBlock);
            network.heal();
            wait(&client, 20_000);
            client.read_exact(&mut answer).expect("the late answer");
            assert_eq!(answer, frame);
        }
        assert_eq!(network.requests(OUTSIDE, 1, 1), 6);
        network.close();
        client.write_all(&frame).expect("open");
        assert_eq!(client.read(&mut answer).unwrap_or(0), 0, "closed");
    }
}
