//! One connection: requests in, responses out in the same order.
//!
//! Two loops run side by side: one reads and starts requests, the other sends their responses. The
//! first may be ahead of the second, within limits: at most [`IN_FLIGHT_MAX`] requests wait for
//! their responses, a large response blocks the next request, and memory comes from the [`Budget`].

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Mutex;
use std::task::Poll;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, oneshot, watch};
use tokio::time::{Instant, Sleep, sleep_until, timeout};

use super::client::Peer;
use super::closing::{AuthenticationFailure, Closing, InvalidInput, MemoryShortage, NormalEnd};
use super::limits::ConnectionLimits;
use super::limits::budget::{
    Budget, FREE_BYTES, HeavyWork, Reservation, Stall, Stalled, WaitError, wait_for,
};
use super::sending::{self, ResponseFrame, Writer};
use super::threads::{Threads, move_to};
use crate::lock;
use crate::wire::frame::{self, LENGTH_BYTES};

/// The most requests of one connection that may wait for their responses.
pub(crate) const IN_FLIGHT_MAX: u32 = 16;
/// How much memory a large request reserves at a time.
const GROW_BYTES: usize = 256 * 1024;
/// The size of the read buffer of an idle connection.
const READ_BYTES_MIN: usize = 1024;
/// After a frame longer than this, the connection gets a new read buffer, so that it does not keep
/// a large one.
const BUFFER_KEPT_BYTES: usize = 64 * 1024;
/// How long a client may take for its first login.
const LOGIN_TIME_MAX: Duration = Duration::from_secs(30);
/// If commits are slow, further bulk requests start after this time, to share the next commit.
const BULK_TURN_MAX: Duration = Duration::from_millis(250);
/// The idle timeout if `connections.max.idle.ms` sets none.
const FOREVER: Duration = Duration::from_secs(365 * 24 * 3600);

pub(crate) type PendingResponse =
    Pin<Box<dyn Future<Output = Result<ResponseFrame, Closing>> + Send>>;

/// The response to a request that was started.
pub(crate) enum Response {
    Ready(Bytes),
    Pending(PendingResponse),
}

/// What a request costs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cost {
    /// Memory for the frame and the decoded request.
    pub(crate) bytes: usize,
    /// The next request is not read before the response is sent.
    pub(crate) blocks_next: bool,
    pub(crate) work: Option<HeavyWork>,
    /// Whether the request also needs a turn of [`HeavyWork::Bulk`].
    pub(crate) is_bulk: bool,
}

/// Executes requests.
pub(crate) trait Service: Send + Sync + 'static {
    /// A request that passed [`Self::check`].
    type Request: Send;
    /// Checks API key and version, the first eight bytes of a header, before the rest is read.
    fn admit(&self, peer: &Peer, header: &[u8]) -> Result<(), Closing>;
    /// Checks a whole frame, without its length.
    fn check(&self, peer: &Peer, frame: Bytes) -> Result<(Cost, Self::Request), Closing>;
    /// Starts a request, if necessary after waiting for the core.
    fn start(
        &self,
        peer: &mut Peer,
        request: Self::Request,
    ) -> impl Future<Output = Result<Response, Closing>> + Send;
}

/// The state that the request loop and the response loop of a connection share.
struct Pipeline {
    /// One permit for each request that waits for its response.
    slots: Semaphore,
    /// When the last response was sent, plus the time for which the client is throttled.
    resume_at: Mutex<Instant>,
}

/// A request whose response is to be sent.
struct StartedRequest<'a> {
    response: PendingResponse,
    memory: Reservation,
    _slot: Option<SemaphorePermit<'a>>,
    _bulk_turn: Option<oneshot::Sender<()>>,
}

/// Holds a bulk turn until the returned sender is dropped, but at most for [`BULK_TURN_MAX`].
fn limit_bulk_turn(turn: OwnedSemaphorePermit) -> oneshot::Sender<()> {
    let (holder, dropped) = oneshot::channel();
    tokio::spawn(async move {
        let _ = timeout(BULK_TURN_MAX, dropped).await;
        drop(turn);
    });
    holder
}

/// Serves a connection until it ends. The client still gets the responses to its earlier requests,
/// also when `stop` becomes true; the caller limits how long that may take.
pub(crate) async fn serve<S: Service>(
    (reader, mut writer): (impl AsyncRead + Unpin, impl Writer),
    service: &S,
    limits: &ConnectionLimits,
    peer: &mut Peer,
    stop: watch::Receiver<bool>,
) -> Closing {
    let pipeline = Pipeline {
        slots: Semaphore::new(IN_FLIGHT_MAX as usize),
        resume_at: Mutex::new(Instant::now()),
    };
    let (sender, responses) = unbounded_channel();
    let requests = RequestLoop {
        reader,
        buffer: BytesMut::new(),
        service,
        limits,
        peer,
        pipeline: &pipeline,
        responses: sender,
        blocks_next: false,
        login_deadline: Instant::now() + LOGIN_TIME_MAX,
        idle_timer: Box::pin(sleep_until(Instant::now())),
    };

    let write = send_responses(&mut writer, responses, limits, &pipeline);
    // The request loop must be polled first, because `next_started` registers no waker.
    let closing = match tokio::try_join!(biased; requests.run(stop), write) {
        Ok((closing, ())) | Err(closing) => closing,
    };

    // The client may have disconnected.
    let _ = timeout(limits.frame_time_max, writer.shutdown()).await;
    closing
}

/// The loop that reads and starts requests.
struct RequestLoop<'a, S: Service, R> {
    reader: R,
    buffer: BytesMut,
    service: &'a S,
    limits: &'a ConnectionLimits,
    peer: &'a mut Peer,
    pipeline: &'a Pipeline,
    responses: UnboundedSender<StartedRequest<'a>>,
    /// The last request has to be answered before the next one is read.
    blocks_next: bool,
    login_deadline: Instant,
    /// One timer for all requests: postponing it needs no lock, unlike a new timer.
    idle_timer: Pin<Box<Sleep>>,
}

/// A request that is being received.
struct IncomingRequest<'a> {
    budget: &'a Budget,
    memory: Reservation,
    /// Set while an incomplete or queued request holds memory.
    stall: Option<Stall>,
    deadline: Instant,
}

impl IncomingRequest<'_> {
    async fn grow(&mut self, bytes: usize) -> Result<(), WaitError> {
        let grown = self.budget.grow(&mut self.memory, bytes);
        wait_for(grown, self.deadline, self.stall.as_ref()).await?;
        if self.stall.is_none() && self.memory.bytes() > FREE_BYTES {
            self.stall = Some(self.budget.stall(Stalled::Request));
        }
        Ok(())
    }
}

impl<'a, S: Service, R: AsyncRead + Unpin> RequestLoop<'a, S, R> {
    /// Returns why no more requests are read. The other loop ends after its last response.
    async fn run(mut self, mut stop: watch::Receiver<bool>) -> Result<Closing, Closing> {
        let mut stopped = pin!(async { drop(stop.wait_for(|stop| *stop).await) });
        loop {
            let next = tokio::select! {
                biased;
                () = &mut stopped => Err(NormalEnd::ServerStopping.into()),
                next = self.read_request() => next,
            };
            let ended = match next {
                Ok((request, cost, memory)) => self.start(request, cost, memory).await.err(),
                Err(closing) => Some(closing),
            };
            if let Some(closing) = ended {
                return Ok(closing);
            }
        }
    }

    /// Reads the next request, once the requests before it allow that.
    async fn read_request(&mut self) -> Result<(S::Request, Cost, Reservation), Closing> {
        // After a request that blocks the next one, all earlier responses must have been sent.
        let slots = if self.blocks_next { IN_FLIGHT_MAX } else { 1 };
        let mut turn = pin!(self.pipeline.slots.acquire_many(slots));

        // A fetch can wait for 500 ms, but a broker that closes its connection must be noticed at
        // once, for the crash detection.
        let watches_for_close = self.peer.link.is_some() && self.buffer.is_empty();
        if watches_for_close {
            self.buffer.reserve(READ_BYTES_MIN);
        }
        tokio::select! {
            biased;
            permits = &mut turn => drop(permits),
            read = self.reader.read_buf(&mut self.buffer), if watches_for_close => {
                self.check_read(read)?;
                drop(turn.await);
            }
        }
        self.blocks_next = false;

        if self.buffer.is_empty() {
            self.wait_for_first_bytes().await?;
        }

        // A throttled client waits before its next request gets memory.
        let limits = self.limits;
        let resume_at = *lock(&self.pipeline.resume_at);
        if resume_at > Instant::now() {
            let idle_max = limits.idle_max.unwrap_or(FOREVER);
            if timeout(idle_max, sleep_until(resume_at)).await.is_err() {
                return Err(NormalEnd::ThrottledTooLong.into());
            }
        }

        // A slow request must not extend the time that a client has for its authentication.
        let mut deadline = Instant::now() + limits.frame_time_max;
        if self.peer.must_log_in() {
            if self.login_deadline <= Instant::now() {
                return Err(self.idle_reason());
            }
            deadline = deadline.min(self.login_deadline);
        }

        let mut incoming = IncomingRequest {
            budget: &limits.budget,
            memory: Reservation::default(),
            stall: None,
            deadline,
        };
        let frame = self.read_frame(&mut incoming).await?;
        if frame.len() > FREE_BYTES {
            move_to(Threads::Bulk).await;
        }
        let (cost, request) = self.service.check(self.peer, frame)?;

        let bytes = cost.bytes;
        let reserved = incoming.grow(bytes).await;
        reserved.map_err(|_| MemoryShortage::NoneForRequest { bytes })?;
        Ok((request, cost, incoming.memory))
    }

    /// Waits for the first bytes of a request.
    async fn wait_for_first_bytes(&mut self) -> Result<(), Closing> {
        loop {
            let deadline = self.idle_deadline();
            if deadline <= Instant::now() {
                return Err(self.idle_reason());
            }
            self.buffer.reserve(READ_BYTES_MIN);
            self.idle_timer.as_mut().reset(deadline);
            tokio::select! {
                biased;
                read = self.reader.read_buf(&mut self.buffer) => return self.check_read(read),
                () = &mut self.idle_timer => {}
            }
        }
    }

    /// Checks the result of a read between two requests. The end of the stream or an error closes
    /// the connection.
    fn check_read(&mut self, read: std::io::Result<usize>) -> Result<(), Closing> {
        if matches!(read, Ok(1..)) {
            return Ok(());
        }
        if let Some(link) = self.peer.link.take() {
            link.end(read.as_ref().err());
        }
        match read {
            Ok(_) => Err(NormalEnd::PeerClosed.into()),
            Err(error) => Err(NormalEnd::Socket(error).into()),
        }
    }

    /// The time at which the connection is closed if no request arrives.
    fn idle_deadline(&self) -> Instant {
        let idle_max = self.limits.idle_max.unwrap_or(FOREVER);
        if self.pipeline.slots.available_permits() < IN_FLIGHT_MAX as usize {
            // A request waits for its response, so the connection is not idle, and cannot expire
            // before this time. A shorter timer would fire between any two heartbeats.
            let earliest = if self.peer.must_log_in() {
                Duration::ZERO
            } else {
                idle_max
            };
            return Instant::now() + earliest.max(Duration::from_secs(1));
        }
        if self.peer.must_log_in() {
            return self.login_deadline;
        }
        *lock(&self.pipeline.resume_at) + idle_max
    }

    fn idle_reason(&self) -> Closing {
        if self.peer.must_log_in() {
            let limit = LOGIN_TIME_MAX;
            AuthenticationFailure::SaslTimedOut { limit }.into()
        } else {
            NormalEnd::Idle.into()
        }
    }

    /// Reads the rest of a frame and returns it without its length.
    async fn read_frame(&mut self, incoming: &mut IncomingRequest<'_>) -> Result<Bytes, Closing> {
        loop {
            if let Some(frame) = self.take_frame()? {
                return Ok(frame);
            }

            let received = self.buffer.len();
            let closing_for = |error: WaitError| -> Closing {
                match error {
                    WaitError::Evicted => MemoryShortage::IncompleteRequest { received }.into(),
                    WaitError::TimedOut => InvalidInput::RequestTimedOut { received }.into(),
                }
            };

            if received >= incoming.memory.bytes() {
                incoming
                    .grow(received + GROW_BYTES)
                    .await
                    .map_err(closing_for)?;
            }
            let free = incoming.memory.bytes() - received;
            self.buffer.reserve(free.min(received.max(READ_BYTES_MIN)));

            let read = self.reader.read_buf(&mut self.buffer);
            let stall = incoming.stall.as_ref();
            let read = wait_for(read, incoming.deadline, stall).await;
            match read.map_err(closing_for)? {
                Ok(0) => return Err(InvalidInput::RequestCutOff { received }.into()),
                Ok(_) => {}
                Err(error) => return Err(NormalEnd::Socket(error).into()),
            }
        }
    }

    /// Takes the frame at the start of the buffer, if it is complete.
    fn take_frame(&mut self) -> Result<Option<Bytes>, Closing> {
        let bytes_max = self.peer.frame_bytes_max(self.limits.frame_bytes_max);
        let is_token = self.peer.awaits_raw_token();
        let length = if is_token {
            frame::frame_length(&self.buffer, bytes_max)
        } else {
            frame::request_length(&self.buffer, bytes_max)
        };

        let config = if bytes_max == self.limits.frame_bytes_max {
            "socket.request.max.bytes"
        } else {
            "sasl.server.max.receive.size"
        };
        let length = length.map_err(|fault| match fault {
            frame::FrameFault::TooLarge { .. } => InvalidInput::FrameTooLarge { fault, config },
            _ => InvalidInput::Frame(fault),
        });
        let Some(length) = length? else {
            return Ok(None);
        };

        // The header is checked as soon as it has arrived. A raw SASL token has none.
        let header = LENGTH_BYTES..LENGTH_BYTES + frame::HEADER_BYTES_MIN;
        if !is_token && let Some(header) = self.buffer.get(header) {
            self.service.admit(self.peer, header)?;
        }
        if self.buffer.len() < LENGTH_BYTES + length {
            return Ok(None);
        }

        if self.buffer.len() == LENGTH_BYTES + length && self.buffer.capacity() <= READ_BYTES_MIN {
            // A copy of a small request costs less than a new buffer.
            let frame = Bytes::copy_from_slice(&self.buffer[LENGTH_BYTES..]);
            self.buffer.clear();
            return Ok(Some(frame));
        }

        let mut frame = self.buffer.split_to(LENGTH_BYTES + length);
        if length > BUFFER_KEPT_BYTES || self.buffer.is_empty() {
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Ok(Some(frame.split_off(LENGTH_BYTES).freeze()))
    }

    async fn wait_for_turn(
        &mut self,
        work: HeavyWork,
        memory: &Reservation,
    ) -> Result<OwnedSemaphorePermit, Closing> {
        let budget = &self.limits.budget;
        // An earlier request may need this request's memory for its response. So this request can
        // be evicted while it waits for its turn.
        let holds_memory = memory.bytes() > FREE_BYTES;
        let stall = holds_memory.then(|| budget.stall(Stalled::Request));

        let deadline = Instant::now() + FOREVER;
        let turn = wait_for(budget.exclusive(work), deadline, stall.as_ref()).await;
        let turn = turn.map_err(|_| MemoryShortage::QueuedRequest)?;

        if self.is_closed().await {
            return Err(NormalEnd::PeerClosed.into());
        }
        Ok(turn)
    }

    async fn start(
        &mut self,
        request: S::Request,
        cost: Cost,
        mut memory: Reservation,
    ) -> Result<(), Closing> {
        let pipeline = self.pipeline;
        let limits = self.limits;
        let slot = pipeline.slots.acquire().await.ok();
        let budget = &limits.budget;

        let mut bulk_turn = None;
        if cost.is_bulk {
            let turn = self.wait_for_turn(HeavyWork::Bulk, &memory).await?;
            bulk_turn = Some(limit_bulk_turn(turn));
        }
        let mut working = None;
        if let Some(work) = cost.work {
            move_to(Threads::Bulk).await;
            working = Some(self.wait_for_turn(work, &memory).await?);
        }

        let response = match self.service.start(self.peer, request).await? {
            Response::Pending(response) => response,
            Response::Ready(bytes) => {
                // The response gets its memory before the next heavy work starts, so that at most
                // one response is outside the budget.
                budget.grow(&mut memory, bytes.len()).await;
                Box::pin(std::future::ready(Ok(bytes.into())))
            }
        };
        drop(working);

        // The connection stays where its response is sent, because its next request is alike.
        let is_bulk = cost.work.is_some() || self.peer.fetches_as_observer;
        move_to(if is_bulk {
            Threads::Bulk
        } else {
            Threads::Quorum
        })
        .await;

        self.blocks_next = cost.blocks_next;
        // Without a receiver the connection has ended.
        let _ = self.responses.send(StartedRequest {
            response,
            memory,
            _slot: slot,
            _bulk_turn: bulk_turn,
        });
        Ok(())
    }

    /// Whether the client closed the connection while its request waited.
    async fn is_closed(&mut self) -> bool {
        if self.buffer.len() >= READ_BYTES_MIN {
            return false;
        }
        self.buffer.reserve(READ_BYTES_MIN);
        tokio::select! {
            biased;
            read = self.reader.read_buf(&mut self.buffer) => matches!(read, Ok(0) | Err(_)),
            () = std::future::ready(()) => false,
        }
    }
}

/// Receives the next started request without registering a waker. That works because the same task
/// polls the request loop just before. A task that wakes itself would make the runtime wake another
/// thread, for every request.
async fn next_started<'a>(
    started: &mut UnboundedReceiver<StartedRequest<'a>>,
) -> Option<StartedRequest<'a>> {
    poll_fn(|_| match started.try_recv() {
        Err(TryRecvError::Empty) => Poll::Pending,
        received => Poll::Ready(received.ok()),
    })
    .await
}

/// Sends the responses in order.
async fn send_responses(
    writer: &mut impl Writer,
    mut started: UnboundedReceiver<StartedRequest<'_>>,
    limits: &ConnectionLimits,
    pipeline: &Pipeline,
) -> Result<(), Closing> {
    while let Some(mut request) = next_started(&mut started).await {
        let mut response = request.response.as_mut().await?;
        sending::send(writer, &mut response, &request.memory, limits).await?;
        drop((response.memory, response.voter_share));

        if let Some(failure) = response.then_close {
            return Err(Closing::NotAuthenticated(*failure));
        }

        let resume_at = Instant::now() + Duration::from_millis(response.mute_ms.into());
        let mut known = lock(&pipeline.resume_at);
        *known = resume_at.max(*known);
    }
    Ok(())
}
