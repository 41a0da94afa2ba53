//! The rounds of the search for sick brokers.

use kraftd_core::controller::protections::OffsetQueryResult;

use super::*;
use crate::facts::poller::SamplingRound;

impl Watch {
    fn sampling(racks: &str) -> Self {
        let mut watch = Self::new(racks);
        watch.poller.set_sampling(true);
        watch
    }

    fn start_round_at(&mut self, ms: u64) -> Vec<Job> {
        self.now = Instant(ms);
        self.poller
            .start_sampling_round(self.cluster.present(self.now))
    }

    fn finish_round_at(&mut self, ms: u64) -> Option<SamplingRound> {
        self.now = Instant(ms);
        self.poller
            .finish_sampling_round(self.cluster.present(self.now))
    }

    fn respond(&mut self, jobs: Vec<Job>, result: &Result<OffsetQueryResult, Reason>) {
        for job in jobs {
            let outcome = Outcome::Sample(result.clone().map(|offset| (offset, Vec::new())));
            self.poller
                .handle_outcome(job, outcome, self.cluster.present(self.now));
        }
    }
}

#[test]
fn healthy_brokers_are_cleared_by_the_responses_of_the_second_round() {
    let mut watch = Watch::sampling("---");
    let jobs = watch.start_round_at(0);
    assert!(watch.finish_round_at(1).is_none());
    watch.respond(jobs, &Ok(OffsetQueryResult::Applied(10)));
    assert!(watch.finish_round_at(2).unwrap().has_suspicion);

    assert_eq!(watch.poller.sampling_due_time(), Some(Instant(600)));
    assert!(watch.start_round_at(599).is_empty());
    let jobs = watch.start_round_at(600);
    watch.respond(jobs, &Ok(OffsetQueryResult::Applied(11)));
    assert!(!watch.finish_round_at(601).unwrap().has_suspicion);
    assert_eq!(watch.poller.sampling_due_time(), Some(Instant(1_600)));
}

#[test]
fn late_broker_gets_no_second_job_and_counts_in_a_later_round() {
    let mut watch = Watch::sampling("---");
    let mut jobs = watch.start_round_at(0);
    let late_job = jobs.pop().unwrap();
    watch.respond(jobs, &Ok(OffsetQueryResult::Applied(10)));
    assert!(watch.finish_round_at(599).is_none());
    assert_eq!(watch.finish_round_at(600).unwrap().failure, None);

    assert_eq!(watch.start_round_at(600).len(), 2);
    watch.respond(vec![late_job], &Err(Reason::Unanswered));
    let failure = watch.finish_round_at(1_600).unwrap().failure.unwrap();
    assert_eq!(
        failure.to_string(),
        "cannot query broker 3: no response yet"
    );
}

#[test]
fn samples_and_measurements_of_many_brokers_do_not_limit_each_other() {
    let racks = "-".repeat(60);
    let start_measurements = |watch: &mut Watch| {
        let input = watch.cluster.present(watch.now);
        watch.poller.start_due_jobs(input).len()
    };
    let job_count = start_measurements(&mut Watch::new(&racks));

    let mut watch = Watch::sampling(&racks);
    assert_eq!(watch.start_round_at(0).len(), 60);
    assert_eq!(start_measurements(&mut watch), job_count);
}
