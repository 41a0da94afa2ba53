//! Escaping and shortening of untrusted text for log lines and messages.

use std::fmt::{self, Write as _};

/// Shows a text on one line: line breaks, control characters and marks of the writing direction are
/// escaped (`\n`, `\u{1b}`), so that no name can forge a log line. The rest is unchanged.
#[derive(Clone, Copy, Debug)]
pub struct OneLine<'a>(pub &'a str);

impl fmt::Display for OneLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Most texts are plain, and this loop needs no decoding.
        let is_printable = |byte| matches!(byte, b' '..=b'~');
        let bytes = self.0.bytes();
        if bytes.fold(true, |is_plain, byte| is_plain & is_printable(byte)) {
            return f.write_str(self.0);
        }
        let mut rest = self.0;
        while let Some(at) = rest.find(is_escaped) {
            let (plain, special) = rest.split_at(at);
            f.write_str(plain)?;
            let mut letters = special.chars();
            for letter in letters.next().into_iter().flat_map(char::escape_default) {
                f.write_char(letter)?;
            }
            rest = letters.as_str();
        }
        f.write_str(rest)
    }
}

fn is_escaped(letter: char) -> bool {
    letter.is_control()
        || matches!(
            letter,
            // Line and paragraph separators; direction marks, embeddings and isolates.
            '\u{2028}' | '\u{2029}'
                | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

/// The maximum length of a [`quote`] in characters, without the dots: enough for whole keys and
/// short lists.
const QUOTED_CHARS_MAX: usize = 100;

/// Quotes an untrusted text in a message, without quotation marks: escaped like [`OneLine`] and cut
/// after 100 characters, escapes included.
#[must_use]
pub fn quote(text: &str) -> String {
    let end = text.char_indices().nth(QUOTED_CHARS_MAX + 1);
    let mut shown = OneLine(&text[..end.map_or(text.len(), |(at, _)| at)]).to_string();
    if let Some((at, _)) = shown.char_indices().nth(QUOTED_CHARS_MAX) {
        shown.truncate(at);
        shown.push_str("...");
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::{OneLine, quote};

    #[test]
    fn quote_escaped_and_cut_after_100_characters() {
        let line = |text: &str, count: usize| text.repeat(count);
        assert_eq!(quote("a\nb"), "a\\nb");
        assert_eq!(quote(&line("日", 100)), line("日", 100));
        assert_eq!(quote(&line("日", 101)), line("日", 100) + "...");
        assert_eq!(quote(&line("\0", 1 << 20)), line("\\u{0}", 20) + "...");
    }

    #[test]
    fn line_breaks_and_control_characters_escaped() {
        let shown = |text: &str| OneLine(text).to_string();
        assert_eq!(shown("a\r\n[2026] WARN b\t"), "a\\r\\n[2026] WARN b\\t");
        assert_eq!(
            shown("\u{1b}[2K\u{85}\u{7f}\0"),
            "\\u{1b}[2K\\u{85}\\u{7f}\\u{0}"
        );
        assert_eq!(
            shown("\u{2028}\u{202e}x\u{2069}"),
            "\\u{2028}\\u{202e}x\\u{2069}"
        );
        for plain in ["", "User:CN=Zoë \"x\" C:\\n", "日本", "🦀 a'b"] {
            assert_eq!(shown(plain), plain);
        }
    }
}
