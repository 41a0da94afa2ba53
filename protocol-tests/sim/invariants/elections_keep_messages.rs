//! No election by kraftd erases a message that the Java controller's election would keep, unless
//! the message has expired. This invariant has no exception.
//!
//! `controller/logs_compared.rs` checks that a comparison ends with Kafka's choice, or with a
//! rescue record that names it. So only a rescue can break this invariant.

use kraftd_harness::true_log::TrueLog;

/// `leader` is elected instead of `choice`, and `replicas` follow it. No replica would keep more
/// than `choice` has, so that log also stands for the replicas that are down.
pub(crate) fn holds<'a>(
    leader: &TrueLog,
    choice: &'a TrueLog,
    replicas: impl IntoIterator<Item = &'a TrueLog>,
) {
    for replica in replicas.into_iter().chain([choice]) {
        let erased = replica.erased_only_by(leader, choice);
        invariant!(
            erased.is_empty(),
            "{replica:?} erases {erased:?}, because {leader:?} leads instead of {choice:?}"
        );
    }
}
