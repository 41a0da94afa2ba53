//! Warnings about text that a shell or another format would treat specially and a properties file
//! does not: quotes, comments after a value, `~`.

use super::checks::Review;
use super::keys::{self, Key, Kind};

/// Whether the values are paths of files or directories.
fn is_path(key: &Key) -> bool {
    let ends = [".dir", ".dirs", ".location", ".file"];
    ends.iter().any(|end| key.name.ends_with(end))
}

fn is_quoted(text: &str) -> bool {
    let mut quotes = ['"', '\''].into_iter();
    text.len() > 1 && quotes.any(|quote| text.starts_with(quote) && text.ends_with(quote))
}

/// Rule and fix for a text that probably means something else.
fn suspicion(key: &Key, text: &str) -> Option<(&'static str, &'static str)> {
    let text = text.trim();
    let entries = keys::split_list(text);
    let is_home = |entry: &String| entry == "~" || entry.starts_with("~/");
    if is_quoted(text) || entries.iter().any(|entry| is_quoted(entry)) {
        let rule = "has quotes, which are part of the value";
        Some((rule, "remove the quotes"))
    } else if text.contains(" #") || text.contains("\t#") {
        let rule = "has a #, and it and the text after it are part of the value";
        Some((rule, "move the comment to a line of its own"))
    } else if is_path(key) && entries.iter().any(is_home) {
        let rule = "has a ~, which is not replaced by the home directory";
        Some((rule, "write the whole path"))
    } else {
        None
    }
}

impl Review<'_> {
    pub(super) fn spelling(&mut self) {
        for (name, text) in self.values.texts() {
            let key = keys::find_prefixed(name);
            let key = key.filter(|key| matches!(key.kind, Kind::List | Kind::String));
            if let Some((rule, fix)) = key.and_then(|key| suspicion(key, text)) {
                self.warn(name, rule, fix);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{load_lines, texts};

    #[test]
    fn quotes_comments_and_tildes_in_values_are_warned_of() {
        for (line, words) in [
            ("log.dirs=\"/data\"", "log.dirs=\"/data\": has quotes"),
            ("log.dirs=/a,'/b'", "has quotes"),
            ("log.dirs=/data # the disk", "has a #"),
            ("log.dirs=/a,~/b", "has a ~"),
            (
                "listener.name.controller.ssl.keystore.location=~/a",
                "has a ~",
            ),
            ("super.users=\"User:a\"", "has quotes"),
        ] {
            let text = texts(&load_lines(&[line]).unwrap().warnings);
            assert!(text.contains(words), "{line}: {text}");
        }
    }

    #[test]
    fn ordinary_values_and_passwords_are_not_warned_of() {
        for line in [
            "log.dirs=/data~1/#a,/b\"c",
            "delegation.token.secret.key=\"a #b\"",
            "ssl.principal.mapping.rules=RULE:^CN=(.*?),.*$/$1/L,DEFAULT",
        ] {
            let text = texts(&load_lines(&[line]).unwrap().warnings);
            assert!(!text.contains("has a"), "{line}: {text}");
            assert!(!text.contains("has quotes"), "{line}: {text}");
        }
    }
}
