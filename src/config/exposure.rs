//! Checks of who can reach a listener, and of the listeners that open early.

use kraftd_core::types::quote;

use super::authorizer::{STANDARD_AUTHORIZER, SUPER_USERS};
use super::finding::Severity;
use super::listeners::ParsedEndpoint;
use super::model::{Role, SecurityProtocol};
use super::names::{AUTHORIZER, EARLY_START, LISTENERS};
use super::review::ConfigChecker;

impl ConfigChecker<'_> {
    pub(crate) fn check_early_start(&mut self) {
        let Some(early) = self.values.list(EARLY_START) else {
            return;
        };

        let names = self.listener_names;
        // Java compares the entries of `early.start.listeners`, as written, with the listeners'
        // names in capitals.
        let known = |name: &String| {
            let mut listeners = self.facts.listeners.iter();
            names.contains(name) || listeners.any(|endpoint| endpoint.name == *name)
        };
        if let Some(stray) = early.iter().find(|name| !known(name)) {
            let upper = stray.to_uppercase();
            let fix = if known(&upper) {
                format!("write it in upper case, as {}", quote(&upper))
            } else {
                "correct or remove it".to_owned()
            };
            let rule = format!(
                "contains listener {}, but this is not contained in listeners or \
                 controller.listener.names",
                quote(stray)
            );
            self.error(EARLY_START, &rule, &fix);
            return;
        }
        self.check_peer_listener_starts_early(early);
    }

    /// Reports a first controller listener that does not start early. The ACLs are loaded when
    /// there is a leader, and there is none while its peers cannot connect. A single voter elects
    /// itself.
    fn check_peer_listener_starts_early(&mut self, early: &[String]) {
        let class = self.values.text(AUTHORIZER).unwrap_or_default();
        let Some(first) = self
            .listener_names
            .first()
            .filter(|name| !early.contains(name))
        else {
            return;
        };
        if class.is_empty() || !self.has_role(Role::Controller) {
            return;
        }

        let severity = match self.facts.voters.len().max(self.facts.servers.len()) {
            0 | 1 => Severity::Warning,
            _ => Severity::Unsupported,
        };
        let first = quote(first);
        let rule = format!(
            "does not contain {first}, which other controllers connect to: the quorum may never \
             elect a leader, because that listener waits for the ACLs, and loading them needs a \
             leader"
        );
        let fix = format!("add {first}, or remove the config to use the default");
        self.find(severity, EARLY_START, &rule, &fix);
    }

    /// Reports controller listeners that other machines can reach without encryption or without an
    /// authorizer.
    pub(crate) fn check_exposure(&mut self) {
        if !self.has_role(Role::Controller) {
            return;
        }

        let names = self.listener_names;
        let reachable = |endpoint: &&ParsedEndpoint| {
            names.contains(&endpoint.name) && !endpoint.host().is_loopback()
        };
        let reachable: Vec<_> = self.facts.listeners.iter().filter(reachable).collect();
        let Some(first) = reachable.first().map(|endpoint| quote(&endpoint.name)) else {
            return;
        };

        // Kafka ships a file for one machine: no host to listen on, and localhost advertised.
        let is_as_shipped = |listener: &&ParsedEndpoint| {
            let mut advertised = self.facts.advertised.iter();
            let advertised = advertised.find(|endpoint| endpoint.name == listener.name);
            listener.host.is_none() && advertised.is_some_and(|it| it.host().is_loopback())
        };
        let severity = if reachable.iter().all(is_as_shipped) {
            Severity::Note
        } else {
            Severity::Warning
        };

        let is_plaintext =
            |endpoint: &&&ParsedEndpoint| endpoint.protocol == SecurityProtocol::Plaintext;
        let plaintext = reachable.iter().find(is_plaintext);
        if let Some(name) = plaintext.map(|endpoint| quote(&endpoint.name)) {
            let rule = format!(
                "{name} is PLAINTEXT and not on a loopback address: every client that can connect \
                 controls the cluster"
            );
            let fix = "use SSL or SASL_SSL, or let only controllers and brokers connect";
            self.find(severity, LISTENERS, &rule, fix);
        }

        if self.values.text(AUTHORIZER).is_none_or(str::is_empty) {
            let rule = format!(
                "is not set, and other machines can reach {first}: every client that this listener \
                 accepts may change the cluster"
            );
            let fix = format!(
                "set it to {STANDARD_AUTHORIZER}, and {SUPER_USERS} to the principals of the \
                controllers and brokers"
            );
            self.find(severity, AUTHORIZER, &rule, &fix);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{load_lines, texts};
    use crate::Loaded;

    const AUTHORIZER: &str =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    const TWO: &str = "listeners=CONTROLLER://localhost:9093,OTHER://localhost:9094";
    const NAMES: &str = "controller.listener.names=CONTROLLER,OTHER";

    fn early(loaded: Loaded) -> Vec<String> {
        loaded.config.early_start_listeners.into_iter().collect()
    }

    #[test]
    fn all_listeners_open_early_by_default_and_without_authorizer() {
        let all = ["CONTROLLER", "OTHER"];
        let loaded = load_lines(&[TWO, NAMES, AUTHORIZER]).unwrap();
        assert_eq!(early(loaded), all);
        let loaded = load_lines(&[TWO, NAMES, "early.start.listeners=OTHER"]).unwrap();
        assert_eq!(early(loaded), all);
        let loaded = load_lines(&[TWO, NAMES, AUTHORIZER, "early.start.listeners=CONTROLLER"]);
        assert_eq!(early(loaded.unwrap()), all[..1]);
    }

    #[test]
    fn controllers_listener_that_opens_late_is_refused_when_there_are_peers() {
        let rule = "does not contain CONTROLLER, which other controllers connect to";
        for listeners in ["early.start.listeners=OTHER", "early.start.listeners="] {
            let alone = load_lines(&[TWO, NAMES, AUTHORIZER, listeners]).unwrap();
            assert!(texts(&alone.warnings).contains(rule), "{listeners}");
            let voters = "controller.quorum.voters=1@localhost:9093,2@b:1,3@c:1";
            let found = load_lines(&[TWO, NAMES, AUTHORIZER, listeners, voters]);
            assert!(texts(&found.unwrap_err()).contains(rule), "{listeners}");
        }
    }

    #[test]
    fn missing_authorizer_is_warned_of_when_other_machines_can_connect() {
        let rule = "authorizer.class.name: is not set, and other machines can reach CONTROLLER";
        let warned = |lines: &[&str]| {
            let loaded = load_lines(lines).unwrap();
            texts(&loaded.warnings).matches(rule).count()
        };
        let open = "listeners=CONTROLLER://0.0.0.0:9093";
        let tls = "listener.security.protocol.map=CONTROLLER:SSL";
        assert_eq!(warned(&[open]), 1);
        assert_eq!(warned(&[open, tls]), 1);
        assert_eq!(warned(&[open, AUTHORIZER]), 0);
        assert_eq!(warned(&[tls]), 0);
    }

    #[test]
    fn development_file_on_loopback_has_no_warnings() {
        assert_eq!(texts(&load_lines(&[]).unwrap().warnings), "");
    }
}
