//! Checks whether the effective configs of a broker match the metadata log. They can differ because
//! a broker can keep the configs of a deleted topic, restore a removed config from its snapshot, or
//! reject all cluster-wide configs at startup.
//!
//! A broker may just be behind, so a difference is reported only once a second query confirms it.
//! By that query, the broker must have applied all records that the log had at the first query.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kraftd_common::backoff::Backoff;
use kraftd_common::layers::{Description, Layers, Place, Question};
use kraftd_common::reason::{Permission, Reason};
use kraftd_core::controller::configs::releases::why_unreadable;
use kraftd_core::image::{ConfigMap, ConfigResource, Image};
use kraftd_core::keys::{self, BROKER, Key, Mode, TOPIC};
use kraftd_core::types::{ErrorCode, Instant, NodeId};

use super::defaults::{self, TopicDefaults};
use super::job::{Outcome, Pace, Task};
use super::poll::{BrokerPoll, MeasuringWait, PollContext};
use crate::facts::broker::{BrokerFacts, ConfigDifference};
use crate::facts::fact::Fact;
use crate::facts::subject::Subject;

/// The time that a broker gets to apply a config change. The broker's metadata shows a change
/// before the change takes effect.
const SETTLE_DELAY_MS: u64 = 2_000;
/// The interval at which a config difference is checked again, after the first recheck.
const REREAD_INTERVAL_MS: u64 = 10_000;
/// The time from the end of one scan of all topics on a broker to the start of the next scan.
const SCAN_INTERVAL_MS: u64 = 60_000;
/// The interval between two queries of the broker-level configs.
const BROKER_CONFIGS_INTERVAL_MS: u64 = 3_600_000;
/// The maximum number of topics in one query at the steady pace of a controller or observer.
const STEADY_TOPICS_PER_QUERY_MAX: usize = 50;
/// The minimum time between two config queries by a controller or observer, across all brokers.
const QUERY_SPACING_MS: u64 = 1_000;
/// The most topics in one query of a command.
const QUICK_TOPICS_PER_QUERY_MAX: usize = 250;
/// For one broker, the most topics with config differences that are tracked, and the most
/// differences that are reported. This limits memory use and the size of the quorum leader's
/// report.
const DIFFERENCES_MAX: usize = 20;
const VALUE_CHARS_MAX: usize = 200;
impl ConfigDifference {
    fn is_same(&self, other: &Self) -> bool {
        self.key == other.key
            && self.effective_value == other.effective_value
            && self.metadata_value == other.metadata_value
            && self.source == other.source
    }

    /// Whether the difference is still valid for the metadata being diagnosed. That metadata must
    /// have reached the offset at which the difference was seen, and still have the same config
    /// value.
    pub(crate) fn still_applies(&self, subject: &Subject<'_>, broker: i32) -> bool {
        let image = subject.image();
        let current_value = match &*self.topic {
            "" => broker_value_in_metadata(image, NodeId(broker), &self.key),
            name => match image.topic_by_name(name) {
                Some(topic) => topic.config().and_then(|configs| configs.get(&self.key)),
                None => return false,
            },
        };

        let has_reached_offset = subject
            .facts
            .source
            .offset
            .is_some_and(|end| end.0 >= self.first_seen_offset);
        has_reached_offset && truncated_value(current_value) == self.metadata_value
    }
}

fn truncated_value(value: Option<&str>) -> String {
    let characters = value.unwrap_or_default().trim().chars();
    characters.take(VALUE_CHARS_MAX).collect()
}

/// The value of the dynamic config `key` that the metadata log sets for a broker: the per-broker
/// value, or else the cluster-wide default.
fn broker_value_in_metadata<'a>(image: &'a Image, broker: NodeId, key: &str) -> Option<&'a str> {
    let value_of = |resource| image.config(&resource)?.get(key);
    if let Some(value) = value_of(ConfigResource::broker(broker)) {
        return Some(value);
    }

    let is_cluster_wide =
        keys::find(key).is_some_and(|definition| definition.mode == Mode::ClusterWide);
    if !is_cluster_wide {
        return None;
    }
    value_of(ConfigResource::all_brokers())
}

/// Whether the effective value of a config differs from the one in the metadata log.
fn values_differ(key: &Key, effective_value: Option<&str>, metadata_value: Option<&str>) -> bool {
    // A value with a config provider variable cannot be compared, because the broker reports the
    // resolved value.
    if metadata_value.is_some_and(|text| text.contains("${")) {
        return false;
    }

    // Compare the parsed values, because a broker reports a value in normalized form.
    let parse = |text: &str| key.read(text).map_err(|_| text.trim().to_lowercase());
    effective_value.map(parse) != metadata_value.map(parse)
}

/// Returns the differences between the metadata log and the configs of `topic` that a broker has
/// described while its metadata was at `offset`. An empty `topic` means the broker-level configs.
fn find_differences(
    topic: &str,
    described_configs: &Layers,
    offset: i64,
    context: &PollContext<'_>,
) -> Vec<ConfigDifference> {
    let resource_type = if topic.is_empty() { BROKER } else { TOPIC };

    let differences = described_configs.iter().filter_map(|(name, layers)| {
        let key = keys::find_in(resource_type, name)?;
        if keys::is_secret(resource_type, name) {
            return None;
        }

        let metadata_value = if resource_type == TOPIC {
            context
                .image
                .topic_config(topic)
                .and_then(|configs| configs.get(name))
        } else {
            // Skip read-only configs and invalid values, which no broker applies. The checks
            // `setting-not-dynamic` and `setting-invalid` report those.
            let metadata_value = broker_value_in_metadata(context.image, context.broker, name);
            let is_unreadable = |text| why_unreadable(context.image, name, text).is_some();
            if key.mode == Mode::ReadOnly || metadata_value.is_some_and(is_unreadable) {
                return None;
            }
            metadata_value
        };

        // For a topic, compare only a topic-level value, and not one inherited from the broker. For
        // a broker, compare a static or default value only if the metadata log has a dynamic value
        // that should have replaced it.
        let effective_layer = layers.first().filter(|layer| {
            if resource_type == TOPIC {
                layer.place == Place::Topic
            } else {
                metadata_value.is_some() || matches!(layer.place, Place::Broker | Place::Cluster)
            }
        });

        let effective_value = effective_layer.map(|layer| layer.value.as_str());
        values_differ(key, effective_value, metadata_value).then(|| ConfigDifference {
            topic: topic.to_owned(),
            key: name.clone(),
            effective_value: truncated_value(effective_value),
            metadata_value: truncated_value(metadata_value),
            fallback_value: None,
            source: effective_layer
                .map(|layer| layer.place)
                .filter(|place| matches!(place, Place::Topic | Place::Broker | Place::Cluster)),
            first_seen_offset: offset,
        })
    });
    differences.collect()
}

/// The config differences of one topic, or of the broker-level configs, and whether a second query
/// has confirmed them.
struct TrackedDifferences {
    differences: Vec<ConfigDifference>,
    /// The last offset of the metadata log when these differences were first seen.
    log_offset: i64,
    is_confirmed: bool,
    next_check_at: Instant,
}

/// Compares the effective configs of one broker with the metadata log.
#[derive(Default)]
pub(super) struct EffectiveConfigPoll {
    /// The confirmed and unconfirmed differences, by topic name. The empty name is for the
    /// broker-level configs.
    differences_by_topic: BTreeMap<String, TrackedDifferences>,
    /// The dynamic configs at the last tick: the cluster-wide defaults, and the broker's own.
    last_dynamic_configs: [Option<ConfigMap>; 2],
    topic_defaults: TopicDefaults,
    /// For each broker-level config that differs, by name: the value that the broker would use
    /// without the dynamic config. See [`ConfigDifference::fallback_value`].
    broker_defaults: BTreeMap<String, Option<String>>,
    next_broker_query_at: Instant,
    next_scan_at: Instant,
    /// The topics that the current scan has not queried yet.
    topic_queue: Vec<Arc<str>>,
    /// The number of topics for the next request. It starts at one and grows, because a broker logs
    /// each topic that the principal may not describe.
    batch_size: usize,
    has_scanned_all_topics: bool,
    /// Whether the broker has denied DESCRIBE_CONFIGS on a topic in the latest scan of its topics.
    has_denied_topic: bool,
    failure: Option<Reason>,
    backoff: Backoff,
    backoff_until: Instant,
}

impl EffectiveConfigPoll {
    fn is_enabled(context: &PollContext<'_>) -> bool {
        context.is_active()
            && context.options.compares_effective_configs
            && context.metadata_offset.is_some()
    }

    /// Takes the next batch of topics to query from the queue. If the queue is empty, first refills
    /// it with the topics that have a replica on the broker.
    fn take_next_topics(&mut self, context: &PollContext<'_>) -> Vec<String> {
        if self.topic_queue.is_empty() {
            let partitions = context.image.partitions_with_replica(context.broker);
            let wanted_topics = partitions.map(|partition| partition.topic).filter(|topic| {
                let only_topic = context.options.topic.as_deref();
                only_topic.is_none_or(|name| name == topic.name())
                    && !context.hidden_topics.contains(&topic.id())
            });
            let names = BTreeSet::from_iter(wanted_topics.map(|topic| topic.shared_name()));
            self.topic_queue = Vec::from_iter(names);
            self.has_denied_topic = false;
        }

        let batch_size = match context.options.pace {
            Pace::Steady => self.batch_size.clamp(1, STEADY_TOPICS_PER_QUERY_MAX),
            // A command already knows which topics the principal may describe.
            Pace::Quick => QUICK_TOPICS_PER_QUERY_MAX,
        };
        self.batch_size = 8 * batch_size;
        let batch = self
            .topic_queue
            .split_off(self.topic_queue.len().saturating_sub(batch_size));

        if self.topic_queue.is_empty() {
            // Free the queue's memory until the next scan.
            self.topic_queue = Vec::new();
            self.next_scan_at = context.now.plus_ms(SCAN_INTERVAL_MS);
            self.has_scanned_all_topics |= batch.is_empty();
        }
        batch.iter().map(ToString::to_string).collect()
    }

    /// Puts the topics of a failed request back in the queue. Topics with a known difference are
    /// skipped, because they have their own schedule.
    fn requeue(&mut self, topics: &[String], now: Instant) {
        for name in topics
            .iter()
            .filter(|name| !self.differences_by_topic.contains_key(*name))
        {
            self.topic_queue.push(Arc::from(name.as_str()));
            self.next_scan_at = self.next_scan_at.min(now);
        }
    }

    /// The differences in the broker-level configs.
    fn broker_differences(&self) -> &[ConfigDifference] {
        self.differences_by_topic
            .get("")
            .map_or(&[], |suspect| &suspect.differences)
    }

    fn lacks_broker_defaults(&self) -> bool {
        let mut differences = self.broker_differences().iter();
        differences.any(|difference| !self.broker_defaults.contains_key(&difference.key))
    }

    fn with_default(&self, difference: &ConfigDifference) -> ConfigDifference {
        let default = if difference.topic.is_empty() {
            self.broker_defaults
                .get(&difference.key)
                .and_then(Option::as_ref)
        } else {
            self.topic_defaults.get(difference.key.as_str())
        };
        ConfigDifference {
            fallback_value: default
                .filter(|value| value.len() <= VALUE_CHARS_MAX)
                .cloned(),
            ..difference.clone()
        }
    }

    /// Records the `differences` that a query has shown for topic `name` while the broker's
    /// metadata was at `offset`. An empty name means the broker-level configs.
    fn record_differences(
        &mut self,
        name: &str,
        differences: Vec<ConfigDifference>,
        offset: i64,
        context: &PollContext<'_>,
    ) {
        let previous_suspect = self.differences_by_topic.remove(name);
        let is_full = self.differences_by_topic.len() >= DIFFERENCES_MAX && !name.is_empty();
        if differences.is_empty() || is_full {
            return;
        }

        let unchanged_suspect = previous_suspect.filter(|previous_suspect| {
            let mut pairs = previous_suspect.differences.iter().zip(&differences);
            previous_suspect.differences.len() == differences.len()
                && pairs.all(|(old, new)| old.is_same(new))
        });
        // Unchanged differences are kept, with the metadata offset at which they were first seen.
        let Some(mut suspect) = unchanged_suspect else {
            // The differences are new or have changed. Discard the cached defaults, because a
            // default depends on the level at which the effective value is set.
            if name.is_empty() {
                self.broker_defaults.clear();
            }
            let suspect = TrackedDifferences {
                differences,
                log_offset: context.metadata_offset.map_or(0, |end| end.0),
                is_confirmed: false,
                next_check_at: context.now.plus_ms(SETTLE_DELAY_MS),
            };
            self.differences_by_topic.insert(name.to_owned(), suspect);
            return;
        };

        // A second query confirms the differences only if the broker has had time to apply the
        // config. The regular scan of all topics can query this topic earlier than that.
        if suspect.next_check_at <= context.now {
            suspect.is_confirmed |= offset >= suspect.log_offset;
            suspect.next_check_at = context.now.plus_ms(REREAD_INTERVAL_MS);
        }
        self.differences_by_topic.insert(name.to_owned(), suspect);
    }

    fn handle_response(
        &mut self,
        question: &Question,
        answer: &Description,
        context: &PollContext<'_>,
    ) {
        let offset = answer.offset;

        // This response includes the synonyms of the broker's configs. For each config that
        // differs, store the value that the broker would use without its dynamic override.
        if *question == Question::BROKER {
            let broker_defaults = self.broker_differences().iter().map(|difference| {
                let default = defaults::value_without_dynamic_config(&answer.broker, difference);
                (difference.key.clone(), default)
            });
            self.broker_defaults = broker_defaults.collect();
            return;
        }

        // Any other request without topics has asked for the effective broker-level configs.
        if question.topics.is_empty() {
            self.next_broker_query_at = context.now.plus_ms(BROKER_CONFIGS_INTERVAL_MS);
            self.topic_defaults = defaults::effective_topic_defaults(&answer.broker);
            let differences = find_differences("", &answer.broker, offset, context);
            self.record_differences("", differences, offset, context);
            return;
        }

        for name in &question.topics {
            let differences = match answer.topics.get(name) {
                Some(Ok(layers)) if context.image.topic_by_name(name).is_some() => {
                    find_differences(name, layers, offset, context)
                }
                Some(Err(ErrorCode::TopicAuthorizationFailed)) => {
                    self.has_denied_topic = true;
                    self.batch_size = 1;
                    Vec::new()
                }
                _ => Vec::new(),
            };
            self.record_differences(name, differences, offset, context);
        }
        self.has_scanned_all_topics |= self.topic_queue.is_empty();
    }

    fn has_unconfirmed_difference(&self) -> bool {
        self.differences_by_topic
            .values()
            .any(|suspect| !suspect.is_confirmed)
    }

    /// Why the list of confirmed differences may be incomplete.
    fn incomplete_reason(&self, context: &PollContext<'_>) -> Option<Reason> {
        let other_reason = |explanation: &str| Reason::Other(explanation.to_owned());
        if let Some(failure) = &self.failure {
            Some(failure.clone())
        } else if self.has_denied_topic {
            Some(Reason::Denied(Permission::DescribeTopicConfigs))
        } else if let Some(denial) = context.hidden_topics_gap() {
            Some(denial)
        } else if !self.has_scanned_all_topics {
            Some(other_reason("not all topics have been compared yet"))
        } else if self.has_unconfirmed_difference() {
            Some(other_reason(
                "a difference is not confirmed by a second poll yet",
            ))
        } else {
            None
        }
    }
}

impl BrokerPoll for EffectiveConfigPoll {
    /// Reports the time 0 if the broker-level configs or an unconfirmed difference are due. The
    /// poller starts the oldest query first, so those queries overtake the topic scans of all
    /// brokers.
    fn poll_due_time(&mut self, context: &PollContext<'_>) -> Option<Instant> {
        let current_configs = context.dynamic_configs();
        if current_configs != self.last_dynamic_configs {
            self.last_dynamic_configs = current_configs;
            self.topic_defaults.clear();
            self.broker_defaults.clear();
            self.next_broker_query_at = self
                .next_broker_query_at
                .min(context.now.plus_ms(SETTLE_DELAY_MS));
        }

        // Rechecking a confirmed difference is not urgent. The difference can last for days, and
        // its queries must not delay the queries of other brokers.
        let suspects = self.differences_by_topic.values();
        let mut unconfirmed_suspects = suspects.clone().filter(|suspect| !suspect.is_confirmed);
        let is_urgent = self.next_broker_query_at <= context.now
            || self.lacks_broker_defaults()
            || unconfirmed_suspects.any(|suspect| suspect.next_check_at <= context.now);
        let due_at = if is_urgent {
            Instant(0)
        } else {
            let recheck_times = suspects.map(|suspect| suspect.next_check_at);
            recheck_times.fold(self.next_scan_at.plus_ms(1), Instant::min)
        };
        (Self::is_enabled(context) && self.backoff_until <= context.now).then_some(due_at)
    }

    fn start_task(&mut self, context: &PollContext<'_>) -> Option<Task> {
        // Ask with synonyms, because only they show the static value that a dynamic config
        // overrides.
        if self.lacks_broker_defaults() {
            return Some(Task::DescribeConfigs(Question::BROKER));
        }

        let due_suspects = self
            .differences_by_topic
            .iter()
            .filter(|(_, suspect)| suspect.next_check_at <= context.now);
        let mut topics = Vec::from_iter(due_suspects.map(|(name, _)| name.clone()));
        if self.next_broker_query_at <= context.now || topics.contains(&String::new()) {
            // Ask without synonyms, because with synonyms a broker also lists values that it has
            // rejected.
            return Some(Task::DescribeConfigs(Question {
                with_synonyms: false,
                ..Question::BROKER
            }));
        }

        if topics.is_empty() {
            topics = self.take_next_topics(context);
        }
        (!topics.is_empty()).then_some(Task::DescribeConfigs(Question {
            topics,
            keys: None,
            with_synonyms: false,
        }))
    }

    fn handle_outcome(&mut self, task: Task, outcome: Outcome, context: &PollContext<'_>) {
        let (Task::DescribeConfigs(question), Outcome::Configs(result)) = (task, outcome) else {
            return;
        };
        self.failure = result.as_ref().err().cloned();

        // A broker logs each denied topic. So a controller or observer treats a denied topic as a
        // failure, and backs off.
        let mut topic_results = result.iter().flat_map(|answer| answer.topics.values());
        let is_denied = context.options.pace == Pace::Steady
            && topic_results.any(|topic| matches!(topic, Err(ErrorCode::TopicAuthorizationFailed)));
        let denial = is_denied.then_some(Reason::Denied(Permission::DescribeTopicConfigs));
        let failure = self.failure.as_ref().or(denial.as_ref());
        self.backoff_until = context.now.plus_ms(self.backoff.after_ms(failure, 0));

        match &result {
            Ok(answer) => self.handle_response(&question, answer, context),
            Err(_) => self.requeue(&question.topics, context.now),
        }
    }

    fn add_to_facts(&self, facts: &mut BrokerFacts, context: &PollContext<'_>) {
        if Self::is_enabled(context) {
            let confirmed_suspects = self
                .differences_by_topic
                .values()
                .filter(|suspect| suspect.is_confirmed);
            let differences = confirmed_suspects.flat_map(|suspect| &suspect.differences);
            let differences = differences.map(|difference| self.with_default(difference));
            facts.config_differences = Fact::new(
                differences.take(DIFFERENCES_MAX).collect(),
                self.incomplete_reason(context),
            );
        }
    }

    fn restart(&mut self, _: bool, context: &PollContext<'_>) {
        *self = Self {
            backoff_until: context.now.plus_ms(SETTLE_DELAY_MS),
            ..Self::default()
        };
    }

    fn retry_by(&mut self, time: Instant) {
        self.backoff_until = self.backoff_until.min(time);
    }

    fn remaining_wait(&self, context: &PollContext<'_>) -> MeasuringWait {
        if !Self::is_enabled(context) || self.failure.is_some() {
            MeasuringWait::No
        } else if self.has_unconfirmed_difference() {
            MeasuringWait::Long
        } else if self.has_scanned_all_topics {
            MeasuringWait::No
        } else {
            MeasuringWait::Briefly
        }
    }

    fn min_query_spacing_ms(&self) -> u64 {
        QUERY_SPACING_MS
    }
}
