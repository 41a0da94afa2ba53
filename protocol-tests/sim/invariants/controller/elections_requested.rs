//! ElectLeaders (KIP-183, KIP-460). A preferred election is for partitions that their first replica
//! does not lead, an unclean one for those without a leader, whatever the topic allows. Each such
//! partition changes if it can, and otherwise gets the error of that type. A request for all
//! partitions leaves out those that need no election.
//!
//! The reply to an unclean election waits for its comparisons. A preferred one does not.

use kafka_protocol::messages::ElectLeadersRequest;
use kraftd_core::controller::Reply;
use kraftd_core::types::ErrorCode as Code;

use super::model::{Found, NO_LEADER};
use super::partitions_changed::{Election, Plan};
use super::{Decision, Outcome, Verdict, code_of};

const NO_PREFERRED_LEADER: Verdict = (Code::PreferredLeaderNotAvailable, "no preferred leader");

pub(super) fn is_needed(found: &Found<'_>, election: Election) -> bool {
    match election {
        Election::Preferred => found.old.replicas.first() != Some(&found.old.leader),
        _ => found.old.leader == NO_LEADER,
    }
}

fn elect(plan: &mut Plan, found: Option<&Found<'_>>, election: Election) -> Option<Verdict> {
    match found {
        None => Some((Code::UnknownTopicOrPartition, "election in no partition")),
        Some(found) if !is_needed(found, election) => {
            Some((Code::ElectionNotNeeded, "election not needed"))
        }
        Some(found) if plan.add(found, found.elected(election)) => None,
        Some(_) if election == Election::Preferred => Some(NO_PREFERRED_LEADER),
        Some(_) => Some((Code::EligibleLeadersNotAvailable, "no unclean leader")),
    }
}

/// Returns false if the request needs further steps.
pub(super) fn holds(
    it: &mut Decision<'_>,
    request: &ElectLeadersRequest,
    outcome: Outcome<'_>,
) -> bool {
    let named = request.topic_partitions.as_ref();
    let is_unknown = !(0..=1).contains(&request.election_type) && !named.is_some_and(Vec::is_empty);
    let due = is_unknown.then_some((Code::InvalidRequest, "election of an unknown type"));
    if !it.expect(due, code_of(outcome), request) {
        return true;
    }
    let election = match request.election_type {
        0 => Election::Preferred,
        _ => Election::Unclean,
    };
    let (mut plan, mut due) = (Plan::default(), Vec::new());
    for topic in named.into_iter().flatten() {
        for index in &topic.partitions {
            let found = Found::new(it.before, it.before.topic_by_name(&topic.topic), *index);
            let verdict = elect(&mut plan, found.as_ref(), election);
            due.push((topic.topic.as_str(), *index, verdict));
        }
    }
    let all = named.is_none().then(|| Found::all(it.before, |_| true));
    for found in all.iter().flatten().filter(|it| is_needed(it, election)) {
        let verdict = elect(&mut plan, Some(found), election);
        due.push((found.topic.name(), found.key.1, verdict));
    }
    let is_whole = named.is_some() || it.is_whole();
    plan.holds(it, is_whole);
    let deferred = Vec::from_iter(it.doubts.deferred.iter().map(|it| it.0));
    let waits = election == Election::Unclean && !deferred.is_empty();
    if waits {
        it.count("requested election waits");
    }
    let Some(Ok(Reply::ElectLeaders(reply))) = outcome.filter(|_| is_whole) else {
        return false;
    };
    for topic in &reply.replica_election_results {
        for result in &topic.partition_result {
            let key = (topic.topic.as_str(), result.partition_id);
            let at = due.iter().position(|it| (it.0, it.1) == key);
            invariant!(at.is_some(), "{result:?} of {key:?} for {request:?}");
            let mut verdict = at.and_then(|at| due.remove(at).2);
            let [old, new] =
                [it.before, it.after].map(|it| Found::new(it, it.topic_by_name(key.0), key.1));
            match old.zip(new).filter(|it| deferred.contains(&it.0.key)) {
                Some(_) if waits => continue,
                Some((old, new)) if old.old == new.old => verdict = Some(NO_PREFERRED_LEADER),
                _ => {}
            }
            if it.expect(verdict, result.error_code, &(key, request)) {
                it.count("leader elected on request");
            }
        }
    }
    invariant!(due.is_empty(), "no results for {due:?}");
    !waits
}
