//! SaslHandshake, SaslAuthenticate and bare tokens.

use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::StrBytes;
use kraftd_core::types::ErrorCode;
use kraftd_core::types::report::Stage;

use super::responder::Responder;
use crate::server::client::Peer;
use crate::server::closing::{AuthenticationFailure, Closing};
use crate::server::connection::Response;
use crate::server::login::{Handshake, LoginState, TokenOutcome, log_success};
use crate::server::metrics::METRICS;
use crate::server::sending::ResponseFrame;

/// Responds late to a failed login, so that passwords cannot be tried quickly, and closes.
fn respond_late_and_close(
    delay: Duration,
    frame: Bytes,
    reason: AuthenticationFailure,
) -> Response {
    METRICS.count_failed_login();
    Response::Pending(Box::pin(async move {
        tokio::time::sleep(delay).await;
        Ok(ResponseFrame {
            then_close: Some(Box::new(reason)),
            ..ResponseFrame::from(frame)
        })
    }))
}

/// Closes the connection after a delay, without a response.
fn close_late(delay: Duration, reason: AuthenticationFailure) -> Response {
    METRICS.count_failed_login();
    Response::Pending(Box::pin(async move {
        tokio::time::sleep(delay).await;
        Err(reason.into())
    }))
}

/// Rejects other requests between SaslHandshake and the end of the login.
pub(super) fn refuse_during_exchange(login: &LoginState, responder: &Responder) -> Response {
    let frame = responder.reject(&ErrorCode::IllegalSaslState.into());
    let api = responder.api.name;
    let reason = AuthenticationFailure::RequestDuringExchange { api };
    respond_late_and_close(login.sasl().failure_delay, frame, reason)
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
        Handshake::UnknownMechanism => respond_late_and_close(
            login.sasl().failure_delay,
            answer(ErrorCode::UnsupportedSaslMechanism, names),
            AuthenticationFailure::UnsupportedMechanism {
                requested: request.mechanism.to_string(),
                offered: names.to_vec(),
            },
        ),
    }
}

/// Handles SaslAuthenticate, which carries one token of the exchange.
pub(super) async fn authenticate(
    peer: &mut Peer,
    responder: &Responder,
    request: &SaslAuthenticateRequest,
) -> Response {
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
        return Response::Ready(answer);
    };
    let delay = login.sasl().failure_delay;
    let outcome = match login.token(request.auth_bytes.clone()).await {
        Ok(outcome) => outcome,
        Err(reason) => return close_late(delay, reason),
    };

    match outcome {
        TokenOutcome::Challenge(token) => Response::Ready(respond(ErrorCode::None, "", token, 0)),
        TokenOutcome::Done(token, lifetime) => {
            adopt_principal(peer);
            Response::Ready(respond(ErrorCode::None, "", token, lifetime))
        }
        TokenOutcome::Failed { message, reason } => {
            let code = ErrorCode::SaslAuthenticationFailed;
            respond_late_and_close(delay, respond(code, &message, Vec::new(), 0), reason)
        }
    }
}

/// Handles a bare token, as clients send it after SaslHandshake v0. Errors and failed
/// authentications close the connection without a response.
pub(super) async fn raw_token(peer: &mut Peer, token: Bytes) -> Result<Response, Closing> {
    let Some(login) = &mut peer.login else {
        return Err(AuthenticationFailure::TokenWithoutHandshake.into());
    };
    let delay = login.sasl().failure_delay;
    let outcome = login.token(token).await?;

    let token = match outcome {
        TokenOutcome::Challenge(token) => token,
        TokenOutcome::Done(token, _) => {
            adopt_principal(peer);
            token
        }
        TokenOutcome::Failed { reason, .. } => return Ok(close_late(delay, reason)),
    };

    let mut frame = BytesMut::with_capacity(4 + token.len());
    frame.put_u32(u32::try_from(token.len()).unwrap_or(0));
    frame.put_slice(&token);
    Ok(Response::Ready(frame.freeze()))
}

/// Uses the principal of the login for later requests.
fn adopt_principal(peer: &mut Peer) {
    if let Some(login) = &peer.login {
        log_success(peer.address, &peer.listener, login);
        if let Some(principal) = login.principal() {
            peer.principal = principal.clone();
        }
    }
    peer.record_credentials();
}
