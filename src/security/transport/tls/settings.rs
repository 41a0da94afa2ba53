//! The TLS configs of one listener, with all checks that need no file.

use std::path::PathBuf;
use std::sync::Arc;

use kraftd_core::types::quote;
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use crate::pki::SubjectFormat;
use kraftd_config::report::{Problem, Report};
use kraftd_config::{Scope, Secret, SecurityProtocol};

pub(super) const SUBJECT_FORMAT_CONFIG: &str = "kraftd.ssl.subject.names";

/// The location of a keystore or truststore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum KeystoreSource {
    /// A JKS or PKCS12 file.
    Store {
        path: PathBuf,
        password: Option<Secret>,
    },
    PemFile(PathBuf),
    /// PEM texts in the configuration: certificates, and the key of a key store.
    PemText {
        certificates: Secret,
        key: Option<Secret>,
    },
}

impl KeystoreSource {
    pub(super) fn path(&self) -> Option<&PathBuf> {
        match self {
            Self::Store { path, .. } | Self::PemFile(path) => Some(path),
            Self::PemText { .. } => None,
        }
    }
}

/// `ssl.client.auth`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientAuth {
    None,
    Requested,
    Required,
}

/// All TLS configs, without the content of the keystore and the truststore.
#[derive(Clone, Debug)]
pub(super) struct SslConfigs {
    /// The location of the keystore; `None` only for clients.
    pub(super) keys: Option<KeystoreSource>,
    pub(super) key_password: Option<Secret>,
    /// The location of the truststore; `None` for the public CAs that the system trusts.
    pub(super) trust: Option<KeystoreSource>,
    pub(super) client_auth: ClientAuth,
    pub(super) checks_host: bool,
    pub(super) is_strict: bool,
    pub(super) naming: SubjectFormat,
    pub(super) provider: Arc<CryptoProvider>,
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
}

impl SslConfigs {
    /// Reads the TLS configs. Returns `None` if a problem makes them unusable.
    pub(super) fn read(report: &mut Report<'_>, usage: TlsUsage) -> Option<Self> {
        let scope = report.scope;
        let keys = report.take(key_source(scope, usage));
        let trust = report.take(trust_source(scope));

        let client_auth = match usage {
            // On SASL listeners, only the config with the listener's prefix applies.
            TlsUsage::Listener(SecurityProtocol::SaslSsl)
                if scope.own("ssl.client.auth").is_none() =>
            {
                None
            }
            _ => scope.text("ssl.client.auth"),
        };
        let versions = enabled_versions(report);
        let provider = crypto_provider(report, &versions);

        Some(Self {
            keys: keys?,
            key_password: scope.secret("ssl.key.password"),
            trust: trust?,
            client_auth: match client_auth.as_deref() {
                Some("required") => ClientAuth::Required,
                Some("requested") => ClientAuth::Requested,
                _ => ClientAuth::None,
            },
            checks_host: checks_host(report),
            is_strict: scope.boolean("kraftd.ssl.strict.certificates"),
            naming: match scope.text(SUBJECT_FORMAT_CONFIG).as_deref() {
                Some("jdk17") => SubjectFormat::Jdk17,
                _ => SubjectFormat::Jdk25,
            },
            provider: provider?,
            versions,
        })
    }
}

/// Checks the type of a keystore or truststore, and returns whether it is PEM. PEM must be in
/// capitals; Java's own types may be in any case.
fn is_pem_type(scope: &Scope, key: &'static str) -> Result<bool, Problem> {
    let written = scope.text(key).unwrap_or_default();
    match written.to_ascii_uppercase().as_str() {
        "JKS" | "PKCS12" => Ok(false),
        "PEM" if written == "PEM" => Ok(true),
        "PEM" => Err(Problem::error(key, "must be in upper case", "write PEM")),
        _ => {
            let rule = "must be JKS, PKCS12 or PEM";
            let fix = "convert the file with: keytool -importkeystore -deststoretype PKCS12";
            Err(Problem::dead(key, rule, fix))
        }
    }
}

fn key_source(scope: &Scope, usage: TlsUsage) -> Result<Option<KeystoreSource>, Problem> {
    const PATH: &str = "ssl.keystore.location";
    const PASSWORD: &str = "ssl.keystore.password";
    const KEY: &str = "ssl.keystore.key";
    const CHAIN: &str = "ssl.keystore.certificate.chain";

    let is_pem = is_pem_type(scope, "ssl.keystore.type")?;
    let path = scope.text(PATH);
    let password = scope.secret(PASSWORD);
    let key = scope.secret(KEY);
    let chain = scope.secret(CHAIN);
    if is_pem && password.is_some() {
        let rule = "must not be set for a PEM keystore";
        let fix = "remove it; the password of an encrypted key is ssl.key.password";
        return Err(Problem::error(PASSWORD, rule, fix));
    }

    match (path, key, chain) {
        (_, Some(_), _) if !is_pem => {
            let rule = "needs ssl.keystore.type=PEM";
            Err(Problem::error(KEY, rule, "set the type to PEM"))
        }
        (_, Some(_), None) => {
            let rule = "needs ssl.keystore.certificate.chain too";
            let fix = "set ssl.keystore.certificate.chain to the certificates";
            Err(Problem::error(KEY, rule, fix))
        }
        (Some(_), Some(_), _) => {
            let rule = "must not be set together with ssl.keystore.key";
            Err(Problem::error(PATH, rule, "remove one of them"))
        }
        (None, Some(key), Some(certificates)) => Ok(Some(KeystoreSource::PemText {
            certificates,
            key: Some(key),
        })),
        (_, None, Some(_)) => {
            let rule = "needs ssl.keystore.key too";
            let fix = "set ssl.keystore.key to the private key";
            Err(Problem::error(CHAIN, rule, fix))
        }
        (Some(path), None, None) if is_pem => Ok(Some(KeystoreSource::PemFile(path.into()))),
        (Some(path), None, None) => match password {
            Some(_) => Ok(Some(KeystoreSource::Store {
                path: path.into(),
                password,
            })),
            None => {
                let rule = "is needed to open the keystore";
                let fix = "set it, or set ssl.keystore.type=PEM if the keystore is a PEM file";
                Err(Problem::error(PASSWORD, rule, fix))
            }
        },
        (None, None, None) if usage == TlsUsage::Client && password.is_none() => Ok(None),
        (None, None, None) => {
            let rule = "is not set, and a TLS listener needs a private key and its certificate";
            let fix = "set it to a keystore (JKS, PKCS12, or PEM with ssl.keystore.type=PEM)";
            Err(match password {
                Some(_) => Problem::error(PATH, rule, fix),
                None => Problem::dead(PATH, rule, fix),
            })
        }
    }
}

fn trust_source(scope: &Scope) -> Result<Option<KeystoreSource>, Problem> {
    const PATH: &str = "ssl.truststore.location";
    const PASSWORD: &str = "ssl.truststore.password";
    const CERTIFICATES: &str = "ssl.truststore.certificates";

    let is_pem = is_pem_type(scope, "ssl.truststore.type")?;
    let path = scope.text(PATH);
    let password = scope.secret(PASSWORD);
    let certificates = scope.secret(CERTIFICATES);
    if is_pem && password.is_some() {
        let rule = "must not be set for a PEM truststore";
        return Err(Problem::error(PASSWORD, rule, "remove it"));
    }

    match (path, certificates) {
        (_, Some(_)) if !is_pem => {
            let rule = "needs ssl.truststore.type=PEM";
            Err(Problem::error(CERTIFICATES, rule, "set the type to PEM"))
        }
        (Some(_), Some(_)) => {
            let rule = "must not be set together with ssl.truststore.certificates";
            Err(Problem::error(PATH, rule, "remove one of them"))
        }
        (None, Some(certificates)) => Ok(Some(KeystoreSource::PemText {
            certificates,
            key: None,
        })),
        (Some(path), None) if is_pem => Ok(Some(KeystoreSource::PemFile(path.into()))),
        (Some(path), None) => Ok(Some(KeystoreSource::Store {
            path: path.into(),
            password,
        })),
        (None, None) if password.is_some() => {
            let rule = "is set without ssl.truststore.location";
            let fix = "set the location, or remove the password";
            Err(Problem::error(PASSWORD, rule, fix))
        }
        (None, None) => Ok(None),
    }
}

fn checks_host(report: &mut Report<'_>) -> bool {
    const KEY: &str = "ssl.endpoint.identification.algorithm";
    let algorithm = report.scope.text(KEY).unwrap_or_default();
    if !algorithm.is_empty() && !algorithm.eq_ignore_ascii_case("https") {
        let rule = "must be https, or empty to accept certificates for any host";
        report.add(Problem::dead(KEY, rule, "set it to https"));
    }
    !algorithm.is_empty()
}

/// The TLS versions in `ssl.enabled.protocols`. Old versions, which Java has disabled, cause a
/// warning.
fn enabled_versions(report: &mut Report<'_>) -> Vec<&'static SupportedProtocolVersion> {
    const KEY: &str = "ssl.enabled.protocols";
    let names = report.scope.list(KEY);
    if names.is_empty() {
        return rustls::ALL_VERSIONS.to_vec();
    }

    let mut enabled = Vec::new();
    let mut ignored = Vec::new();
    for name in names {
        match name.as_str() {
            "TLSv1.2" => enabled.push(&rustls::version::TLS12),
            "TLSv1.3" => enabled.push(&rustls::version::TLS13),
            "SSLv2Hello" | "SSLv3" | "TLSv1" | "TLSv1.1" => ignored.push(name),
            _ => {
                let rule = format!("has the unknown protocol \"{}\"", quote(&name));
                report.add(Problem::dead(KEY, rule, "use TLSv1.2 and TLSv1.3"));
            }
        }
    }

    if !ignored.is_empty() {
        let names = ignored.join(", ");
        let fix = "use TLSv1.2 and TLSv1.3";
        if enabled.is_empty() {
            let rule = format!("has only protocols that are no longer secure: {names}");
            report.add(Problem::dead(KEY, rule, fix));
        } else {
            let rule = format!("has protocols that are ignored, as they are not secure: {names}");
            report.add(Problem::warning(KEY, rule, fix));
        }
    }
    enabled
}

/// The cryptography provider, with the suites of `ssl.cipher.suites` in order.
fn crypto_provider(
    report: &mut Report<'_>,
    versions: &[&'static SupportedProtocolVersion],
) -> Option<Arc<CryptoProvider>> {
    const KEY: &str = "ssl.cipher.suites";
    let mut provider = default_provider();
    let names = report.scope.list(KEY);
    if names.is_empty() {
        return Some(Arc::new(provider));
    }

    let mut enabled = Vec::new();
    let mut unknown = Vec::new();
    for name in names {
        let mut suites = provider.cipher_suites.iter();
        match suites.find(|suite| suite_name(suite) == name) {
            Some(suite) => enabled.push(*suite),
            None => unknown.push(name),
        }
    }

    let known: Vec<_> = provider.cipher_suites.iter().map(suite_name).collect();
    let fix = format!("choose from {}", known.join(", "));
    let is_usable = |suite: &SupportedCipherSuite| versions.contains(&suite.version());
    if !enabled.iter().any(is_usable) {
        let rule = "has no cipher suite that kraftd can use with ssl.enabled.protocols";
        report.add(Problem::dead(KEY, rule, fix));
        return None;
    }
    if !unknown.is_empty() {
        let unknown = quote(&unknown.join(", "));
        let rule = format!("has cipher suites that are ignored: {unknown}");
        report.add(Problem::warning(KEY, rule, fix));
    }

    provider.cipher_suites = enabled;
    Some(Arc::new(provider))
}

/// The IANA name of a cipher suite, which Java uses too.
fn suite_name(suite: &SupportedCipherSuite) -> String {
    let name = format!("{:?}", suite.suite());
    name.replacen("TLS13_", "TLS_", 1)
}

/// The connections for which the TLS configs are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TlsUsage {
    /// A listener, and connections to other controllers.
    Listener(SecurityProtocol),
    /// Outgoing connections only. They need no key of their own.
    Client,
}
