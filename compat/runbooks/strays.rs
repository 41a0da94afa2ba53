//! "Stray partitions" of emergencies.md: a broker starts with the metadata of an empty cluster.

use std::fs;
use std::path::PathBuf;

use super::blocks::{COPY_STRAYS_BACK, FIND_STRAYS};
use super::client::Client;
use super::operator::{BROKER, Operator, TIMEOUT, assert_says, nodes};
use crate::harness::{CONTROLLER, Voters, phrase, until};

const FIRST_SEGMENT: &str = "00000000000000000000.log";
/// The broker deletes at once whatever it would ever delete.
const HASTY_DELETION: [&str; 4] = [
    "log.segment.delete.delay.ms=0",
    "log.initial.task.delay.ms=0",
    "log.retention.ms=1",
    "log.retention.check.interval.ms=100",
];

#[runs::in_long_form]
fn broker_gets_the_messages_of_its_stray_folders_back() {
    let mut operator = Operator::launch(nodes(Voters::Dynamic, &[CONTROLLER], &[BROKER]));
    let mut client = Client::new(&operator, &[BROKER]);
    for topic in ["kept", "used"] {
        client.create(topic, "9");
        client.send(topic, "old");
    }

    restart_after(&mut operator, |operator| {
        operator.succeed(r#"mv "$DIR" original"#);
        operator.format(CONTROLLER, &[]);
    });
    let report = operator.step(BROKER, FIND_STRAYS);
    assert_says(&report, phrase("does not know the topic id"));
    assert_broker_keeps_strays(&mut operator, &mut client);

    // With the original metadata, the broker creates the partitions again, without messages.
    restart_after(&mut operator, |operator| {
        operator.succeed(r#"rm -r "$DIR"; mv original "$DIR""#);
    });
    assert_eq!(client.read("kept"), [""; 0]);
    client.send("used", "new");
    let status = operator.run(BROKER, r#"kraftd status "$DIR""#, 3);
    for report in [operator.step(BROKER, FIND_STRAYS), status] {
        assert_says(&report, "2 stray folders");
        assert_says(&report, phrase("has that replica on this broker"));
    }

    let pattern = operator.log_dir(BROKER).join("*-stray");
    operator.export("STRAYS", pattern);
    let while_running = operator.step(BROKER, COPY_STRAYS_BACK);
    assert_eq!(while_running.matches("the broker runs").count(), 2);

    // The loop replaces no folder that has messages, and so not its own copies either.
    operator.stop(BROKER);
    let first_run = operator.step(BROKER, COPY_STRAYS_BACK);
    assert_says(&first_run, "/used-0 has messages");
    assert_eq!(first_run.matches("has messages").count(), 1);
    let second_run = operator.step(BROKER, COPY_STRAYS_BACK);
    assert_eq!(second_run.matches("has messages").count(), 2);

    operator.start(BROKER);
    client.send("kept", "later");
    assert_eq!(client.read("kept"), ["old", "later"]);
    assert_eq!(client.read("used"), ["new"]);
}

/// The folders outlast a restart, the retention, and the task that erases deleted topics.
fn assert_broker_keeps_strays(operator: &mut Operator, client: &mut Client) {
    let strays = folders_with(operator, "-stray");
    assert_eq!(strays.len(), 2, "{strays:?}");
    restart_after(operator, |operator| {
        operator.add_to(BROKER, &HASTY_DELETION.join("\n"));
    });

    // Another topic shows that both tasks have run.
    client.create("passing", "9");
    client.send("passing", "a");
    let segment = operator
        .log_dir(BROKER)
        .join("passing-0")
        .join(FIRST_SEGMENT);
    until("the retention", TIMEOUT, || !segment.exists());
    client.job("delete", &["passing"]);
    until("the deletion", TIMEOUT, || {
        folders_with(operator, "passing-0").is_empty()
    });

    for folder in strays {
        let segment = fs::metadata(folder.join(FIRST_SEGMENT)).expect("a stray segment");
        assert_ne!(segment.len(), 0, "{folder:?}");
    }
    operator.node_mut(BROKER).lines.clear();
}

/// Makes a change while both nodes are stopped. The broker then fetches all metadata again.
fn restart_after(operator: &mut Operator, change: impl FnOnce(&mut Operator)) {
    operator.stop(BROKER);
    operator.stop(CONTROLLER);
    fs::remove_dir_all(operator.metadata_dir(BROKER)).expect("a directory");
    change(operator);
    operator.start_all(&[CONTROLLER, BROKER]);
}

/// The broker's folders whose names contain the text.
fn folders_with(operator: &Operator, text: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(operator.log_dir(BROKER)).expect("a log directory");
    let entries = entries.map(|entry| entry.expect("an entry"));
    let wanted = entries.filter(|entry| entry.file_name().to_string_lossy().contains(text));
    wanted.map(|entry| entry.path()).collect()
}
