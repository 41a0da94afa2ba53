//! Likely mistakes in properties files: quotes, comments after a value, `~`, variables of
//! templates, invisible characters, relative directories.

use std::sync::LazyLock;

use kraftd_core::keys::{self as keys, Key, Kind};
use kraftd_core::types::quote;
use regex::Regex;

use super::finding::Finding;
use super::review::ConfigChecker;

/// The keys that name log directories.
pub const DIRECTORY_KEYS: [&str; 3] = ["log.dirs", "log.dir", "metadata.log.dir"];

const QUOTES: [char; 8] = ['"', '\'', '`', '‘', '’', '“', '”', '„'];

/// What starts a comment after a value in other formats.
const COMMENT_MARKS: [&str; 3] = [" #", "\t#", " // "];

/// `${NAME}`, `$(NAME)`, `{{ name }}`, and `$NAME` at the start of a word.
static TEMPLATE_VARIABLE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\$\{[^}]+\}|\$\([^)]+\)|\{\{.+\}\}|\B\$[A-Z][A-Z_]+\b")
        .expect("a constant pattern that the tests compile")
});

/// The rule and the fix of a finding about a typing mistake.
type Typo = (String, &'static str);

/// Whether the values are paths of files or directories.
fn is_path(key: &Key) -> bool {
    let ends = [".dir", ".dirs", ".location", ".file"];
    ends.iter().any(|end| key.name.ends_with(end))
}

fn is_quoted(text: &str) -> bool {
    text.strip_prefix(QUOTES)
        .is_some_and(|rest| rest.ends_with(QUOTES))
}

/// Whether `letter` is a blank that Java does not trim, or a character without width.
fn is_invisible(letter: char) -> bool {
    (letter.is_whitespace() && !letter.is_ascii())
        || matches!(
            letter,
            '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}'
        )
}

/// The text that an editor shows: files are read as Latin-1, and mostly written as UTF-8.
fn redecode_as_utf8(text: &str) -> String {
    let bytes = text.chars().map(|letter| u8::try_from(letter).ok());
    let bytes: Option<Vec<u8>> = bytes.collect();
    let decoded = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    decoded.unwrap_or_else(|| text.to_owned())
}

fn find_invisible(text: &str, part: &str) -> Option<Typo> {
    let code = u32::from(text.chars().find(|letter| is_invisible(*letter))?);
    let rule = format!("has the invisible character U+{code:04X} in its {part}");
    Some((rule, "remove the character, or type the line again"))
}

fn find_typo_in_value(key: &Key, raw: &str) -> Option<Typo> {
    let shown = redecode_as_utf8(raw);
    let text = keys::trim(&shown);
    let entries = keys::split_list(text);
    let has_relative_path = entries.iter().any(|path| !path.starts_with('/'));
    let is_expression = key.name.ends_with(".rules") || key.name.ends_with(".pattern");

    if let Some(slip) = find_invisible(text, "value") {
        return Some(slip);
    }

    let (rule, fix) = if !is_expression && TEMPLATE_VARIABLE.is_match(text) {
        let fix = "write the value, or use ${env:NAME} with config.providers";
        ("has a variable that no config provider replaced", fix)
    } else if key.kind == Kind::Password {
        // A password may contain any character.
        return None;
    } else if is_quoted(text) || text.split([',', ';']).any(|entry| is_quoted(entry.trim())) {
        let rule = "has quotes, which are part of the value";
        (rule, "remove the quotes")
    } else if let Some(mark) = COMMENT_MARKS.iter().find(|mark| text.contains(**mark)) {
        let mark = mark.trim();
        let rule = format!(
            "has a {mark}, which does not start a comment here: the rest of the \
            line is part of the value"
        );
        return Some((rule, "move the comment to a line of its own, after a #"));
    } else if is_path(key) && entries.iter().any(|path| path.starts_with('~')) {
        let rule = "has a ~, which is not replaced by the home directory";
        (rule, "use an absolute path")
    } else if DIRECTORY_KEYS.contains(&key.name) && has_relative_path {
        let rule = "has a relative path, which depends on the working directory of each command";
        (rule, "use an absolute path")
    } else if shown != raw {
        let rule = "has UTF-8 characters, but the file is read as Latin-1, as Kafka does";
        (rule, "write them as \\uXXXX")
    } else {
        return None;
    };
    Some((rule.to_owned(), fix))
}

impl ConfigChecker<'_> {
    /// Reports typing mistakes in names and values. It runs after the other checks, to explain
    /// their errors.
    pub(crate) fn check_typos(&mut self) {
        for (name, text) in self.values.texts() {
            let shown = redecode_as_utf8(name);
            let intended = shown.replace(is_invisible, "");
            let Some(key) = keys::find_prefixed(&intended) else {
                continue;
            };

            if let Some(slip) = find_invisible(&shown, "name") {
                let unknown = quote(name);
                // The finding about the invisible character replaces the warning about an unknown
                // config.
                self.findings
                    .retain(|old| old.key != unknown || old.refuses());
                self.report_typo(&intended, slip);
            } else if let Some(slip) = find_typo_in_value(key, text)
                && !self.values.is_unresolved(name)
            {
                self.report_typo(name, slip);
            }
        }
    }

    /// Appends a typing mistake to the error about its config, because a failed start shows only
    /// errors. If the config has no error, the mistake becomes a warning.
    fn report_typo(&mut self, name: &str, (rule, fix): Typo) {
        let is_error = |finding: &&mut Finding| finding.key == name && finding.refuses();
        if let Some(error) = self.findings.iter_mut().find(is_error) {
            error.rule = format!("{} (it {rule})", error.rule);
            fix.clone_into(&mut error.fix);
        } else {
            self.warn(name, &rule, fix);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{load_lines, texts};

    #[test]
    fn space_after_a_backslash_is_the_first_finding() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "node.id=1\nssl.key.password=\\ \n  hush\n").unwrap();
        let findings = crate::load(file.path(), &[]).unwrap_err();
        assert!(findings[0].rule.starts_with("line 2 has a space"));
        assert!(findings[0].is_about(file.path()));
        assert!(!texts(&findings).contains("hush"));
    }

    #[test]
    fn slips_in_valid_values_are_warned_of() {
        for (line, words) in [
            ("log.dirs=\"/data\"", "log.dirs=\"/data\": has quotes"),
            ("log.dirs=/a,'/b'", "has quotes"),
            ("log.dirs=/data # the disk", "has a #"),
            ("log.dirs=“/data”", "has quotes"),
            ("log.dirs=/a,data", "has a relative path"),
            ("log.dirs=/data/${POD}", "has a variable"),
            ("log.dirs=${env:DATA}", "has a variable"),
            ("log.dirs=$HOME/data", "has a variable"),
            ("ssl.key.password={{ secret }}", "[hidden]: has a variable"),
            ("log.dirs=/data\u{a0}", "U+00A0 in its value"),
            ("\u{feff}num.partitions=3", "U+FEFF in its name"),
            ("log.dirs=/voilà", "read as Latin-1"),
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

    #[test]
    fn error_names_the_typing_mistake_that_caused_it() {
        for (line, words) in [
            ("node.id=\"1\"", "has quotes"),
            ("node.id=${ID}", "has a variable"),
            ("num.partitions=3 # enough", "has a #"),
            ("process.roles=controller\u{200b}", "U+200B"),
            ("listeners='CONTROLLER://localhost:9093'", "has quotes"),
        ] {
            let mut findings = load_lines(&[line]).unwrap_err();
            findings.retain(super::Finding::refuses);
            assert!(texts(&findings).contains(words), "{line}: {findings:?}");
        }
    }
}
