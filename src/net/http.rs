//! An HTTP client. Redirects are followed as by Java's `HttpURLConnection`.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::header::{self, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::auth::oauth::{HttpUrl, Trust};
use crate::config::Scope;
use crate::net::{Stream, Tls};

/// The maximum size of a response or file; Kafka's limit for key sets.
pub(super) const BYTES_MAX: usize = 512 * 1024;
const REDIRECTS_MAX: usize = 20;

/// TLS and timeouts of requests.
pub(crate) struct Client {
    /// For `https`.
    pub(crate) tls: Option<Tls>,
    pub(crate) connect_timeout: Duration,
    /// For a complete response.
    pub(crate) read_timeout: Duration,
}

/// The content of a request.
#[derive(Clone, Default)]
pub(crate) struct Call {
    /// A form to POST; `None` is a GET.
    pub(crate) form: Option<Bytes>,
    pub(crate) authorization: Option<HeaderValue>,
}

/// The final response, after all redirects.
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) body: Bytes,
}

/// Reads the trust store for `url`; `None` if it needs none.
///
/// # Errors
/// A message with the option to correct.
pub(crate) fn load_tls(url: &HttpUrl, trust: &Trust) -> Result<Option<Tls>, String> {
    let tls = url.is_tls.then(|| Tls::client(&Scope::of(trust.0.clone())));
    tls.transpose()
}

impl Client {
    /// Like [`load_tls`], on a thread that may block.
    pub(crate) async fn new(
        url: &HttpUrl,
        trust: &Trust,
        [connect_timeout, read_timeout]: [Duration; 2],
    ) -> Result<Self, String> {
        let (url, trust) = (url.clone(), trust.clone());
        let tls = tokio::task::spawn_blocking(move || load_tls(&url, &trust)).await;
        Ok(Self {
            tls: tls.map_err(|_| "this node is stopping".to_owned())??,
            connect_timeout,
            read_timeout,
        })
    }

    /// # Errors
    /// A message without secrets if there is no complete response.
    pub(crate) async fn send(&self, url: &HttpUrl, mut call: Call) -> Result<Answer, String> {
        let mut url = url.clone();
        for _ in 0..=REDIRECTS_MAX {
            let response = self.send_once(&url, &call).await;
            let response = response.map_err(|reason| format!("{url}: {reason}"))?;
            let Some(next) = redirect(&url, &response) else {
                return Ok(Answer {
                    status: response.status(),
                    body: response.into_body(),
                });
            };
            if call.form.is_some() && response.status() != StatusCode::TEMPORARY_REDIRECT {
                // Java continues with a GET without body and credentials.
                call = Call::default();
            }
            if next.authority() != url.authority() {
                call.authorization = None;
            }
            url = next;
        }
        Err(format!("{url}: more than {REDIRECTS_MAX} redirects"))
    }

    async fn send_once(&self, url: &HttpUrl, call: &Call) -> Result<Response<Bytes>, String> {
        let connect = timeout(self.connect_timeout, self.connect(url));
        let stream = connect
            .await
            .map_err(|_| late("connection", self.connect_timeout))??;
        let exchange = timeout(self.read_timeout, exchange(stream, request(url, call)?));
        exchange
            .await
            .map_err(|_| late("complete response", self.read_timeout))?
    }

    async fn connect(&self, url: &HttpUrl) -> Result<Stream, String> {
        let tcp = TcpStream::connect((url.host.as_str(), url.port)).await;
        let tcp = tcp.map_err(|error| format!("no connection: {error}"))?;
        match &self.tls {
            Some(tls) if url.is_tls => tls.connect(tcp, &url.host).await,
            // Redirects keep the scheme.
            _ if url.is_tls => Err("no TLS for this URL".to_owned()),
            _ => Ok(Stream::Plain(tcp)),
        }
    }
}

fn late(what: &str, limit: Duration) -> String {
    format!("no {what} within {} ms", limit.as_millis())
}

fn request(url: &HttpUrl, call: &Call) -> Result<Request<Full<Bytes>>, String> {
    let mut request = Request::builder()
        .uri(&url.target)
        .header(header::HOST, url.authority())
        .header(
            header::USER_AGENT,
            concat!("kraftd/", env!("CARGO_PKG_VERSION")),
        )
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
    request.body(body).map_err(|error| error.to_string())
}

/// Sends one request on a new connection and returns the response.
async fn exchange(
    stream: Stream,
    request: Request<Full<Bytes>>,
) -> Result<Response<Bytes>, String> {
    let invalid = |error: hyper::Error| format!("no valid response: {error}");
    let connection = hyper::client::conn::http1::handshake(TokioIo::new(stream));
    let (mut sender, connection) = connection.await.map_err(invalid)?;
    // Dropped at the end of this function.
    let mut tasks = JoinSet::new();
    tasks.spawn(connection);
    let (head, body) = sender
        .send_request(request)
        .await
        .map_err(invalid)?
        .into_parts();
    let body = Limited::new(body, BYTES_MAX).collect().await;
    let body = body.map_err(|error| format!("no valid response: {error}"))?;
    Ok(Response::from_parts(head, body.to_bytes()))
}

/// The redirect that Java follows: one to a URL with the same scheme.
fn redirect(url: &HttpUrl, response: &Response<Bytes>) -> Option<HttpUrl> {
    if !matches!(response.status().as_u16(), 300..=303 | 307) {
        return None;
    }
    let place = response.headers().get(header::LOCATION)?.to_str().ok()?;
    let next = HttpUrl::parse(&absolute(url, place)).ok()?;
    (next.is_tls == url.is_tls).then_some(next)
}

fn absolute(url: &HttpUrl, place: &str) -> String {
    let scheme = if url.is_tls { "https" } else { "http" };
    let start = format!("{scheme}://{}", url.authority());
    if place.starts_with("//") {
        format!("{scheme}:{place}")
    } else if place.contains("://") {
        place.to_owned()
    } else if place.starts_with('/') {
        start + place
    } else {
        let path = url.target.split('?').next().unwrap_or_default();
        let folder = path.rfind('/').map_or("/", |end| &path[..=end]);
        start + folder + place
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_location_resolved_against_request_url() {
        let url = HttpUrl::parse("http://host:81/a/b?c=/d").unwrap();
        for (place, expected) in [
            ("http://other/x", "http://other/x"),
            ("//other/x", "http://other/x"),
            ("/x?y", "http://host:81/x?y"),
            ("x", "http://host:81/a/x"),
        ] {
            assert_eq!(absolute(&url, place), expected);
        }
    }
}
