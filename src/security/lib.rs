//! Who the other side of a connection is: certificates, TLS and SASL.
//!
//! | module | has |
//! |---|---|
//! | [`transport`] | plain and TLS streams, trust in certificates, identity providers, Kubernetes |
//! | [`auth`] | SASL mechanisms and principals |
//! | [`pki`] | the parsers of certificates, keystores and private keys |
//!
//! A module imports only modules below it in this table. What a principal may do is decided in
//! `kraftd-core`, which has the ACLs.

// `println!` panics if stdout is closed or full; only `cli` prints, and handles these errors.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod auth;
pub mod pki;
#[cfg(test)]
mod tests;
pub mod transport;
