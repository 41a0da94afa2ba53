//! Acts on the signs of a crash, which the safeguards judge.

use crate::controller::safeguards::CrashSignal;
use crate::controller::{SoftState, View};
use crate::records::VersionedRecord;

/// Returns the first records of a fencing, if the sign completes the evidence.
pub fn observe(view: &View<'_>, soft: &mut SoftState, sign: CrashSignal) -> Vec<VersionedRecord> {
    let (due, mut records) = (
        soft.noop_due.min(soft.fencing_due),
        soft.safeguards.draft(view),
    );
    if let Some(broker) = soft.safeguards.sign(view, &soft.brokers, sign, due) {
        // So its next process can register at once.
        soft.brokers.end(broker.id, broker.epoch);
        if soft.handovers.fence(view, broker, &mut records) {
            soft.brokers.report(broker.id, true, -1);
        }
    }
    soft.safeguards.finish(view, records)
}
