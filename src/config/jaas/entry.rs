//! JAAS entries (`CLASS required KEY=VALUE ... ;`), read as Kafka's `JaasConfig` reads them.

use std::collections::BTreeMap;
use std::fmt;

use super::tokens::{Token, Tokens};

/// The config that holds a JAAS entry.
pub const KEY: &str = "sasl.jaas.config";
const CONTROL_FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// A login module with its options.
#[derive(Clone, PartialEq, Eq)]
pub struct Entry {
    /// The class of the login module.
    pub module: String,
    /// The options of the login module. Passwords are among them.
    pub options: BTreeMap<String, String>,
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Entry")
            .field("module", &self.module)
            .finish_non_exhaustive()
    }
}

/// The rule that an entry breaks. It has no part of the text, which may be a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    #[error("has no login module")]
    Empty,
    #[error("contains {count} login modules, should be 1")]
    SeveralModules { count: usize },
    #[error("does not start with the class of a login module")]
    MissingModule,
    #[error("needs one of these words after the login module: {}", CONTROL_FLAGS.join(", "))]
    InvalidFlag,
    #[error("does not end with ';' (outside of quotes, '/' starts a comment)")]
    Unterminated,
    #[error(
        "has an option without a valid value at character {position}; values need quotes, unless \
         they start with a letter and consist of letters, digits, '-', '_', '$' and '.'"
    )]
    InvalidValue { position: usize },
    #[error("has a no-break or other special space at character {position}")]
    SpecialSpace { position: usize },
}

/// Parses the value of `sasl.jaas.config`.
pub fn parse(text: &str) -> Result<Entry, EntryError> {
    parse_one(text).map_err(|error| non_ascii_space_error(text).unwrap_or(error))
}

/// The error for a text that would be valid with ASCII spaces. Java takes any other space for a
/// letter, and an operator cannot see the difference.
fn non_ascii_space_error(text: &str) -> Option<EntryError> {
    let is_special = |letter: char| letter.is_whitespace() && !letter.is_ascii();
    // The file is read as Latin-1, in which the no-break space of UTF-8 has two characters.
    let text = text.replace("\u{c2}\u{a0}", "\u{a0}");
    let position = text.chars().position(is_special)? + 1;

    parse_one(&text.replace(is_special, " ")).ok()?;
    Some(EntryError::SpecialSpace { position })
}

fn parse_one(text: &str) -> Result<Entry, EntryError> {
    let mut tokens = Tokens::new(text, false);
    let first = tokens.next().ok_or(EntryError::Empty)?;
    let entry = parse_entry(first, &mut tokens)?;

    // As in Java, a syntax error in a further entry is reported before the count.
    let mut count = 1;
    while let Some(first) = tokens.next() {
        parse_entry(first, &mut tokens)?;
        count += 1;
    }
    if count > 1 {
        return Err(EntryError::SeveralModules { count });
    }
    Ok(entry)
}

fn parse_entry(module: Token, tokens: &mut Tokens) -> Result<Entry, EntryError> {
    let Some(module) = module.text().filter(|class| !class.is_empty()) else {
        return Err(EntryError::MissingModule);
    };
    check_flag(tokens.next().and_then(Token::text))?;

    let mut options = BTreeMap::new();
    loop {
        let key = match tokens.next() {
            Some(Token::Sign(';')) => return Ok(Entry { module, options }),
            Some(key) => key.text(),
            None => return Err(EntryError::Unterminated),
        };

        let position = tokens.at;
        let value = match tokens.next() {
            Some(Token::Sign('=')) => tokens.next().and_then(Token::text),
            _ => None,
        };
        let value = value.ok_or(EntryError::InvalidValue { position })?;
        // Java stores an option whose name is a number or a sign under no name.
        if let Some(key) = key {
            options.insert(key, value);
        }
    }
}

/// Checks the word after the login module.
pub(super) fn check_flag(flag: Option<String>) -> Result<(), EntryError> {
    let flag = flag.unwrap_or_default();
    if !CONTROL_FLAGS
        .iter()
        .any(|known| flag.eq_ignore_ascii_case(known))
    {
        return Err(EntryError::InvalidFlag);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    // Both lists are results of Kafka 4.4.0: `JaasContext.loadServerContext` got each text as
    // `plain.sasl.jaas.config`. 300,000 random texts gave the same as here, too.

    #[test]
    fn entry_has_the_options_that_java_reads() {
        for (text, module, options) in [
            (
                r#"org.M required username="ann" password='p"w' user_ann="a;b=c/d" ;"#,
                "org.M",
                &[
                    ("password", "p\"w"),
                    ("user_ann", "a;b=c/d"),
                    ("username", "ann"),
                ][..],
            ),
            ("M REQUIRED;", "M", &[]),
            (
                r#""a b" Optional a=b-c_d$e.f1;"#,
                "a b",
                &[("a", "b-c_d$e.f1")],
            ),
            (
                r#"M required a="\a\b\f\n\r\t\v\\\"\'\q\101\0\4771\400";"#,
                "M",
                &[("a", "\u{7}\u{8}\u{c}\n\r\t\u{b}\\\"'qA\0'71 0")],
            ),
            ("M required a=\"b\n;", "M", &[("a", "b")]),
            (
                r#"M required a="b"c="d"e='f';"#,
                "M",
                &[("a", "b"), ("c", "d"), ("e", "f")],
            ),
            (
                "M required a = b /* x=y; */ // z\n c=d; // end",
                "M",
                &[("a", "b"), ("c", "d")],
            ),
            ("M sufficient a=b a=c;", "M", &[("a", "c")]),
            ("M requisite a=\"\";", "M", &[("a", "")]),
            (r#"M required 1="x" @="y" b=c;"#, "M", &[("b", "c")]),
            (
                "M required user_日本=\"é\" é=ü;",
                "M",
                &[("user_日本", "é"), ("é", "ü")],
            ),
        ] {
            let entry = parse(text).unwrap();
            assert_eq!(entry.module, module, "{text}");
            let found = entry.options.iter().map(|(key, value)| (&**key, &**value));
            assert_eq!(found.collect::<Vec<_>>(), options, "{text}");
        }
    }

    #[test]
    fn invalid_text_rejected_like_java() {
        const VALUE: &str = "without a valid value at character";
        for (text, rule) in [
            ("M required\u{a0}a=b;", "special space at character 11"),
            (
                "M required\u{c2}\u{a0}a=b;",
                "special space at character 11",
            ),
            ("M required a=1;", VALUE),
            ("M required a=b@c;", VALUE),
            ("M required a=-b;", VALUE),
            ("M required a=.b;", VALUE),
            ("M required a=;", VALUE),
            ("M required a b=c;", VALUE),
            ("M required a=b @;", VALUE),
            ("M requisite a='it''s';", VALUE),
            ("M required a=b/c;", "does not end with ';'"),
            ("M required a=b", "does not end with ';'"),
            ("M required a=\"b;", "does not end with ';'"),
            ("M required a=\"b\";M required;", "contains 2 login modules"),
            ("M required; x", "needs one of these words"),
            ("M", "needs one of these words"),
            ("M other;", "needs one of these words"),
            (";", "does not start with the class"),
            ("\"\" required;", "does not start with the class"),
            ("   ", "has no login module"),
            ("/x", "has no login module"),
        ] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.contains(rule), "{text}: {error}");
        }
    }

    #[test]
    fn passwords_stay_out_of_errors_and_debug_output() {
        let error = parse("M required password=Tea 4 two;").unwrap_err();
        let error = format!("{error} {error:?}");
        assert!(!error.contains("Tea") && !error.contains("two"), "{error}");
        let entry = parse("M required password=Tea;").unwrap();
        assert_eq!(format!("{entry:?}"), r#"Entry { module: "M", .. }"#);
    }

    proptest! {
        #![proptest_config(kraftd_test_support::seeded_config())]

        #[test]
        fn quoted_values_are_read_back(value in "[^\r\n]*") {
            let quoted = value.replace('\\', "\\\\").replace('"', "\\\"");
            let entry = parse(&format!("M required a=\"{quoted}\";")).unwrap();
            prop_assert_eq!(&entry.options["a"], &value);
        }

        #[test]
        fn no_text_panics(text in ".*", parts in "(M |required |[a-z=;/*\"'\\\\\n0-9.-]){0,40}") {
            let _ = parse(&text);
            let _ = parse(&parts);
        }
    }
}
