//! A proxy that can reset its connections, refuse new ones, and shut out single nodes.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use super::network::{client_id, read_frame};
use super::ports::free_port;
use super::proxy::{accept_in_background, forward};

#[derive(Default)]
struct State {
    /// Each with the node that its client id names.
    open: Vec<(Option<i32>, TcpStream)>,
    barred: BTreeSet<i32>,
}

pub(crate) struct Gate {
    pub(crate) port: u16,
    target: u16,
    listener: Option<TcpListener>,
    state: Arc<Mutex<State>>,
}

impl Gate {
    pub(crate) fn new(target: u16) -> Self {
        let mut gate = Self {
            port: free_port(),
            target,
            listener: None,
            state: Arc::default(),
        };
        gate.open();
        gate
    }

    /// Accepts all connections again.
    pub(crate) fn open(&mut self) {
        self.state.lock().expect("no panic").barred.clear();
        if self.listener.is_some() {
            return;
        }
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, self.port)).expect("its own port");
        self.listener = Some(listener.try_clone().expect("a descriptor"));
        let (state, target) = (Arc::clone(&self.state), self.target);
        accept_in_background(listener, move |client| pass(&state, client, target));
    }

    /// Ends all connections, and refuses new ones.
    pub(crate) fn close(&mut self) {
        if let Some(listener) = self.listener.take() {
            rustix::net::shutdown(&listener, rustix::net::Shutdown::Both).expect("it listens");
        }
        self.reset(None);
    }

    /// Ends the connections of one node, and its new ones at once; or once those of all nodes.
    pub(crate) fn reset(&self, node: Option<i32>) {
        let mut state = self.state.lock().expect("no panic");
        state.barred.extend(node);
        for (_, stream) in state
            .open
            .extract_if(.., |it| node.is_none() || it.0 == node)
        {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        self.close();
    }
}

fn pass(state: &Mutex<State>, client: TcpStream, target: u16) -> io::Result<()> {
    let first = read_frame(&client)?;
    let node = client_id(&first).and_then(|id| id.rsplit('-').next()?.parse().ok());
    let server = TcpStream::connect((Ipv4Addr::LOCALHOST, target))?;

    // One lock covers both steps, so that a reset cannot miss this connection.
    {
        let mut state = state.lock().expect("no panic");
        if node.is_some_and(|id| state.barred.contains(&id)) {
            return Ok(());
        }
        state.open.push((node, client.try_clone()?));
    }

    forward(&client, &server, &first)
}
