//! Collects findings about the TLS or SASL configs of one listener.

use kraftd_core::types::quote;

use crate::keys::{self, Kind};
use crate::{Finding, FindingKind, Scope, Severity};

/// The findings so far, and the configs that they concern.
pub struct Report<'a> {
    pub scope: &'a Scope,
    pub found: Vec<Finding>,
}

/// An invalid config, before its full name and value are added.
#[derive(Debug, PartialEq, Eq)]
pub struct Problem {
    pub severity: Severity,
    /// The key without the listener's prefix.
    pub key: &'static str,
    pub rule: String,
    pub fix: String,
}

impl Problem {
    /// A problem that Java rejects at startup too.
    pub fn error(key: &'static str, rule: impl Into<String>, fix: impl Into<String>) -> Self {
        Self {
            severity: Severity::Error,
            key,
            rule: rule.into(),
            fix: fix.into(),
        }
    }

    /// A config with which the Java controller starts, but then fails every connection. kraftd
    /// refuses to start.
    pub fn dead(key: &'static str, rule: impl Into<String>, fix: impl Into<String>) -> Self {
        Self {
            severity: Severity::Unsupported,
            ..Self::error(key, rule, fix)
        }
    }

    pub fn warning(key: &'static str, rule: impl Into<String>, fix: impl Into<String>) -> Self {
        Self {
            severity: Severity::Warning,
            ..Self::error(key, rule, fix)
        }
    }
}

impl<'a> Report<'a> {
    pub fn new(scope: &'a Scope) -> Self {
        Self {
            scope,
            found: Vec::new(),
        }
    }

    pub fn add(&mut self, problem: Problem) {
        let Problem { key, rule, fix, .. } = &problem;
        let is_secret = keys::find(key).is_some_and(|key| key.kind == Kind::Password);
        self.push(problem.severity, key, is_secret, rule, fix);
    }

    /// Adds a finding on a key that is not secret.
    pub fn add_shown(&mut self, severity: Severity, key: &str, rule: &str, fix: &str) {
        self.push(severity, key, false, rule, fix);
    }

    /// Adds a finding on a key whose value may contain a secret: a password, a JAAS entry, a URL.
    pub fn add_hidden(&mut self, severity: Severity, key: &str, rule: &str, fix: &str) {
        self.push(severity, key, true, rule, fix);
    }

    fn push(&mut self, severity: Severity, key: &str, is_secret: bool, rule: &str, fix: &str) {
        let value = self.scope.set(key).map(|text| {
            if is_secret {
                super::finding::HIDDEN.to_owned()
            } else {
                super::hide_url_credentials(key, &text.0)
            }
        });

        let kind = if key.starts_with("ssl.") || key.starts_with("kraftd.ssl.") {
            FindingKind::Tls
        } else {
            FindingKind::Authentication
        };

        let finding = kind.finding(severity, &quote(&self.scope.name_of(key)), rule, fix);
        self.found.push(finding.showing(value.as_deref()));
    }

    /// The value with the warnings, or all findings if there is no value or one of them is an
    /// error.
    pub fn finish<T>(self, value: Option<T>) -> Result<(T, Vec<Finding>), Vec<Finding>> {
        match value {
            Some(value) if !self.found.iter().any(Finding::refuses) => Ok((value, self.found)),
            _ => Err(self.found),
        }
    }

    /// The value, or `None` after adding its problem.
    pub fn take<T>(&mut self, result: Result<T, Problem>) -> Option<T> {
        result.map_err(|problem| self.add(problem)).ok()
    }
}
