//! The test of a node's own certificate at a start.

use super::*;
use kraftd_config::Severity;

const REQUIRED: (&str, &str) = ("ssl.client.auth", "required");

fn failure(scope: &Scope, has_peers: bool) -> Option<Finding> {
    let mut findings = load_tested(scope, has_peers).1.into_iter();
    findings.find(|it| it.rule.contains("reject this node"))
}

#[tokio::test]
async fn result_is_that_of_a_handshake_between_equal_nodes() {
    let no_host_check = ("ssl.endpoint.identification.algorithm", "");
    let no_rule = ("ssl.principal.mapping.rules", "RULE:^CN=admin$/super/");
    let strict = ("kraftd.ssl.strict.certificates", "true");
    for (keys, trust, others, expected) in [
        ("server.pem", "ca.pem", &[REQUIRED][..], None),
        ("chained.pem", "ca.pem", &[REQUIRED], None),
        ("self.pem", "self.pem", &[REQUIRED], None),
        ("v1.pem", "ca.pem", &[REQUIRED], None),
        ("v1.pem", "ca.pem", &[strict], Some("version 1")),
        (
            "server.pem",
            "other-ca.pem",
            &[],
            Some("not signed by a CA"),
        ),
        ("forged.pem", "ca.pem", &[], Some("as a server")),
        ("server-only.pem", "other-ca.pem", &[], None),
        (
            "server-only.pem",
            "other-ca.pem",
            &[REQUIRED],
            Some("as a client"),
        ),
        ("elsewhere.pem", "ca.pem", &[], Some("not for the host")),
        ("elsewhere.pem", "ca.pem", &[no_host_check], None),
        ("server.pem", "ca.pem", &[no_rule], None),
        (
            "server.pem",
            "ca.pem",
            &[REQUIRED, no_rule],
            Some("matches no rule"),
        ),
    ] {
        let scope = pem(keys, trust, others);
        let rule = failure(&scope, true).map(|it| it.rule);
        let case = format!("{keys} {trust} {others:?}: {rule:?}");
        assert_eq!(rule.is_some(), expected.is_some(), "{case}");
        assert!(
            rule.unwrap_or_default()
                .contains(expected.unwrap_or_default()),
            "{case}"
        );
        let (accepted, connected) = shake(&load(&scope), &load(&scope), "localhost").await;
        assert_eq!(
            accepted.is_ok() && connected.is_ok(),
            expected.is_none(),
            "{case}"
        );
    }
}

#[test]
fn failure_is_only_a_note_without_other_controllers() {
    let scope = pem("server.pem", "other-ca.pem", &[]);
    let severity = |has_peers| failure(&scope, has_peers).unwrap().severity;
    assert_eq!(severity(true), Severity::Warning);
    assert_eq!(severity(false), Severity::Note);
}
