//! `can-stop` computes the effect of a stop once for all partitions with the same inputs. A cache
//! that ignored one input would give a partition the answer of another.

use std::collections::BTreeSet;

use super::*;
use crate::stop::Question;

/// Gives the topic with this name its state.
type Setup = fn(&mut Cluster, &str);

const UNCLEAN: &str = "unclean.leader.election.enable";

fn in_sync(cluster: &mut Cluster, name: &str) {
    cluster.topic(name, &[&[1, 2, 3]]);
}

fn without_three(cluster: &mut Cluster, name: &str) {
    in_sync(cluster, name);
    cluster.isr(name, &[1, 2]);
}

fn only_leader(cluster: &mut Cluster, name: &str) {
    in_sync(cluster, name);
    cluster.isr(name, &[1]);
}

/// Each input of the cache, with two topics that differ only in it.
const INPUTS: [(&str, Setup, Setup); 6] = [
    ("replicas", without_three, |cluster, name| {
        cluster.topic(name, &[&[1, 2, 4]]);
        cluster.isr(name, &[1, 2]);
    }),
    ("ISR", without_three, |cluster, name| {
        in_sync(cluster, name);
        cluster.isr(name, &[1, 3]);
    }),
    ("leader", in_sync, |cluster, name| {
        in_sync(cluster, name);
        cluster.change(name, |change| change.leader = 3);
    }),
    ("ELR", only_leader, |cluster, name| {
        only_leader(cluster, name);
        cluster.change(name, |change| {
            change.eligible_leader_replicas = Some(vec![2])
        });
    }),
    (MIN_ISR, without_three, |cluster, name| {
        without_three(cluster, name);
        cluster.set(configs::TOPIC, name, MIN_ISR, "1");
    }),
    (UNCLEAN, only_leader, |cluster, name| {
        only_leader(cluster, name);
        cluster.set(configs::TOPIC, name, UNCLEAN, "true");
    }),
];

/// All that `can-stop --node 1` says about these topics, one statement in each line.
fn statements(topics: &[(&str, Setup)]) -> BTreeSet<String> {
    let mut cluster = stop::cluster("----");
    cluster.feature("eligible.leader.replicas.version", 1);
    for (name, setup) in topics {
        setup(&mut cluster, name);
    }

    let answer = cluster.json(Question {
        lists_all: true,
        ..stop::question(&[1])
    });
    let outcomes = answer["outcomes"].as_object().unwrap().iter();
    let others = ["changes", "waitFor"].map(|key| (key, &answer[key]));
    let lists = outcomes
        .map(|(key, list)| (key.as_str(), list))
        .chain(others);
    let lines = lists.flat_map(|(key, list)| {
        let entries = list.as_array().unwrap().iter();
        entries.map(move |entry| format!("{key} {entry}"))
    });
    lines.collect()
}

#[test]
fn partitions_that_differ_in_one_input_get_their_own_forecast() {
    for (input, first, second) in INPUTS {
        let first_alone = statements(&[("a", first)]);
        assert_ne!(
            first_alone,
            statements(&[("a", second)]),
            "{input} has no effect"
        );

        let expected = &first_alone | &statements(&[("b", second)]);
        assert_eq!(
            statements(&[("a", first), ("b", second)]),
            expected,
            "{input}"
        );
    }
}
