//! Collects findings about the TLS settings of one listener.

use crate::config::keys::{self, Kind};
use crate::config::{Finding, Scope, Severity};
use crate::types::quote;

/// The findings so far, and the settings that they concern.
pub(super) struct Report<'a> {
    pub(super) scope: &'a Scope,
    pub(super) found: Vec<Finding>,
}

/// An invalid setting, before its full name and value are added.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Problem {
    pub(super) severity: Severity,
    /// The key without the listener's prefix.
    pub(super) key: &'static str,
    pub(super) rule: String,
    pub(super) fix: String,
}

impl Problem {
    /// Java rejects it at startup.
    pub(super) fn error(
        key: &'static str,
        rule: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self {
            severity: Severity::Error,
            key,
            rule: rule.into(),
            fix: fix.into(),
        }
    }

    /// Java starts with it, but every connection fails.
    pub(super) fn dead(key: &'static str, rule: impl Into<String>, fix: impl Into<String>) -> Self {
        Self {
            severity: Severity::Unsupported,
            ..Self::error(key, rule, fix)
        }
    }

    pub(super) fn warning(
        key: &'static str,
        rule: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self {
            severity: Severity::Warning,
            ..Self::error(key, rule, fix)
        }
    }
}

impl<'a> Report<'a> {
    pub(super) fn new(scope: &'a Scope) -> Self {
        Self {
            scope,
            found: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, problem: Problem) {
        let is_secret = keys::find(problem.key).is_some_and(|key| key.kind == Kind::Password);
        let value = self.scope.set(problem.key).map(|text| match is_secret {
            true => "[hidden]".to_owned(),
            false => text.0.clone(),
        });
        self.found.push(Finding {
            severity: problem.severity,
            key: quote(&self.scope.name_of(problem.key)),
            value,
            rule: problem.rule,
            fix: problem.fix,
        });
    }

    /// The value, or `None` after adding its problem.
    pub(super) fn take<T>(&mut self, result: Result<T, Problem>) -> Option<T> {
        result.map_err(|problem| self.add(problem)).ok()
    }
}
