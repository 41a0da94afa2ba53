//! Why a certificate, a keystore or a private key cannot be read.
//!
//! Each message is a predicate, such as "has no certificate". The caller supplies the subject,
//! because only it knows the config or the peer that the bytes came from.

use std::fmt;

use kraftd_core::types::quote;
use thiserror::Error;

/// Why a certificate is rejected before its signature is checked. An `id` is an object identifier.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CertificateError {
    #[error("cannot be read: its {field} is malformed")]
    MalformedField { field: &'static str },
    #[error("has fields that its version {version} does not allow")]
    FieldsOfLaterVersion { version: u32 },
    #[error("names two different signature algorithms")]
    AlgorithmMismatch,
    #[error("has neither a subject nor a critical subjectAltName")]
    NoSubject,
    #[error("has the extension {id} twice")]
    DuplicateExtension { id: String },
    #[error("has the malformed extension {id}")]
    MalformedExtension { id: String },
    #[error("has the extension {id}, which must not be critical")]
    CriticalExtension { id: String },
}

/// Why bytes that a password protects are unusable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum DecryptError {
    #[error("is damaged or incomplete")]
    Damaged,
    /// The password is wrong. Corrupt bytes can look the same.
    #[error("is not encrypted with the configured passphrase")]
    Password,
    #[error(
        "is protected with an algorithm that kraftd does not support (it supports AES, 3DES and \
         RC2, with at most a million iterations)"
    )]
    Unsupported,
}

/// Why a keystore or truststore is unusable.
#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum StoreError {
    /// The file is incomplete, or in a format other than its first bytes indicate.
    #[error("{}", DecryptError::Damaged)]
    Damaged,
    #[error("has a different password, or needs one")]
    Password,
    #[error("has the key \"{}\" with a different password", quote(.alias))]
    KeyPassword { alias: String },
    #[error("must be a JKS or PKCS12 file, but it is {0}")]
    Format(ForeignFormat),
    /// The file uses an algorithm that kraftd does not support. Java may read it.
    #[error("{}", DecryptError::Unsupported)]
    UnsupportedAlgorithm,
    #[error("is encrypted with a public key")]
    PublicKeyEncryption,
    #[error(transparent)]
    Pem(#[from] PemError),
}

impl From<DecryptError> for StoreError {
    fn from(error: DecryptError) -> Self {
        match error {
            DecryptError::Damaged => Self::Damaged,
            DecryptError::Password => Self::Password,
            DecryptError::Unsupported => Self::UnsupportedAlgorithm,
        }
    }
}

/// What a file that is neither JKS nor PKCS12 appears to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ForeignFormat {
    Empty,
    Jceks,
    Pem,
    Unknown,
}

impl fmt::Display for ForeignFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Empty => "an empty file",
            Self::Jceks => "a JCEKS keystore",
            Self::Pem => "a PEM file",
            Self::Unknown => "not a keystore",
        })
    }
}

/// The rule of Kafka that a PEM text violates. A `label` comes from `pem::printable_label`.
#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum PemError {
    #[error("has a BEGIN line without its end")]
    UnfinishedBeginLine,
    #[error("has no END line for \"{label}\"")]
    NoEndLine { label: String },
    #[error("has a \"{label}\" section that is damaged (not base64)")]
    NotBase64 { label: String },
    #[error("has no \"BEGIN CERTIFICATE\" section")]
    NoCertificate,
    #[error("has no \"BEGIN PRIVATE KEY\" section")]
    NoKey,
    #[error("has several private keys")]
    SeveralKeys,
    #[error("has a private key that is not encrypted, but ssl.key.password is set")]
    NeedlessPassword,
    #[error("has an encrypted private key, but ssl.key.password is not set")]
    MissingPassword,
    #[error("has a \"{label}\" section, but Kafka reads only PKCS#8 keys")]
    NotPkcs8 { label: String },
}
