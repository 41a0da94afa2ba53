//! JSON responses of any size. A slow client of a large one delays only other large ones.

use std::io::{self, BufWriter, Cursor, Write};

use kraftd_core::types::Offset;

use super::response::{self, Error, JSON, Response};
use super::workers::Workers;

/// The maximum size of a document that is sent whole. A larger one is written while the client
/// reads it.
const WHOLE_BYTES_MAX: usize = 1024 * 1024;
const CHUNK_BYTES: usize = 32 * 1024;

/// Responds with the document that `write` produces. Blocks while it is produced, but never waits
/// for the client.
pub(super) fn respond(
    downloads: &Workers,
    write: impl Fn(&mut dyn Write) -> io::Result<()> + Send + 'static,
) -> Result<Response, Error> {
    let mut buffer = Cursor::new(vec![0; WHOLE_BYTES_MAX].into_boxed_slice());
    if write(&mut buffer).is_ok() {
        let written = &buffer.get_ref()[..buffer.position() as usize];
        return Ok(response::whole(JSON, written.to_vec()));
    }

    // The document is too large for the buffer. It needs a free thread at once, because a request
    // that waited here would hold its images.
    let (response, chunks) = response::streamed(JSON);
    downloads.start_now(move || {
        let mut out = BufWriter::with_capacity(CHUNK_BYTES, chunks);
        if let Err(error) = write(&mut out).and_then(|()| out.flush()) {
            out.into_parts().0.abort(error);
        }
    })?;
    Ok(response)
}

/// Adds the header `kraftd-offset`: the last offset of the metadata that the response shows.
pub(super) fn up_to(offset: Offset, mut response: Response) -> Response {
    (response.headers_mut()).insert("kraftd-offset", offset.0.into());
    response
}
