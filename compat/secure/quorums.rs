//! Three controllers and a Java broker on secure listeners: each kind of node leads in turn while
//! clients create topics through the broker and change configs at the controllers.

use std::time::Duration;

use super::{replaced, sessions};
use crate::harness::security::Protocol;
use crate::harness::stores::Store;
use crate::harness::{Builder, Kind, Release, Voters, is_full, rows, until};
use crate::quorum::audit::AUDIT_RECORDS;
use crate::quorum::faults::Fault;
use crate::quorum::{JAVA, Loaded};

/// The timeout for logins between nodes.
const TIMEOUT: Duration = Duration::from_secs(60);

#[runs::in_ci]
fn each_kind_leads_on_ssl_listeners_with_certificates_of_both_sides() {
    for store in rows(&[Store::Jks], &[Store::Pkcs12, Store::Pem]) {
        run(Protocol::Ssl(store));
    }
}

#[runs::in_long_form]
fn each_kind_leads_on_sasl_listeners() {
    let long = [Protocol::Plain, Protocol::OAuth, Protocol::ScramAndPlain];
    for protocol in rows(&[Protocol::Scram], &long) {
        if protocol == Protocol::Scram && Kind::under_test() == JAVA {
            expect_no_election_with_scram_alone();
        } else {
            run(protocol);
        }
    }
    if is_full() {
        sessions::expect_leader_stays_while_tokens_are_renewed();
    }
}

/// In the full matrix also without Java's controller, and with an older broker.
fn run(protocol: Protocol) {
    let kraftd = Kind::under_test();
    lead_in_turn(protocol, &[kraftd, kraftd, JAVA], "4.4.0");
    if is_full() {
        lead_in_turn(protocol, &[kraftd; 3], "4.4.0");
        lead_in_turn(protocol, &[kraftd, kraftd, JAVA], "3.9.2");
    }
}

#[track_caller]
fn lead_in_turn(protocol: Protocol, kinds: &[Kind], broker: Release) {
    eprintln!("--- {protocol:?}, {kinds:?}, broker {broker}");
    let builder = Builder::quorum(Voters::Dynamic, kinds)
        .controller_lines(&[AUDIT_RECORDS])
        .secured(protocol);
    let mut cluster = Loaded::launch(builder, broker);
    if let Protocol::Ssl(store) = protocol {
        replaced::replace_all(&mut cluster, store);
    }
    let mut kinds = kinds.to_vec();
    kinds.dedup();
    for kind in kinds {
        let leader = cluster.leader();
        cluster.lose_leader(leader, Fault::Stopped, kind);
        cluster.until_leads(kind);
    }
    if protocol.has_scram() {
        restart_all(&mut cluster);
        cluster.expect_audited_on(3, "User:admin");
    }
    cluster.verify();
}

/// With SCRAM, controllers know no users before they have read their own logs.
#[track_caller]
fn restart_all(cluster: &mut Loaded) {
    for id in cluster.controllers() {
        cluster.stop(id);
    }
    cluster.start_controllers();
    cluster.until_led(&[]);
    cluster.until_caught_up();
    cluster.until_more_work(2);
}

/// Java's controllers learn the users from a leader, so that they refuse each other before there is
/// one.
#[track_caller]
fn expect_no_election_with_scram_alone() {
    let mut cluster = Builder::quorum(Voters::Dynamic, &[JAVA; 3])
        .secured(Protocol::Scram)
        .build();
    for id in cluster.controllers() {
        cluster.format(id, &[]);
    }
    cluster.start_controllers();
    for id in cluster.controllers() {
        let server = &mut cluster[id];
        until("controllers refuse each other's logins", TIMEOUT, || {
            server.lines_with("SCRAM-SHA-512").len() > 10
        });
    }
    assert_eq!(
        cluster.view(),
        None,
        "a quorum of Java's elects with SCRAM alone"
    );
}
