//! A quorum of three loses a voter, its majority, its addresses, all its disks, or a topic.

use super::blocks::{
    APPLY_RECOVERY, APPLY_RESTORE, BACK_UP_DIRECTORY, BACK_UP_QUORUM, CHECK_RESTORE,
    FORMAT_REPLACEMENT, PREVIEW_RECOVERY, PREVIEW_RESTORE, RUN_UNDO, SHOW_OFFLINE, SHOW_QUORUM,
    WAIT_FOR_CLUSTER, WAIT_FOR_NODE, WAIT_FOR_QUORUM, WRITE_NEW_ADDRESSES, WRITE_RECOVERY,
    WRITE_RESTORE, WRITE_UNDO,
};
use super::client::Client;
use super::operator::{BROKER, Operator, assert_says, nodes};
use crate::harness::{Block, Kind, Voters, free_port, phrase, release};

const VOTERS: [i32; 3] = [1, 2, 3];

#[runs::in_long_form]
fn dynamic_quorum_is_recovered_readdressed_and_restored() {
    let mut site = Site::launch(Voters::Dynamic);
    site.lose_majority(BACK_UP_QUORUM);
    site.change_all_addresses();
    site.restore_backup();
}

#[runs::in_long_form]
fn static_quorum_gets_a_new_voter_and_is_recovered_and_restored() {
    let mut site = Site::launch(Voters::Static);
    let lost = VOTERS[2];
    site.operator.destroy(lost);
    site.operator.step(lost, FORMAT_REPLACEMENT);
    site.operator.start(lost);
    site.operator.step(lost, WAIT_FOR_NODE);

    site.lose_majority(BACK_UP_DIRECTORY);
    site.restore_backup();
}

#[runs::in_long_form]
fn stopped_broker_is_named_and_deleted_topic_is_created_again() {
    let mut site = Site::launch(Voters::Static);
    let operator = &mut site.operator;
    let voter = VOTERS[0];
    operator.export("TOPIC", "kept");

    operator.stop(BROKER);
    let status = operator.failing_step(voter, SHOW_OFFLINE, 2);
    assert_says(&status, "Start broker 9");
    operator.start(BROKER);
    assert_says(&operator.step(voter, WAIT_FOR_CLUSTER), "Healthy");

    // Only the topic's definition returns.
    site.client.job("delete", &["kept"]);
    assert_says(&operator.step(voter, WRITE_UNDO), "kept deleted");
    operator.step(voter, RUN_UNDO);
    site.client.send("kept", "new");
    assert_eq!(site.client.read("kept"), ["new"]);
}

/// Three voters and a broker, whose topic `kept` must keep its messages.
struct Site {
    client: Client,
    messages: Vec<String>,
    operator: Operator,
}

impl Site {
    fn launch(quorum: Voters) -> Self {
        let operator = Operator::launch(nodes(quorum, &VOTERS, &[BROKER]));
        let mut site = Self {
            client: Client::new(&operator, &[BROKER]),
            messages: Vec::new(),
            operator,
        };
        site.client.create("kept", "9");
        site.send_and_read_all();
        site
    }

    fn send_and_read_all(&mut self) {
        let message = format!("m{}", self.messages.len());
        self.client.send("kept", &message);
        self.messages.push(message);
        assert_eq!(self.client.read("kept"), self.messages);
    }

    /// The survivor lacks a topic that the broker knows. Its backup stays for a later restore.
    fn lose_majority(&mut self, back_up: Block) {
        let [survivor, lost @ ..] = VOTERS;
        let operator = &mut self.operator;
        operator.until_output(r#"kraftd state "$DIR" topics/byName"#, |topics| {
            topics.split_whitespace().any(|name| name == "kept")
        });
        operator.export("BACKUP", "backup");
        operator.step(survivor, back_up);
        operator.stop(survivor);
        self.client.create("lost", "9");
        self.client.send("lost", "a");

        for id in lost {
            operator.destroy(id);
            give_new_address(operator, id);
        }
        operator.start_on_own_files(&[survivor]);
        operator.until_prints(r#"kraftd health --http "$HTTP""#, phrase("No leader"));
        operator.failing_step(survivor, SHOW_QUORUM, 2);

        kill_all(operator);
        let voters = format!("{survivor},{}", operator.voter_list(&lost));
        operator.export("VOTERS", voters);
        export_copies(operator, survivor, BROKER);
        operator.export("NEW", "new");
        for block in [PREVIEW_RECOVERY, WRITE_RECOVERY] {
            let report = operator.step(survivor, block);
            assert_eq!(lacking_topics(&report), ["lost"], "{report}");
        }

        // The guide's command refuses the loss, so the operator must accept it.
        for id in VOTERS {
            operator.config(id);
            let refusal = operator.failing_step(id, APPLY_RECOVERY, 1);
            assert_says(&refusal, phrase("newer copy"));
            let accepting = r#"kraftd apply "$NEW/node-$ID" "$CONFIG" --accept-loss"#;
            operator.run(id, accepting, 0);
        }

        // A Java voter accepts the new log too.
        operator.node_mut(lost[0]).kind = Kind::Java(release());
        self.resume(&VOTERS, &["kept"]);
    }

    /// The source is the broker's copy of the metadata.
    fn change_all_addresses(&mut self) {
        self.client.create("later", "9");
        self.client.send("later", "a");
        let operator = &mut self.operator;
        kill_all(operator);

        for (id, name) in VOTERS
            .into_iter()
            .zip(["ADDRESS_1", "ADDRESS_2", "ADDRESS_3"])
        {
            give_new_address(operator, id);
            let address = operator.address(id);
            operator.export(name, address);
        }
        export_copies(operator, BROKER, VOTERS[0]);
        operator.export("NEW", "moved");
        operator.step(BROKER, WRITE_NEW_ADDRESSES);

        for id in VOTERS {
            operator.config(id);
            operator.step(id, APPLY_RECOVERY);
            operator.node_mut(id).kind = Kind::Kraftd;
        }
        self.resume(&VOTERS, &["kept", "later"]);
        assert_eq!(self.client.read("later"), ["a"]);
    }

    /// A new Java voter leads alone, from a backup that is older than the last recovery.
    fn restore_backup(&mut self) {
        let operator = &mut self.operator;
        kill_all(operator);
        let voter = operator.add_observer(Kind::Java(release()));
        operator.list_voters(&[voter]);
        operator.config(voter);

        let voters = operator.voter_list(&[voter]);
        let brokers_copy = operator.log_dir(BROKER);
        operator.export("VOTERS", voters);
        operator.export("OTHER", brokers_copy);
        operator.export("NEW", "restored");
        operator.export("FOLDER", "restored");
        for block in [PREVIEW_RESTORE, WRITE_RESTORE, APPLY_RESTORE] {
            operator.step(voter, block);
        }

        self.resume(&[voter], &["kept"]);
        self.operator.step(voter, CHECK_RESTORE);
    }

    /// Starts the new quorum and the broker, which must then have exactly these topics.
    #[track_caller]
    fn resume(&mut self, voters: &[i32], topics: &[&str]) {
        self.operator.start_on_own_files(voters);
        self.operator.start(BROKER);

        self.send_and_read_all();
        assert_eq!(self.client.topics(), topics);
        self.operator.step(voters[0], WAIT_FOR_QUORUM);
    }
}

fn kill_all(operator: &mut Operator) {
    operator.kill_controllers();
    operator.kill(BROKER);
}

fn give_new_address(operator: &mut Operator, id: i32) {
    let node = operator.node_mut(id);
    node.port = free_port();
    node.quorum_port = node.port;
    node.view_port = node.port;
}

/// `kraftd recover` starts from the metadata of `source`, and compares it with that of `other`.
fn export_copies(operator: &mut Operator, source: i32, other: i32) {
    for (name, id) in [("SOURCE", source), ("OTHER", other)] {
        let directory = operator.log_dir(id);
        operator.export(name, directory);
    }
}

/// The topics whose creation a report of `kraftd recover` lists as lost.
fn lacking_topics(report: &str) -> Vec<&str> {
    let changes = report
        .lines()
        .filter_map(|line| line.strip_prefix("  topic "));
    let creations = changes.filter_map(|change| change.split_once(" created"));
    creations.map(|(topic, _)| topic).collect()
}
