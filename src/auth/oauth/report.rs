//! Findings about the OAUTHBEARER settings of one listener.

use crate::config::{Finding, Scope, Severity};
use crate::types::quote;

/// Collects findings.
pub(super) struct Report<'a> {
    pub(super) scope: &'a Scope,
    found: Vec<Finding>,
}

impl<'a> Report<'a> {
    pub(super) fn new(scope: &'a Scope) -> Self {
        Self {
            scope,
            found: Vec::new(),
        }
    }

    /// Adds a finding on a key that is not secret.
    pub(super) fn add(&mut self, severity: Severity, key: &str, rule: &str, fix: &str) {
        let value = self.scope.set(key).map(|it| quote(&it.0));
        self.push(severity, key, value, rule, fix);
    }

    /// Adds a finding on a key whose value may contain a secret: a password, a JAAS entry, a URL.
    pub(super) fn add_hidden(&mut self, severity: Severity, key: &str, rule: &str, fix: &str) {
        let value = self.scope.set(key).map(|_| "[hidden]".to_owned());
        self.push(severity, key, value, rule, fix);
    }

    fn push(
        &mut self,
        severity: Severity,
        key: &str,
        value: Option<String>,
        rule: &str,
        fix: &str,
    ) {
        self.found.push(Finding {
            severity,
            key: quote(&self.scope.name_of(key)),
            value,
            rule: rule.to_owned(),
            fix: fix.to_owned(),
        });
    }

    /// The value with the warnings, or all findings if there is no value or one of them is an
    /// error.
    pub(super) fn finish<T>(self, value: Option<T>) -> Result<(T, Vec<Finding>), Vec<Finding>> {
        match value {
            Some(value) if !self.found.iter().any(Finding::refuses) => Ok((value, self.found)),
            _ => Err(self.found),
        }
    }
}
