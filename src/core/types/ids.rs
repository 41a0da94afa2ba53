//! Numeric ids, each with its own type so that they cannot be mixed up.

use std::fmt;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::time::Timestamp;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", self.0)
            }
        }
    };
}

id! {
    /// A broker's or controller's `node.id`. Valid ids are at least 0; -1 on the wire means none.
    ///
    /// A partition's leader and its lists of replicas are plain `i32`, as in Kafka's records.
    NodeId(i32)
}
id! {
    /// A raft epoch (leader epoch of the metadata partition), starting at 0.
    Epoch(i32)
}
id! {
    /// An offset of the metadata log. As the end of a range it is exclusive.
    Offset(i64)
}
id! {
    /// The offset of the record that registered a broker (KIP-631); it fences older incarnations.
    BrokerEpoch(i64)
}
id! {
    /// The index of a partition inside its topic, from 0.
    PartitionId(i32)
}

impl NodeId {
    /// The observers and commands of kraftd draw their ids from here up.
    pub const FIRST_OBSERVER: Self = Self(2_000_000_000);
    /// The wire's "no node" (-1).
    pub const NONE: Self = Self(-1);
}

impl Epoch {
    /// The end of the usable epochs, exclusive. Elections stop before it, requests with a later
    /// epoch are rejected, and files with one prevent the start: no election could follow.
    pub const END: Self = Self(i32::MAX - 1);

    /// Epochs up to here are accepted from any peer. The 2^24 epochs that follow are enough for
    /// years of elections.
    pub const FAR: Self = Self(Self::END.0 - (1 << 24));

    /// Above [`Self::FAR`], a request's epoch may exceed the node's own by this much: elections can
    /// go on, but no peer can jump to the end.
    const STEP: i32 = 256;

    /// No quorum that jumped after a loss has an epoch below this one; see [`Self::jump`].
    pub const JUMP: Self = Self(10_000);

    /// The epoch for a voter that lost its vote: after this one, which is the highest that it has
    /// seen, and after all that began unseen. That is the number of seconds since
    /// [`Timestamp::ORIGIN`]: any fixed distance would repeat when a backup is restored twice.
    ///
    /// # Errors
    /// The clock is obviously wrong. The error has an epoch at a fixed distance.
    pub fn jump(self, now: Timestamp) -> Result<Self, Self> {
        let lowest = Self::JUMP.0.max(self.0.saturating_sub(Self::JUMP.0 / 2));
        match i32::try_from(now.0.saturating_sub(Timestamp::ORIGIN.0) / 1_000) {
            Ok(seconds) if (lowest..Self::FAR.0).contains(&seconds) => {
                Ok(Self(seconds).max(self.next()))
            }
            _ => Err(Self(self.0.saturating_add(Self::JUMP.0))),
        }
    }

    /// The lowest epoch that counts as a [jump](Self::jump) from this one. A recovery waits five
    /// seconds before it gives up a voter, so even a second jump goes that far.
    #[must_use]
    pub fn least_jump(self) -> Self {
        Self::JUMP.max(Self(self.0.saturating_add(5)))
    }

    /// The time at which [`Self::jump`] reaches this epoch.
    pub const fn time(self) -> Timestamp {
        Timestamp(Timestamp::ORIGIN.0 + self.0 as i64 * 1_000)
    }

    /// Whether an election can follow this epoch.
    #[must_use]
    pub const fn has_next(self) -> bool {
        self.next().0 < Self::END.0
    }

    /// Whether a node in this epoch accepts the epoch `claimed` of a request. Any peer can send
    /// requests, so one claim must not use up the epochs.
    #[must_use]
    pub const fn believes(self, claimed: Self) -> bool {
        let near = claimed.0 <= self.0.saturating_add(Self::STEP);
        claimed.0 <= Self::FAR.0 || (near && claimed.0 < Self::END.0)
    }

    /// The epoch after this one. Saturates, so that a peer's `i32::MAX` cannot overflow it.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl Offset {
    /// The start of every log.
    pub const ZERO: Self = Self(0);

    /// The offset after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// The offset `count` records after this one.
    #[must_use]
    pub const fn plus(self, count: i64) -> Self {
        Self(self.0.saturating_add(count))
    }

    /// The offset before this one: the last offset inside a range that ends (exclusively) here.
    #[must_use]
    pub const fn prev(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

/// An end offset (exclusive) with the epoch of the record before it; also the id of a snapshot
/// (KIP-630): the snapshot holds every record below `offset`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OffsetAndEpoch {
    /// The end offset, exclusive.
    pub offset: Offset,
    /// The epoch of the last record below `offset`.
    pub epoch: Epoch,
}

/// Formats the id as in the name of a snapshot file, without the leading zeros.
impl fmt::Display for OffsetAndEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.offset, self.epoch)
    }
}

impl OffsetAndEpoch {
    /// The id of the bootstrap snapshot, `00000000000000000000-0000000000.checkpoint`. It is read
    /// by its own node and never served to another (KIP-853).
    pub const BOOTSTRAP: Self = Self {
        offset: Offset(0),
        epoch: Epoch(0),
    };
}

/// A voter or observer of the metadata partition (KIP-853): its id and the id of the directory that
/// holds its log. A nil directory id means "unknown" and matches any (static quorums).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaKey {
    /// The id of the node.
    pub id: NodeId,
    /// The directory's id, nil when not known.
    pub directory: Uuid,
}

impl ReplicaKey {
    /// Whether this recorded key identifies `replica`. A key without a directory id matches every
    /// replica with its node id.
    #[must_use]
    pub fn names(self, replica: Self) -> bool {
        self.id == replica.id && (self.directory.is_nil() || self.directory == replica.directory)
    }
}

/// The reserved topic id of `__cluster_metadata` (00000000-0000-0000-0000-000000000001), which is
/// also the directory id UNASSIGNED (KIP-858).
pub const METADATA_TOPIC_ID: Uuid = Uuid::from_u128(1);
/// The name of the metadata topic.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// Directory id "not assigned yet" (KIP-858), 0x1.
pub const DIR_UNASSIGNED: Uuid = Uuid::from_u128(1);
/// Directory id "in a lost log directory" (KIP-858), 0x2.
pub const DIR_LOST: Uuid = Uuid::from_u128(2);
/// Directory id "migrating from a release without directory ids" (KIP-858), 0x0.
pub const DIR_MIGRATING: Uuid = Uuid::nil();

/// True for the first 100 uuids, which Kafka reserves and never assigns to a topic or a directory.
#[must_use]
pub const fn is_reserved(id: Uuid) -> bool {
    id.as_u128() < 100
}

/// A uuid as Kafka writes it: 22 characters of URL-safe base64 without padding.
#[must_use]
pub fn base64url(id: Uuid) -> String {
    use base64::Engine as _;
    base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(id.as_bytes())
}

/// Reads what [`base64url`] writes. `None` when `text` is not 16 bytes of URL-safe base64.
#[must_use]
pub fn parse_base64url(text: &str) -> Option<Uuid> {
    use base64::Engine as _;
    let engine = base64::engine::GeneralPurpose::new(
        &base64::alphabet::URL_SAFE,
        base64::engine::GeneralPurposeConfig::new()
            .with_decode_padding_mode(base64::engine::DecodePaddingMode::Indifferent)
            .with_decode_allow_trailing_bits(true),
    );
    let bytes = engine.decode(text).ok()?;
    Uuid::from_slice(&bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const YEAR: i32 = 31_557_600;

    /// The jump from `epoch` at this many seconds since 2025.
    fn jump(epoch: i32, seconds: i64) -> Result<i32, i32> {
        let now = Timestamp(Timestamp::ORIGIN.0 + seconds * 1_000);
        Epoch(epoch).jump(now).map(|it| it.0).map_err(|it| it.0)
    }

    #[test]
    fn jump_follows_a_plausible_clock_and_else_adds_a_fixed_distance() {
        let year = i64::from(YEAR);
        for (case, epoch, seconds, expected) in [
            ("good clock", 7, year, Ok(YEAR)),
            ("after an earlier jump", YEAR, year + 60, Ok(YEAR + 60)),
            ("in the second of a jump", YEAR, year, Ok(YEAR + 1)),
            ("a little behind", YEAR, year - 60, Ok(YEAR + 1)),
            ("far behind", YEAR, year / 2, Err(YEAR + 10_000)),
            ("before 2025", 7, -year, Err(10_007)),
            ("too early to skip ids", 7, 9_999, Err(10_007)),
            ("in 2092", 7, 67 * year, Ok(67 * YEAR)),
            ("at the end of the epochs", 7, 68 * year, Err(10_007)),
            ("beyond 32 bits", 7, 137 * year, Err(10_007)),
            ("no epoch is left", i32::MAX - 5, year, Err(i32::MAX)),
        ] {
            assert_eq!(jump(epoch, seconds), expected, "{case}");
        }
    }

    #[test]
    fn same_backup_restored_later_jumps_above_the_elections_in_between() {
        let first = jump(7, YEAR.into()).unwrap();
        let second = jump(7, i64::from(YEAR) + 60).unwrap();
        assert!(second > first + 59, "{first}, then {second}");
    }
}
