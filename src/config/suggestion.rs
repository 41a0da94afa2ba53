//! Suggests the config that a misspelt name means.

use kraftd_core::keys;

use super::secret_names;

/// The `fix` for an unknown name, with the config that its author may have meant.
pub(crate) fn with_suggestion(name: &str, fix: &str) -> String {
    // A name that continues that of a secret config can end with a password, whose length a
    // suggestion would reveal.
    if secret_names::continues_secret_name(name) {
        return fix.to_owned();
    }

    let known = keys::all().map(|key| key.name);
    match secret_names::nearest_name(known, &name.to_ascii_lowercase()) {
        Some(meant) => format!("{fix} (did you mean {meant}?)"),
        None => fix.to_owned(),
    }
}
