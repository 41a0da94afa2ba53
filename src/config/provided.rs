//! The values that came from providers: to read them again, and to keep them out of messages.

use std::collections::BTreeSet;
use std::fmt;

use kraftd_core::keys::{self as keys, Reader};
use kraftd_core::types::OneLine;

use super::finding::{Finding, shown_value};
use super::origin::PropertyOrigin;
use super::pairs::{Entry, Pairs};
use super::providers::kubernetes::Kind;
use super::providers::{Environment, PROVIDERS, resolve};

/// Any run of this many characters from a provider's value is masked in a message.
const SECRET_RUN_CHARS: usize = 12;
/// The shortest value that is masked. A shorter one is no secret, and would match by chance.
const SECRET_CHARS_MIN: usize = 4;

/// The properties whose values come from config providers, and the `config.providers*` properties
/// themselves.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Provided(Pairs);

impl fmt::Debug for Provided {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Provided").finish_non_exhaustive()
    }
}

impl Provided {
    pub(crate) fn of(pairs: &Pairs) -> Self {
        let mut pairs = pairs.clone();
        pairs.retain(|key, entry| key.starts_with(PROVIDERS) || entry.text != entry.written);
        Self(pairs)
    }

    /// Whether [`Self::read_tls`] may send requests.
    #[must_use]
    pub fn is_remote(&self) -> bool {
        let mut entries = self.0.values();
        entries.any(|entry| Kind::of(entry.written.trim()).is_some())
    }

    /// Asks the providers again for the values of the TLS configs. This call blocks.
    ///
    /// # Errors
    /// Why one of them has no value now.
    pub fn read_tls(&self) -> Result<Self, Finding> {
        let is_tls =
            |key: &str| keys::find_prefixed(key).is_some_and(|config| config.reader == Reader::Tls);
        let mut pairs = self.0.clone();
        pairs.retain(|key, entry| {
            key.starts_with(PROVIDERS) || (is_tls(key) && !entry.is_unresolved)
        });

        let findings = resolve(&mut pairs, Environment::of_process());
        let is_about_value = |finding: &Finding| !finding.key.starts_with(PROVIDERS);
        match findings.into_iter().find(is_about_value) {
            Some(finding) => Err(finding),
            None => Ok(Self(pairs)),
        }
    }

    /// Replaces the variables in the value of a dynamic config, with the providers of
    /// `server.properties`. `None` if one has no value. Blocks.
    ///
    /// Whoever may alter configs can name any file here, so the result must never be shown
    /// (CVE-2024-31141).
    #[must_use]
    pub fn resolve_dynamic(&self, value: &str) -> Option<String> {
        const NAME: &str = "dynamic";

        let mut pairs = self.0.clone();
        pairs.retain(|key, _| key.starts_with(PROVIDERS));
        pairs.insert(NAME.to_owned(), Entry::of(value));
        resolve(&mut pairs, Environment::of_process());

        let entry = pairs.remove(NAME)?;
        (!entry.is_unresolved && entry.text != entry.written).then_some(entry.text)
    }

    /// The keys with their values.
    pub fn texts(&self) -> impl Iterator<Item = (String, String)> {
        let pairs = self.0.iter();
        pairs.map(|(key, entry)| (key.clone(), entry.text.clone()))
    }

    /// Shows the variable instead of its value, so that a secret in the wrong config stays hidden.
    pub fn hide(&self, findings: &mut [Finding]) {
        for finding in findings {
            // The value of a flag or an environment variable has replaced that of the file.
            let is_replaced = matches!(
                finding.origin.as_deref(),
                Some(PropertyOrigin::Flag(_) | PropertyOrigin::Variable(_))
            );
            if !is_replaced && let Some(entry) = self.0.get(&finding.key) {
                finding.value = shown_value(&finding.key, &entry.written);
                finding.rule = mask(&finding.rule, entry);
                finding.fix = mask(&finding.fix, entry);
            }
        }
    }

    /// Masks in `message` the values that providers gave to the configs that it names.
    #[must_use]
    pub fn hide_in(&self, message: &str) -> String {
        let names = |key: &str| {
            keys::find_prefixed(key).is_some_and(|config| message.contains(config.name))
        };
        let entries = self.0.iter().filter(|(key, _)| names(key));
        entries.fold(message.to_owned(), |message, (_, entry)| {
            mask(&message, entry)
        })
    }
}

/// Replaces the parts of `message` that come from the variables of `entry`.
fn mask(message: &str, entry: &Entry) -> String {
    let letters =
        |text: &str| Vec::from_iter(text.chars().map(|letter| letter.to_ascii_lowercase()));
    let value = letters(&OneLine(entry.text.trim()).to_string());
    let length = SECRET_RUN_CHARS.min(value.len()).max(SECRET_CHARS_MIN);
    let written = letters(&entry.written);
    let shown = letters(message);

    // A run of characters is secret if the value has it, and the written text does not.
    let known: BTreeSet<_> = written.windows(length).collect();
    let secret: BTreeSet<_> = value
        .windows(length)
        .filter(|window| !known.contains(window))
        .collect();

    let mut text = String::new();
    let mut hidden_until = None;
    for (at, letter) in message.chars().enumerate() {
        let window = shown.get(at..at + length);
        if window.is_some_and(|window| secret.contains(window)) {
            // Runs that overlap or touch share one mask.
            if hidden_until < Some(at) {
                text.push_str("[hidden]");
            }
            hidden_until = Some(at + length);
        } else if hidden_until <= Some(at) {
            text.push(letter);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use kraftd_core::types::quote;

    use super::*;

    #[test]
    fn no_part_of_a_value_stays_in_a_message() {
        let masked = |text: &str, message: &str| {
            let (written, text) = ("${a:b}".to_owned(), text.to_owned());
            mask(
                message,
                &Entry {
                    written,
                    text,
                    is_unresolved: false,
                },
            )
        };
        let key = format!("-----BEGIN-----\n{}\n", "MIGHAgEAMBMG".repeat(20));
        let message = format!("é has \"{}\", {}!", quote(&key), key[20..50].to_uppercase());
        assert_eq!(masked(&key, &message), "é has \"[hidden]...\", [hidden]!");
        assert_eq!(masked("hush\n", "hush is no type"), "[hidden] is no type");
        assert_eq!(masked("0", "from 10 to 20"), "from 10 to 20");
    }
}
