//! Another replica than Kafka's choice leads only if one of the two proofs holds for the true logs.
//! This law has no exception. It reads the messages, not the numbers in the brokers' answers.
//! Nor does a replica lead whose hole the timestamps or the sizes of the logs reveal.
//!
//! In return, a replica that plainly has all messages of the leader and more is not ignored.

use kraftd_core::types::proof::Proof;

use crate::shared::true_log::TrueLog;

/// Returns an event to count. In an election that `is_unclean`, Kafka's choice is merely the first
/// running replica.
pub(crate) fn holds(
    (leader, choice): (&TrueLog, &TrueLog),
    proof: Proof,
    is_unclean: bool,
) -> &'static str {
    law!(
        leader.replaces(choice, proof) && (is_unclean || proof == Proof::Contains),
        "{proof:?} does not let {leader:?} replace {choice:?}"
    );
    // A broker that has lost its epochs cannot show that one log continues the other.
    let are_epochs_known = [leader, choice]
        .iter()
        .all(|log| log.entries.iter().all(|entry| !entry.is_unseen));
    law!(
        !(leader.has_visible_hole(choice) && (proof == Proof::Contains || are_epochs_known)),
        "{leader:?} replaces {choice:?} despite its hole"
    );
    match proof {
        _ if !leader.lacks_of(choice).is_empty() => "comparison misses an invisible hole",
        Proof::Outdated => "comparison replaces an outdated log",
        Proof::Contains if choice.entries.is_empty() => {
            "comparison saves messages from an empty log"
        }
        Proof::Contains => "comparison saves messages from a short log",
    }
}

pub(crate) fn has_any_hole(log: &TrueLog) -> bool {
    log.entries.iter().any(|entry| entry.is_missing)
}

/// `other` has answered in time, and has not been elected.
pub(crate) fn is_no_better(other: &TrueLog, leader: &TrueLog) {
    let is_plain = |log: &TrueLog| {
        log.start == 0 && !log.is_compacted && log.entries.iter().all(|entry| !entry.is_unseen)
    };
    law!(
        !(is_plain(other) && is_plain(leader) && other.replaces(leader, Proof::Contains))
            || has_any_hole(other),
        "{leader:?} leads, and erases messages of {other:?}"
    );
}
