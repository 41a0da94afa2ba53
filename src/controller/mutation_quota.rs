//! The quota for changes of topics (KIP-599): partitions created and deleted per second by a user,
//! a client id or a pair of them. Each has a token bucket. A request may make it negative; later
//! ones must wait.
//!
//! A full bucket equals a new one and can be removed.

use std::collections::BTreeMap;

use sha2::{Digest, Sha256};

use super::quotas::{CLIENT_ID, IP, MUTATION_RATE, USER};
use super::{Context, SoftState, View};
use crate::image::{Image, OrderedMap, QuotaEntity, QuotaValues};
use crate::types::{ApiError, ErrorCode, Instant};

/// The first version of CreateTopics with the error code of this quota. Clients of older versions
/// are delayed instead.
pub(super) const CREATE_TOPICS_STRICT: i16 = 6;
/// The same for DeleteTopics.
pub(super) const DELETE_TOPICS_STRICT: i16 = 5;
/// The same for CreatePartitions.
pub(super) const CREATE_PARTITIONS_STRICT: i16 = 3;

/// Limit of buckets. Above it, the fuller half is removed, whose owners gain least by it.
const BUCKETS_MAX: usize = 4_096;

/// The owner of a bucket; user or client id are empty if the quota does not depend on them.
#[derive(Clone, Copy, Debug)]
struct Owner<'a> {
    user: &'a str,
    client_id: &'a str,
}

/// The hash of an owner. Clients choose names of up to 32 KiB, which would take hundreds of
/// megabytes for all buckets.
type OwnerHash = [u8; 32];

impl Owner<'_> {
    fn hash(self) -> OwnerHash {
        let mut hash = Sha256::new();
        // The length separates the two names.
        hash.update((self.user.len() as u64).to_be_bytes());
        hash.update(self.user);
        hash.update(self.client_id);
        hash.finalize().into()
    }
}

type Quotas = OrderedMap<QuotaEntity, QuotaValues>;

/// The buckets of the active controller.
#[derive(Debug, Default)]
pub struct Buckets {
    buckets: BTreeMap<OwnerHash, Bucket>,
    /// The kinds of quotas in the last image.
    kinds: (Quotas, Kinds),
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    tokens: f64,
    /// Tokens per second, as of the last use.
    rate: f64,
    /// The size of the bucket, as of the last use.
    burst: f64,
    filled: Instant,
}

impl Bucket {
    fn tokens_at(&self, now: Instant) -> f64 {
        let seconds = now.since(self.filled) as f64 / 1_000.0;
        self.burst.min(self.tokens + self.rate * seconds)
    }

    fn is_full(&self, now: Instant) -> bool {
        self.tokens_at(now) >= self.burst
    }
}

/// Which kinds of entities have such a quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Kinds {
    users: bool,
    client_ids: bool,
    pairs: bool,
}

impl Kinds {
    fn of(quotas: &Quotas) -> Self {
        let mut kinds = Self::default();
        for (entity, values) in quotas.iter() {
            if values.contains_key(MUTATION_RATE) && !entity.contains_key(IP) {
                match (entity.contains_key(USER), entity.contains_key(CLIENT_ID)) {
                    (true, true) => kinds.pairs = true,
                    (true, false) => kinds.users = true,
                    (false, true) => kinds.client_ids = true,
                    (false, false) => {}
                }
            }
        }
        kinds
    }

    /// The owner of the bucket that a request of `user` with `client_id` uses; `None` without
    /// quotas.
    fn owner<'a>(self, quotas: &Quotas, user: &'a str, client_id: &'a str) -> Option<Owner<'a>> {
        let both = Owner { user, client_id };
        let only_user = Owner {
            client_id: "",
            ..both
        };
        let only_client = Owner { user: "", ..both };
        match (self.users, self.client_ids, self.pairs) {
            (false, false, false) => return None,
            (true, false, false) => return Some(only_user),
            (false, true, false) => return Some(only_client),
            (false, false, true) => return Some(both),
            _ => {}
        }
        // With several kinds, the most specific quota decides.
        let has = |user, client| rate(quotas, user, client).is_some();
        let (some_user, some_client) = (Some(Some(user)), Some(Some(client_id)));
        Some(if has(some_user, some_client) || has(some_user, ANY) {
            both
        } else if has(some_user, None) {
            only_user
        } else if has(ANY, some_client) || has(ANY, ANY) {
            both
        } else if has(ANY, None) {
            only_user
        } else {
            only_client
        })
    }
}

/// The user or client id of an entity: missing, the default, or a name.
type Part<'a> = Option<Option<&'a str>>;

/// The default entity.
const ANY: Part<'static> = Some(None);

fn rate(quotas: &Quotas, user: Part<'_>, client_id: Part<'_>) -> Option<f64> {
    let mut entity = QuotaEntity::new();
    for (kind, part) in [(USER, user), (CLIENT_ID, client_id)] {
        if let Some(name) = part {
            entity.insert(kind.to_owned(), name.map(str::to_owned));
        }
    }
    quotas.get(&entity)?.get(MUTATION_RATE).copied()
}

/// The rate of a bucket: that of the most specific quota.
fn rate_of(quotas: &Quotas, Owner { user, client_id }: Owner<'_>) -> Option<f64> {
    let some_user: Part<'_> = (!user.is_empty()).then_some(Some(user));
    let some_client: Part<'_> = (!client_id.is_empty()).then_some(Some(client_id));
    let default_user = some_user.and(ANY);
    let default_client = some_client.and(ANY);
    if some_user.is_none() && some_client.is_none() {
        return None;
    }
    rate(quotas, some_user, some_client)
        .or_else(|| rate(quotas, some_user, default_client))
        .or_else(|| rate(quotas, default_user, some_client))
        .or_else(|| rate(quotas, default_user, default_client))
}

impl Buckets {
    fn kinds(&mut self, image: &Image) -> Kinds {
        let (quotas, kinds) = &mut self.kinds;
        if !quotas.is_same(image.quotas()) {
            *quotas = image.quotas().clone();
            *kinds = Kinds::of(quotas);
        }
        *kinds
    }

    /// The bucket with the current rate and level.
    fn bucket(&mut self, limit: &Limit, now: Instant) -> &mut Bucket {
        if !self.buckets.contains_key(&limit.owner) && self.buckets.len() >= BUCKETS_MAX {
            self.remove_fullest(now);
        }
        let bucket = self.buckets.entry(limit.owner).or_insert(Bucket {
            tokens: limit.burst,
            rate: limit.rate,
            burst: limit.burst,
            filled: now,
        });
        // As in Java, a changed rate applies from the last use on.
        bucket.rate = limit.rate;
        bucket.burst = limit.burst;
        bucket.tokens = bucket.tokens_at(now);
        bucket.filled = now;
        bucket
    }

    fn remove_fullest(&mut self, now: Instant) {
        self.buckets.retain(|_, bucket| !bucket.is_full(now));
        if self.buckets.len() < BUCKETS_MAX {
            return;
        }
        let fill = |bucket: &Bucket| bucket.tokens_at(now) / bucket.burst;
        let mut fills: Vec<f64> = self.buckets.values().map(fill).collect();
        fills.sort_by(f64::total_cmp);
        let median = fills[fills.len() / 2];
        self.buckets.retain(|_, bucket| fill(bucket) < median);
        // All have the same level.
        if self.buckets.len() >= BUCKETS_MAX {
            self.buckets.clear();
        }
    }
}

#[derive(Clone, Debug)]
struct Limit {
    owner: OwnerHash,
    rate: f64,
    burst: f64,
}

impl Limit {
    fn of(view: &View<'_>, buckets: &mut Buckets, context: &Context) -> Option<Self> {
        // As in Java, quotas apply after their commit.
        let kinds = buckets.kinds(view.committed);
        let (quotas, settings) = (view.committed.quotas(), view.settings);
        let owner = kinds.owner(quotas, &context.principal.name, &context.client_id)?;
        let rate = rate_of(quotas, owner);
        let owner = owner.hash();
        let Some(rate) = rate else {
            // A later quota starts with a full bucket.
            buckets.buckets.remove(&owner);
            return None;
        };
        Some(Self {
            owner,
            rate,
            burst: f64::from(settings.quota_windows)
                * f64::from(settings.quota_window_seconds)
                * rate,
        })
    }
}

/// Charges one request and computes how long its client must wait.
#[derive(Debug)]
pub(super) struct Meter {
    limit: Option<Limit>,
    /// Whether requests above the quota are rejected; otherwise the client is delayed.
    strict: bool,
    throttle_ms: i32,
}

impl Meter {
    /// The meter of a request. It is strict from version `strict_since` on.
    pub(super) fn new(
        view: &View<'_>,
        soft: &mut SoftState,
        context: &Context,
        version: i16,
        strict_since: i16,
    ) -> Self {
        Self {
            limit: Limit::of(view, &mut soft.mutations, context),
            strict: version >= strict_since,
            throttle_ms: 0,
        }
    }

    /// Charges the creation or deletion of `partitions`.
    ///
    /// # Errors
    /// `THROTTLING_QUOTA_EXCEEDED` if earlier requests have exceeded the quota.
    pub(super) fn charge(
        &mut self,
        view: &View<'_>,
        soft: &mut SoftState,
        partitions: usize,
    ) -> Result<(), ApiError> {
        let Some(limit) = &self.limit else {
            return Ok(());
        };
        let bucket = soft.mutations.bucket(limit, view.now.instant);
        let rate = limit.rate;
        let wait = |tokens: f64| {
            // Rounded as in Java.
            (-tokens / rate * 1_000.0 + 0.5).floor() as i32
        };
        if self.strict && bucket.tokens < 0.0 {
            self.throttle_ms = wait(bucket.tokens);
            return Err(ErrorCode::ThrottlingQuotaExceeded.into());
        }
        bucket.tokens -= partitions as f64;
        if !self.strict && bucket.tokens < 0.0 {
            self.throttle_ms = wait(bucket.tokens);
        }
        Ok(())
    }

    /// The `ThrottleTimeMs` of the response.
    pub(super) const fn throttle_time_ms(&self) -> i32 {
        self.throttle_ms
    }
}

#[cfg(test)]
mod tests;
