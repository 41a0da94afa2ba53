//! Frames and headers: four bytes of length, then a header, then a body.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::check::{Cursor, ShapeFault};

/// Bytes of the length before every frame.
pub(crate) const LENGTH_BYTES: usize = 4;
/// The shortest request header: API key, version, correlation id.
pub(crate) const HEADER_BYTES_MIN: usize = 8;
/// The API key of ApiVersions. Clients send it before they know which versions a server supports,
/// so its response has the oldest header in every version.
pub(crate) const API_VERSIONS_KEY: i16 = 18;

/// The initial size of the buffer of a response: enough for a new topic, or for a small batch of
/// records.
const RESPONSE_CAPACITY: usize = 2048;

/// Why the first bytes of a frame are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameFault {
    #[error("frame length {0}")]
    NegativeLength(i32),
    #[error("frame of {length} bytes, above the limit of {bytes_max}")]
    TooLarge { length: usize, bytes_max: usize },
    /// The frame's length is less than that of a request header.
    #[error("frame of {0} bytes, too short for a header")]
    TooShort(usize),
    /// The client speaks TLS to a plaintext listener.
    #[error("TLS handshake on a plaintext listener")]
    TlsHello,
    #[error("HTTP request on a Kafka listener")]
    Http,
}

/// The length of the request at the start of `bytes`; `None` while the length is incomplete.
pub(crate) fn request_length(bytes: &[u8], bytes_max: usize) -> Result<Option<usize>, FrameFault> {
    // The first bytes of another protocol would pass as a large length.
    match bytes.first_chunk() {
        Some([0x16, 0x03, 0..=4, _]) => return Err(FrameFault::TlsHello),
        Some(b"GET " | b"POST" | b"HEAD" | b"PUT " | b"OPTI" | b"CONN") => {
            return Err(FrameFault::Http);
        }
        _ => {}
    }

    match frame_length(bytes, bytes_max)? {
        Some(length) if length < HEADER_BYTES_MIN => Err(FrameFault::TooShort(length)),
        length => Ok(length),
    }
}

/// The length of the frame at the start of `bytes`, whatever is in it.
pub(crate) fn frame_length(bytes: &[u8], bytes_max: usize) -> Result<Option<usize>, FrameFault> {
    let Some(prefix) = bytes.first_chunk::<LENGTH_BYTES>() else {
        return Ok(None);
    };

    let length = i32::from_be_bytes(*prefix);
    match usize::try_from(length) {
        Ok(length) if length <= bytes_max => Ok(Some(length)),
        Ok(length) => Err(FrameFault::TooLarge { length, bytes_max }),
        Err(_) => Err(FrameFault::NegativeLength(length)),
    }
}

/// The start of a request header, the same in all versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HeaderStart {
    pub(crate) api_key: i16,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
}

impl HeaderStart {
    /// Takes the first eight bytes of a frame.
    pub(crate) fn parse(frame: &mut impl Buf) -> Result<Self, ShapeFault> {
        if frame.remaining() < HEADER_BYTES_MIN {
            return Err(ShapeFault::Truncated);
        }
        Ok(Self {
            api_key: frame.get_i16(),
            version: frame.get_i16(),
            correlation_id: frame.get_i32(),
        })
    }
}

/// Takes the rest of a request header and returns the client id. A `flexible` header has tagged
/// fields after it, which are all unknown and ignored. The client id has a length of two bytes in
/// both.
pub(crate) fn parse_header_rest(
    frame: &mut Bytes,
    flexible: bool,
) -> Result<Option<String>, ShapeFault> {
    let mut cursor = Cursor::new(frame);
    let client_id = match cursor.int16()? {
        -1 => None,
        length => {
            let length = usize::try_from(length).map_err(|_| ShapeFault::BadLength)?;
            let text = std::str::from_utf8(cursor.take(length)?);
            Some(text.map_err(|_| ShapeFault::NotUtf8)?.to_owned())
        }
    };

    if flexible {
        cursor.skip_tagged_fields()?;
    }
    let used = cursor.position();
    frame.advance(used);
    Ok(client_id)
}

/// Starts a response frame: space for the length, the correlation id and, in a `flexible` header,
/// the number of tagged fields.
pub(crate) fn begin_response(correlation_id: i32, flexible: bool) -> BytesMut {
    let mut frame = BytesMut::with_capacity(RESPONSE_CAPACITY);
    frame.put_i32(0);
    frame.put_i32(correlation_id);
    if flexible {
        frame.put_u8(0);
    }
    frame
}

/// Writes the length into the space that [`begin_response`] left.
pub(crate) fn finish_response(frame: BytesMut) -> Bytes {
    finish_start(frame, 0)
}

/// Like [`finish_response`], for the start of a frame that has `further_bytes` more.
pub(crate) fn finish_start(mut frame: BytesMut, further_bytes: usize) -> Bytes {
    let length = i32::try_from(frame.len() - LENGTH_BYTES + further_bytes)
        .expect("responses are made of limited parts and stay below 2 GiB");
    frame[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
    frame.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: usize = 104_857_600;

    #[test]
    fn length_is_read_once_complete() {
        assert_eq!(request_length(&[], MAX), Ok(None));
        assert_eq!(request_length(&[0, 0, 0], MAX), Ok(None));
        assert_eq!(request_length(&[0, 0, 0, 8, 1], MAX), Ok(Some(8)));
        let largest = (MAX as i32).to_be_bytes();
        assert_eq!(request_length(&largest, MAX), Ok(Some(MAX)));
    }

    #[test]
    fn invalid_lengths_are_named() {
        let above = MAX + 1;
        let too_large = FrameFault::TooLarge {
            length: above,
            bytes_max: MAX,
        };
        for (bytes, fault) in [
            ([0xff; 4], FrameFault::NegativeLength(-1)),
            ([0, 0, 0, 7], FrameFault::TooShort(7)),
            ((above as i32).to_be_bytes(), too_large),
            ([0x16, 3, 1, 2], FrameFault::TlsHello),
            (*b"GET ", FrameFault::Http),
        ] {
            assert_eq!(request_length(&bytes, MAX), Err(fault));
        }
        // Even when the limit allows 369 MB.
        let tls = request_length(&[0x16, 3, 1, 2], usize::MAX);
        assert_eq!(tls, Err(FrameFault::TlsHello));
    }

    #[test]
    fn header_without_tagged_fields_ends_after_the_client_id() {
        let mut frame = Bytes::from_static(&[0, 19, 0, 4, 0, 0, 0, 9, 0, 2, b'a', b'b', 7]);
        let expected = HeaderStart {
            api_key: 19,
            version: 4,
            correlation_id: 9,
        };
        assert_eq!(HeaderStart::parse(&mut frame), Ok(expected));
        let client_id = parse_header_rest(&mut frame, false).unwrap();
        assert_eq!(client_id.as_deref(), Some("ab"));
        assert_eq!(&frame[..], [7]);
    }

    #[test]
    fn unknown_tagged_fields_are_skipped_after_a_null_client_id() {
        let mut frame = Bytes::from_static(&[0xff, 0xff, 2, 0, 1, 42, 5, 2, 8, 9, 7]);
        assert_eq!(parse_header_rest(&mut frame, true), Ok(None));
        assert_eq!(&frame[..], [7]);
    }

    #[test]
    fn invalid_headers_are_rejected() {
        let rest = |bytes: &'static [u8]| parse_header_rest(&mut Bytes::from_static(bytes), true);
        assert_eq!(rest(&[0, 9, 1]), Err(ShapeFault::Truncated));
        assert_eq!(rest(&[0xff, 0xfe, 0]), Err(ShapeFault::BadLength));
        assert_eq!(rest(&[0, 1, 0xff, 0]), Err(ShapeFault::NotUtf8));
        assert_eq!(rest(&[0, 0, 1, 0, 200]), Err(ShapeFault::Truncated));
        assert_eq!(rest(&[0, 0]), Err(ShapeFault::Truncated));
    }

    #[test]
    fn response_frame_starts_with_its_length() {
        let mut frame = begin_response(5, true);
        frame.put_u8(1);
        assert_eq!(&finish_response(frame)[..], [0, 0, 0, 6, 0, 0, 0, 5, 0, 1]);
        let empty = finish_response(begin_response(5, false));
        assert_eq!(&empty[..], [0, 0, 0, 4, 0, 0, 0, 5]);
    }
}
