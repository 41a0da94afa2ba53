//! Three secured combined nodes move and go back without a slip, and without an edited file.

use std::collections::BTreeMap;
use std::fs;

use kraftd_core::keys::{self, Reader};

use super::files::{BROKERS, CONTROLLERS, write};
use super::short_stop::Move;
use super::switch::{PROTECTIONS, create_login, grant};
use super::trial::Trial;
use crate::harness::{OLDEST, Voters, release};

/// Ids, addresses and directories, which a move must change.
const OWN: [&str; 10] = [
    "process.roles",
    "node.id",
    "broker.id",
    "listeners",
    "advertised.listeners",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
];

/// The settings of the brokers' listener, which a separate controller does not have.
const OF_BROKER_LISTENER: [&str; 3] = [
    "inter.broker.listener.name",
    "sasl.mechanism.inter.broker.protocol",
    "listener.name.client.scram-sha-512.sasl.jaas.config",
];

/// Kafka 3.9 hides the value of the first. For the others, kraftd has the defaults of Kafka 4.
const OTHER_IN_OLDEST: [&str; 5] = [
    "config.providers",
    "group.share.partition.max.record.locks",
    "log.message.timestamp.after.max.ms",
    "metric.reporters",
    "sasl.oauthbearer.expected.audience",
];

type Settings = BTreeMap<String, String>;

/// The effective settings that each voter's controller reads, in the order of the machines.
fn settings(trial: &mut Trial) -> Vec<Settings> {
    let addresses = trial.cluster.quorum_addresses(&trial.voters);
    let mut lines = trial.controller_login_lines();
    lines.push(format!("bootstrap.controllers={addresses}"));
    let file = trial.cluster.path("logins/settings.properties");
    write(&file, &lines);
    trial
        .cluster
        .driver
        .job(&["clients", &file.to_string_lossy()]);
    let is_compared = |name: &str| {
        let is_read = keys::find_prefixed(name).is_some_and(|key| key.reader != Reader::Brokers);
        is_read && !OWN.contains(&name) && !name.starts_with("kraftd.")
    };
    let of_voter = |id: &i32| {
        let lines = trial
            .cluster
            .driver
            .job(&["settings", &addresses, &id.to_string()]);
        let pairs = lines.iter().filter_map(|line| line.split_once('='));
        let pairs = pairs.filter(|(name, _)| is_compared(name));
        Settings::from_iter(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())))
    };
    trial.voters.iter().map(of_voter).collect()
}

/// The settings of `before` that have another value in `after`.
fn changes(before: &[Settings], after: &[Settings]) -> Vec<String> {
    let may_change = |name: &str| {
        let is_oldest = release() == OLDEST;
        OF_BROKER_LISTENER.contains(&name) || (is_oldest && OTHER_IN_OLDEST.contains(&name))
    };
    let mut changes = Vec::new();
    for (old, new) in before.iter().zip(after) {
        for (name, value) in old {
            if new.get(name) != Some(value) && !may_change(name) {
                changes.push(format!("{name}: {value}, then {:?}", new.get(name)));
            }
        }
    }
    changes
}

pub(super) fn there_and_back(quorum: Voters) -> Trial {
    let mut trial = Trial::combined(3, quorum).with_tls().launch();
    let before = settings(&mut trial);
    assert_eq!(before[2]["delegation.token.max.lifetime.ms"], "123456789");
    let store = &before[2]["listener.name.controller.ssl.keystore.location"];
    assert!(store.ends_with("machine-3.pem"), "{store}");

    trial.save_profile();
    let login = create_login(&mut trial);
    Move::out_with(&mut trial, 3, &login).finish(&mut trial);
    trial.save_profile();
    drop(grant(&mut trial, |trial| {
        trial.settled("kraftd protections")
    }));
    let answer = trial.step(PROTECTIONS, CONTROLLERS[0], &[]);
    answer.expect("all protections");
    let moved = changes(&before, &settings(&mut trial));
    assert!(!trial.is_harmed(), "{:?}", trial.record.passing_harms);
    trial.work();

    Move::back(&mut trial).finish(&mut trial);
    let returned = settings(&mut trial);
    assert_eq!(moved, [""; 0]);
    assert_eq!(returned, before);
    for id in BROKERS.into_iter().chain(CONTROLLERS) {
        let text = fs::read_to_string(trial.cluster.config_path(id)).expect("a file");
        assert!(text.contains(&trial.reference()), "{text}");
    }
    trial
}
