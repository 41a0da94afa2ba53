//! A deferred election keeps its claim.
//!
//! * No change of a config, a feature or a reassignment leaves a partition without a candidate, if
//!   Java would have elected one before that change.
//! * Such a request can therefore begin with elections. `logs_compared.rs` judges their leaders. A
//!   change of configs or features elects only where it erases the claim of Kafka's choice, or
//!   that of a last leader that has returned during a requested election.

use kraftd_core::controller::Request;
use kraftd_core::image::Image;
use kraftd_core::records::comparison::Comparison;
use kraftd_core::records::{Record, VersionedRecord};
use kraftd_core::types::Offset;

use super::doubts::Waiting;
use super::model::{self, Found, NO_LEADER};
use super::partitions_changed::{Wish, applied};
use super::{Decision, Soft, logs_compared};

fn can_erase_claims(request: &Request) -> bool {
    matches!(
        request,
        Request::AlterConfigs(_)
            | Request::IncrementalAlterConfigs(_)
            | Request::UpdateFeatures(_)
            | Request::AlterPartitionReassignments(_)
    )
}

/// How many of the `records` of a request precede its own changes.
pub(super) fn leading_elections(request: &Request, records: &[VersionedRecord]) -> usize {
    let is_comparison = |written: &VersionedRecord| Comparison::of(&written.record).is_some();
    match records.iter().rposition(is_comparison) {
        Some(last) if can_erase_claims(request) => last + 2,
        _ => 0,
    }
}

/// `decision` has the leading elections of `request`, and `changes` are its other records.
pub(super) fn elects(
    decision: &mut Decision<'_>,
    soft: &Soft,
    request: &Request,
    changes: &[VersionedRecord],
) {
    let is_reassignment = matches!(request, Request::AlterPartitionReassignments(_));
    let mut unelected = decision.before.clone();
    for written in changes.iter().filter(|_| !is_reassignment) {
        let replayed = unelected.replay(&written.record, Offset(decision.begin));
        replayed.expect("a config or a feature");
    }

    for record in decision.records() {
        let Record::PartitionChange(change) = record else {
            continue;
        };
        let (found, new) = applied(decision, change);
        let rescue = logs_compared::rescue_of(decision, &found);
        let choice = rescue.map_or(new.leader, |rescue| rescue.choice.broker);
        let mut claimants = logs_compared::returned_claimant(decision, &found)
            .into_iter()
            .chain([choice]);
        invariant!(
            is_reassignment || claimants.any(|id| is_claim_erased(&found, &unelected, id)),
            "{request:?} ends the wait of {:?} without need",
            found.old
        );

        let wait = decision.doubts.waits.get_mut(&found.key);
        wait.expect("a partition without a leader").must_end = true;
        logs_compared::holds(decision, soft, &found, &new);
    }
}

fn is_claim_erased(found: &Found<'_>, after: &Image, choice: i32) -> bool {
    let claim = |found: &Found<'_>| {
        let alone = found.next(Wish {
            only: Some(choice),
            ..found.wish()
        });
        let is_last = found.old.last_known == [choice];
        let has_elr = model::has_elr(found.image);
        (alone.java.leader, found.old.elr.clone(), is_last, has_elr)
    };
    let changed = Found::new(after, after.topic_by_id(found.key.0), found.key.1);
    changed.is_some_and(|changed| claim(&changed) != claim(found))
}

/// `decision` has the changes of `request`, without its leading elections.
pub(super) fn holds(decision: &Decision<'_>, request: &Request) {
    if !can_erase_claims(request) || decision.records.is_empty() {
        return;
    }
    let choice_of = |found: &Found<'_>| found.elected(found.wish().election).choice();

    for after in Found::all(decision.after, |partition| partition.leader() == NO_LEADER) {
        let (topic_id, index) = after.key;
        let before = Found::new(
            decision.before,
            decision.before.topic_by_id(topic_id),
            index,
        );
        let Some((before, wait)) = before.zip(decision.doubts.waits.get(&after.key)) else {
            continue;
        };
        let Some(choice) = choice_of(&before) else {
            continue;
        };

        // Java too can leave an unclean election to its periodic round.
        let has_begun = wait.since.is_some() || !before.allows_unclean();
        let waiting = decision.doubts.waiting(decision.settings, &before, choice);
        let is_deferred = waiting == Waiting::Required && has_begun && wait.unnoticed.is_none();
        invariant!(
            !is_deferred || choice_of(&after).is_some(),
            "{request:?} erases the claim of {choice:?} in {:?}: {wait:?}",
            before.old
        );
    }
}
