//! SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802) as in Kafka: no channel binding, and passwords in
//! UTF-8 without SASLprep.

mod client;
mod messages;
mod server;
#[cfg(test)]
mod tests;

pub(super) use client::Client;
use kraftd_core::image::{Image, ScramCredential};
use kraftd_core::types::ScramMechanism;
pub(super) use messages::is_name;
pub(super) use server::{DecoySalts, Server};

/// The extension of a client that authenticates with a delegation token (KIP-48).
pub(super) const TOKEN_EXTENSION: &str = "tokenauth";

/// Whether the password matches a SCRAM credential of the user. An unknown user takes as long as
/// one with the default number of iterations.
#[must_use]
pub fn is_scram_password(image: &Image, user: &str, password: &str) -> bool {
    let matches = |mechanism: ScramMechanism| {
        let known = image.scram().get(&(user.to_owned(), mechanism.id()));
        let known = known.filter(|known| known.iterations >= ScramMechanism::ITERATIONS_MIN);
        is_password_of(mechanism, known, password)
    };
    matches(ScramMechanism::Sha256) || matches(ScramMechanism::Sha512)
}

/// Whether `known` was derived from the password. It does the same work without a credential.
pub(super) fn is_password_of(
    mechanism: ScramMechanism,
    known: Option<&ScramCredential>,
    password: &str,
) -> bool {
    let salt = known.map_or(&[][..], |known| &known.salt);
    let iterations = known.map_or(ScramMechanism::ITERATIONS_MIN, |known| known.iterations);
    let salted = mechanism.salted(password.as_bytes(), salt, iterations.unsigned_abs());
    known.is_some_and(|known| constant_time_eq(&mechanism.keys(&salted).stored, &known.stored_key))
}

/// The `AuthMessage` of RFC 5802, which the client's proof and the server's signature cover.
fn auth_message(client_first: &str, server_first: &str, client_final: &str) -> Vec<u8> {
    [client_first, server_first, client_final]
        .join(",")
        .into_bytes()
}

/// Compares in constant time.
fn constant_time_eq(one: &[u8], other: &[u8]) -> bool {
    let pairs = one.iter().zip(other);
    let difference = pairs.fold(0, |sum, (one, other)| {
        std::hint::black_box(sum | (one ^ other))
    });
    one.len() == other.len() && difference == 0
}

fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    let pairs = one.iter().zip(other);
    pairs.map(|(one, other)| one ^ other).collect()
}
