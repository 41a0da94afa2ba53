//! An accepted finding leaves the verdict of the command and of the page, but not `can-stop`.

use kraftd_harness::process::run;
use serde_json::json;

use super::site::{HEALTHY, Setup, Site, View};
use crate::setup::node::HOST;
use crate::setup::program::kraftd;

const FLAG: &str = "--ignore=disk-filling:broker=14,weak-min-isr:topic=or*";

#[test]
fn flag_profile_and_node_share_one_notation() {
    let site = Site::start(Setup {
        brokers: |[.., last]| last.used_percent = 95,
        observer: &[FLAG],
        ..HEALTHY
    });
    site.client(View::Leader)
        .unwrap()
        .await_text("/api/v1/status", r#""verdict":"degraded""#);
    let (page, line) = (
        site.client(View::Observer).unwrap(),
        "Accepted: 2 findings (disk-filling, weak-min-isr).",
    );
    page.await_text("/", line);
    assert!(
        !page
            .get("/metrics")
            .body
            .contains("kraftd_findings{check=\"disk-filling")
    );
    page.await_text("/api/v1/can-stop?node=11", "may fail meanwhile");
    let other = site.document(
        View::Command,
        "status",
        "ignore=disk-filling:broker=13,weak-min-isr:topic=or",
    );
    assert_eq!(
        [&other["verdict"], &other["accepted"]],
        [&json!("degraded"), &json!([])]
    );
    let (home, address) = (
        tempfile::tempdir().unwrap(),
        format!("--bootstrap-controller={HOST}:{}", site.leader_port()),
    );
    let command = |words: &[&str]| run(kraftd(words).env("KRAFTD_PROFILES", home.path()));
    assert_eq!(
        command(&["profile", "save", "one", &address, FLAG]).code,
        Some(0)
    );
    for words in [&["status"][..], &["status", &address, FLAG]] {
        let ended = command(words);
        assert!(
            ended.code == Some(0) && ended.out.contains(line),
            "{ended:?}"
        );
    }
    // The address may be that of another cluster than the profile's.
    assert_eq!(command(&["status", &address]).code, Some(2));
}
