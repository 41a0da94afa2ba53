//! Reads and writes of a connection: buffer sizes, complete frames, and flushing of TLS streams.

use std::io;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::protocol;
use crate::wire::frame::LENGTH_BYTES;

/// How much the read buffer grows at a time for a long frame.
const BUFFER_GROWTH_BYTES: usize = 256 * 1024;
/// The size of the read buffer of an idle connection.
const READ_BYTES_MIN: usize = 4 * 1024;
/// Frames up to this size are copied out of the read buffer. Otherwise a small part of a frame that
/// is kept would keep the whole buffer.
const COPIED_FRAME_BYTES_MAX: usize = 16 * 1024;

/// Takes the frame at the start of `buffer`.
pub(super) fn take_frame(buffer: &mut BytesMut, length: usize) -> Bytes {
    buffer.advance(LENGTH_BYTES);
    if length <= COPIED_FRAME_BYTES_MAX {
        let frame = Bytes::copy_from_slice(&buffer[..length]);
        buffer.advance(length);
        return frame;
    }
    let frame = buffer.split_to(length).freeze();
    if buffer.is_empty() {
        *buffer = BytesMut::new();
    }
    frame
}

/// Reserves memory for the next read.
pub(super) fn reserve(buffer: &mut BytesMut) {
    let wanted = match protocol::frame_length(buffer) {
        Ok(Some(length)) => (LENGTH_BYTES + length).saturating_sub(buffer.len()),
        Ok(None) | Err(_) => 0,
    };
    buffer.reserve(wanted.clamp(READ_BYTES_MIN, BUFFER_GROWTH_BYTES));
}

/// Writes a part of `out` and flushes it. If this is cancelled, `is_unflushed` tells whether a TLS
/// stream holds back data.
pub(super) async fn write(
    writer: &mut (impl AsyncWrite + Unpin),
    out: &mut BytesMut,
    is_unflushed: &mut bool,
) -> io::Result<()> {
    if !out.is_empty() {
        writer.write_buf(out).await?;
        *is_unflushed = true;
    }
    writer.flush().await?;
    *is_unflushed = false;
    Ok(())
}
