//! The listener and the file in printed commands. `compat/secure/advice.rs` runs such commands.

use kraftd_core::types::SecurityProtocol::{self, Plaintext, SaslSsl, Ssl};

use super::*;
use crate::remedies::{Action, Bootstrap, ClientConfigFile, Connection, Remedy};

/// The port of each listener is the id of its protocol.
fn command(listeners: &[SecurityProtocol], login: Option<(SecurityProtocol, bool)>) -> String {
    let mut cluster = Cluster::new("");
    let endpoints = listeners.iter().map(|it| Endpoint {
        name: it.name().into(),
        host: "b".into(),
        port: it.id().cast_unsigned(),
        security_protocol: it.id(),
        ..Default::default()
    });
    cluster.add(RegisterBrokerRecord {
        end_points: endpoints.collect(),
        fenced: false,
        ..Default::default()
    });
    let connection = Connection {
        options: Vec::new(),
        bootstrap_server: None,
        broker_config: login.map(|(protocol, is_of_node)| ClientConfigFile {
            file: "my file".into(),
            protocol,
            is_server_properties: is_of_node,
        }),
        controller_config: None,
    };
    let at = Bootstrap::Address(Some(&cluster.image), &connection);
    let command = Remedy::from(Action::UnregisterBroker(NodeId(7)))
        .command(at)
        .unwrap();
    command
        .replace("kafka-cluster.sh unregister --bootstrap-server ", "")
        .replace(" --id 7", "")
}

#[test]
fn file_appears_only_with_a_listener_of_its_protocol() {
    let client = Some((Ssl, false));
    assert_eq!(command(&[Ssl, Plaintext], None), "b:0");
    assert_eq!(command(&[Ssl], None), "b:1 -c CLIENT_PROPERTIES");
    assert_eq!(
        command(&[Plaintext, SaslSsl, Ssl], client),
        "b:1 -c 'my file'"
    );
    assert_eq!(command(&[SaslSsl, Plaintext], client), "b:0");
    assert_eq!(command(&[SaslSsl], client), "b:3 -c CLIENT_PROPERTIES");
    assert_eq!(
        command(&[Ssl], Some((Ssl, true))),
        "b:1 -c CLIENT_PROPERTIES"
    );
}
