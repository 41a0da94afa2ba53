//! The errors of config providers. They name paths and keys, but never a value that was read.

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use kraftd_core::types::quote;

use crate::java_pattern::SyntaxError;
use crate::properties::{FILE_BYTES_MAX, Malformed, ReadError};

/// Why a provider of `config.providers` cannot be created.
#[derive(Debug, thiserror::Error)]
pub(super) enum SetupError {
    #[error(
        "kraftd supports Kafka's EnvVarConfigProvider, FileConfigProvider and \
         DirectoryConfigProvider, and Strimzi's providers for Kubernetes; other classes are Java \
         plugins"
    )]
    UnknownClass,
    #[error("is not a regular expression that kraftd supports: {0}")]
    InvalidAllowlist(SyntaxError),
    #[error("{} is not absolute", quote(.path))]
    RelativeAllowedPath { path: String },
    #[error("{}: {cause}", quote(.path))]
    InaccessibleAllowedPath { path: String, cause: io::Error },
}

/// Why the variables of a value cannot be replaced.
#[derive(Debug, thiserror::Error)]
pub(super) enum ResolveError {
    #[error("is longer than {FILE_BYTES_MAX} bytes with its variables replaced")]
    TooLong,
    #[error("EnvVarConfigProvider takes no path, but the variable has \"{}\"", quote(.path))]
    UnexpectedPath { path: String },
    #[error("cannot read properties from {}: {cause}", quoted_path(.path))]
    UnreadableProperties { path: PathBuf, cause: ReadError },
    #[error("cannot read properties from {}: {cause}", quoted_path(.path))]
    MalformedProperties { path: PathBuf, cause: Malformed },
    #[error("cannot read properties from {}: byte {position} is not UTF-8", quoted_path(.path))]
    PropertiesNotUtf8 { path: PathBuf, position: usize },
    #[error("cannot read {}: {cause}", quoted_path(.path))]
    UnreadableFile { path: PathBuf, cause: ReadError },
    #[error("{} is not UTF-8", quoted_path(.path))]
    NotUtf8 { path: PathBuf },
    #[error("\"{}\" is not NAMESPACE/NAME or NAME in lower case", quote(.path))]
    InvalidObjectName { path: String },
    #[error("\"{}\" is not a valid pattern of keys", quote(.pattern))]
    InvalidKeyPattern { pattern: String },
    /// All variables that read the same object share the error of its one request.
    #[error("{cause:#}")]
    Kubernetes { cause: Rc<anyhow::Error> },
}

fn quoted_path(path: &Path) -> String {
    quote(&path.display().to_string())
}
