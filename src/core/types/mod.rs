//! Types that every module uses: ids, times, error codes, feature levels.

mod address;
mod broker;
pub mod cleanup;
pub mod conflict;
pub mod credentials;
pub mod damage;
mod edit_distance;
pub(crate) mod error_code;
pub mod features;
pub mod format;
pub mod holes;
pub mod ids;
pub mod java_order;
pub mod log_end;
pub(crate) mod one_line;
mod plural;
pub(crate) mod principal;
pub mod proof;
pub mod protection;
pub mod report;
pub(crate) mod rng;
pub mod scram;
pub(crate) mod security_protocol;
pub mod shell;
pub mod silence;
pub mod statistics;
pub(crate) mod ticket;
pub mod time;
pub(crate) mod topic_name;

pub use self::address::{Host, HostPort, java_ip_address, parse_ip_address};
pub use broker::{BrokerNote, Note, NoteKind, PortState, SickBroker, SickReason};
pub use edit_distance::edit_distance;
pub use error_code::{ApiError, ErrorCode};
pub use features::MetadataVersion;
pub use ids::{BrokerEpoch, Epoch, NodeId, Offset, OffsetAndEpoch, PartitionId, ReplicaKey};
pub use one_line::{OneLine, quote};
pub use plural::counted;
pub use principal::Principal;
pub use rng::SplitMix;
pub use scram::ScramMechanism;
pub use security_protocol::SecurityProtocol;
pub use ticket::{CallId, Ticket, Token};
pub use time::{Instant, Now, Timestamp};
pub use uuid::Uuid;

/// The number of voters that an election or a commit needs.
#[must_use]
pub const fn majority(voters: usize) -> usize {
    voters / 2 + 1
}
