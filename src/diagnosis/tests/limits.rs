//! Settings with which clients cannot work, now or after an upgrade, and stalls without a cause.

use kraftd_common::layers::{Layer, Place};

use super::stop::{cluster, question};
use super::*;
use crate::facts::broker::BrokerFacts;
use crate::facts::broker_view::BrokerView;
use crate::facts::settings;
use crate::facts::source::SourceKind;

impl Cluster {
    /// Each broker has these lines in its file.
    fn with_files(mut self, lines: &[(&str, &str)]) -> Self {
        let layers = lines.iter().map(|&(key, value)| {
            let (key, value, place) = (key.to_owned(), value.to_owned(), Place::File);
            (key.clone(), vec![Layer { key, value, place }])
        });
        let known = Fact::Known(settings::broker_settings_from(&layers.collect()));
        let ids = self.image.brokers().keys();
        let all = ids.map(|id| (*id, BrokerFacts::with_settings(known.clone())));
        self.facts.brokers = all.collect();
        self
    }

    /// The brokers have told everything.
    fn seen_by_a_client(&mut self) -> &mut BrokerView {
        let ids = self.image.brokers().keys();
        self.facts.source.kind = SourceKind::Brokers(BrokerView {
            is_current: true,
            hidden_topic_counts: ids.map(|id| (*id, Fact::Known(0))).collect(),
            ..BrokerView::default()
        });
        match &mut self.facts.source.kind {
            SourceKind::Brokers(view) => view,
            _ => unreachable!(),
        }
    }
}

#[test]
fn internal_topic_that_cannot_be_created_is_judged_in_both_views() {
    let lines = [
        (settings::OFFSETS_REPLICATION_FACTOR_KEY, "3"),
        (settings::TRANSACTIONS_REPLICATION_FACTOR_KEY, "3"),
        (settings::SHARE_STATE_REPLICATION_FACTOR_KEY, "3"),
    ];
    let mut cluster = Cluster::new("-").with_files(&lines);
    let both = ["groups-impossible", "internal-topic-impossible"];
    assert_eq!(cluster.checks(), both);
    cluster.seen_by_a_client();
    assert_eq!(cluster.checks(), both);
    assert_eq!(cluster.verdict(Scope::Cluster).severity, Severity::Degraded);
    // The hidden topic may be the one for offsets.
    cluster
        .seen_by_a_client()
        .hidden_topic_counts
        .insert(NodeId(1), Fact::Known(1));
    assert_eq!(cluster.checks(), ["partial-view"]);
    cluster.seen_by_a_client();
    cluster.topic("__consumer_offsets", &[&[1]]);
    assert_eq!(cluster.checks(), ["internal-topic-impossible"]);
}

#[test]
fn brokers_that_the_quorum_does_not_know_need_no_other_replication_factor() {
    let lines = [(settings::OFFSETS_REPLICATION_FACTOR_KEY, "1")];
    let mut cluster = Cluster::new("");
    cluster.facts.brokers = Cluster::new("-").with_files(&lines).facts.brokers;

    assert!(!cluster.checks().contains(&"groups-impossible"));
}

#[test]
fn log_directory_on_a_full_volume_is_a_problem() {
    use kraftd_core::types::report::Volume;

    use crate::facts::source::SourceKind;

    const MB: i64 = 1_000_000;
    for (total, free, is_full) in [
        (40 * MB, 0, true),
        (100_000 * MB, 500 * MB, true),
        (40 * MB, 4 * MB, false),
        (10_000_000 * MB, 50_000 * MB, false),
    ] {
        let mut cluster = Cluster::new("-");
        cluster.facts.source.kind = SourceKind::Files {
            end: health::LastApplied {
                offset: cluster.end,
                time: cluster.now,
            },
            strays: Vec::new(),
            volume: Some(Volume { total, free }),
        };

        let verdict = diagnose(&cluster.subject(Scope::Cluster), &Default::default());
        let worst = verdict.problems().next().map(|found| found.check.name());
        let expected = if is_full { "disk-filling" } else { "stale" };
        assert_eq!(worst, Some(expected), "{free} of {total}");
    }
}

#[test]
fn size_limit_without_its_zeros_is_a_problem_wherever_it_is_set() {
    for (kind, name, key) in [
        (configs::BROKER, "", "message.max.bytes"),
        (configs::BROKER, "1", "message.max.bytes"),
        (configs::TOPIC, "t", "max.message.bytes"),
    ] {
        let mut cluster = Cluster::new("-");
        cluster.topic("t", &[&[1]]);
        cluster.set(kind, name, key, "1024");
        assert_eq!(cluster.checks(), [""; 0]);
        cluster.set(kind, name, key, "100");
        assert_eq!(
            cluster.verdict(Scope::Topic("t")).severity,
            Severity::Degraded
        );
        assert!(cluster.commands("size-limit")[0].ends_with(&format!("--delete-config {key}")));
    }
    let cluster = Cluster::new("-").with_files(&[("message.max.bytes", "100")]);
    assert_eq!(cluster.finding("size-limit").brokers, [NodeId(1)]);
}

#[test]
fn no_command_sets_a_minimum_that_can_be_below_an_unread_one() {
    let mut cluster = Cluster::new("--").with_files(&[(MIN_ISR, "2")]);
    cluster.topic("t", &[&[1]]);
    cluster.feature(ELR_VERSION, 0);
    cluster.change_broker(2, 1, 0);
    cluster.facts.brokers.remove(&NodeId(2));
    assert_eq!(cluster.commands("min-isr-in-files"), [""; 0]);

    let mut cluster = Cluster::new("---");
    cluster.topic("t", &[&[1, 2, 3]]);
    cluster.set(configs::BROKER, "", MIN_ISR, "1");
    assert_eq!(cluster.commands("weak-min-isr").len(), 1);
    cluster.seen_by_a_client().unreadable_config_topic_count = 1;
    assert_eq!(cluster.commands("weak-min-isr"), [""; 0]);
}

#[test]
fn upgrade_advice_names_small_segments_and_a_minimum_that_only_files_have() {
    let mut cluster = Cluster::new("-").with_files(&[(MIN_ISR, "2")]);
    cluster.topic("t", &[&[1]]);
    assert_eq!(cluster.checks(), [""; 0]);
    cluster.feature(ELR_VERSION, 0);
    assert!(cluster.commands("min-isr-in-files")[0].ends_with("min.insync.replicas=2"));
    cluster.set(configs::BROKER, "", MIN_ISR, "2");
    assert!(!cluster.checks().contains(&"min-isr-in-files"));
    cluster.set(configs::TOPIC, "t", "segment.bytes", "1048575");
    assert!(cluster.commands("upgrade-refused")[0].ends_with("segment.bytes=1048576"));
    cluster.set(configs::TOPIC, "t", "segment.bytes", "1048576");
    assert!(!cluster.checks().contains(&"upgrade-refused"));
    let cluster = Cluster::new("-").with_files(&[("log.segment.bytes", "100000")]);
    assert_eq!(cluster.finding("upgrade-refused").brokers, [NodeId(1)]);
}

#[test]
fn stalled_follower_without_a_diagnosis_is_not_healthy_and_keeps_its_peers_running() {
    let mut cluster = cluster("----");
    cluster.topic("t", &[&[1, 2, 3]]);
    cluster.facts.quorum.java_voters = vec![NodeId(11)];
    for (has_ended, severity) in [(false, Severity::Healthy), (true, Severity::Unknown)] {
        let brokers = [NodeId(3)].into();
        cluster.facts.suspected_brokers = Fact::Known(SuspectedBrokers {
            brokers,
            has_sampling_ended: has_ended,
        });
        assert_eq!(cluster.verdict(Scope::Cluster).severity, severity);
        assert_eq!(cluster.brief(question(&[1])), "unknown noReserve [3]");
        assert_eq!(cluster.brief(question(&[3])), "yes noReserve []");
        assert_eq!(cluster.brief(question(&[4])), "yes []");
    }
}

#[test]
fn rights_replace_the_list_of_a_fenced_broker_but_not_of_a_silent_one() {
    let mut cluster = cluster("--");
    for (is_listless, rights, answer) in [
        (true, Some(true), "yes []"),
        (true, Some(false), "unknown []"),
        (true, None, "unknown []"),
        (false, Some(true), "unknown []"),
    ] {
        let view = cluster.seen_by_a_client();
        view.hidden_topic_counts.remove(&NodeId(2));
        view.brokers_without_topic_list
            .extend(is_listless.then_some(NodeId(2)));
        view.may_describe_all_topics = rights;
        assert_eq!(cluster.brief(question(&[2])), answer);
    }
}

#[test]
fn stop_needs_the_minimum_of_each_broker_unless_elr_or_the_user_settles_it() {
    let mut cluster = cluster("---");
    cluster.topic("t", &[&[1, 2, 3]]);
    cluster.seen_by_a_client().highest_static_min_isr =
        Fact::Partial(1, kraftd_common::reason::Reason::Unanswered);
    assert_eq!(cluster.brief(question(&[1])), "yes noReserve []");
    cluster.feature(ELR_VERSION, 0);
    assert_eq!(cluster.brief(question(&[1])), "unknown noReserve []");
    let stated = crate::stop::Question {
        min_isr: Some(2),
        ..question(&[1])
    };
    assert_eq!(cluster.brief(stated), "yes noReserve []");
}
