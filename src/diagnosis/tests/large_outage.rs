//! An outage with more partitions, topics or brokers than a sentence can name.

use super::*;
use crate::facts::listed::{PartitionName, topic_lines};

impl Cluster {
    /// The finding as `status --all` has it.
    fn whole_finding(&self, check: &str) -> Finding {
        let subject = Subject {
            lists_all: true,
            ..self.subject(Scope::Cluster)
        };
        let mut findings = diagnose(&subject, &Default::default()).findings.into_iter();
        findings.find(|found| found.check.name() == check).unwrap()
    }

    /// The number of partitions in each command that writes a file.
    fn partitions_in_commands(&self, finding: &Finding) -> Vec<usize> {
        let commands = finding.commands(remedies::Bootstrap::from_metadata(&self.image));
        let files = commands.filter(|command| command.contains("> kraftd-cancel"));
        files
            .map(|file| file.matches("\"partition\"").count())
            .collect()
    }
}

/// So many partitions are moving to broker 3, which is down.
fn with_stuck_reassignments(count: usize) -> Cluster {
    let mut cluster = Cluster::new("---");
    for number in 0..count {
        let name = format!("t{number}");
        cluster.topic(&name, &[&[1, 2]]);
        cluster.reassign(&name, &[1, 2, 3], 3);
    }
    cluster.change_broker(3, 1, 0);
    cluster
}

#[test]
fn totals_stand_only_where_several_problems_share_the_partitions() {
    let mut cluster = Cluster::new("---");
    cluster.topic("a", &[&[1]]);
    cluster.topic("b", &[&[2]]);
    cluster.topic("both", &[&[3, 1, 2]]);

    cluster.take_offline("a", &[1], 1);
    cluster.isr("both", &[3, 2]);
    cluster.change_broker(1, 1, 0);
    assert_eq!(cluster.verdict(Scope::Cluster).totals(), None);

    // Both brokers report the third partition, which counts once.
    cluster.take_offline("b", &[2], 2);
    cluster.isr("both", &[3]);
    cluster.change_broker(2, 1, 0);
    assert_eq!(
        cluster.verdict(Scope::Cluster).totals().unwrap(),
        "2 partitions offline, 1 under-replicated"
    );
}

#[test]
fn cancellation_covers_all_stuck_reassignments_or_says_how_many() {
    let few = with_stuck_reassignments(5);
    let finding = few.finding("reassignment-stuck");
    assert_eq!(few.partitions_in_commands(&finding), [5]);
    assert!(
        finding
            .advice
            .to_string()
            .ends_with("or cancel the reassignment:")
    );

    let many = with_stuck_reassignments(1_001);
    let finding = many.finding("reassignment-stuck");
    assert_eq!(many.partitions_in_commands(&finding), [5]);
    assert!(finding.advice.to_string().ends_with(
        "or cancel the reassignment. These commands cover only 5 of the 1,001 partitions; `kraftd \
         status --all` prints the others too."
    ));

    let whole = many.whole_finding("reassignment-stuck");
    assert_eq!(many.partitions_in_commands(&whole), [1_000, 1]);
    let commands = whole.commands(remedies::Bootstrap::from_metadata(&many.image));
    let of_second_file = commands.filter(|command| command.contains("kraftd-cancel-2.json"));
    assert_eq!((of_second_file.count(), whole.partitions.len()), (2, 1_001));
    assert!(
        whole
            .advice
            .to_string()
            .ends_with("or cancel the reassignment:")
    );
}

#[test]
fn cancellation_names_the_reassignments_that_it_must_leave_out() {
    let mut cluster = with_stuck_reassignments(2);
    cluster.take_offline("t0", &[1], 1);

    let finding = cluster.finding("reassignment-stuck");
    assert_eq!(cluster.partitions_in_commands(&finding), [1]);
    let start = "The commands leave out 1 partition without an original replica in sync";
    assert!(
        finding.advice.to_string().starts_with(start),
        "{}",
        finding.advice
    );
}

#[test]
fn commands_for_some_topics_or_brokers_say_so() {
    let mut cluster = Cluster::new("------");
    for number in 1..=6 {
        let name = number.to_string();
        cluster.topic(&name, &[&[1, 2, 3]]);
        cluster.set(configs::TOPIC, &name, UNCLEAN_ELECTION_CONFIG, "true");
        cluster.set(configs::BROKER, &name, THROTTLE_RATE_KEYS[0], "1000");
    }

    for (check, things) in [
        ("unclean-election", "5 of the 6 topics"),
        ("broker-throttle", "5 of the 6 running brokers"),
    ] {
        assert!(
            cluster.finding(check).advice.to_string().contains(things),
            "{check}"
        );
        let whole = cluster.whole_finding(check);
        assert_eq!(whole.remedies.len(), 6);
        assert!(!whole.advice.to_string().contains("cover only"));
    }
}

#[test]
fn whole_list_has_short_lines_with_ranges() {
    let named = |topic: &str, index| PartitionName {
        topic: topic.into(),
        index,
    };
    let dense = [0, 1, 2, 5, 7, 8].map(|index| named("a", index));
    let sparse = (0..11).map(|number| named("b", 2 * number));

    assert_eq!(
        topic_lines(dense.into_iter().chain(sparse)),
        [
            "a: 0-2, 5, 7-8",
            "b: 0, 2, 4, 6, 8, 10, 12, 14, 16, 18",
            "b: 20"
        ]
    );
}
