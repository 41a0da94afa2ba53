//! The entries of `make fuzz`: they decode a frame as a connection does, and discard the result.

use std::sync::Arc;

use bytes::Bytes;
use kraftd_core::controller::{Context, Settings};
use kraftd_core::types::ErrorCode;

use super::api_table::{self, Api};
use super::call::{Call, Local, RequestMeta};
use super::check::CheckedBody;
use super::envelope;
use super::frame::{self, HeaderStart};
use super::raft::{client_requests, client_responses};

/// Whether a request, without its length, is decoded.
pub fn request(mut bytes: Bytes, settings: &Settings) -> bool {
    let _ = frame::request_length(&bytes, usize::MAX);
    let mut read = || {
        let header = HeaderStart::parse(&mut bytes).ok()?;
        let version = header.version;
        let api = api_table::find(header.api_key).filter(|api| api.serves(version))?;
        frame::parse_header_rest(&mut bytes, api.is_flexible(version)).ok()?;

        if api.is_envelope() {
            envelope::inner_bytes(&bytes);
        }
        let Some(body) = api.check(&bytes, version).ok()? else {
            return api.shape.first_items(&bytes, version).ok().map(drop);
        };

        if let Call::Local(Local::Envelope(envelope)) = decode(api, version, body, settings)? {
            let inner = envelope::open(envelope).ok()?.request;
            decode(inner.api, inner.version, inner.checked?, settings)?;
        }
        Some(())
    };
    read().is_some()
}

/// Decodes a request body. It also encodes the rejection, which reads the body again.
fn decode(api: &Api, version: i16, body: CheckedBody, settings: &Settings) -> Option<Call> {
    let body = super::old_versions::upgrade_request(api, version, body).ok()?;
    let meta = RequestMeta {
        settings,
        key: api.key,
        version: api.codec_version(version),
        listener: Arc::from("CONTROLLER"),
        context: Context::default(),
    };

    let call = (api.decode)(body.clone(), &meta).ok()?;
    let _ = api.reject(body, version, &ErrorCode::InvalidRequest.into());
    Some(call)
}

/// Whether the body of a response of another controller is decoded.
#[must_use]
pub fn response(key: i16, version: i16, body: Bytes) -> bool {
    let mut apis = client_requests::APIS.into_iter();
    let api = apis.find(|api| api.key == key && (api.min..=api.max).contains(&version));
    api.is_some_and(|api| client_responses::decode(api, version, body).is_ok())
}
