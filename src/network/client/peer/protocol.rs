//! Requests and responses of one connection, without IO. ApiVersions comes first; other requests
//! wait for its response.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::RequestHeader;
use kafka_protocol::protocol::StrBytes;
use kraftd_core::node::PeerAnswer;
use kraftd_core::raft::{CallFault, PeerRequest};
use kraftd_core::types::CallId;
use tokio::time::Instant;

use crate::wire::check::Cursor;
use crate::wire::frame::{self, LENGTH_BYTES};
use crate::wire::raft::client_requests::{self as apis, APIS, Api};
use crate::wire::raft::client_responses::{self as responses, Garbage, Versions};

/// The largest response: the default of `socket.request.max.bytes`.
pub(super) const FRAME_BYTES_MAX: usize = 100 * 1024 * 1024;
/// The first version of Vote with a pre-vote (KIP-996).
const PRE_VOTE_SINCE: i16 = 2;
/// The fewest bytes of a response that count as progress, so that a trickle of bytes does not keep
/// a request open for days.
const PROGRESS_BYTES_MIN: usize = 1024;
/// The shortest time between two reports of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);

/// The requests that this process has sent.
pub static PEER_REQUESTS: Traffic = Traffic::new();
/// The responses that this process has received.
pub static PEER_RESPONSES: Traffic = Traffic::new();

/// The counters of the frames in one direction.
pub struct Traffic {
    pub frames: AtomicU64,
    pub bytes: AtomicU64,
}

impl Traffic {
    const fn new() -> Self {
        Self {
            frames: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
        }
    }

    fn count(&self, frame_bytes: usize) {
        self.frames.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(frame_bytes as u64, Ordering::Relaxed);
    }
}

/// A request that waits for its response.
#[derive(Clone, Copy, Debug)]
struct InFlightRequest {
    correlation: i32,
    /// The core's id of the call; `None` for the first ApiVersions, and for a probe.
    call: Option<CallId>,
    api: Api,
    version: i16,
    deadline: Instant,
}

/// The meaning of a received frame.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "nearly all values are responses, and a box would cost each an allocation"
)]
pub(super) enum ReceivedFrame {
    /// The versions of the other side are known, so that requests can be sent.
    Open {
        /// Whether the other side supports pre-votes.
        pre_vote: bool,
    },
    /// The other side rejected the version of ApiVersions, and a request in an older one is queued.
    OtherVersion,
    Response(CallId, PeerAnswer),
    /// The response to [`Protocol::probe`].
    Probed,
}

/// The requests of one connection.
#[derive(Debug)]
pub(super) struct Protocol {
    client_id: StrBytes,
    /// The highest common version of each of [`APIS`], once known.
    versions: Option<[Option<i16>; APIS.len()]>,
    /// The version of the last ApiVersions request.
    handshake_version: i16,
    waiting: VecDeque<InFlightRequest>,
    correlation: i32,
    /// The size of the incomplete response at the last report of progress, and the time of that
    /// report.
    reported: Option<(usize, Instant)>,
    /// Bytes to be written.
    pub(super) out: BytesMut,
}

impl Protocol {
    /// Creates the state of a new connection, with an ApiVersions request ready to be written.
    pub(super) fn new(client_id: String, deadline: Instant) -> Self {
        let mut protocol = Self {
            client_id: client_id.into(),
            versions: None,
            handshake_version: apis::API_VERSIONS_MAX,
            waiting: VecDeque::new(),
            correlation: 0,
            reported: None,
            out: BytesMut::new(),
        };
        protocol.write_api_versions(apis::API_VERSIONS_MAX, deadline);
        protocol
    }

    fn write_api_versions(&mut self, version: i16, deadline: Instant) {
        self.handshake_version = version;
        let body = |version, out: &mut BytesMut| apis::encode(&PeerRequest::Versions, version, out);
        let written = self.write(None, apis::API_VERSIONS, version, deadline, body);
        debug_assert!(written.is_ok(), "every version can be encoded");
    }

    /// Tests an open connection. ApiVersions needs no permission, and changes nothing on the other
    /// side.
    pub(super) fn probe(&mut self, deadline: Instant) {
        self.write_api_versions(self.handshake_version, deadline);
    }

    /// Whether anything but a probe waits for a response.
    pub(super) fn is_busy(&self) -> bool {
        !self.is_open() || self.waiting.iter().any(|waiting| waiting.call.is_some())
    }

    /// Whether requests can be sent.
    pub(super) const fn is_open(&self) -> bool {
        self.versions.is_some()
    }

    /// Whether the other side serves an API.
    pub(super) fn supports(&self, api: Api) -> bool {
        self.version_of(api).is_ok()
    }

    /// The number of requests that wait for a response.
    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// The earliest deadline of a response.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.waiting.iter().map(|waiting| waiting.deadline).min()
    }

    /// `received` bytes of an incomplete response have arrived. If that is progress, all requests
    /// get `timeout` anew and are returned: later responses wait for this one.
    pub(super) fn progress(
        &mut self,
        received: usize,
        now: Instant,
        timeout: Duration,
    ) -> Vec<CallId> {
        let before = self.reported.map_or(0, |(bytes, _)| bytes);
        let is_early = self
            .reported
            .is_some_and(|(_, at)| now < at + PROGRESS_INTERVAL);
        if received < before + PROGRESS_BYTES_MIN || is_early {
            return Vec::new();
        }

        self.reported = Some((received, now));
        let calls = self.waiting.iter_mut().filter_map(|waiting| {
            waiting.deadline = now + timeout;
            waiting.call
        });
        calls.collect()
    }

    /// Removes the requests that will get no response.
    pub(super) fn take_calls(&mut self) -> Vec<CallId> {
        let waiting = std::mem::take(&mut self.waiting);
        waiting.iter().filter_map(|waiting| waiting.call).collect()
    }

    /// Writes a request in the highest common version.
    ///
    /// The two sides have no common version, or it cannot express the request.
    pub(super) fn send(
        &mut self,
        call: CallId,
        request: &PeerRequest,
        deadline: Instant,
    ) -> Result<(), CallFault> {
        let body = |version, out: &mut BytesMut| apis::encode(request, version, out);
        self.send_body(call, apis::api_of(request), deadline, body)
    }

    /// Like [`Self::send`], for a request that `body` encodes.
    pub(super) fn send_body(
        &mut self,
        call: CallId,
        api: Api,
        deadline: Instant,
        body: impl FnOnce(i16, &mut BytesMut) -> Result<(), CallFault>,
    ) -> Result<(), CallFault> {
        let version = self.version_of(api)?;
        self.write(Some(call), api, version, deadline, body)
    }

    fn version_of(&self, api: Api) -> Result<i16, CallFault> {
        let at = APIS.iter().position(|known| *known == api);
        let version = at.and_then(|at| self.versions.as_ref()?[at]);
        version.ok_or(CallFault::Unsupported)
    }

    fn write(
        &mut self,
        call: Option<CallId>,
        api: Api,
        version: i16,
        deadline: Instant,
        body: impl FnOnce(i16, &mut BytesMut) -> Result<(), CallFault>,
    ) -> Result<(), CallFault> {
        let correlation = self.correlation;
        let header_version = if version >= api.flexible_since { 2 } else { 1 };
        let id = Some(self.client_id.clone());
        let frame = request_frame((api.key, version), header_version, correlation, id, body)?;

        self.correlation = self.correlation.wrapping_add(1);
        PEER_REQUESTS.count(frame.len());
        self.out.extend_from_slice(&frame);
        self.waiting.push_back(InFlightRequest {
            correlation,
            call,
            api,
            version,
            deadline,
        });
        Ok(())
    }

    /// Removes the header of a response and finds its request.
    fn read_header(&self, frame: &mut Bytes) -> Result<InFlightRequest, Garbage> {
        PEER_RESPONSES.count(LENGTH_BYTES + frame.len());
        if frame.len() < 4 {
            return Err(Garbage("response without a header".to_owned()));
        }

        let correlation = frame.get_i32();
        let mut waiting = self.waiting.iter();
        let Some(waiting) = waiting
            .find(|sent| sent.correlation == correlation)
            .copied()
        else {
            return Err(Garbage(format!(
                "response without a request (correlation id {correlation})"
            )));
        };

        // The response to ApiVersions always has the oldest header.
        let is_oldest = waiting.api.key == apis::API_VERSIONS.key;
        if waiting.version >= waiting.api.flexible_since && !is_oldest {
            let mut cursor = Cursor::new(frame);
            let skipped = cursor.skip_tagged_fields();
            skipped.map_err(|fault| Garbage(format!("header of a response: {fault}")))?;
            let used = cursor.position();
            frame.advance(used);
        }
        Ok(waiting)
    }

    /// Like [`Self::receive`], but returns the version and the unchecked body.
    pub(super) fn receive_body(&mut self, mut frame: Bytes) -> Result<(i16, Bytes), Garbage> {
        let waiting = self.read_header(&mut frame)?;
        self.remove_in_flight(waiting.correlation);
        Ok((waiting.version, frame))
    }

    /// Reads a response, without its length. After an error the connection is unusable.
    pub(super) fn receive(&mut self, mut frame: Bytes) -> Result<ReceivedFrame, Garbage> {
        self.reported = None;
        let waiting = self.read_header(&mut frame)?;
        let received = match waiting.call {
            None if self.is_open() => ReceivedFrame::Probed,
            None => self.receive_versions(waiting, &frame)?,
            Some(call) => {
                let response = responses::decode(waiting.api, waiting.version, frame);
                let response = response.map_err(|Garbage(reason)| {
                    let key = waiting.api.key;
                    let version = waiting.version;
                    Garbage(format!("response to API {key} v{version}: {reason}"))
                })?;
                ReceivedFrame::Response(call, response)
            }
        };

        self.remove_in_flight(waiting.correlation);
        Ok(received)
    }

    fn remove_in_flight(&mut self, correlation: i32) {
        self.waiting.retain(|sent| sent.correlation != correlation);
    }

    fn receive_versions(
        &mut self,
        waiting: InFlightRequest,
        body: &[u8],
    ) -> Result<ReceivedFrame, Garbage> {
        match responses::api_versions(waiting.version, body)? {
            Versions::Lower(max) if (0..waiting.version).contains(&max) => {
                self.write_api_versions(max, waiting.deadline);
                Ok(ReceivedFrame::OtherVersion)
            }
            Versions::Lower(_) => Err(Garbage("no common version of ApiVersions".to_owned())),
            Versions::Known { ranges, .. } => {
                let common = |api: Api| {
                    let theirs = ranges.iter().find(|(key, ..)| *key == api.key);
                    let (_, min, max) = *theirs?;
                    let version = max.min(api.max);
                    (version >= min.max(api.min)).then_some(version)
                };
                self.versions = Some(APIS.map(common));
                let vote = self.version_of(apis::VOTE);
                Ok(ReceivedFrame::Open {
                    pre_vote: vote.is_ok_and(|version| version >= PRE_VOTE_SINCE),
                })
            }
        }
    }
}

/// Encodes a request: its length, its header, and what `body` appends.
pub(in crate::client) fn request_frame(
    (key, version): (i16, i16),
    header_version: i16,
    correlation: i32,
    client_id: Option<StrBytes>,
    body: impl FnOnce(i16, &mut BytesMut) -> Result<(), CallFault>,
) -> Result<BytesMut, CallFault> {
    let header = RequestHeader::default()
        .with_request_api_key(key)
        .with_request_api_version(version)
        .with_correlation_id(correlation)
        .with_client_id(client_id);

    let mut frame = BytesMut::new();
    frame.put_i32(0);
    apis::put(&header, header_version, &mut frame)?;
    body(version, &mut frame)?;

    let length = i32::try_from(frame.len() - LENGTH_BYTES).map_err(|_| CallFault::Unsupported)?;
    frame[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(frame)
}

/// The length of the response at the start of `bytes`; `None` while it is incomplete.
pub(super) fn frame_length(bytes: &[u8]) -> Result<Option<usize>, Garbage> {
    let length = frame::frame_length(bytes, FRAME_BYTES_MAX);
    length.map_err(|_| Garbage("invalid length of a response".to_owned()))
}
