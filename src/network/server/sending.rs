//! Writes one response to its socket, within a deadline.
//!
//! Large records and the parts of a snapshot are never copied into a frame. Without TLS, the
//! operating system sends a part of a file straight from the page cache.

use std::future::pending;
use std::io;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpStream, tcp};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::closing::{AuthenticationFailure, Closing, MemoryShortage, NormalEnd};
use super::limits::ConnectionLimits;
use super::limits::budget::{FREE_BYTES, Reservation, Stalled, WaitError, wait_for};
use kraftd_storage::threads::FilePart;

/// How much of a file is read at a time for TLS, which needs as much again for the encrypted bytes.
const PIECE_BYTES: usize = 32 << 10;

/// A download that is read at this rate is never evicted.
const DOWNLOAD_BYTES_PER_SECOND_MIN: u32 = 1_000_000;

/// A response that can be sent.
#[derive(Debug, Default)]
pub(crate) struct ResponseFrame {
    /// The whole frame, or its part before `payload`.
    pub(crate) bytes: Bytes,
    /// The fetched records or snapshot bytes, if they are large, and the rest of the frame.
    pub(crate) payload: Option<(Payload, Bytes)>,
    /// How long the client is throttled afterwards: nothing is read from it.
    pub(crate) mute_ms: u32,
    /// The memory for this response beyond what its request has reserved. With a payload, it comes
    /// from the budget for downloads.
    pub(crate) memory: Reservation,
    /// The share of the voter that gets this response. It takes the place of `memory`.
    pub(crate) voter_share: Option<OwnedSemaphorePermit>,
    /// If set, the connection is closed after this response, for this reason.
    pub(crate) then_close: Option<Box<AuthenticationFailure>>,
}

impl From<Bytes> for ResponseFrame {
    fn from(bytes: Bytes) -> Self {
        Self {
            bytes,
            ..Self::default()
        }
    }
}

/// Where the records or snapshot bytes of a response are.
#[derive(Debug)]
pub(crate) enum Payload {
    Memory(Bytes),
    File(FilePart),
}

impl Payload {
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Memory(bytes) => bytes.len(),
            Self::File(part) => part.remaining_bytes(),
        }
    }
}

/// The half of a connection that sends.
pub(crate) trait Writer: AsyncWrite + Unpin {
    /// The socket, if bytes go to it unchanged.
    fn plain_socket(&self) -> Option<&TcpStream> {
        None
    }
}

impl<S: AsyncWrite> Writer for tokio::io::WriteHalf<S> {}

impl Writer for tcp::WriteHalf<'_> {
    fn plain_socket(&self) -> Option<&TcpStream> {
        Some(self.as_ref())
    }
}

/// Sends `response`, whose request holds `request_memory`.
///
/// # Errors
/// The client has disconnected, or reads too slowly.
pub(super) async fn send(
    writer: &mut impl Writer,
    response: &mut ResponseFrame,
    request_memory: &Reservation,
    limits: &ConnectionLimits,
) -> Result<(), Closing> {
    let payload = response.payload.take();
    if matches!(payload, Some((Payload::File(_), _))) && writer.plain_socket().is_none() {
        let memory = &mut response.memory;
        limits.downloads.grow(memory, 2 * PIECE_BYTES).await;
    }

    let payload_bytes = payload.as_ref().map_or(0, |(payload, _)| payload.len());
    let is_download = payload.is_some() && response.memory.bytes() > FREE_BYTES;
    let holds_memory = response.memory.bytes().max(request_memory.bytes()) > FREE_BYTES;
    let late = async {
        let now = Instant::now();
        // Only a response that holds memory can be evicted: never that of a voter or a heartbeat.
        let stall = if is_download {
            let allowed = Duration::from_secs(payload_bytes as u64) / DOWNLOAD_BYTES_PER_SECOND_MIN;
            let stalls_at = now + allowed;
            Some(limits.downloads.stall_from(Stalled::Response, stalls_at))
        } else {
            holds_memory.then(|| limits.budget.stall(Stalled::Response))
        };
        wait_for(pending(), now + limits.frame_time_max, stall.as_ref()).await
    };

    // Most writes complete at once, and never take the lock of the stalls.
    let written = tokio::select! {
        biased;
        written = write(writer, &response.bytes, payload) => Ok(written),
        late = late => late,
    };
    match written {
        Ok(written) => written.map_err(|error| NormalEnd::Socket(error).into()),
        Err(WaitError::TimedOut) => Err(NormalEnd::ResponsesNotRead.into()),
        Err(WaitError::Evicted) if is_download => {
            let bytes = payload_bytes;
            Err(MemoryShortage::SlowDownload { bytes }.into())
        }
        Err(WaitError::Evicted) => {
            let bytes = response.bytes.len();
            Err(MemoryShortage::UnreadResponse { bytes }.into())
        }
    }
}

async fn write(
    writer: &mut impl Writer,
    start: &[u8],
    payload: Option<(Payload, Bytes)>,
) -> io::Result<()> {
    match payload {
        None => writer.write_all(start).await?,
        Some((Payload::Memory(bytes), end)) => {
            let mut frame = start.chain(bytes).chain(end);
            writer.write_all_buf(&mut frame).await?;
        }
        Some((Payload::File(part), end)) => {
            writer.write_all(start).await?;
            write_part(writer, part).await?;
            writer.write_all(&end).await?;
        }
    }

    // A TLS stream may hold back what it has encrypted.
    writer.flush().await
}

async fn write_part(writer: &mut impl Writer, mut part: FilePart) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if let Some((socket, file)) = writer.plain_socket().zip(part.file().real()) {
        return send_file(socket, file, part.range.clone()).await;
    }

    let mut buffer = vec![0; part.remaining_bytes().min(PIECE_BYTES)];
    while part.remaining_bytes() > 0 {
        let piece = &mut buffer[..part.remaining_bytes().min(PIECE_BYTES)];
        part.take_into(piece)?;
        writer.write_all(piece).await?;
        writer.flush().await?;
    }
    Ok(())
}

#[cfg(target_os = "linux")]
async fn send_file(
    socket: &TcpStream,
    file: &std::fs::File,
    mut range: std::ops::Range<u64>,
) -> io::Result<()> {
    while !range.is_empty() {
        let left = usize::try_from(range.end - range.start).unwrap_or(usize::MAX);
        let position = &mut range.start;
        let send = || Ok(rustix::fs::sendfile(socket, file, Some(position), left)?);
        if socket.async_io(tokio::io::Interest::WRITABLE, send).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(())
}
