//! A connection for one request at a time, outside the consensus core: for registrations and tools.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::{Decodable, Encodable};
use kraftd_common::certificate::Handshake;
use kraftd_common::reason::CallStep;
use kraftd_core::node::PeerAnswer;
use kraftd_core::raft::{CallFault, PeerRequest, Request};
use kraftd_core::types::CallId;
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, timeout_at};

use super::buffers::{reserve, take_frame};
use super::dial::{self, ReadyStream};
use super::errors::{PeerError, garbage, response_timeout, unresponsive_port};
use super::login;
use super::protocol::{self, Protocol};
use super::resolver::{self, Resolver};
use super::shared::{Outgoing, PeerSettings};
use super::steps::StepTimeout;
use crate::wire::check::Shape;
use crate::wire::frame::LENGTH_BYTES;
use crate::wire::raft::client_requests::{self as apis, Api};
use crate::wire::raft::client_responses::{self as responses};
use kraftd_config::HostPort;
use kraftd_security::transport::{Expiry, Stream};

/// An open connection to a controller. After an error other than [`CallFault::Unsupported`] it is
/// unusable. It does not re-authenticate.
pub struct Connection {
    stream: Stream,
    /// When the SASL session must be renewed, if a connector takes over the stream.
    renew_at: Option<Instant>,
    protocol: Protocol,
    buffer: BytesMut,
    timeout: Duration,
    response_bytes_max: usize,
    allows_slow_responses: bool,
}

impl Connection {
    /// Connects, authenticates and negotiates API versions. Each step, and each request, may take
    /// [`PeerSettings::request_timeout`].
    ///
    /// # Errors
    /// The step that failed.
    pub async fn open(settings: &PeerSettings, to: &HostPort) -> Result<Self, PeerError> {
        Self::open_limited(settings, to, protocol::FRAME_BYTES_MAX).await
    }

    /// Like [`Self::open`], but a response larger than `response_bytes_max` is an error.
    pub(in crate::client) async fn open_limited(
        settings: &PeerSettings,
        to: &HostPort,
        response_bytes_max: usize,
    ) -> Result<Self, PeerError> {
        let client_id = crate::client::TOOLS_ID.to_owned();
        let resolver = resolver::system();
        let to = (to.host.as_str(), to.port);
        Self::open_as(client_id, settings, &resolver, to, response_bytes_max).await
    }

    pub(super) async fn open_as(
        client_id: String,
        settings: &PeerSettings,
        resolver: &Resolver,
        to: (&str, u16),
        response_bytes_max: usize,
    ) -> Result<Self, PeerError> {
        let timeout = settings.request_timeout;
        let addresses = resolver.addresses(to, timeout).await;
        let addresses = addresses.map_err(|error| error.at(CallStep::Name))?;

        let outgoing = &settings.outgoing.current();
        let opened = dial::open((to.0, &addresses), outgoing, StepTimeout::of(timeout));
        let ReadyStream { stream, renew_at } = opened.await?;

        let deadline = Instant::now() + timeout;
        let mut connection = Self::over(stream, client_id, timeout, deadline);
        connection.renew_at = renew_at;
        connection.response_bytes_max = response_bytes_max;
        connection.agree_on_versions(deadline).await?;
        Ok(connection)
    }

    /// Wraps an open stream. The connection needs [`Self::agree_on_versions`] before any request.
    pub(super) fn over(
        stream: Stream,
        client_id: String,
        timeout: Duration,
        deadline: Instant,
    ) -> Self {
        Self {
            stream,
            renew_at: None,
            protocol: Protocol::new(client_id, deadline),
            buffer: BytesMut::new(),
            timeout,
            response_bytes_max: protocol::FRAME_BYTES_MAX,
            allows_slow_responses: false,
        }
    }

    /// Lets a response take longer than the timeout, as long as its bytes keep arriving.
    #[must_use]
    pub const fn allowing_slow_responses(mut self) -> Self {
        self.allows_slow_responses = true;
        self
    }

    /// Sets the timeout of each further request.
    #[must_use]
    pub const fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    pub(super) async fn agree_on_versions(&mut self, deadline: Instant) -> Result<(), PeerError> {
        while !self.protocol.is_open() {
            let exchanged = timeout_at(deadline, self.exchange()).await;
            let frame = exchanged.map_err(|_| unresponsive_port())??;
            self.protocol.receive(frame)?;
        }
        Ok(())
    }

    /// Whether the other side is a controller. Brokers serve most requests of tools too, but not
    /// Vote.
    pub fn is_controller(&self) -> bool {
        self.protocol.supports(apis::VOTE)
    }

    pub(in crate::client) fn supports(&self, api: Api) -> bool {
        self.protocol.supports(api)
    }

    pub(in crate::client) fn handshake(&self) -> Handshake {
        let Stream::Connected(stream, _) = &self.stream else {
            return Handshake::WITHOUT_TLS;
        };
        let (_, session) = stream.get_ref();
        session
            .peer_certificates()
            .and_then(Expiry::judge)
            .unwrap_or(Handshake::WITHOUT_TLS)
    }

    /// Whether this idle connection can take another request: its SASL session still lasts, and the
    /// other side has not closed it, as Kafka does after `connections.max.idle.ms`.
    pub fn is_reusable(&self) -> bool {
        let has_session = self.renew_at.is_none_or(|end| Instant::now() < end);

        // No response is pending, so anything to read is the end of the stream, an error or a TLS
        // alert. This asks the kernel, because tokio may not have polled the socket yet.
        let flags = RecvFlags::PEEK | RecvFlags::DONTWAIT;
        let peeked = recv(self.stream.tcp(), &mut [0; 1], flags);
        has_session && matches!(peeked, Err(Errno::WOULDBLOCK))
    }

    /// The received bytes that have not been parsed as a response.
    pub(super) fn unread(&self) -> &[u8] {
        &self.buffer
    }

    /// Asks for the SASL mechanisms that the other side offers; none if it has no SASL.
    pub(in crate::client) async fn mechanisms(
        mut self,
        own: &Outgoing,
    ) -> Result<Vec<String>, PeerError> {
        login::mechanisms(&mut self.stream, own.login.as_deref()).await
    }

    pub(super) fn into_ready(self) -> ReadyStream {
        ReadyStream {
            stream: self.stream,
            renew_at: self.renew_at,
        }
    }

    /// Sends a raft request.
    ///
    /// # Errors
    /// There is no valid response.
    pub async fn request(&mut self, request: Request) -> Result<PeerAnswer, PeerError> {
        let request = PeerRequest::Raft(request);
        let api = apis::api_of(&request);
        let body = |version, out: &mut BytesMut| apis::encode(&request, version, out);
        let (version, body) = self.send(api, body).await?;
        Ok(responses::decode(api, version, body)?)
    }

    /// Sends any request; its response has `shape`.
    pub(in crate::client) async fn call<M: Decodable>(
        &mut self,
        api: Api,
        request: &impl Encodable,
        shape: &Shape,
    ) -> Result<M, PeerError> {
        let (version, body) = self.send_message(api, request).await?;
        Ok(responses::read(shape, version, body)?)
    }

    /// Like [`Self::send`], for a request that the protocol library encodes.
    pub(in crate::client) async fn send_message(
        &mut self,
        api: Api,
        request: &impl Encodable,
    ) -> Result<(i16, Bytes), PeerError> {
        let body = |version, out: &mut BytesMut| apis::put(request, version, out);
        self.send(api, body).await
    }

    /// Returns the version and the unchecked body of the response.
    pub(in crate::client) async fn send(
        &mut self,
        api: Api,
        body: impl FnOnce(i16, &mut BytesMut) -> Result<(), CallFault>,
    ) -> Result<(i16, Bytes), PeerError> {
        self.enqueue(api, body)?;
        loop {
            let received = self.buffer.len();
            match tokio::time::timeout(self.timeout, self.exchange()).await {
                Ok(frame) => return Ok(self.protocol.receive_body(frame?)?),
                Err(_) if self.allows_slow_responses && self.buffer.len() > received => {}
                Err(_) => return Err(response_timeout()),
            }
        }
    }

    /// Sends a request, and returns the unchecked start of the response's body. Of the frame, it
    /// keeps only `kept_bytes`, and discards the rest as it arrives. So a response of any size
    /// needs no memory, and a peer that stalls in the middle of one holds none.
    pub(in crate::client) async fn call_for_start(
        &mut self,
        api: Api,
        request: &impl Encodable,
        kept_bytes: usize,
    ) -> Result<Bytes, PeerError> {
        let deadline = self.enqueue(api, |version, out| apis::put(request, version, out))?;
        let start = with_deadline(deadline, async {
            self.write_pending().await?;
            let length = self.stream.read_u32().await?;

            let mut frame = (&mut self.stream).take(length.into());
            let mut start = vec![0; kept_bytes.min(length as usize)];
            frame.read_exact(&mut start).await?;
            tokio::io::copy(&mut frame, &mut tokio::io::sink()).await?;
            if frame.limit() > 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
            Ok(start)
        });

        let start = start.await?;
        let (_, body) = self.protocol.receive_body(start.into())?;
        Ok(body)
    }

    /// Encodes a request for [`Self::write_pending`]. Returns the deadline of its response.
    fn enqueue(
        &mut self,
        api: Api,
        body: impl FnOnce(i16, &mut BytesMut) -> Result<(), CallFault>,
    ) -> Result<Instant, PeerError> {
        let deadline = Instant::now() + self.timeout;
        let sent = self.protocol.send_body(CallId(0), api, deadline, body);
        sent.map_err(|fault| {
            PeerError::new(fault, format!("the node does not support API {}", api.key))
        })?;
        Ok(deadline)
    }

    async fn write_pending(&mut self) -> io::Result<()> {
        self.stream.write_all_buf(&mut self.protocol.out).await?;
        self.stream.flush().await
    }

    /// Writes the pending request and reads one frame.
    async fn exchange(&mut self) -> Result<Bytes, PeerError> {
        self.write_pending().await?;
        loop {
            if let Some(length) = protocol::frame_length(&self.buffer)? {
                if length > self.response_bytes_max {
                    let text = format!("a response of {length} bytes is too large");
                    return Err(garbage(text));
                }
                if self.buffer.len() >= LENGTH_BYTES + length {
                    return Ok(take_frame(&mut self.buffer, length));
                }
            }

            reserve(&mut self.buffer);
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
    }
}

pub(super) async fn with_deadline<T>(
    deadline: Instant,
    work: impl Future<Output = Result<T, PeerError>>,
) -> Result<T, PeerError> {
    let result = timeout_at(deadline, work).await;
    result.unwrap_or_else(|_| Err(response_timeout()))
}
