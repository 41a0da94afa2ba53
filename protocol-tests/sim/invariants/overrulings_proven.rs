//! Another replica than Kafka's choice leads only if the proof holds for the true logs.
//! This invariant has no exception. It reads the messages, not the numbers in the brokers' answers.
//! Nor does a replica lead whose hole the last shared message or the sizes of the logs reveal.
//!
//! In return, a replica that plainly has all messages of the leader and more is not ignored.

use kraftd_harness::true_log::TrueLog;

/// Returns an event to count.
pub(crate) fn holds(leader: &TrueLog, choice: &TrueLog) -> &'static str {
    invariant!(
        leader.replaces(choice),
        "{leader:?} replaces {choice:?} without a proof"
    );
    invariant!(
        !has_evident_hole(leader, choice),
        "{leader:?} replaces {choice:?} despite its hole"
    );

    if !leader.lacks_of(choice).is_empty() {
        "comparison misses an invisible hole"
    } else if choice.entries.is_empty() {
        "comparison saves messages from an empty log"
    } else {
        "comparison saves messages from a short log"
    }
}

/// A broker that has lost its epochs cannot show where two logs diverge.
fn are_epochs_known(rival: &TrueLog, choice: &TrueLog) -> bool {
    let mut entries = rival.entries.iter().chain(&choice.entries);
    entries.all(|entry| !entry.is_unseen)
}

pub(crate) fn has_evident_hole(rival: &TrueLog, choice: &TrueLog) -> bool {
    rival.has_visible_hole(choice) && (are_epochs_known(rival, choice) || rival.replaces(choice))
}

/// An intact rival fails the checks only if the logs diverge earlier than their epochs prove. In a
/// compacted log, an epoch that the rival never had looks like one that it has missed.
pub(crate) fn may_be_vetoed(rival: &TrueLog, choice: &TrueLog) -> bool {
    let have_diverged = rival.shared(choice) < choice.entries.len();
    let last_epoch = choice.entries.last().map(|last| last.epoch);
    let knows_last_epoch = rival
        .kept()
        .any(|(_, entry)| Some(entry.epoch) == last_epoch);
    let is_parting_unsure =
        !are_epochs_known(rival, choice) || (rival.is_compacted && !knows_last_epoch);
    has_any_gap(rival) || (have_diverged && is_parting_unsure)
}

/// Nothing tells a gap of the log cleaner from a hole.
fn has_any_gap(log: &TrueLog) -> bool {
    let mut entries = log.entries.iter();
    entries.any(|entry| entry.is_missing || entry.is_cleaned)
}

/// `other` has answered in time, and has not been elected.
pub(crate) fn is_no_better(other: &TrueLog, leader: &TrueLog) {
    let is_plain = |log: &TrueLog| {
        log.start == 0 && !log.is_compacted && log.entries.iter().all(|entry| !entry.is_unseen)
    };
    invariant!(
        !(is_plain(other) && is_plain(leader) && other.replaces(leader)) || has_any_gap(other),
        "{leader:?} leads, and erases messages of {other:?}"
    );
}
