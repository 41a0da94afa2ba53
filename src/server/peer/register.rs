//! Registering this controller with the active one (KIP-919), on a connection of its own.

use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, timeout_at};

use super::buffers::take_frame;
use super::dial::{self, DialFault, Lookup};
use super::errors::fault_of;
use super::protocol::{self, Protocol, Received};
use super::shared::Shared;
use crate::controller::register_controller::Registration;
use crate::net::Stream;
use crate::node::PeerAnswer;
use crate::raft::{CallFault, Peer};
use crate::server::frame::LENGTH_BYTES;
use crate::types::ErrorCode;

/// For connecting and for the response, which waits for the commit.
const TIME_MAX: Duration = Duration::from_secs(8);

/// Connects, registers, and closes the connection.
pub(super) async fn register(
    shared: &Shared,
    to: &Peer,
    registration: &Registration,
) -> Result<ErrorCode, CallFault> {
    let deadline = Instant::now() + TIME_MAX;
    let mut lookup = Lookup::default();
    let registered = async {
        let connected = async {
            let address = (to.host.as_str(), to.port);
            let addresses = lookup.resolve(&shared.resolve, address, deadline).await?;
            let (stream, _) = dial::connect(&addresses, deadline).await?;
            dial::secure(stream, &to.host, &shared.settings.security.outgoing).await
        };
        let ready = connected.await.map_err(|fault: DialFault| fault.fault)?;
        exchange(shared, ready.stream, registration, deadline).await
    };
    let answer = timeout_at(deadline, registered).await;
    let answer = answer.unwrap_or(Err(CallFault::Silent))?;
    match answer {
        PeerAnswer::Registered(ErrorCode::None, _) => Ok(ErrorCode::None),
        PeerAnswer::Registered(code, text) => {
            let text = text.unwrap_or_default();
            tracing::debug!("registration failed with {code}: {text}");
            Ok(code)
        }
        PeerAnswer::Raft(_)
        | PeerAnswer::Fetch { .. }
        | PeerAnswer::Snapshot { .. }
        | PeerAnswer::Versions(_) => Err(CallFault::Garbage),
    }
}

async fn exchange(
    shared: &Shared,
    mut stream: Stream,
    registration: &Registration,
    deadline: Instant,
) -> Result<PeerAnswer, CallFault> {
    let client_id = format!("controller-{}", shared.settings.node_id);
    let mut protocol = Protocol::new(client_id, deadline);
    let mut buffer = BytesMut::new();
    loop {
        let written = stream.write_all_buf(&mut protocol.out).await;
        written.map_err(|error| fault_of(&error))?;
        let flushed = stream.flush().await;
        flushed.map_err(|error| fault_of(&error))?;
        let length = loop {
            let length = protocol::frame_length(&buffer).map_err(|_| CallFault::Garbage)?;
            if let Some(length) = length.filter(|it| buffer.len() >= LENGTH_BYTES + it) {
                break length;
            }
            let read = stream.read_buf(&mut buffer).await;
            if read.map_err(|error| fault_of(&error))? == 0 {
                return Err(CallFault::Closed);
            }
        };
        let received = protocol.receive(take_frame(&mut buffer, length));
        match received.map_err(|_| CallFault::Garbage)? {
            Received::Open { .. } => protocol.register(registration, deadline)?,
            Received::OtherVersion => {}
            Received::Response(_, answer) => return Ok(answer),
        }
    }
}
