//! The floor of several benchmarks: a server that only writes, syncs and responds.
//!
//! ```text
//! floor CONTROLLER_PORT FILE
//! ```
//!
//! It prints its own port, and serves all connections on one thread. The controller answers the
//! first request of each API and version. Each later one gets that same response, so the client has
//! as much to decode as with a controller.
//!
//! * CreateTopics and Envelope are writes. Each is appended to FILE and synced.
//! * A Fetch waits for the next write. As in kraftd, the fetchers get their responses before the
//!   writer does. The floor does not add kraftd's time for the brokers to apply the write.
//! * Any other request, such as a heartbeat, is answered at once.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::net::Ipv4Addr;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use kafka_protocol::messages::ApiKey;
use tokio::io::{AsyncReadExt as _, BufReader};
use tokio::net::tcp::OwnedWriteHalf;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{LocalSet, spawn_local};

// The positions of the fields in a frame, which begins with its length.
const API_KEY: usize = 4;
const API_VERSION: usize = 6;
const REQUEST_CORRELATION_ID: Range<usize> = 8..12;
const RESPONSE_CORRELATION_ID: Range<usize> = 4..8;

/// As the brokers' `max_wait_ms`.
const FETCH_WAIT: Duration = Duration::from_millis(500);

struct Server {
    controller: std::net::TcpStream,
    file: File,
    /// The controller's responses, by API key and version.
    responses: BTreeMap<(i16, i16), Vec<u8>>,
    /// The responses to the fetches that wait for a write.
    waiting: Vec<Response>,
    writes: u64,
}

struct Response {
    client: Rc<OwnedWriteHalf>,
    frame: Vec<u8>,
}

impl Response {
    /// A client has one request in flight and the responses are small, so its socket has room.
    fn send(self) -> Result<()> {
        let sent = self.client.try_write(&self.frame)?;
        ensure!(sent == self.frame.len(), "a response exceeds the socket");
        Ok(())
    }
}

impl Server {
    fn handle(&mut self, request: &[u8], client: Rc<OwnedWriteHalf>) -> Result<()> {
        let field = |at: usize| i16::from_be_bytes([request[at], request[at + 1]]);
        let mut frame = match self.responses.entry((field(API_KEY), field(API_VERSION))) {
            Entry::Occupied(known) => known.get().clone(),
            Entry::Vacant(new) => new.insert(call(&mut self.controller, request)?).clone(),
        };
        frame[RESPONSE_CORRELATION_ID].copy_from_slice(&request[REQUEST_CORRELATION_ID]);
        let response = Response { client, frame };

        match ApiKey::try_from(field(API_KEY)) {
            Ok(ApiKey::Fetch) => self.waiting.push(response),
            Ok(ApiKey::CreateTopics | ApiKey::Envelope) => {
                self.file.write_all(request)?;
                self.file.sync_data()?;
                self.writes += 1;
                self.answer_fetches()?;
                response.send()?;
            }
            _ => response.send()?,
        }
        Ok(())
    }

    fn answer_fetches(&mut self) -> Result<()> {
        self.waiting.drain(..).try_for_each(Response::send)
    }
}

/// A frame of zeros after this length.
fn empty_frame(length: [u8; 4]) -> Vec<u8> {
    let mut frame = vec![0; 4 + u32::from_be_bytes(length) as usize];
    frame[..4].copy_from_slice(&length);
    frame
}

fn call(controller: &mut std::net::TcpStream, request: &[u8]) -> io::Result<Vec<u8>> {
    controller.write_all(request)?;

    let mut length = [0; 4];
    controller.read_exact(&mut length)?;
    let mut response = empty_frame(length);
    controller.read_exact(&mut response[4..])?;
    Ok(response)
}

async fn serve(server: &RefCell<Server>, client: TcpStream) -> Result<()> {
    client.set_nodelay(true)?;
    client.writable().await?;
    let (requests, responses) = client.into_split();
    let mut requests = BufReader::new(requests);
    let responses = Rc::new(responses);

    // The client closes its connection at the end.
    let mut length = [0; 4];
    while requests.read_exact(&mut length).await.is_ok() {
        let mut request = empty_frame(length);
        requests.read_exact(&mut request[4..]).await?;
        server.borrow_mut().handle(&request, responses.clone())?;
    }
    Ok(())
}

async fn accept(server: &Rc<RefCell<Server>>, listener: TcpListener) -> Result<()> {
    loop {
        let (client, _) = listener.accept().await?;
        let server = server.clone();
        spawn_local(async move {
            if let Err(error) = serve(&server, client).await {
                eprintln!("the floor has closed a connection: {error}");
            }
        });
    }
}

/// Ends the wait of the fetches when no write does.
async fn expire_fetches(server: &RefCell<Server>) -> Result<()> {
    loop {
        let writes_before = server.borrow().writes;
        tokio::time::sleep(FETCH_WAIT).await;
        if server.borrow().writes == writes_before {
            server.borrow_mut().answer_fetches()?;
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let [_, port, path] = &Vec::from_iter(std::env::args())[..] else {
        bail!("usage: floor CONTROLLER_PORT FILE");
    };
    let server = Rc::new(RefCell::new(Server {
        controller: std::net::TcpStream::connect(("localhost", port.parse()?))?,
        file: File::create(path)?,
        responses: BTreeMap::new(),
        waiting: Vec::new(),
        writes: 0,
    }));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    println!("{}", listener.local_addr()?.port());

    let serving = async { tokio::try_join!(accept(&server, listener), expire_fetches(&server)) };
    LocalSet::new().run_until(serving).await?;
    Ok(())
}
