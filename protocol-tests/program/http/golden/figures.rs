//! The tables of figures in the README and the manual, from the recorded benchmarks.
//!
//! A comment before a table names its measures: `;` ends a row, and `,` a measure. Each measure
//! fills the next cell after the row's label, and also the following one if its heading is "Java".

use std::fs;

use kraftd_test_support::golden::assert_golden;
use kraftd_test_support::root;

const RESULTS: &str = "compat/bench/bench.tsv";
const NOTICE: &str = "<!-- Generated figures:";

/// A line of [`RESULTS`].
struct Round<'a> {
    build: &'a str,
    measure: &'a str,
    unit: &'a str,
    kraftd: &'a str,
    /// With Java's defaults, and without its linger.
    java: [&'a str; 2],
}

impl<'a> Round<'a> {
    fn parse(line: &'a str) -> Self {
        let cells = Vec::from_iter(line.split('\t'));
        let [build, _, _, measure, unit, _, kraftd, java, tuned, _] = cells[..] else {
            panic!("{RESULTS} has the line {line}")
        };
        Self {
            build,
            measure,
            unit,
            kraftd,
            java: [java, tuned],
        }
    }
}

/// A result; `>90` is a wait that the benchmark ended after 90.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
struct Figure {
    value: f64,
    is_cut_off: bool,
}

impl Figure {
    /// The higher one of two middle results. `-` is no result.
    fn median<'a>(cells: impl Iterator<Item = &'a str>) -> Option<Self> {
        let mut all = Vec::from_iter(cells.filter(|cell| *cell != "-").map(|cell| Self {
            value: cell.trim_start_matches('>').parse().unwrap(),
            is_cut_off: cell.starts_with('>'),
        }));
        all.sort_by(|left, right| left.partial_cmp(right).unwrap());
        all.get(all.len() / 2).copied()
    }

    fn text(self, unit: &str) -> String {
        let (value, unit) = match unit {
            "ms" if self.value >= 1_000.0 => (self.value / 1_000.0, " s"),
            "us" => (self.value / 1_000.0, " ms"),
            "ms" => (self.value, " ms"),
            "s" => (self.value, " s"),
            "MB" => (self.value, " MB"),
            "%" | "% of a core" => (self.value, " %"),
            _ => (self.value, ""),
        };
        let number = match value.round() {
            whole @ 1_000.0.. => format!("{},{:03}", whole.div_euclid(1e3), whole % 1e3),
            // From 9.95 on, one decimal would show 10.0.
            whole if value >= 9.95 => whole.to_string(),
            _ if value >= 1.0 || unit == " s" => format!("{value:.1}"),
            _ => format!("{value:.2}"),
        };
        let over = if self.is_cut_off { "over " } else { "" };
        format!("{over}{number}{unit}")
    }
}

/// The cells of kraftd and of Java at its best, from the rounds of the newest build.
fn cells_of(results: &[Round<'_>], measure: &str) -> [String; 2] {
    let mut rounds = Vec::from_iter(results.iter().filter(|round| round.measure == measure));
    let last = *rounds
        .last()
        .unwrap_or_else(|| panic!("{RESULTS} lacks {measure}"));
    rounds.retain(|round| round.build == last.build);
    let kraftd = Figure::median(rounds.iter().map(|round| round.kraftd));
    let javas = [0, 1].map(|at| Figure::median(rounds.iter().map(|round| round.java[at])));
    let is_rate = last.unit.ends_with("/s");
    let java = (javas.into_iter().flatten())
        .reduce(|best, next| if (next > best) == is_rate { next } else { best });
    [kraftd, java]
        .map(|figure| figure.map_or_else(|| "not measured".into(), |own| own.text(last.unit)))
}

/// `text` starts after the notice, and has a whole table.
fn filled(text: &str, results: &[Round<'_>]) -> String {
    let (measures, rest) = text.split_once("-->\n").unwrap();
    let mut lines = Vec::from_iter(rest.split('\n').map(str::to_owned));
    let headings = Vec::from_iter(lines[0].split('|').map(|cell| cell.trim() == "Java"));
    for (line, own) in lines[2..].iter_mut().zip(measures.split(';')) {
        let mut cells = Vec::from_iter(line.split('|').map(str::to_owned));
        let mut column = 2;
        for measure in own.split(',') {
            let count = 1 + usize::from(headings[column + 1]);
            for figure in cells_of(results, measure.trim()).into_iter().take(count) {
                cells[column] = format!(" {figure} ");
                column += 1;
            }
        }
        *line = cells.join("|");
    }
    format!("{NOTICE}{measures}-->\n{}", lines.join("\n"))
}

#[test]
fn tables_have_the_recorded_figures() {
    let recorded = fs::read_to_string(root().join(RESULTS)).unwrap();
    let results = Vec::from_iter(recorded.lines().skip(1).map(Round::parse));
    for page in ["README.md", "docs/performance.md"] {
        let text = fs::read_to_string(root().join(page)).unwrap();
        let (start, tables) = text.split_once(NOTICE).unwrap();
        let tables = tables.split(NOTICE).map(|table| filled(table, &results));
        let expected = start.to_owned() + &String::from_iter(tables);
        assert_golden(page, &expected);
    }
}

#[test]
fn figure_is_the_median_of_the_newest_build_and_java_is_at_its_best() {
    let lines = [
        "old\t\t\twait\tms\t\t1\t1\t1\t",
        "new\t\t\twait\tms\t\t30.4\t2500\t2350\t",
        "new\t\t\twait\tms\t\t0.5\t2600\t-\t",
        "new\t\t\twait\tms\t\t22.4\t2400\t-\t",
        "new\t\t\trate\t1/s\t\t6093\t40\t155\t",
        "new\t\t\thang\ts\t\t0.4\t>90\t-\t",
        "new\t\t\talone\tus\t\t287\t-\t-\t",
    ];
    let table = " wait; rate; hang; alone -->\n| | kraftd | Java | note |\n|-|-|-|-|\n\
                 | a | | | stays |\n| b | | | |\n| c | | | |\n| d | | | |\n";
    let rows = "| a | 22 ms | 2.4 s | stays |\n| b | 6,093 | 155 | |\n\
                | c | 0.4 s | over 90 s | |\n| d | 0.29 ms | not measured | |\n";
    let text = filled(table, &lines.map(Round::parse));
    assert!(text.ends_with(rows), "{text}");
}

#[test]
fn figure_below_ten_keeps_its_decimal() {
    let texts = [9.53, 9.96, 10.4].map(|value| {
        let is_cut_off = false;
        Figure { value, is_cut_off }.text("s")
    });
    assert_eq!(texts, ["9.5 s", "10 s", "10 s"]);
}
