//! Reads keystores and truststores from the configured locations, and explains errors.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use kraftd_core::types::quote;
use rustls::pki_types::CertificateDer;

use super::settings::KeystoreSource;
use crate::pki::{self, ForeignFormat, KeyEntry, PemError, StoreContent, StoreError};
use kraftd_config::report::Problem;
use kraftd_config::{Secret, jvm};

/// The names of the configs of a keystore or truststore, for findings.
struct ConfigNames {
    location: &'static str,
    password: &'static str,
    /// The config that has the PEM text if there is no file.
    pem_text: &'static str,
}

const KEYSTORE_CONFIGS: ConfigNames = ConfigNames {
    location: "ssl.keystore.location",
    password: "ssl.keystore.password",
    pem_text: "ssl.keystore.certificate.chain",
};

const TRUSTSTORE_CONFIGS: ConfigNames = ConfigNames {
    location: "ssl.truststore.location",
    password: "ssl.truststore.password",
    pem_text: "ssl.truststore.certificates",
};

pub(super) const EMPTY_TRUSTSTORE_RULE: &str =
    "is a truststore without a trusted certificate entry";

pub(super) const IMPORT_CA_FIX: &str =
    "import the CA with: keytool -importcert -alias ca -file CA.pem -keystore STORE";

/// The maximum size of a store file.
const STORE_BYTES_MAX: u64 = 16 << 20;

/// Reads the keys of a keystore.
pub(super) fn read_keys(
    source: &KeystoreSource,
    key_password: Option<&Secret>,
) -> Result<StoreContent, Problem> {
    let names = &KEYSTORE_CONFIGS;
    let key_password = secret_text(key_password);
    let (certificates, key) = match source {
        KeystoreSource::Store { path, password } => {
            let password = secret_text(password.as_ref());
            let content = pki::read_store(&read(names, path)?, password, key_password.or(password));
            return content.map_err(|error| keystore_problem(error, names, source));
        }
        KeystoreSource::PemFile(path) => {
            let text = String::from_utf8_lossy(&read(names, path)?).into_owned();
            (text.clone(), text)
        }
        KeystoreSource::PemText { certificates, key } => {
            let key = secret_text(key.as_ref()).unwrap_or_default();
            (certificates.0.clone(), key.to_owned())
        }
    };

    let key_names = ConfigNames {
        pem_text: "ssl.keystore.key",
        ..KEYSTORE_CONFIGS
    };
    let key = pki::pem_key(&key, key_password)
        .map_err(|error| keystore_problem(error, &key_names, source))?;
    let chain = pki::pem_certificates(&certificates)
        .map_err(|error| keystore_problem(error, names, source))?;
    Ok(StoreContent {
        keys: vec![KeyEntry {
            alias: "kafka".to_owned(),
            key: Some(key),
            chain,
        }],
        ..StoreContent::default()
    })
}

/// Reads the certificates of a truststore. From an entry with a key, Java trusts the key's own
/// certificate.
pub(super) fn read_trust(source: &KeystoreSource) -> Result<Vec<CertificateDer<'static>>, Problem> {
    let names = &TRUSTSTORE_CONFIGS;
    let certificates = match source {
        KeystoreSource::Store { path, password } => {
            let password = secret_text(password.as_ref());
            let content = pki::read_store(&read(names, path)?, password, None);
            let content = content.map_err(|error| keystore_problem(error, names, source))?;
            let own = content.keys.into_iter();
            let own = own.filter_map(|entry| entry.chain.into_iter().next());
            let trusted = content.trusted.into_iter().map(|entry| entry.certificate);
            return Ok(trusted.chain(own).collect());
        }
        KeystoreSource::PemFile(path) => String::from_utf8_lossy(&read(names, path)?).into_owned(),
        KeystoreSource::PemText { certificates, .. } => certificates.0.clone(),
    };
    pki::pem_certificates(&certificates).map_err(|error| keystore_problem(error, names, source))
}

/// Rejects the option with which a JVM checks revocation lists and OCSP.
pub(super) fn check_revocation(options: &jvm::Options) -> Option<Problem> {
    const PROPERTY: &str = "com.sun.net.ssl.checkRevocation";
    if !options.property(PROPERTY)?.eq_ignore_ascii_case("true") {
        return None;
    }
    let rule = format!("kraftd would accept revoked certificates, although -D{PROPERTY} is true");
    let fix = "keep the Java controller, or remove that option";
    Some(Problem::dead(TRUSTSTORE_CONFIGS.location, rule, fix))
}

/// Reads the truststore that Java uses if Kafka names none. `None` if the options of the JVM name
/// none either, or no file: Java then trusts the public CAs.
pub(super) fn read_jvm_trust(
    options: &jvm::Options,
    warnings: &mut Vec<Problem>,
) -> Option<Result<Vec<CertificateDer<'static>>, Problem>> {
    const PROPERTY: &str = "javax.net.ssl.trustStore";
    let property = |suffix: &str| options.property(&format!("{PROPERTY}{suffix}"));
    let path = property("")?;
    let at = TRUSTSTORE_CONFIGS.location;
    let about = |problem: Problem| {
        let option = if problem.key == TRUSTSTORE_CONFIGS.password {
            format!("-D{PROPERTY}Password")
        } else {
            format!("-D{PROPERTY}={}", quote(path))
        };
        Problem {
            key: at,
            rule: format!("is not set, and {option} {}", problem.rule),
            ..problem
        }
    };

    let kind = property("Type").unwrap_or("PKCS12").to_ascii_uppercase();
    if path == "NONE" || !["JKS", "PKCS12"].contains(&kind.as_str()) {
        let rule = "is not a JKS or PKCS12 file";
        let fix = "export the CA certificates, and set this config to that file";
        return Some(Err(about(Problem::dead(at, rule, fix))));
    }
    if !Path::new(path).is_file() {
        let rule = "does not point to a file, so the public CAs are trusted";
        warnings.push(about(Problem::warning(at, rule, "correct the option")));
        return None;
    }

    let password = property("Password").filter(|text| !text.is_empty());
    let source = KeystoreSource::Store {
        path: path.into(),
        password: password.map(|text| Secret(text.to_owned())),
    };
    let certificates = match read_trust(&source) {
        Ok(trusted) if trusted.is_empty() => {
            Err(Problem::dead(at, EMPTY_TRUSTSTORE_RULE, IMPORT_CA_FIX))
        }
        result => result,
    };
    Some(certificates.map_err(about))
}

fn secret_text(secret: Option<&Secret>) -> Option<&str> {
    secret.map(|secret| secret.0.as_str())
}

fn read(names: &ConfigNames, path: &Path) -> Result<Vec<u8>, Problem> {
    let mut bytes = Vec::new();
    let file = File::open(path);
    let count = file.and_then(|file| file.take(STORE_BYTES_MAX + 1).read_to_end(&mut bytes));

    match count {
        Ok(count) if count as u64 > STORE_BYTES_MAX => {
            let rule = "exceeds the size limit of 16 MB";
            let fix = "point it to a JKS, PKCS12 or PEM file";
            Err(Problem::dead(names.location, rule, fix))
        }
        Ok(_) => Ok(bytes),
        Err(error) => {
            let error = kraftd_config::access::describe(path, &error);
            let rule = format!("cannot be read: {error}");
            let fix = "point it to a file that kraftd can read";
            Err(Problem::error(names.location, rule, fix))
        }
    }
}

/// Turns an error into a finding on the config to correct. Findings show the path as the value of
/// the location, so only those about other configs repeat it.
fn keystore_problem(error: StoreError, names: &ConfigNames, source: &KeystoreSource) -> Problem {
    let (at, path) = match source.path() {
        Some(path) => (names.location, quote(&path.to_string_lossy())),
        None => (names.pem_text, String::new()),
    };

    match &error {
        StoreError::Damaged => {
            Problem::error(at, error.to_string(), "recreate the keystore or truststore")
        }
        StoreError::Password => {
            let has_password =
                matches!(source, KeystoreSource::Store { password, .. } if password.is_some());
            let rule = if has_password {
                format!("does not open \"{path}\"")
            } else {
                format!("is not set, but \"{path}\" is encrypted")
            };
            Problem::error(names.password, rule, "set it to the password of that file")
        }
        StoreError::KeyPassword { alias } => {
            let alias = quote(alias);
            let rule = match path.as_str() {
                "" => "does not open the key in ssl.keystore.key".to_owned(),
                path => format!("does not open the key \"{alias}\" in \"{path}\""),
            };
            Problem::error("ssl.key.password", rule, "set the password of the key")
        }
        StoreError::Format(ForeignFormat::Pem) => {
            let fix = "set the keystore or truststore type to PEM";
            Problem::error(at, error.to_string(), fix)
        }
        StoreError::Format(_) => {
            let fix = "convert it with: keytool -importkeystore -deststoretype PKCS12";
            Problem::error(at, error.to_string(), fix)
        }
        StoreError::UnsupportedAlgorithm | StoreError::PublicKeyEncryption => {
            let fix = "convert a keystore with keytool -importkeystore -deststoretype PKCS12, and \
                       a PEM key with openssl pkcs8 -topk8 -v1 PBE-SHA1-3DES";
            Problem::dead(at, error.to_string(), fix)
        }
        StoreError::Pem(cause) => Problem::error(at, error.to_string(), pem_fix(cause)),
    }
}

const fn pem_fix(error: &PemError) -> &'static str {
    match error {
        PemError::UnfinishedBeginLine | PemError::NoEndLine { .. } | PemError::NotBase64 { .. } => {
            "export the PEM text again"
        }
        PemError::NoCertificate => "add the certificate in PEM form",
        PemError::NoKey => "add the private key in PKCS#8 PEM form",
        PemError::SeveralKeys => "keep only one private key",
        PemError::NeedlessPassword => "remove ssl.key.password, or encrypt the key",
        PemError::MissingPassword => "set ssl.key.password",
        PemError::NotPkcs8 { .. } => {
            "convert the key with: openssl pkcs8 -topk8 -nocrypt -in OLD -out NEW"
        }
    }
}
