//! Kafka's tools with `--command-config`, through a broker and straight at the controller: a user
//! without a right is refused, and served once it has the right, with a delegation token too.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::harness::security::{GUEST, Protocol};
use crate::harness::{BROKER, Builder, Cluster, Driver, Kind, ToolOutput, Voters, until_ok};

const ACLS: &str = "org.apache.kafka.tools.AclCommand";
const CONFIGS: &str = "org.apache.kafka.tools.ConfigCommand";
const QUORUM: &str = "org.apache.kafka.tools.MetadataQuorumCommand";
const TOKENS: &str = "org.apache.kafka.tools.DelegationTokenCommand";
const TOPICS: &str = "org.apache.kafka.tools.TopicCommand";
const CLUSTER: &str = "ClusterAuthorizationException";
/// The user with the guest's token.
const TOKEN: &str = "token";
/// For a broker to receive a new ACL.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A tool, its arguments, and a text in its error without the right. BROKER and CONTROLLER stand
/// for the options that connect to them.
type Tool = (&'static str, &'static str, &'static str);

/// A right, and commands that each need it.
const STEPS: [(&str, &[Tool]); 6] = [
    (
        "--operation Create --topic a",
        &[(TOPICS, "BROKER --create --topic a", "Authorization failed")],
    ),
    (
        "--operation Describe --operation DescribeConfigs --topic a",
        &[
            (TOPICS, "BROKER --describe --topic a", "does not exist"),
            (
                CONFIGS,
                "BROKER --describe --entity-type topics --entity-name a",
                "doesn't exist",
            ),
        ],
    ),
    (
        "--operation AlterConfigs --topic a",
        &[(
            CONFIGS,
            "BROKER --alter --entity-type topics --entity-name a --add-config flush.ms=1000",
            "TopicAuthorizationException",
        )],
    ),
    (
        "--operation Describe --cluster",
        &[
            (ACLS, "BROKER --list", CLUSTER),
            (QUORUM, "BROKER describe --replication", CLUSTER),
        ],
    ),
    (
        // Any tool needs this right to find the controllers.
        "--operation Alter --cluster",
        &[
            (
                ACLS,
                "BROKER --add --allow-principal User:x --operation Read --topic b",
                CLUSTER,
            ),
            (
                ACLS,
                "CONTROLLER --add --allow-principal User:x --operation Write --topic b",
                CLUSTER,
            ),
            (ACLS, "CONTROLLER --list", CLUSTER),
            (QUORUM, "CONTROLLER describe --status", CLUSTER),
            (
                CONFIGS,
                "CONTROLLER --alter --entity-type topics --entity-name a --add-config \
                 flush.ms=2000",
                CLUSTER,
            ),
        ],
    ),
    (
        "--operation Delete --topic a",
        &[(
            TOPICS,
            "BROKER --delete --topic a",
            "Topic authorization failed",
        )],
    ),
];

#[runs::in_test]
fn tools_are_served_with_rights_and_with_a_token_of_their_owner() {
    let kinds = [Kind::under_test()];
    let cluster = Builder::quorum(Voters::Dynamic, &kinds)
        .secured(Protocol::Scram)
        .brokers("4.4.0", &[BROKER])
        .launch(&[]);
    let mut tools = Tools::new(&cluster);
    for (round, (right, commands)) in STEPS.iter().enumerate() {
        for (tool, command, error) in *commands {
            let refused = tools.run(GUEST, tool, command);
            assert!(
                has(&refused, error),
                "{command} without {right}: {refused:#?}"
            );
        }
        // Rights are given at the controller and through the broker in turn.
        let way = ["CONTROLLER", "BROKER"][round % 2];
        let give = format!("{way} --add --allow-principal User:{GUEST} {right}");
        let given = tools.run("admin", ACLS, &give);
        assert!(!is_refused(&given), "{give}: {given:#?}");
        for (tool, command, error) in *commands {
            tools.until(&format!("with {right}"), GUEST, (tool, command), |served| {
                !is_refused(served) && !has(served, error)
            });
        }
    }
    expect_login_with_token(&cluster, &mut tools);
}

/// The guest may find the controllers by now.
#[track_caller]
fn expect_login_with_token(cluster: &Cluster, tools: &mut Tools) {
    let created = tools.run(GUEST, TOKENS, "BROKER --create --max-life-time-period -1");
    let mut rows = created.out.iter().map(|row| row.split_whitespace());
    let token = rows.find_map(|mut row| {
        let (id, hmac, owner) = (row.next()?, row.next()?, row.next()?);
        (owner == format!("User:{GUEST}")).then_some((id, hmac))
    });
    let (id, hmac) = token.unwrap_or_else(|| panic!("no token: {created:#?}"));
    let security = cluster.security.as_ref().expect("secured");
    let file = security.token_file(id, hmac).display().to_string();
    tools.files.insert(TOKEN, file);
    let list = (ACLS, ["BROKER --list", "CONTROLLER --list"]);
    for way in list.1 {
        tools.until("with a token", TOKEN, (list.0, way), |it| !is_refused(it));
    }
    let another = tools.run(TOKEN, TOKENS, "BROKER --create --max-life-time-period -1");
    let why = "Delegation Token requests are not allowed";
    assert!(has(&another, why), "a token by a token: {another:#?}");

    let expire = format!("BROKER --expire --expiry-time-period -1 --hmac {hmac}");
    let expired = tools.run(GUEST, TOKENS, &expire);
    assert!(!has(&expired, "Exception"), "{expired:#?}");
    for way in list.1 {
        let is_over =
            |it: &ToolOutput| has(it, "SaslAuthenticationException: Authentication failed");
        tools.until("with an expired token", TOKEN, (list.0, way), is_over);
    }
}

/// Some tools catch their own exit here, so that its status is meaningless.
fn is_refused(output: &ToolOutput) -> bool {
    has(output, "Error while executing ")
}

fn has(output: &ToolOutput, text: &str) -> bool {
    let mut lines = output.out.iter().chain(&output.err);
    lines.any(|line| line.contains(text))
}

struct Tools {
    driver: Driver,
    broker: String,
    controllers: String,
    /// `--command-config` by user.
    files: BTreeMap<&'static str, String>,
}

impl Tools {
    fn new(cluster: &Cluster) -> Self {
        let file = |user| cluster.client_file(user);
        Self {
            driver: Driver::start_on("4.4.0", ""),
            broker: cluster.bootstrap(),
            controllers: cluster.controller_addresses(),
            files: ["admin", GUEST].map(|user| (user, file(user))).into(),
        }
    }

    fn run(&mut self, user: &str, tool: &str, command: &str) -> ToolOutput {
        let file = &self.files[user];
        let connect =
            |kind, address| format!("--bootstrap-{kind} {address} --command-config {file}");
        let command = command.replace("BROKER", &connect("server", &self.broker));
        let command = command.replace("CONTROLLER", &connect("controller", &self.controllers));
        let words: Vec<&str> = command.split(' ').collect();
        self.driver.tool(tool, &words)
    }

    /// Runs a command until it ends as expected.
    #[track_caller]
    fn until(
        &mut self,
        what: &str,
        user: &str,
        (tool, command): (&str, &str),
        is_expected: impl Fn(&ToolOutput) -> bool,
    ) {
        until_ok(TIMEOUT, || {
            let output = self.run(user, tool, command);
            let state = || format!("{command} {what}: {output:#?}");
            is_expected(&output).then_some(()).ok_or_else(state)
        });
    }
}
