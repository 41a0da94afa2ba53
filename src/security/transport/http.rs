//! An HTTP client that treats proxies, redirects and responses like Java's `HttpURLConnection`.

use std::error::Error as _;
use std::io;
use std::pin::pin;
use std::time::Duration;

use anyhow::anyhow;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::{self, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use kraftd_core::types::Host;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

pub use super::http_error::{HttpError, TransportError};
use super::location;
use crate::auth::oauth::{HttpUrl, Proxies, Proxy, Trust};
use crate::transport::{Stream, Tls, TlsConfigError};
use kraftd_config::Scope;

/// The maximum size of a response or file; Kafka's limit for key sets.
pub(super) const BYTES_MAX: usize = 512 * 1024;
const REDIRECTS_MAX: usize = 20;
/// The most headers in a response. Java has no limit, and gateways in front of providers add many
/// cookies.
const HEADERS_MAX: usize = 1000;
const USER_AGENT_VALUE: &str = concat!("kraftd/", env!("CARGO_PKG_VERSION"));

/// TLS and timeouts of requests.
pub struct Client {
    /// The TLS config for `https` URLs.
    pub tls: Option<Tls>,
    pub connect_timeout: Duration,
    /// The time limit for a complete response.
    pub read_timeout: Duration,
}

/// A request. The default is a GET without proxy and redirects.
#[derive(Clone)]
pub struct Call {
    /// A form to POST; `None` is a GET.
    pub(crate) form: Option<Bytes>,
    pub(crate) authorization: Option<HeaderValue>,
    pub(crate) proxies: Proxies,
    pub(crate) follows_redirects: bool,
    /// The maximum size of the response's body.
    pub(crate) bytes_max: usize,
}

impl Default for Call {
    fn default() -> Self {
        Self {
            form: None,
            authorization: None,
            proxies: Proxies::default(),
            follows_redirects: false,
            bytes_max: BYTES_MAX,
        }
    }
}

impl Call {
    /// A GET as Java sends it: through these proxies, and with redirects.
    pub(crate) fn like_java(proxies: &Proxies) -> Self {
        Self {
            proxies: proxies.clone(),
            follows_redirects: true,
            ..Self::default()
        }
    }
}

/// The final response, after all redirects.
pub struct Answer {
    pub status: StatusCode,
    pub body: Bytes,
    /// The URL that responded and its proxy, for messages.
    pub(crate) source: String,
}

/// Reads the trust store for `url`; `None` if it needs none.
///
/// # Errors
/// The findings, which name the option to correct.
pub fn load_tls(url: &HttpUrl, trust: &Trust) -> Result<Option<Tls>, TlsConfigError> {
    let tls = url.is_tls.then(|| Tls::client(&Scope::of(trust.0.clone())));
    tls.transpose()
}

impl Client {
    /// Creates a client for `url`, and reads its truststore on a thread that may block.
    pub(crate) async fn new(
        url: &HttpUrl,
        trust: &Trust,
        [connect_timeout, read_timeout]: [Duration; 2],
    ) -> anyhow::Result<Self> {
        let url = url.clone();
        let trust = trust.clone();
        let tls = tokio::task::spawn_blocking(move || load_tls(&url, &trust)).await;
        Ok(Self {
            tls: tls.map_err(|_| anyhow!("this node is stopping"))??,
            connect_timeout,
            read_timeout,
        })
    }

    /// Sends a request to `url` and returns the final response.
    ///
    /// # Errors
    /// If there is no complete response.
    pub async fn send(&self, url: &HttpUrl, mut call: Call) -> Result<Answer, HttpError> {
        let mut url = url.clone();
        for _ in 0..=REDIRECTS_MAX {
            let Ok(proxy) = call.proxies.select(url.is_tls, &url.host) else {
                return Err(HttpError::SocksProxy { url });
            };
            let source = match proxy {
                Some(proxy) => format!("{url} through the proxy {proxy}"),
                None => url.to_string(),
            };

            let response = self.send_once(&url, proxy, &call).await;
            let response = response.map_err(|cause| HttpError::Transport {
                target: source.clone(),
                cause,
            })?;
            let next = if call.follows_redirects {
                redirect_target(&url, &response)
            } else {
                None
            };
            let Some(next) = next else {
                return Ok(Answer {
                    status: response.status(),
                    body: response.into_body(),
                    source,
                });
            };

            if call.form.is_some() && response.status() != StatusCode::TEMPORARY_REDIRECT {
                // Java continues with a GET without body and credentials.
                (call.form, call.authorization) = (None, None);
            }
            // Credentials must not reach another server.
            if next.authority() != url.authority() {
                call.authorization = None;
            }
            url = next;
        }

        Err(HttpError::TooManyRedirects {
            url,
            limit: REDIRECTS_MAX,
        })
    }

    async fn send_once(
        &self,
        url: &HttpUrl,
        proxy: Option<&Proxy>,
        call: &Call,
    ) -> Result<Response<Bytes>, TransportError> {
        let stream = timeout(self.connect_timeout, self.connect(url, proxy)).await;
        let stream = stream.map_err(|_| TransportError::ConnectTimeout(self.connect_timeout))??;

        let request = build_request(url, proxy.is_some() && !url.is_tls, call)?;
        let response = timeout(self.read_timeout, exchange(stream, request, call.bytes_max)).await;
        response.map_err(|_| TransportError::ResponseTimeout(self.read_timeout))?
    }

    async fn connect(
        &self,
        url: &HttpUrl,
        proxy: Option<&Proxy>,
    ) -> Result<Stream, TransportError> {
        let (host, port) = proxy.map_or((&url.host, url.port), |proxy| (&proxy.host, proxy.port));
        let tcp = TcpStream::connect((&*Host::new(host).bare(), port)).await;
        let mut tcp = tcp.map_err(|cause| TransportError::Connect { cause })?;
        if proxy.is_some() && url.is_tls {
            open_tunnel(&mut tcp, url).await?;
        }

        match &self.tls {
            Some(tls) if url.is_tls => {
                let stream = tls.connect(tcp, &url.host).await;
                stream.map_err(|cause| TransportError::Handshake { cause })
            }
            // Redirects keep the scheme.
            _ if url.is_tls => Err(TransportError::TlsMissing),
            _ => Ok(Stream::Plain(tcp)),
        }
    }
}

/// Makes the proxy at the other end of `tcp` connect to the host of `url`.
async fn open_tunnel(tcp: &mut TcpStream, url: &HttpUrl) -> Result<(), TransportError> {
    let mut target = url.authority();
    // The target of CONNECT needs the port, which `authority` omits if it is the default.
    if url.port == 443 {
        target += ":443";
    }
    let request = Request::connect(target)
        .header(header::HOST, url.authority())
        .header(header::USER_AGENT, USER_AGENT_VALUE)
        .body(Full::default())
        .map_err(TransportError::InvalidRequest)?;

    match exchange(tcp, request, BYTES_MAX).await?.status() {
        status if status.is_success() => Ok(()),
        status => Err(TransportError::TunnelRefused { status }),
    }
}

fn build_request(
    url: &HttpUrl,
    is_for_proxy: bool,
    call: &Call,
) -> Result<Request<Full<Bytes>>, TransportError> {
    let target = if is_for_proxy {
        format!("http://{}{}", url.authority(), url.target)
    } else {
        url.target.clone()
    };

    let mut request = Request::builder()
        .uri(target)
        .header(header::HOST, url.authority())
        .header(header::USER_AGENT, USER_AGENT_VALUE)
        .header(header::CACHE_CONTROL, "no-cache");
    if let Some(authorization) = &call.authorization {
        request = request.header(header::AUTHORIZATION, authorization);
    }
    request = match &call.form {
        None => request.header(header::ACCEPT, "*/*"),
        Some(_) => request
            .method(Method::POST)
            .header(header::ACCEPT, "application/json")
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded"),
    };
    let body = Full::new(call.form.clone().unwrap_or_default());
    request.body(body).map_err(TransportError::InvalidRequest)
}

/// Sends one request on a new connection and returns the response.
async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Full<Bytes>>,
    bytes_max: usize,
) -> Result<Response<Bytes>, TransportError> {
    let connection = http1::Builder::new()
        .title_case_headers(true)
        .max_headers(HEADERS_MAX)
        .allow_obsolete_multiline_headers_in_responses(true)
        .ignore_invalid_headers_in_responses(true)
        .handshake(TokioIo::new(stream));
    let (mut sender, connection) = connection.await.map_err(TransportError::InvalidResponse)?;

    let mut response = pin!(async {
        let response = sender.send_request(request).await;
        let response = response.map_err(TransportError::InvalidResponse)?;
        read_body(response, bytes_max).await
    });
    tokio::select! {
        response = &mut response => response,
        // Errors of the connection also reach the response.
        _ = connection => response.await,
    }
}

async fn read_body(
    response: Response<Incoming>,
    bytes_max: usize,
) -> Result<Response<Bytes>, TransportError> {
    let (head, mut body) = response.into_parts();
    let has_length = head.headers.contains_key(header::CONTENT_LENGTH)
        || head.headers.contains_key(header::TRANSFER_ENCODING);

    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        let data = match frame {
            Ok(frame) => frame.into_data().unwrap_or_default(),
            // Many servers end a body of unannounced length without TLS's close_notify.
            Err(error) if !has_length && is_end_of_stream(&error) => break,
            Err(error) => return Err(TransportError::InvalidResponse(error)),
        };
        if bytes.len() + data.len() > bytes_max {
            return Err(TransportError::ResponseTooLarge { bytes_max });
        }
        bytes.extend_from_slice(&data);
    }
    Ok(Response::from_parts(head, bytes.into()))
}

fn is_end_of_stream(error: &hyper::Error) -> bool {
    let cause: Option<&io::Error> = error.source().and_then(|source| source.downcast_ref());
    cause.is_some_and(|cause| cause.kind() == io::ErrorKind::UnexpectedEof)
}

/// The redirect that Java follows: one to a URL with the same scheme.
fn redirect_target(url: &HttpUrl, response: &Response<Bytes>) -> Option<HttpUrl> {
    if !matches!(response.status().as_u16(), 300..=303 | 307) {
        return None;
    }
    let place = response.headers().get(header::LOCATION)?.to_str().ok()?;
    let next = HttpUrl::parse(&location::resolve(url, place)).ok()?;
    (next.is_tls == url.is_tls).then_some(next)
}
