//! Listening sockets: binding, and accepting connections within the limits.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kraftd_core::types::report::Stage;
use kraftd_core::types::{Principal, SecurityProtocol};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet, spawn_blocking};
use tokio::time::{Instant, timeout};

use super::client::{ClientInfo, Peer};
use super::closing::{AuthenticationFailure, Closing, NormalEnd, Warnings};
use super::connection::{self, Service};
use super::limits::{Admission, ConnectionLimits, Limits, ListenerLimits, Rate, Slot, Slots};
use super::login::LoginState;
use super::metrics::{METRICS, Stats};
use super::security::ListenerSecurity;
use super::threads;
use kraftd_config::jvm;
use kraftd_security::transport::bind::{Binding, warn_of_hidden_ipv6};
use kraftd_security::transport::{Stream, Tls};

/// The pause after the system refused a connection, mostly for lack of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// A listener logs why it accepts no connections at most once in this period.
const LOG_PERIOD: Duration = Duration::from_secs(60);
/// How long a TLS handshake may take.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(15);
/// The possible first bytes from a client: that of a TLS handshake, and that of a request's length.
const CLIENT_FIRST_BYTES: [u8; 2] = [0x16, 0];

/// A bound socket, so that its port is known.
#[derive(Debug)]
pub(crate) struct BoundListener {
    pub(crate) name: Arc<str>,
    pub(crate) protocol: SecurityProtocol,
    pub(crate) address: SocketAddr,
    socket: TcpListener,
    pub(crate) security: ListenerSecurity,
    pub(crate) limits: Arc<ListenerLimits>,
}

/// What all connections share.
pub(crate) struct Shared<S> {
    pub(crate) service: S,
    pub(crate) connection_limits: ConnectionLimits,
    pub(crate) limits: Arc<Limits>,
    pub(crate) warnings: Warnings,
    pub(crate) stats: Arc<Stats>,
}

/// Binds a listener as the JVM that it replaces would.
pub(crate) async fn bind(
    listener: &kraftd_config::Listener,
    sockets: &kraftd_config::Sockets,
    security: ListenerSecurity,
) -> io::Result<BoundListener> {
    let endpoint = &listener.endpoint;
    let address = endpoint.address();
    let binding = Binding::AsJvm(jvm::options().ip_versions());
    let socket = spawn_blocking(move || binding.bind(&address)).await??;
    let socket = listen(socket, sockets)?;

    if !security.requires_credentials() {
        let name = format!("Listener {}", endpoint.name);
        warn_of_hidden_ipv6(&name, &endpoint.address(), socket.local_addr()?);
    }

    let limits = ListenerLimits {
        prefix: kraftd_core::keys::listener_prefix(&endpoint.name),
        slots: Slots::new(listener.connections_max),
        rate: Rate::new(listener.connection_rate_max),
        file_limits: (listener.connections_max, listener.connection_rate_max),
    };
    Ok(BoundListener {
        name: Arc::from(endpoint.name.as_str()),
        protocol: endpoint.protocol,
        address: socket.local_addr()?,
        socket,
        security,
        limits: Arc::new(limits),
    })
}

fn listen(socket: TcpSocket, sockets: &kraftd_config::Sockets) -> io::Result<TcpListener> {
    // Connections inherit these three options.
    socket.set_keepalive(true)?;
    if let Some(bytes) = sockets.send_buffer_bytes {
        socket.set_send_buffer_size(bytes)?;
    }
    if let Some(bytes) = sockets.receive_buffer_bytes {
        socket.set_recv_buffer_size(bytes)?;
    }

    socket.listen(sockets.backlog)
}

/// Accepts connections until `stop` becomes true, then waits for the open ones; dropping the future
/// closes them.
pub(crate) async fn run<S: Service>(
    bound: BoundListener,
    shared: Arc<Shared<S>>,
    mut stop: watch::Receiver<bool>,
) {
    let mut tasks = JoinSet::new();
    let mut not_before = Instant::now();
    let mut failures = 0_u64;
    let mut full_log_limit = LogLimit::default();
    let mut failure_log_limit = LogLimit::default();

    while !*stop.borrow() {
        tokio::select! {
            accepted = accept(
                &bound, &shared.limits, not_before, &mut full_log_limit,
            ) => match accepted {
                Ok((stream, address, slots)) => {
                    let now = Instant::now();
                    let delay = shared.limits.rate.take(now).max(bound.limits.rate.take(now));
                    not_before = now + delay;
                    start(&bound, &shared, stream, address, slots, &mut tasks, &stop);
                }
                Err(error) => {
                    failures += 1;
                    not_before = Instant::now() + ACCEPT_RETRY;
                    if failure_log_limit.allows(Instant::now()) {
                        tracing::warn!(
                            "Listener {} cannot accept connections: {error} ({failures} failures \
                             since the start){}",
                            bound.name,
                            shared.limits.files.advice(&error)
                        );
                    }
                }
            },
            Some(ended) = tasks.join_next() => log_panic(ended, &shared.stats),
            changed = stop.changed() => if changed.is_err() { break },
        }
    }

    drop(bound);
    while let Some(ended) = tasks.join_next().await {
        log_panic(ended, &shared.stats);
    }
}

/// Waits for the creation rate, for free slots, then for a connection.
async fn accept(
    bound: &BoundListener,
    limits: &Limits,
    not_before: Instant,
    full: &mut LogLimit,
) -> io::Result<(TcpStream, SocketAddr, [Slot; 2])> {
    // Even an expired timer costs a millisecond.
    if not_before > Instant::now() {
        tokio::time::sleep_until(not_before).await;
    }

    let ListenerLimits { prefix, slots, .. } = &*bound.limits;
    let describe_full = || slots.describe_full(&format!("{prefix}max.connections"));
    let own = take_slot(bound, slots, describe_full, full).await;
    let all = take_slot(bound, &limits.slots, || limits.describe_full(), full).await;

    let (stream, address) = bound.socket.accept().await?;
    let address = SocketAddr::new(address.ip().to_canonical(), address.port());
    Ok((stream, address, [all, own]))
}

/// Waits for a free slot. Meanwhile clients wait in the backlog without knowing why, so the log
/// names the limit.
async fn take_slot(
    bound: &BoundListener,
    slots: &Arc<Slots>,
    describe_full: impl FnOnce() -> String,
    full: &mut LogLimit,
) -> Slot {
    if let Some(slot) = slots.try_take() {
        return slot;
    }
    if full.allows(Instant::now()) {
        let name = &bound.name;
        let reason = describe_full();
        tracing::warn!("Listener {name} accepts no more connections: {reason}");
    }
    slots.take().await
}

/// Allows one log line in each [`LOG_PERIOD`].
#[derive(Debug, Default)]
struct LogLimit {
    last: Option<Instant>,
}

impl LogLimit {
    fn allows(&mut self, now: Instant) -> bool {
        let allowed = self.last.is_none_or(|last| now >= last + LOG_PERIOD);
        if allowed {
            self.last = Some(now);
        }
        allowed
    }
}

fn start<S: Service>(
    bound: &BoundListener,
    shared: &Arc<Shared<S>>,
    stream: TcpStream,
    address: SocketAddr,
    slots: [Slot; 2],
    tasks: &mut JoinSet<()>,
    stop: &watch::Receiver<bool>,
) {
    shared.stats.accepted.fetch_add(1, Ordering::Relaxed);
    let name = Arc::clone(&bound.name);
    let mut peer = Peer::new(address, name, bound.protocol, Principal::default());
    let Some(admission) = shared.limits.admit(address.ip(), slots) else {
        shared.stats.rejected.fetch_add(1, Ordering::Relaxed);
        let reason = "too many connections from this address (max.connections.per.ip)";
        peer.refuse(Stage::Connection, reason);
        shared.warnings.warn(address, &bound.name, reason);
        return;
    };

    let sasl = bound.security.sasl.as_ref();
    peer.login = sasl.map(|sasl| Box::new(LoginState::new(Arc::clone(sasl))));
    let open = OpenCount::new(Arc::clone(&shared.stats));
    tasks.spawn(threads::run(serve_connection(
        Arc::clone(shared),
        stream,
        bound.security.tls.clone(),
        peer,
        stop.clone(),
        (admission, open),
    )));
}

async fn serve_connection<S: Service>(
    shared: Arc<Shared<S>>,
    stream: TcpStream,
    tls: Option<Tls>,
    mut peer: Peer,
    stop: watch::Receiver<bool>,
    _guards: (Admission, OpenCount),
) {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!("{}: TCP_NODELAY: {error}", peer.address);
    }

    let mut stage = Stage::Connection;
    let closing = match handshake(stream, tls, &mut peer, stop.clone()).await {
        Ok(stream) => {
            let limits = &shared.connection_limits;
            let service = &shared.service;
            let closing = match stream {
                Stream::Plain(mut socket) => {
                    connection::serve(socket.split(), service, limits, &mut peer, stop).await
                }
                encrypted => {
                    let halves = tokio::io::split(encrypted);
                    connection::serve(halves, service, limits, &mut peer, stop).await
                }
            };
            if peer.is_logging_in() {
                stage = Stage::Login;
            }
            closing
        }
        Err(closing) => closing,
    };

    match closing {
        Closing::InvalidInput(_) | Closing::NoMemory(_) | Closing::NotAuthenticated(_) => {
            let reason = closing.to_string();
            peer.refuse(stage, &reason);
            let reason = match &peer.client {
                client if *client == ClientInfo::default() => reason,
                client => format!("{reason} ({client})"),
            };
            shared.warnings.warn(peer.address, &peer.listener, &reason);
        }
        Closing::Normal(reason) => tracing::debug!(
            "connection from {} on listener {} ({}) ended: {reason}",
            peer.address,
            peer.listener,
            peer.client
        ),
    }
}

/// The TLS handshake, on a listener that has one. A certificate of the client names the principal,
/// except where the client logs in with SASL.
async fn handshake(
    stream: TcpStream,
    tls: Option<Tls>,
    peer: &mut Peer,
    mut stop: watch::Receiver<bool>,
) -> Result<Stream, Closing> {
    let Some(tls) = tls else {
        return Ok(Stream::Plain(stream));
    };

    let accept = async {
        // Monitoring only checks that the port is open, and ends with a close or a reset.
        let mut first = [0];
        if !matches!(stream.peek(&mut first).await, Ok(1)) {
            return Err(Closing::Normal(NormalEnd::PeerClosedBeforeTls));
        }
        let accepted = tls.accept(stream).await;
        // Some health checks send a line of text, which is no failed authentication.
        if accepted.is_err() && CLIENT_FIRST_BYTES.contains(&first[0]) {
            METRICS.count_failed_login();
        }
        accepted.map_err(|error| AuthenticationFailure::Tls(Box::new(error)).into())
    };

    let accepted = tokio::select! {
        accepted = timeout(HANDSHAKE_TIME_MAX, accept) => accepted,
        _ = stop.wait_for(|stop| *stop) => return Err(NormalEnd::ServerStopping.into()),
    };
    let (stream, principal) = accepted.map_err(|_| AuthenticationFailure::TlsTimedOut {
        limit: HANDSHAKE_TIME_MAX,
    })??;

    peer.certificate = tls.client_certificate(&stream);
    if peer.login.is_none() {
        peer.principal = principal;
    }
    Ok(stream)
}

fn log_panic(ended: Result<(), JoinError>, stats: &Stats) {
    if let Err(error) = ended
        && error.is_panic()
    {
        stats.panicked.fetch_add(1, Ordering::Relaxed);
        tracing::error!("Closed a connection whose task panicked, which is a bug: {error}");
    }
}

/// Counts an open connection until it is dropped.
struct OpenCount(Arc<Stats>);

impl OpenCount {
    fn new(stats: Arc<Stats>) -> Self {
        stats.open.fetch_add(1, Ordering::Relaxed);
        Self(stats)
    }
}

impl Drop for OpenCount {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::task::JoinHandle;

    use super::*;
    use crate::server::OpenFiles;
    use crate::server::closing::InvalidInput;
    use crate::server::connection::{Cost, Response};
    use crate::server::limits::budget::Budget;
    use crate::wire::frame::FrameFault;
    use kraftd_config::SecurityProtocol;

    /// Responds with the frame itself; panics when it starts with `p`.
    struct Echo;

    impl Service for Echo {
        type Request = Bytes;

        fn admit(&self, _: &Peer, header: &[u8]) -> Result<(), Closing> {
            match header[0] {
                b'?' => Err(InvalidInput::Frame(FrameFault::Http).into()),
                _ => Ok(()),
            }
        }

        fn check(&self, _: &Peer, frame: Bytes) -> Result<(Cost, Bytes), Closing> {
            let cost = Cost {
                is_bulk: false,
                bytes: frame.len(),
                blocks_next: false,
                work: None,
            };
            Ok((cost, frame))
        }

        async fn start(&self, _: &mut Peer, frame: Bytes) -> Result<Response, Closing> {
            assert!(frame[0] != b'p', "a bug");
            let mut answer = (frame.len() as i32).to_be_bytes().to_vec();
            answer.extend_from_slice(&frame);
            Ok(Response::Ready(answer.into()))
        }
    }

    pub(crate) fn sockets() -> kraftd_config::Sockets {
        kraftd_config::Sockets {
            request_bytes_max: 100 << 20,
            queued_requests_max: 500,
            queued_request_bytes_max: None,
            connections_max: i32::MAX as u32,
            connections_per_ip_max: i32::MAX as u32,
            connections_per_ip_overrides: BTreeMap::new(),
            connection_rate_max: i32::MAX as u32,
            idle_ms_max: Some(600_000),
            failed_authentication_delay_ms: 100,
            backlog: 50,
            send_buffer_bytes: Some(102_400),
            receive_buffer_bytes: Some(102_400),
        }
    }

    pub(crate) fn loopback(host: Option<&str>) -> kraftd_config::Listener {
        kraftd_config::Listener {
            endpoint: kraftd_config::Endpoint {
                name: "CONTROLLER".to_owned(),
                host: host.map(str::to_owned),
                port: 0,
                protocol: SecurityProtocol::Plaintext,
            },
            controller: true,
            connections_max: i32::MAX as u32,
            connection_rate_max: i32::MAX as u32,
        }
    }

    struct Harness {
        address: SocketAddr,
        shared: Arc<Shared<Echo>>,
        stop: watch::Sender<bool>,
        task: JoinHandle<()>,
    }

    async fn harness(limits: Limits) -> Harness {
        let bound = bind(
            &loopback(Some("127.0.0.1")),
            &sockets(),
            ListenerSecurity::default(),
        )
        .await
        .unwrap();
        let address = bound.address;
        let shared = Arc::new(Shared {
            service: Echo,
            connection_limits: ConnectionLimits {
                downloads: Budget::for_downloads(),
                frame_bytes_max: 100 << 20,
                idle_max: None,
                frame_time_max: Duration::from_secs(60),
                budget: Budget::new(None, 100 << 20),
            },
            limits: Arc::new(limits),
            warnings: Warnings::new(Instant::now()),
            stats: Arc::new(Stats::default()),
        });
        let (stop, stopped) = watch::channel(false);
        let task = tokio::spawn(run(bound, Arc::clone(&shared), stopped));
        Harness {
            address,
            shared,
            stop,
            task,
        }
    }

    fn unlimited() -> Limits {
        let max = i32::MAX as u32;
        limits(max, max)
    }

    fn limits(connections_max: u32, per_ip_max: u32) -> Limits {
        let overrides = std::collections::HashMap::new();
        let rate_max = i32::MAX as u32;
        Limits::new(
            connections_max,
            per_ip_max,
            overrides,
            rate_max,
            OpenFiles(None),
        )
    }

    async fn echo(stream: &mut TcpStream) {
        stream.write_all(b"\0\0\0\x08abcdefgh").await.unwrap();
        let mut answer = [0; 12];
        stream.read_exact(&mut answer).await.unwrap();
        assert_eq!(&answer, b"\0\0\0\x08abcdefgh");
    }

    /// Reads until the server closes or resets the connection.
    async fn closed(stream: &mut TcpStream) {
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest).await;
    }

    #[tokio::test]
    async fn ephemeral_port_is_known() {
        for host in [None, Some("127.0.0.1"), Some("localhost"), Some("0.0.0.0")] {
            let bound = bind(&loopback(host), &sockets(), ListenerSecurity::default())
                .await
                .unwrap();
            assert_ne!(bound.address.port(), 0);
            let at = ("127.0.0.1", bound.address.port());
            assert!(TcpStream::connect(at).await.is_ok(), "{host:?}");
        }
    }

    #[tokio::test]
    async fn port_in_use_is_an_error() {
        let first = bind(
            &loopback(Some("127.0.0.1")),
            &sockets(),
            ListenerSecurity::default(),
        )
        .await
        .unwrap();
        let mut second = loopback(Some("127.0.0.1"));
        second.endpoint.port = first.address.port();
        let error = bind(&second, &sockets(), ListenerSecurity::default())
            .await
            .unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }

    #[tokio::test]
    async fn invalid_connections_are_closed_beside_a_valid_one() {
        let at = harness(unlimited()).await;
        let mut good = TcpStream::connect(at.address).await.unwrap();
        echo(&mut good).await;
        let attacks: [&[u8]; 5] = [
            &[0x7f, 0xff, 0xff, 0xff],
            &[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc],
            &[0xff; 12],
            b"\0\0\0\x08????????",
            b"GET / HTTP/1.1\r\n\r\n",
        ];
        let mut bad = Vec::new();
        for index in 0..100 {
            let mut stream = TcpStream::connect(at.address).await.unwrap();
            stream
                .write_all(attacks[index % attacks.len()])
                .await
                .unwrap();
            bad.push(stream);
            echo(&mut good).await;
        }
        for stream in &mut bad {
            closed(stream).await;
        }
        echo(&mut good).await;
        assert_eq!(at.shared.warnings.total(), 100);
        assert_eq!(at.shared.stats.accepted.load(Ordering::Relaxed), 101);
    }

    #[tokio::test]
    async fn panic_closes_only_its_own_connection() {
        let at = harness(unlimited()).await;
        let mut good = TcpStream::connect(at.address).await.unwrap();
        let mut bad = TcpStream::connect(at.address).await.unwrap();
        bad.write_all(b"\0\0\0\x08pppppppp").await.unwrap();
        closed(&mut bad).await;
        echo(&mut good).await;
        while at.shared.stats.panicked.load(Ordering::Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
        assert_eq!(at.shared.stats.open.load(Ordering::Relaxed), 1);
    }

    #[tokio::test]
    async fn connection_above_the_limit_of_its_address_is_closed() {
        let at = harness(limits(100, 1)).await;
        let mut first = TcpStream::connect(at.address).await.unwrap();
        echo(&mut first).await;
        let mut second = TcpStream::connect(at.address).await.unwrap();
        closed(&mut second).await;
        echo(&mut first).await;
        assert_eq!(at.shared.stats.rejected.load(Ordering::Relaxed), 1);
    }

    #[tokio::test]
    async fn connection_above_the_total_limit_waits_for_a_free_slot() {
        let at = harness(limits(1, u32::MAX)).await;
        let mut first = TcpStream::connect(at.address).await.unwrap();
        echo(&mut first).await;
        let mut second = TcpStream::connect(at.address).await.unwrap();
        second.write_all(b"\0\0\0\x08abcdefgh").await.unwrap();
        echo(&mut first).await;
        assert_eq!(at.shared.stats.accepted.load(Ordering::Relaxed), 1);
        drop(first);
        let mut answer = [0; 12];
        second.read_exact(&mut answer).await.unwrap();
        assert_eq!(at.shared.stats.accepted.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn full_listener_logs_once_a_minute() {
        let start = Instant::now();
        let mut limit = LogLimit::default();
        let is_logged = |seconds: &u64| limit.allows(start + Duration::from_secs(*seconds));
        let seconds: Vec<u64> = (0..150).filter(is_logged).collect();
        assert_eq!(seconds, [0, 60, 120]);
    }

    #[tokio::test]
    async fn stop_closes_the_port_and_all_connections() {
        let at = harness(unlimited()).await;
        let mut open = TcpStream::connect(at.address).await.unwrap();
        echo(&mut open).await;
        at.stop.send(true).unwrap();
        at.task.await.unwrap();
        closed(&mut open).await;
        assert!(TcpStream::connect(at.address).await.is_err());
        assert_eq!(at.shared.stats.open.load(Ordering::Relaxed), 0);
    }
}
