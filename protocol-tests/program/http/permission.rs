//! `kraftd access` beside the route of the same name.

use kraftd_harness::process::run;
use serde_json::Value;

use super::{SUPER_USERS, start};
use crate::setup::controller::AUTHORIZER;
use crate::setup::program;

#[test]
fn command_and_route_name_the_deciding_acl() {
    let (kraftd, client) = start(&format!("{AUTHORIZER}\n{SUPER_USERS}"));
    let access = |code, words: &str| {
        let mut command = program::kraftd(&["access", "--operation", "describe", "--topic", "t"]);
        let address = format!("localhost:{}", kraftd.node.port);
        command.env("KRAFTD_BOOTSTRAP_CONTROLLER", address);
        run(command.args(words.split_whitespace()))
            .assert(code, "")
            .out
            .clone()
    };
    assert!(access(3, "--principal User:a").starts_with("Unknown: the cluster has no ACLs"));
    kraftd.allow("User:a", 3, (2, "*"));
    let allowed = access(0, "--principal User:a");
    assert!(
        allowed.starts_with("Allowed by: User:a ALLOW READ on all topics (added "),
        "{allowed}"
    );
    assert!(access(2, "--principal User:b").contains("(--super-users)"));
    assert!(access(0, "--super-users User:b").starts_with("2 principals may DESCRIBE."));

    let command: Value = serde_json::from_str(&access(0, "--principal User:a --json")).unwrap();
    let path = "/api/v1/access?operation=Describe&topic=t&principal=User:a";
    let route = client.get(&format!("{path}&super-users=;&allow-if-no-acl=false"));
    assert_eq!(route.json(), command);
    client
        .get(&format!("{path}dmin"))
        .assert(200, "is a super user");
    client
        .get(&format!("{path}&group=g"))
        .assert(400, "exactly one resource");
}
