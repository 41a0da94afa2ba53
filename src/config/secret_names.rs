//! Decides whether a message may show the name of a property.
//!
//! Every line of a properties file is a property. So a password becomes a name if an editor wraps
//! it onto its own line, and a part of a name if the `=` before it is missing.

use kraftd_core::keys::{self, Kind, LISTENER_PREFIX};
use kraftd_core::types::edit_distance;

use super::unknown;

/// The configs of clients that kraftd knows, and that a server does not have.
const CLIENT_CONFIGS: [&str; 7] = [
    "acks",
    "bootstrap.controllers",
    "bootstrap.servers",
    "default.api.timeout.ms",
    "retries",
    "sasl.mechanism",
    "security.protocol",
];

/// The last words in the names of secret configs, also in those of plugins.
const SECRET_WORDS: [&str; 3] = ["passphrase", "password", "secret"];

/// The start of a PEM text, which a finding has as its key.
pub(crate) const PEM_MARK: &str = "-----BEGIN";

/// The most edits in a misspelt name. A short name may have only one for each four characters.
const EDITS_MAX: usize = 3;

/// Whether the name of this property cannot be a secret or a part of one. `previous` is the name
/// and the value of the property before it.
pub(crate) fn is_public(name: &str, value: &str, previous: Option<(&str, &str)>) -> bool {
    if is_known(name) || name == PEM_MARK {
        return true;
    }
    // A missing `=` joins a password to its name, as in `ssl.key.passwordabc`. That has the form of
    // a config name and is only three edits from a known one, so the checks below would show it.
    if continues_secret_name(name) {
        return false;
    }

    // A token or a passphrase can have dots, too. Unlike a config, it stands alone on its line,
    // or follows the property of a secret.
    let has_value = !value.trim().trim_matches('=').is_empty();
    let is_expected_secret = previous.is_some_and(|(previous_name, previous_value)| {
        // The second half of a wrapped secret does not begin as the names of configs do.
        is_secret(previous_name) && (previous_value.trim().is_empty() || !has_known_start(name))
    });
    (has_config_form(name) && has_value && !is_expected_secret) || is_misspelt(name)
}

/// Whether a message may show the name in an argument of `--override`. No editor wraps an argument,
/// and it has no line number by which a user could find it, so its name is hidden only if the `=`
/// seems to be missing.
pub(crate) fn is_public_override(name: &str, value: &str) -> bool {
    is_public(name, value, None) || (!value.is_empty() && !continues_secret_name(name))
}

/// Whether Kafka or kraftd has a config of this name, or had one in Kafka 3.9.
fn is_known(name: &str) -> bool {
    keys::find_prefixed(name).is_some()
        || keys::range_key(name).is_some()
        || CLIENT_CONFIGS.contains(&name)
        || unknown::is_removed(name)
}

/// Whether a known config begins with the same word as `name`.
fn has_known_start(name: &str) -> bool {
    let first_word = name.split('.').next();
    let mut known = keys::all().map(|key| key.name).chain(CLIENT_CONFIGS);
    known.any(|config| config.split('.').next() == first_word)
}

/// Whether messages show the value of this config. That of an unknown one may be a secret.
pub(crate) fn has_public_value(name: &str) -> bool {
    (is_known(name) || name.starts_with("config.providers")) && !is_secret(name)
}

/// Whether the value of this config is a secret.
fn is_secret(name: &str) -> bool {
    let mut endings = secret_configs().chain(SECRET_WORDS);
    endings.any(|ending| name.ends_with(ending))
}

/// The position in `value` at which a property with a secret begins.
pub(crate) fn find_secret_property(value: &str) -> Option<usize> {
    // The secret can follow a `=`, a `:`, a space, or the name itself. Only the reference to a
    // config provider, as in `${file:path:ssl.key.password}`, has the name without a secret.
    let has_secret = |rest: &str| !rest.is_empty() && !rest.starts_with('}');

    let mentions = secret_configs().flat_map(|name| value.match_indices(name));
    let properties = mentions.filter(|(at, name)| has_secret(&value[at + name.len()..]));
    properties.map(|(at, _)| at).min()
}

/// Whether `text` begins with a property whose value no message shows, such as that of a plugin.
pub(crate) fn begins_hidden_property(text: &str) -> bool {
    let Some((name, _)) = text.split_once('=') else {
        return false;
    };
    let name = name.trim_end().to_ascii_lowercase();
    (has_config_form(&name) || SECRET_WORDS.contains(&name.as_str())) && !has_public_value(&name)
}

fn secret_configs() -> impl Iterator<Item = &'static str> {
    let secrets = keys::all().filter(|key| key.kind == Kind::Password);
    secrets.map(|key| key.name)
}

/// Whether further characters follow the name of a secret config.
pub(crate) fn continues_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let continues = |text: &str, part: &str| {
        text.split_once(part)
            .is_some_and(|(_, rest)| !rest.is_empty())
    };
    let last_word = name.rsplit('.').next().unwrap_or_default();

    secret_configs().any(|config| continues(&name, config))
        || SECRET_WORDS.iter().any(|word| continues(last_word, word))
}

/// Whether `name` has the form of a config name: words in lower case, with dots between them.
fn has_config_form(name: &str) -> bool {
    let is_word = |word: &str| {
        let is_valid = |letter| matches!(letter, 'a'..='z' | '0'..='9' | '-' | '_');
        word.starts_with(|first: char| first.is_ascii_lowercase()) && word.chars().all(is_valid)
    };
    name.contains('.') && name.split('.').all(is_word)
}

/// Whether `name` is within a few edits of a known name, with or without the prefix of a listener.
fn is_misspelt(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let Some(rest) = name.strip_prefix(LISTENER_PREFIX) else {
        return is_near_known(&name);
    };
    // The name of the listener comes first, and that of a SASL mechanism can follow.
    let mut dots = rest.match_indices('.').take(2);
    dots.any(|(at, _)| is_near_known(&rest[at + 1..]))
}

fn is_near_known(name: &str) -> bool {
    let known = keys::all().map(|key| key.name).chain(CLIENT_CONFIGS);
    nearest_name(known, name).is_some()
}

/// The one of the `known` names that `name` misspells with the fewest edits.
pub(crate) fn nearest_name(
    known: impl Iterator<Item = &'static str>,
    name: &str,
) -> Option<&'static str> {
    let of_similar_length = known.filter(|known| known.len().abs_diff(name.len()) <= EDITS_MAX);
    let near = of_similar_length.filter_map(|known| {
        let limit = EDITS_MAX.min(known.len() / 4);
        Some((edit_distance(known, name, limit)?, known))
    });
    near.min().map(|(_, known)| known)
}
