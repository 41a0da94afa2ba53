//! Assertions (RFC 7523): tokens that prove this node's identity to the provider.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, EncodingKey};
use kraftd_core::types::Timestamp;
use pkcs8::PrivateKeyInfoRef;
use serde_json::{Value, json};
use uuid::Uuid;

use super::claims::{Claims, Jwt, decode};
use super::endpoint::check_allowed;
use crate::auth::pkcs::passwords::{self, Locked};
use crate::config::jvm::Options;
use crate::config::report::Report;
use crate::config::{Scope, Secret, Severity};

const PREFIX: &str = "sasl.oauthbearer.assertion.";
const ALLOWED_FILES: &str = "org.apache.kafka.sasl.oauthbearer.allowed.files";
const NO_KEY: &str = "has no private key in PKCS#8 PEM form";

/// Reads a file. An error is the end of a sentence about the file.
pub(super) type ReadFile = fn(&Path) -> Result<Vec<u8>, String>;

/// The source of assertions. Its files are read for each assertion, so they can be replaced.
#[derive(Clone)]
pub(super) enum Assertion {
    /// Another program writes them, such as the kubelet.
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
    seconds_before: i64,
    seconds_after: i64,
    has_id: bool,
}

fn text(scope: &Scope, name: &str) -> Option<String> {
    let text = scope.text(&format!("{PREFIX}{name}"));
    text.filter(|it| !it.is_empty())
}

fn path(report: &mut Report<'_>, name: &str, jvm: &Options) -> Option<PathBuf> {
    let path = text(report.scope, name)?;
    let path = std::path::absolute(&path).unwrap_or_else(|_| path.into());
    let key = format!("{PREFIX}{name}");
    check_allowed(report, &key, &path.to_string_lossy(), jvm, ALLOWED_FILES);
    Some(path)
}

impl Assertion {
    /// Whether an assertion replaces the client secret.
    pub(super) fn is_configured(scope: &Scope) -> bool {
        text(scope, "file").is_some() || text(scope, "claim.iss").is_some()
    }

    /// Reads the settings. If they are invalid, adds a finding and returns `None`.
    pub(super) fn read(report: &mut Report<'_>, jvm: &Options) -> Option<Self> {
        let scope = report.scope;
        if let Some(file) = path(report, "file", jvm) {
            return Some(Self::File(file));
        }
        let Some(key) = path(report, "private.key.file", jvm) else {
            let key = format!("{PREFIX}private.key.file");
            let fix = format!("set it, or {PREFIX}file");
            report.add_shown(Severity::Error, &key, "is required for an assertion", &fix);
            return None;
        };
        let claim = |name: &str| Some((name.into(), text(scope, &format!("claim.{name}"))?.into()));
        let seconds = |name: &str| scope.number(&format!("{PREFIX}claim.{name}.seconds"));
        let is_ec = text(scope, "algorithm").is_some_and(|it| it.eq_ignore_ascii_case("ES256"));
        Some(Self::Signed(Box::new(Signer {
            key,
            passphrase: text(scope, "private.key.passphrase").map(Secret),
            algorithm: match is_ec {
                true => Algorithm::ES256,
                false => Algorithm::RS256,
            },
            claims: ["aud", "iss", "sub"]
                .into_iter()
                .filter_map(claim)
                .collect(),
            template: path(report, "template.file", jvm),
            seconds_before: seconds("nbf").unwrap_or_default(),
            seconds_after: seconds("exp").unwrap_or_default(),
            has_id: scope.boolean(&format!("{PREFIX}claim.jti.include")),
        })))
    }

    /// # Errors
    /// A sentence that names the invalid file and its key.
    pub(super) fn create(&self, now: Timestamp, read: ReadFile) -> Result<String, String> {
        match self {
            Self::Signed(signer) => signer.create(now, read),
            Self::File(path) => load("file", path, read, |text| {
                Jwt::parse(text.trim()).map_err(|rule| format!("is no JWT: {rule}"))?;
                Ok(text.trim().to_owned())
            }),
        }
    }
}

fn load<T>(
    name: &str,
    path: &Path,
    read: ReadFile,
    parse: impl FnOnce(&str) -> Result<T, String>,
) -> Result<T, String> {
    let value = read(path).and_then(|bytes| parse(&String::from_utf8_lossy(&bytes)));
    value.map_err(|rule| format!("the file {} of {PREFIX}{name} {rule}", path.display()))
}

impl Signer {
    /// As in Kafka, the template replaces configured claims, and the times replace both.
    fn create(&self, now: Timestamp, read: ReadFile) -> Result<String, String> {
        let (mut header, mut claims) = (Claims::new(), self.claims.clone());
        if let Some(path) = &self.template {
            let [more_header, more_claims] = load("template.file", path, read, template)?;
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
        let parts = [header, claims].map(|it| URL_SAFE_NO_PAD.encode(Value::from(it).to_string()));
        let signed = parts.join(".");
        let sign = |pem: &str| self.sign(&signed, pem);
        let signature = load("private.key.file", &self.key, read, sign)?;
        Ok(format!("{signed}.{signature}"))
    }

    fn sign(&self, message: &str, pem: &str) -> Result<String, String> {
        let is_encrypted = pem.contains("BEGIN ENCRYPTED");
        // As in Kafka, the lines BEGIN and END are optional.
        let section = pem.split("PRIVATE KEY-----").nth(1).unwrap_or(pem);
        let der = decode(section.split_once("-----").map_or(section, |it| it.0)).ok_or(NO_KEY)?;
        let der = match &self.passphrase {
            None if is_encrypted => return Err("is encrypted, but no passphrase is set".into()),
            None => der,
            Some(passphrase) => {
                passwords::decrypt_key(&der, &passphrase.0).map_err(|it| match it {
                    Locked::Unsupported => passwords::UNSUPPORTED,
                    _ => "is not encrypted with the configured passphrase",
                })?
            }
        };
        let info = PrivateKeyInfoRef::try_from(&der[..]).map_err(|_| NO_KEY)?;
        let key = match self.algorithm {
            Algorithm::ES256 => EncodingKey::from_ec_der(&der),
            _ => EncodingKey::from_rsa_der(info.private_key.as_bytes()),
        };
        let algorithm = self.algorithm;
        jsonwebtoken::crypto::sign(message.as_bytes(), &key, algorithm).map_err(|_| {
            format!("has no key for {algorithm:?}: RS256 needs RSA from 2048 bits, ES256 P-256")
        })
    }
}

/// The header and the claims in a template.
fn template(text: &str) -> Result<[Claims; 2], String> {
    let whole: Claims = serde_json::from_str(text).map_err(|_| "is not a JSON object")?;
    let part = |name: &str| match whole.get(name) {
        None | Some(Value::Null) => Ok(Claims::new()),
        Some(Value::Object(members)) => Ok(members.clone()),
        Some(_) => Err(format!("has a '{name}' that is not a JSON object")),
    };
    Ok([part("header")?, part("payload")?])
}
