//! Authenticates at a controller or a broker, as a SASL client (KIP-152).

use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::Encodable;
use kraftd_core::types::{ErrorCode, quote};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::Instant;

use super::errors::{PeerError, handshake_error, rejected, text_of, transient_error};
use super::protocol::request_frame;
use super::steps::StepTimeout;
use crate::wire::check::{Cursor, ShapeFault};
use crate::wire::raft::client_requests::put;
use kraftd_security::auth::SaslCredentials;
use kraftd_security::transport::wall_clock;

/// The version of SaslHandshake after which tokens are sent inside SaslAuthenticate.
const SASL_HANDSHAKE_VERSION: i16 = 1;
/// The first version of SaslAuthenticate with tagged fields.
const AUTHENTICATE_VERSION: i16 = 2;
/// The largest response. It equals the Java controller's limit for requests before authentication.
const RESPONSE_BYTES_MAX: u32 = 512 * 1024;
/// The most rounds of a SASL exchange. No mechanism needs as many.
const SASL_ROUNDS_MAX: usize = 16;
/// Re-authentication is due after this share of the session, as in Java's clients at the earliest.
const REAUTH_PERCENT: u32 = 85;
/// Re-authentication is delayed by a random share of the session below this, so that nodes do not
/// re-authenticate at the same moment.
const REAUTH_JITTER_PERCENT: u8 = 11;

/// Authenticates a new connection, or re-authenticates before the session expires. Returns when to
/// re-authenticate, if the session is limited. Errors contain no secrets.
pub(super) async fn authenticate(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    login: &SaslCredentials,
    host: &str,
    steps: StepTimeout<'_>,
) -> Result<Option<Instant>, PeerError> {
    let mechanism = login.mechanism();
    let exchange = login.start(host, wall_clock());
    let mut exchange = exchange.map_err(|error| transient_error(error.to_string()))?;

    let mut calls = SaslChannel {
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
    for _ in 0..SASL_ROUNDS_MAX {
        // Kerberos may wait for its server, and SCRAM computes as many rounds as the server
        // requests.
        let stepped = tokio::task::spawn_blocking(move || {
            let token = exchange.step(&challenge);
            (exchange, token)
        });
        let stepped = async {
            stepped
                .await
                .map_err(|error| transient_error(error.to_string()))
        };
        let (back, token) = steps.run("SASL token", stepped).await?;
        exchange = back;
        let Some(token) = token.map_err(|error| rejected(error.to_string()))? else {
            return Ok(reauth_time(lifetime));
        };

        let request = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
        let answer = calls.call(ApiKey::SaslAuthenticate, AUTHENTICATE_VERSION, &request);
        let answer = steps.run("SASL response", answer).await?;
        let answer = decode_authenticate(&answer).map_err(malformed_response)?;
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
    Err(transient_error(format!(
        "authentication with {mechanism} takes too many steps"
    )))
}

/// The mechanisms of the other side; none if it has no SASL. The connection is unusable afterwards.
pub(super) async fn mechanisms(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    own: Option<&SaslCredentials>,
) -> Result<Vec<String>, PeerError> {
    let mut calls = SaslChannel {
        stream,
        correlation: 0,
    };

    // The response lists the offered mechanisms, whichever one the request names. The other side
    // reports a mechanism that it lacks as a failed authentication, so we name our own.
    let mechanism = own.map_or("PLAIN", SaslCredentials::mechanism);
    Ok(calls.handshake(mechanism).await?.1)
}

fn malformed_response(fault: ShapeFault) -> PeerError {
    let text = format!("the response to a SASL request is malformed: {fault}");
    transient_error(text)
}

/// When to authenticate again; `None` for a session without a limit.
fn reauth_time(lifetime_ms: i64) -> Option<Instant> {
    let lifetime = u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0)?;
    let spread = uuid::Uuid::new_v4().as_bytes()[0] % REAUTH_JITTER_PERCENT;
    let delay = Duration::from_millis(lifetime) * (REAUTH_PERCENT + u32::from(spread)) / 100;
    Instant::now().checked_add(delay)
}

/// Sends requests one at a time.
struct SaslChannel<'a, S> {
    stream: &'a mut S,
    correlation: i32,
}

impl<S: AsyncRead + AsyncWrite + Unpin> SaslChannel<'_, S> {
    async fn handshake(&mut self, mechanism: &str) -> Result<(ErrorCode, Vec<String>), PeerError> {
        let request = SaslHandshakeRequest::default().with_mechanism(mechanism.to_owned().into());
        let answer = self.call(ApiKey::SaslHandshake, SASL_HANDSHAKE_VERSION, &request);
        decode_handshake(&answer.await?).map_err(malformed_response)
    }

    /// Sends a request without a client id, and returns the body of the response.
    async fn call(
        &mut self,
        api: ApiKey,
        version: i16,
        request: &impl Encodable,
    ) -> Result<Bytes, PeerError> {
        let closed =
            || transient_error("the other side closed the connection during authentication");
        let failed = |error: std::io::Error| match error.kind() {
            std::io::ErrorKind::UnexpectedEof => closed(),
            _ => handshake_error(&error, text_of(&error)),
        };

        let key = api as i16;
        let header_version = api.request_header_version(version);
        let body = |version, out: &mut BytesMut| put(request, version, out);
        let frame = request_frame((key, version), header_version, self.correlation, None, body);
        let frame = frame.map_err(|_| transient_error("a token is too long"))?;
        self.stream.write_all(&frame).await.map_err(failed)?;
        self.stream.flush().await.map_err(failed)?;

        let length = self.stream.read_u32().await.map_err(failed)?;
        if !(4..=RESPONSE_BYTES_MAX).contains(&length) {
            return Err(transient_error(
                "the response to a SASL request has no valid length",
            ));
        }

        let mut answer = Vec::new();
        let mut rest = (&mut *self.stream).take(length.into());
        rest.read_to_end(&mut answer).await.map_err(failed)?;
        if rest.limit() > 0 {
            return Err(closed());
        }

        let mut cursor = Cursor::new(&answer);
        if cursor.int32().map_err(malformed_response)? != self.correlation {
            return Err(transient_error(
                "the SASL response has an unexpected correlation id",
            ));
        }
        self.correlation += 1;

        // Of the two responses, only this one has tagged fields in its header.
        if api == ApiKey::SaslAuthenticate {
            cursor.skip_tagged_fields().map_err(malformed_response)?;
        }
        let header_bytes = cursor.position();
        Ok(Bytes::from(answer).slice(header_bytes..))
    }
}

/// Decodes a SaslHandshake response: its error code, and the mechanisms that the other side offers.
fn decode_handshake(body: &Bytes) -> Result<(ErrorCode, Vec<String>), ShapeFault> {
    let mut cursor = Cursor::new(body);
    let code = ErrorCode::of(cursor.int16()?);
    let mut names = Vec::new();
    for _ in 0..cursor.int32()?.max(0) {
        let length = usize::try_from(cursor.int16()?).map_err(|_| ShapeFault::BadLength)?;
        let name = String::from_utf8_lossy(cursor.take(length)?);
        names.push(name.into_owned());
    }
    Ok((code, names))
}

struct AuthenticateResponse {
    code: ErrorCode,
    message: Option<String>,
    token: Bytes,
    lifetime_ms: i64,
}

fn decode_authenticate(body: &Bytes) -> Result<AuthenticateResponse, ShapeFault> {
    let mut cursor = Cursor::new(body);
    Ok(AuthenticateResponse {
        code: ErrorCode::of(cursor.int16()?),
        message: cursor.compact_string()?,
        token: body.slice_ref(cursor.compact_bytes()?.unwrap_or_default()),
        lifetime_ms: cursor.take(8)?.get_i64(),
    })
}
