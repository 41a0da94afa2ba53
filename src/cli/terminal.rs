//! Text for people. In a terminal, severities have colour and prose wraps; a pipe gets neither. All
//! text is escaped first, so a name from the cluster cannot bring its own escape codes.

use std::sync::LazyLock;

use anstream::ColorChoice;
use clap::builder::styling::{AnsiColor, Style};
use kraftd_diagnosis::Severity;
use regex::Regex;
use textwrap::core::display_width;

use super::fit::{self, COLUMN_WIDTH_MIN};
use super::streams::{STDERR, STDOUT, Stream};
use crate::inspection::tree::text::one_line;

/// The maximum width of prose. Longer lines are hard to read, even in a wide terminal.
const WIDTH_MAX: usize = 120;
const COMMAND_STYLE: Style = AnsiColor::Cyan.on_default();

/// Matches the places at which an error message is split into lines: before a new sentence, the
/// next address, or an instruction.
static ERROR_LINE_BREAK: LazyLock<Regex> = LazyLock::new(|| {
    let verbs = "add|check|correct|give|move|name|pass|remove|run|set|start|stop|try|use|write";
    Regex::new(&format!(r"\. [A-Z`]|; at |[:;] (?:{verbs}) ")).expect("a valid pattern")
});

/// Output that is being formatted. The default value formats for a pipe.
#[derive(Default)]
pub(super) struct Text {
    pub(super) out: String,
    width: Option<usize>,
    has_colour: bool,
}

const fn style(severity: Severity) -> Style {
    match severity {
        Severity::Critical => AnsiColor::Red.on_default(),
        Severity::Degraded => AnsiColor::Yellow.on_default(),
        Severity::Unknown => AnsiColor::Magenta.on_default(),
        Severity::Advice => Style::new(),
        Severity::Healthy => AnsiColor::Green.on_default(),
    }
    .bold()
}

impl Text {
    pub(super) fn for_stdout() -> Self {
        Self::new(&STDOUT)
    }

    pub(super) fn for_stderr() -> Self {
        Self::new(&STDERR)
    }

    fn new(stream: &Stream) -> Self {
        Self {
            out: String::new(),
            width: stream.width().map(|columns| columns.min(WIDTH_MAX)),
            has_colour: stream.is_terminal && stream.colour != ColorChoice::Never,
        }
    }

    fn push_styled(&mut self, style: Style, text: &str) {
        let style = if self.has_colour { style } else { Style::new() };
        self.out += &format!("{style}{text}{style:#}");
    }

    /// Writes a row of a table, which never wraps.
    pub(super) fn row(&mut self, text: &str) {
        self.out += &(one_line(text) + "\n");
    }

    /// Writes an empty line and aligned columns; the first row has the headings. Columns that do
    /// not fit the terminal go to a further table, which repeats the first column.
    pub(super) fn table<const N: usize>(&mut self, rows: &[[String; N]]) {
        let widths: [usize; N] = std::array::from_fn(|at| {
            let cells = rows.iter().map(|row| row[at].len());
            cells.max().unwrap_or(0)
        });

        let mut parts = vec![vec![0]];
        let mut used = widths[0];
        for (at, width) in widths.iter().enumerate().skip(1) {
            if at > 1 && self.width.is_some_and(|limit| used + 2 + width > limit) {
                parts.push(vec![0]);
                used = widths[0];
            }
            parts.last_mut().expect("it starts with one part").push(at);
            used += 2 + width;
        }

        for columns in parts {
            self.row("");
            for row in rows {
                let cells = columns
                    .iter()
                    .map(|&at| format!("{:1$}  ", row[at], widths[at]));
                self.row(String::from_iter(cells).trim_end());
            }
        }
    }

    /// Writes an empty line between two items, but only in a terminal, where wrapped lines make
    /// them hard to tell apart.
    pub(super) fn separate(&mut self) {
        self.out.extend(self.width.map(|_| '\n'));
    }

    /// Writes a command on one line, so that it can be copied.
    pub(super) fn command(&mut self, indent: usize, command: &str) {
        self.out += &" ".repeat(indent);
        self.push_styled(COMMAND_STYLE, &one_line(command));
        self.out.push('\n');
    }

    pub(super) fn prose(&mut self, indent: usize, text: &str) {
        self.out += &" ".repeat(indent);
        self.end_line(indent, indent.max(2), text);
    }

    /// Writes prose after a title in the colour of `severity`.
    pub(super) fn titled(&mut self, severity: Severity, title: &str, text: &str) {
        self.push_styled(style(severity), &one_line(title));
        self.out.extend((!text.is_empty()).then_some(' '));
        self.end_line(display_width(title) + 1, 2, text);
    }

    /// Writes a row of a table whose last cell is prose. That cell wraps within its column, or gets
    /// lines of its own if the column is narrow.
    pub(super) fn row_with_prose(&mut self, cells: &[(Option<Severity>, String)], text: &str) {
        let mut column = 0;
        for (severity, cell) in cells {
            self.push_styled(severity.map(style).unwrap_or_default(), &one_line(cell));
            column += display_width(cell);
        }
        if self
            .width
            .is_some_and(|width| column + COLUMN_WIDTH_MIN > width)
        {
            self.out.push('\n');
            return self.prose(2, text);
        }
        self.end_line(column, column, text);
    }

    /// Writes an error. In a terminal, the cause comes first, and each remedy stands below it.
    pub(super) fn error(&mut self, title: &str, line: &str) {
        let mut ends = Vec::new();
        if self.width.is_some() {
            ends.extend(
                ERROR_LINE_BREAK
                    .find_iter(line)
                    .map(|part| part.start() + 1),
            );
        }
        ends.push(line.len());

        let mut start = 0;
        for end in ends {
            if start == 0 {
                self.titled(Severity::Critical, title, &line[..end]);
            } else {
                self.prose(4, &line[start..end]);
            }
            start = end + 1;
        }
    }

    /// Ends a line that has reached `column` with `text`, which continues at the column `indent`.
    fn end_line(&mut self, column: usize, indent: usize, text: &str) {
        let Some(width) = self.width else {
            return self.row(text);
        };

        let first_width = width.saturating_sub(column);
        let parts = fit::break_line(&one_line(text), first_width, width.saturating_sub(indent));
        let lines = Vec::from_iter(parts.iter().map(|part| part.trim_end()));
        self.out += &lines.join(&format!("\n{:indent$}", ""));
        self.out.push('\n');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(width: Option<usize>, has_colour: bool) -> Vec<String> {
        let mut text = Text {
            out: String::new(),
            width,
            has_colour,
        };
        text.titled(
            Severity::Healthy,
            "Yes.",
            "Rack \u{1b}[2J runs: see `kraftd status`.",
        );
        text.command(2, "kraftd plan --drain 1 --max-moves 20 --json");
        text.error("kraftd:", "a:1 needs TLS: set a key. Or wait");
        text.row_with_prose(
            &[(None, "on  ".into())],
            "a cell that is too long for the rest of its row",
        );
        text.out.lines().map(str::to_owned).collect()
    }

    #[test]
    fn terminal_gets_colour_and_short_lines_but_whole_commands() {
        let lines = [
            "\u{1b}[1m\u{1b}[32mYes.\u{1b}[0m Rack \\u{1b}[2J runs: see",
            "  `kraftd status`.",
            "  \u{1b}[36mkraftd plan --drain 1 --max-moves 20 --json\u{1b}[0m",
            "\u{1b}[1m\u{1b}[31mkraftd:\u{1b}[0m a:1 needs TLS:",
            "    set a key.",
            "    Or wait",
            "on  a cell that is too long for the rest",
            "    of its row",
        ];
        assert_eq!(written(Some(40), true), lines);
    }

    #[test]
    fn wide_table_splits_only_in_a_terminal() {
        let rows = [["NODE", "ADDRESS", "ROLE"], ["1", "ctl-1:9093", "leader"]];
        let table = |width| {
            let mut text = Text {
                width,
                ..Text::default()
            };
            text.table(&rows.map(|row| row.map(str::to_owned)));
            text.out
        };
        assert_eq!(
            table(Some(20)),
            "\nNODE  ADDRESS\n1     ctl-1:9093\n\nNODE  ROLE\n1     leader\n"
        );
        assert_eq!(
            table(None),
            "\nNODE  ADDRESS     ROLE\n1     ctl-1:9093  leader\n"
        );
    }

    #[test]
    fn pipe_gets_plain_whole_lines() {
        let lines = [
            "Yes. Rack \\u{1b}[2J runs: see `kraftd status`.",
            "  kraftd plan --drain 1 --max-moves 20 --json",
            "kraftd: a:1 needs TLS: set a key. Or wait",
            "on  a cell that is too long for the rest of its row",
        ];
        assert_eq!(written(None, false), lines);
    }
}
