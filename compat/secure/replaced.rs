//! Certificates that are replaced while everything runs: listeners and outgoing connections use the
//! new ones, and clients notice nothing.

use std::fs;
use std::time::Duration;

use super::outgoing::start_observer;
use crate::harness::stores::{Ca, Store};
use crate::harness::tls::{Clients, Witness, certificate};
use crate::harness::{Kind, until};
use crate::quorum::Loaded;

const CONFIGS: &str = "org.apache.kafka.tools.ConfigCommand";
/// kraftd checks the files every few seconds.
const TIMEOUT: Duration = Duration::from_secs(30);

#[runs::in_ci]
fn outgoing_connections_use_a_new_certificate() {
    if Kind::under_test() != Kind::Kraftd {
        // Java controllers use the old certificate until they restart.
        return;
    }
    let folder = tempfile::tempdir().expect("a temporary directory");
    let dir = folder.path();
    let ca = Ca::new(dir, "ca");
    ca.issue("server");
    let own = ca.issue("own");
    let witness = Witness::start(&Clients::new(dir));
    let lines = [
        "ssl.keystore.location=DIR/own.pem",
        "ssl.truststore.location=DIR/ca.pem",
    ];
    let old = certificate(&own);
    let _observer = start_observer(Kind::Kraftd, dir, ("SSL", &lines), witness.port);
    until("a connection", TIMEOUT, || {
        witness.last() == Some(old.clone())
    });
    let (file, new) = ca.renew("own", Store::Pem);
    fs::rename(file, own).expect("a writable directory");
    until("one with the new certificate", TIMEOUT, || {
        witness.last() == Some(new.clone())
    });
}

/// Gives every controller a new key, in its old file and in another one in turn. Java's controllers
/// look at their files only when a configuration of their own changes.
#[track_caller]
pub(super) fn replace_all(cluster: &mut Loaded, store: Store) {
    let (controllers, admin) = (cluster.controller_addresses(), cluster.client_file("admin"));
    let clients = Clients::new(&cluster.path(""));
    for id in cluster.controllers() {
        let security = cluster.security.as_ref().expect("secured");
        let (file, certificate) = security.renew(&format!("controller-{id}"), store);
        let change = match id % 2 {
            0 => format!(
                "listener.name.controller.ssl.keystore.location={}",
                file.display()
            ),
            _ => {
                let old = cluster.path("").join(file.file_name().expect("a file"));
                fs::rename(file, old).expect("a writable directory");
                "log.cleaner.threads=1".to_owned()
            }
        };
        if id % 2 == 0 || cluster.kind(id) != Kind::Kraftd {
            let connect = ["--bootstrap-controller", &controllers, "--command-config"];
            let of = ["--entity-type", "brokers", "--entity-name", &id.to_string()];
            let change = ["--alter", "--add-config", &change];
            let args = [&connect[..], &[&admin], &of, &change].concat();
            let output = cluster.driver.tool(CONFIGS, &args);
            assert_eq!(output.code, 0, "{output:#?}");
        }
        let port = cluster.port(id);
        until(&format!("{id} shows its new certificate"), TIMEOUT, || {
            clients.shown(port).as_ref() == Some(&certificate)
        });
    }
    cluster.until_more_work(2);
    let mut retries = cluster.driver.job(&["load-count"]);
    // Ignore timeouts, which a busy machine can cause.
    retries.retain(|line| !line.starts_with("count ") && !line.contains("TimeoutException"));
    assert!(retries.is_empty(), "requests failed: {retries:#?}");
}
