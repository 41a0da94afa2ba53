//! What a request handler may read: the request's origin, the metadata, the settings and the time.

use core::net::IpAddr;

use super::settings::Settings;
use crate::image::Image;
use crate::records::VersionedRecord;
use crate::types::features::KRAFT_VERSION;
use crate::types::{NodeId, Now, Offset, Principal, SecurityProtocol};

/// Where a request comes from.
#[derive(Clone, Debug, Default)]
pub struct Context {
    /// The authenticated principal of the client.
    pub principal: Principal,
    /// The client's address; `None` for this process itself.
    pub client_address: Option<IpAddr>,
    /// The `client.id` in the request header.
    pub client_id: String,
    /// The name of the listener on which the request, or its Envelope, arrived.
    pub listener: String,
    /// The security protocol of `listener`. For a forwarded request, this is the protocol of the
    /// broker's connection, not the client's.
    pub protocol: SecurityProtocol,
    /// Whether a broker forwarded the request in an Envelope. If so, the broker has already done
    /// the part of the validation that Kafka runs only on brokers.
    pub forwarded: bool,
    /// The name of the request's API; empty for a request of this process itself.
    pub api_name: &'static str,
}

/// The read-only input of a request handler or periodic task.
pub struct View<'a> {
    /// The working image: the metadata including the records that are not committed yet.
    pub image: &'a Image,
    /// The last published (committed) image, for handlers that must not see uncommitted records.
    pub committed: &'a Image,
    /// The static configs of this controller.
    pub settings: &'a Settings,
    /// The current time, on the monotonic clock and on the wall clock.
    pub now: Now,
    /// The offset that the first record of the decision will get.
    pub next_offset: Offset,
    /// The kraft.version that the quorum has finalized. Unlike other features, it is not in the
    /// image.
    pub kraft_version: i16,
    /// The newest voter set, committed or not.
    pub voters: &'a [NodeId],
    /// The sorted ids of the nodes that get no metadata, because they have some that the quorum has
    /// lost. `protections/held_brokers.rs` says what follows for a broker.
    pub held_nodes: &'a [NodeId],
}

impl View<'_> {
    /// A copy of the working image with `records` applied. They must have been decided on this
    /// view.
    pub(super) fn image_after(&self, records: &[VersionedRecord]) -> Image {
        let mut image = self.image.clone();
        for (versioned, offset) in records.iter().zip(self.next_offset.0..) {
            let replay_result = image.replay(&versioned.record, Offset(offset));
            replay_result.expect("a decision applies to the image on which it was made");
        }
        image
    }

    /// The finalized level of the feature `name`, which may also be kraft.version.
    pub(super) fn finalized_level(&self, name: &str) -> i16 {
        match name {
            KRAFT_VERSION => self.kraft_version,
            _ => self.image.features().level(name),
        }
    }

    /// The offset that the last of `records` will get when they are appended. If `records` is
    /// empty, this is the last offset of the log.
    #[must_use]
    pub fn last_offset_of(&self, records: &[VersionedRecord]) -> Offset {
        let count = i64::try_from(records.len()).unwrap_or(0);
        self.next_offset.plus(count).prev()
    }
}
