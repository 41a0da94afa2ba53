//! The most that the frequent events may allocate and write. `growth/` judges how their costs
//! grow with the cluster.

use allocation_counter::measure;
use kraftd_core::controller::Request;
use kraftd_core::records::VersionedRecord;
use kraftd_harness::growth::cluster::{self, FIRST_BROKER, Sizes};
use kraftd_harness::growth::quorum::{Quorum, WITH_THE_WAIT};

const SIZES: Sizes = Sizes {
    topics: 200,
    acls: 200,
    users: 20,
    quotas: 20,
    brokers: 30,
    partitions: 3,
    configs: 0,
    reassignments: 1,
};

fn quorum() -> Quorum {
    quorum_with(&[])
}

fn quorum_with(keys: &[(&str, &str)]) -> Quorum {
    Quorum::start(&cluster::image(SIZES), keys)
}

/// The counts include the few of the test, and for a topic those of all three voters.
#[test]
fn frequent_events_keep_their_budgets_of_allocations() {
    type Event = fn(&mut Quorum, &str);
    let heartbeat: Event = |quorum, _| {
        let request = quorum.heartbeat(FIRST_BROKER);
        quorum.request(1, Request::BrokerHeartbeat(request));
    };
    let budgets = [
        ("a heartbeat", heartbeat, 12),
        ("a fetch", |quorum, _| quorum.fetch(FIRST_BROKER), 10),
        ("a new topic", Quorum::create, 425),
    ];
    let exceeded = Vec::from_iter(budgets.into_iter().filter_map(|(name, event, budget)| {
        let mut quorum = quorum();
        event(&mut quorum, "first");
        let count = measure(|| event(&mut quorum, "second")).count_total;
        (count > budget).then(|| format!("{name} allocates {count} times, not {budget}"))
    }));
    assert!(exceeded.is_empty(), "{exceeded:?}");
}

/// The count includes the voters' timers and messages during that wait.
#[test]
fn new_topic_keeps_its_budget_while_it_waits_for_the_brokers() {
    let mut quorum = quorum_with(&[WITH_THE_WAIT]);
    quorum.create("first");
    let count = measure(|| quorum.create("second")).count_total;
    assert!(count <= 450, "a new topic allocates {count} times");
}

/// `power/scripts.rs` shows that an append needs one sync, and a commit mark none.
#[test]
fn commit_needs_one_append_on_each_voter_and_no_other_sync() {
    let mut quorum = quorum();
    (quorum.appends, quorum.other_syncs) = Default::default();
    quorum.create("orders");
    assert_eq!(quorum.appends.each_ref().map(Vec::len), [1, 1, 1]);
    assert_eq!(quorum.other_syncs, 0);
}

/// Each voter saves the new epoch with its vote, and then the leader.
#[test]
fn failover_saves_few_states() {
    let mut quorum = quorum();
    quorum.other_syncs = 0;
    quorum.fail_over();
    assert_eq!(quorum.other_syncs, 6);
}

#[test]
fn snapshot_allocates_nothing_for_a_partition() {
    let allocations_with = |partitions| {
        let image = cluster::image(Sizes {
            partitions,
            ..SIZES
        });
        let mut bytes = Vec::with_capacity(1 << 16);
        let mut encode = |record: &VersionedRecord| {
            bytes.clear();
            record.encode_into(&mut bytes).unwrap();
        };
        measure(|| drop(image.emit_borrowed(&mut encode))).count_total
    };
    assert_eq!(allocations_with(30), allocations_with(3));
}
