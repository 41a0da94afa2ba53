//! The client side of SCRAM.

use kraftd_core::types::scram::ScramMechanism;

use super::messages::{ServerFinal, ServerFirst, encode, encode_name};
use super::{TOKEN_EXTENSION, auth_message, constant_time_eq, xor};
use crate::auth::{ClientExchange, SaslClientError, random};

/// The maximum number of iterations that a server can request: far above that of Kafka's tools, and
/// computed in less than a second.
const ITERATIONS_MAX: u32 = 1_000_000;

/// The client side of a SCRAM exchange.
pub(in crate::auth) struct Client {
    mechanism: ScramMechanism,
    password: String,
    nonce: String,
    /// The client's first message, without its header.
    first: String,
    state: State,
}

enum State {
    Start,
    FirstSent,
    /// The expected signature, which proves that the server knows the credential.
    ProofSent(Vec<u8>),
    Over,
}

impl Client {
    /// Creates the client side of an exchange. With `is_token`, the name is the id of a delegation
    /// token, and the password its HMAC.
    pub(in crate::auth) fn new(
        mechanism: ScramMechanism,
        name: &str,
        password: &str,
        is_token: bool,
    ) -> Self {
        let nonce = random::to_base36(random::bytes());
        Self::with_nonce(mechanism, name, password, is_token, &nonce)
    }

    pub(super) fn with_nonce(
        mechanism: ScramMechanism,
        name: &str,
        password: &str,
        is_token: bool,
        nonce: &str,
    ) -> Self {
        let mut first = format!("n={},r={nonce}", encode_name(name));
        if is_token {
            first.push_str(&format!(",{TOKEN_EXTENSION}=true"));
        }
        Self {
            mechanism,
            password: password.to_owned(),
            nonce: nonce.to_owned(),
            first,
            state: State::Start,
        }
    }

    /// The client's last message, and the signature that the server must return.
    fn prove(&self, challenge: &[u8]) -> Result<(Vec<u8>, Vec<u8>), SaslClientError> {
        let server =
            ServerFirst::parse(challenge).ok_or(SaslClientError::ScramFirstMessageInvalid)?;
        if !server.nonce.starts_with(&self.nonce) {
            return Err(SaslClientError::ScramNonceMismatch);
        }

        // With few iterations, a false server could cheaply guess the password from the proof.
        let min = ScramMechanism::ITERATIONS_MIN.unsigned_abs();
        let iterations = server.iterations;
        if !(min..=ITERATIONS_MAX).contains(&iterations) {
            return Err(SaslClientError::ScramIterations {
                requested: iterations,
                min,
                max: ITERATIONS_MAX,
            });
        }

        let mechanism = self.mechanism;
        let salted = mechanism.salted(self.password.as_bytes(), &server.salt, iterations);
        let keys = mechanism.keys(&salted);

        // "biws" is the header `n,,` in base64.
        let last = format!("c=biws,r={}", server.nonce);
        let text = auth_message(&self.first, server.text, &last);
        let client_key = mechanism.hmac(&salted, b"Client Key");
        let proof = xor(&client_key, &mechanism.hmac(&keys.stored, &text));
        let token = format!("{last},p={}", encode(&proof)).into_bytes();
        Ok((token, mechanism.hmac(&keys.server, &text)))
    }
}

impl ClientExchange for Client {
    fn step(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, SaslClientError> {
        match std::mem::replace(&mut self.state, State::Over) {
            State::Start => {
                self.state = State::FirstSent;
                Ok(Some(format!("n,,{}", self.first).into_bytes()))
            }
            State::FirstSent => {
                let (token, signature) = self.prove(challenge)?;
                self.state = State::ProofSent(signature);
                Ok(Some(token))
            }
            State::ProofSent(expected) => match ServerFinal::parse(challenge) {
                Some(ServerFinal::Signature(signature))
                    if constant_time_eq(&signature, &expected) =>
                {
                    Ok(None)
                }
                Some(ServerFinal::Signature(_)) => Err(SaslClientError::ScramSignatureInvalid),
                Some(ServerFinal::Error(error)) => Err(SaslClientError::ScramRejected {
                    server_error: error.to_owned(),
                }),
                None => Err(SaslClientError::ScramFinalMessageInvalid),
            },
            State::Over => Err(SaslClientError::ScramExchangeOver),
        }
    }
}
