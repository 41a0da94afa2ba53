//! SaslHandshake, SaslAuthenticate and bare tokens.

use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::StrBytes;
use kraftd_core::types::report::Stage;
use kraftd_core::types::{ErrorCode, quote};

use super::responder::Responder;
use crate::server::client::Peer;
use crate::server::closing::Closing;
use crate::server::connection::Response;
use crate::server::login::{Handshake, LoginState, Outcome, log_success};
use crate::server::metrics::METRICS;
use crate::server::sending::ResponseFrame;

/// Responds late to a failed login, so that passwords cannot be tried quickly, and closes.
fn refuse(delay: Duration, frame: Bytes, reason: String) -> Response {
    METRICS.count_failed_login();
    Response::Pending(Box::pin(async move {
        tokio::time::sleep(delay).await;
        Ok(ResponseFrame {
            then_close: Some(reason),
            ..ResponseFrame::from(frame)
        })
    }))
}

/// Closes the connection after a delay, without a response.
fn close(delay: Duration, reason: String) -> Response {
    METRICS.count_failed_login();
    Response::Pending(Box::pin(async move {
        tokio::time::sleep(delay).await;
        Err(Closing::Garbage(reason))
    }))
}

/// Rejects other requests between SaslHandshake and the end of the login.
pub(super) fn refuse_during_exchange(login: &LoginState, responder: &Responder) -> Response {
    let frame = responder.reject(&ErrorCode::IllegalSaslState.into());
    let reason = format!("{} instead of SaslAuthenticate", responder.api.name);
    refuse(login.sasl().failure_delay, frame, reason)
}

/// Handles SaslHandshake, in which the client names its mechanism.
pub(super) fn handshake(
    peer: &mut Peer,
    responder: &Responder,
    request: &SaslHandshakeRequest,
) -> Response {
    let answer = |code: ErrorCode, mechanisms: &[String]| {
        let names = mechanisms.iter().cloned().map(StrBytes::from_string);
        let response = SaslHandshakeResponse::default()
            .with_error_code(code.code())
            .with_mechanisms(names.collect());
        responder.respond(&response)
    };
    let Some(login) = &mut peer.login else {
        let reason = "the client uses SASL, but this listener does not";
        peer.refuse(Stage::Login, reason);
        return Response::Ready(answer(ErrorCode::IllegalSaslState, &[]));
    };

    let outcome = login.handshake(&request.mechanism, responder.version);
    let names = login.sasl().mechanisms.names();
    match outcome {
        Handshake::Accepted => Response::Ready(answer(ErrorCode::None, names)),
        Handshake::NotNow => Response::Ready(answer(ErrorCode::IllegalSaslState, &[])),
        Handshake::UnknownMechanism => refuse(
            login.sasl().failure_delay,
            answer(ErrorCode::UnsupportedSaslMechanism, names),
            format!(
                "unsupported SASL mechanism {}, this listener offers {}",
                quote(&request.mechanism),
                names.join(", ")
            ),
        ),
    }
}

/// Handles SaslAuthenticate, which carries one token of the exchange. Errors close the connection
/// without a response.
pub(super) async fn authenticate(
    peer: &mut Peer,
    responder: &Responder,
    request: &SaslAuthenticateRequest,
) -> Result<Response, Closing> {
    let respond = |code: ErrorCode, message: &str, token: Vec<u8>, lifetime: i64| {
        let response = SaslAuthenticateResponse::default()
            .with_error_code(code.code())
            .with_error_message(Some(StrBytes::from_string(message.to_owned())))
            .with_auth_bytes(token.into())
            .with_session_lifetime_ms(if responder.version > 0 { lifetime } else { 0 });
        responder.respond(&response)
    };

    let Some(login) = peer.login.as_mut().filter(|login| login.in_exchange()) else {
        let text = "SaslAuthenticate request received after successful authentication";
        let answer = respond(ErrorCode::IllegalSaslState, text, Vec::new(), 0);
        return Ok(Response::Ready(answer));
    };
    let delay = login.sasl().failure_delay;
    let outcome = match login.token(request.auth_bytes.clone()).await {
        Ok(outcome) => outcome,
        Err(Closing::Garbage(reason)) => return Ok(close(delay, reason)),
        Err(quiet) => return Err(quiet),
    };

    Ok(match outcome {
        Outcome::Challenge(token) => Response::Ready(respond(ErrorCode::None, "", token, 0)),
        Outcome::Done(token, lifetime) => {
            finish(peer);
            Response::Ready(respond(ErrorCode::None, "", token, lifetime))
        }
        Outcome::Failed { message, reason } => {
            let code = ErrorCode::SaslAuthenticationFailed;
            refuse(delay, respond(code, &message, Vec::new(), 0), reason)
        }
    })
}

/// Handles a bare token, as clients send it after SaslHandshake v0. Errors and failed
/// authentications close the connection without a response.
pub(super) async fn raw_token(peer: &mut Peer, token: Bytes) -> Result<Response, Closing> {
    let Some(login) = &mut peer.login else {
        return Err(Closing::Garbage("SASL token without a handshake".into()));
    };
    let delay = login.sasl().failure_delay;
    let outcome = login.token(token).await?;

    let token = match outcome {
        Outcome::Challenge(token) => token,
        Outcome::Done(token, _) => {
            finish(peer);
            token
        }
        Outcome::Failed { reason, .. } => return Ok(close(delay, reason)),
    };

    let mut frame = BytesMut::with_capacity(4 + token.len());
    frame.put_u32(u32::try_from(token.len()).unwrap_or(0));
    frame.put_slice(&token);
    Ok(Response::Ready(frame.freeze()))
}

/// Uses the principal of the login for later requests.
fn finish(peer: &mut Peer) {
    if let Some(login) = &peer.login {
        log_success(peer.address, &peer.listener, login);
        if let Some(principal) = login.principal() {
            peer.principal = principal.clone();
        }
    }
    peer.record_credentials();
}
