//! Regular expressions in configurations.

use regex::Regex;

/// Compiles a regular expression that must match a text from start to end.
///
/// # Errors
/// Why it is invalid, on one line: the rule of a finding.
pub fn whole(pattern: &str) -> Result<Regex, String> {
    // Parsed without the anchors first, so that the position in an error is that in the pattern.
    let (position, reason) = match regex_syntax::parse(pattern) {
        Ok(_) => {
            return Regex::new(&format!("^(?:{pattern})$")).map_err(|error| {
                let error = error.to_string();
                let reason = error.lines().last().unwrap_or_default();
                format!("must be a regular expression: {reason}")
            });
        }
        Err(regex_syntax::Error::Parse(error)) => (error.span().start, error.kind().to_string()),
        Err(regex_syntax::Error::Translate(error)) => {
            (error.span().start, error.kind().to_string())
        }
        Err(error) => return Err(format!("must be a regular expression: {error}")),
    };
    let column = position.column;
    Err(format!(
        "must be a regular expression, but at character {column}: {reason}"
    ))
}

#[cfg(test)]
mod tests {
    use super::whole;

    #[test]
    fn pattern_matches_whole_texts_only() {
        let pattern = whole("a|ab").unwrap();
        assert!(pattern.is_match("ab"));
        assert!(!pattern.is_match("abc"));
        assert!(!pattern.is_match("ba"));
    }

    #[test]
    fn invalid_pattern_is_reported_on_one_line() {
        for (pattern, words) in [
            ("ab(", "at character 3: unclosed group"),
            ("(?x)ab # c", "expression: error: unclosed group"),
            ("[a-z]{1000}{1000}{10}", "size limit of 10485760 bytes."),
        ] {
            let rule = whole(pattern).unwrap_err();
            assert!(rule.ends_with(words), "{pattern}: {rule}");
            assert!(!rule.contains('\n'), "{pattern}: {rule}");
        }
    }
}
