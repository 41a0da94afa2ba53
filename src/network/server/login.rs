//! The authentication of a connection to a SASL listener (KIP-43, KIP-152, KIP-368): which requests
//! are allowed in which phase.
//!
//! ```text
//! Start -> VersionsKnown -> Exchange -> LoggedIn -> (Exchange -> LoggedIn) ...
//! ```
//!
//! A client may skip ApiVersions. If its session expires, it has to log in again on the same
//! connection before that; the first other request afterwards closes the connection.

use std::mem;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kraftd_core::types::{OneLine, Principal, Timestamp};
use tokio::time::Instant;

use super::closing::{AuthenticationFailure, Closing, NormalEnd};
use crate::wire::frame::API_VERSIONS_KEY;
use kraftd_security::auth::{
    AuthError, Login, Mechanisms, ScramAuthentication, ServerExchange, ServerStep,
};
use kraftd_security::transport::{aside, wall_clock};

const SASL_HANDSHAKE_API_KEY: i16 = 17;
pub(crate) const SASL_AUTHENTICATE_API_KEY: i16 = 36;
/// The shortest time between two re-authentications of a connection, as in Java.
const REAUTH_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The SASL settings of a listener.
pub(crate) struct SaslListener {
    pub(crate) mechanisms: Mechanisms,
    /// `sasl.server.max.receive.size`: the largest frame before the login.
    pub(crate) frame_bytes_max: usize,
    /// `connection.failed.authentication.delay.ms`.
    pub(crate) failure_delay: Duration,
}

/// The login of one connection.
pub(crate) struct LoginState {
    sasl: Arc<SaslListener>,
    phase: Phase,
    /// The last successful login.
    session: Option<Session>,
    /// When the client last started a re-authentication.
    last_reauthentication: Option<Instant>,
}

enum Phase {
    Start,
    VersionsKnown,
    Exchange(Exchange),
    LoggedIn,
}

struct Exchange {
    mechanism: String,
    /// After SaslHandshake v0 the client sends tokens without a request header.
    raw: bool,
    exchange: Box<dyn ServerExchange>,
}

struct Session {
    principal: Principal,
    mechanism: String,
    /// When the session expires.
    ends: Option<Instant>,
    scram: Option<Arc<ScramAuthentication>>,
}

/// The result of processing one SASL token of the client.
pub(crate) enum TokenOutcome {
    /// The exchange continues.
    Challenge(Vec<u8>),
    /// Logged in: the last token and the length of the session in milliseconds, 0 for no limit.
    Done(Vec<u8>, i64),
    /// The login failed.
    Failed {
        /// The error message for the client, in Kafka's words.
        message: String,
        /// The reason for the failure, for the log.
        reason: AuthenticationFailure,
    },
}

/// The result of a SaslHandshake.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Handshake {
    /// The client may send tokens.
    Accepted,
    /// The listener does not offer this mechanism; the connection is closed.
    UnknownMechanism,
    /// Reauthentication is not allowed now; the connection stays open.
    NotNow,
}

impl LoginState {
    pub(crate) fn new(sasl: Arc<SaslListener>) -> Self {
        Self {
            sasl,
            phase: Phase::Start,
            session: None,
            last_reauthentication: None,
        }
    }

    pub(crate) fn sasl(&self) -> &SaslListener {
        &self.sasl
    }

    /// Whether the client has logged in, now or before.
    pub(crate) const fn has_session(&self) -> bool {
        self.session.is_some()
    }

    /// Whether the next frame is a bare token.
    pub(crate) const fn awaits_raw_token(&self) -> bool {
        matches!(&self.phase, Phase::Exchange(exchange) if exchange.raw)
    }

    /// Whether the client is between SaslHandshake and the end of its login.
    pub(crate) const fn in_exchange(&self) -> bool {
        matches!(self.phase, Phase::Exchange(_))
    }

    /// Whether no login is in progress.
    pub(crate) const fn is_idle(&self) -> bool {
        matches!(self.phase, Phase::LoggedIn)
    }

    /// Whether the phase allows a request. Errors close the connection without a response.
    pub(crate) fn admit(&self, key: i16) -> Result<(), Closing> {
        match &self.phase {
            Phase::Start if matches!(key, API_VERSIONS_KEY | SASL_HANDSHAKE_API_KEY) => Ok(()),
            Phase::VersionsKnown if key == SASL_HANDSHAKE_API_KEY => Ok(()),
            Phase::Start | Phase::VersionsKnown => {
                Err(AuthenticationFailure::RequestBeforeHandshake { api_key: key }.into())
            }
            Phase::Exchange(_) => Ok(()),
            Phase::LoggedIn => {
                let ends = self.session.as_ref().and_then(|session| session.ends);
                if key != SASL_HANDSHAKE_API_KEY && ends.is_some_and(|ends| Instant::now() >= ends)
                {
                    return Err(NormalEnd::SessionExpired.into());
                }
                Ok(())
            }
        }
    }

    /// The client got a valid ApiVersions response.
    pub(crate) fn versions_answered(&mut self) {
        if matches!(self.phase, Phase::Start) {
            self.phase = Phase::VersionsKnown;
        }
    }

    /// Starts a login, or a repeated one on a connection whose session expires.
    pub(crate) fn handshake(&mut self, mechanism: &str, version: i16) -> Handshake {
        if let Some(session) = &self.session {
            let too_soon = self
                .last_reauthentication
                .is_some_and(|last| last.elapsed() < REAUTH_INTERVAL_MIN);
            if session.ends.is_none() || too_soon || self.in_exchange() {
                return Handshake::NotNow;
            }
            self.last_reauthentication = Some(Instant::now());
        }

        let Some(exchange) = self.sasl.mechanisms.start(mechanism) else {
            return Handshake::UnknownMechanism;
        };
        self.phase = Phase::Exchange(Exchange {
            mechanism: mechanism.to_owned(),
            raw: version == 0,
            exchange,
        });
        Handshake::Accepted
    }

    /// Processes a token of the client. Errors close the connection without a response.
    pub(crate) async fn token(
        &mut self,
        token: Bytes,
    ) -> Result<TokenOutcome, AuthenticationFailure> {
        let Phase::Exchange(mut exchange) = mem::replace(&mut self.phase, Phase::Start) else {
            return Err(AuthenticationFailure::TokenWithoutHandshake);
        };
        let before = self.session.as_ref();
        if before.is_some_and(|session| session.mechanism != exchange.mechanism) {
            self.phase = Phase::Exchange(exchange);
            return Err(AuthenticationFailure::MechanismChanged);
        }

        let now = wall_clock();
        let mechanism = exchange.mechanism.clone();
        let check = async move { (exchange.exchange.step(&token, now), exchange) };
        let (step, exchange) = aside::run(check).await;
        self.phase = Phase::Exchange(exchange);

        match step {
            Ok(ServerStep::Challenge(token)) => Ok(TokenOutcome::Challenge(token)),
            Ok(ServerStep::Done(token, login)) => match before {
                Some(session) if session.principal != login.principal => Ok(TokenOutcome::Failed {
                    message: format!(
                        "Cannot change principals during re-authentication from {}: {}",
                        java_name(&session.principal),
                        java_name(&login.principal)
                    ),
                    reason: AuthenticationFailure::PrincipalChanged {
                        old: Box::new(session.principal.clone()),
                        new: Box::new(login.principal),
                    },
                }),
                _ => {
                    let lifetime = self.start_session(mechanism, login, now);
                    Ok(TokenOutcome::Done(token, lifetime))
                }
            },
            Err(AuthError { message, reason }) => Ok(TokenOutcome::Failed {
                message: message.unwrap_or_else(|| {
                    format!(
                        "Authentication failed during authentication due to invalid credentials \
                         with SASL mechanism {mechanism}"
                    )
                }),
                reason: AuthenticationFailure::Rejected {
                    mechanism,
                    reason: reason.to_string(),
                },
            }),
        }
    }

    /// The principal of the last login.
    pub(crate) fn principal(&self) -> Option<&Principal> {
        self.session.as_ref().map(|session| &session.principal)
    }

    /// The SCRAM credential that the client has proven in its last login.
    pub(crate) fn scram(&self) -> Option<&Arc<ScramAuthentication>> {
        self.session.as_ref()?.scram.as_ref()
    }

    /// Starts a session and returns its length in milliseconds, 0 for no limit.
    fn start_session(&mut self, mechanism: String, login: Login, now: Timestamp) -> i64 {
        let configured = self.sasl.mechanisms.session_ms_max(&mechanism);
        let configured = configured.map(|ms| i64::try_from(ms).unwrap_or(i64::MAX));
        let credential = login.expires_at.map(|end| (end.0 - now.0).max(0));
        let lifetime = configured.into_iter().chain(credential).min();

        let length = lifetime.map(|ms| Duration::from_millis(ms.unsigned_abs()));
        self.session = Some(Session {
            principal: login.principal,
            mechanism,
            ends: length.and_then(|length| Instant::now().checked_add(length)),
            scram: login.scram,
        });
        self.phase = Phase::LoggedIn;
        lifetime.unwrap_or(0)
    }
}

/// Formats a principal as Java does in its messages about re-authentication.
fn java_name(principal: &Principal) -> String {
    format!("{}.{}", principal.kind, principal.name)
}

/// Logs a successful authentication. The level is debug, because a busy listener would fill the log
/// at info.
pub(crate) fn log_success(address: SocketAddr, listener: &str, state: &LoginState) {
    if let Some(session) = &state.session {
        tracing::debug!(
            "{address} authenticated on listener {listener} as {} with {}",
            OneLine(&session.principal.to_string()),
            session.mechanism
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kraftd_config::Scope;
    use kraftd_security::auth::NoCredentials;

    #[tokio::test]
    async fn token_is_checked_aside() {
        let entry = "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=b;";
        let texts = [
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("plain.sasl.jaas.config", entry),
        ];
        let scope = Scope::of(
            texts
                .map(|(key, text)| (key.to_owned(), text.to_owned()))
                .into(),
        );
        let (mechanisms, _) = Mechanisms::new(&scope, Arc::new(NoCredentials)).unwrap();
        let mut login = LoginState::new(Arc::new(SaslListener {
            mechanisms,
            frame_bytes_max: 100,
            failure_delay: Duration::ZERO,
        }));
        assert_eq!(login.handshake("PLAIN", 1), Handshake::Accepted);
        assert!(aside::is_used_by(login.token(Bytes::from_static(b"\0a\0b"))).await);
    }
}
