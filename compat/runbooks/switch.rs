//! The last stage of switch.md and the protections, in a cluster with mutual TLS between the nodes,
//! SCRAM for clients, and the authorizer.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use regex::Regex;
use serde_json::Value;

use super::blocks::{
    CHECK_CONTROLLER, CHECK_PROTECTIONS, CHECK_SWITCH, CHECKLIST, CREATE_CREDENTIALS,
    DISABLE_PROTECTIONS, ENABLE_PROTECTIONS, ENABLE_SICK_FAILOVER, PROTECTIONS_ON, STAGE_2,
    TEST_CREDENTIALS, WAIT_FOR_QUORUM,
};
use super::client::Client;
use super::operator::{AUTHORIZER, Operator, TIMEOUT, assert_says, nodes};
use crate::harness::security::password;
use crate::harness::stores::{Ca, Store};
use crate::harness::{
    Block, Kind, OLDEST, Server, Voters, block, free_port, items, mentions, phrase, release, until,
    until_ok,
};

const CONTROLLERS: [i32; 3] = [1, 2, 3];
const FIRST: i32 = CONTROLLERS[0];
const BROKERS: [i32; 3] = [7, 8, 9];

// The `properties` blocks of the page.
const PROTECTIONS_OFF: Block = block("switch.md", STAGE_2, 0);
const CLIENT_CONFIG: Block = block("switch.md", PROTECTIONS_ON, 0);
const BROKER_ACCESS: Block = block("switch.md", PROTECTIONS_ON, 1);

const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const AS_ADMIN: &str = r#"--bootstrap-server "$BROKER" --command-config "$BROKER_CLIENT_CONFIG""#;
const WITHOUT_PROFILE: &str =
    r#"--bootstrap-controller "$CONTROLLERS" --command-config "$CONTROLLER_CLIENT_CONFIG""#;
const ALLOW_KRAFTD: &str = "--add --allow-principal User:kraftd ";
const OTHER_MAY_WRITE: &str = "--add --allow-principal User:other --operation Write";

#[runs::in_long_form]
fn secured_cluster_switches_and_survives_a_power_cut() {
    let mut operator = launch_java(&[]);
    // No topic is without an ACL, so only kraftd's probe shows that the wildcard is harmless.
    change_acls(&operator, &format!("{OTHER_MAY_WRITE} --topic kept"));

    let switch = Switch::follow(&mut operator);
    let mut expected = vec![
        "--operation Describe --group kraftd-probe- --resource-pattern-type prefixed",
        "--operation Describe --operation DescribeConfigs --cluster",
        "--operation DescribeConfigs --topic '*'",
        "--operation Read --topic '*'",
    ];
    // A broker before Kafka 4.0 gets no query about groups.
    if release() == OLDEST {
        expected.remove(0);
    }
    assert_eq!(switch.added_acls, expected);

    change_protections_at_runtime(&operator);
    lose_and_restore_an_acl(&operator);
    survive_power_cut(&mut operator);
}

/// The first ACL on a resource would lock out everybody else.
#[runs::in_long_form]
fn switch_denies_nothing_to_a_client_without_acls() {
    let mut operator = launch_java(&["allow.everyone.if.no.acl.found=true"]);
    let credentials = format!("SCRAM-SHA-512=[password={}]", password("shop"));
    operator.succeed(&format!(
        "kafka-configs.sh {AS_ADMIN} --alter --entity-type users --entity-name shop \
         --add-config '{credentials}'"
    ));
    for topics in ["guarded", "team. --resource-pattern-type prefixed"] {
        change_acls(&operator, &format!("{OTHER_MAY_WRITE} --topic {topics}"));
    }
    for topic in ["guarded", "team.a"] {
        client(&operator, "admin").create(topic, "7");
    }

    let mut shop = client(&operator, "shop");
    let mut messages = Vec::new();
    let mut work = || {
        let message = format!("m{}", messages.len());
        shop.send("kept", &message);
        messages.push(message);
        shop.commit("group", "kept", messages.len());
    };
    work();
    let mut switch = thread::scope(|scope| {
        // The client works until the sender is dropped, so also a failed switch ends it.
        let (_sender, end) = channel::<()>();
        let work = &mut work;
        scope.spawn(move || {
            while end.recv_timeout(Duration::from_secs(1)) == Err(RecvTimeoutError::Timeout) {
                work();
            }
        });
        Switch::follow(&mut operator)
    });
    work();

    assert_eq!(
        switch.added_acls,
        [
            "--operation DescribeConfigs --topic guarded",
            "--operation DescribeConfigs --topic team. --resource-pattern-type prefixed",
            "--operation Read --topic guarded",
            "--operation Read --topic team. --resource-pattern-type prefixed",
        ]
    );
    assert_eq!(shop.read("kept"), messages);
    for id in CONTROLLERS.into_iter().chain(BROKERS) {
        switch.note_denials(&operator[id]);
    }
    assert_eq!(Vec::from_iter(switch.denied_principals), ["User:kraftd"]);
    let status = operator.output("kraftd status");
    assert!(!status.contains("super-user-missing"), "{status}");
}

/// Starts Java controllers and brokers with these additional lines, and creates the topic `kept`.
fn launch_java(lines: &[&str]) -> Operator {
    let nodes = nodes(Voters::Static, &CONTROLLERS, &BROKERS)
        .lines(lines)
        .lines(&[
            AUTHORIZER,
            "super.users=User:CN=node,O=kraftd;User:admin",
            "listener.security.protocol.map=CONTROLLER:SSL,REPLICATION:SSL,CLIENT:SASL_SSL",
            "ssl.client.auth=required",
            "min.insync.replicas=2",
        ])
        .broker_lines(&[
            "inter.broker.listener.name=REPLICATION",
            "sasl.enabled.mechanisms=SCRAM-SHA-512",
            &format!("listener.name.client.scram-sha-512.sasl.jaas.config={SCRAM};"),
        ])
        .each_broker(|cluster, id| {
            let replication = format!("REPLICATION://localhost:{}", free_port());
            format!("listeners=CLIENT://{},{replication}", cluster.address(id))
        });
    let mut operator = Operator::new(nodes);

    let ca = Ca::new(&operator.path(""), "ca");
    let stores = Store::Pem.lines(&ca.issue("node"), &ca.certificate());
    let stores = stores.join("\n");
    operator.add_to_controllers(&stores);
    operator.add_to_brokers(&stores);
    let node_config = operator.write(
        "node.properties",
        &format!("{stores}\nsecurity.protocol=SSL"),
    );
    let admin_config = write_client_config(&operator, "admin");
    operator.export("CONTROLLER_CLIENT_CONFIG", node_config);
    operator.export("BROKER_CLIENT_CONFIG", admin_config);

    let secret = password("admin");
    let admin = format!("--add-scram=SCRAM-SHA-512=[name=admin,password={secret}]");
    for id in CONTROLLERS {
        operator.node_mut(id).kind = Kind::Java(release());
        operator.format(id, &[&admin]);
        // As by default, only a request with the node's token may read its status.
        edit_config(&operator, id, |text| {
            text.replace("kraftd.http.anonymous=all\n", "")
        });
    }
    operator.start_on_own_files(&CONTROLLERS);
    operator.launch_brokers(&BROKERS);

    client(&operator, "admin").create("kept", "7,8,9");
    operator.until_healthy(&format!("kraftd status {WITHOUT_PROFILE}"));
    operator
}

/// Writes the page's client config for a user, and returns its path.
fn write_client_config(operator: &Operator, user: &str) -> String {
    let text = localized(operator, CLIENT_CONFIG)
        .replace(r#"username="kraftd""#, &format!(r#"username="{user}""#))
        .replace("SECRET", &password(user));
    operator.write(&format!("{user}.properties"), &text)
}

/// The lines of a `properties` block, with the test's directory for that of the configs.
fn localized(operator: &Operator, block: Block) -> String {
    let directory = operator.path("").display().to_string();
    block.properties().replace("/etc/kraftd/", &directory)
}

fn client(operator: &Operator, user: &str) -> Client {
    Client::new(operator, &BROKERS).with_config(&write_client_config(operator, user))
}

fn edit_config(operator: &Operator, id: i32, edit: impl FnOnce(String) -> String) {
    let path = operator.config_path(id);
    let text = fs::read_to_string(&path).expect("a config");
    fs::write(path, edit(text)).expect("a writable config");
}

#[track_caller]
fn change_acls(operator: &Operator, options: &str) {
    operator.succeed(&format!("kafka-acls.sh {AS_ADMIN} {options}"));
}

/// The ACLs for the controllers' user that an output asks for, without [`ALLOW_KRAFTD`].
fn requested_acls(output: &str) -> Vec<String> {
    let requests = output
        .lines()
        .filter_map(|line| line.split_once(ALLOW_KRAFTD));
    requests.map(|(_, acl)| acl.to_owned()).collect()
}

fn last_line(output: &str) -> &str {
    output.lines().last().unwrap_or_default()
}

/// A controller's `/api/v1/status`, read with its token.
#[track_caller]
fn http_status(operator: &Operator, id: i32) -> String {
    let request = r#"curl -fsS -H "Authorization: Bearer $(cat "$DIR/kraftd-http-token")" \
        "http://$HTTP/api/v1/status""#;
    operator.run(id, request, 0)
}

#[track_caller]
fn metrics(operator: &Operator, id: i32) -> String {
    operator.run(id, r#"curl -fsS "http://$HTTP/metrics""#, 0)
}

/// What a pass through the page has caused.
#[derive(Default)]
struct Switch {
    /// The sorted ACLs that kraftd has asked for.
    added_acls: Vec<String>,
    denied_principals: BTreeSet<String>,
}

impl Switch {
    fn follow(operator: &mut Operator) -> Self {
        let mut switch = Self::default();
        switch.replace_controllers(operator);
        assert_healthy_without_protections(operator);
        switch.give_credentials(operator);
        switch.turn_protections_on(operator);
        until_configs_are_compared(operator);
        switch
    }

    fn replace_controllers(&mut self, operator: &mut Operator) {
        assert_says(&operator.save_profile(), "Healthy");
        operator.export("BACKUP", "backup");
        operator.step(FIRST, CHECKLIST);

        // The check notices that the page's line is missing.
        let refusal = operator.failing_step(FIRST, CHECK_CONTROLLER, 2);
        assert_says(&refusal, phrase("no PLAINTEXT listener"));
        for id in CONTROLLERS {
            edit_config(operator, id, |text| text + &PROTECTIONS_OFF.properties());
            let output = operator.step(id, CHECK_CONTROLLER);
            assert_says(last_line(&output), phrase("the protections off"));
        }

        self.restart_as_kraftd(operator, &[FIRST]);
        let all_off = format!("All voters have {}", phrase("the protections off"));
        operator.until_prints("kraftd protections", &all_off);
        self.restart_as_kraftd(operator, &CONTROLLERS[1..]);
        println!("{}", operator.step(FIRST, CHECK_SWITCH));
    }

    fn give_credentials(&mut self, operator: &mut Operator) {
        let client_config = write_client_config(operator, "kraftd");
        fs::rename(client_config, operator.path("brokers.properties")).expect("a file");
        let access = localized(operator, BROKER_ACCESS);
        for id in CONTROLLERS {
            edit_config(operator, id, |text| {
                text.replace(&PROTECTIONS_OFF.properties(), "") + &access
            });
        }

        // The user does not exist yet.
        let refusal = operator.failing_step(FIRST, TEST_CREDENTIALS, 2);
        assert_says(&refusal, phrase("rejected the controller"));
        operator.export("SECRET", password("kraftd"));
        operator.step(FIRST, CREATE_CREDENTIALS);

        until_ok(TIMEOUT, || {
            let output = operator.try_run(FIRST, &TEST_CREDENTIALS.text()).out;
            let acls = requested_acls(&output);
            if acls.is_empty() {
                let is_done = last_line(&output).contains(phrase("all default protections"));
                return if is_done { Ok(()) } else { Err(output) };
            }

            // The first list must be complete.
            assert!(self.added_acls.is_empty(), "more ACLs: {output}");
            for acl in &acls {
                change_acls(operator, &format!("{ALLOW_KRAFTD}{acl}"));
            }
            self.added_acls = acls;
            Err(output)
        });
        self.added_acls.sort();

        for id in CONTROLLERS {
            operator.step(id, TEST_CREDENTIALS);
        }
    }

    fn turn_protections_on(&mut self, operator: &mut Operator) {
        // An operator who stops after the first restart is told so.
        self.restart_as_kraftd(operator, &[FIRST]);
        operator.until_prints("kraftd protections", "unused at voters 2, 3");
        operator.until_prints("kraftd status", "Not protected: best-copy");

        self.restart_as_kraftd(operator, &CONTROLLERS[1..]);
        println!("{}", operator.step(FIRST, CHECK_PROTECTIONS));
    }

    fn restart_as_kraftd(&mut self, operator: &mut Operator, ids: &[i32]) {
        for id in ids {
            let mut old_process = operator.take(*id);
            old_process.stop();
            self.note_denials(&old_process);

            operator.node_mut(*id).kind = Kind::Kraftd;
            operator.start_on_own_files(&[*id]);
            operator.step(*id, WAIT_FOR_QUORUM);
        }
    }

    /// Reads the lines of the authorizer, which kraftd writes as Java does.
    fn note_denials(&mut self, process: &Server) {
        let denial = Regex::new(r"Principal = (\S+) is Denied").expect("a pattern");
        let log = process.lines_with("is Denied").join("\n");
        let principals = denial.captures_iter(&log).map(|line| line[1].to_owned());
        self.denied_principals.extend(principals);
    }
}

/// While the protections are off on purpose, no view may ask for credentials.
fn assert_healthy_without_protections(operator: &Operator) {
    let mut documents = vec![
        operator.succeed("kraftd status --json"),
        operator.succeed(&format!("kraftd status --json {WITHOUT_PROFILE}")),
    ];
    for id in CONTROLLERS {
        documents.push(http_status(operator, id));
        let metrics = metrics(operator, id);
        assert!(
            !metrics.contains("\nkraftd_unmeasured_brokers"),
            "{metrics}"
        );
    }

    for document in documents {
        let status: Value = document.parse().expect("JSON");
        assert_eq!(status["verdict"], "healthy", "{status}");
        assert!(status["mode"].is_string(), "{status}");
        assert!(!mentions(&status, "kraftd.broker.client"), "{status}");
        assert!(!mentions(&status, phrase("Not protected")), "{status}");
    }
    operator.failing_step(FIRST, CHECK_PROTECTIONS, 1);
}

/// The printed ACLs must also suffice for the active controller's checks.
fn until_configs_are_compared(operator: &Operator) {
    until("the comparison of the configs", TIMEOUT, || {
        let leader = operator.json("kraftd quorum --json")["leaderId"].as_i64();
        let leader = i32::try_from(leader.expect("a leader")).expect("a node id");
        let status: Value = http_status(operator, leader).parse().expect("JSON");
        let unchecked = &status["unchecked"];
        assert!(
            !mentions(unchecked, phrase("lacks DESCRIBE")),
            "{unchecked}"
        );

        !metrics(operator, leader).contains(r#"kraftd_unchecked{check="setting-diverged"} 1"#)
    });
}

/// The dynamic configs of protections.md.
fn change_protections_at_runtime(operator: &Operator) {
    let state = || operator.json("kraftd protections --json")["state"].clone();
    let until_on_at_all_voters = |protection: &str| {
        let row = Regex::new(&format!("{protection} +on +on +on")).expect("a pattern");
        operator.until_output("kraftd protections", |table| row.is_match(table));
    };

    for (block, old, new) in [
        (DISABLE_PROTECTIONS, "on", "unused"),
        (ENABLE_PROTECTIONS, "unused", "on"),
    ] {
        operator.step(FIRST, block);
        assert_ne!(state(), old);
        until(new, TIMEOUT, || state() == new);
        until_on_at_all_voters("sick-report");
    }

    operator.step(FIRST, ENABLE_SICK_FAILOVER);
    until_on_at_all_voters("sick-failover");
}

/// The running controllers notice the loss, and print the ACL that ends it.
fn lose_and_restore_an_acl(operator: &Operator) {
    change_acls(
        operator,
        "--remove --force --allow-principal User:kraftd --operation Read --topic '*'",
    );
    let output = operator.until_prints("kraftd protections", ALLOW_KRAFTD);
    let acl = &requested_acls(&output)[0];
    change_acls(operator, &format!("{ALLOW_KRAFTD}{acl}"));

    operator.step(FIRST, CHECK_PROTECTIONS);
    operator.until_output("kraftd status", |status| {
        !status.contains(phrase("Not protected"))
    });
}

/// All brokers die, and the last leader loses half of its log.
fn survive_power_cut(operator: &mut Operator) {
    let mut client = client(operator, "admin");
    let messages = Vec::from_iter((0..12).map(|number| format!("m{number}")));
    for message in &messages {
        client.send("kept", message);
    }

    operator.kill_all(&BROKERS);
    let partition = until_ok(TIMEOUT, || {
        let partition = operator.json("kraftd state topics/byName/kept/0 --json");
        if partition["leader"] == -1 {
            Ok(partition)
        } else {
            Err(partition)
        }
    });
    // Without ELR, the last leader stays in the ISR.
    let candidates = items(&partition["isr"]).chain(items(&partition["lastKnownElr"]));
    let [last_leader] = Vec::from_iter(candidates)[..] else {
        panic!("no single last leader: {partition}");
    };
    let last_leader = BROKERS.into_iter().find(|id| *last_leader == *id);
    let log_dir = operator.log_dir(last_leader.expect("a broker"));
    let segment = log_dir.join("kept-0/00000000000000000000.log");
    let segment = File::options()
        .write(true)
        .open(segment)
        .expect("a segment");
    let size = segment.metadata().expect("a file").len();
    segment.set_len(size / 2).expect("a writable file");

    operator.start_all(&BROKERS);
    operator.until_healthy("kraftd status");
    assert_eq!(client.read("kept"), messages);
    assert_says(&operator.succeed("kraftd status"), "recent-rescue");
}
