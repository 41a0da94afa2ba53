//! An audit record precedes the records that it counts, in their batch. It counts every record that
//! only administration writes, and none that only nodes request. Without the key there is none.

use kraftd_core::records::Record;
use kraftd_core::records::audit::Audit;
use kraftd_core::records::batch::Batch;

/// Returns the number of audit records in a committed batch.
pub(crate) fn holds(batch: &Batch, is_on: bool) -> u64 {
    if batch.is_control() {
        return 0;
    }
    let (mut found, mut left) = (0, 0);
    for (offset, record) in batch.metadata_records() {
        let record = record.expect("a committed record can be decoded").record;
        if let Some(audit) = Audit::of(&record) {
            invariant!(is_on && left == 0, "{audit:?} at {offset}");
            invariant!(audit.records > 0, "{audit:?} at {offset}");
            (found, left) = (found + 1, audit.records);
            continue;
        }
        let is_expected = match record {
            Record::Topic(_)
            | Record::RemoveTopic(_)
            | Record::ClientQuota(_)
            | Record::AccessControlEntry(_)
            | Record::UnregisterBroker(_) => is_on,
            Record::RegisterBroker(_) | Record::RegisterController(_) | Record::ProducerIds(_) => {
                false
            }
            _ => left > 0,
        };
        invariant!(is_expected == (left > 0), "{record:?} at {offset}");
        left = left.saturating_sub(1);
    }
    invariant!(left == 0, "{left} records lack at {}", batch.end_offset());
    found
}
