//! The server side of SCRAM.

use std::sync::Arc;

use kraftd_core::image::ScramCredential;
use kraftd_core::types::scram::ScramMechanism;
use kraftd_core::types::{Principal, Timestamp};

use super::messages::{ClientFinal, ClientFirst, encode};
use super::{TOKEN_EXTENSION, auth_message, constant_time_eq, xor};
use crate::auth::{
    AccountName, AuthError, Credentials, Login, SaslServerError, ScramAuthentication,
    ServerExchange, ServerStep, TokenCredential, random,
};

/// The longest message of a client. An exchange keeps the first message in memory, and real ones
/// have some 100 bytes.
const MESSAGE_BYTES_MAX: usize = 4096;

/// Creates salts for unknown users, so that clients cannot find out which users exist (Java rejects
/// unknown users one message earlier than wrong passwords). The same user gets the same salt again.
pub(in crate::auth) struct DecoySalts([u8; 32]);

impl DecoySalts {
    pub(in crate::auth) fn new() -> Self {
        Self(random::bytes())
    }

    fn salt(&self, mechanism: ScramMechanism, name: &str) -> Vec<u8> {
        let name = format!("{} {name}", mechanism.id());
        let hash = ScramMechanism::Sha256.hmac(&self.0, name.as_bytes());
        random::to_base36(hash.try_into().unwrap_or_default()).into_bytes()
    }
}

/// The server side of a SCRAM exchange.
pub(in crate::auth) struct Server {
    mechanism: ScramMechanism,
    credentials: Arc<dyn Credentials>,
    decoys: Arc<DecoySalts>,
    /// The server's challenge. It is set between the two messages of the client.
    challenge: Option<Challenge>,
}

pub(super) struct Challenge {
    account: Account,
    /// How the log names the user or the token.
    name: AccountName,
    salt: Vec<u8>,
    nonce: String,
    client_first: String,
    pub(super) server_first: String,
}

enum Account {
    User(String, ScramCredential),
    Token(TokenCredential),
    UnknownUser,
    UnknownToken,
}

impl Server {
    pub(in crate::auth) fn new(
        mechanism: ScramMechanism,
        credentials: Arc<dyn Credentials>,
        decoys: Arc<DecoySalts>,
    ) -> Self {
        Self {
            mechanism,
            credentials,
            decoys,
            challenge: None,
        }
    }

    /// Builds the server's first message. `nonce` is the server's part of the nonce.
    pub(super) fn challenge(
        &self,
        token: &[u8],
        now: Timestamp,
        nonce: &str,
    ) -> Result<Challenge, AuthError> {
        let first = ClientFirst::parse(token).ok_or(SaslServerError::ScramFirstMessageInvalid)?;
        let is_token = first.extension(TOKEN_EXTENSION);
        let is_token = is_token.is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let name = if is_token {
            AccountName::DelegationToken(first.name.clone())
        } else {
            AccountName::User(first.name.clone())
        };
        if first.authorization.is_some_and(|id| id != first.name) {
            let message = "Authentication failed: Client requested an authorization id that is \
                           different from username";
            return Err(AuthError {
                message: Some(message.to_owned()),
                reason: SaslServerError::ScramAuthorizationId(name),
            });
        }

        let account = if is_token {
            let token = self.credentials.token(&first.name);
            let token = token.filter(|token| token.expires_at > now);
            token.map_or(Account::UnknownToken, Account::Token)
        } else {
            let user = self.credentials.scram(self.mechanism, &first.name);
            user.map_or(Account::UnknownUser, |credential| {
                Account::User(first.name.clone(), credential)
            })
        };

        let (salt, iterations) = match &account {
            Account::User(_, credential) => (credential.salt.to_vec(), credential.iterations),
            _ => {
                let salt = self.decoys.salt(self.mechanism, &name.to_string());
                (salt, ScramMechanism::ITERATIONS_MIN)
            }
        };
        if iterations < ScramMechanism::ITERATIONS_MIN {
            let min = ScramMechanism::ITERATIONS_MIN;
            return Err(AuthError::from(SaslServerError::ScramWeakCredential {
                account: name,
                iterations,
                min,
            }));
        }

        let nonce = format!("{}{nonce}", first.nonce);
        Ok(Challenge {
            account,
            name,
            client_first: first.bare.to_owned(),
            server_first: format!("r={nonce},s={},i={iterations}", encode(&salt)),
            nonce,
            salt,
        })
    }

    pub(super) fn finish(
        &self,
        challenge: Challenge,
        token: &[u8],
    ) -> Result<ServerStep, AuthError> {
        let last = ClientFinal::parse(token).ok_or(SaslServerError::ScramFinalMessageInvalid)?;
        if last.nonce != challenge.nonce {
            return Err(SaslServerError::ScramNonceMismatch.into());
        }

        let name = challenge.name;
        let (stored, server) = match &challenge.account {
            Account::User(_, user) => (user.stored_key.to_vec(), user.server_key.to_vec()),
            // The ids of tokens are random, so a faster response reveals nothing, and a client
            // without a valid id cannot cause the expensive hash.
            Account::UnknownUser | Account::UnknownToken => (self.mechanism.hash(&[]), Vec::new()),
            Account::Token(TokenCredential { hmac: password, .. }) => {
                let iterations = ScramMechanism::ITERATIONS_MIN.unsigned_abs();
                let mechanism = self.mechanism;
                let salted = mechanism.salted(password.as_bytes(), &challenge.salt, iterations);
                let keys = mechanism.keys(&salted);
                (keys.stored, keys.server)
            }
        };

        let text = auth_message(
            &challenge.client_first,
            &challenge.server_first,
            last.without_proof,
        );
        let signature = self.mechanism.hmac(&stored, &text);
        let key = self.mechanism.hash(&xor(&signature, &last.proof));
        let is_proven = constant_time_eq(&key, &stored) && last.proof.len() == signature.len();

        let login = match challenge.account {
            Account::UnknownUser => return Err(SaslServerError::UnknownUser(name).into()),
            Account::UnknownToken => {
                return Err(SaslServerError::UnknownDelegationToken(name).into());
            }
            _ if !is_proven => return Err(SaslServerError::WrongPassword(name).into()),
            Account::User(user, credential) => Login {
                scram: Some(Arc::new(ScramAuthentication {
                    user: user.clone(),
                    mechanism: self.mechanism,
                    credential,
                })),
                ..Login::of_user(user, None)
            },
            Account::Token(token) => Login {
                principal: Principal {
                    token_authenticated: true,
                    ..token.owner
                },
                expires_at: Some(token.expires_at),
                scram: None,
            },
        };

        let signature = self.mechanism.hmac(&server, &text);
        let token = format!("v={}", encode(&signature)).into_bytes();
        Ok(ServerStep::Done(token, login))
    }
}

impl ServerExchange for Server {
    fn step(&mut self, token: &[u8], now: Timestamp) -> Result<ServerStep, AuthError> {
        if token.len() > MESSAGE_BYTES_MAX {
            return Err(SaslServerError::ScramMessageTooLong.into());
        }
        if let Some(challenge) = self.challenge.take() {
            return self.finish(challenge, token);
        }

        let challenge = self.challenge(token, now, &random::to_base36(random::bytes()))?;
        let token = challenge.server_first.clone().into_bytes();
        self.challenge = Some(challenge);
        Ok(ServerStep::Challenge(token))
    }
}
