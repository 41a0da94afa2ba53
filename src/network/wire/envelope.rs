//! Envelope (58): a request that a broker forwards for its client (KIP-590).
//!
//! The error tells the broker whose mistake it is: PRINCIPAL_DESERIALIZATION_FAILURE for the
//! principal, INVALID_REQUEST for the client's address or an API that must not be forwarded, and
//! UNSUPPORTED_VERSION for an inner request that cannot be decoded.

use std::net::IpAddr;

use bytes::Bytes;
use kafka_protocol::messages::{ApiKey, EnvelopeRequest};
use kraftd_core::types::{ErrorCode, Principal};

use super::api_table::{self, Api};
use super::check::{CheckedBody, Cursor, Kind, Shape, ShapeFault, field};
use super::frame::{HeaderStart, parse_header_rest};

/// The only version of the principal's encoding.
const PRINCIPAL_VERSION: i16 = 0;

static PRINCIPAL_SHAPE: Shape = Shape {
    flexible_from: 0,
    fields: &[
        field("Type", Kind::Str),
        field("Name", Kind::Str),
        field("TokenAuthenticated", Kind::Bool),
    ],
};

/// A request whose header was read and whose body was checked.
pub(crate) struct ParsedRequest {
    pub(crate) api: &'static Api,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    pub(crate) client_id: Option<String>,
    pub(crate) body: Bytes,
    /// The body for the decoder; `None` when it has too many items.
    pub(crate) checked: Option<CheckedBody>,
}

/// A forwarded request.
pub(crate) struct Forwarded {
    pub(crate) principal: Principal,
    /// The client's address.
    pub(crate) address: IpAddr,
    pub(crate) request: ParsedRequest,
}

/// Decodes Kafka's default principal.
fn decode_principal(bytes: &Bytes) -> Result<Principal, ShapeFault> {
    let mut cursor = Cursor::new(bytes);
    if cursor.int16()? != PRINCIPAL_VERSION {
        return Err(ShapeFault::BadLength);
    }
    let checked = PRINCIPAL_SHAPE.check(&bytes[cursor.position()..], PRINCIPAL_VERSION);
    checked.map_err(|error| error.fault)?;

    Ok(Principal {
        kind: cursor.compact_string()?.unwrap_or_default(),
        name: cursor.compact_string()?.unwrap_or_default(),
        token_authenticated: cursor.take(1)? != [0],
    })
}

/// Unwraps an envelope. The checks have the order of a Java controller.
///
/// # Errors
/// The error code of the envelope's response.
pub(crate) fn open(envelope: EnvelopeRequest) -> Result<Forwarded, ErrorCode> {
    let encoded = envelope.request_principal;
    let principal = encoded.and_then(|bytes| decode_principal(&bytes).ok());
    let principal = principal.ok_or(ErrorCode::PrincipalDeserializationFailure)?;
    let address = client_address(&envelope.client_host_address).ok_or(ErrorCode::InvalidRequest)?;

    let mut body = envelope.request_data;
    let invalid = |_| ErrorCode::UnsupportedVersion;
    let header = HeaderStart::parse(&mut body).map_err(invalid)?;

    // Kafka knows more APIs than a controller serves, and none of the others may be forwarded.
    let Some(api) = api_table::find(header.api_key) else {
        return Err(match ApiKey::try_from(header.api_key) {
            Ok(_) => ErrorCode::InvalidRequest,
            Err(()) => ErrorCode::UnsupportedVersion,
        });
    };
    let version = header.version;
    let client_id = parse_header_rest(&mut body, api.is_flexible(version)).map_err(invalid)?;

    if !api.is_forwardable {
        return Err(ErrorCode::InvalidRequest);
    }
    if !api.serves(version) {
        return Err(ErrorCode::UnsupportedVersion);
    }

    let checked = api.check(&body, version);
    let checked = checked.map_err(|_| ErrorCode::UnsupportedVersion)?;
    Ok(Forwarded {
        principal,
        address,
        request: ParsedRequest {
            api,
            version,
            correlation_id: header.correlation_id,
            client_id,
            body,
            checked,
        },
    })
}

/// The memory for decoding the request in an envelope's body; 0 if it is invalid.
pub(crate) fn inner_bytes(body: &Bytes) -> usize {
    let checked = || -> Option<CheckedBody> {
        let inner = Cursor::new(body).compact_bytes().ok()??;
        let mut inner = body.slice_ref(inner);
        let header = HeaderStart::parse(&mut inner).ok()?;
        let api = api_table::find(header.api_key)?;
        parse_header_rest(&mut inner, api.is_flexible(header.version)).ok()?;
        api.check(&inner, header.version).ok()?
    };
    checked().map_or(0, |inner| inner.size().decoded_bytes)
}

fn client_address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        _ => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
    }
}
