//! Whether the effective configs of a broker are those in the metadata log. A broker can keep the
//! configs of a deleted topic, get a removed config back from its snapshot, and refuse all
//! cluster-wide configs at its start.
//!
//! A first reading that differs is only a suspicion. The difference counts once a second reading
//! has shown it again, from a broker that has applied all that the log had at the first one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kraftd_common::layers::{Description, Layers, Place, Question};
use kraftd_common::pause::Pause;
use kraftd_common::reason::{Reason, Right};
use kraftd_core::controller::configs::releases::why_unreadable;
use kraftd_core::image::{ConfigMap, ConfigResource, Image};
use kraftd_core::keys::{self, BROKER, Key, Mode, TOPIC};
use kraftd_core::types::{ErrorCode, Instant, NodeId};

use super::defaults::{self, TopicDefaults};
use super::gauge::{Gauge, GaugeContext, ReportedFact, Wait};
use super::job::{Outcome, Pace, Task};
use crate::facts::broker::{BrokerFacts, ConfigDifference};
use crate::facts::entry::{EntryReader, EntryWriter};
use crate::facts::fact::Fact;
use crate::facts::missing::{Missing, missing_metadata_log};
use crate::facts::subject::Subject;

const PART_NAME: &str = "in-force";
/// The time that a broker gets to apply a change, which it shows before it has acted on it.
const SETTLE_MS: u64 = 2_000;
/// The interval between the readings of a difference, from the second one on.
const REREAD_INTERVAL_MS: u64 = 10_000;
/// The time from the end of one sweep over all topics of a broker to the start of the next.
const SWEEP_INTERVAL_MS: u64 = 60_000;
/// The interval between the readings of a broker's own configs.
const BROKER_CONFIGS_INTERVAL_MS: u64 = 3_600_000;
/// The most topics in one query of a running node, which sends one such query in `SPACING_MS` to
/// the whole cluster.
const STEADY_BATCH_MAX: usize = 50;
const SPACING_MS: u64 = 1_000;
/// The most topics in one query of a command.
const QUICK_BATCH_MAX: usize = 250;
/// The most suspects and differences of one broker, which limits the memory and the size of the
/// report.
const SUSPECTS_MAX: usize = 20;
const VALUE_CHARS_MAX: usize = 200;
/// The places of dynamic configs, with their names in a report.
const SOURCES: [(Place, &str); 3] = [
    (Place::Topic, "topic"),
    (Place::Broker, "broker"),
    (Place::Cluster, "cluster"),
];

fn source_name(place: Place) -> Option<&'static str> {
    let (_, name) = SOURCES.iter().find(|(source, _)| *source == place)?;
    Some(name)
}

impl ConfigDifference {
    fn is_same(&self, other: &Self) -> bool {
        self.key == other.key
            && self.effective_value == other.effective_value
            && self.metadata_value == other.metadata_value
            && self.source == other.source
    }

    /// Whether the difference still applies: the subject's log has reached the offset of the
    /// reading, and still has the same value.
    pub(crate) fn still_applies(&self, subject: &Subject<'_>, broker: i32) -> bool {
        let image = subject.image();
        let value = match &*self.topic {
            "" => logged_broker_value(image, broker, &self.key),
            name => match image.topic_by_name(name) {
                Some(topic) => topic.config().and_then(|configs| configs.get(&self.key)),
                None => return false,
            },
        };

        let has_reached = subject
            .facts
            .source
            .offset
            .is_some_and(|end| end.0 >= self.offset);
        has_reached && truncated(value) == self.metadata_value
    }
}

fn truncated(value: Option<&str>) -> String {
    let characters = value.unwrap_or_default().trim().chars();
    characters.take(VALUE_CHARS_MAX).collect()
}

/// The dynamic value in the metadata log that a broker must apply: its own, or else the
/// cluster-wide default.
fn logged_broker_value<'a>(image: &'a Image, broker: i32, key: &str) -> Option<&'a str> {
    let value_of = |resource| image.config(&resource)?.get(key);
    if let Some(value) = value_of(ConfigResource::broker(NodeId(broker))) {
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
fn values_differ(key: &Key, in_force: Option<&str>, logged: Option<&str>) -> bool {
    // A broker resolves the variables of its config providers, so their values cannot be compared.
    if logged.is_some_and(|text| text.contains("${")) {
        return false;
    }

    // A broker reports a value as it has parsed it, not as it was written.
    let parse = |text: &str| key.read(text).map_err(|_| text.trim().to_lowercase());
    in_force.map(parse) != logged.map(parse)
}

/// Compares the configs that a broker has described at `offset` with the metadata log. An empty
/// `topic` stands for the broker's own configs.
fn compare(
    topic: &str,
    described: &Layers,
    offset: i64,
    context: &GaugeContext<'_>,
) -> Vec<ConfigDifference> {
    let kind = if topic.is_empty() { BROKER } else { TOPIC };

    let differences = described.iter().filter_map(|(name, layers)| {
        let key = keys::find_in(kind, name)?;
        if keys::is_secret(kind, name) {
            return None;
        }

        let logged = if kind == TOPIC {
            context
                .image
                .topic_config(topic)
                .and_then(|configs| configs.get(name))
        } else {
            // The checks `setting-invalid` and `setting-not-dynamic` report the values that no
            // broker applies.
            let logged = logged_broker_value(context.image, context.broker, name);
            let is_unreadable = |text| why_unreadable(context.image, name, text).is_some();
            if key.mode == Mode::ReadOnly || logged.is_some_and(is_unreadable) {
                return None;
            }
            logged
        };

        // A value that a topic inherits is not its own. A static value of a broker matters only if
        // the log has a value that should replace it.
        let effective = layers.first().filter(|layer| {
            if kind == TOPIC {
                layer.place == Place::Topic
            } else {
                logged.is_some() || matches!(layer.place, Place::Broker | Place::Cluster)
            }
        });

        let in_force = effective.map(|layer| layer.value.as_str());
        values_differ(key, in_force, logged).then(|| ConfigDifference {
            topic: topic.to_owned(),
            key: name.clone(),
            effective_value: truncated(in_force),
            metadata_value: truncated(logged),
            default: None,
            source: effective
                .map(|layer| layer.place)
                .filter(|place| source_name(*place).is_some()),
            offset,
        })
    });
    differences.collect()
}

/// The differences in the configs of one topic, or in the broker's own configs.
struct Suspect {
    differences: Vec<ConfigDifference>,
    /// The last offset of the metadata log at the first reading.
    log_offset: i64,
    is_confirmed: bool,
    next_reading: Instant,
}

/// The gauge that compares the effective configs of one broker with the metadata log.
#[derive(Default)]
pub(super) struct EffectiveConfigs {
    /// The suspects by topic name. The empty name stands for the broker's own configs.
    suspects: BTreeMap<String, Suspect>,
    /// The dynamic configs at the last tick: the cluster-wide defaults, and the broker's own.
    dynamic: [Option<ConfigMap>; 2],
    topic_defaults: TopicDefaults,
    /// The [`ConfigDifference::default`] of each of the broker's own configs that differs, by
    /// config name.
    broker_defaults: BTreeMap<String, Option<String>>,
    next_broker_query: Instant,
    next_sweep: Instant,
    /// The topics that the running sweep has not read yet.
    queue: Vec<Arc<str>>,
    /// The number of topics for the next request. It grows from one, because a broker logs each
    /// topic that the principal may not describe.
    batch_size: usize,
    has_swept: bool,
    /// Whether the broker has denied DESCRIBE_CONFIGS on a topic in the latest sweep.
    has_denied_topic: bool,
    failure: Option<Reason>,
    backoff: Pause,
    backoff_until: Instant,
}

impl EffectiveConfigs {
    fn is_wanted(context: &GaugeContext<'_>) -> bool {
        context.is_active() && context.plan.reads_settings && context.offset.is_some()
    }

    /// Takes the next batch of topics from the sweep, and starts a new sweep if none is running.
    fn take_next_topics(&mut self, context: &GaugeContext<'_>) -> Vec<String> {
        if self.queue.is_empty() {
            let partitions = context
                .image
                .partitions_with_replica(NodeId(context.broker));
            let wanted = partitions.map(|partition| partition.topic).filter(|topic| {
                let only_topic = context.plan.topic.as_deref();
                only_topic.is_none_or(|name| name == topic.name())
                    && !context.hidden.contains(&topic.id())
            });
            let names = BTreeSet::from_iter(wanted.map(|topic| topic.shared_name()));
            self.queue = Vec::from_iter(names);
            self.has_denied_topic = false;
        }

        let batch_size = match context.plan.pace {
            Pace::Steady => self.batch_size.clamp(1, STEADY_BATCH_MAX),
            // A command already knows which topics the principal may describe.
            Pace::Quick => QUICK_BATCH_MAX,
        };
        self.batch_size = 8 * batch_size;
        let batch = self
            .queue
            .split_off(self.queue.len().saturating_sub(batch_size));

        if self.queue.is_empty() {
            // Free the queue's memory until the next sweep.
            self.queue = Vec::new();
            self.next_sweep = context.now.plus_ms(SWEEP_INTERVAL_MS);
            self.has_swept |= batch.is_empty();
        }
        batch.iter().map(ToString::to_string).collect()
    }

    /// Returns the topics of a failed request to the sweep, except for suspects, which stay due
    /// anyway.
    fn requeue(&mut self, topics: &[String], now: Instant) {
        for name in topics
            .iter()
            .filter(|name| !self.suspects.contains_key(*name))
        {
            self.queue.push(Arc::from(name.as_str()));
            self.next_sweep = self.next_sweep.min(now);
        }
    }

    /// The differences in the broker's own configs.
    fn broker_differences(&self) -> &[ConfigDifference] {
        self.suspects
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
            default: default
                .filter(|value| value.len() <= VALUE_CHARS_MAX)
                .cloned(),
            ..difference.clone()
        }
    }

    /// Records the `differences` that a reading of topic `name` has shown while the broker's
    /// metadata was at `offset`. An empty name stands for the broker's own configs.
    fn record_reading(
        &mut self,
        name: &str,
        mut differences: Vec<ConfigDifference>,
        offset: i64,
        context: &GaugeContext<'_>,
    ) {
        let previous = self.suspects.remove(name);
        let is_full = self.suspects.len() >= SUSPECTS_MAX && !name.is_empty();
        if differences.is_empty() || is_full {
            return;
        }

        let unchanged = previous.filter(|previous| {
            let mut pairs = previous.differences.iter().zip(&differences);
            previous.differences.len() == differences.len()
                && pairs.all(|(old, new)| old.is_same(new))
        });
        let Some(mut suspect) = unchanged else {
            // The default of a config depends on the source of its effective value, which may have
            // changed.
            if name.is_empty() {
                self.broker_defaults.clear();
            }
            let suspect = Suspect {
                differences,
                log_offset: context.offset.map_or(0, |end| end.0),
                is_confirmed: false,
                next_reading: context.now.plus_ms(SETTLE_MS),
            };
            self.suspects.insert(name.to_owned(), suspect);
            return;
        };

        // The differences keep the offset at which they first showed.
        for difference in &mut differences {
            difference.offset = suspect.differences[0].offset;
        }
        suspect.differences = differences;

        // A sweep can read the topic before the next reading is due, which confirms nothing.
        if suspect.next_reading <= context.now {
            suspect.is_confirmed |= offset >= suspect.log_offset;
            suspect.next_reading = context.now.plus_ms(REREAD_INTERVAL_MS);
        }
        self.suspects.insert(name.to_owned(), suspect);
    }

    fn add_answer(
        &mut self,
        question: &Question,
        answer: &Description,
        context: &GaugeContext<'_>,
    ) {
        let offset = answer.offset;

        // The broker's configs with their synonyms show what its dynamic configs hide.
        if *question == Question::BROKER {
            let broker_defaults = self.broker_differences().iter().map(|difference| {
                let default = defaults::value_without_dynamic_config(&answer.broker, difference);
                (difference.key.clone(), default)
            });
            self.broker_defaults = broker_defaults.collect();
            return;
        }

        // Any other question without topics asks for the broker's effective configs.
        if question.topics.is_empty() {
            self.next_broker_query = context.now.plus_ms(BROKER_CONFIGS_INTERVAL_MS);
            self.topic_defaults = defaults::of_topics(&answer.broker);
            let differences = compare("", &answer.broker, offset, context);
            self.record_reading("", differences, offset, context);
            return;
        }

        for name in &question.topics {
            let differences = match answer.topics.get(name) {
                Some(Ok(layers)) if context.image.topic_by_name(name).is_some() => {
                    compare(name, layers, offset, context)
                }
                Some(Err(ErrorCode::TopicAuthorizationFailed)) => {
                    self.has_denied_topic = true;
                    self.batch_size = 1;
                    Vec::new()
                }
                _ => Vec::new(),
            };
            self.record_reading(name, differences, offset, context);
        }
        self.has_swept |= self.queue.is_empty();
    }

    fn has_unconfirmed_suspect(&self) -> bool {
        self.suspects.values().any(|suspect| !suspect.is_confirmed)
    }

    /// Why the list of confirmed differences may be incomplete.
    fn gap(&self, context: &GaugeContext<'_>) -> Option<Reason> {
        let other = |clause: &str| Reason::Other(clause.to_owned());
        if let Some(failure) = &self.failure {
            Some(failure.clone())
        } else if self.has_denied_topic {
            Some(Reason::Denied(Right::DescribeTopicConfigs))
        } else if !context.hidden.is_empty() {
            Some(Reason::Denied(Right::DescribeTopics))
        } else if !self.has_swept {
            Some(other("not all topics have been compared yet"))
        } else if self.has_unconfirmed_suspect() {
            Some(other("a difference is not confirmed by a second poll yet"))
        } else {
            None
        }
    }
}

impl Gauge for EffectiveConfigs {
    /// An unconfirmed suspect and the broker's own configs come before the sweeps of all brokers.
    fn poll_due_time(&mut self, context: &GaugeContext<'_>) -> Option<Instant> {
        let dynamic = context.dynamic_configs();
        if dynamic != self.dynamic {
            self.dynamic = dynamic;
            self.topic_defaults.clear();
            self.broker_defaults.clear();
            self.next_broker_query = self.next_broker_query.min(context.now.plus_ms(SETTLE_MS));
        }

        // A confirmed difference is not urgent. It can last for days, and must not keep other
        // brokers waiting.
        let mut unconfirmed = self
            .suspects
            .values()
            .filter(|suspect| !suspect.is_confirmed);
        let is_urgent = self.next_broker_query <= context.now
            || self.lacks_broker_defaults()
            || unconfirmed.any(|suspect| suspect.next_reading <= context.now);
        let due_at = if is_urgent {
            Instant(0)
        } else {
            let repeats = self.suspects.values().map(|suspect| suspect.next_reading);
            repeats.fold(self.next_sweep.plus_ms(1), Instant::min)
        };
        (Self::is_wanted(context) && self.backoff_until <= context.now).then_some(due_at)
    }

    fn start_task(&mut self, context: &GaugeContext<'_>) -> Option<Task> {
        // Only the synonyms show the static config that a dynamic one hides.
        if self.lacks_broker_defaults() {
            return Some(Task::Describe(Question::BROKER));
        }

        let due_suspects = self
            .suspects
            .iter()
            .filter(|(_, suspect)| suspect.next_reading <= context.now);
        let mut topics = Vec::from_iter(due_suspects.map(|(name, _)| name.clone()));
        if self.next_broker_query <= context.now || topics.contains(&String::new()) {
            // Synonyms are left out, because with them a broker also shows values that it has
            // refused.
            return Some(Task::Describe(Question {
                with_synonyms: false,
                ..Question::BROKER
            }));
        }

        if topics.is_empty() {
            topics = self.take_next_topics(context);
        }
        (!topics.is_empty()).then_some(Task::Describe(Question {
            topics,
            keys: None,
            with_synonyms: false,
        }))
    }

    fn handle_outcome(&mut self, task: Task, outcome: Outcome, context: &GaugeContext<'_>) {
        let (Task::Describe(question), Outcome::Described(result)) = (task, outcome) else {
            return;
        };
        self.failure = result.as_ref().err().cloned();

        // A broker logs each denied topic, so a running node backs off after one as after a
        // failure.
        let mut topic_results = result.iter().flat_map(|answer| answer.topics.values());
        let is_denied = context.plan.pace == Pace::Steady
            && topic_results.any(|topic| matches!(topic, Err(ErrorCode::TopicAuthorizationFailed)));
        let denial = is_denied.then_some(Reason::Denied(Right::DescribeTopicConfigs));
        let failure = self.failure.as_ref().or(denial.as_ref());
        self.backoff_until = context.now.plus_ms(self.backoff.after_ms(failure, 0));

        match &result {
            Ok(answer) => self.add_answer(&question, answer, context),
            Err(_) => self.requeue(&question.topics, context.now),
        }
    }

    fn add_to(&self, facts: &mut BrokerFacts, context: &GaugeContext<'_>) {
        if Self::is_wanted(context) {
            let confirmed = self
                .suspects
                .values()
                .filter(|suspect| suspect.is_confirmed);
            let differences = confirmed.flat_map(|suspect| &suspect.differences);
            let differences = differences.map(|difference| self.with_default(difference));
            facts.config_differences =
                Fact::new(differences.take(SUSPECTS_MAX).collect(), self.gap(context));
        }
    }

    fn restart(&mut self, _: bool, context: &GaugeContext<'_>) {
        *self = Self {
            backoff_until: context.now.plus_ms(SETTLE_MS),
            ..Self::default()
        };
    }

    fn retry_by(&mut self, time: Instant) {
        self.backoff_until = self.backoff_until.min(time);
    }

    fn wait(&self, context: &GaugeContext<'_>) -> Wait {
        if !Self::is_wanted(context) || self.failure.is_some() {
            Wait::No
        } else if self.has_unconfirmed_suspect() {
            Wait::Long
        } else if self.has_swept {
            Wait::No
        } else {
            Wait::Briefly
        }
    }

    fn spacing_ms(&self) -> u64 {
        SPACING_MS
    }
}

impl ReportedFact for EffectiveConfigs {
    fn encode(facts: &BrokerFacts, entry: &mut EntryWriter<'_>) {
        let (value, gap) = entry.value_and_gap(&facts.config_differences);
        let rows = value.into_iter().flatten().cloned().map(|difference| {
            let source = difference.source.and_then(source_name).unwrap_or_default();
            let has_default = difference.default.is_some();
            vec![
                difference.topic,
                difference.key,
                difference.effective_value,
                difference.metadata_value,
                difference.default.unwrap_or_default(),
                difference.offset.to_string(),
                source.to_owned(),
                has_default.to_string(),
            ]
        });
        entry.write_part(PART_NAME, gap, rows.collect());
    }

    fn decode(entry: &EntryReader<'_>, facts: &mut BrokerFacts) {
        facts.config_differences = entry.read_part(PART_NAME, |words| {
            let [topic, key, in_force, logged, default, offset] = words.first_chunk()?.clone();

            // A row of release 0.6.0 ends here. Its default is ignored, because it can be Kafka's
            // default although the broker has another.
            let word = |position: usize| words.get(position).map(String::as_str);
            let source = SOURCES.iter().find(|(_, name)| Some(*name) == word(6));
            let has_default = word(7) == Some("true");

            Some(ConfigDifference {
                topic,
                key,
                effective_value: in_force,
                metadata_value: logged,
                default: has_default.then_some(default),
                source: source.map(|(place, _)| *place),
                offset: offset.parse().ok()?,
            })
        });
    }

    /// If this process has a complete reading, that one counts, because it is newer. This matters
    /// just after a fix.
    fn merge(local: &mut BrokerFacts, reported: &mut BrokerFacts) {
        if local.config_differences.gap().is_some() {
            local
                .config_differences
                .take_if_longer(&mut reported.config_differences);
        }
    }
}

pub(in crate::facts) fn missing(subject: &Subject<'_>) -> Missing {
    let missing_log = missing_metadata_log(subject);
    if !missing_log.is_empty() || subject.image().partition_count() == 0 {
        return missing_log;
    }
    subject.missing_at_brokers(|broker| broker.config_differences.gap())
}
