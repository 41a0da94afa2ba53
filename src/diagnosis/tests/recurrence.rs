//! Problems that come and go, as a running node sees them.

use super::*;
use crate::facts::broker::SlowResponse;
use crate::facts::cluster::PastProblem;

struct Node {
    cluster: Cluster,
    recurrences: Recurrences,
}

impl Node {
    fn new() -> Self {
        let mut cluster = Cluster::new("---");
        cluster.topic("t", &[&[1, 2, 3]]);
        cluster.topic("other", &[&[1]]);
        cluster.wait(600);
        Self {
            cluster,
            recurrences: Recurrences::default(),
        }
    }

    /// Looks every 2 s, and returns the last verdict.
    fn watch(&mut self, seconds: i64) -> Verdict {
        let mut verdict = None;
        for _ in 0..seconds / 2 {
            self.cluster.wait(2);
            self.cluster.facts.recurring_problems =
                self.recurrences.recurring_problems(self.cluster.now);
            let subject = self.cluster.subject(Scope::Cluster);
            let present = verdict.insert(diagnose(&subject, &Default::default()));
            self.recurrences.record_verdict(&subject, present);
        }
        verdict.unwrap()
    }

    /// The broker responds slowly for 6 s.
    fn stall(&mut self, id: i32) {
        let slow = SlowResponse {
            response_ms: 5_000,
            peer_median_response_ms: 1,
        };
        let broker = self.cluster.facts.brokers.entry(NodeId(id)).or_default();
        broker.slow_response = Fact::Known(Some(slow));
        assert_eq!(self.watch(6).severity, Severity::Degraded);
        self.cluster.facts.brokers.clear();
    }

    fn restart(&mut self, id: i32, is_clean: bool) {
        if is_clean {
            self.cluster.change_broker(id, 0, 1);
        }
        self.cluster.change_broker(id, 1, 0);
        assert_eq!(self.watch(10).findings[0].check, Check::BrokerDown);
        self.cluster.register(id, '-', 29);
        self.cluster.change_broker(id, -1, 0);
    }
}

#[test]
fn problem_that_returns_stays_until_it_has_been_absent_for_two_minutes() {
    let mut node = Node::new();
    node.stall(2);
    assert_eq!(node.watch(100).severity, Severity::Healthy);

    node.stall(2);
    let last_seen = node.cluster.now;
    let held = node.watch(118).findings.remove(0);
    assert_eq!(held.check, Check::BrokerUnresponsive);
    assert_eq!(held.absent_since, Some(last_seen));
    assert_eq!(held.remedies, []);

    let severity = |scope| diagnose(&node.cluster.subject(scope), &Default::default()).severity;
    assert_eq!(severity(Scope::Topic("t")), Severity::Degraded);
    assert_eq!(severity(Scope::Topic("other")), Severity::Healthy);
    assert_eq!(severity(Scope::Broker(NodeId(3))), Severity::Healthy);

    assert_eq!(node.watch(2).severity, Severity::Healthy);
}

#[test]
fn late_return_and_problem_of_another_node_clear_at_once() {
    let mut node = Node::new();
    node.stall(2);
    node.watch(122);

    for id in [2, 3] {
        node.stall(id);
        assert_eq!(node.watch(2).severity, Severity::Healthy);
    }
}

#[test]
fn second_crash_is_kept_but_not_a_second_clean_restart() {
    for (is_clean, severity) in [(true, Severity::Healthy), (false, Severity::Degraded)] {
        let mut node = Node::new();
        node.restart(3, is_clean);
        assert_eq!(node.watch(10).severity, Severity::Healthy);

        node.restart(3, is_clean);
        assert_eq!(node.watch(10).severity, severity);
    }
}

#[test]
fn first_start_is_no_failure_but_a_crash_after_a_clean_restart_is_one() {
    let mut node = Node::new();
    node.cluster.register(4, '-', 29);
    assert_eq!(node.watch(4).findings[0].check, Check::BrokerDown);
    node.cluster.change_broker(4, -1, 0);
    node.watch(4);
    node.restart(4, true);
    node.watch(4);

    node.restart(4, false);
    assert_eq!(node.watch(4).severity, Severity::Healthy);
    node.restart(4, false);
    assert_eq!(node.watch(4).severity, Severity::Degraded);
}

#[test]
fn clean_restart_does_not_excuse_the_pauses_of_a_running_broker() {
    let mut node = Node::new();
    node.restart(2, true);
    node.watch(30);

    for severity in [Severity::Healthy, Severity::Degraded] {
        node.stall(2);
        assert_eq!(node.watch(4).severity, severity);
    }
}

#[test]
fn present_problem_leads_the_summary_before_a_worse_absent_one() {
    // The absent problem is at another node, or at the same one.
    for id in [2, 3] {
        let mut cluster = Cluster::new("---");
        cluster.facts.recurring_problems = vec![PastProblem {
            check: Check::DiskFilling.name(),
            is_critical: true,
            text: "The disk is full.".to_owned(),
            last_seen: cluster.now,
            brokers: vec![NodeId(id)],
            controller: None,
            topics: Vec::new(),
        }];
        let absent = cluster.finding("disk-filling").text;
        assert_eq!(cluster.summary(), absent);

        cluster.change_broker(3, 1, 0);
        let present = cluster.finding("broker-down");
        assert_eq!(present.severity, Severity::Degraded);

        let verdict = cluster.verdict(Scope::Cluster);
        assert_eq!(verdict.summary, format!("{} {absent}", present.text));
        assert_eq!(verdict.entries()[0].lead_finding().check, Check::BrokerDown);
        assert_eq!(verdict.severity, Severity::Critical);
    }
}
