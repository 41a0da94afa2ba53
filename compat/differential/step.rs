//! One request of the sequence, and its encoding for each side.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{EnvelopeRequest, EnvelopeResponse, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use kraftd_harness::differential::bindings::Bindings;
use kraftd_harness::differential::requests::{Request, decode_response, headers, local};
use serde_json::{Value, json};

use super::old_versions;

pub(crate) const ENVELOPE_KEY: i16 = 58;
/// The correlation id of a request inside an envelope.
const INNER_CORRELATION: i32 = 7;

/// The principal of a forwarded request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Principal {
    pub(crate) kind: &'static str,
    pub(crate) name: &'static str,
    pub(crate) token: bool,
}

impl Principal {
    /// The encoding of Kafka's default principal: version 0, compact strings, no tagged fields.
    pub(crate) fn bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_i16(0);
        for text in [self.kind, self.name] {
            out.put_u8(u8::try_from(text.len() + 1).expect("short"));
            out.put_slice(text.as_bytes());
        }
        out.put_u8(u8::from(self.token));
        out.put_u8(0);
        out.freeze()
    }
}

/// See the module.
#[derive(Debug, Clone)]
pub(crate) struct Step {
    pub(crate) request: Request,
    pub(crate) version: i16,
    /// The principal, if a broker forwards the request.
    pub(crate) forwarded: Option<Principal>,
}

impl Step {
    /// The request at its highest version, not forwarded.
    pub(crate) const fn newest(request: Request) -> Self {
        Self {
            version: request.versions().1,
            request,
            forwarded: None,
        }
    }

    pub(crate) const fn key(&self) -> i16 {
        if self.forwarded.is_some() {
            ENVELOPE_KEY
        } else {
            self.request.key()
        }
    }

    /// The version of the outermost request.
    pub(crate) const fn outer_version(&self) -> i16 {
        if self.forwarded.is_some() {
            0
        } else {
            self.version
        }
    }

    /// The body with Java's values or, with `bindings`, with kraftd's.
    pub(crate) fn body(&self, bindings: Option<&Bindings>) -> Result<BytesMut, String> {
        let bound = bindings.map(|bindings| local(&self.request, bindings));
        let request = bound.as_ref().unwrap_or(&self.request);
        let mut body = BytesMut::new();
        if self.has_old_version() {
            old_versions::encode(request, &mut body, self.version)?;
        } else {
            request.encode(&mut body, self.version)?;
        }

        let Some(principal) = &self.forwarded else {
            return Ok(body);
        };
        let inner = frame(self.request.key(), self.version, INNER_CORRELATION, &body);
        let envelope = EnvelopeRequest::default()
            .with_request_data(inner.freeze())
            .with_request_principal(Some(principal.bytes()))
            .with_client_host_address(Bytes::from_static(&[127, 0, 0, 1]));
        let mut body = BytesMut::new();
        envelope.encode(&mut body, 0).map_err(|e| e.to_string())?;
        Ok(body)
    }

    /// Whether only Kafka 3 has the version.
    pub(crate) const fn has_old_version(&self) -> bool {
        self.version < self.request.versions().0
    }

    fn decode(&self, body: Bytes) -> Result<Value, String> {
        if self.has_old_version() {
            return old_versions::decode(&self.request, body, self.version);
        }
        decode_response(self.request.name(), body, self.version)
    }

    /// Decodes the response.
    pub(crate) fn read(&self, mut body: Bytes) -> Result<Value, String> {
        if self.forwarded.is_none() {
            return self.decode(body);
        }
        let envelope = EnvelopeResponse::decode(&mut body, 0).map_err(|e| e.to_string())?;
        let inner = match envelope.response_data {
            None => Value::Null,
            Some(mut inner) => {
                let header = headers(self.request.key(), self.version).1;
                let header = ResponseHeader::decode(&mut inner, header);
                let header = header.map_err(|e| e.to_string())?;
                json!({
                    "correlation_id": header.correlation_id,
                    "response": self.decode(inner)?,
                })
            }
        };
        Ok(json!({"error_code": envelope.error_code, "forwarded": inner}))
    }
}

/// A request frame without its length.
pub(crate) fn frame(key: i16, version: i16, correlation: i32, body: &[u8]) -> BytesMut {
    let header = RequestHeader::default()
        .with_request_api_key(key)
        .with_request_api_version(version)
        .with_correlation_id(correlation)
        .with_client_id(Some(StrBytes::from_static_str("differential")));
    let mut frame = BytesMut::new();
    header
        .encode(&mut frame, headers(key, version).0)
        .expect("a valid header");
    frame.put_slice(body);
    frame
}
