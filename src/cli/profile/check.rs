//! The files of a profile. A mistake is refused by its line and its key, without a secret.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use kraftd_diagnosis::acceptance::{self, Acceptance};
use kraftd_shell::config::{self, Line, keys};
use regex::Regex;

use crate::observer::metadata::tree::distance;
use crate::runtime::{ClientConfig, ClientOptions};

/// The kind of node that a file is for.
#[derive(Clone, Copy)]
pub(super) struct Role {
    pub(super) file: &'static str,
    pub(super) key: &'static str,
}

pub(super) const CONTROLLERS: Role = Role {
    file: "controllers.properties",
    key: "bootstrap.controllers",
};
pub(super) const BROKERS: Role = Role {
    file: "brokers.properties",
    key: "bootstrap.servers",
};

/// A checked file of a profile.
pub(in crate::cli) struct Side {
    pub(in crate::cli) file: PathBuf,
    pub(in crate::cli) servers: Option<String>,
    /// The value for `--ignore`.
    pub(in crate::cli) ignore: Option<String>,
}

/// A client has these keys, and a broker has not.
const OF_CLIENTS: [&str; 6] = [
    CONTROLLERS.key,
    BROKERS.key,
    "security.protocol",
    "sasl.mechanism",
    "acks",
    "retries",
];
/// An unknown key with such a start is a mistake. Others can be of producers or consumers.
const STARTS: [&str; 4] = ["bootstrap.", "sasl.", "security.", "ssl."];
const USUAL: [&str; 7] = [
    acceptance::KEY,
    "default.api.timeout.ms",
    "request.timeout.ms",
    "sasl.jaas.config",
    "ssl.keystore.location",
    "ssl.truststore.location",
    "ssl.keystore.type",
];

/// A value with a further key after it.
static JOINED: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(ssl|sasl)\.[\w.]+\s*=|\s[\w.]+\s*=").expect("a valid pattern"));

/// The ends of the keys whose values `show` prints. Any other key may hold a secret.
const PUBLIC: [&str; 10] = [
    CONTROLLERS.key,
    BROKERS.key,
    acceptance::KEY,
    "client.id",
    ".algorithm",
    ".location",
    ".mechanism",
    ".ms",
    ".protocol",
    ".type",
];

pub(super) fn is_public(key: &str) -> bool {
    PUBLIC.iter().any(|end| key.ends_with(end))
}

pub(super) fn read(file: PathBuf, role: Role) -> Result<Side, String> {
    let lines = config::read_lines(&file)?;
    let at = |line: &Line, what: &str| format!("{}, line {}: {what}", file.display(), line.number);
    if let Some(text) = lines
        .iter()
        .find_map(|line| Some(at(line, &mistake(line, role)?)))
    {
        return Err(text);
    }
    let servers = config::read_texts(Some(&file), &[]).ok();
    let servers = servers.and_then(|(mut texts, _)| texts.remove(role.key));
    let servers = servers.map(|text| text.trim().to_owned());
    try_settings(&file, &lines, servers.as_deref()).map_err(|error| {
        let error = error.replace("--bootstrap-controller ", &format!("{}=", role.key));
        let place = |what: &str| {
            let named = lines
                .iter()
                .rev()
                .filter_map(|line| Some((what.find(&line.key)?, line)));
            let missing = || format!("{}: {what}", file.display());
            named
                .min_by_key(|(position, _)| *position)
                .map_or_else(missing, |(_, line)| at(line, what))
        };
        Vec::from_iter(error.lines().map(place)).join("\n")
    })?;
    let rules = lines.into_iter().filter(|line| line.key == acceptance::KEY);
    let ignore = rules
        .map(|line| line.value)
        .reduce(|first, next| format!("{first},{next}"));
    Ok(Side {
        file,
        servers,
        ignore,
    })
}

fn try_settings(file: &Path, lines: &[Line], servers: Option<&str>) -> Result<(), String> {
    let config = ClientConfig::read(&ClientOptions {
        file: Some(file),
        servers: Some(servers.unwrap_or("localhost:9093")),
        ..ClientOptions::default()
    })?;
    // The check of a keytab needs variables that only a command sets.
    match lines
        .iter()
        .any(|line| line.value.contains("Krb5LoginModule"))
    {
        true => Ok(()),
        false => config.load().map(drop),
    }
}

fn mistake(line: &Line, role: Role) -> Option<String> {
    let key = line.key.as_str();
    let is_letter = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    let is_known =
        OF_CLIENTS.contains(&key) || USUAL.contains(&key) || keys::find_prefixed(key).is_some();
    let is_key = key.contains('.') && key.chars().all(is_letter);
    let mut usual = OF_CLIENTS.iter().chain(&USUAL);
    let near = usual.find(|name| name.contains('.') && distance(name, key, 3).is_some());
    let (path, is_path) = (line.value.trim(), key.ends_with("store.location"));
    Some(match near {
        // Such a line can be a part of a password or of a private key.
        _ if !is_known && !is_key => {
            "is no setting; if it continues a value, end the previous line with \\".to_owned()
        }
        _ if is_public(key) && JOINED.is_match(&line.value) => {
            format!("{key} goes on with another setting; give each a line, without \\ at its end")
        }
        Some(name) if !is_known => format!("{key} is unknown; write {name}"),
        _ if !is_known && STARTS.iter().any(|start| key.starts_with(start)) => {
            format!("{key} is unknown; correct or remove it")
        }
        _ if key.starts_with("bootstrap.") && key != role.key => {
            format!(
                "{key} belongs in the other file of the profile; this one takes {}",
                role.key
            )
        }
        _ if key == acceptance::KEY => line.value.parse::<Acceptance>().err()?.text,
        _ if key == "process.roles" => format!("{key} is a key of a node; use a client's file"),
        _ if is_path && !path.is_empty() && !path.starts_with(['/', '$']) => {
            format!("{key} is relative; write an absolute path, which works from any directory")
        }
        _ => return None,
    })
}
