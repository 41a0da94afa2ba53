//! Builds the response frames of one request.

use bytes::{BufMut as _, Bytes, BytesMut};
use kafka_protocol::messages::EnvelopeResponse;
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::protocol::Encodable;
use kraftd_core::controller::Reply;
use kraftd_core::raft;
use kraftd_core::types::{ApiError, ErrorCode};
use tokio::time::Instant;

use super::refused::Sender;
use crate::server::core::Answer;
use crate::server::metrics::METRICS;
use crate::server::sending::{Payload, ResponseFrame};
use crate::wire::api_table::Api;
use crate::wire::check::CheckedBody;
use crate::wire::{frame, old_versions, responses};
use kraftd_storage::buffers;

/// What a response needs of its request.
#[derive(Clone, Debug)]
pub(super) struct Responder {
    pub(super) api: &'static Api,
    pub(super) version: i16,
    pub(super) correlation_id: i32,
    /// The body of the request. It is decoded again when the whole request is rejected, because a
    /// rejection names the request's items.
    pub(super) body: CheckedBody,
    /// The correlation id of the envelope around a forwarded request.
    pub(super) envelope: Option<i32>,
    /// The results for this node's loggers, which the core does not know.
    pub(super) loggers: Vec<AlterConfigsResourceResponse>,
    pub(super) sender: Option<Box<Sender>>,
    received: Instant,
}

impl Responder {
    pub(super) fn new(
        api: &'static Api,
        version: i16,
        correlation_id: i32,
        envelope: Option<i32>,
    ) -> Self {
        Self {
            api,
            version,
            correlation_id,
            body: CheckedBody::default(),
            envelope,
            loggers: Vec::new(),
            sender: None,
            received: Instant::now(),
        }
    }

    pub(super) fn respond(&self, response: &impl Encodable) -> Bytes {
        let version = self.api.codec_version(self.version);
        self.respond_with(|out| response.encode(out, version))
    }

    /// Encodes the response, or the rejection of the whole request.
    pub(super) fn respond_or_reject(&self, response: Result<impl Encodable, ApiError>) -> Bytes {
        match response {
            Ok(response) => self.respond(&response),
            Err(error) => self.reject(&error),
        }
    }

    pub(super) fn respond_with(
        &self,
        encode: impl FnOnce(&mut BytesMut) -> anyhow::Result<()>,
    ) -> Bytes {
        let mut out = self.begin();
        let header_bytes = out.len();
        let encoded = encode(&mut out).and_then(|()| self.downgrade(&mut out, header_bytes));
        if let Err(error) = encoded {
            return self.reject_unencodable(&error);
        }

        // The task may be on another thread when the response is sent.
        let frame = self.finish(out);
        buffers::free_here(&frame);
        frame
    }

    /// Rejects the whole request.
    pub(super) fn reject(&self, error: &ApiError) -> Bytes {
        METRICS.count_rejection(self.api.name, error.code);
        if let Some(envelope) = self.envelope
            && error.code == ErrorCode::NotController
        {
            self.count();
            return reject_envelope(envelope, error.code);
        }

        let mut out = self.begin();
        let header_bytes = out.len();
        let body = self.api.reject(self.body.clone(), self.version, error);
        let encoded = body.and_then(|body| {
            out.put(body);
            self.downgrade(&mut out, header_bytes)
        });
        if let Err(error) = encoded {
            tracing::error!("Cannot reject {}: {error}", self.api.name);
        }
        self.finish(out)
    }

    /// Rewrites the body after the header, if the request has a version that only Kafka 3 has.
    fn downgrade(&self, out: &mut BytesMut, header_bytes: usize) -> anyhow::Result<()> {
        if self.api.serves(self.version) && self.version < self.api.min {
            let body = out.split_off(header_bytes).freeze();
            let body = old_versions::downgrade_response(self.api, self.version, body)?;
            out.put(body);
        }
        Ok(())
    }

    fn begin(&self) -> BytesMut {
        let is_flexible = self.api.has_flexible_response(self.version);
        frame::begin_response(self.correlation_id, is_flexible)
    }

    fn count(&self) {
        // Clients choose the version of ApiVersions freely: all unsupported ones count as -1.
        let version = if self.api.serves(self.version) {
            self.version
        } else {
            -1
        };
        METRICS.count_response(self.api.name, version, self.received.elapsed());
    }

    fn finish(&self, out: BytesMut) -> Bytes {
        self.count();
        let frame = frame::finish_response(out);
        let Some(envelope) = self.envelope else {
            return frame;
        };

        let inner = frame.slice(frame::LENGTH_BYTES..);
        let response = EnvelopeResponse::default().with_response_data(Some(inner));
        envelope_frame(envelope, &response)
    }

    /// Encodes the core's answer as a response frame.
    pub(super) fn answer(&self, mut answer: Answer) -> ResponseFrame {
        if let Some(sender) = &self.sender {
            sender.check(&answer);
        }

        let mut mute_ms = 0;
        match &mut answer {
            Answer::Controller(Err(error)) => return self.reject(error).into(),
            // Only the envelope's own error makes a broker look for the new leader.
            Answer::Raft(response) if self.envelope.is_some() && response.is_of_no_leader() => {
                return self.reject(&ErrorCode::NotController.into()).into();
            }
            Answer::Controller(Ok(reply)) => {
                if let Reply::IncrementalAlterConfigs(reply) = reply {
                    reply.responses.extend_from_slice(&self.loggers);
                }
                // For a forwarded request the broker mutes its own client (KIP-599).
                if self.envelope.is_none() {
                    mute_ms = reply.throttle_time_ms();
                }
            }
            Answer::Raft(_) | Answer::Download(_) => {}
        }

        let version = self.api.codec_version(self.version);
        let frame = self.respond_with(|out| responses::encode(answer, version, out));
        ResponseFrame {
            mute_ms,
            ..ResponseFrame::from(frame)
        }
    }

    /// Encodes a Fetch or FetchSnapshot response whose records or snapshot bytes are `payload`.
    pub(super) fn around_payload(
        &self,
        response: raft::Response,
        payload: Payload,
    ) -> ResponseFrame {
        let mut start = self.begin();
        let version = self.api.codec_version(self.version);
        match responses::encode_around_payload(response, payload.len(), version, &mut start) {
            Ok(end) => {
                self.count();
                ResponseFrame {
                    bytes: frame::finish_start(start, payload.len() + end.len()),
                    payload: Some((payload, end)),
                    ..ResponseFrame::default()
                }
            }
            Err(error) => self.reject_unencodable(&error).into(),
        }
    }

    fn reject_unencodable(&self, error: &anyhow::Error) -> Bytes {
        let api = self.api.name;
        let version = self.version;
        tracing::error!("Cannot encode the response to {api} v{version}: {error}");
        self.reject(&ErrorCode::UnknownServerError.into())
    }
}

/// Encodes the response to an envelope that has an error code and no inner response.
pub(super) fn reject_envelope(correlation_id: i32, code: ErrorCode) -> Bytes {
    let response = EnvelopeResponse::default().with_error_code(code.code());
    envelope_frame(correlation_id, &response)
}

fn envelope_frame(correlation_id: i32, response: &EnvelopeResponse) -> Bytes {
    let mut out = frame::begin_response(correlation_id, true);
    if let Err(error) = response.encode(&mut out, 0) {
        tracing::error!("Cannot encode an envelope: {error}");
    }
    frame::finish_response(out)
}
