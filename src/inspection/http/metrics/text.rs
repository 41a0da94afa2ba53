//! The text format of Prometheus. The values exist elsewhere, so there is no registry.

use std::collections::BTreeSet;
use std::fmt::{Display, Write as _};

use super::unknown::Unknown;

/// The names and values of a sample's labels.
pub(super) type Labels<'a> = [(&'a str, &'a dyn Display)];

/// The text of a scrape.
#[derive(Default)]
pub(super) struct Text {
    pub(super) out: String,
    /// What the names of the following metrics start with.
    pub(super) prefix: &'static str,
    name: String,
    pub(super) unknown: Unknown,
    /// The names that a rule file has produced. Only the rule's series are served under them.
    pub(super) reserved: BTreeSet<String>,
}

impl Text {
    /// Starts a metric: a counter if its name ends in `_total`, else a gauge.
    pub(super) fn metric(&mut self, name: &str, help: &str) -> &mut Self {
        let kind = if name.ends_with("_total") {
            "counter"
        } else {
            "gauge"
        };
        self.typed(name, kind, help)
    }

    /// Starts a metric, unless it is the current one.
    pub(super) fn typed(&mut self, name: &str, kind: &str, help: &str) -> &mut Self {
        let name = format!("{}{name}", self.prefix);
        if name != self.name && !self.reserved.contains(&name) {
            // A summary or histogram owns the names of its parts. If a rule declares such a part as
            // a metric of its own, Go's parser would reject the whole scrape.
            let is_taken = |part| self.reserved.contains(&format!("{name}{part}"));
            let has_lost_part = matches!(kind, "summary" | "histogram")
                && ["_bucket", "_count", "_sum"].into_iter().any(is_taken);
            let kind = if has_lost_part { "untyped" } else { kind };

            let _ = writeln!(self.out, "# HELP {name} {help}.\n# TYPE {name} {kind}");
        }
        self.name = name;
        self
    }

    /// Writes the only sample of the current metric.
    pub(super) fn set(&mut self, value: impl Display) {
        self.sample("", &[], value);
    }

    /// Writes a sample for each value of one label.
    pub(super) fn by(
        &mut self,
        label: &str,
        samples: impl IntoIterator<Item = (impl Display, impl Display)>,
    ) {
        for (key, value) in samples {
            self.sample("", &[(label, &key)], value);
        }
    }

    /// Writes the only sample of an info metric, with the value 1. The space between its labels
    /// hides it from scripts that look for a 1 as the second word.
    pub(super) fn info(&mut self, labels: &Labels<'_>) {
        self.line("", ", ", labels, 1);
    }

    pub(super) fn sample(&mut self, suffix: &str, labels: &Labels<'_>, value: impl Display) {
        self.line(suffix, ",", labels, value);
    }

    fn line(&mut self, suffix: &str, comma: &str, labels: &Labels<'_>, value: impl Display) {
        let name = format!("{}{suffix}", self.name);
        if self.unknown.hides(&self.name, &value) || self.reserved.contains(&name) {
            return;
        }

        self.out.push_str(&name);
        for (at, (label, text)) in labels.iter().enumerate() {
            let text = text
                .to_string()
                .replace('\\', r"\\")
                .replace('"', "\\\"")
                .replace('\n', r"\n");
            let separator = if at == 0 { "{" } else { comma };
            let _ = write!(self.out, "{separator}{label}=\"{text}\"");
        }
        let end = if labels.is_empty() { "" } else { "}" };
        let _ = writeln!(self.out, "{end} {value}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_values_are_escaped() {
        let mut text = Text::default();
        text.metric("a_total", "Help").by("b", [("\"\\\n", 1)]);
        let lines = [
            "# HELP a_total Help.",
            "# TYPE a_total counter",
            r#"a_total{b="\"\\\n"} 1"#,
        ];
        assert!(text.out.lines().eq(lines), "{}", text.out);
    }

    #[test]
    fn summary_is_untyped_if_a_rule_has_one_of_its_parts() {
        let mut text = Text::default();
        text.reserved.insert("a_count".to_owned());
        for (name, kind) in [("a", "summary"), ("b", "summary")] {
            text.typed(name, kind, "Help").sample("_count", &[], 1);
        }
        let lines = text.out.lines().filter(|line| !line.starts_with("# HELP"));
        let expected = ["# TYPE a untyped", "# TYPE b summary", "b_count 1"];
        assert!(lines.eq(expected), "{}", text.out);
    }
}
