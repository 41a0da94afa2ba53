//! The rule file of Prometheus' JMX exporter, applied to Kafka's metrics as the agent would.
//!
//! `rules` reads the file, `samples` applies it to each attribute, and `families` names the result
//! as the operator's version of the agent does. Nothing in the file can stop the controller.

mod families;
mod keys;
mod rules;
mod samples;
#[cfg(test)]
mod tests;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use kraftd_config::exporter::{self, Agent};
use kraftd_config::{Finding, FindingKind, Severity, jvm};
use kraftd_core::types::quote;

use self::families::Naming;
use self::rules::Rules;
use super::mbean::Metric;
use super::text::Text;

/// The rule file of a JMX exporter agent. It is read again after a change.
#[derive(Debug)]
pub struct RuleFile {
    path: PathBuf,
    naming: Naming,
    loaded: Mutex<Loaded>,
}

#[derive(Debug)]
struct Loaded {
    modified: Option<SystemTime>,
    /// The last usable rules.
    rules: Option<Rules>,
}

impl RuleFile {
    /// The file of the first exporter in the options of a JVM, and the warnings about it.
    #[must_use]
    pub fn of(options: &jvm::Options) -> Option<(Self, Vec<Finding>)> {
        let Agent { jar, rule_file, .. } = exporter::agents(options).next()?;
        let path = PathBuf::from(rule_file);
        let modified = modified(&path);
        let (rules, warnings) = read(&path);
        let file = Self {
            path,
            naming: Naming::of_jar(Path::new(jar)),
            loaded: Mutex::new(Loaded { modified, rules }),
        };
        Some((file, warnings))
    }

    /// The series that the rules make of these metrics, with their names in [`Text::reserved`].
    pub(super) fn apply(&self, metrics: &[Metric<'_>]) -> Text {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        let modified = modified(&self.path);
        if modified != loaded.modified {
            loaded.modified = modified;
            self.reload(&mut loaded.rules);
        }

        let samples = loaded
            .rules
            .as_ref()
            .map(|rules| samples::of(rules, metrics));
        families::write(samples.unwrap_or_default(), self.naming)
    }

    fn reload(&self, current: &mut Option<Rules>) {
        let (rules, warnings) = read(&self.path);
        let Some(rules) = rules else {
            for warning in warnings {
                tracing::warn!(
                    "{warning}. The previous rules stay in effect until the next restart"
                );
            }
            return;
        };
        for warning in warnings {
            tracing::warn!("{warning}");
        }

        // The agent, too, reads the configs of its port only once.
        let was_protected = current.as_ref().is_some_and(|old| old.wants_protection);
        if rules.wants_protection && !was_protected {
            tracing::warn!(
                "{} now requires TLS or authentication, which kraftd does not support on the JMX \
                 exporter's port. The port stays open until the next restart, and is closed \
                 afterwards. Set kraftd.http.listener, and let Prometheus scrape that address",
                quote(&self.path.to_string_lossy())
            );
        }
        *current = Some(rules);
    }
}

fn modified(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).ok()?.modified().ok()
}

/// The rules of a usable file, and a warning for each part that is skipped.
fn read(path: &Path) -> (Option<Rules>, Vec<Finding>) {
    let warning = |rule: String, fix: &str| Finding {
        kind: FindingKind::Jvm,
        origin: None,
        severity: Severity::Warning,
        key: quote(&path.to_string_lossy()),
        value: None,
        rule,
        fix: fix.to_owned(),
    };

    match Rules::read(path) {
        Ok((rules, skipped)) => {
            let fix = "rewrite that rule if an alert or a dashboard needs the controller metrics \
                that it matches";
            let of_rules = skipped.iter().map(|rule| warning(rule.to_string(), fix));
            let of_keys = rules.ignored_keys.iter();
            let of_keys = of_keys.map(|key| warning(key.to_string(), key.fix()));
            let warnings = of_rules.chain(of_keys).collect();
            (Some(rules), warnings)
        }
        Err(error) => {
            let rule = format!("the JMX exporter's rules in this file are not applied: {error}");
            let fix = "correct the JMX exporter's config file, or use the metric names of \
                docs/metrics.md";
            (None, vec![warning(rule, fix)])
        }
    }
}
