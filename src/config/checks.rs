//! Checks that compare several configs: roles, quorum and listeners. The order of all checks is
//! here too; the others are in the files beside this one.

use std::collections::BTreeMap;

use kraftd_core::keys::{BROKER_CLIENT_CONFIG, BROKER_CLIENT_LISTENER, listener_prefix};
use kraftd_core::types::{NodeId, counted, quote};

use super::finding::{Finding, Severity};
use super::listeners::{self, ParsedEndpoint};
use super::model::{Role, SecurityProtocol};
use super::names::{
    ADVERTISED, AUTO_JOIN, CONTROLLER_NAMES, INTER_BROKER, INTER_BROKER_PROTOCOL, LISTENERS,
    PROTOCOL_MAP, ROLES, SERVERS, VOTERS,
};
use super::review::{ConfigChecker, ParsedConfigs, Purpose};
use super::values::Values;
use super::voters::{self, WILDCARD_HOST};

/// An error if the static config is that of a broker, which kraftd cannot run.
pub(crate) fn refuse_broker_config(values: &Values) -> Option<Finding> {
    let (severity, rule, fix) = match values.list(ROLES) {
        Some([role]) if role == "broker" => (
            Severity::Unsupported,
            "kraftd runs only the controller role, and this is the config of a broker",
            "start the broker with kafka-server-start.sh, and give kraftd a controller's config",
        ),
        None if !values.is_set(ROLES) && values.is_set("zookeeper.connect") => (
            Severity::Error,
            "is not set, and with zookeeper.connect this is the config of a broker in ZooKeeper \
             mode",
            "migrate the cluster with Kafka 3.9, and give kraftd a controller's config",
        ),
        _ => return None,
    };
    Some(values.finding(severity, ROLES, rule, fix))
}

impl<'a> ConfigChecker<'a> {
    /// Runs the checks that apply to the roles of the node.
    pub(crate) fn run(
        purpose: Purpose,
        values: &'a Values,
        findings: &'a mut Vec<Finding>,
    ) -> ParsedConfigs {
        let mut review = Self {
            purpose,
            values,
            listener_names: values.list(CONTROLLER_NAMES).unwrap_or_default(),
            findings,
            facts: ParsedConfigs::default(),
        };

        review.check_roles();
        review.check_node_id();
        review.check_quorum();

        // These checks compare listeners, so they need valid endpoints.
        if review.check_endpoints() {
            review.check_controller_listeners();
            review.check_local_voter_port();
            review.check_broker_listeners();
            review.check_inter_broker_listener();
            review.check_early_start();
        }

        review.check_authorizer();
        review.check_broker_client();
        review.check_limits();
        review.facts.create_topic = review.read_create_topic_rules();
        review.facts.alter_config = review.read_alter_config_rules();
        review.check_exposure();
        review.check_overridden();

        // The HTTP listener has configs of TLS with its own prefix.
        review.facts.http = listeners::http_endpoint(values);
        review.check_unprefixed_configs();
        review.check_prefixed_configs();
        review.check_typos();
        review.facts
    }

    /// Runs the checks of the configs that a client has in common with a controller. The client
    /// connects to `listener_names`, and may have properties with their prefixes.
    pub(crate) fn run_for_client(
        values: &'a Values,
        listener_names: &'a [String],
        findings: &'a mut Vec<Finding>,
    ) {
        let mut review = Self {
            purpose: Purpose::Start,
            values,
            listener_names,
            findings,
            facts: ParsedConfigs::default(),
        };

        review.check_authorizer();
        review.check_broker_client();
        review.check_minimums();
        review.check_limits();

        // The configs of TLS and SASL are checked when the client loads them. Until then only their
        // names and types count, as on a listener that uses neither.
        let prefixes = listener_names.iter().map(|name| ParsedEndpoint {
            name: name.clone(),
            host: None,
            port: 0,
            protocol: SecurityProtocol::Plaintext,
        });
        review.facts.listeners = prefixes.collect();
        review.facts.http = listeners::http_endpoint(values);
        review.check_unprefixed_configs();
        review.check_prefixed_configs();
        review.check_typos();
    }

    /// Checks the name of the brokers' listener to which kraftd connects as a client.
    fn check_broker_client(&mut self) {
        let controllers = self.listener_names;
        let (key, rule) = match self.values.text(BROKER_CLIENT_LISTENER) {
            None if self.values.is_set(BROKER_CLIENT_CONFIG) => (
                BROKER_CLIENT_CONFIG,
                "needs kraftd.broker.client.listener, so that the credentials are not sent to the \
                 wrong listener",
            ),
            Some(name) if name.contains([':', ',', ' ']) => {
                (BROKER_CLIENT_LISTENER, "is not the name of a listener")
            }
            Some(name) if controllers.iter().any(|own| own.eq_ignore_ascii_case(name)) => {
                (BROKER_CLIENT_LISTENER, "is a controller listener")
            }
            Some(name) => return self.check_broker_listener_is_mapped(name),
            None => return,
        };

        let fix = "use one name from the brokers' advertised.listeners";
        self.find(Severity::Unsupported, key, rule, fix);
    }

    /// Warns if the protocol map lacks the brokers' listener `name`. A map without any listener of
    /// the brokers causes no warning, since a controller does not need them.
    fn check_broker_listener_is_mapped(&mut self, name: &str) {
        let controllers = self.listener_names;
        let is_of_brokers = |listed: &String| {
            !controllers
                .iter()
                .any(|own| own.eq_ignore_ascii_case(listed))
        };
        let mapped = &self.facts.protocols;
        let lists_brokers = self.values.is_set(PROTOCOL_MAP) && mapped.keys().any(is_of_brokers);

        if lists_brokers && !mapped.contains_key(&name.to_uppercase()) {
            let rule = "is not in listener.security.protocol.map";
            let fix = "correct the name, or add the listener to the map; `kraftd protections \
                FILE` tests the connection";
            self.warn(BROKER_CLIENT_LISTENER, rule, fix);
        }
    }

    fn check_roles(&mut self) {
        let roles = self.values.list(ROLES).unwrap_or_default();
        let role = |role: &String| match role.as_str() {
            "broker" => Role::Broker,
            _ => Role::Controller,
        };
        self.facts.roles = roles.iter().map(role).collect();

        if self.has_role(Role::Broker) {
            let rule = "kraftd runs only the controller role";
            let fix = "keep this node.id and directory for the broker, and run kraftd with another \
                 node.id and directory: follow docs/guide/combined-nodes.md";
            self.find(Severity::Unsupported, ROLES, rule, fix);
        }
    }

    fn check_node_id(&mut self) {
        let node = self.values.number_of("node.id");
        if node.is_some() && node != self.values.number_of("broker.id") {
            let rule = "must equal node.id when both are set";
            let fix = "remove broker.id, node.id replaces it";
            self.error("broker.id", rule, fix);
        }
    }

    /// Parses the voters and the bootstrap servers, and checks them against each other.
    fn check_quorum(&mut self) {
        let findings_before = self.findings.len();
        let entries = self.values.list(VOTERS).unwrap_or_default();
        match voters::parse(entries) {
            Ok(voters) => self.facts.voters = voters,
            Err(error) => self.refuse(VOTERS, &error, "write it as id@host:port,id@host:port"),
        }

        let servers = self.values.list(SERVERS).unwrap_or_default();
        match voters::parse_servers(servers) {
            Ok(servers) => self.facts.servers = servers,
            Err(error) => self.refuse(SERVERS, &error, "write it as host:port,host:port"),
        }

        // The remaining checks need both lists and the roles.
        if self.findings.len() > findings_before || self.facts.roles.is_empty() {
            return;
        }

        if entries.is_empty() && servers.is_empty() {
            let rule = "neither this config nor controller.quorum.voters lists a controller";
            let fix = "set controller.quorum.bootstrap.servers to the host:port of the controllers";
            self.error(SERVERS, rule, fix);
        }

        self.check_local_voter();
        self.check_voter_addresses();

        if entries.len() > self.facts.voters.len() {
            let rule = "has a duplicate id; the last entry is used";
            self.warn(VOTERS, rule, "remove the other entries");
        }
        if !entries.is_empty() && !servers.is_empty() {
            let rule = "has no effect on the quorum while controller.quorum.voters is set";
            let fix = "for a static quorum (kraft.version 0) remove this config; for a dynamic \
                 quorum remove controller.quorum.voters";
            self.find(Severity::Note, SERVERS, rule, fix);
        }
    }

    /// Checks that a static quorum contains this node if it is a controller, and not otherwise.
    fn check_local_voter(&mut self) {
        let Some(node) = self.values.number_of("node.id") else {
            return;
        };
        let is_voter = self.facts.voters.keys().any(|id| i64::from(id.0) == node);

        if self.has_role(Role::Controller) {
            if !self.facts.voters.is_empty() && !is_voter {
                let rule = format!("must contain this controller's node.id {node}");
                let fix = format!("add {node}@host:port, or correct node.id");
                self.error(VOTERS, &rule, &fix);
            }
            return;
        }

        if is_voter {
            let rule = format!("must not contain this broker's node.id {node}");
            self.error(VOTERS, &rule, "list only controllers");
        }
        if self.values.boolean(AUTO_JOIN) {
            self.error(AUTO_JOIN, "is only for the controller role", "remove it");
        }
    }

    /// Checks that this node's entry among the voters has the port of its listener. A mismatch is
    /// only a warning, because a proxy or a container may forward the port.
    fn check_local_voter_port(&mut self) {
        let own = self.values.number_of("node.id");
        let mut voters = self.facts.voters.iter();
        let voter = voters.find(|(id, _)| own == Some(i64::from(id.0)));
        let (Some((_, voter)), Some(listener)) = (voter, self.peer_listener()) else {
            return;
        };

        // Port 0 lets the system choose, so it can match any other.
        let port = i32::from(voter.port);
        let matches =
            |own: &ParsedEndpoint| own.name == listener.name && [0, port].contains(&own.port);
        let mut endpoints = self.facts.advertised.iter().chain(&self.facts.listeners);
        if port == 0 || endpoints.any(matches) {
            return;
        }

        let rule = format!(
            "has port {port} for this node, but the node's listener {} has port {}",
            quote(&listener.name),
            listener.port
        );
        let fix = "use the same port, or set the forwarded port in advertised.listeners";
        self.warn(VOTERS, &rule, fix);
    }

    /// Reports voter addresses that no peer can use, and an even number of voters.
    fn check_voter_addresses(&mut self) {
        let own = self.values.number_of("node.id");
        let is_own = |id: NodeId| own == Some(i64::from(id.0));

        let mut ids_by_address: BTreeMap<_, NodeId> = BTreeMap::new();
        let mut found = Vec::new();
        for (id, address) in &self.facts.voters {
            let lacks_port = address.port == 0 && !is_own(*id);
            if address.host == WILDCARD_HOST {
                let rule = "has the host 0.0.0.0, to which no peer can connect".to_owned();
                found.push((Severity::Error, rule));
            } else if id.0 < 0 || address.host.is_empty() || lacks_port {
                let rule = format!("has no valid id, host and port for voter {id}");
                found.push((Severity::Unsupported, rule));
            } else if let Some(other) = ids_by_address.insert(address, *id) {
                let address = quote(&address.to_string());
                let rule = format!("has the address {address} for voter {other} and voter {id}");
                found.push((Severity::Unsupported, rule));
            }
        }
        for (severity, rule) in found {
            let fix = "give each voter an address that its peers can reach";
            self.find(severity, VOTERS, &rule, fix);
        }

        let voters = self.facts.voters.len();
        if voters > 0 && voters.is_multiple_of(2) {
            let tolerated = (voters - 1) / 2;
            let fewer = voters - 1;
            let failures = counted(tolerated, "failure");
            let rule = format!("{voters} voters tolerate {failures}, the same as {fewer} would");
            self.warn(VOTERS, &rule, "use an odd number of voters");
        }
    }

    /// Parses and checks the protocol map, `listeners` and `advertised.listeners`. Returns false if
    /// one of them is invalid.
    fn check_endpoints(&mut self) -> bool {
        match listeners::protocol_map(self.values) {
            Ok(map) => self.facts.protocols = map,
            Err(error) => {
                let fix = "write it as NAME:PROTOCOL,NAME:PROTOCOL";
                self.refuse(PROTOCOL_MAP, &error, fix);
                return false;
            }
        }

        if self.report_unknown_controller_listener() {
            return false;
        }

        let findings_before = self.findings.len();
        self.facts.listeners = self.parse_endpoints(LISTENERS);
        self.facts.advertised = self.parse_endpoints(ADVERTISED);
        if let Err(error) = listeners::check_distinct_ports(&self.facts.listeners) {
            self.refuse(LISTENERS, &error, "give each listener its own port");
        }
        self.findings.len() == findings_before
    }

    fn parse_endpoints(&mut self, key: &str) -> Vec<ParsedEndpoint> {
        let entries = self.values.list(key).unwrap_or_default();
        let list = match listeners::endpoints(entries, &self.facts.protocols) {
            Ok(list) => list,
            Err(error) => {
                let fix = "correct the listener or listener.security.protocol.map";
                self.refuse(key, &error, fix);
                return Vec::new();
            }
        };

        if let Err(error) = listeners::check_distinct_names(&list) {
            self.refuse(key, &error, "give each listener its own name");
        }
        if let Some(endpoint) = list
            .iter()
            .find(|parsed| u16::try_from(parsed.port).is_err())
        {
            let rule = format!("has port {}, but ports are from 0 to 65535", endpoint.port);
            self.error(key, &rule, "correct the port");
        }
        let is_wildcard = |parsed: &ParsedEndpoint| parsed.host.as_deref() == Some(WILDCARD_HOST);
        if key == ADVERTISED && list.iter().any(is_wildcard) {
            let rule = "has the host 0.0.0.0, to which no peer can connect";
            let fix = "advertise a host or address that others can reach";
            self.error(key, rule, fix);
        }
        list
    }

    /// Checks the listeners of a node with the controller role.
    fn check_controller_listeners(&mut self) {
        if !self.has_role(Role::Controller) || self.listener_names.is_empty() {
            return;
        }

        let names = self.listener_names;
        if let Some(name) = names.iter().find(|name| !self.has_listener(name)) {
            self.report_undefined_listener(name);
        }

        // Only a combined node has listeners for clients too.
        if self.has_role(Role::Broker) {
            return;
        }
        let mut listeners = self.facts.listeners.iter();
        if let Some(other) = listeners.find(|listener| !names.contains(&listener.name)) {
            let other = quote(&other.name);
            let rule = format!("has {other}, but a controller has only controller listeners");
            let fix = "remove that listener, or add its name to controller.listener.names";
            self.error(LISTENERS, &rule, fix);
        }
    }

    /// Reports that `listeners` lacks the controller listener `name`.
    fn report_undefined_listener(&mut self, name: &str) {
        let upper = name.to_uppercase();
        let case = if upper == name {
            ""
        } else {
            ", and names are compared in upper case"
        };

        let name = quote(name);
        let upper = quote(&upper);
        let rule = format!("has {name}, which is not defined in listeners{case}");
        let fix = format!("add {upper}://host:port to listeners, or correct the name");
        self.error(CONTROLLER_NAMES, &rule, &fix);
    }

    /// Reports a controller listener that `listeners` does not have. Without a protocol map the
    /// protocols follow from these names, so a misspelled name would otherwise be reported as a
    /// listener without a protocol.
    fn report_unknown_controller_listener(&mut self) -> bool {
        if self.values.is_set(PROTOCOL_MAP) || !self.has_role(Role::Controller) {
            return false;
        }

        // A malformed entry of `listeners` is reported later, when the endpoints are parsed.
        let entries = self.values.list(LISTENERS).unwrap_or_default();
        if !entries.iter().all(|entry| listeners::is_well_formed(entry)) {
            return false;
        }

        let is_listener = |name: &str| {
            let mut all = entries.iter().filter_map(|entry| entry.split_once("://"));
            all.any(|(own, _)| own.eq_ignore_ascii_case(name))
        };
        let unknown = self.listener_names.iter().find(|name| !is_listener(name));
        if let Some(name) = unknown {
            self.report_undefined_listener(name);
        }
        unknown.is_some()
    }

    fn has_listener(&self, name: &str) -> bool {
        self.facts.listeners.iter().any(|own| own.name == name)
    }

    /// Checks the listeners of a node with the broker role, for `format` and `info`.
    fn check_broker_listeners(&mut self) {
        if !self.has_role(Role::Broker) {
            return;
        }
        if !self.has_role(Role::Controller) {
            self.check_controller_names_on_broker();
        }

        let advertised = match self.values.list(ADVERTISED) {
            Some(_) => &self.facts.advertised,
            None => &self.facts.listeners,
        };
        let names = self.listener_names;
        let clients = advertised.iter().map(|endpoint| endpoint.name.clone());
        let clients: Vec<_> = clients.filter(|name| !names.contains(name)).collect();

        if clients.is_empty() {
            let rule = "has no listener for clients";
            let fix = "add a listener that controller.listener.names does not contain";
            self.error(ADVERTISED, rule, fix);
        }
        if let Some(name) = clients.iter().find(|name| !self.has_listener(name)) {
            let rule = format!("has {}, which is not defined in listeners", quote(name));
            self.error(ADVERTISED, &rule, "remove it, or add it to listeners");
        }
    }

    /// Checks `controller.listener.names` of a broker, which only connects to these listeners.
    fn check_controller_names_on_broker(&mut self) {
        let names = self.listener_names;
        if let Some(name) = names.iter().find(|name| self.has_listener(name)) {
            let rule = format!("has {}, which is a listener of this broker", quote(name));
            let fix = "remove it from listeners: only controllers open a controller listener";
            self.error(CONTROLLER_NAMES, &rule, fix);
        }

        let has_protocol = |name: &str| self.facts.protocols.contains_key(&name.to_uppercase());
        if let Some(name) = names.iter().find(|name| !has_protocol(name)) {
            let name = quote(name);
            let rule = format!("has {name}, which is not in {PROTOCOL_MAP}");
            self.error(CONTROLLER_NAMES, &rule, "add it to the map");
        }

        if names.len() > 1 {
            let rule = "a broker uses only the first listener name";
            self.warn(CONTROLLER_NAMES, rule, "remove the others");
        }
    }

    /// Checks the configs of the inter-broker listener. A controller never uses them, so they are
    /// an error only for a broker.
    fn check_inter_broker_listener(&mut self) {
        let severity = if self.has_role(Role::Broker) {
            Severity::Error
        } else {
            Severity::Warning
        };

        let name = self.values.text(INTER_BROKER).map(str::to_uppercase);
        if let Some(name) = &name {
            if self.values.is_set(INTER_BROKER_PROTOCOL) {
                let rule = "cannot be set together with security.inter.broker.protocol";
                self.find(severity, INTER_BROKER, rule, "remove one of the two");
            }
            if !self.facts.protocols.contains_key(name) {
                let rule = "is not in listener.security.protocol.map";
                self.find(severity, INTER_BROKER, rule, "add it to the map");
            }
            if !self.has_role(Role::Broker) && self.listener_names.contains(name) {
                let rule = "is a controller listener; kraftd ignores this config, as Kafka 3.9 \
                    does";
                let fix = "remove it before you run Kafka 4 with this file";
                self.find(Severity::Note, INTER_BROKER, rule, fix);
            }
        }
        self.check_inter_broker_mechanism(severity, name);
    }

    /// Checks that an inter-broker listener with SASL enables the mechanism that brokers use on it.
    fn check_inter_broker_mechanism(&mut self, severity: Severity, name: Option<String>) {
        const MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";

        let protocols = &self.facts.protocols;
        let by_name = name.as_ref().and_then(|name| protocols.get(name).copied());
        let by_protocol = self.values.text(INTER_BROKER_PROTOCOL).unwrap_or_default();
        let protocol = by_name.or_else(|| listeners::protocol(by_protocol));
        if !protocol.is_some_and(SecurityProtocol::has_sasl) {
            return;
        }

        let mechanism = self.values.text(MECHANISM).unwrap_or_default();
        let enabled = self.values.list("sasl.enabled.mechanisms");
        let is_enabled = enabled.is_some_and(|all| all.iter().any(|one| one == mechanism));

        // Without a name, the listener is called like its protocol.
        let listener = name.as_deref().unwrap_or(by_protocol);
        let own = listener_prefix(listener) + "sasl.enabled.mechanisms";
        if !is_enabled && !self.values.is_set(&own) {
            let rule = "must be one of sasl.enabled.mechanisms";
            self.find(severity, MECHANISM, rule, "add it there");
        }
    }
}
