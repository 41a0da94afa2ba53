//! Work on a single controller: "Renew a certificate" and "Full disk".

use std::fs;

use super::blocks::{DELETE_LEFTOVERS, RENEW_CERTIFICATE};
use super::operator::{Operator, TIMEOUT, nodes};
use crate::harness::stores::{Ca, Store};
use crate::harness::tls::Clients;
use crate::harness::{CONTROLLER, Voters, until};

const HEALTH: &str = r#"kraftd health --http "$HTTP" --command-config client.properties"#;

#[runs::in_long_form]
fn controller_gets_a_new_certificate_and_loses_its_leftovers() {
    let mut operator = Operator::new(nodes(Voters::Dynamic, &[CONTROLLER], &[]));
    let ca = Ca::new(&operator.path(""), "ca");
    let keystore = ca.issue("controller");
    let client_lines = Store::Pem.lines(&ca.issue("admin"), &ca.certificate());
    operator.write("client.properties", &client_lines.join("\n"));

    let url = format!("https://localhost:{}", operator.http_port(CONTROLLER));
    let mut lines = Store::Pem.lines(&keystore, &ca.certificate());
    lines.push("listener.security.protocol.map=CONTROLLER:SSL".to_owned());
    lines.push(format!("kraftd.http.listener={url}"));
    operator.add_to_controllers(&lines.join("\n"));
    operator.export("HTTP", url);
    operator.launch_nodes(&[CONTROLLER]);
    operator.until_output(HEALTH, |output| output == "ready\n");

    let (new_keystore, new_certificate) = ca.renew("controller", Store::Pem);
    operator.export("KEYSTORE", keystore);
    operator.export("NEW_KEYSTORE", new_keystore);
    operator.step(CONTROLLER, RENEW_CERTIFICATE);
    let clients = Clients::new(&operator.path(""));
    until("the new certificate", TIMEOUT, || {
        clients.shown(operator.port(CONTROLLER)).as_ref() == Some(&new_certificate)
    });

    operator.kill(CONTROLLER);
    operator.run(CONTROLLER, HEALTH, 3);
    let metadata = operator.metadata_dir(CONTROLLER);
    let leftover = metadata.join("00000000000000000000.log.deleted");
    fs::write(&leftover, "records").unwrap();
    operator.step(CONTROLLER, DELETE_LEFTOVERS);
    assert!(!leftover.exists());

    operator.start(CONTROLLER);
    operator.until_output(HEALTH, |output| output == "ready\n");
}
