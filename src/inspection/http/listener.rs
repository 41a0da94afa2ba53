//! The socket and its connections, within limits.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use kraftd_config::jvm;
use kraftd_network::server::OpenFiles;
use kraftd_security::transport::Stream;
use kraftd_security::transport::bind::{Binding, warn_of_hidden_ipv6};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::access::Client;
use super::response::STREAM_TIME_MAX;
use super::routes::Service;
use super::settings::{Level, Settings};

/// The maximum size of a request line with its headers.
const HEAD_BYTES_MAX: usize = 32 * 1024;
/// That size on loopback, where all local web servers share their cookies. A browser keeps up to
/// 180 cookies of 4 KiB for a host.
const LOOPBACK_HEAD_BYTES_MAX: usize = 768 * 1024;
/// The time limit for a TLS handshake, and for the next request.
const HEAD_TIME_MAX: Duration = Duration::from_secs(20);
/// After this time a connection accepts no more requests.
const CONNECTION_TIME_MAX: Duration = Duration::from_secs(300);
/// How many connections may wait to be accepted.
const BACKLOG: u32 = 128;
/// The backoff after the system refused a connection.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// Opens the socket. Must be called inside a tokio runtime.
pub(super) fn bind(settings: &Settings) -> io::Result<TcpListener> {
    let address = &settings.address.host_port;
    let binding = if settings.is_of_exporter {
        Binding::AsJvm(jvm::options().ip_versions())
    } else {
        Binding::AsWritten
    };
    let socket = binding.bind(address)?.listen(BACKLOG)?;

    if settings.anonymous > Level::Health {
        warn_of_hidden_ipv6("The port for metrics", address, socket.local_addr()?);
    }
    Ok(socket)
}

/// Accepts connections until the future is dropped. At the limit, another connection closes an old
/// one, so that idle clients cannot block a liveness probe.
pub(super) async fn run(socket: TcpListener, service: Arc<Service>) {
    let max = OpenFiles::current().http_max() as usize;
    let mut open: Vec<(Arc<Client>, JoinHandle<()>)> = Vec::new();
    loop {
        let Ok((tcp, address)) = socket.accept().await else {
            sleep(ACCEPT_RETRY).await;
            continue;
        };

        open.retain(|(_, task)| !task.is_finished());
        if open.len() >= max {
            // The newest clients have had no time for a request.
            let mut older = open.iter().take(max * 3 / 4);
            let idle = older.position(|(client, _)| !client.is_admitted.load(Relaxed));
            let (_, task) = open.remove(idle.unwrap_or(0));
            task.abort();
            // Its descriptor is free only when the task has ended.
            let _ = task.await;
        }

        let service = Arc::clone(&service);
        let client = Arc::new(Client::new(address));
        let known = Arc::clone(&client);
        let task = tokio::spawn(async move {
            if let Err(reason) = serve(tcp, &client, &service).await {
                tracing::debug!("HTTP connection from {address} ended: {reason}");
            }
        });
        open.push((known, task));
    }
}

async fn serve(tcp: TcpStream, client: &Client, service: &Service) -> anyhow::Result<()> {
    tcp.set_nodelay(true)?;
    let stream = match service.access.settings.tls() {
        Some(tls) => {
            let accepted = timeout(HEAD_TIME_MAX, tls.accept(tcp)).await?;
            let (stream, principal) = accepted.map_err(anyhow::Error::msg)?;
            client.certify(principal);
            stream
        }
        None => Stream::Plain(tcp),
    };

    let respond = service_fn(|request: hyper::Request<_>| async move {
        Ok::<_, Infallible>(service.respond(&request.into_parts().0, client).await)
    });
    let head_bytes_max = if service.access.settings.address.is_loopback {
        LOOPBACK_HEAD_BYTES_MAX
    } else {
        HEAD_BYTES_MAX
    };
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIME_MAX)
        .max_header_size(head_bytes_max)
        .max_buf_size(head_bytes_max)
        .serve_connection(TokioIo::new(stream), respond);

    let mut connection = pin!(connection);
    if let Ok(ended) = timeout(CONNECTION_TIME_MAX, connection.as_mut()).await {
        return Ok(ended?);
    }
    connection.as_mut().graceful_shutdown();
    Ok(timeout(STREAM_TIME_MAX, connection).await??)
}
