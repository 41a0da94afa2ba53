//! The login at another controller, as a SASL client (KIP-152).

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use kraftd_core::types::{ErrorCode, quote};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::errors::{PeerError, of_handshake, rejected, silent, text_of};
use super::steps::Steps;
use crate::auth::ClientLogin;
use crate::net::wall_clock;
use crate::wire::check::{Cursor, ShapeFault};

const HANDSHAKE_KEY: i16 = ApiKey::SaslHandshake as i16;
const AUTHENTICATE_KEY: i16 = ApiKey::SaslAuthenticate as i16;
/// The version of SaslHandshake after which tokens are sent inside SaslAuthenticate.
const HANDSHAKE_VERSION: i16 = 1;
/// The first version of SaslAuthenticate with tagged fields.
const AUTHENTICATE_VERSION: i16 = 2;
/// The largest response: Java's limit for requests before a login.
const ANSWER_BYTES_MAX: usize = 512 * 1024;
/// The most rounds of a SASL exchange. No mechanism needs as many.
const ROUNDS_MAX: usize = 16;
/// When to log in again: after this share of the session, as Java's clients do at the earliest.
const RENEW_PERCENT: u32 = 85;
/// Re-authentication is delayed by a random share of the session below this, so that nodes do not
/// re-authenticate at the same moment.
const RENEW_SPREAD_PERCENT: u8 = 11;

const RESPONSE: &str = "SASL response";

/// Logs in on a new connection, or again before the session expires. Returns the time until the
/// next login, if the session is limited. Errors contain no secrets.
pub(super) async fn log_in(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    login: &ClientLogin,
    host: &str,
    steps: Steps<'_>,
) -> Result<Option<Duration>, PeerError> {
    let mechanism = login.mechanism();
    let exchange = login.start(host, wall_clock());
    let mut exchange = exchange.map_err(|error| silent(error.to_string()))?;

    let mut calls = Calls {
        stream,
        correlation: 0,
    };
    let (code, offered) = steps.run_first(calls.handshake(mechanism)).await?;
    match code {
        ErrorCode::None => {}
        ErrorCode::UnsupportedSaslMechanism => {
            return Err(rejected(format!(
                "the other side does not offer the SASL mechanism {mechanism}, only {}: set \
                 sasl.mechanism.controller.protocol, or sasl.mechanism in a client config",
                quote(&offered.join(", "))
            )));
        }
        other => {
            return Err(rejected(format!(
                "the other side refused SaslHandshake: {other}"
            )));
        }
    }

    let mut challenge = Bytes::new();
    let mut lifetime = 0;
    for _ in 0..ROUNDS_MAX {
        // Kerberos may wait for its server, and SCRAM computes as many rounds as the server
        // requests.
        let stepped = tokio::task::spawn_blocking(move || {
            let token = exchange.step(&challenge);
            (exchange, token)
        });
        let stepped = async { stepped.await.map_err(|error| silent(error.to_string())) };
        let (back, token) = steps.run("SASL token", stepped).await?;
        exchange = back;
        let Some(token) = token.map_err(|error| rejected(error.to_string()))? else {
            return Ok(renewal(lifetime));
        };
        let body = authenticate_body(&token);
        let answer = calls.call(AUTHENTICATE_KEY, AUTHENTICATE_VERSION, &body);
        let answer = steps.run(RESPONSE, answer).await?;
        let answer = authenticate_answer(&answer).map_err(|fault| malformed(&fault))?;
        if answer.code != ErrorCode::None {
            let text = answer.message.unwrap_or_default();
            return Err(rejected(format!(
                "authentication with {mechanism} was refused: {} ({})",
                quote(&text),
                answer.code
            )));
        }
        challenge = answer.token;
        lifetime = answer.lifetime_ms;
    }
    Err(silent(format!(
        "authentication with {mechanism} takes too many steps"
    )))
}

/// The mechanisms of the other side; none if it has no SASL. The connection is unusable afterwards.
pub(super) async fn mechanisms(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
) -> Result<Vec<String>, PeerError> {
    let mut calls = Calls {
        stream,
        correlation: 0,
    };
    // The response lists them whether or not it accepts this one.
    Ok(calls.handshake("PLAIN").await?.1)
}

fn malformed(fault: &ShapeFault) -> PeerError {
    silent(format!(
        "the response to a SASL request is malformed: {fault}"
    ))
}

fn renewal(lifetime_ms: i64) -> Option<Duration> {
    let lifetime = u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0)?;
    let spread = uuid::Uuid::new_v4().as_bytes()[0] % RENEW_SPREAD_PERCENT;
    Some(Duration::from_millis(lifetime) * (RENEW_PERCENT + u32::from(spread)) / 100)
}

/// Sends requests one at a time.
struct Calls<'a, S> {
    stream: &'a mut S,
    correlation: i32,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Calls<'_, S> {
    async fn handshake(&mut self, mechanism: &str) -> Result<(ErrorCode, Vec<String>), PeerError> {
        let mut body = BytesMut::new();
        body.put_i16(i16::try_from(mechanism.len()).unwrap_or(0));
        body.put_slice(mechanism.as_bytes());
        let answer = self.call(HANDSHAKE_KEY, HANDSHAKE_VERSION, &body).await?;
        handshake_answer(&answer).map_err(|fault| malformed(&fault))
    }

    /// Sends a request and returns the body of the response.
    async fn call(&mut self, key: i16, version: i16, body: &[u8]) -> Result<Bytes, PeerError> {
        let flexible = version == AUTHENTICATE_VERSION && key == AUTHENTICATE_KEY;
        let mut frame = BytesMut::new();
        frame.put_i32(0);
        frame.put_i16(key);
        frame.put_i16(version);
        frame.put_i32(self.correlation);
        // No client id.
        frame.put_i16(-1);
        if flexible {
            frame.put_u8(0);
        }
        frame.put_slice(body);
        let length = i32::try_from(frame.len() - 4);
        let length = length.map_err(|_| silent("a token is too long".to_owned()))?;
        frame[..4].copy_from_slice(&length.to_be_bytes());

        let failed = |error: std::io::Error| match error.kind() {
            std::io::ErrorKind::UnexpectedEof => {
                silent("the other side closed the connection during authentication".to_owned())
            }
            _ => of_handshake(&error, text_of(&error)),
        };
        self.stream.write_all(&frame).await.map_err(failed)?;
        self.stream.flush().await.map_err(failed)?;

        let length = self.stream.read_i32().await.map_err(failed)?;
        let length = usize::try_from(length).ok();
        let length = length.filter(|length| (4..=ANSWER_BYTES_MAX).contains(length));
        let Some(length) = length else {
            return Err(silent(
                "the response to a SASL request has no valid length".to_owned(),
            ));
        };

        let mut answer = Vec::new();
        let mut rest = (&mut *self.stream).take(length as u64);
        rest.read_to_end(&mut answer).await.map_err(failed)?;
        if answer.len() < length {
            return Err(silent(
                "the other side closed the connection during authentication".to_owned(),
            ));
        }

        let answer = Bytes::from(answer);
        if answer[..4] != self.correlation.to_be_bytes() {
            return Err(silent(
                "the SASL response has an unexpected correlation id".to_owned(),
            ));
        }
        self.correlation += 1;

        let mut cursor = Cursor::new(&answer);
        cursor.take(4).map_err(|fault| malformed(&fault))?;
        if flexible {
            cursor
                .skip_tagged_fields()
                .map_err(|fault| malformed(&fault))?;
        }
        let used = cursor.position();
        Ok(answer.slice(used..))
    }
}

fn authenticate_body(token: &[u8]) -> BytesMut {
    let mut body = BytesMut::new();
    // A compact length is one more than the length, as a varint.
    let mut length = token.len() + 1;
    while length >= 0x80 {
        body.put_u8((length & 0x7f) as u8 | 0x80);
        length >>= 7;
    }
    body.put_u8((length & 0x7f) as u8);
    body.put_slice(token);
    body.put_u8(0);
    body
}

fn code(cursor: &mut Cursor<'_>) -> Result<ErrorCode, ShapeFault> {
    cursor.int16().map(ErrorCode::of)
}

/// Decodes a SaslHandshake response: its error code, and the mechanisms that the other side offers.
fn handshake_answer(body: &Bytes) -> Result<(ErrorCode, Vec<String>), ShapeFault> {
    let mut cursor = Cursor::new(body);
    let code = code(&mut cursor)?;
    let mut names = Vec::new();
    for _ in 0..cursor.int32()?.max(0) {
        let length = usize::try_from(cursor.int16()?).map_err(|_| ShapeFault::BadLength)?;
        let name = String::from_utf8_lossy(cursor.take(length)?);
        names.push(name.into_owned());
    }
    Ok((code, names))
}

struct Authenticated {
    code: ErrorCode,
    message: Option<String>,
    token: Bytes,
    lifetime_ms: i64,
}

fn authenticate_answer(body: &Bytes) -> Result<Authenticated, ShapeFault> {
    let mut cursor = Cursor::new(body);
    let code = code(&mut cursor)?;
    let message = cursor.compact_string()?;
    let token = cursor.compact_bytes()?.unwrap_or_default();
    let lifetime = cursor.take(8)?;
    let lifetime = lifetime
        .iter()
        .fold(0, |sum, byte| sum << 8 | u64::from(*byte));
    Ok(Authenticated {
        code,
        message,
        token: body.slice_ref(token),
        lifetime_ms: i64::from_be_bytes(lifetime.to_be_bytes()),
    })
}
