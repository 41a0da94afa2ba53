//! An AlterPartition request that is decided in slices.
//!
//! * Each slice obeys `isrs_altered.rs` like a request of its own, with the image of its time.
//! * A broker's next request has no slice before the last one of its earlier request.
//! * The response leaves after the commit of all slices, and has the result of each. The only error
//!   for the whole request is NOT_CONTROLLER, after which the broker keeps its changes pending.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::AlterPartitionRequest;
use kraftd_core::controller::Reply;
use kraftd_core::types::{ApiError, ErrorCode, Offset, Ticket};

use super::isrs_altered::{self, Expected, Slice};
use crate::invariants::Counts;

struct OpenRequest {
    /// With all partitions of the request.
    whole: Slice,
    decided: usize,
    is_finished: bool,
    /// The end of the records of its slices.
    records_end: Offset,
    /// The results of the slices that are committed and checked.
    expected: Vec<Expected>,
}

/// The requests of one active controller that have not ended in their first step.
#[derive(Default)]
pub(super) struct SlicedRequests {
    /// The tickets ascend with the arrival.
    open: BTreeMap<Ticket, OpenRequest>,
    /// Requests that have ended while an earlier one of their broker was unfinished.
    overtakers: BTreeSet<Ticket>,
}

impl SlicedRequests {
    fn has_unfinished_before(&self, ticket: Ticket, broker: i32) -> bool {
        let mut earlier = self.open.range(..ticket);
        earlier.any(|(_, other)| !other.is_finished && other.whole.sender.0 == broker)
    }

    /// Gets each request after its first step. Returns whether it needs more.
    pub(super) fn arrived(
        &mut self,
        ticket: Ticket,
        (version, request): (i16, &AlterPartitionRequest),
        progress: &[(Ticket, usize)],
    ) -> bool {
        let is_sliced = progress.iter().any(|(own, _)| *own == ticket);
        if is_sliced {
            let open = OpenRequest {
                whole: Slice::whole(version, request),
                decided: 0,
                is_finished: false,
                records_end: Offset::ZERO,
                expected: Vec::new(),
            };
            self.open.insert(ticket, open);
        } else if self.has_unfinished_before(ticket, request.broker_id.0) {
            self.overtakers.insert(ticket);
        }
        is_sliced
    }

    /// The slice that a call has decided, which has written the records between these offsets.
    pub(super) fn next_slice(
        &mut self,
        progress: &[(Ticket, usize)],
        (begin, end): (Offset, Offset),
    ) -> Option<(Ticket, Slice)> {
        let decided_now = |ticket: &Ticket| {
            let found = progress.iter().find(|(own, _)| own == ticket);
            found.map(|(_, decided)| *decided)
        };
        let (ticket, open) = self.open.iter_mut().find(|(ticket, open)| {
            !open.is_finished && decided_now(ticket) != Some(open.decided)
        })?;

        let decided = decided_now(ticket).unwrap_or(open.whole.partitions.len());
        let slice = Slice {
            partitions: open.whole.partitions[open.decided..decided].to_vec(),
            ..open.whole
        };
        open.decided = decided;
        open.is_finished = decided_now(ticket).is_none();
        if begin < end {
            open.records_end = end;
        }

        let ticket = *ticket;
        invariant!(
            !self.has_unfinished_before(ticket, slice.sender.0),
            "a slice of {ticket:?} overtakes an earlier request of broker {}",
            slice.sender.0
        );
        Some((ticket, slice))
    }

    pub(super) fn checked(&mut self, ticket: Ticket, expected: Vec<Expected>) {
        // The request may have failed meanwhile.
        if let Some(open) = self.open.get_mut(&ticket) {
            open.expected.extend(expected);
        }
    }

    /// Gets each reply, when the log is committed below `committed`. Returns whether the caller
    /// must now check the slices of this request, and then call [`Self::answered`].
    pub(super) fn replies(
        &mut self,
        ticket: Ticket,
        reply: &Result<Reply, ApiError>,
        committed: Offset,
    ) -> bool {
        invariant!(
            !self.overtakers.remove(&ticket) || reply.is_err(),
            "{ticket:?} overtakes an earlier request of its broker"
        );
        let Some(open) = self.open.get(&ticket) else {
            return false;
        };

        if let Err(error) = reply {
            invariant!(
                error.code == ErrorCode::NotController,
                "a request fails with {error} after {} of its partitions",
                open.decided
            );
            self.open.remove(&ticket);
            return false;
        }
        invariant!(
            open.is_finished && open.records_end <= committed,
            "the response to {ticket:?} leaves before its last slice is committed"
        );
        true
    }

    pub(super) fn answered(
        &mut self,
        ticket: Ticket,
        reply: &Result<Reply, ApiError>,
        counts: &mut Counts,
    ) {
        let open = self.open.remove(&ticket).expect("an open request");
        let Ok(Reply::AlterPartition(response)) = reply else {
            panic!("{reply:?} is no response to AlterPartition");
        };
        isrs_altered::is_answered(&open.expected, response);
        *counts
            .entry("ISR request answered after slices")
            .or_default() += 1;
    }
}
