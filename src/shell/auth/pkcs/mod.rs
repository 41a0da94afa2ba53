//! The encoding and the encryption that certificates, stores and private keys share.

pub(crate) mod der;
pub(crate) mod passwords;
