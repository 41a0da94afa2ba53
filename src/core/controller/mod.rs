//! The rules of the active controller: `decide(view, soft, request) -> Decision`.
//!
//! A rule reads the working image (which may be ahead of the committed one), the settings and the
//! soft state, and returns records and a reply. It cannot change the image: `node` replays the
//! records on the working image, appends them, and sends the reply once their last offset is
//! committed. A decision without records also waits for the highest pending offset, because it was
//! computed from uncommitted state.
//!
//! [`SoftState`] is the state that is not replicated: heartbeat times, deadlines, the placement
//! seed. It is created anew whenever this node becomes the active controller.

pub(crate) mod activation;
pub mod audit;
pub mod brokers;
pub mod configs;
mod dispatch;
pub mod features;
pub mod levels;
pub mod partitions;
pub mod periodic;
pub mod rehearsal;
mod requests;
mod response_size;
pub mod safeguards;
pub mod security;
mod settings;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod topics;
mod unfinished;
mod view;
pub mod works;

pub use self::view::{Context, View};
use std::hash::Hash;

use indexmap::IndexMap;
use kafka_protocol::protocol::StrBytes;

use self::partitions::elections::Round;
use self::partitions::leaders::ElectionType;
use crate::image::Image;
use crate::records::VersionedRecord;
use crate::types::{ApiError, ErrorCode, Instant, Now, SplitMix};

pub use self::brokers::heartbeat::BrokerRollback;
pub use self::dispatch::{decide, is_refused_at_once, note_undecided};
pub use self::requests::{Reply, Request};
pub use self::settings::Settings;

/// State of the active controller that is not replicated.
pub struct SoftState {
    /// Randomness for placement and ids.
    pub rng: SplitMix,
    /// Broker sessions and the state that brokers reported last.
    pub brokers: brokers::sessions::Sessions,
    /// Default configuration of new topics, for CreateTopics responses.
    pub topic_configs: topics::topic_config_cache::TopicConfigCache,
    /// Leadership changes of brokers that need more than one step.
    pub handovers: brokers::handover::Handovers,
    /// kraftd's own rules.
    pub safeguards: safeguards::Safeguards,
    /// Requests that need more than one step.
    pub works: works::WorkQueue,
    /// When the next NoOp record is due.
    pub noop_due: Instant,
    /// When broker sessions are checked next; none expires before.
    pub fencing_due: Instant,
    /// HMACs of delegation tokens, and the time of the next expiry check.
    pub tokens: security::tokens::Tokens,
    /// Token buckets of `controller_mutation_rate`.
    pub mutations: topics::mutation_quota::Buckets,
    /// Rejected broker registrations that were logged.
    rejections: brokers::rejection_log::RejectionLog,
    /// Periodic preferred leader elections.
    preferred: Round,
    /// Periodic unclean leader elections.
    unclean: Round,
}

impl SoftState {
    /// The state of a controller that becomes active at `now` on `image`; `seed` determines all
    /// random numbers.
    #[must_use]
    pub fn new(settings: &Settings, image: &Image, now: Now, seed: u64) -> Self {
        Self {
            rng: SplitMix::new(seed),
            brokers: brokers::sessions::Sessions::new(image, now.instant),
            topic_configs: topics::topic_config_cache::TopicConfigCache::default(),
            handovers: brokers::handover::Handovers::new(image),
            safeguards: safeguards::Safeguards::new(settings, image, now.instant),
            works: works::WorkQueue::default(),
            noop_due: periodic::noop_due(settings, now.instant),
            fencing_due: now.instant.plus_ms(settings.session_timeout_ms),
            tokens: security::tokens::Tokens::new(settings, now.instant),
            mutations: topics::mutation_quota::Buckets::default(),
            rejections: brokers::rejection_log::RejectionLog::default(),
            preferred: Round::new(ElectionType::Preferred, settings, now.instant),
            unclean: Round::new(ElectionType::Unclean, settings, now.instant),
        }
    }
}

/// The result of a rule.
#[derive(Clone, Debug)]
pub struct Decision {
    /// Records to append, in order.
    pub records: Vec<VersionedRecord>,
    /// The reply to send after the commit. Ignored while `unfinished` is set.
    pub reply: Reply,
    /// True: all records go into one batch. False: the list may be split into several batches.
    pub atomic: bool,
    /// A new kraft.version, which the quorum stores outside of these records.
    pub kraft_version: Option<KraftUpgrade>,
    /// The remaining steps of the request; the records are those of the first one.
    pub unfinished: Option<works::Work>,
}

/// A change of kraft.version. The quorum checks it before any record of the decision is written; if
/// it refuses, the reply is [`features::refused`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KraftUpgrade {
    /// The requested level.
    pub level: u16,
    /// Only check whether the upgrade is possible.
    pub validate_only: bool,
}

impl Decision {
    const fn new(records: Vec<VersionedRecord>, reply: Reply, atomic: bool) -> Self {
        Self {
            records,
            reply,
            atomic,
            kraft_version: None,
            unfinished: None,
        }
    }

    /// All records are written, or none.
    #[must_use]
    pub const fn atomic(records: Vec<VersionedRecord>, reply: Reply) -> Self {
        Self::new(records, reply, true)
    }

    /// Some of the records may be written without the others.
    #[must_use]
    pub const fn loose(records: Vec<VersionedRecord>, reply: Reply) -> Self {
        Self::new(records, reply, false)
    }

    /// A reply without records.
    #[must_use]
    pub const fn only(reply: Reply) -> Self {
        Self::new(Vec::new(), reply, true)
    }

    /// The records of one step of a request, and the remaining work.
    #[must_use]
    fn unfinished(
        records: Vec<VersionedRecord>,
        reply: Reply,
        left: impl Into<works::Work>,
    ) -> Self {
        Self {
            unfinished: Some(left.into()),
            ..Self::loose(records, reply)
        }
    }
}

/// Limit of items in one request, and of records in one atomic decision.
pub const RECORDS_PER_OPERATION_MAX: usize = 10_000;

// The records of a step fit into one batch, so each rescue record stays beside its election.
const _: () = assert!(2 * settings::SLICE <= RECORDS_PER_OPERATION_MAX);

/// Limit of items in a request that processes each item, even if it needs no record. So many take
/// some tens of milliseconds.
pub const ITEMS_MAX: usize = 10 * RECORDS_PER_OPERATION_MAX;

/// Rejects a request with more items than an operation may have records.
fn bounded_items(count: usize) -> Result<(), ApiError> {
    check_limit(count, RECORDS_PER_OPERATION_MAX)
}

/// Rejects a request with more items than [`ITEMS_MAX`].
fn check_item_limit(count: usize) -> Result<(), ApiError> {
    check_limit(count, ITEMS_MAX)
}

/// Rejects an operation with more records than one atomic batch may have.
fn bounded(records: &[VersionedRecord]) -> Result<(), ApiError> {
    check_limit(records.len(), RECORDS_PER_OPERATION_MAX)
}

fn check_limit(count: usize, max: usize) -> Result<(), ApiError> {
    match count > max {
        true => Err(too_large()),
        false => Ok(()),
    }
}

fn too_large() -> ApiError {
    let message = "Unable to perform excessively large batch operation.";
    ApiError::new(ErrorCode::PolicyViolation, message)
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// The error code and message of one item in a response.
fn error_fields(error: Option<ApiError>) -> (i16, Option<StrBytes>) {
    let error = error.unwrap_or_else(|| ErrorCode::None.into());
    (error.code.code(), error.message.map(StrBytes::from_string))
}

/// The items in request order by key; `None` for a key that occurs more than once.
fn unique_items<K: Eq + Hash, T>(items: impl Iterator<Item = (K, T)>) -> IndexMap<K, Option<T>> {
    let mut unique = IndexMap::new();
    for (key, item) in items {
        let entry = unique.entry(key).and_modify(|known| *known = None);
        entry.or_insert(Some(item));
    }
    unique
}
