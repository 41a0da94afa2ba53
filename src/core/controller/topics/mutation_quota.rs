//! The controller mutation quota (KIP-599): how many partitions a user, a client id or a pair of
//! them may create and delete per second. Each such owner has a token bucket. A request may
//! overdraw the bucket; later requests must then wait.
//!
//! A full bucket can be removed without any effect, because a new bucket starts full.

use std::collections::BTreeMap;

use sha2::{Digest, Sha256};

use crate::controller::configs::quota_names::{CLIENT_ID, IP, MUTATION_RATE, USER};
use crate::controller::{Context, View};
use crate::image::{Image, OrderedMap, QuotaEntity, QuotaValues};
use crate::types::{ApiError, ErrorCode, Instant};

/// The first version of CreateTopics that has the error THROTTLING_QUOTA_EXCEEDED. Clients of older
/// versions are delayed instead.
pub(super) const CREATE_TOPICS_FIRST_STRICT_VERSION: i16 = 6;
/// The first version of DeleteTopics that has the error THROTTLING_QUOTA_EXCEEDED.
pub(super) const DELETE_TOPICS_FIRST_STRICT_VERSION: i16 = 5;
/// The first version of CreatePartitions that has the error THROTTLING_QUOTA_EXCEEDED.
pub(super) const CREATE_PARTITIONS_FIRST_STRICT_VERSION: i16 = 3;

/// The maximum number of token buckets. At this limit the fuller half is removed, because their
/// owners gain least from a new, full bucket.
const BUCKETS_MAX: usize = 4_096;

/// The owner of a token bucket. The user or the client id is empty if the quota does not depend on
/// it.
#[derive(Clone, Copy, Debug)]
struct BucketOwner<'a> {
    user: &'a str,
    client_id: &'a str,
}

/// The hash of a bucket's user and client id. It is stored in place of the names, because clients
/// choose names of up to 32 KiB, which could take hundreds of megabytes for all buckets.
type OwnerHash = [u8; 32];

impl BucketOwner<'_> {
    fn hash(self) -> OwnerHash {
        let mut hash = Sha256::new();
        // The length prefix keeps ("ab", "c") and ("a", "bc") from having the same hash.
        hash.update((self.user.len() as u64).to_be_bytes());
        hash.update(self.user);
        hash.update(self.client_id);
        hash.finalize().into()
    }
}

type Quotas = OrderedMap<QuotaEntity, QuotaValues>;

/// The token buckets of the mutation quota on the active controller.
#[derive(Debug, Default)]
pub struct MutationBuckets {
    buckets: BTreeMap<OwnerHash, Bucket>,
    /// The quotas as last read from an image, and the number of mutation quotas among them for each
    /// entity type.
    cached_counts: (Quotas, EntityCounts),
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    tokens: f64,
    /// The refill rate in tokens per second, as of the bucket's last use.
    rate: f64,
    /// The capacity of the bucket in tokens, as of its last use.
    burst: f64,
    refilled_at: Instant,
}

impl Bucket {
    fn tokens_at(&self, now: Instant) -> f64 {
        let seconds = now.since(self.refilled_at) as f64 / 1_000.0;
        self.burst.min(self.tokens + self.rate * seconds)
    }

    fn is_full(&self, now: Instant) -> bool {
        self.tokens_at(now) >= self.burst
    }
}

/// How many users, client ids, and pairs of both have a mutation quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct EntityCounts {
    users: isize,
    client_ids: isize,
    user_client_pairs: isize,
}

impl EntityCounts {
    /// Updates the counts from the `old` quotas to the `new` ones. It reads only the entities that
    /// the two maps do not share.
    fn update(&mut self, old: &Quotas, new: &Quotas) {
        for (quotas, other_quotas, sign) in [(old, new, -1), (new, old, 1)] {
            for (entity, values) in quotas.unshared(other_quotas) {
                if values.contains_key(MUTATION_RATE) && !entity.contains_key(IP) {
                    match (entity.contains_key(USER), entity.contains_key(CLIENT_ID)) {
                        (true, true) => self.user_client_pairs += sign,
                        (true, false) => self.users += sign,
                        (false, true) => self.client_ids += sign,
                        (false, false) => {}
                    }
                }
            }
        }
    }

    /// The owner of the bucket that a request of `user` with `client_id` uses, or `None` if there
    /// are no mutation quotas.
    fn bucket_owner<'a>(
        self,
        quotas: &Quotas,
        user: &'a str,
        client_id: &'a str,
    ) -> Option<BucketOwner<'a>> {
        let user_and_client = BucketOwner { user, client_id };
        let user_only_owner = BucketOwner {
            client_id: "",
            ..user_and_client
        };
        let client_only_owner = BucketOwner {
            user: "",
            ..user_and_client
        };

        // If all mutation quotas have the same entity type, the bucket's owner has that type too.
        match (
            self.users > 0,
            self.client_ids > 0,
            self.user_client_pairs > 0,
        ) {
            (false, false, false) => return None,
            (true, false, false) => return Some(user_only_owner),
            (false, true, false) => return Some(client_only_owner),
            (false, false, true) => return Some(user_and_client),
            _ => {}
        }

        // With several entity types, the owner has the type of the most specific matching quota.
        let has_quota = |user, client| configured_rate(quotas, user, client).is_some();
        let this_user = Some(Some(user));
        let this_client = Some(Some(client_id));
        Some(
            if has_quota(this_user, this_client) || has_quota(this_user, DEFAULT_ENTITY) {
                user_and_client
            } else if has_quota(this_user, None) {
                user_only_owner
            } else if has_quota(DEFAULT_ENTITY, this_client)
                || has_quota(DEFAULT_ENTITY, DEFAULT_ENTITY)
            {
                user_and_client
            } else if has_quota(DEFAULT_ENTITY, None) {
                user_only_owner
            } else {
                client_only_owner
            },
        )
    }
}

/// The user or the client id of a quota entity: `None` if the entity lacks this part, `Some(None)`
/// for the default, or else the name.
type EntityPart<'a> = Option<Option<&'a str>>;

/// The default user or client id, whose quota applies to those without their own.
const DEFAULT_ENTITY: EntityPart<'static> = Some(None);

/// The mutation rate that is configured for exactly this entity.
fn configured_rate(
    quotas: &Quotas,
    user: EntityPart<'_>,
    client_id: EntityPart<'_>,
) -> Option<f64> {
    let mut entity = QuotaEntity::new();
    for (kind, part) in [(USER, user), (CLIENT_ID, client_id)] {
        if let Some(name) = part {
            entity.insert(kind.to_owned(), name.map(str::to_owned));
        }
    }
    quotas.get(&entity)?.get(MUTATION_RATE).copied()
}

/// The refill rate of an owner's bucket: the rate of the most specific matching quota.
fn effective_rate(
    quotas: &Quotas,
    BucketOwner { user, client_id }: BucketOwner<'_>,
) -> Option<f64> {
    let this_user: EntityPart<'_> = (!user.is_empty()).then_some(Some(user));
    let this_client: EntityPart<'_> = (!client_id.is_empty()).then_some(Some(client_id));
    let default_user = this_user.and(DEFAULT_ENTITY);
    let default_client = this_client.and(DEFAULT_ENTITY);
    if this_user.is_none() && this_client.is_none() {
        return None;
    }

    configured_rate(quotas, this_user, this_client)
        .or_else(|| configured_rate(quotas, this_user, default_client))
        .or_else(|| configured_rate(quotas, default_user, this_client))
        .or_else(|| configured_rate(quotas, default_user, default_client))
}

impl MutationBuckets {
    /// The entity counts of the quotas in `image`. The cached counts are updated if the quotas have
    /// changed.
    fn refresh_entity_counts(&mut self, image: &Image) -> EntityCounts {
        let (quotas, counts) = &mut self.cached_counts;
        if !quotas.is_same(image.quotas()) {
            counts.update(quotas, image.quotas());
            *quotas = image.quotas().clone();
        }
        *counts
    }

    /// Refills the bucket of the quota's owner up to `now`, and returns it. A new bucket is full.
    fn refill_bucket(&mut self, quota: &AppliedQuota, now: Instant) -> &mut Bucket {
        if !self.buckets.contains_key(&quota.owner) && self.buckets.len() >= BUCKETS_MAX {
            self.remove_fullest(now);
        }

        let bucket = self.buckets.entry(quota.owner).or_insert(Bucket {
            tokens: quota.burst,
            rate: quota.rate,
            burst: quota.burst,
            refilled_at: now,
        });

        // As in the Java controller, a changed rate also applies to the time since the bucket's
        // last use.
        bucket.rate = quota.rate;
        bucket.burst = quota.burst;
        bucket.tokens = bucket.tokens_at(now);
        bucket.refilled_at = now;
        bucket
    }

    /// Makes room for new buckets: removes the full ones and, if that is not enough, the fuller
    /// half.
    fn remove_fullest(&mut self, now: Instant) {
        self.buckets.retain(|_, bucket| !bucket.is_full(now));
        if self.buckets.len() < BUCKETS_MAX {
            return;
        }

        let fill_ratio = |bucket: &Bucket| bucket.tokens_at(now) / bucket.burst;
        let mut fill_ratios: Vec<f64> = self.buckets.values().map(fill_ratio).collect();
        fill_ratios.sort_by(f64::total_cmp);
        let median = fill_ratios[fill_ratios.len() / 2];
        self.buckets.retain(|_, bucket| fill_ratio(bucket) < median);

        // As a last resort, the limit is kept by removing all buckets.
        if self.buckets.len() >= BUCKETS_MAX {
            self.buckets.clear();
        }
    }
}

/// The mutation quota that applies to one request.
#[derive(Clone, Debug)]
struct AppliedQuota {
    owner: OwnerHash,
    rate: f64,
    burst: f64,
}

impl AppliedQuota {
    fn of(view: &View<'_>, buckets: &mut MutationBuckets, context: &Context) -> Option<Self> {
        if !view.settings.has_mutation_quota {
            return None;
        }

        // As in the Java controller, a quota applies only once it is committed.
        let entity_counts = buckets.refresh_entity_counts(view.committed);
        let quotas = view.committed.quotas();
        let owner =
            entity_counts.bucket_owner(quotas, &context.principal.name, &context.client_id)?;
        let rate = effective_rate(quotas, owner);
        let owner = owner.hash();
        let Some(rate) = rate else {
            // The owner has no quota any more. If it gets one later, it starts with a full bucket.
            buckets.buckets.remove(&owner);
            return None;
        };

        let settings = view.settings;
        Some(Self {
            owner,
            rate,
            burst: f64::from(settings.quota_window_count)
                * f64::from(settings.quota_window_seconds)
                * rate,
        })
    }
}

/// Charges one request to its mutation quota, and computes how long its client must wait.
#[derive(Debug)]
pub(super) struct QuotaMeter {
    quota: Option<AppliedQuota>,
    /// Whether requests above the quota are rejected; otherwise the client is delayed.
    is_strict: bool,
    throttle_ms: i32,
}

impl QuotaMeter {
    /// Creates the meter for one request. If `is_strict`, a request above the quota is rejected
    /// instead of delayed.
    pub(super) fn new(
        view: &View<'_>,
        buckets: &mut MutationBuckets,
        context: &Context,
        is_strict: bool,
    ) -> Self {
        Self {
            quota: AppliedQuota::of(view, buckets, context),
            is_strict,
            throttle_ms: 0,
        }
    }

    /// Charges the creation or deletion of `partition_count` partitions to the quota.
    ///
    /// # Errors
    /// `THROTTLING_QUOTA_EXCEEDED` if earlier requests have exceeded the quota.
    pub(super) fn charge(
        &mut self,
        view: &View<'_>,
        buckets: &mut MutationBuckets,
        partition_count: usize,
    ) -> Result<(), ApiError> {
        let Some(quota) = &self.quota else {
            return Ok(());
        };
        let bucket = buckets.refill_bucket(quota, view.now.instant);
        // The time until the bucket is back at 0 tokens, rounded as in the Java controller.
        let throttle_ms_for = |tokens: f64| (-tokens / quota.rate * 1_000.0 + 0.5).floor() as i32;

        if self.is_strict && bucket.tokens < 0.0 {
            self.throttle_ms = throttle_ms_for(bucket.tokens);
            return Err(ErrorCode::ThrottlingQuotaExceeded.into());
        }

        // A request may overdraw the bucket. Otherwise a request larger than the bucket's capacity
        // could never succeed.
        bucket.tokens -= partition_count as f64;
        if !self.is_strict && bucket.tokens < 0.0 {
            self.throttle_ms = throttle_ms_for(bucket.tokens);
        }
        Ok(())
    }

    /// The `ThrottleTimeMs` of the response.
    pub(super) const fn throttle_time_ms(&self) -> i32 {
        self.throttle_ms
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages as km;
    use kafka_protocol::messages::create_topics_request::CreatableTopic;

    use super::*;
    use crate::controller::Request;
    use crate::controller::tests::{World, partition, reply};
    use crate::records::{ClientQuotaRecord, EntityData, Record};
    use crate::types::Uuid;

    const PARTS: [&str; 2] = [USER, CLIENT_ID];

    /// Sets or removes the rate of an entity: `-` for a missing part, `*` for the default.
    fn set(world: &mut World, parts: [&str; 2], rate: Option<f64>) {
        let entity = PARTS.iter().zip(parts).filter(|(_, name)| *name != "-");
        let record = ClientQuotaRecord {
            entity: entity
                .map(|(kind, name)| EntityData {
                    entity_type: (*kind).to_owned(),
                    entity_name: (name != "*").then(|| name.to_owned()),
                    ..EntityData::default()
                })
                .collect(),
            key: MUTATION_RATE.into(),
            value: rate.unwrap_or_default(),
            remove: rate.is_none(),
            ..ClientQuotaRecord::default()
        };
        world.replay(&Record::ClientQuota(record).at(0));
    }

    fn client(user: &str, client_id: &str) -> Context {
        let mut context = Context::default();
        context.principal.name = user.to_owned();
        context.client_id = client_id.to_owned();
        context
    }

    /// Processes the charges of one line of the table. Returns the line with the results.
    fn charged(world: &mut World, cells: &[&str]) -> Vec<String> {
        let [user, client_id, mode, charges @ .., _] = cells else {
            panic!("{cells:?}")
        };
        let context = client(user, client_id);
        let version = i16::from(*mode == "strict");
        let mut results: Vec<String> = cells[..3].iter().map(|cell| (*cell).to_owned()).collect();
        world.rule(|view, soft| {
            let mut meter =
                QuotaMeter::new(view, &mut soft.mutation_buckets, &context, version >= 1);
            for charge in charges {
                let partitions = charge.split(' ').next().unwrap();
                let outcome = meter.charge(
                    view,
                    &mut soft.mutation_buckets,
                    partitions.parse().unwrap(),
                );
                let word = match outcome {
                    Ok(()) => "ok",
                    Err(error) => {
                        assert_eq!(error, ErrorCode::ThrottlingQuotaExceeded.into());
                        "refused"
                    }
                };
                results.push(format!("{partitions} {word}"));
            }
            results.push(meter.throttle_time_ms().to_string());
        });
        results
    }

    #[test]
    fn charges_equal_recorded_java_quotas() {
        let traces = include_str!("../../../../fixtures/4.4.0/quotas/mutations.tsv");
        let mut world = World::empty();
        let mut charges = 0;
        for (at, line) in traces.lines().enumerate() {
            let cells: Vec<&str> = line.split('\t').collect();
            match cells[..] {
                ["start", windows, seconds] => {
                    world = World::at_level(33);
                    world.settings.quota_window_count = windows.parse().unwrap();
                    world.settings.quota_window_seconds = seconds.parse().unwrap();
                }
                [ms, "quota", user, client_id, rate] => {
                    world.now_ms = ms.parse().unwrap();
                    set(&mut world, [user, client_id], rate.parse().ok());
                }
                [ms, "charge", ref rest @ ..] => {
                    world.now_ms = ms.parse().unwrap();
                    assert_eq!(charged(&mut world, rest), rest, "line {}", at + 1);
                    charges += 1;
                }
                _ => panic!("{line}"),
            }
        }
        assert!(charges > 4_000);
    }

    #[test]
    fn quotas_of_other_entities_do_not_apply() {
        let mut world = World::at_level(33);
        set(&mut world, ["bob", "-"], Some(1.0));
        let results = charged(
            &mut world,
            &["alice", "app", "strict", "9000 ok", "9000 ok", "0"],
        );
        assert_eq!(results[3..], ["9000 ok", "9000 ok", "0"]);
        assert!(world.soft.mutation_buckets.buckets.is_empty());
    }

    #[test]
    fn no_quota_applies_with_the_callback_of_strimzi() {
        let mut world = World::at_level(33);
        let (key, class) = crate::keys::STRIMZI_QUOTAS;
        let read = crate::controller::Settings::read([(key.into(), class.into())].into());
        world.settings.has_mutation_quota = read.has_mutation_quota;
        set(&mut world, ["bob", "-"], Some(1.0));
        let cells = ["bob", "app", "strict", "9000 ok", "9000 ok", "0"];
        assert_eq!(charged(&mut world, &cells), cells);
    }

    #[test]
    fn number_of_buckets_is_limited() {
        let mut world = World::at_level(33);
        set(&mut world, ["-", "*"], Some(1.0));
        for id in 0..3 * BUCKETS_MAX {
            let id = format!("client-{id}");
            charged(&mut world, &["alice", &id, "strict", "12 ok", "0"]);
            if id == "client-5" {
                charged(&mut world, &["alice", &id, "permissive", "5000 ok", "0"]);
            }
            assert!(world.soft.mutation_buckets.buckets.len() <= BUCKETS_MAX);
        }
        let results = charged(
            &mut world,
            &["alice", "client-5", "strict", "1 refused", "0"],
        );
        assert_eq!(results[3], "1 refused");
        // Full buckets are removed first.
        world.now_ms += 100_000;
        charged(&mut world, &["alice", "new", "strict", "1 ok", "0"]);
        assert!(world.soft.mutation_buckets.buckets.len() <= BUCKETS_MAX);
    }

    #[test]
    fn long_names_do_not_enlarge_buckets() {
        let mut world = World::at_level(33);
        set(&mut world, ["*", "*"], Some(1.0));
        let long = |end: String| format!("{:x<32760}{end}", "");
        let charge = |world: &mut World, user: &str, client_id: &str, result: &str| {
            let cells = [user, client_id, "strict", result, "0"];
            assert_eq!(charged(world, &cells)[3], result);
        };
        for number in 0..40 {
            let (user, client_id) = (long(number.to_string()), long(format!("c{number}")));
            charge(&mut world, &user, &client_id, "12 ok");
        }
        let buckets = &world.soft.mutation_buckets.buckets;
        assert_eq!(buckets.len(), 40);
        assert!(buckets.keys().all(|owner| owner.len() == 32));
        // Different owners have different buckets.
        charge(
            &mut world,
            &long("7".into()),
            &long("c7".into()),
            "12 refused",
        );
        charge(&mut world, "ab", "c", "12 ok");
        charge(&mut world, "a", "bc", "12 ok");
        charge(&mut world, "ab", "c", "12 refused");
    }

    #[test]
    fn invalid_rates_do_not_panic() {
        for rate in [0.0, -1.0, f64::NAN, f64::INFINITY, f64::MIN_POSITIVE] {
            let mut world = World::at_level(33);
            set(&mut world, ["*", "-"], Some(rate));
            for id in 0..=BUCKETS_MAX {
                let id = format!("user-{id}");
                charged(&mut world, &[&id, "app", "strict", "12 ok", "1 ok", "0"]);
            }
        }
    }

    /// A request for topics with these numbers of partitions.
    fn topics(names: &[(&'static str, i32)]) -> km::CreateTopicsRequest {
        let topic = |(name, partitions): &(&'static str, i32)| {
            CreatableTopic::default()
                .with_name(km::TopicName((*name).into()))
                .with_num_partitions(*partitions)
                .with_replication_factor(1)
        };
        km::CreateTopicsRequest::default().with_topics(names.iter().map(topic).collect())
    }

    /// The error codes and the throttle time of a CreateTopics request.
    fn created(
        world: &mut World,
        version: i16,
        request: km::CreateTopicsRequest,
    ) -> (Vec<i16>, i32) {
        let request = Request::CreateTopics(request);
        let reply = reply!(world.run(version, request).unwrap(), CreateTopics);
        for topic in &reply.topics {
            assert_eq!(topic.error_message, None);
        }
        let codes = reply.topics.iter().map(|topic| topic.error_code).collect();
        (codes, reply.throttle_time_ms)
    }

    /// As in Kafka's ControllerMutationQuotaTest: a rate of 2 in windows of 11 seconds.
    #[test]
    fn quota_rejects_or_delays_new_topics_by_version() {
        let rejected = ErrorCode::ThrottlingQuotaExceeded.code();
        for (version, second) in [(6, rejected), (5, 0)] {
            let mut world = World::with_brokers(&[2]);
            world.context = client("alice", "app");
            set(&mut world, ["alice", "-"], Some(2.0));
            let (codes, wait) = created(&mut world, version, topics(&[("a", 30), ("b", 30)]));
            assert_eq!(codes, [0, second]);
            // The bucket of 22 tokens is at -8 after the first topic, at -38 after the second one.
            assert_eq!(wait, if version == 6 { 4_000 } else { 19_000 });
            // Rejected topics are not charged.
            world.now_ms += 4_001;
            let (codes, wait) = created(&mut world, 7, topics(&[("c", 1)]));
            assert_eq!(
                (codes, wait > 0),
                (vec![[0, rejected][usize::from(second == 0)]], second == 0)
            );
        }
    }

    #[test]
    fn validation_is_charged() {
        let mut world = World::with_brokers(&[2]);
        world.context = client("alice", "app");
        set(&mut world, ["*", "*"], Some(1.0));
        let request = || topics(&[("a", 20)]).with_validate_only(true);
        assert_eq!(created(&mut world, 7, request()), (vec![0], 0));
        let (codes, wait) = created(&mut world, 7, request());
        assert_eq!((codes, wait), (vec![89], 9_000));
    }

    #[test]
    fn deletions_and_new_partitions_are_charged() {
        let mut world = World::with_brokers(&[2]);
        world.context = client("alice", "app");
        for (at, name) in ["a", "b"].into_iter().enumerate() {
            let partitions = vec![partition(&[2], &[2], 2); 30];
            world.topic(name, Uuid::from_u128(at as u128 + 1), partitions);
        }
        set(&mut world, ["-", "app"], Some(2.0));
        let names = ["a", "b"].map(|name| km::TopicName(name.into()));
        let delete = km::DeleteTopicsRequest::default().with_topic_names(names.into());
        for (version, codes, wait) in [(5, [0, 89], 4_000), (4, [0, 0], 19_000)] {
            world.soft.mutation_buckets = MutationBuckets::default();
            let request = Request::DeleteTopics(delete.clone());
            let reply = reply!(world.decide(version, request).unwrap().reply, DeleteTopics);
            let mut results: Vec<i16> = reply.responses.iter().map(|it| it.error_code).collect();
            results.sort_unstable();
            assert_eq!((&results[..], reply.throttle_time_ms), (&codes[..], wait));
        }
        let grow = |name: &str| {
            km::create_partitions_request::CreatePartitionsTopic::default()
                .with_name(km::TopicName(name.to_owned().into()))
                .with_count(60)
                .with_assignments(None)
        };
        let grow = km::CreatePartitionsRequest::default().with_topics(vec![grow("a"), grow("b")]);
        for (version, codes, wait) in [(3, [0, 89], 4_000), (2, [0, 0], 19_000)] {
            world.soft.mutation_buckets = MutationBuckets::default();
            let request = Request::CreatePartitions(grow.clone());
            let reply = world.decide(version, request).unwrap().reply;
            assert_eq!(reply.throttle_time_ms(), wait as u32);
            let results = reply!(reply, CreatePartitions).results;
            let results: Vec<i16> = results.iter().map(|it| it.error_code).collect();
            assert_eq!(results, codes);
        }
    }
}
