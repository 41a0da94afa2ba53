//! Whether the settings in force at a broker are those of the metadata log. A broker can keep the
//! configs of a deleted topic, get a removed config back from its snapshot, and refuse all
//! cluster-wide configs at its start.
//!
//! A first reading that differs is only a suspicion. The difference counts once a second reading
//! has shown it again, from a broker that has applied all that the log had at the first one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kraftd_common::layers::{Description, Layer, Layers, Place, Question};
use kraftd_common::pause::Pause;
use kraftd_common::reason::{Reason, Right};
use kraftd_core::controller::configs::releases::why_unreadable;
use kraftd_core::image::{ConfigMap, ConfigResource, Image};
use kraftd_core::keys::{self, BROKER, Key, Mode, TOPIC};
use kraftd_core::types::{ErrorCode, Instant, NodeId};

use super::defaults::{self, TopicDefaults};
use super::gauge::{Gauge, Moment, Reported, Wait};
use super::job::{Outcome, Pace, Task};
use crate::facts::broker::{BrokerFacts, Difference};
use crate::facts::entry::{Incoming, Outgoing};
use crate::facts::fact::Fact;
use crate::facts::missing::{Missing, log};
use crate::facts::subject::Subject;

const NAME: &str = "in-force";
/// A broker shows a change before it has acted on it.
const SETTLE_MS: u64 = 2_000;
/// Between further readings of a difference.
const REPEAT_MS: u64 = 10_000;
/// The pause after all topics of a broker, and the period of its own settings.
const SWEEP_MS: u64 = 60_000;
const OWN_MS: u64 = 3_600_000;
/// A node reads so many topics in this time, in the whole cluster. A command reads more.
const STEADY_TOPICS: usize = 50;
const SPACING_MS: u64 = 1_000;
const QUICK_TOPICS: usize = 250;
/// Limits the memory and the report.
const SUSPECTS_MAX: usize = 20;
const VALUE_CHARS_MAX: usize = 200;
/// The places of dynamic configs, with their names in a report.
const SOURCES: [(Place, &str); 3] = [
    (Place::Topic, "topic"),
    (Place::Broker, "broker"),
    (Place::Cluster, "cluster"),
];

fn source_name(place: Place) -> Option<&'static str> {
    let found = SOURCES.iter().find(|(known, _)| *known == place);
    found.map(|(_, name)| *name)
}

impl Difference {
    fn is_same(&self, other: &Self) -> bool {
        self.key == other.key
            && self.in_force == other.in_force
            && self.logged == other.logged
            && self.source == other.source
    }

    /// Whether the log has reached the reading, and has not changed the key since.
    pub(crate) fn holds(&self, subject: &Subject<'_>, broker: i32) -> bool {
        let image = subject.image();
        let value = match &*self.topic {
            "" => of_broker(image, broker, &self.key),
            name => match image.topic_by_name(name) {
                Some(topic) => topic.config().and_then(|all| all.get(&self.key)),
                None => return false,
            },
        };
        let has_reached = subject
            .facts
            .source
            .offset
            .is_some_and(|end| end.0 >= self.offset);
        has_reached && cut(value) == self.logged
    }
}

fn cut(value: Option<&str>) -> String {
    let letters = value.unwrap_or_default().trim().chars();
    letters.take(VALUE_CHARS_MAX).collect()
}

/// The dynamic value that a broker must apply.
fn of_broker<'a>(image: &'a Image, broker: i32, key: &str) -> Option<&'a str> {
    let at = |resource| image.config(&resource)?.get(key);
    let is_cluster_wide = keys::find(key).is_some_and(|known| known.mode == Mode::ClusterWide);
    let of_cluster = || at(ConfigResource::all_brokers()).filter(|_| is_cluster_wide);
    at(ConfigResource::broker(NodeId(broker))).or_else(of_cluster)
}

/// A broker writes a value as it has parsed it, and resolves the variables of its providers.
fn differ(key: &Key, in_force: Option<&str>, logged: Option<&str>) -> bool {
    let parse = |text: &str| key.read(text).map_err(|_| text.trim().to_lowercase());
    !logged.is_some_and(|text| text.contains("${")) && in_force.map(parse) != logged.map(parse)
}

fn compare(topic: &str, described: &Layers, offset: i64, at: &Moment<'_>) -> Vec<Difference> {
    let kind = if topic.is_empty() { BROKER } else { TOPIC };
    let differences = described.iter().filter_map(|(name, layers)| {
        let key = keys::find_in(kind, name).filter(|_| !keys::is_secret(kind, name))?;
        let (first, logged) = match kind {
            TOPIC => (
                layers.first().filter(|layer| layer.place == Place::Topic),
                at.image.topic_config(topic).and_then(|all| all.get(name)),
            ),
            _ => {
                let logged = of_broker(at.image, at.broker, name);
                // `setting-invalid` and `setting-not-dynamic` report these.
                let is_void = |text| why_unreadable(at.image, name, text).is_some();
                if key.mode == Mode::ReadOnly || logged.is_some_and(is_void) {
                    return None;
                }
                let is_dynamic =
                    |layer: &&Layer| matches!(layer.place, Place::Broker | Place::Cluster);
                (
                    layers
                        .first()
                        .filter(|layer| logged.is_some() || is_dynamic(layer)),
                    logged,
                )
            }
        };
        let in_force = first.map(|layer| layer.value.as_str());
        differ(key, in_force, logged).then(|| Difference {
            topic: topic.to_owned(),
            key: name.clone(),
            in_force: cut(in_force),
            logged: cut(logged),
            default: None,
            source: first
                .map(|layer| layer.place)
                .filter(|place| source_name(*place).is_some()),
            offset,
        })
    });
    differences.collect()
}

/// The differences of one topic, or of the broker.
struct Suspect {
    differences: Vec<Difference>,
    /// The end of the log at the first reading.
    log_offset: i64,
    is_confirmed: bool,
    next: Instant,
}

#[derive(Default)]
pub(super) struct InForce {
    /// By topic; the broker itself has the empty name.
    suspects: BTreeMap<String, Suspect>,
    /// The defaults of all brokers, and the broker's own values.
    dynamic: [Option<ConfigMap>; 2],
    topic_defaults: TopicDefaults,
    /// For each of the broker's own configs that differs: [`Difference::default`].
    broker_defaults: BTreeMap<String, Option<String>>,
    next_own: Instant,
    next_sweep: Instant,
    /// The rest of the running sweep.
    queue: Vec<Arc<str>>,
    /// A broker logs each topic that the login may not describe, so the requests grow from one.
    size: usize,
    has_swept: bool,
    has_closed_topic: bool,
    failure: Option<Reason>,
    pause: Pause,
    paused_until: Instant,
}

impl InForce {
    fn is_wanted(at: &Moment<'_>) -> bool {
        at.is_active() && at.plan.reads_settings && at.offset.is_some()
    }

    fn next_topics(&mut self, at: &Moment<'_>) -> Vec<String> {
        if self.queue.is_empty() {
            let own = at.image.partitions_with_replica(NodeId(at.broker));
            let wanted = own.map(|found| found.topic).filter(|topic| {
                let only = at.plan.topic.as_deref();
                only.is_none_or(|name| name == topic.name()) && !at.hidden.contains(&topic.id())
            });
            self.queue = Vec::from_iter(BTreeSet::from_iter(wanted.map(|own| own.shared_name())));
            self.has_closed_topic = false;
        }
        let size = match at.plan.pace {
            Pace::Steady => self.size.clamp(1, STEADY_TOPICS),
            // A command has asked which topics the login may describe.
            Pace::Quick => QUICK_TOPICS,
        };
        self.size = 8 * size;
        let batch = self.queue.split_off(self.queue.len().saturating_sub(size));
        if self.queue.is_empty() {
            self.queue = Vec::new();
            self.next_sweep = at.now.plus_ms(SWEEP_MS);
            self.has_swept |= batch.is_empty();
        }
        batch.iter().map(ToString::to_string).collect()
    }

    /// Returns the topics of a failed request to the sweep. A suspect stays due by itself.
    fn ask_again(&mut self, topics: &[String], now: Instant) {
        for name in topics
            .iter()
            .filter(|name| !self.suspects.contains_key(*name))
        {
            self.queue.push(Arc::from(name.as_str()));
            self.next_sweep = self.next_sweep.min(now);
        }
    }

    /// The differences in the broker's own configs.
    fn own_differences(&self) -> &[Difference] {
        self.suspects.get("").map_or(&[], |own| &own.differences)
    }

    fn lacks_broker_defaults(&self) -> bool {
        let mut differences = self.own_differences().iter();
        differences.any(|own| !self.broker_defaults.contains_key(&own.key))
    }

    fn with_default(&self, difference: &Difference) -> Difference {
        let default = if difference.topic.is_empty() {
            self.broker_defaults
                .get(&difference.key)
                .and_then(Option::as_ref)
        } else {
            self.topic_defaults.get(difference.key.as_str())
        };
        Difference {
            default: default
                .filter(|value| value.len() <= VALUE_CHARS_MAX)
                .cloned(),
            ..difference.clone()
        }
    }

    fn judge(&mut self, name: &str, mut found: Vec<Difference>, offset: i64, at: &Moment<'_>) {
        let old = self.suspects.remove(name);
        let is_full = self.suspects.len() >= SUSPECTS_MAX && !name.is_empty();
        if found.is_empty() || is_full {
            return;
        }
        let same = old.filter(|old| {
            let mut pairs = old.differences.iter().zip(&found);
            old.differences.len() == found.len() && pairs.all(|(old, new)| old.is_same(new))
        });
        if same.is_none() && name.is_empty() {
            // What lies below a config depends on where the broker has that config.
            self.broker_defaults.clear();
        }
        let (log_offset, is_confirmed, next) = match same {
            Some(old) => {
                for new in &mut found {
                    new.offset = old.differences[0].offset;
                }
                // A sweep can come sooner than the second reading.
                let is_second = old.next <= at.now;
                let is_confirmed = old.is_confirmed || (is_second && offset >= old.log_offset);
                let next = if is_second {
                    at.now.plus_ms(REPEAT_MS)
                } else {
                    old.next
                };
                (old.log_offset, is_confirmed, next)
            }
            None => (
                at.offset.map_or(0, |end| end.0),
                false,
                at.now.plus_ms(SETTLE_MS),
            ),
        };
        let suspect = Suspect {
            differences: found,
            log_offset,
            is_confirmed,
            next,
        };
        self.suspects.insert(name.to_owned(), suspect);
    }

    fn add_answer(&mut self, question: &Question, answer: &Description, at: &Moment<'_>) {
        let offset = answer.offset;
        if *question == Question::BROKER {
            let differences = self.own_differences().iter();
            let found =
                differences.map(|own| (own.key.clone(), defaults::below(&answer.broker, own)));
            self.broker_defaults = found.collect();
            return;
        }
        if question.topics.is_empty() {
            self.next_own = at.now.plus_ms(OWN_MS);
            self.topic_defaults = defaults::of_topics(&answer.broker);
            return self.judge("", compare("", &answer.broker, offset, at), offset, at);
        }
        for name in &question.topics {
            let result = answer.topics.get(name);
            if matches!(result, Some(Err(ErrorCode::TopicAuthorizationFailed))) {
                (self.has_closed_topic, self.size) = (true, 1);
            }
            let described = result.and_then(|result| result.as_ref().ok());
            let described = described.filter(|_| at.image.topic_by_name(name).is_some());
            let found = described.map(|layers| compare(name, layers, offset, at));
            self.judge(name, found.unwrap_or_default(), offset, at);
        }
        self.has_swept |= self.queue.is_empty();
    }

    fn gap(&self, at: &Moment<'_>) -> Option<Reason> {
        let other = |clause: &str| Reason::Other(clause.to_owned());
        let is_open = self.suspects.values().any(|own| !own.is_confirmed);
        self.failure
            .clone()
            .or_else(|| {
                self.has_closed_topic
                    .then_some(Reason::Denied(Right::DescribeTopicConfigs))
            })
            .or_else(|| (!at.hidden.is_empty()).then_some(Reason::Denied(Right::DescribeTopics)))
            .or_else(|| (!self.has_swept).then(|| other("not all topics have been compared yet")))
            .or_else(|| {
                is_open.then(|| other("a difference is not confirmed by a second poll yet"))
            })
    }
}

impl Gauge for InForce {
    /// A new suspect and the broker's own settings come before the sweeps of all brokers.
    fn due(&mut self, at: &Moment<'_>) -> Option<Instant> {
        let present = at.dynamic_settings();
        if present != self.dynamic {
            self.dynamic = present;
            self.topic_defaults.clear();
            self.broker_defaults.clear();
            self.next_own = self.next_own.min(at.now.plus_ms(SETTLE_MS));
        }

        // A confirmed difference can last for days, and must not keep other brokers waiting.
        let mut unconfirmed = self.suspects.values().filter(|own| !own.is_confirmed);
        let is_urgent = self.next_own <= at.now
            || self.lacks_broker_defaults()
            || unconfirmed.any(|own| own.next <= at.now);
        let since = if is_urgent {
            Instant(0)
        } else {
            let repeats = self.suspects.values().map(|own| own.next);
            repeats.fold(self.next_sweep.plus_ms(1), Instant::min)
        };
        (Self::is_wanted(at) && self.paused_until <= at.now).then_some(since)
    }

    fn task(&mut self, at: &Moment<'_>) -> Option<Task> {
        // Only the synonyms show the static config that a dynamic one hides.
        if self.lacks_broker_defaults() {
            return Some(Task::Describe(Question::BROKER));
        }

        let due = self.suspects.iter().filter(|(_, own)| own.next <= at.now);
        let mut topics = Vec::from_iter(due.map(|(name, _)| name.clone()));
        if self.next_own <= at.now || topics.contains(&String::new()) {
            // With synonyms, a broker shows the values that it has refused.
            return Some(Task::Describe(Question {
                with_synonyms: false,
                ..Question::BROKER
            }));
        }
        if topics.is_empty() {
            topics = self.next_topics(at);
        }
        (!topics.is_empty()).then_some(Task::Describe(Question {
            topics,
            keys: None,
            with_synonyms: false,
        }))
    }

    fn learn(&mut self, task: Task, outcome: Outcome, at: &Moment<'_>) {
        let (Task::Describe(question), Outcome::Described(result)) = (task, outcome) else {
            return;
        };
        self.failure = result.as_ref().err().cloned();
        let denial = Reason::Denied(Right::DescribeTopicConfigs);
        let mut topics = result.iter().flat_map(|answer| answer.topics.values());
        let is_denied = at.plan.pace == Pace::Steady
            && topics.any(|own| matches!(own, Err(ErrorCode::TopicAuthorizationFailed)));
        let failure = self
            .failure
            .as_ref()
            .or_else(|| is_denied.then_some(&denial));
        self.paused_until = at.now.plus_ms(self.pause.after_ms(failure, 0));
        match &result {
            Ok(answer) => self.add_answer(&question, answer, at),
            Err(_) => self.ask_again(&question.topics, at.now),
        }
    }

    fn add_to(&self, facts: &mut BrokerFacts, at: &Moment<'_>) {
        if Self::is_wanted(at) {
            let confirmed = self.suspects.values().filter(|own| own.is_confirmed);
            let differences = confirmed.flat_map(|own| &own.differences);
            let differences = differences.map(|own| self.with_default(own));
            facts.in_force = Fact::new(differences.take(SUSPECTS_MAX).collect(), self.gap(at));
        }
    }

    fn restart(&mut self, _: bool, at: &Moment<'_>) {
        *self = Self {
            paused_until: at.now.plus_ms(SETTLE_MS),
            ..Self::default()
        };
    }

    fn retry_by(&mut self, time: Instant) {
        self.paused_until = self.paused_until.min(time);
    }

    fn wait(&self, at: &Moment<'_>) -> Wait {
        if !Self::is_wanted(at) || self.failure.is_some() {
            Wait::No
        } else if self.suspects.values().any(|own| !own.is_confirmed) {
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

impl Reported for InForce {
    fn encode(facts: &BrokerFacts, entry: &mut Outgoing<'_>) {
        let (value, gap) = entry.fitting(&facts.in_force);
        let rows = value.into_iter().flatten().cloned().map(|own| {
            let source = own.source.and_then(source_name).unwrap_or_default();
            let has_default = own.default.is_some();
            vec![
                own.topic,
                own.key,
                own.in_force,
                own.logged,
                own.default.unwrap_or_default(),
                own.offset.to_string(),
                source.to_owned(),
                has_default.to_string(),
            ]
        });
        entry.part(NAME, gap, rows.collect());
    }

    fn decode(entry: &Incoming<'_>, facts: &mut BrokerFacts) {
        facts.in_force = entry.part(NAME, |words| {
            let [topic, key, in_force, logged, default, offset] = words.first_chunk()?.clone();

            // The row of 0.6.0 ends here. Its default can be Kafka's, where the broker has another.
            let word = |position: usize| words.get(position).map(String::as_str);
            let source = SOURCES.iter().find(|(_, name)| Some(*name) == word(6));
            let has_default = word(7) == Some("true");

            Some(Difference {
                topic,
                key,
                in_force,
                logged,
                default: has_default.then_some(default),
                source: source.map(|(place, _)| *place),
                offset: offset.parse().ok()?,
            })
        });
    }

    /// A whole reading of this process is the newer one, as just after a remedy.
    fn merge(own: &mut BrokerFacts, reported: &mut BrokerFacts) {
        if own.in_force.gap().is_some() {
            own.in_force.take_if_longer(&mut reported.in_force);
        }
    }
}

pub(in crate::facts) fn missing(subject: &Subject<'_>) -> Missing {
    match log(subject) {
        none if none.is_empty() && subject.image().partition_count() > 0 => {
            subject.at_brokers(|broker| broker.in_force.gap())
        }
        missing => missing,
    }
}
