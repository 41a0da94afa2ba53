//! Sick brokers in `status` and `can-stop`, and the watch beside Java's controllers.

use kraftd_core::controller::protections::{ExternalBrokerMonitor, OffsetQueryResult};
use kraftd_core::keys::{AUDIT_RECORDS, SICK_ACTION, SICK_BROKERS};
use kraftd_core::types::SickReason::{self, Hung, Lagging, Outdated, Unknown, Unreachable};
use kraftd_core::types::log_end::{LogAnswer, LogEnd, QueriedPartition, QueryFailure, Wanted};
use kraftd_core::types::{Instant, SickBroker};

use super::stop::{cluster, question};
use super::*;
use crate::remedies::Action;

/// Brokers 1, 2 and 3 lead the topics a, b and c.
fn three() -> Cluster {
    let mut cluster = cluster("---");
    for (name, replicas) in [("a", [1, 2, 3]), ("b", [2, 3, 1]), ("c", [3, 1, 2])] {
        cluster.topic(name, &[&replicas]);
    }
    cluster
}

impl Cluster {
    fn with(mut self, id: i32, sick_reason: SickReason, peers: &[i32]) -> Self {
        let (broker, peers) = (NodeId(id), peers.iter().copied().map(NodeId).collect());
        let it = SickBroker {
            broker,
            sick_reason,
            peers,
        };
        self.facts.quorum.broker_notes.push(it.note());
        assert_eq!(self.facts.quorum.diagnoses()[&NodeId(id)], it);
        self
    }

    /// The partitions without writes, and the actions. No other problem may show.
    #[track_caller]
    fn cure(&self) -> String {
        let verdict = self.verdict(Scope::Cluster);
        assert!(
            verdict.problems().all(|it| it.check == Check::BrokerSick),
            "{:?}",
            self.checks()
        );
        let it = self.finding("broker-sick");
        let blocked = it
            .effects
            .iter()
            .filter(|it| it.condition == Condition::UnderMinIsr);
        let names = blocked
            .flat_map(|it| it.partitions.names())
            .map(|it| it.to_string());
        let actions = it.remedies.iter().map(|it| it.action.name().to_owned());
        Vec::from_iter(names.chain(actions)).join(" ")
    }
}

#[test]
fn each_verdict_has_its_partitions_and_its_cure() {
    for (sick_reason, cure) in [
        (Hung, "a-0 b-0 c-0 stop-broker"),
        (Unreachable, "a-0 stop-broker"),
        (Lagging, "b-0 inspect-broker"),
        (Outdated, "inspect-broker"),
        (Unknown, "b-0 inspect-broker inspect-broker"),
    ] {
        let cluster = three().with(1, sick_reason, &[2]);
        assert_eq!(cluster.cure(), cure);
        assert_eq!(cluster.brief(question(&[1])), "yes noReserve []");
        assert_eq!(cluster.brief(question(&[2])), "no stopsWrites [1]");
        assert!(cluster.brief(question(&[1, 2])).starts_with("no"));
        let severity = cluster.verdict(Scope::Topic("c")).severity;
        assert_eq!(severity == Severity::Healthy, sick_reason != Hung);
    }
}

/// Brokers 2 and 3 are unreachable, so the healthy broker 1 replicates nothing either.
#[test]
fn stall_on_every_broker_keeps_the_leaders_to_inspect() {
    let cluster = three()
        .with(1, Unknown, &[2, 3])
        .with(2, Unknown, &[3])
        .with(3, Unknown, &[2]);
    let verdict = cluster.verdict(Scope::Cluster);
    let mut problems = verdict.problems();
    let of_healthy_broker = problems.find(|it| it.brokers == [NodeId(1)]).unwrap();
    assert!(
        of_healthy_broker
            .advice
            .to_string()
            .contains("replication-broken")
    );
    let inspections = [1, 2, 3].map(|id| Action::Inspect(NodeId(id)).into());
    assert_eq!(of_healthy_broker.remedies, inspections);
}

#[test]
fn hung_broker_is_neither_awaited_nor_started() {
    let mut cluster = three().with(1, Hung, &[2, 3]);
    cluster.facts.quorum.fetch_ages_ms.insert(NodeId(1), 60_000);
    cluster.isr("b", &[2, 3]);
    cluster.isr("c", &[3, 2]);
    assert_eq!(cluster.cure(), "a-0 stop-broker");
    assert!(!cluster.explained("b").concat().contains("Wait"));
    let says = |it: &Cluster, words| it.finding("broker-sick").advice.to_string().contains(words);
    assert!(says(&cluster, "SIGKILL") && says(&cluster, "action=failover"));
    cluster.set(configs::BROKER, "", SICK_ACTION, "failover");
    assert!(says(&cluster, "has not acted"));
    cluster.set(configs::BROKER, "", SICK_BROKERS, "1");
    assert!(says(&cluster, "applies only"));
    cluster.change("a", |it| (it.leader, it.isr) = (2, Some(vec![2, 3])));
    cluster.change_broker(1, 1, 0);
    assert_eq!(cluster.cure(), "inspect-broker");
}

#[test]
fn lone_unreachable_leader_stops_only_without_writes() {
    let mut cluster = three().with(1, Unreachable, &[2, 3]);
    let both = |it: &Cluster| format!("{}; {}", it.cure(), it.brief(question(&[1])));
    cluster.isr("a", &[1]);
    assert_eq!(
        both(&cluster),
        "a-0 stop-broker compare-replicas; yes goesOffline noReserve []"
    );
    cluster.set(configs::TOPIC, "a", MIN_ISR, "1");
    assert_eq!(
        both(&cluster),
        "inspect-broker; no goesOffline noReserve [2,3]"
    );
    cluster.set(configs::TOPIC, "a", MIN_ISR, "2");
    cluster.set(configs::TOPIC, "a", UNCLEAN_ELECTION_CONFIG, "true");
    assert_eq!(
        both(&cluster),
        "a-0 inspect-broker; no losesData noReserve [2,3]"
    );
    cluster.change("a", |it| it.eligible_leader_replicas = Some(vec![2, 3]));
    assert_eq!(both(&cluster), "a-0 stop-broker; yes noReserve []");
    cluster.topic("single", &[&[1]]);
    assert!(both(&cluster).starts_with("a-0 inspect-broker; no final"));
}

#[test]
fn stop_is_no_cure_if_the_other_replicas_may_lack_messages() {
    for (sick_reason, isr, min_isr, is_third_down) in [
        (Unreachable, &[1, 2, 3][..], "1", false),
        (Unreachable, &[1], "2", true),
        (Hung, &[1], "1", false),
        (Hung, &[1], "2", true),
    ] {
        let mut cluster = three().with(1, sick_reason, &[2, 3]);
        cluster.isr("a", isr);
        cluster.set(configs::TOPIC, "a", MIN_ISR, min_isr);
        cluster.change_broker(3, is_third_down.into(), 0);
        let answer = cluster.brief(question(&[1]));
        assert!(
            answer.starts_with("no goesOffline"),
            "{sick_reason:?}: {answer}"
        );
        assert!(
            !cluster
                .finding("broker-sick")
                .advice
                .to_string()
                .contains("Stop broker")
        );
    }
}

#[test]
fn java_voter_is_reported_while_audit_records_are_on() {
    let mut cluster = three();
    cluster.facts.quorum.java_voters.push(NodeId(11));
    for is_on in [true, false] {
        cluster.set(configs::BROKER, "", AUDIT_RECORDS, &is_on.to_string());
        assert_eq!(cluster.checks().contains(&"ignored-by-java"), is_on);
    }
}

#[test]
fn listed_broker_counts_only_while_kraftd_leads() {
    let mut cluster = three();
    cluster.set(configs::BROKER, "", SICK_BROKERS, "1");
    cluster.change("a", |it| it.leader = 2);
    assert_eq!(cluster.cure(), "inspect-broker delete-configs");
    assert_eq!(cluster.checks(), ["broker-sick"]);
    assert_eq!(cluster.brief(question(&[2])), "no stopsWrites [1]");
    assert!(!cluster.facts.quorum.needs_local_sampling(&cluster.image));
    cluster.facts.quorum.java_voters.push(NodeId(11));
    for action in ["report", "failover", "off"] {
        cluster.set(configs::BROKER, "", SICK_ACTION, action);
        assert_eq!(cluster.checks()[0], "leaders-not-preferred");
        assert_eq!(
            cluster.checks().contains(&"ignored-by-java"),
            action == "failover"
        );
        assert_eq!(
            cluster.facts.quorum.needs_local_sampling(&cluster.image),
            action != "off"
        );
    }
}

#[test]
fn preferred_election_is_not_offered_if_a_sick_broker_would_lead() {
    let mut cluster = three();
    cluster.topic("x", &[&[3, 2, 1]]);
    cluster.change("x", |change| change.leader = 2);
    cluster.set(configs::BROKER, "", SICK_BROKERS, "1");
    assert_eq!(cluster.commands("leaders-not-preferred").len(), 1);
    cluster.change("a", |change| change.leader = 2);
    assert!(cluster.commands("leaders-not-preferred").is_empty());
}

/// Watches logs that stand still, as under blocked producers, while there is a suspicion. `behind`
/// names replicas such as `b1`. Each broker works (`w`), has outdated metadata (`o`), is silent
/// (`s`), or cannot be reached from here (`f`).
fn watch(cluster: &Cluster, behind: &str, brokers: &str) -> (u64, Vec<(i32, SickReason)>) {
    let (image, mut watch, mut found) =
        (&cluster.image, ExternalBrokerMonitor::new(100), Vec::new());
    let (state, mut rounds) = (|id: NodeId| brokers.as_bytes()[id.0 as usize - 1], 0);
    while rounds < 12 && watch.has_suspicion(image) {
        let now = Instant(rounds * 1_000);
        for query in watch.start_round(image, now, |it| it.endpoints.first()) {
            let log = |it: &QueriedPartition| {
                let lacks = match query.wanted {
                    Wanted::Watermarks(_) => behind.contains(&*it.topic),
                    _ => behind.contains(&format!("{}{}", it.topic, query.broker)),
                };
                Ok(LogEnd {
                    end: 27 - i64::from(lacks),
                    ..LogEnd::default()
                })
            };
            let ends = match state(query.broker) {
                b's' | b'f' => Err(QueryFailure::Failed(String::new())),
                _ => Ok(query.partitions.iter().map(log).collect()),
            };
            watch.on_answer(image, &LogAnswer { query, ends }, now);
        }
        for &id in image.brokers().keys() {
            let reaction = match state(id) {
                b'w' => OffsetQueryResult::Applied(5_000 + 2 * rounds as i64),
                b'o' => OffsetQueryResult::Applied(100),
                b's' => OffsetQueryResult::Silent,
                _ => OffsetQueryResult::Failed,
            };
            watch.on_offset_result(id, reaction);
        }
        (found, rounds) = (watch.finish_round(image, now), rounds + 1);
    }
    (
        rounds,
        found
            .iter()
            .map(|it| (it.broker.0, it.sick_reason))
            .collect(),
    )
}

#[test]
fn outside_watch_finds_the_cause_before_an_isr_shrinks() {
    let cluster = &three();
    assert_eq!(watch(cluster, "", "www"), (2, vec![]));
    assert_eq!(watch(cluster, "", "fww"), (2, vec![]));
    assert_eq!(watch(cluster, "", "oww").1, [(1, Outdated)]);
    assert_eq!(watch(cluster, "", "sww").1, [(1, Unknown)]);
    assert_eq!(watch(cluster, "b1", "oww").1, [(1, Hung)]);
    assert_eq!(watch(cluster, "b1", "sww").1, [(1, Hung)]);
    assert_eq!(watch(cluster, "b1", "www").1, [(1, Lagging)]);
    assert_eq!(
        watch(cluster, "a2 a3", "www").1,
        [(2, Unknown), (3, Unknown)]
    );
}

#[test]
fn outside_watch_finds_the_cause_long_after_the_fault() {
    let mut cluster = three();
    cluster.isr("b", &[2, 3]);
    assert_eq!(watch(&cluster, "b1", "oww").1, [(1, Hung)]);
    assert_eq!(watch(&cluster, "", "sww").1, [(1, Hung)]);
    assert_eq!(watch(&cluster, "", "fww").1, []);
    let mut cluster = three();
    cluster.isr("a", &[1]);
    assert_eq!(watch(&cluster, "a2 a3", "www").1, [(1, Unreachable)]);
    for hung in ["woo", "wss", "wos"] {
        assert_eq!(
            watch(&cluster, "a2 a3", hung).1,
            [(2, Unknown), (3, Unknown)]
        );
    }
    let cluster = cluster.with(2, Unknown, &[1]).with(3, Unknown, &[1]);
    assert_eq!(cluster.cure(), "a-0 inspect-broker inspect-broker");
    assert!(cluster.brief(question(&[1])).starts_with("no"));
}
