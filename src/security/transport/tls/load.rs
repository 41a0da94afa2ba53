//! Builds the TLS state of a listener from its configs, its keystore and its truststore.

use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;

use kraftd_core::types::quote;
use rustls::client::Resumption;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, ServerConfig};

use super::expiry::Urgency;
use super::own::{LocalKey, LocalKeys};
use super::principals::{self, CHECK_ACLS_FIX, PrincipalMapper};
use super::rules::Rules;
use super::settings::{ClientAuth, KeystoreSource, SslConfigs, TlsUsage};
use super::trust::Truststore;
use super::verify::{ClientVerifier, ServerVerifier};
use super::{outdated, signature, sources, words};
use crate::pki::{Certificate, StoreContent, SubjectFormat};
use crate::transport::wall_clock;
use kraftd_config::report::{Problem, Report};
use kraftd_config::{Finding, Scope, SecurityProtocol, Severity, jvm};

/// Everything that TLS handshakes need, built from the `ssl.*` configs, the keystore and the
/// truststore. A reload replaces it as a whole.
pub(super) struct TlsContext {
    pub(super) server: Arc<ServerConfig>,
    /// The config of outgoing connections, without the keys, which each connection adds.
    pub(super) client: ClientConfig,
    pub(super) keys: Arc<LocalKeys>,
    /// The mapping from certificates to principals; `None` if principals come from SASL.
    pub(super) principals: Option<PrincipalMapper>,
    /// All entries of the keystore.
    pub(super) entries: Vec<KeystoreEntry>,
    pub(super) has_trust_store: bool,
    pub(super) trust: Arc<Truststore>,
    pub(super) checks_clients: bool,
    pub(super) requires_certificate: bool,
    pub(super) checks_host: bool,
    /// The config that supplies the private keys, which findings about them name.
    pub(super) keys_setting: &'static str,
}

/// Reads the TLS configs and their files. Also returns the warnings.
///
/// # Errors
/// All findings, if one of them is an error.
pub(super) fn load(
    scope: &Scope,
    usage: TlsUsage,
) -> Result<(TlsContext, Vec<Finding>), Vec<Finding>> {
    let mut report = Report::new(scope);
    let loaded = build(&mut report, usage);
    report.finish(loaded)
}

fn build(report: &mut Report<'_>, usage: TlsUsage) -> Option<TlsContext> {
    let rules = report.scope.text("ssl.principal.mapping.rules");
    let rules = report.take(Rules::parse(&rules.unwrap_or_default()));
    let settings = SslConfigs::read(report, usage)?;
    let keys = match &settings.keys {
        Some(source) => read_local_keys(report, &settings, source),
        None => Some((LocalKeys(Vec::new()), Vec::new())),
    };
    let trust = read_truststore(report, &settings, usage);

    // Fail only now, so that one run reports the errors of the keystore, the truststore and the
    // mapping rules together.
    let (keys, entries) = keys?;
    let trust = Arc::new(trust?);
    let rules = rules?;

    let certificates = keys.0.iter().filter_map(|key| key.certified.cert.first());
    let at = key_source_config(settings.keys.as_ref());
    warn_of_jdk_differences(report, at, certificates, subject_format(&settings, usage));
    let keys = Arc::new(keys);

    let versions = &settings.versions;
    if versions.is_empty() {
        return None;
    }
    let unusable = |error: rustls::Error| {
        let rule = format!("has no version that is compatible with the cipher suites: {error}");
        let fix = "remove both this config and ssl.cipher.suites";
        Problem::dead("ssl.enabled.protocols", rule, fix)
    };
    let server = ServerConfig::builder_with_provider(Arc::clone(&settings.provider));
    let server = report.take(server.with_protocol_versions(versions).map_err(unusable))?;
    let client = ClientConfig::builder_with_provider(settings.provider);
    let client = report.take(client.with_protocol_versions(versions).map_err(unusable))?;

    let verifier = match settings.client_auth {
        ClientAuth::None => WebPkiClientVerifier::no_client_auth(),
        wanted => Arc::new(ClientVerifier {
            trust: Arc::clone(&trust),
            is_required: wanted == ClientAuth::Required,
        }),
    };
    let mut server = server
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::clone(&keys) as _);
    // A resumed session would not be checked against a changed truststore.
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;

    let mut client = client
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(ServerVerifier {
            trust: Arc::clone(&trust),
            checks_host: settings.checks_host,
        }))
        .with_no_client_auth();
    client.resumption = Resumption::disabled();

    let principals = PrincipalMapper::new(rules, settings.naming);
    Some(TlsContext {
        server: Arc::new(server),
        client,
        keys,
        principals: (usage != TlsUsage::Listener(SecurityProtocol::SaslSsl)).then_some(principals),
        entries,
        has_trust_store: settings.trust.is_some(),
        trust,
        checks_clients: settings.client_auth != ClientAuth::None,
        requires_certificate: settings.client_auth == ClientAuth::Required,
        checks_host: settings.checks_host,
        keys_setting: at,
    })
}

const fn key_source_config(source: Option<&KeystoreSource>) -> &'static str {
    match source {
        Some(KeystoreSource::PemText { .. }) => "ssl.keystore.key",
        _ => "ssl.keystore.location",
    }
}

/// Reads the keystore. Returns the first usable key of each type, and all entries of the keystore.
fn read_local_keys(
    report: &mut Report<'_>,
    settings: &SslConfigs,
    source: &KeystoreSource,
) -> Option<(LocalKeys, Vec<KeystoreEntry>)> {
    let content = sources::read_keys(source, settings.key_password.as_ref());
    let content = report.take(content)?;
    let at = key_source_config(Some(source));
    if content.keys.is_empty() {
        let rule = "is a keystore without a private key";
        let fix = "use the keystore that contains the private key, not the truststore";
        report.add(Problem::dead(at, rule, fix));
        return None;
    }

    let entries = KeystoreEntry::all(&content);
    let mut keys: Vec<LocalKey> = Vec::new();
    let mut unused = Vec::new();
    for entry in content.keys {
        let alias = quote(&entry.alias);
        match LocalKey::new(entry, &settings.provider) {
            Ok(key) => match keys
                .iter()
                .find(|known| known.algorithm() == key.algorithm())
            {
                Some(first) => unused.push(format!(
                    "has the key \"{alias}\", which is not used, as \"{}\" is of the same type",
                    quote(&first.alias)
                )),
                None => keys.push(key),
            },
            Err(reason) => unused.push(format!("has the key \"{alias}\", which {reason}")),
        }
    }

    for rule in unused {
        let problem = if keys.is_empty() {
            Problem::dead
        } else {
            Problem::warning
        };
        let fix = "keep one private key with a valid certificate in the keystore".to_owned();
        report.add(problem(at, rule, fix));
    }

    warn_of_dates(report, at, &keys);
    warn_of_outdated(report, at, &keys, settings.checks_host);
    warn_of_world_readable(report, at, source);
    (!keys.is_empty()).then_some((LocalKeys(keys), entries))
}

/// Warns if every user can read the file with the private key. Passwords protect keystores weakly,
/// and PEM keys often not at all.
fn warn_of_world_readable(report: &mut Report<'_>, at: &'static str, source: &KeystoreSource) {
    const OTHERS_READ: u32 = 0o004;
    let mode = source.path().and_then(|path| std::fs::metadata(path).ok());
    if mode.is_some_and(|file| file.mode() & OTHERS_READ != 0) {
        let rule = "has a private key, and every user of this machine can read the file";
        let fix = "chmod o-rwx the file, and let only kraftd's user or group read it";
        report.add(Problem::warning(at, rule, fix));
    }
}

/// Warns of certificates that Java accepts and current TLS libraries do not.
fn warn_of_outdated(
    report: &mut Report<'_>,
    at: &'static str,
    keys: &[LocalKey],
    checks_host: bool,
) {
    for key in keys {
        if let Some(certificate) = key.certificate()
            && let Some(why) = outdated::reason(&certificate, checks_host)
        {
            report.add(Problem::warning(at, key.rule(why), outdated::RENEW_FIX));
        }
    }
}

/// Warns of keystore certificates that have expired, expire soon, or are not valid yet.
fn warn_of_dates(report: &mut Report<'_>, at: &'static str, keys: &[LocalKey]) {
    for key in keys {
        let when = match key.expiry().urgency(wall_clock()) {
            Urgency::Expired => format!("expired on {}", words::format_date(key.ends)),
            Urgency::None if key.starts <= UnixTime::now() => continue,
            Urgency::None => format!("is not valid before {}", words::format_date(key.starts)),
            _ => format!("expires on {}", words::format_date(key.ends)),
        };
        let fix = "renew the certificate";
        report.add(Problem::warning(at, key.rule(&when), fix));
    }
}

/// Reads the trusted certificates: from the configured truststore, or else from that of the JVM
/// options, or else the public CAs of the system.
fn read_truststore(
    report: &mut Report<'_>,
    settings: &SslConfigs,
    usage: TlsUsage,
) -> Option<Truststore> {
    let algorithms = settings.provider.signature_verification_algorithms;
    let mut warnings = Vec::from_iter(sources::check_revocation(jvm::options()));
    let configured = match &settings.trust {
        None => sources::read_jvm_trust(jvm::options(), &mut warnings),
        Some(source) => Some(sources::read_trust(source)),
    };
    warnings.into_iter().for_each(|warning| report.add(warning));

    let is_public = configured.is_none();
    let certificates = match configured {
        None => rustls_native_certs::load_native_certs().certs,
        Some(certificates) => report.take(certificates)?,
    };

    if is_public && settings.client_auth != ClientAuth::None {
        let rule = "is not set, so clients with a certificate of any public CA are accepted";
        let fix = "set it to a truststore with the CA of your clients";
        report.add(Problem::warning("ssl.truststore.location", rule, fix));
    }

    let trust = Truststore::new(&certificates, algorithms, settings.is_strict);
    let at = match &settings.trust {
        Some(KeystoreSource::PemText { .. }) => "ssl.truststore.certificates",
        _ => "ssl.truststore.location",
    };
    if !is_public {
        warn_of_unusable_keys(report, at, &certificates);
        warn_of_unreadable(report, at, &certificates);
        warn_of_jdk_differences(
            report,
            at,
            certificates.iter(),
            subject_format(settings, usage),
        );
    }

    let has_too_many_subjects = trust.subjects().is_empty() && !trust.is_empty();
    if has_too_many_subjects && settings.client_auth != ClientAuth::None {
        let rule = "has too many subjects to list in the TLS handshake, so a client with several \
                    certificates may send one that is not trusted";
        let fix = "give such a client one certificate, or trust CAs instead of single clients";
        report.add(Problem {
            severity: Severity::Note,
            ..Problem::warning(at, rule, fix)
        });
    }

    if trust.is_empty() {
        let fix = sources::IMPORT_CA_FIX;
        report.add(match &settings.trust {
            None => {
                let rule = "is not set, and this system has no list of public CAs";
                match usage {
                    TlsUsage::Listener(_) => Problem::warning(at, rule, fix),
                    TlsUsage::Client => Problem::dead(at, rule, fix),
                }
            }
            Some(KeystoreSource::Store { .. }) => {
                Problem::dead(at, sources::EMPTY_TRUSTSTORE_RULE, fix)
            }
            Some(_) => Problem::dead(at, "has no certificate that can be read", fix),
        });
    }
    Some(trust)
}

fn warn_of_unreadable(report: &mut Report<'_>, at: &'static str, trusted: &[CertificateDer<'_>]) {
    let results = trusted.iter().map(|der| Certificate::parse(der).err());
    let mut unread = (1..).zip(results).filter_map(|(at, why)| Some((at, why?)));
    if let Some((number, why)) = unread.next() {
        let rule = format!(
            "has certificates that cannot be read and are not trusted: {} (number {number} {why})",
            unread.count() + 1
        );
        report.add(Problem::warning(at, rule, "export or issue them again"));
    }
}

/// How subjects are written in principals; `None` if no certificate becomes a principal.
fn subject_format(settings: &SslConfigs, usage: TlsUsage) -> Option<SubjectFormat> {
    let is_ssl = usage == TlsUsage::Listener(SecurityProtocol::Ssl);
    (is_ssl && settings.client_auth != ClientAuth::None).then_some(settings.naming)
}

/// Warns of subjects whose text depends on the JDK. The subjects of CAs count too, because a CA
/// tends to write those of its clients in the same way.
fn warn_of_jdk_differences<'a>(
    report: &mut Report<'_>,
    at: &'static str,
    certificates: impl Iterator<Item = &'a CertificateDer<'a>>,
    naming: Option<SubjectFormat>,
) {
    let mut differences = certificates.filter_map(|der| {
        let naming = naming?;
        principals::jdk_difference(&Certificate::parse(der).ok()?.subject, naming)
    });
    if let Some(first) = differences.next() {
        let count = differences.count() + 1;
        let rule = format!("has a certificate with {first} (such certificates: {count})");
        let fix = format!("for each client with such a subject, {CHECK_ACLS_FIX}");
        report.add(Problem::warning(at, rule, fix));
    }
}

/// Warns of trusted certificates whose keys kraftd cannot use. Java accepts more keys, and the
/// peers that depend on them are unknown before they connect.
fn warn_of_unusable_keys(
    report: &mut Report<'_>,
    at: &'static str,
    trusted: &[CertificateDer<'_>],
) {
    let mut unusable = trusted.iter().filter_map(|der| {
        let certificate = Certificate::parse(der).ok()?;
        let key = signature::unsupported_key(&certificate.key, false)?;
        Some((quote(&certificate.subject.to_string()), key))
    });
    if let Some((subject, key)) = unusable.next() {
        let rule = format!(
            "has the certificate of \"{subject}\" with {key}, so kraftd rejects the peers that \
             depend on it (such certificates: {})",
            unusable.count() + 1
        );
        let fix = "give these peers certificates from another CA, and remove this certificate from \
            the truststore";
        report.add(Problem::warning(at, rule, fix));
    }
}

/// The names in one certificate of a keystore: that of a private key, or a trusted one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeystoreEntry {
    alias: String,
    pub(super) subject: String,
    /// The names in subjectAltName.
    pub(super) alternative: Vec<String>,
}

impl KeystoreEntry {
    /// All entries of a store, sorted by alias.
    pub(super) fn all(content: &StoreContent) -> Vec<Self> {
        let keys = content.keys.iter();
        let keys = keys.filter_map(|entry| Some((&entry.alias, entry.chain.first()?)));
        let trusted = content.trusted.iter();
        let trusted = trusted.map(|entry| (&entry.alias, &entry.certificate));
        let mut entries: Vec<_> = keys.chain(trusted).filter_map(Self::new).collect();
        entries.sort();
        entries
    }

    fn new((alias, certificate): (&String, &CertificateDer<'_>)) -> Option<Self> {
        let certificate = Certificate::parse(certificate).ok()?;
        let names = certificate.extensions.names.iter();
        Some(Self {
            alias: alias.clone(),
            subject: certificate.subject.to_string(),
            alternative: names.map(ToString::to_string).collect(),
        })
    }
}
