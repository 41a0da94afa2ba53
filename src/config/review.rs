//! The state that all checks of a configuration share.

use std::collections::BTreeMap;

use kraftd_core::keys::policy::{AlterConfigRules, CreateTopicRules};
use kraftd_core::types::NodeId;

use super::finding::{Finding, Severity};
use super::listeners::{ParsedEndpoint, ProtocolMap};
use super::model::{HostPort, Role};
use super::values::Values;

/// Why a configuration is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The config is read to run the controller.
    Start,
    /// The config is read to format or inspect directories. Files of brokers are valid here, so
    /// [`Severity::Unsupported`] becomes a warning.
    Storage,
}

/// The roles, listeners, voters and policies that the checks have parsed, and from which the
/// `Config` is built. Invalid parts are empty.
#[derive(Debug, Default)]
pub(crate) struct ParsedConfigs {
    pub(crate) roles: Vec<Role>,
    pub(crate) protocols: ProtocolMap,
    pub(crate) listeners: Vec<ParsedEndpoint>,
    pub(crate) advertised: Vec<ParsedEndpoint>,
    pub(crate) http: Option<ParsedEndpoint>,
    pub(crate) voters: BTreeMap<NodeId, HostPort>,
    pub(crate) servers: Vec<HostPort>,
    pub(crate) create_topic: CreateTopicRules,
    pub(crate) alter_config: AlterConfigRules,
    /// The valid configs that only the listeners of brokers need.
    pub(crate) unused: Vec<String>,
}

/// The values that are checked, and the findings so far.
pub(crate) struct ConfigChecker<'a> {
    pub(crate) purpose: Purpose,
    pub(crate) values: &'a Values,
    /// The controller listeners of a node, or the listener to which a client connects.
    pub(crate) listener_names: &'a [String],
    pub(crate) findings: &'a mut Vec<Finding>,
    pub(crate) facts: ParsedConfigs,
}

impl ConfigChecker<'_> {
    pub(crate) fn find(&mut self, severity: Severity, key: &str, rule: &str, fix: &str) {
        let finding = self.values.finding(severity, key, rule, fix);
        self.findings.push(finding);
    }

    pub(crate) fn error(&mut self, key: &str, rule: &str, fix: &str) {
        self.find(Severity::Error, key, rule, fix);
    }

    /// Adds an error about the config `key`, with a parser's `error` as its message.
    pub(crate) fn refuse(&mut self, key: &str, error: &dyn std::error::Error, fix: &str) {
        self.error(key, &error.to_string(), fix);
    }

    pub(crate) fn warn(&mut self, key: &str, rule: &str, fix: &str) {
        self.find(Severity::Warning, key, rule, fix);
    }

    /// The listener to which brokers and other controllers connect.
    pub(crate) fn peer_listener(&self) -> Option<&ParsedEndpoint> {
        let name = self.listener_names.first()?;
        self.facts.listeners.iter().find(|own| own.name == *name)
    }

    pub(crate) fn has_role(&self, role: Role) -> bool {
        self.facts.roles.contains(&role)
    }
}
