//! Responses: whole, streamed, or an error.

use std::io::{self, Write};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::channel::{Channel, Sender};
use http_body_util::{Either, Full};
use hyper::StatusCode;
use hyper::header::{self, HeaderValue, IntoHeaderName};
use kraftd_common::{Failure, FailureKind};
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};

pub(super) const JSON: &str = "application/json";
/// How long a response may take. Clients of events then reconnect, which authenticates them again.
pub(super) const STREAM_TIME_MAX: Duration = Duration::from_secs(300);
/// How long a client may take to read one chunk of a stream.
const CHUNK_TIME_MAX: Duration = Duration::from_secs(20);

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; form-action 'self'; base-uri 'none'; \
                      frame-ancestors 'none'";

const CHALLENGE: &str = r#"Basic realm="kraftd", charset="UTF-8""#;

type Body = Either<Full<Bytes>, Channel<Bytes, io::Error>>;
pub(super) type Response = hyper::Response<Body>;

/// Why a request fails, with a sentence for the client.
#[derive(Debug)]
pub(super) struct Error {
    pub(super) status: StatusCode,
    pub(super) message: String,
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        match failure.kind {
            FailureKind::Invalid => Self::invalid(failure),
            FailureKind::NotFound | FailureKind::Unreadable | FailureKind::TooNew => {
                Self::not_found(failure)
            }
            FailureKind::Unreachable
            | FailureKind::Rejected
            | FailureKind::Denied
            | FailureKind::Hidden => Self::unavailable(failure),
        }
    }
}

impl Error {
    pub(super) fn new(status: StatusCode, message: impl ToString) -> Self {
        Self {
            status,
            message: message.to_string(),
        }
    }

    pub(super) fn invalid(message: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(super) fn not_found(message: impl ToString) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    pub(super) fn unavailable(message: impl ToString) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    pub(super) fn response(self) -> Response {
        self.with_body(json(self.status, &json!({"error": self.message})))
    }

    /// Adds the status and the headers of this error.
    pub(super) fn with_body(&self, body: Response) -> Response {
        let response = with_status(body, self.status);
        match self.status {
            StatusCode::UNAUTHORIZED => {
                let response = with_header(response, header::CONNECTION, "close");
                with_header(response, header::WWW_AUTHENTICATE, CHALLENGE)
            }
            StatusCode::METHOD_NOT_ALLOWED => with_header(response, header::ALLOW, "GET, HEAD"),
            StatusCode::SERVICE_UNAVAILABLE => with_header(response, header::RETRY_AFTER, "1"),
            _ => response,
        }
    }
}

pub(super) fn with_status(mut response: Response, status: StatusCode) -> Response {
    *response.status_mut() = status;
    response
}

fn with_header(mut response: Response, name: impl IntoHeaderName, value: &'static str) -> Response {
    let value = HeaderValue::from_static(value);
    response.headers_mut().insert(name, value);
    response
}

/// A response with the headers that every route sends.
fn with_headers(content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    for (name, value) in [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "no-store"),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // The address of the page can have the secret path of a session.
        (header::REFERRER_POLICY, "no-referrer"),
    ] {
        response = with_header(response, name, value);
    }
    response
}

pub(super) fn whole(content_type: &'static str, body: impl Into<Bytes>) -> Response {
    with_headers(content_type, Either::Left(Full::new(body.into())))
}

pub(super) fn json(status: StatusCode, value: &Value) -> Response {
    with_status(whole(JSON, format!("{value}\n")), status)
}

/// Sends the browser on to `target`, which must be ASCII.
pub(super) fn redirect(target: &str) -> Response {
    let mut response = with_status(whole("text/plain", ""), StatusCode::SEE_OTHER);
    let target = HeaderValue::from_str(target).expect("a URL is encoded in ASCII");
    response.headers_mut().insert(header::LOCATION, target);
    response
}

/// A response whose body is written while the client reads it.
pub(super) fn streamed(content_type: &'static str) -> (Response, Chunks) {
    let (sender, body) = Channel::new(2);
    let response = with_headers(content_type, Either::Right(body));
    // Without this header, nginx holds events back.
    let response = with_header(response, "x-accel-buffering", "no");
    let deadline = Instant::now() + STREAM_TIME_MAX;
    (response, Chunks { sender, deadline })
}

/// The writing side of a streamed body. Dropping it completes the body.
pub(super) struct Chunks {
    sender: Sender<Bytes, io::Error>,
    deadline: Instant,
}

impl Chunks {
    /// Sends a chunk. Fails if the client has disconnected or is too slow, and after
    /// [`STREAM_TIME_MAX`].
    pub(super) async fn send(&mut self, chunk: impl Into<Bytes>) -> io::Result<()> {
        let now = Instant::now();
        if now > self.deadline {
            return Err(io::ErrorKind::TimedOut.into());
        }
        let sent = timeout_at(now + CHUNK_TIME_MAX, self.sender.send_data(chunk.into()));
        sent.await?.map_err(io::Error::other)
    }

    /// Breaks the connection, so that the client cannot mistake a partial body for a complete one.
    pub(super) fn abort(self, error: io::Error) {
        self.sender.abort(error);
    }
}

/// Lets blocking threads write the body.
impl Write for Chunks {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Handle::current().block_on(self.send(bytes.to_vec()))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
