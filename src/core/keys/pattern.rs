//! Regular expressions in configurations.

use regex::Regex;

/// Why a pattern is invalid. The message has one line, and follows the name of a config.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    #[error("must be a regular expression, but at character {column}: {reason}")]
    Syntax { column: usize, reason: String },
    /// The error has no position, for example because the pattern is too large.
    #[error("must be a regular expression: {reason}")]
    Compile { reason: String },
}

/// Compiles a regular expression that must match a text from start to end.
pub fn whole(pattern: &str) -> Result<Regex, PatternError> {
    // Parsed without the anchors first, so that the position in an error is that in the pattern.
    regex_syntax::parse(pattern).map_err(|error| syntax_error(&error))?;

    Regex::new(&format!("^(?:{pattern})$")).map_err(|error| {
        // The regex crate has only text here, and draws the pattern above the reason.
        let drawing = error.to_string();
        let reason = drawing.lines().last().unwrap_or_default().to_owned();
        PatternError::Compile { reason }
    })
}

fn syntax_error(error: &regex_syntax::Error) -> PatternError {
    let (span, reason) = match error {
        regex_syntax::Error::Parse(error) => (error.span(), error.kind().to_string()),
        regex_syntax::Error::Translate(error) => (error.span(), error.kind().to_string()),
        _ => {
            let reason = error.to_string();
            return PatternError::Compile { reason };
        }
    };
    let column = span.start.column;
    PatternError::Syntax { column, reason }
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
            let rule = whole(pattern).unwrap_err().to_string();
            assert!(rule.ends_with(words), "{pattern}: {rule}");
            assert!(!rule.contains('\n'), "{pattern}: {rule}");
        }
    }
}
