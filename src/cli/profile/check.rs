//! Validates the client config files of a profile. An error names the line and the property, but
//! never shows a secret.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use kraftd_config::client::{BootstrapAddresses, ClientConfigError, PeerKind};
use kraftd_config::{Finding, InvalidConfig, Line, PropertyOrigin, keys};
use kraftd_core::types::edit_distance;
use kraftd_diagnosis::acceptance::{self, Acceptance};
use regex::Regex;

use crate::runtime::{Client, ClientConfig, ClientOptions};

/// Whether a client config of a profile is for controllers or for brokers, with the names that
/// depend on that.
#[derive(Clone, Copy)]
pub(super) struct ProfileFileKind {
    pub(super) file: &'static str,
    pub(super) key: &'static str,
    /// The flag that gives the value of `key` to `profile save`.
    pub(super) flag: &'static str,
    pub(super) peers: PeerKind,
}

pub(super) const CONTROLLERS: ProfileFileKind = ProfileFileKind {
    file: "controllers.properties",
    key: "bootstrap.controllers",
    flag: "--bootstrap-controller",
    peers: PeerKind::Controllers,
};
pub(super) const BROKERS: ProfileFileKind = ProfileFileKind {
    file: "brokers.properties",
    key: "bootstrap.servers",
    flag: "--bootstrap-server",
    peers: PeerKind::Brokers,
};

/// A checked file of a profile.
pub(in crate::cli) struct ProfileFile {
    pub(in crate::cli) file: PathBuf,
    pub(in crate::cli) servers: Option<String>,
    /// The value for `--ignore`.
    pub(in crate::cli) ignore: Option<String>,
}

/// The properties that a client has and a broker has not.
const CLIENT_ONLY_CONFIGS: [&str; 6] = [
    CONTROLLERS.key,
    BROKERS.key,
    "security.protocol",
    "sasl.mechanism",
    "acks",
    "retries",
];
/// An unknown property with one of these prefixes is an error. Other unknown properties can be
/// producer or consumer configs.
const CHECKED_PREFIXES: [&str; 4] = ["bootstrap.", "sasl.", "security.", "ssl."];
const COMMON_CONFIGS: [&str; 7] = [
    acceptance::IGNORE_CONFIG,
    "default.api.timeout.ms",
    "request.timeout.ms",
    "sasl.jaas.config",
    "ssl.keystore.location",
    "ssl.truststore.location",
    "ssl.keystore.type",
];

const NOT_A_PROPERTY: &str = "this line is not a property; write it as name=value, or if it \
    continues a value, end the previous line with \\";

/// Matches a value that has a further property after it.
static JOINED_PROPERTIES: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(ssl|sasl)\.[\w.]+\s*=|\s[\w.]+\s*=").expect("a valid pattern"));

/// The suffixes of the properties whose values `show` prints. Any other one may hold a secret.
const NON_SECRET_SUFFIXES: [&str; 10] = [
    CONTROLLERS.key,
    BROKERS.key,
    acceptance::IGNORE_CONFIG,
    "client.id",
    ".algorithm",
    ".location",
    ".mechanism",
    ".ms",
    ".protocol",
    ".type",
];

pub(super) fn is_safe_to_show(key: &str) -> bool {
    NON_SECRET_SUFFIXES.iter().any(|end| key.ends_with(end))
}

/// What is wrong in a file of a profile.
#[derive(Debug)]
struct ConfigError {
    /// The line number; `None` for a property that is missing.
    line: Option<usize>,
    message: String,
}

/// The mistakes in a file of a profile. It is displayed as a line for each.
#[derive(Debug)]
struct InvalidProfile {
    file: PathBuf,
    mistakes: Vec<ConfigError>,
}

impl fmt::Display for InvalidProfile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = self.file.display();
        let lines = self
            .mistakes
            .iter()
            .map(|ConfigError { line, message }| match line {
                Some(line) => format!("{file}, line {line}: {message}"),
                None => format!("{file}: {message}"),
            });
        f.write_str(&Vec::from_iter(lines).join("\n"))
    }
}

impl std::error::Error for InvalidProfile {}

impl ConfigError {
    fn of(finding: &Finding) -> Self {
        let line = match finding.origin.as_deref() {
            Some(PropertyOrigin::File { line, .. }) => *line,
            _ => None,
        };
        let message = finding.message();
        Self { line, message }
    }
}

/// Reads and checks `file`. Errors call it `name`: the draft of a profile has the same lines as the
/// file from which it was copied.
pub(super) fn read(
    file: PathBuf,
    name: &Path,
    role: ProfileFileKind,
) -> anyhow::Result<ProfileFile> {
    let refuse = |mistakes| InvalidProfile {
        file: name.to_path_buf(),
        mistakes,
    };
    let lines = kraftd_config::read_lines(&file).map_err(|error| error.named(name))?;
    // Report only the first mistake: the lines after it can be the rest of a broken secret.
    let first = lines.iter().find_map(|line| {
        let message = property_error(line, role)?;
        let line = Some(line.number);
        Some(ConfigError { line, message })
    });
    if let Some(first) = first {
        return Err(refuse(vec![first]).into());
    }

    let servers = kraftd_config::read_texts(Some(&file), &[]).ok();
    let servers = servers.and_then(|(mut texts, _)| texts.remove(role.key));
    let servers = servers.map(|text| text.trim().to_owned());
    check_client_loads(&file, &lines, role, servers.as_deref()).map_err(|error| {
        refuse(match error {
            ClientConfigError::Invalid(InvalidConfig(findings)) => {
                let refusals = findings.iter().filter(|finding| finding.refuses());
                refusals.map(ConfigError::of).collect()
            }
            // The only other error that reading the client config can have here is an empty list of
            // addresses.
            _ => vec![ConfigError {
                line: (lines.iter().rfind(|line| line.key == role.key)).map(|line| line.number),
                message: format!(
                    "{} has no address; write it as host:port,host:port",
                    role.key
                ),
            }],
        })
    })?;

    let rules = lines
        .into_iter()
        .filter(|line| line.key == acceptance::IGNORE_CONFIG);
    let ignore = rules
        .map(|line| line.value)
        .reduce(|first, next| format!("{first},{next}"));
    Ok(ProfileFile {
        file,
        servers,
        ignore,
    })
}

/// Checks that a client can be built from the file. Does not connect.
fn check_client_loads(
    file: &Path,
    lines: &[Line],
    role: ProfileFileKind,
    servers: Option<&str>,
) -> Result<(), ClientConfigError> {
    let config = ClientConfig::read(&ClientOptions {
        file: Some(file),
        servers: Some(BootstrapAddresses {
            // One of the two files of a profile may have only credentials.
            text: servers.unwrap_or("localhost:9093"),
            peers: role.peers,
            origin: None,
        }),
        ..ClientOptions::default()
    })?;

    // With Kerberos, check only the properties: loading the keytab needs environment variables that
    // are set only when a command connects.
    let uses_kerberos = |line: &Line| line.value.contains("Krb5LoginModule");
    if lines.iter().any(uses_kerberos) {
        return config.check(Vec::new()).map(drop);
    }
    Client::load(config).map(drop)
}

/// What is wrong with one property of the file for `role`.
fn property_error(line: &Line, role: ProfileFileKind) -> Option<String> {
    let key = line.key.as_str();
    let is_letter = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    let is_known = CLIENT_ONLY_CONFIGS.contains(&key)
        || COMMON_CONFIGS.contains(&key)
        || keys::find_prefixed(key).is_some();
    let is_key = key.contains('.') && key.chars().all(is_letter);
    let mut usual = CLIENT_ONLY_CONFIGS.iter().chain(&COMMON_CONFIGS);
    let near = usual.find(|name| name.contains('.') && edit_distance(name, key, 3).is_some());
    let path = line.value.trim();
    let is_path = key.ends_with("store.location");

    let message = match near {
        // A line without a valid property name can be a part of a password or of a private key.
        _ if !is_known && !is_key => NOT_A_PROPERTY.to_owned(),
        _ if is_safe_to_show(key) && JOINED_PROPERTIES.is_match(&line.value) => {
            format!(
                "the value of {key} contains another property; put each property on its own line, \
                 without \\ at the end"
            )
        }
        Some(name) if !is_known => format!("{key} is unknown; write {name}"),
        _ if !is_known && CHECKED_PREFIXES.iter().any(|start| key.starts_with(start)) => {
            format!("{key} is unknown; correct or remove it")
        }
        _ if key.starts_with("bootstrap.") && key != role.key => {
            format!(
                "{key} belongs in the profile's other client config; in this file, set {} instead",
                role.key
            )
        }
        _ if key == acceptance::IGNORE_CONFIG => {
            let error = line.value.parse::<Acceptance>().err()?;
            // The error quotes the value, which a stray backslash may have joined with a secret.
            if line.joins.is_empty() {
                error.to_string()
            } else {
                format!("{key} has an invalid rule in this line or in those that continue it")
            }
        }
        _ if key == "process.roles" => {
            format!(
                "{key} belongs in a server.properties; a connection profile needs a client \
                 config file"
            )
        }
        _ if is_path && !path.is_empty() && !path.starts_with(['/', '$']) => {
            format!("{key} is relative; write an absolute path, which works from any directory")
        }
        _ => return None,
    };

    // The messages above contain the property's name, which is shown only if it cannot be a secret.
    Some(if line.has_public_name {
        message
    } else {
        NOT_A_PROPERTY.to_owned()
    })
}
