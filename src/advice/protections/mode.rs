//! The operator's choice of Java's partition elections. That choice is no finding.

use std::fmt;

use crate::controller::safeguards::Policy;
use crate::keys::PROTECTIONS;
use crate::types::format::list;
use crate::types::quote;

pub struct JavaMode {
    /// The keys that override the mode, with their values.
    exceptions: Vec<(&'static str, String)>,
}

impl JavaMode {
    /// `None` with the default protections.
    pub fn of(policy: Policy<'_>) -> Option<Self> {
        let exceptions = || policy.departures().map(|(key, value)| (key, quote(value)));
        (!policy.protects()).then(|| Self {
            exceptions: exceptions().collect(),
        })
    }
}

impl fmt::Display for JavaMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Java's partition elections ({PROTECTIONS}=false)")?;
        if self.exceptions.is_empty() {
            return Ok(());
        }
        let lines = self.exceptions.iter();
        let lines = lines.map(|(key, value)| format!("{key}={value}"));
        write!(f, ", except for {}", list(lines))
    }
}
