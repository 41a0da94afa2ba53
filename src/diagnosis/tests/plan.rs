//! Plans for random clusters. `compat/advice/maintenance.rs` executes one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use kraftd_common::directory::Directory;
use kraftd_core::image::FoundPartition;
use kraftd_core::types::SplitMix;

use super::*;
use crate::facts::layout::Weakness;
use crate::plan::{DiskSpace, Goal, Plan, Reassignment, Request};

static NO_QUORUM: LazyLock<QuorumView> = LazyLock::new(QuorumView::default);

pub(super) fn plan<'a>(image: &'a Image, goal: Goal<'_>) -> Plan<'a> {
    Plan::new(image, request(goal)).unwrap()
}

fn request(goal: Goal<'_>) -> Request<'_> {
    Request {
        goal,
        includes_topic: &|_| true,
        ignores_racks: false,
        min_isr: Some(1),
        silent_brokers: &[],
        quorum: &NO_QUORUM,
    }
}

/// Topics of 100 partitions on the first `used` brokers, in different racks if `spreads`.
fn random(racks: &str, used: usize, topics: usize, spreads: bool, seed: u64) -> Image {
    let (mut image, mut rng) = (Cluster::new(racks).image, SplitMix::new(seed));
    let mut ids = Vec::from_iter((1..).take(used));
    for topic_id in (1_000..).take(topics).map(Uuid::from_u128) {
        let topic = TopicRecord {
            name: topic_id.to_string(),
            topic_id,
            ..Default::default()
        };
        image.replay(&topic.into(), Offset::ZERO).unwrap();
        for partition_id in 0..100 {
            rng.shuffle(&mut ids);
            let mut seen = BTreeSet::new();
            let fits = |id: &i32| !spreads || seen.insert(racks.as_bytes()[*id as usize - 1]);
            let replicas = Vec::from_iter(ids.iter().copied().filter(fits).take(3));
            let partition = PartitionRecord {
                topic_id,
                partition_id,
                leader: replicas[0],
                isr: replicas.clone(),
                replicas,
                ..Default::default()
            };
            image.replay(&partition.into(), Offset::ZERO).unwrap();
        }
    }
    image
}

/// The image after the plan, which must keep the size and the spread of each list.
fn executed(image: &Image, plan: &Plan<'_>) -> Image {
    let mut after = image.clone();
    let racks = |ids: &[i32]| {
        let racks = ids
            .iter()
            .map(|id| &image.broker(NodeId(*id)).unwrap().rack);
        BTreeSet::from_iter(racks).len()
    };
    for it in &plan.reassignments {
        let FoundPartition {
            topic,
            index,
            state: old,
        } = it.partition;
        assert_eq!(
            BTreeSet::from_iter(&it.replicas).len(),
            old.replicas().len()
        );
        assert!(racks(&it.replicas) >= racks(old.replicas()));
        let change = PartitionChangeRecord {
            topic_id: topic.id(),
            partition_id: index.0,
            leader: it.replicas[0],
            isr: Some(it.replicas.to_vec()),
            replicas: Some(it.replicas.to_vec()),
            ..Default::default()
        };
        after.replay(&change.into(), Offset::ZERO).unwrap();
    }
    after
}

/// How often each broker is among the first `slots` replicas.
fn loads(image: &Image, slots: usize) -> BTreeMap<i32, usize> {
    let mut loads = BTreeMap::from_iter(image.brokers().keys().map(|id| (id.0, 0)));
    for id in image
        .partitions()
        .flat_map(|it| it.state.replicas().iter().take(slots))
    {
        *loads.entry(*id).or_default() += 1;
    }
    loads
}

fn range(loads: &BTreeMap<i32, usize>) -> usize {
    loads.values().max().unwrap() - loads.values().min().unwrap()
}

fn copies(plan: &Plan<'_>) -> usize {
    plan.reassignments
        .iter()
        .map(Reassignment::new_replica_count)
        .sum()
}

#[test]
fn drain_of_one_of_thirty_moves_exactly_its_replicas() {
    let image = random(&"abc".repeat(10), 30, 30, true, 1);
    let drain = plan(&image, Goal::Drain(&[7]));
    assert_eq!(
        [copies(&drain), drain.reassignments.len()],
        [loads(&image, 3)[&7]; 2]
    );
    assert_eq!(drain.failure_messages, [""; 0]);
    let after = executed(&image, &drain);
    assert_eq!(loads(&after, 3)[&7], 0);
    assert!(plan(&after, Goal::Drain(&[7])).reassignments.is_empty());
}

#[test]
fn balance_after_adding_three_to_thirty_reaches_the_lower_bound() {
    for (racks, spreads) in [("abc".repeat(11), true), ("-".repeat(33), false)] {
        let image = random(&racks, 30, 11, spreads, 2);
        // Each broker ends with 100 replicas.
        let excess = loads(&image, 3)
            .into_values()
            .map(|it| it.saturating_sub(100));
        let (bound, balance) = (excess.sum::<usize>(), plan(&image, Goal::Balance));
        assert_eq!([copies(&balance), balance.min_new_replicas()], [bound; 2]);
        let after = executed(&image, &balance);
        assert_eq!(range(&loads(&after, 3)), 0);
        assert!(range(&loads(&after, 1)) <= 2, "{:?}", loads(&after, 1));
        // A new broker gets about 9 of each topic's 300 replicas.
        for topic in after.topics() {
            let own = topic
                .partitions()
                .filter(|it| it.1.replicas().contains(&33));
            assert!(own.count() < 25);
        }
    }
}

#[test]
fn second_plan_is_empty_for_any_layout() {
    for seed in 0..60 {
        let mut rng = SplitMix::new(seed);
        let (size, kinds) = (4 + rng.below(9), 1 + rng.below(6));
        let racks = (0..size).map(|_| {
            char::from([b"abcdef"[rng.below(kinds) as usize], b'-'][usize::from(kinds == 1)])
        });
        let racks = String::from_iter(racks);
        let used = 3 + rng.below(size - 2) as usize;
        let image = random(&racks, used, 2, false, seed);
        for goal in [Goal::Balance, Goal::Drain(&[1, 2])] {
            let first = plan(&image, goal);
            let after = executed(&image, &first);
            assert!(
                plan(&after, goal).reassignments.is_empty(),
                "{seed} {goal:?}"
            );
            let counted = first
                .load_changes
                .iter()
                .map(|it| (it.broker, it.replica_counts[1]));
            assert_eq!(loads(&after, 3), counted.collect(), "{seed} {goal:?}");
            let is_left = loads(&after, 3)[&1] + loads(&after, 3)[&2] > 0;
            let is_drain = matches!(goal, Goal::Drain(_));
            let mut counts = Counts::default();
            counts.update(&after, MinIsrDefaults::new(&after, None));
            let shares_racks = counts.topics_by_weakness.get(&Weakness::TooFewRacks);
            assert!(
                is_drain || shares_racks.is_none_or(BTreeSet::is_empty),
                "{seed}"
            );
            assert_eq!(first.failure_messages.is_empty(), !(is_drain && is_left));
        }
    }
}

#[test]
fn each_obstacle_has_its_sentence() {
    let mut cluster = Cluster::new("aabcc");
    cluster.change_broker(5, 1, 0);
    for name in ["offline", "moving", "single"] {
        cluster.topic(name, &[&[3]]);
    }
    cluster.topic("beside", &[&[3, 5]]);
    cluster.topic("full", &[&[1, 2, 3, 4]]);
    cluster.topic("spread", &[&[1, 3, 4]]);
    cluster.take_offline("offline", &[3], 3);
    cluster.reassign("moving", &[3, 1], 1);
    cluster.set(configs::TOPIC, "single", MIN_ISR, "2");
    let drain = plan(&cluster.image, Goal::Drain(&[3]));
    assert_eq!(
        [drain.failure_messages, drain.warnings].concat(),
        [
            "1 partition (offline-0) cannot be reassigned without a leader.",
            "1 partition (moving-0) cannot be changed until the current reassignment ends.",
            "1 partition (beside-0) cannot be reassigned while another broker with a replica is \
             down or cordoned; start or uncordon that broker, or drain it too.",
            "1 partition (full-0) cannot move all replicas: too few other brokers are usable; add \
             a broker, or first plan fewer replicas with --replication-factor.",
            "1 partition (spread-0) cannot move all replicas without using fewer racks; \
             --disable-rack-aware allows that for all partitions, so the failure of one rack can \
             take more replicas offline.",
            "1 partition (single-0) will reject acks=all until a new replica is in sync.",
            "Broker 5 has no part in the plan: down, cordoned or not registered.",
            "3 partitions cannot change: offline, being reassigned, or with a broker that is down \
             or cordoned. Only --drain moves replicas off such a broker.",
        ]
    );
    let request = |goal| Request {
        goal,
        includes_topic: &|name| name == "spread",
        ignores_racks: true,
        min_isr: Some(1),
        silent_brokers: &[],
        quorum: &NO_QUORUM,
    };
    let drain = Plan::new(&cluster.image, request(Goal::Drain(&[3]))).unwrap();
    assert_eq!(
        Vec::from_iter(drain.reassignments.iter().map(|it| &it.replicas[..])),
        [[1, 2, 4]]
    );
    let narrower = "1 partition (spread-0) will use fewer racks with --disable-rack-aware";
    let mut warnings = drain.warnings.iter();
    assert!(warnings.any(|warning| warning.starts_with(narrower)));
    let error = Plan::new(&cluster.image, request(Goal::Drain(&[9]))).err();
    assert_eq!(
        error.unwrap().text,
        "Broker 9 is not registered and has no replicas."
    );
}

#[test]
fn plan_counts_running_moves_as_done_and_names_no_fenced_broker() {
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[1], &[1], &[3]]);
    cluster.reassign("t", &[2, 1], 2);
    cluster.change("t", |it| it.removing_replicas = Some(vec![1]));
    let balance = plan(&cluster.image, Goal::Balance);
    assert!(
        balance
            .load_changes
            .iter()
            .all(|it| it.replica_counts == [1, 1])
    );

    // Only one of the two replicas could move, and the list would keep broker 2.
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[1, 2]]);
    cluster.change_broker(2, 1, 0);
    let drain = plan(&cluster.image, Goal::Drain(&[1, 2]));
    assert!(drain.reassignments.is_empty() && drain.failure_messages[0].contains("too few"));
    assert!(drain.warnings[0].ends_with("before you can roll the plan back."));
}

#[test]
fn silent_broker_gets_no_replica() {
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[1], &[1]]);
    let request = Request {
        goal: Goal::Drain(&[1]),
        includes_topic: &|_| true,
        ignores_racks: false,
        min_isr: Some(1),
        silent_brokers: &[2],
        quorum: &NO_QUORUM,
    };
    let moves = Plan::new(&cluster.image, request).unwrap().reassignments;
    assert_eq!(
        Vec::from_iter(moves.iter().map(|it| it.replicas[0])),
        [3, 3]
    );
}

#[test]
fn first_topic_does_not_pay_for_the_others() {
    let most = |plan: &Plan<'_>, image: &Image, slots| {
        let after = executed(image, plan);
        let topic = after.topic_by_name("a").unwrap().partitions();
        topic
            .filter(|it| it.1.replicas()[..slots].contains(&4))
            .count()
    };
    // Broker 4 is new, and gets 50 of the 90 replicas of broker 1.
    let mut cluster = Cluster::new("----");
    for name in ["a", "b", "c"] {
        cluster.topic(name, &[&[1][..], &[1], &[1], &[2], &[3]].repeat(10));
    }
    let drain = plan(&cluster.image, Goal::Drain(&[1]));
    assert!((12..=22).contains(&most(&drain, &cluster.image, 1)));
    // Only the other topic lacks leaders on broker 4.
    let mut cluster = Cluster::new("----");
    cluster.topic("a", &[&[1, 4][..], &[4, 1], &[2, 3], &[3, 2]].repeat(5));
    cluster.topic("b", &[&[1, 4][..], &[1, 4], &[2, 3], &[3, 2]].repeat(5));
    let balance = plan(&cluster.image, Goal::Balance);
    assert_eq!(
        (
            balance.reassignments.len(),
            most(&balance, &cluster.image, 1)
        ),
        (5, 5)
    );
}

#[test]
fn missing_rack_is_refused_and_an_unknown_minimum_is_named() {
    let mut cluster = Cluster::new("ab-");
    cluster.topic("t", &[&[1], &[1], &[1]]);
    let request = |goal, ignores_racks| Request {
        goal,
        includes_topic: &|_| true,
        ignores_racks,
        min_isr: None,
        silent_brokers: &[],
        quorum: &NO_QUORUM,
    };
    let error = Plan::new(&cluster.image, request(Goal::Balance, false)).err();
    let refusal = error.unwrap().text;
    assert!(refusal.starts_with("Broker 3 has no rack") && refusal.contains("fewer racks"));
    assert!(Plan::new(&cluster.image, request(Goal::Drain(&[3]), false)).is_ok());
    let balance = Plan::new(&cluster.image, request(Goal::Balance, true)).unwrap();
    assert!(balance.warnings[0].ends_with("--min-isr."));
    assert!(balance.warnings[1].starts_with("Broker 3 has no rack"));
}

/// The sum of the squares of each topic's replicas on each broker.
fn unevenness(lists: &[(usize, Vec<i32>)]) -> usize {
    let mut counts = BTreeMap::<_, usize>::new();
    for (topic, list) in lists {
        list.iter()
            .for_each(|id| *counts.entry((topic, id)).or_default() += 1);
    }
    counts.values().map(|it| it * it).sum()
}

/// The best of all plans with so many copies whose totals are `totals`, in any order.
fn best(
    old: &[(usize, Vec<i32>)],
    new: &mut Vec<(usize, Vec<i32>)>,
    usable: &[i32],
    (copies, totals): (usize, &[usize]),
) -> usize {
    let lists = new.iter().chain(&old[new.len()..]);
    let count = |id: &i32| lists.clone().filter(|it| it.1.contains(id)).count();
    let mut own = Vec::from_iter(usable.iter().map(count));
    own.sort_unstable();
    // Each replica that a broker still lacks costs a copy.
    let lacking = totals.iter().zip(own).map(|(a, b)| a.saturating_sub(b));
    let lacking = lacking.sum::<usize>();
    let (topic, list) = match old.get(new.len()) {
        None if lacking == 0 => return unevenness(new),
        Some(next) if lacking <= copies => next,
        _ => return usize::MAX,
    };
    let pairs = usable.iter().flat_map(|a| {
        usable
            .iter()
            .filter(move |b| a < b)
            .map(move |b| vec![*a, *b])
    });
    let results = pairs.filter_map(|pair| {
        let left = copies.checked_sub(pair.iter().filter(|id| !list.contains(id)).count())?;
        new.push((*topic, pair));
        let result = best(old, new, usable, (left, totals));
        new.pop();
        Some(result)
    });
    results.min().unwrap_or(usize::MAX)
}

#[test]
fn topics_end_as_even_as_the_fewest_copies_allow() {
    let lists = |image: &Image| {
        let topics = image.topics().enumerate();
        Vec::from_iter(topics.flat_map(|(at, it)| {
            it.partitions()
                .map(move |it| (at, it.1.replicas().to_vec()))
        }))
    };
    let mut misses = [0, 0];
    for (seed, is_drain) in (0..100).flat_map(|it| [(it, false), (it, true)]) {
        let (mut cluster, mut rng) = (Cluster::new("----"), SplitMix::new(seed));
        let mut ids = Vec::from_iter(1..=3 + i32::from(is_drain));
        for (name, size) in [("a", 2), ("b", 2), ("c", 4)] {
            let mut draw = |_| {
                rng.shuffle(&mut ids);
                [ids[0], ids[1]]
            };
            let pairs = Vec::from_iter((0..size).map(&mut draw));
            cluster.topic(name, &Vec::from_iter(pairs.iter().map(|it| &it[..])));
        }
        let usable = &[1, 2, 3, 4][..4 - usize::from(is_drain)];
        let plan = plan(
            &cluster.image,
            if is_drain {
                Goal::Drain(&[4])
            } else {
                Goal::Balance
            },
        );
        let mut totals = Vec::from_iter(
            plan.load_changes[..usable.len()]
                .iter()
                .map(|it| it.replica_counts[1]),
        );
        totals.sort_unstable();
        let copies = plan
            .reassignments
            .iter()
            .map(|it| it.new_replica_count())
            .sum();
        let least = best(
            &lists(&cluster.image),
            &mut Vec::new(),
            usable,
            (copies, &totals),
        );
        misses[usize::from(is_drain)] +=
            usize::from(unevenness(&lists(&executed(&cluster.image, &plan))) != least);
    }
    assert_eq!(misses, [0, 0]);
}

#[test]
fn new_factor_copies_least_and_keeps_replicas_in_sync() {
    let mut cluster = Cluster::new("aabb");
    cluster.topic("t", &[&[1, 2, 3], &[4]]);
    cluster.change("t", |it| (it.isr, it.leader) = (Some(vec![2, 1]), 2));
    let lists = |image: &Image, factor| {
        let plan = plan(image, Goal::ReplicationFactor(factor));
        (
            Vec::from_iter(plan.reassignments.iter().map(|it| it.replicas.to_vec())),
            plan.failure_messages.len(),
        )
    };
    assert_eq!(lists(&cluster.image, 1), (vec![vec![2]], 0));
    assert_eq!(lists(&cluster.image, 2), (vec![vec![1, 2], vec![4, 1]], 0));
    assert_eq!(lists(&cluster.image, 5), (vec![], 1));
    // Only a list without the fenced broker is valid.
    cluster.change_broker(3, 1, 0);
    assert_eq!(lists(&cluster.image, 2).1, 0);
    assert_eq!(lists(&cluster.image, 3).0.len(), 1);
}

#[test]
fn only_a_lower_factor_has_the_cost_of_fewer_replicas() {
    let mut cluster = Cluster::new("----");
    cluster.topic("t", &[&[1, 2, 3]]);

    for (factor, is_lower) in [(2, true), (4, false)] {
        let warnings = plan(&cluster.image, Goal::ReplicationFactor(factor))
            .warnings
            .concat();
        let has_cost = warnings.contains(remedies::FEWER_REPLICAS_WARNING);
        assert_eq!(has_cost, is_lower, "{warnings}");
    }
}

#[test]
fn plan_warns_of_racks_demotions_and_the_limit() {
    use kraftd_core::keys::{BROKER_PARTITIONS_MAX, DEMOTED, PROTECTED_TOPICS};
    let mut cluster = Cluster::new("aabc");
    cluster.topic("t", &[&[1, 2, 3], &[1, 2, 4]]);
    cluster.isr("t", &[1, 2]);
    for (name, value) in [
        (DEMOTED, "4"),
        (BROKER_PARTITIONS_MAX, "1"),
        (PROTECTED_TOPICS, "t,u-*"),
    ] {
        cluster.add(ConfigRecord {
            resource_type: configs::BROKER,
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        });
    }
    let warnings = |factor| {
        plan(&cluster.image, Goal::ReplicationFactor(factor))
            .warnings
            .join(" ")
    };
    assert!(warnings(2).contains("fewer racks"), "{}", warnings(2));
    assert!(
        warnings(4).contains("Broker 4 has been demoted"),
        "{}",
        warnings(4)
    );
    let failures = plan(&cluster.image, Goal::ReplicationFactor(4)).failure_messages;
    assert!(
        failures[0].contains("Brokers 3, 4 have too many replicas"),
        "{failures:?}"
    );
    assert!(cluster.checks().contains(&"protection-unused"));
}

#[test]
fn drain_of_two_replicas_compares_racks_with_the_original_list() {
    let mut cluster = Cluster::new("aaabc");
    cluster.topic("t", &[&[1, 2, 4]]);
    cluster.topic("other", &[&[3]]);
    let drain = plan(&cluster.image, Goal::Drain(&[1, 4]));
    assert_eq!(drain.failure_messages, [""; 0]);
    let after = loads(&executed(&cluster.image, &drain), 3);
    assert_eq!(Vec::from_iter(after.into_values()), [0, 1, 2, 0, 1]);
}

#[test]
fn running_replica_out_of_sync_may_be_a_hidden_reassignment() {
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[1, 2, 3]]);
    let is_at_rest = |it: &Cluster| {
        let (partition, replicas) = (it.image.partitions().next().unwrap(), Default::default());
        Reassignment {
            partition,
            replicas,
        }
        .check_not_reassigning(&it.image)
        .is_ok()
    };
    assert!(is_at_rest(&cluster));
    cluster.isr("t", &[1, 2]);
    assert!(!is_at_rest(&cluster));
    cluster.change_broker(3, 1, 0);
    assert!(is_at_rest(&cluster));
}

#[test]
fn demotion_in_the_leaders_file_gives_a_warning() {
    let mut cluster = Cluster::new("--");
    cluster.topic("t", &[&[1]]);
    cluster.demote_in_file(2);
    let request = Request {
        goal: Goal::Drain(&[1]),
        includes_topic: &|_| true,
        ignores_racks: false,
        min_isr: Some(1),
        silent_brokers: &[],
        quorum: &cluster.facts.quorum,
    };
    let warnings = Plan::new(&cluster.image, request).unwrap().warnings;
    assert_eq!(
        warnings,
        ["Broker 2 has been demoted, but the plan adds replicas there."]
    );
}

#[test]
fn plan_avoids_a_full_broker_or_says_that_it_must_fill_it() {
    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[1], &[1], &[1], &[1]]);
    let outcome = |free: [i64; 3]| {
        let mut space = DiskSpace::default();
        for (id, free) in (1..).zip(free) {
            let sizes =
                (id == 1).then(|| ("t".to_owned(), vec![(0, 50), (1, 50), (2, 50), (3, 50)]));
            let directory = Directory {
                total: 1_000,
                free,
                topics: Vec::from_iter(sizes),
                ..Directory::default()
            };
            space.add_broker(&cluster.image, id, &[directory], 90);
        }
        let plan =
            Plan::with_disk_space(&cluster.image, request(Goal::Drain(&[1])), &space).unwrap();
        let must_fill = plan
            .failure_messages
            .iter()
            .any(|text| text.contains("must fill"));
        (
            Vec::from_iter(plan.load_changes.iter().map(|load| load.received_bytes)),
            must_fill,
        )
    };
    assert_eq!(outcome([800, 900, 900]), (vec![0, 100, 100], false));
    assert_eq!(outcome([800, 160, 900]), (vec![0, 50, 150], false));
    assert_eq!(outcome([800, 160, 160]), (vec![0, 100, 100], true));
}

#[test]
fn unregistered_broker_is_drained_within_a_single_rack() {
    let mut cluster = Cluster::new("xxx");
    cluster.topic("t", &[&[1, 2]]);
    cluster.unregister(2);
    assert_eq!(
        plan(&cluster.image, Goal::Drain(&[2])).reassignments[0].replicas[..],
        [1, 3]
    );
}
