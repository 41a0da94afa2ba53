//! Brokers with an authorizer, at which the controllers have only the ACLs of docs/security.md.

use crate::harness::{Cluster, free_port};

const AUTHORIZER: &str = "super.users=User:ANONYMOUS\n\
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const LOGIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// Configures the next start of all nodes. The controllers authenticate on a listener of their own.
/// Brokers and tools stay on the PLAINTEXT listener, as super users.
pub(crate) fn require(cluster: &mut Cluster) {
    let client_config = cluster.write(
        "brokers.properties",
        &format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
             sasl.jaas.config={LOGIN_MODULE} username=\"kraftd\" password=\"secret\";"
        ),
    );
    cluster.add_to_controllers(&format!(
        "{AUTHORIZER}\nkraftd.broker.client.config={client_config}\n\
         kraftd.broker.client.listener=CLIENT"
    ));

    for id in cluster.brokers() {
        let listeners = format!(
            "PLAINTEXT://{},CLIENT://localhost:{}",
            cluster.address(id),
            free_port()
        );
        let lines = format!(
            "{AUTHORIZER}\nlisteners={listeners}\nadvertised.listeners={listeners}\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,\
             CLIENT:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
             listener.name.client.plain.sasl.jaas.config={LOGIN_MODULE} user_kraftd=\"secret\";"
        );
        cluster.add_to(id, &lines);
    }
}

pub(crate) fn grant_documented(cluster: &mut Cluster) {
    change(cluster, "--add --operation Read --topic *");
    change(cluster, "--add --operation Describe --cluster");
    change(cluster, "--add --operation DescribeConfigs --cluster");
}

/// Runs `kafka-acls.sh` for the controllers' principal.
pub(super) fn change(cluster: &mut Cluster, flags: &str) {
    let brokers = cluster.started_brokers();
    let servers = cluster.addresses(&brokers);
    let flags = format!("{flags} --allow-principal User:kraftd");
    cluster.tool_at(
        ["--bootstrap-server", &servers],
        "org.apache.kafka.tools.AclCommand",
        &Vec::from_iter(flags.split(' ')),
    );
    cluster.until_current(&brokers);
}
