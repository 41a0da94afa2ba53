//! The quota for changes of topics (KIP-599): partitions created and deleted per second by a user,
//! a client id or a pair of them. Each has a token bucket. A request may make it negative; later
//! ones must wait.
//!
//! A full bucket equals a new one and can be removed.

use std::collections::BTreeMap;

use sha2::{Digest, Sha256};

use crate::controller::configs::quota_names::{CLIENT_ID, IP, MUTATION_RATE, USER};
use crate::controller::{Context, View};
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

/// How many entities of each kind have such a quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Kinds {
    users: isize,
    client_ids: isize,
    pairs: isize,
}

impl Kinds {
    /// Reads only the entities that the two maps do not share.
    fn update(&mut self, old: &Quotas, new: &Quotas) {
        for (quotas, other, sign) in [(old, new, -1), (new, old, 1)] {
            for (entity, values) in quotas.unshared(other) {
                if values.contains_key(MUTATION_RATE) && !entity.contains_key(IP) {
                    match (entity.contains_key(USER), entity.contains_key(CLIENT_ID)) {
                        (true, true) => self.pairs += sign,
                        (true, false) => self.users += sign,
                        (false, true) => self.client_ids += sign,
                        (false, false) => {}
                    }
                }
            }
        }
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
        match (self.users > 0, self.client_ids > 0, self.pairs > 0) {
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
            kinds.update(quotas, image.quotas());
            *quotas = image.quotas().clone();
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
        if !view.settings.has_mutation_quota {
            return None;
        }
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
        buckets: &mut Buckets,
        context: &Context,
        version: i16,
        strict_since: i16,
    ) -> Self {
        Self {
            limit: Limit::of(view, buckets, context),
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
        buckets: &mut Buckets,
        partitions: usize,
    ) -> Result<(), ApiError> {
        let Some(limit) = &self.limit else {
            return Ok(());
        };
        let bucket = buckets.bucket(limit, view.now.instant);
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
            let mut meter = Meter::new(view, &mut soft.mutations, &context, version, 1);
            for charge in charges {
                let partitions = charge.split(' ').next().unwrap();
                let outcome = meter.charge(view, &mut soft.mutations, partitions.parse().unwrap());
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
                    world.settings.quota_windows = windows.parse().unwrap();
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
        assert!(world.soft.mutations.buckets.is_empty());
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
            assert!(world.soft.mutations.buckets.len() <= BUCKETS_MAX);
        }
        let results = charged(
            &mut world,
            &["alice", "client-5", "strict", "1 refused", "0"],
        );
        assert_eq!(results[3], "1 refused");
        // Full buckets are removed first.
        world.now_ms += 100_000;
        charged(&mut world, &["alice", "new", "strict", "1 ok", "0"]);
        assert!(world.soft.mutations.buckets.len() <= BUCKETS_MAX);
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
        let buckets = &world.soft.mutations.buckets;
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
            world.soft.mutations = Buckets::default();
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
            world.soft.mutations = Buckets::default();
            let request = Request::CreatePartitions(grow.clone());
            let reply = world.decide(version, request).unwrap().reply;
            assert_eq!(reply.throttle_time_ms(), wait as u32);
            let results = reply!(reply, CreatePartitions).results;
            let results: Vec<i16> = results.iter().map(|it| it.error_code).collect();
            assert_eq!(results, codes);
        }
    }
}
