//! The same views of a quorum while its voters start, run and stop.

use kraftd_core::types::Timestamp;
use kraftd_core::types::report::NodeReport;
use kraftd_diagnosis::Severity;
use kraftd_diagnosis::checks::quorum::{findings, mark_voters_with_findings};

use super::*;

impl Survey {
    /// Makes voter `id` a kraftd with this report.
    fn report(&mut self, id: usize, report: NodeReport) {
        self.view(id).local_status = Some(LocalStatus {
            key: key(id as i32, 7),
            is_recovering: false,
            high_watermark: 100,
            report,
            ..recovering_view()
        });
    }

    fn facts(&self) -> ClusterFacts {
        let mut facts = ClusterFacts::new(self.0.clone(), None);
        mark_voters_with_findings(&mut facts);
        facts
    }
}

fn after(uptime_ms: u64) -> NodeReport {
    NodeReport {
        uptime_ms: Some(uptime_ms),
        ..NodeReport::default()
    }
}

#[test]
fn silence_of_an_earlier_process_is_no_broken_link_but_forbids_a_stop() {
    let mut survey = Survey::healthy();
    survey.report(1, after(500));
    survey.shows(&[], "No problems");

    survey.view(2).voters[1].silent_ms = Some(15_000);
    survey.shows(&["not-ready"], "Voter 1 has just started");
    assert!(!survey.facts().quorum.is_reliable_voter(NodeId(1)));

    survey.report(1, after(10_000));
    survey.shows(&["broken-link"], "from voter 1 for 15 s");
}

#[test]
fn java_voter_is_starting_if_a_node_has_just_seen_it_down() {
    let mut survey = Survey::healthy();
    survey.view(2).voters[1].silent_ms = Some(15_000);
    for (returned_ms, check) in [(9_999, "not-ready"), (10_000, "broken-link")] {
        survey.0[1].since_return_ms = Some(returned_ms);
        survey.shows(&[check], "oter 1");
    }
}

#[test]
fn start_hides_no_loss_and_a_stop_cannot_rely_on_a_stopping_voter() {
    let mut survey = Survey::healthy();
    survey.report(1, after(500));
    survey.view(1).local_status.as_mut().unwrap().is_recovering = true;
    survey.shows(&["recovering"], "Node 1 is recovering");

    let stopping = NodeReport {
        is_stopping: true,
        ..after(60_000)
    };
    survey.report(1, stopping);
    survey.shows(&["not-ready"], "Voter 1 is stopping");
    assert!(!survey.facts().quorum.is_reliable_voter(NodeId(1)));
}

#[test]
fn first_voter_of_a_new_cluster_waits_for_a_minute() {
    for (uptime_ms, log_end, severity) in [
        (59_999, 0, Severity::Degraded),
        (60_000, 0, Severity::Critical),
        (500, 1, Severity::Critical),
    ] {
        let mut survey = Survey::healthy();
        survey.stop(0);
        survey.stop(2);
        survey.report(1, after(uptime_ms));
        survey.view(1).local_status.as_mut().unwrap().log_end = log_end;

        let found = findings(&survey.facts(), Timestamp(NOW));
        let severities = Vec::from_iter(found.iter().map(|finding| finding.severity));
        assert_eq!(severities, [severity; 3]);
    }
}

#[test]
fn only_a_voter_that_may_run_java_gets_the_warning_of_its_fatal_fault() {
    let mut survey = Survey::healthy();
    survey.stop(0);
    survey.stop(2);
    let report = NodeReport {
        kraftd_voters: vec![NodeId(2)],
        ..NodeReport::default()
    };
    survey.report(1, report);

    let found = compare_controllers(&Quorum::new(&survey.0), None);
    let warned = found
        .iter()
        .filter(|finding| finding.advice.warnings().next().is_some());
    assert!(
        warned
            .map(|finding| finding.controller)
            .eq([Some(NodeId(0))])
    );
}

#[test]
fn command_waits_only_for_an_election_that_can_succeed() {
    let mut survey = Survey::healthy();
    for expected in [false, true, false] {
        assert_eq!(Quorum::new(&survey.0).may_be_electing(), expected);
        let running = survey.0.iter().position(|answer| answer.view.is_ok());
        survey.stop(running.unwrap());
    }
}

#[test]
fn controller_that_is_no_voter_does_not_date_an_outage() {
    let mut survey = Survey::healthy();
    survey.view(0).leader_response = None;
    survey.0[2].view = Err(refused());
    survey.view(1).voters[2].silent_ms = Some(6_000);

    // It has not called voter 2 since an earlier outage.
    let mut outsider = survey.0[1].clone();
    outsider.address = address_of(&endpoint(3));
    let view = outsider.view.as_mut().unwrap();
    view.id = Some(NodeId(3));
    view.voters[2].silent_ms = Some(120_000);
    survey.0.push(outsider);

    let facts = ClusterFacts::new(survey.0, None);
    assert_eq!(facts.controllers().members[2].silent_ms, Some(6_000));
}
