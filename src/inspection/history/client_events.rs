//! The events from which `status` selects the recent changes that can break clients.

use std::sync::Arc;

use kraftd_core::types::Timestamp;

use super::feed::Event;

/// How long a change counts as recent.
pub(in crate::inspection) const WINDOW_MS: i64 = 30 * 60_000;

/// The permission type of an ACL that denies.
pub(in crate::inspection) const ACL_DENY: i8 = 2;

/// A new topic with so many partitions keeps brokers busy for seconds, and takes their memory and
/// file descriptors.
pub(in crate::inspection) const LARGE_TOPIC_PARTITIONS: usize = 500;

/// The last events of a log. They include all that can break clients.
#[derive(Clone, Debug, Default)]
pub struct ChangeLog {
    /// The events, the oldest first.
    pub(in crate::inspection) events: Vec<Arc<Event>>,
    /// Events up to this time may be missing. `None` if none is.
    pub(in crate::inspection) missing_until: Option<Timestamp>,
}
