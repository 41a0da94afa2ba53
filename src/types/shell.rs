//! Quoting of untrusted text for commands that a user pastes into a POSIX shell.

use std::fmt::Write as _;

use super::one_line::OneLine;

/// `text` as one word that the shell does not interpret. Control characters do not appear in it,
/// so it cannot forge a line; only line feeds at its very end do, which `$(...)` would drop. No
/// shell can pass a NUL.
#[must_use]
pub fn word(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.,:/=@+".contains(&byte);
    // zsh expands a word that starts with `=`.
    if !text.is_empty() && !text.starts_with('=') && text.bytes().all(is_plain) {
        return text.to_owned();
    }
    if OneLine(text).to_string() == text {
        return format!("'{}'", text.replace('\'', r"'\''"));
    }
    let (start, mut format) = (text.trim_end_matches('\n'), String::new());
    for byte in start.bytes() {
        match byte.is_ascii_alphanumeric() {
            true => format.push(char::from(byte)),
            false => drop(write!(format, "\\{byte:03o}")),
        }
    }
    match &text[start.len()..] {
        "" => format!("\"$(printf '{format}')\""),
        end => format!("\"$(printf '{format}')\"'{end}'"),
    }
}

#[cfg(test)]
mod tests {
    use super::word;

    #[test]
    fn only_special_characters_are_quoted() {
        assert_eq!(word("retention.ms=1"), "retention.ms=1");
        assert_eq!(word(""), "''");
        assert_eq!(word("it's $HOME"), r"'it'\''s $HOME'");
        assert_eq!(word("a\n-1"), r#""$(printf 'a\012\0551')""#);
    }
}
