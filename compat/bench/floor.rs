//! The floor of CreateTopics for one client: a server that only writes, syncs and responds.
//!
//! ```text
//! floor CONTROLLER_PORT FILE
//! ```
//!
//! It prints its own port, and serves one connection. The controller answers up to the first
//! CreateTopics. Each later request is appended to FILE and synced, and gets that same response, so
//! the client has as much to decode as with a controller.

use std::fs::File;
use std::io::{self, BufReader, Read, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};

use anyhow::{Result, bail};

const CREATE_TOPICS: [u8; 2] = 19_i16.to_be_bytes();
// The positions of the fields in a frame, which begins with its length.
const API_KEY: std::ops::Range<usize> = 4..6;
const REQUEST_CORRELATION_ID: std::ops::Range<usize> = 8..12;
const RESPONSE_CORRELATION_ID: std::ops::Range<usize> = 4..8;

fn read_frame(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    input.read_exact(&mut length)?;

    let mut frame = length.to_vec();
    frame.resize(4 + u32::from_be_bytes(length) as usize, 0);
    input.read_exact(&mut frame[4..])?;
    Ok(frame)
}

fn main() -> Result<()> {
    let [_, port, path] = &Vec::from_iter(std::env::args())[..] else {
        bail!("usage: floor CONTROLLER_PORT FILE");
    };
    let mut controller = TcpStream::connect(("localhost", port.parse()?))?;
    let mut file = File::create(path)?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    println!("{}", listener.local_addr()?.port());

    let (mut client, _) = listener.accept()?;
    client.set_nodelay(true)?;
    let mut requests = BufReader::new(client.try_clone()?);

    let mut response = loop {
        let request = read_frame(&mut requests)?;
        controller.write_all(&request)?;
        let response = read_frame(&mut controller)?;
        client.write_all(&response)?;
        if request[API_KEY] == CREATE_TOPICS {
            break response;
        }
    };

    // The client closes its connection at the end.
    while let Ok(request) = read_frame(&mut requests) {
        file.write_all(&request)?;
        file.sync_data()?;
        response[RESPONSE_CORRELATION_ID].copy_from_slice(&request[REQUEST_CORRELATION_ID]);
        client.write_all(&response)?;
    }
    Ok(())
}
