//! Assertions (RFC 7523): tokens that prove this node's identity to the provider.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, EncodingKey};
use kraftd_core::types::Timestamp;
use pkcs8::PrivateKeyInfoRef;
use serde_json::{Value, json};
use uuid::Uuid;

use super::claims::{Claims, Jwt, decode_base64};
use super::endpoint::check_allowed;
use super::error::TokenError;
use crate::pki::{self, DecryptError};
use kraftd_config::jvm::Options;
use kraftd_config::report::Report;
use kraftd_config::{Scope, Secret, Severity};

const CONFIG_PREFIX: &str = "sasl.oauthbearer.assertion.";
const ALLOWED_FILES_PROPERTY: &str = "org.apache.kafka.sasl.oauthbearer.allowed.files";

/// Reads a file. The message of an error follows the file's name, as in "cannot be read".
pub(super) type ReadFile = fn(&Path) -> anyhow::Result<Vec<u8>>;

/// A file for an assertion is unusable. The error holds no part of its content.
#[derive(Debug, thiserror::Error)]
#[error("the file {} of {CONFIG_PREFIX}{config} {problem}", .path.display())]
pub struct AssertionError {
    path: PathBuf,
    /// The config that names the file, without [`CONFIG_PREFIX`].
    config: &'static str,
    problem: FileProblem,
}

#[derive(Debug, thiserror::Error)]
enum FileProblem {
    #[error("{0:#}")]
    Unreadable(anyhow::Error),
    #[error("is not a JWT: {0}")]
    NotJwt(TokenError),
    #[error("has no private key in PKCS#8 PEM form")]
    NoKey,
    #[error("is encrypted, but no passphrase is set")]
    NoPassphrase,
    #[error("{0}")]
    Decryption(DecryptError),
    #[error("has no key for {0:?}: RS256 needs RSA from 2048 bits, ES256 P-256")]
    WrongKeyType(Algorithm),
    #[error("is not a JSON object")]
    TemplateNotObject,
    #[error("has a '{name}' that is not a JSON object")]
    TemplatePartNotObject { name: &'static str },
}

/// The source of assertions. Its files are read for each assertion, so they can be replaced.
#[derive(Clone)]
pub(super) enum Assertion {
    /// A file to which another program writes the assertions, such as the kubelet.
    File(PathBuf),
    Signed(Box<Signer>),
}

#[derive(Clone)]
pub(super) struct Signer {
    key: PathBuf,
    passphrase: Option<Secret>,
    algorithm: Algorithm,
    claims: Claims,
    template: Option<PathBuf>,
    /// How long before and after its creation an assertion is valid.
    seconds_before: i64,
    seconds_after: i64,
    /// Whether each assertion gets a random `jti` claim.
    has_id: bool,
}

fn config_text(scope: &Scope, name: &str) -> Option<String> {
    let text = scope.text(&format!("{CONFIG_PREFIX}{name}"));
    text.filter(|text| !text.is_empty())
}

/// The absolute path in the config `name`. Adds a finding if the JVM options do not allow the file.
fn config_path(report: &mut Report<'_>, name: &str, jvm: &Options) -> Option<PathBuf> {
    let path = config_text(report.scope, name)?;
    let path = std::path::absolute(&path).unwrap_or_else(|_| path.into());
    let key = format!("{CONFIG_PREFIX}{name}");
    check_allowed(
        report,
        &key,
        &path.to_string_lossy(),
        jvm,
        ALLOWED_FILES_PROPERTY,
    );
    Some(path)
}

impl Assertion {
    /// Whether an assertion replaces the client secret.
    pub(super) fn is_configured(scope: &Scope) -> bool {
        config_text(scope, "file").is_some() || config_text(scope, "claim.iss").is_some()
    }

    /// Reads the configs. If they are invalid, adds a finding and returns `None`.
    pub(super) fn read(report: &mut Report<'_>, jvm: &Options) -> Option<Self> {
        let scope = report.scope;
        if let Some(file) = config_path(report, "file", jvm) {
            return Some(Self::File(file));
        }
        let Some(key) = config_path(report, "private.key.file", jvm) else {
            let key = format!("{CONFIG_PREFIX}private.key.file");
            let fix = format!("set either this config or {CONFIG_PREFIX}file");
            let rule = "is required to sign the assertion (JWT) for the identity provider";
            report.add_shown(Severity::Error, &key, rule, &fix);
            return None;
        };

        let claim = |name: &str| {
            Some((
                name.into(),
                config_text(scope, &format!("claim.{name}"))?.into(),
            ))
        };
        let seconds = |name: &str| scope.number(&format!("{CONFIG_PREFIX}claim.{name}.seconds"));
        let algorithm = match config_text(scope, "algorithm") {
            Some(name) if name.eq_ignore_ascii_case("ES256") => Algorithm::ES256,
            _ => Algorithm::RS256,
        };
        let claims = ["aud", "iss", "sub"].into_iter().filter_map(claim);
        Some(Self::Signed(Box::new(Signer {
            key,
            passphrase: config_text(scope, "private.key.passphrase").map(Secret),
            algorithm,
            claims: claims.collect(),
            template: config_path(report, "template.file", jvm),
            seconds_before: seconds("nbf").unwrap_or_default(),
            seconds_after: seconds("exp").unwrap_or_default(),
            has_id: scope.boolean(&format!("{CONFIG_PREFIX}claim.jti.include")),
        })))
    }

    /// Reads or signs a new assertion.
    ///
    /// # Errors
    /// If one of the files is unusable.
    pub(super) fn create(&self, now: Timestamp, read: ReadFile) -> Result<String, AssertionError> {
        match self {
            Self::Signed(signer) => signer.create(now, read),
            Self::File(path) => load_file("file", path, read, |text| {
                Jwt::parse(text.trim()).map_err(FileProblem::NotJwt)?;
                Ok(text.trim().to_owned())
            }),
        }
    }
}

/// Reads and parses the file of `config`. An error names both.
fn load_file<T>(
    config: &'static str,
    path: &Path,
    read: ReadFile,
    parse: impl FnOnce(&str) -> Result<T, FileProblem>,
) -> Result<T, AssertionError> {
    let bytes = read(path).map_err(FileProblem::Unreadable);
    let value = bytes.and_then(|bytes| parse(&String::from_utf8_lossy(&bytes)));
    value.map_err(|problem| AssertionError {
        path: path.to_owned(),
        config,
        problem,
    })
}

impl Signer {
    /// Signs a new assertion. As in Kafka, the template replaces configured claims, and the
    /// computed `iat`, `nbf` and `exp` replace those of the template.
    fn create(&self, now: Timestamp, read: ReadFile) -> Result<String, AssertionError> {
        let mut header = Claims::new();
        let mut claims = self.claims.clone();
        if let Some(path) = &self.template {
            let [more_header, more_claims] =
                load_file("template.file", path, read, parse_template)?;
            header.extend(more_header);
            claims.extend(more_claims);
        }

        header.insert("alg".into(), json!(self.algorithm));
        header.insert("typ".into(), json!("JWT"));
        let now = now.0 / 1000;
        claims.insert("iat".into(), json!(now));
        claims.insert("nbf".into(), json!(now - self.seconds_before));
        claims.insert("exp".into(), json!(now + self.seconds_after));
        if self.has_id {
            claims.insert("jti".into(), json!(Uuid::new_v4().to_string()));
        }

        let parts =
            [header, claims].map(|part| URL_SAFE_NO_PAD.encode(Value::from(part).to_string()));
        let signed = parts.join(".");
        let sign = |pem: &str| self.sign(&signed, pem);
        let signature = load_file("private.key.file", &self.key, read, sign)?;
        Ok(format!("{signed}.{signature}"))
    }

    fn sign(&self, message: &str, pem: &str) -> Result<String, FileProblem> {
        // As in Kafka, the lines BEGIN and END are optional.
        let section = pem.split("PRIVATE KEY-----").nth(1).unwrap_or(pem);
        let body = section
            .split_once("-----")
            .map_or(section, |(body, _)| body);
        let der = decode_base64(body).ok_or(FileProblem::NoKey)?;

        let der = match &self.passphrase {
            None if pem.contains("BEGIN ENCRYPTED") => return Err(FileProblem::NoPassphrase),
            None => der,
            Some(passphrase) => {
                pki::decrypt_key(&der, &passphrase.0).map_err(|error| match error {
                    // A key that is not encrypted at all looks like a corrupt one.
                    DecryptError::Damaged => FileProblem::Decryption(DecryptError::Password),
                    other => FileProblem::Decryption(other),
                })?
            }
        };

        let info = PrivateKeyInfoRef::try_from(&der[..]).map_err(|_| FileProblem::NoKey)?;
        let key = match self.algorithm {
            Algorithm::ES256 => EncodingKey::from_ec_der(&der),
            _ => EncodingKey::from_rsa_der(info.private_key.as_bytes()),
        };
        jsonwebtoken::crypto::sign(message.as_bytes(), &key, self.algorithm)
            .map_err(|_| FileProblem::WrongKeyType(self.algorithm))
    }
}

/// The header and the claims in a template.
fn parse_template(text: &str) -> Result<[Claims; 2], FileProblem> {
    let whole: Claims = serde_json::from_str(text).map_err(|_| FileProblem::TemplateNotObject)?;
    let part = |name: &'static str| match whole.get(name) {
        None | Some(Value::Null) => Ok(Claims::new()),
        Some(Value::Object(members)) => Ok(members.clone()),
        Some(_) => Err(FileProblem::TemplatePartNotObject { name }),
    };
    Ok([part("header")?, part("payload")?])
}
