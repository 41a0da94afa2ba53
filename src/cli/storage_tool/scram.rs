//! SCRAM credentials for the bootstrap records (KIP-900).

use anyhow::{Context as _, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kraftd_core::records::{Record, UserScramCredentialRecord, VersionedRecord};
use kraftd_core::types::{ScramMechanism, Uuid};

const ITERATIONS_MIN: i32 = ScramMechanism::ITERATIONS_MIN;
const ITERATIONS_MAX: i32 = ScramMechanism::ITERATIONS_MAX;
/// Replaces input in an error message where Kafka's tool would print a password.
const HIDDEN: &str = "[hidden]";

/// The record of one `--add-scram` argument, `MECHANISM=[name=..,password=..]`.
///
/// # Errors
/// The argument is invalid.
pub(super) fn record(text: &str) -> anyhow::Result<VersionedRecord> {
    let (mechanism, settings) = text.split_once('=').with_context(|| {
        let shown = redacted_mechanism(text);
        format!("Failed to find equals sign in SCRAM argument '{shown}'")
    })?;
    let mechanism = ScramMechanism::named(mechanism).with_context(|| {
        let shown = redacted_mechanism(mechanism);
        format!("The add-scram mechanism {shown} is not supported.")
    })?;
    let settings = ScramFields::parse(settings)?;
    let iterations = settings.iterations(mechanism)?;

    let salt = match &settings.salt {
        Some(text) => decode_base64("salt", text, redacted_value(text))?,
        // Without a given salt, generate a random text without spaces, as Kafka's tool does.
        None => Uuid::new_v4().simple().to_string().into_bytes(),
    };
    let salted = match (&settings.salted_password, &settings.password) {
        (Some(text), _) if settings.salt.is_some() => {
            decode_base64("saltedpassword", text, HIDDEN)?
        }
        (Some(_), None) => {
            bail!("You must supply 'salt' with 'saltedpassword' to add-scram");
        }
        (_, Some(password)) => {
            let rounds = iterations.unsigned_abs();
            mechanism.salted(password.as_bytes(), &salt, rounds)
        }
        (None, None) => {
            bail!("You must supply one of 'password' or 'saltedpassword' to add-scram");
        }
    };

    let keys = mechanism.keys(&salted);
    let record = UserScramCredentialRecord {
        name: settings.name,
        mechanism: mechanism.id(),
        salt: salt.into(),
        stored_key: keys.stored.into(),
        server_key: keys.server.into(),
        iterations,
        ..UserScramCredentialRecord::default()
    };
    Ok(Record::UserScramCredential(record).at(0))
}

/// Whether `text` is a single word, and so not several fields with a wrong separator.
fn is_word(text: &str) -> bool {
    text.chars()
        .all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
}

fn redacted_mechanism(text: &str) -> &str {
    let is_mechanism = is_word(text) && text.to_ascii_uppercase().contains("SHA");
    if is_mechanism || text == "PLAIN" {
        text
    } else {
        HIDDEN
    }
}

/// The form of a value that an error may show. After a wrong separator, a value includes the next
/// field, as in `iterations=4096;password=x`.
fn redacted_value(text: &str) -> &str {
    if text.contains("password") {
        HIDDEN
    } else {
        text
    }
}

/// Decodes the Base64 value `text`. In the error, `shown` stands for it.
fn decode_base64(what: &str, text: &str, shown: &str) -> anyhow::Result<Vec<u8>> {
    STANDARD
        .decode(text)
        .ok()
        .with_context(|| format!("Failed to decode given {what}: {shown}"))
}

#[derive(Default)]
struct ScramFields {
    name: String,
    password: Option<String>,
    salted_password: Option<String>,
    salt: Option<String>,
    iterations: Option<String>,
}

impl ScramFields {
    fn parse(text: &str) -> anyhow::Result<Self> {
        let inner = text
            .strip_prefix('[')
            .context("Expected configuration string to start with [")?
            .strip_suffix(']')
            .context("Expected configuration string to end with ]")?;

        let mut settings = Self::default();
        let mut name = None;
        for part in inner.split(',').filter(|part| !part.trim().is_empty()) {
            // A part without `=` can be the rest of a password with a comma, so it is hidden.
            let (key, value) = part.split_once('=').with_context(|| {
                format!(
                    "Failed to find equals sign in SCRAM argument '{HIDDEN}'. Write each field as \
                     KEY=VALUE; a value cannot contain a comma."
                )
            })?;
            let quoted = value
                .strip_prefix('"')
                .and_then(|rest| rest.strip_suffix('"'));
            let value = quoted.unwrap_or(value).to_owned();

            match key.trim() {
                "name" => name = Some(value),
                "password" => settings.password = Some(value),
                "saltedpassword" => settings.salted_password = Some(value),
                "salt" => settings.salt = Some(value),
                "iterations" => settings.iterations = Some(value),
                other if is_word(other) => bail!("Unknown SCRAM configurations: {other}"),
                _ => bail!("Unknown SCRAM configurations: {HIDDEN}"),
            }
        }

        settings.name = name.context("You must supply 'name' to add-scram")?;
        Ok(settings)
    }

    fn iterations(&self, mechanism: ScramMechanism) -> anyhow::Result<i32> {
        let Some(text) = &self.iterations else {
            return Ok(ITERATIONS_MIN);
        };
        let count: i32 = text.parse().ok().with_context(|| {
            format!("Failed to parse iterations count: {}", redacted_value(text))
        })?;

        let name = mechanism.constant();
        if count < ITERATIONS_MIN {
            bail!("The 'iterations' value must be >= {ITERATIONS_MIN} for add-scram using {name}");
        }
        if count > ITERATIONS_MAX {
            bail!("The 'iterations' value must be <= {ITERATIONS_MAX} for add-scram using {name}");
        }
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_do_not_print_passwords() {
        for argument in [
            "SCRAM-SHA-256:alice:hunter2",
            "alice:hunter2=",
            "SCRAM-SHA-256=[name=alice,password=a,hunter2]",
            "SCRAM-SHA-256=[name=alice,password:hunter2]",
            "SCRAM-SHA-256=[name=alice,password:hunter2==]",
            "SCRAM-SHA-256=[name=alice,iterations=4096;password=hunter2]",
            "SCRAM-SHA-256=[name=alice,salt=YQ== password=hunter2]",
            "SCRAM-SHA-256=[name=alice,salt=YQ==,saltedpassword=hunter2!]",
        ] {
            let message = format!("{:#}", record(argument).unwrap_err());
            assert!(message.contains(HIDDEN), "{message}");
            assert!(!message.contains("hunter2"), "{message}");
        }
    }
}
