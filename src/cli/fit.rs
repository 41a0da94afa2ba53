//! Fits finished lines, such as help and rows of tables, to the width of a terminal.
//!
//! Output without a terminal is never wrapped, because scripts read it line by line.

use std::io::{self, Write};

use kraftd_core::types::OneLine;
use textwrap::core::{Word, display_width};
use textwrap::wrap_algorithms::wrap_first_fit;

/// The minimum width of a column of prose. Text in a narrower one is hard to read.
pub(super) const COLUMN_WIDTH_MIN: usize = 30;
/// Two spaces separate the columns of a line.
const COLUMN_GAP: &str = "  ";

/// The heading in a command's help whose next line is a shell command.
pub(super) const EXAMPLE_HEADING: &str = "Example:";

/// Wraps help, which may have colour codes. Examples stay whole, so that they can be pasted.
pub(super) fn wrap_help(text: &str, width: usize) -> String {
    let mut fitted = String::new();
    let mut is_example = false;
    for line in text.lines() {
        if is_example {
            fitted += line;
        } else {
            fitted += &wrap(line, continuation_column(line, width), width);
        }
        fitted.push('\n');
        is_example = line == EXAMPLE_HEADING;
    }
    fitted
}

/// Wraps `line`, and continues it at the column `indent`. A word that is too wide for that column,
/// such as a long path, starts further left.
pub(super) fn wrap(line: &str, indent: usize, width: usize) -> String {
    if display_width(line) <= width {
        return line.to_owned();
    }

    let mut parts = break_line(line, width, width.saturating_sub(indent)).into_iter();
    let mut wrapped = parts.next().unwrap_or_default();
    for part in parts {
        let column = indent.min(width.saturating_sub(display_width(without_gap(&part))));
        wrapped.truncate(wrapped.trim_end().len());
        wrapped += &format!("\n{:column$}{part}", "");
    }
    wrapped
}

/// Breaks `line` at spaces into parts that fit the given widths. Each part keeps the spaces at its
/// end. A word or a command in backticks is never split.
pub(super) fn break_line(line: &str, first_width: usize, later_width: usize) -> Vec<String> {
    let words = Vec::from_iter(split_words(line).into_iter().map(|text| {
        // textwrap adds a word's `penalty` to its width when the word ends a line. Setting it to a
        // cell's padding makes all rows of a table break at the same column.
        let mut word = Word::from(text);
        word.penalty = without_gap(word.whitespace);
        word
    }));

    let parts = wrap_first_fit(&words, &[first_width as f64, later_width as f64]);
    let join = |part: &[Word<'_>]| {
        let pieces = part.iter().flat_map(|word| [word.word, word.whitespace]);
        String::from_iter(pieces)
    };
    parts.into_iter().map(join).collect()
}

/// Removes the spaces that separate `text` from the next cell or word, but not a cell's padding.
fn without_gap(text: &str) -> &str {
    text.strip_suffix(COLUMN_GAP)
        .unwrap_or_else(|| text.trim_end())
}

/// Splits `line` into words, each with the spaces after it. The indentation belongs to the first
/// word. A command in backticks counts as one word.
fn split_words(line: &str) -> Vec<&str> {
    let mut words = Vec::new();
    let mut start = 0;
    let mut is_command = false;
    for (at, letter) in line.char_indices() {
        let previous = &line[start..at];
        let follows_word = letter != ' ' && previous.ends_with(' ') && !previous.trim().is_empty();
        if follows_word && !is_command {
            words.push(previous);
            start = at;
        }
        is_command ^= letter == '`';
    }

    words.push(&line[start..]);
    words
}

/// The start of the last column of `line` that is wide enough for prose, or else its indentation.
fn continuation_column(line: &str, width: usize) -> usize {
    let mut chosen = line.len() - line.trim_start().len();
    let mut column = 0;
    for word in split_words(line) {
        column += display_width(word);
        if word.ends_with(COLUMN_GAP) && column + COLUMN_WIDTH_MIN <= width {
            chosen = column;
        }
    }
    chosen
}

/// A writer that escapes the control characters of each line, and wraps it for a terminal.
pub(super) struct WrappingWriter<'a> {
    out: &'a mut dyn Write,
    width: Option<usize>,
    /// The start of a line whose end has not been written yet.
    pending: Vec<u8>,
}

impl<'a> WrappingWriter<'a> {
    pub(super) fn new(out: &'a mut dyn Write, width: Option<usize>) -> Self {
        Self {
            out,
            width,
            pending: Vec::new(),
        }
    }

    fn write_pending(&mut self) -> io::Result<()> {
        let line = String::from_utf8_lossy(&self.pending);
        match self.width {
            Some(width) => {
                let line = OneLine(&line).to_string();
                let wrapped = wrap(&line, continuation_column(&line, width), width);
                self.out.write_all(wrapped.as_bytes())?;
            }
            None => write!(self.out, "{}", OneLine(&line))?,
        }
        self.pending.clear();
        Ok(())
    }
}

impl Write for WrappingWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(end) = memchr::memchr(b'\n', bytes) else {
            self.pending.extend_from_slice(bytes);
            return Ok(bytes.len());
        };

        self.pending.extend_from_slice(&bytes[..end]);
        self.write_pending()?;
        self.out.write_all(b"\n")?;
        Ok(end + 1)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.write_pending()?;
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(text: &str, width: Option<usize>) -> String {
        let mut out = Vec::new();
        let mut lines = WrappingWriter::new(&mut out, width);
        lines.write_all(text.as_bytes()).unwrap();
        lines.flush().unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn description_continues_in_its_column_and_example_stays_whole() {
        let example = "Example:\n  kraftd status --bootstrap-controller ctl-1:9093\n";
        let option = "  \u{1b}[1m--all\u{1b}[0m  List all partitions, topics and";
        assert_eq!(
            wrap_help(&format!("{option} commands\n{example}"), 40),
            format!("{option}\n         commands\n{example}")
        );
    }

    #[test]
    fn command_in_backticks_stays_whole() {
        let wrapped = written("Next, run `kraftd apply FOLDER FILE` there.\n", Some(30));
        assert_eq!(wrapped, "Next, run\n`kraftd apply FOLDER FILE`\nthere.\n");
    }

    #[test]
    fn long_word_stays_whole_and_moves_left() {
        assert_eq!(wrap("  /a/long/path x", 2, 10), "  /a/long/path\n  x");
        assert_eq!(wrap("see /a/b/c/de x", 4, 10), "see\n /a/b/c/de\n    x");
    }

    #[test]
    fn rows_of_a_table_break_at_the_same_column() {
        let wrapped = written(
            "ID  RACK  HOST          DIRS\n1   a     broker-1:909  2\n",
            Some(20),
        );
        assert_eq!(
            wrapped,
            "ID  RACK\nHOST          DIRS\n1   a\nbroker-1:909  2\n"
        );
    }

    #[test]
    fn pipe_gets_escaped_whole_lines() {
        let long = "word ".repeat(50);
        assert_eq!(
            written(&format!("{long}\na\u{1b}[2J\rb"), None),
            format!("{long}\na\\u{{1b}}[2J\\rb")
        );
    }
}
