//! Configs that have no effect, because Kafka prefers another config for the same purpose.
//!
//! What an operator overrides on purpose has no finding: a property by a variable or a flag, a
//! config by one with a listener's prefix, and `log.dirs` by `metadata.log.dir`.

use std::path::Path;

use kraftd_core::keys;

use super::review::ConfigChecker;

/// Configs for one duration in several units. In each list, the first that is set wins.
pub(crate) const RETENTION_CONFIGS: [&str; 3] = [
    "log.retention.ms",
    "log.retention.minutes",
    "log.retention.hours",
];
pub(crate) const ROLL_CONFIGS: [&str; 2] = ["log.roll.ms", "log.roll.hours"];
pub(crate) const ROLL_JITTER_CONFIGS: [&str; 2] = ["log.roll.jitter.ms", "log.roll.jitter.hours"];

impl ConfigChecker<'_> {
    pub(crate) fn check_overridden(&mut self) {
        self.check_overridden_log_dir();
        for synonyms in [&RETENTION_CONFIGS[..], &ROLL_CONFIGS, &ROLL_JITTER_CONFIGS] {
            self.check_overridden_durations(synonyms);
        }
    }

    /// Warns if `log.dir` names a directory that stays empty, such as a mounted volume.
    fn check_overridden_log_dir(&mut self) {
        let values = self.values;
        let Some(log_dirs) = values.list("log.dirs") else {
            return;
        };

        let mut used = Vec::from_iter(log_dirs.iter().map(Path::new));
        used.extend(values.text("metadata.log.dir").map(Path::new));
        let has_data = |dir: &String| used.iter().any(|used_dir| used_dir.starts_with(dir));
        let named = values.list("log.dir").unwrap_or_default();

        if values.is_set("log.dir") && !named.iter().all(has_data) {
            let rule = "has no effect while log.dirs is set, so the node does not use it";
            let fix = "keep only log.dirs, and set it to the directory with the node's data; to \
                use another one, stop the node and move the data first";
            self.warn("log.dir", rule, fix);
        }
    }

    /// Warns of each duration that differs from the effective one.
    fn check_overridden_durations(&mut self, synonyms: &[&str]) {
        let values = self.values;
        let has_value = |name: &&&str| values.get(name).is_some();
        let mut by_precedence = synonyms.iter().filter(has_value);
        let Some(winner) = by_precedence.next() else {
            return;
        };

        // Every negative retention means no limit.
        let duration = |name: &str| values.milliseconds(&[name]).max(-1);
        for name in by_precedence {
            // Kafka's examples spell out a default in hours, and operators leave that line alone.
            let default = keys::find(name).and_then(|key| key.default_value());
            let is_chosen = values.get(name) != default.as_ref();

            if is_chosen && duration(name) != duration(winner) {
                let rule = format!("has no effect while {winner} is set");
                self.warn(name, &rule, "remove one of the two");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::load_lines;

    #[test]
    fn only_a_chosen_value_that_is_lost_is_warned_of() {
        for (lines, expected) in [
            ("log.dir=/volume", &["log.dir"][..]),
            ("log.dir=/data,/volume", &["log.dir"]),
            ("log.dir=/dat", &["log.dir"]),
            ("log.dir=/data/", &[]),
            ("log.dir=/volume metadata.log.dir=/volume/metadata", &[]),
            ("metadata.log.dir=/metadata", &[]),
            (
                "log.retention.ms=1000 log.retention.minutes=5 log.retention.hours=720",
                &["log.retention.minutes", "log.retention.hours"],
            ),
            (
                "log.retention.minutes=5 log.retention.hours=-1",
                &["log.retention.hours"],
            ),
            ("log.retention.ms=1000 log.retention.hours=168", &[]),
            ("log.retention.minutes=120 log.retention.hours=2", &[]),
            ("log.retention.ms=-1 log.retention.hours=-1", &[]),
            ("log.retention.hours=720", &[]),
            ("log.roll.ms=1000 log.roll.hours=1", &["log.roll.hours"]),
            (
                "log.roll.jitter.ms=5 log.roll.jitter.hours=1",
                &["log.roll.jitter.hours"],
            ),
        ] {
            let loaded = load_lines(&Vec::from_iter(lines.split(' '))).unwrap();
            let keys = Vec::from_iter(loaded.warnings.iter().map(|warning| &*warning.key));
            assert_eq!(keys, expected, "{lines}");
        }
    }
}
