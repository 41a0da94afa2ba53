//! One request of the sequence, and its encoding for each side.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{EnvelopeRequest, EnvelopeResponse, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable};
use serde_json::{Value, json};

use super::bindings::Bindings;
use super::requests::{Request, headers};
use super::side::frame;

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
        let mut body = BytesMut::new();
        match bindings {
            Some(bindings) => local(&self.request, bindings).encode(&mut body, self.version)?,
            None => self.request.encode(&mut body, self.version)?,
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

    /// Decodes the response.
    pub(crate) fn read(&self, mut body: Bytes) -> Result<Value, String> {
        if self.forwarded.is_none() {
            return self.request.decode_response(body, self.version);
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
                    "response": self.request.decode_response(inner, self.version)?,
                })
            }
        };
        Ok(json!({"error_code": envelope.error_code, "forwarded": inner}))
    }
}

/// The request with kraftd's ids and epochs.
fn local(request: &Request, bindings: &Bindings) -> Request {
    let mut request = request.clone();
    let hmac = |hmac: &Bytes| {
        let java: String = hmac.iter().map(|byte| format!("{byte:02x}")).collect();
        bytes_of(bindings.bytes(&java))
    };
    match &mut request {
        Request::DeleteTopics(it) => {
            for topic in &mut it.topics {
                topic.topic_id = bindings.id(topic.topic_id);
            }
        }
        Request::AlterPartition(it) => {
            it.broker_epoch = bindings.epoch(it.broker_epoch);
            for topic in &mut it.topics {
                topic.topic_id = bindings.id(topic.topic_id);
                let partitions = topic.partitions.iter_mut();
                for replica in partitions.flat_map(|it| &mut it.new_isr_with_epochs) {
                    replica.broker_epoch = bindings.epoch(replica.broker_epoch);
                }
            }
        }
        Request::AssignReplicasToDirs(it) => {
            it.broker_epoch = bindings.epoch(it.broker_epoch);
            for topic in it.directories.iter_mut().flat_map(|it| &mut it.topics) {
                topic.topic_id = bindings.id(topic.topic_id);
            }
        }
        Request::AllocateProducerIds(it) => it.broker_epoch = bindings.epoch(it.broker_epoch),
        Request::BrokerHeartbeat(it) => {
            it.broker_epoch = bindings.epoch(it.broker_epoch);
            it.current_metadata_offset = bindings.epoch(it.current_metadata_offset);
        }
        Request::BrokerRegistration(it) => {
            it.previous_broker_epoch = bindings.epoch(it.previous_broker_epoch);
        }
        Request::RenewDelegationToken(it) => it.hmac = hmac(&it.hmac),
        Request::ExpireDelegationToken(it) => it.hmac = hmac(&it.hmac),
        _ => {}
    }
    request
}

/// Decodes hexadecimal digits.
pub(crate) fn bytes_of(digits: &str) -> Bytes {
    let digits: Vec<_> = digits.chars().filter_map(|c| c.to_digit(16)).collect();
    let bytes = digits.chunks(2).map(|pair| {
        let byte = pair.iter().fold(0, |byte, digit| byte * 16 + digit);
        u8::try_from(byte).expect("two digits")
    });
    bytes.collect()
}
