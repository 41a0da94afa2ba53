//! The guide's "Set up the audit", on a cluster with TLS, SCRAM and ACLs.

use serde_json::Value;

use crate::harness::security::{GUEST, Protocol};
use crate::harness::{Block, Builder, Cluster, Ended, GuideShell, Kind, Voters, block, release};

const PAGE: &str = "audit.md";
const TURN_ON: Block = block(PAGE, "Turn on audit records", 0);
const FIND: Block = block(PAGE, "Find who changed it", 0);
const EXPORT: Block = block(PAGE, "Keep the records", 0);

/// Runs a script in the shell of the user `admin`, who asks about the guest's topic.
fn try_run(cluster: &Cluster, script: &str) -> Ended {
    let controllers = cluster.quorum_addresses(&cluster.started_controllers());
    GuideShell::new(&cluster.path(""), &controllers, &cluster.bootstrap())
        .with("KRAFTD_PROFILES", cluster.path("profiles"))
        .with("CONTROLLER_CLIENT_CONFIG", cluster.client_file("admin"))
        .with("BROKER_CLIENT_CONFIG", cluster.client_file("admin"))
        .with("GUEST_CONFIG", cluster.client_file(GUEST))
        .with_all(&[("TOPIC", "orders"), ("PRINCIPAL", "User:guest")])
        .run(script)
}

/// Returns the output of a script that must succeed.
#[track_caller]
fn run(cluster: &Cluster, script: &str) -> String {
    let ended = try_run(cluster, script);
    assert_eq!(ended.code, Some(0), "{script}: {ended:?}");
    ended.out
}

/// The number of lines that have both texts.
fn lines_with(output: &str, change: &str, principal: &str) -> usize {
    let has_both = |line: &&str| line.contains(change) && line.contains(principal);
    output.lines().filter(has_both).count()
}

#[runs::in_ci]
fn the_guide_sets_up_the_audit() {
    let mut cluster = Builder::quorum(Voters::Static, &[Kind::Kraftd; 3])
        .brokers(release(), &[11])
        .secured(Protocol::Scram)
        .launch(&[]);
    run(
        &cluster,
        &block("first-look.md", "Save a profile", 0).text(),
    );

    // An ACL from before the audit, which anyone may have added.
    run(
        &cluster,
        r#"kafka-acls.sh --bootstrap-server "$BROKER" --command-config "$BROKER_CLIENT_CONFIG" \
             --add --allow-principal "$PRINCIPAL" --operation Create --topic "$TOPIC""#,
    );
    let switch = run(&cluster, &TURN_ON.text());
    assert_eq!(
        lines_with(&switch, "kraftd.audit.records", "User:admin"),
        1,
        "{switch}"
    );
    let inconclusive = try_run(&cluster, &FIND.text());
    assert_eq!(inconclusive.code, Some(3), "{inconclusive:?}");

    // The next leader records too, and names the client behind the broker.
    cluster.fail_over();
    run(
        &cluster,
        r#"kafka-topics.sh --bootstrap-server "$BROKER" --command-config "$GUEST_CONFIG" \
             --create --topic "$TOPIC""#,
    );
    let found = run(&cluster, &FIND.text());
    assert_eq!(
        lines_with(&found, "orders created", "User:guest"),
        2,
        "{found}"
    );

    let export = run(&cluster, &format!("{}cat history-*.jsonl", EXPORT.text()));
    let changes = export
        .lines()
        .map(|line| line.parse::<Value>().expect("JSON"));
    let principals = Vec::from_iter(changes.filter_map(|change| change.get("principal").cloned()));
    assert_eq!(principals, ["User:admin", "User:guest"]);
}
