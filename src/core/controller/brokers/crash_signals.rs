//! Fences a broker before its session expires, if closed connections and port probes show that it
//! has crashed.

use crate::controller::protections::CrashSignal;
use crate::controller::{SoftState, View};
use crate::records::VersionedRecord;

/// Handles a crash signal. If it completes the evidence of a broker's crash, starts to fence the
/// broker and returns the first records of that fencing.
pub fn observe(view: &View<'_>, soft: &mut SoftState, signal: CrashSignal) -> Vec<VersionedRecord> {
    let periodic_due = soft.noop_due.min(soft.fencing_due);
    let mut records = soft.protections.draft(view);

    let detector = &mut soft.protections.crash_detector;
    let crashed_broker = detector.decide_fencing(view, &soft.brokers, signal, periodic_due);
    if let Some(broker) = crashed_broker {
        // Ending the session lets the broker's next process register at once.
        soft.brokers.end_session(broker.id, broker.epoch);
        if soft.handovers.fence(view, broker, &mut records) {
            soft.brokers.record_reported_state(broker.id, true, -1);
        }
    }
    soft.protections.finish(view, records)
}
