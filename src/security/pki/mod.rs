//! The parsers of certificates, keystores and private keys: X.509, DER, PEM, PKCS#12 and JKS.
//!
//! What they read decides who is authenticated, and as which principal. They can be audited alone:
//! this module imports no other module of its crate, does no IO, reads no clock and writes no log.
//!
//! # Interface
//!
//! | function | input | result |
//! |---|---|---|
//! | `Certificate::parse` | DER, also from unauthenticated peers | the fields of a certificate |
//! | `Name::parse` | DER: a CA that a server names | a distinguished name |
//! | `PublicKey::parse` | DER: a SubjectPublicKeyInfo | the type and the bytes of a key |
//! | `read_store` | a JKS or PKCS#12 file, and its passwords | keys and trusted certificates |
//! | `pem_certificates`, `pem_key` | PEM text | certificates in DER; one PKCS#8 key |
//! | `decrypt_key` | an encrypted PKCS#8 key, and its password | the plain key |
//!
//! The other exports are the types of these results and errors, two of Java's rules for names
//! (`normalize_name`, `is_host_name`), and `wrap`, which writes a DER value. A parsed certificate
//! is not yet trusted: `transport::tls` verifies signatures, paths, dates and host names.
//!
//! # What to audit
//!
//! * A certificate is read completely or rejected (`der`, `x509`). A subject that is read in part
//!   would be the name of another principal.
//! * The text of a name is Java's, and two names are equal only if they are in Java (`x509::name`).
//! * A malformed extension never lifts a restriction (`x509::extensions`).
//! * No input causes a panic or unbounded work. `der` limits nesting, and `passwords` limits the
//!   cost of a key derivation.
//! * The integrity of a keystore is checked whenever Java checks it (`jks`, `pkcs12`).
//! * No error and no `Debug` output contains a password or a part of a private key.
//!
//! `make fuzz` feeds these parsers, and `make diff-jdks` compares the verdicts with those of JDKs.

mod content;
mod der;
mod error;
pub(crate) mod fuzz;
mod jks;
mod passwords;
mod pem;
mod pkcs12;
mod stores;
mod x509;

pub(crate) use content::{KeyEntry, StoreContent};
// Tests build and corrupt certificates.
#[cfg(test)]
pub(crate) use der::{BITS, OCTETS, OID, SET, Value};
pub(crate) use der::{INTEGER, SEQUENCE, wrap};
pub use error::CertificateError;
pub(crate) use error::{DecryptError, ForeignFormat, PemError, StoreError};
pub(crate) use passwords::decrypt_key;
pub(crate) use stores::{pem_certificates, pem_key, read_store};
pub(crate) use x509::{
    Algorithm, Certificate, Extensions, GeneralName, KeyType, Name, Pss, PublicKey, SubjectFormat,
    is_host_name, normalize_name,
};
