//! What a rule may read: the request's origin, the metadata, the settings and the time.

use core::net::IpAddr;

use super::settings::Settings;
use crate::image::Image;
use crate::records::VersionedRecord;
use crate::types::{NodeId, Now, Offset, Principal, SecurityProtocol};

/// Where a request comes from.
#[derive(Clone, Debug, Default)]
pub struct Context {
    /// The authenticated principal of the client.
    pub principal: Principal,
    /// The client's address; `None` for this process itself.
    pub client_address: Option<IpAddr>,
    /// The client id.
    pub client_id: String,
    /// The listener that received the (outer) request.
    pub listener: String,
    /// The security protocol of that listener. For a forwarded request it is the broker's
    /// connection, not the client's.
    pub protocol: SecurityProtocol,
    /// True when a broker forwarded the request in an Envelope; the broker has then done the checks
    /// that only brokers do.
    pub forwarded: bool,
    /// The name of the request; empty for this process itself.
    pub request: &'static str,
}

/// The input of a rule.
pub struct View<'a> {
    /// The working image.
    pub image: &'a Image,
    /// The last published (committed) image, for rules that must not see uncommitted records.
    pub committed: &'a Image,
    /// Settings of this node.
    pub settings: &'a Settings,
    /// Both clocks.
    pub now: Now,
    /// The offset that the first record of the decision will get.
    pub next_offset: Offset,
    /// kraft.version as the quorum has finalized it (it is no feature record).
    pub kraft_version: i16,
    /// The newest voter set, committed or not.
    pub voters: &'a [NodeId],
}

impl View<'_> {
    /// A copy of the working image with `records` applied, which a rule has decided on this view.
    pub(super) fn image_after(&self, records: &[VersionedRecord]) -> Image {
        let mut image = self.image.clone();
        for (written, offset) in records.iter().zip(self.next_offset.0..) {
            let replayed = image.replay(&written.record, Offset(offset));
            replayed.expect("a decision applies to the image on which it was made");
        }
        image
    }

    /// The offset that the last of these records will get; the last offset of the log if there are
    /// none.
    #[must_use]
    pub fn last_of(&self, records: &[VersionedRecord]) -> Offset {
        let count = i64::try_from(records.len()).unwrap_or(0);
        self.next_offset.plus(count).prev()
    }
}
