//! Events for people: one line for each cause, with its effects on partitions summed up.
//!
//! The log records no causes. The controller writes the change of a broker and the changes of its
//! partitions into one batch, or into consecutive large ones, so neighbours that involve the broker
//! count as its effects.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use kraftd_core::image::ConfigResource;
use kraftd_core::image::diff::{BrokerField, PartitionField};
use kraftd_core::records::audit::Audit;
use kraftd_core::records::comparison::Doubt;
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::format::{count, examples, form, list};
use kraftd_core::types::{Offset, OneLine, Timestamp, Uuid, quote};
use kraftd_diagnosis::Severity;
use smallvec::SmallVec;

use super::change::{Change, ConfigKind, PartitionChange, Style, broker_fields};
use super::effects::{
    EFFECTS, Effect, ISR_SHRINK, LEADER_MOVED, OFFLINE, REASSIGNMENT_BEGAN, REASSIGNMENT_COMPLETED,
};
use super::feed::Event;
use super::filter::Filter;
use super::throttles::{Throttles, noun_with_names};

/// Changes of partitions without a cause are one line if they happen within this time.
const GROUPING_MS: u64 = 2_000;
/// The controller writes a large change of a broker in slices of more changes than this. Only the
/// first or the last slice has the broker's record.
const SLICED_CHANGES_MIN: usize = 1_000;
/// A history line keeps this many bytes of each value for the page's search. No search term is
/// longer.
const SEARCHED_VALUE_BYTES_MAX: usize = 2_048;
/// A line takes no further values beyond this size, because a node keeps thousands of lines.
const SEARCHED_BYTES_MAX: usize = 4_096;
const PARTITION_KIND: &str = "partition";

/// The topic or broker that a [`Sentence`] starts with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Subject {
    #[default]
    None,
    Topic(String),
    Broker(i32),
}

/// A change in words, split so that a page can link the subject. It displays on one line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sentence {
    pub subject: Subject,
    /// The words after the subject, with the space or colon that separates them from it.
    pub rest: String,
}

impl fmt::Display for Sentence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.subject {
            Subject::None => {}
            Subject::Topic(name) => write!(f, "{}", OneLine(name))?,
            Subject::Broker(id) => write!(f, "broker {id}")?,
        }
        write!(f, "{}", OneLine(&self.rest))
    }
}

impl Sentence {
    pub fn of(change: &Change) -> Self {
        let words = change.text(Style::Line);
        let owner = change.topic().map(|name| Subject::Topic(name.to_owned()));
        let owner = owner.or_else(|| change.broker().map(Subject::Broker));

        let (subject, rest) = match (change, owner) {
            (Change::Topic(..) | Change::Broker(..), Some(owner)) => (owner, format!(" {words}")),
            (Change::Partition(changed), Some(owner)) => {
                (owner, format!("-{}: {words}", changed.index))
            }
            (Change::Config(config), Some(owner))
                if change.topic().is_some() || config.kind == ConfigKind::Plain =>
            {
                (owner, format!(": {} {words}", config.key))
            }
            (Change::Config(config), _) if config.resource == ConfigResource::all_brokers() => {
                let key = &config.key;
                (Subject::None, format!("all brokers: {key} {words}"))
            }
            (Change::Acl(..), _) => (Subject::None, format!("ACL {words}")),
            (Change::Feature(name, _), _) if name != METADATA_VERSION => {
                (Subject::None, format!("feature {name} {words}"))
            }
            _ => match change.place() {
                Some((_, name)) => (Subject::None, format!("{} {name} {words}", change.kind())),
                None => (Subject::None, words),
            },
        };
        Self { subject, rest }
    }
}

/// The principal and the address of a request on one line, as in "User:shop from 10.0.0.7".
pub fn requester(by: &Audit) -> String {
    format!("{} from {}", OneLine(&by.principal), quote(&by.address))
}

/// The note for users that explains why a line does not say who requested the change.
pub const NO_REQUESTER: &str = "Only kraftd controllers with kraftd.audit.records=true record who \
    made a change.";

/// Whether a change means nothing to an operator, or is part of the sentence of its topic.
pub fn is_noise(change: &Change) -> bool {
    use PartitionField::{Directories, LeaderEpoch, PartitionEpoch};
    match change {
        Change::ProducerIds(_) => true,
        Change::Config(config) => config.kind == ConfigKind::WithTopic,
        // Every start of a broker reports that it has no cordoned directories.
        Change::Broker(_, states) => states.both().is_some_and(|(old, new)| {
            broker_fields(old, new) == [BrokerField::Cordoned]
                && old.cordoned_directories.is_none()
                && new.cordoned_directories.as_ref().is_some_and(Vec::is_empty)
        }),
        Change::Partition(partition) => {
            let is_minor = |field: &_| matches!(field, LeaderEpoch | PartitionEpoch | Directories);
            partition.values.both().is_some()
                && partition.fields.iter().all(is_minor)
                && !partition.is_emptied()
        }
        _ => false,
    }
}

/// Whether the controller writes this change of a broker before those of its partitions.
fn precedes_effects(change: &Change) -> bool {
    matches!(change, Change::Broker(_, states) if states.both().is_some_and(|(old, new)| {
        old.epoch == new.epoch
            && ((old.fenced && !new.fenced)
                || (new.in_controlled_shutdown && !old.in_controlled_shutdown)
                || old.directories != new.directories)
    }))
}

/// One cause with its effects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Line {
    /// The offsets of the line's first and last change.
    pub first_offset: Offset,
    pub offset: Offset,
    pub time: Timestamp,
    /// The kind of the causing change, or `partition` if the line has no cause.
    pub kind: &'static str,
    pub sentence: Sentence,
    /// The [values of the cause](Change::searched_values), within limits. A node can keep a line
    /// longer than its event.
    pub searched_values: Vec<String>,
    /// The id of the topic that the cause has created or deleted.
    pub topic_id: Option<Uuid>,
    pub by: Option<Arc<Audit>>,
    /// How many of the effects are elections that may have lost messages. The sentence names them.
    pub unclean: usize,
    /// A client has requested the change, but the log does not say which.
    pub lacks_requester: bool,
    /// The cause is a feature level or a default of all brokers.
    pub is_cluster_wide: bool,
    /// The severity of the line, if it has a fencing, an offline partition or an unclean election.
    pub harm: Option<Severity>,
    /// How many changes of partitions the line has. One change can have two effects.
    change_count: usize,
    /// The brokers that every change in this line involves.
    brokers: SmallVec<i32, 4>,
    /// The line stands for missing or unreadable records, which may have changed anything.
    is_unknown: bool,
}

impl Line {
    /// Whether the line begins with a cause. If not, it has only changes of partitions.
    pub fn has_cause(&self) -> bool {
        self.kind != PARTITION_KIND
    }

    /// The memory that the values for the search take.
    pub fn searched_bytes(&self) -> usize {
        self.searched_values.iter().map(String::len).sum()
    }

    fn add_searched_values(&mut self, change: &Change) {
        let mut bytes = self.searched_bytes();
        for value in change.searched_values() {
            if bytes >= SEARCHED_BYTES_MAX {
                break;
            }

            let kept = value[..value.floor_char_boundary(SEARCHED_VALUE_BYTES_MAX)].to_owned();
            if !self.searched_values.contains(&kept) {
                bytes += kept.len();
                self.searched_values.push(kept);
            }
        }
    }

    /// Whether `filter` selects all changes that this line counts. A line does not record its
    /// topics, so a filter by topic matches only a line about missing or unreadable records.
    pub fn is_within(&self, filter: &Filter) -> bool {
        let has_kind =
            |kind: &String| kind == self.kind || (kind == PARTITION_KIND && self.change_count > 0);
        let is_selected = filter.topic.is_none()
            && filter.broker.is_none_or(|id| self.brokers.contains(&id))
            && (filter.kinds.is_empty() || filter.kinds.iter().any(has_kind));
        is_selected || self.is_unknown
    }
}

/// Builds a history line to which further partition changes may be added.
#[derive(Debug, Default)]
struct LineBuilder {
    line: Line,
    began: Timestamp,
    /// A later batch may add partition changes: the line has no cause, or the controller writes its
    /// cause before the partition changes.
    may_continue: bool,
    effects: [usize; EFFECTS.len()],
    /// The topics whose replicas have changed.
    moved: BTreeSet<String>,
    throttles: Option<Throttles>,
    /// The partitions whose only replica is in another directory.
    emptied: Vec<String>,
    /// The number of elections of a more complete replica than Kafka would elect, and the log ends
    /// in the first one.
    rescues: Option<(usize, String)>,
    /// The partitions whose election may have lost messages, by the reason that the comparison of
    /// the replicas' logs has given.
    doubts: BTreeMap<Doubt, Vec<String>>,
}

impl LineBuilder {
    fn new(head: &Event) -> Self {
        let mut draft = Self {
            line: Line {
                first_offset: head.offset,
                offset: head.offset,
                time: head.time,
                by: head.by.clone(),
                ..Line::default()
            },
            began: head.time,
            ..Self::default()
        };
        draft.set_cause(&head.change);
        draft
    }

    /// Fills the line from the change that it begins with.
    fn set_cause(&mut self, change: &Change) {
        use Change::{Acl, Broker, Config, Feature, Partition, Quota, Scram, Topic};

        let line = &mut self.line;
        line.kind = change.kind();
        line.sentence = Sentence::of(change);
        line.add_searched_values(change);
        line.topic_id = change.topic_id();
        line.is_cluster_wide = match change {
            Config(config) => config.resource == ConfigResource::all_brokers(),
            other => matches!(other, Feature(..)),
        };
        line.is_unknown = change.is_unknown();
        line.lacks_requester = line.by.is_none()
            && matches!(
                change,
                Topic(..) | Config(_) | Acl(..) | Quota(..) | Scram(..)
            );

        let is_fencing = matches!(change, Broker(_, states)
            if states.both().is_some_and(|(old, new)| new.fenced && !old.fenced));
        if is_fencing {
            line.harm.get_or_insert(Severity::Degraded);
        }
        self.may_continue = !line.has_cause() || precedes_effects(change);

        self.throttles = Throttles::of(change);
        line.brokers = match change {
            Partition(partition) => {
                let states = partition.values.iter();
                let replicas = states.flat_map(|state| &state.replicas);
                BTreeSet::from_iter(replicas.copied()).into_iter().collect()
            }
            // The line of a throttle may absorb the throttles of other brokers, so it belongs to no
            // single broker.
            _ if self.throttles.is_some() => SmallVec::new(),
            _ => change.broker().into_iter().collect(),
        };
    }

    /// Whether `event`, a change of a partition without a known cause, belongs to this line.
    fn accepts(&self, event: &Event) -> bool {
        let is_near =
            self.line.by == event.by && self.began.0.abs_diff(event.time.0) <= GROUPING_MS;
        (is_near && !self.line.has_cause()) || self.has_earlier_slices_of(event)
    }

    /// Whether the line has the earlier slices of the large change that `event` belongs to.
    fn has_earlier_slices_of(&self, event: &Event) -> bool {
        let line = &self.line;
        self.may_continue
            && line.change_count >= SLICED_CHANGES_MIN
            && line.by == event.by
            && line.time.0.abs_diff(event.time.0) <= GROUPING_MS
            && line
                .brokers
                .iter()
                .any(|id| event.change.is_about_broker(*id))
    }

    /// Makes `head` the cause of the line, if it is the broker record that ends a large change
    /// whose earlier slices the line has counted. Returns whether it is.
    fn adopt_cause(&mut self, head: &Event) -> bool {
        let follows_effects =
            matches!(head.change, Change::Broker(..)) && !precedes_effects(&head.change);
        if !follows_effects || self.line.has_cause() || !self.has_earlier_slices_of(head) {
            return false;
        }

        self.set_cause(&head.change);
        self.line.offset = head.offset;
        true
    }

    /// Merges the event into this line if both set, or both remove, replication throttles for the
    /// same requester at about the same time. Returns whether it was merged.
    fn merge_throttle(&mut self, event: &Event) -> bool {
        let is_near =
            self.line.by == event.by && self.line.time.0.abs_diff(event.time.0) <= GROUPING_MS;

        if is_near
            && let Some(own) = &mut self.throttles
            && let Some(next) = Throttles::of(&event.change)
            && next.are_set == own.are_set
        {
            own.add(next);
            self.line.add_searched_values(&event.change);
            (self.line.offset, self.line.time) = (event.offset, event.time);
            return true;
        }
        false
    }

    /// Adds an event to the counts, if it changes a partition.
    fn add(&mut self, event: &Event) {
        let Some(change) = event.change.partition() else {
            return;
        };
        let effect = Effect::of(change);
        self.add_details(change, effect);

        self.effects[effect.kind] += 1;
        // A leader that fails also leaves the ISR.
        if effect.kind == LEADER_MOVED && effect.shrinks_isr {
            self.effects[ISR_SHRINK] += 1;
        }

        let line = &mut self.line;
        line.first_offset = line.first_offset.min(event.offset);
        line.offset = line.offset.max(event.offset);
        line.time = event.time;
        line.change_count += 1;
        line.brokers.retain(|id| event.change.is_about_broker(*id));
        if effect.kind == OFFLINE || line.unclean > 0 {
            line.harm = Some(Severity::Critical);
        }
        if matches!(&line.sentence.subject, Subject::Topic(name) if *name != change.topic) {
            line.sentence.subject = Subject::None;
        }
    }

    /// Records the details of a partition change that the sentence mentions besides the counts,
    /// such as an unclean election or a possible loss.
    fn add_details(&mut self, change: &PartitionChange, effect: Effect) {
        let name = || format!("{}-{}", change.topic, change.index);

        self.line.unclean += usize::from(change.is_plainly_unclean());
        if let Some(rescue) = &change.rescue {
            let first = || (0, format!("{}: {}", name(), rescue.ends()));
            let (total, _) = self.rescues.get_or_insert_with(first);
            *total += 1;
        }
        if let Some(doubt) = change.doubt() {
            self.doubts.entry(doubt).or_default().push(name());
        }
        if change.is_emptied() {
            self.emptied.push(name());
        }
        if effect.kind >= REASSIGNMENT_BEGAN || change.fields.contains(&PartitionField::Replicas) {
            self.moved.insert(change.topic.clone());
        }
    }

    /// The effects so far, in words.
    fn effect_list(&self) -> String {
        let mut clauses = Vec::new();
        for (total, (noun, verb)) in self.effects.into_iter().zip(EFFECTS) {
            clauses.extend((total > 0).then(|| count(total, noun) + verb));
        }

        if self.line.unclean > 0 {
            clauses.push(count(self.line.unclean, "unclean election"));
        }
        if let Some((total, first)) = &self.rescues {
            let elections = count(total, "election");
            let such_as = form(*total, "", "such as ");
            clauses.push(format!(
                "{elections} of a more complete replica ({such_as}{first})"
            ));
        }
        for (doubt, names) in &self.doubts {
            let names = examples(names, names.len());
            clauses.push(format!("a possible loss in {names} ({})", doubt.clause()));
        }
        if !self.emptied.is_empty() {
            let names = examples(&self.emptied, self.emptied.len());
            clauses.push(names + " started empty, unless the partition's data was copied");
        }
        list(clauses)
    }

    /// The line with the effects so far.
    fn line(&self) -> Line {
        let mut line = self.line.clone();
        let effects = self.effect_list();

        let sentence = &mut line.sentence;
        if let Some(throttles) = self.throttles.as_ref().filter(|all| all.changes > 1) {
            (sentence.subject, sentence.rest) = (Subject::None, throttles.words());
        }
        let moved =
            noun_with_names("topic", &self.moved).map(|topics| format!(" (replicas of {topics})"));

        let is_single = line.change_count == 1;
        match (self.line.has_cause(), is_single, &sentence.subject) {
            _ if line.change_count == 0 => {}
            (false, true, _) if self.effects[REASSIGNMENT_BEGAN] == 1 => {
                sentence.rest += " (reassignment began)"
            }
            (false, true, _) if self.effects[REASSIGNMENT_COMPLETED] == 1 => {
                sentence.rest += " (reassignment completed)"
            }
            (false, true, _) => {}
            (false, _, Subject::None) => sentence.rest = effects + &moved.unwrap_or_default(),
            (false, ..) => sentence.rest = format!(": {effects}"),
            _ => sentence.rest += &format!(": {effects}"),
        }
        line
    }
}

/// Turns events into lines, batch by batch.
#[derive(Debug)]
pub struct Causes {
    filter: Filter,
    open: Option<LineBuilder>,
}

impl Causes {
    /// Creates a builder for the lines that `filter` accepts. A broker's change that it rejects
    /// still appears as the cause of accepted changes.
    pub fn new(filter: &Filter) -> Self {
        Self {
            filter: filter.clone(),
            open: None,
        }
    }

    /// The lines of events in the order of the log, the oldest first.
    pub fn lines<'e>(filter: &Filter, events: impl IntoIterator<Item = &'e Event>) -> Vec<Line> {
        let mut causes = Self::new(filter);
        let events = Vec::from_iter(events);

        let batches = events.chunk_by(|a, b| a.time == b.time);
        let mut lines =
            Vec::from_iter(batches.flat_map(|batch| causes.push(batch.iter().copied())));
        lines.extend(causes.open_line());
        lines
    }

    /// Adds the events of the next batch, and returns the lines that are complete.
    pub fn push<'e>(&mut self, batch: impl IntoIterator<Item = &'e Event>) -> Vec<Line> {
        let events = Vec::from_iter(batch.into_iter().filter(|event| !is_noise(&event.change)));

        let numbered = events.iter().copied().enumerate();
        let broker_changes =
            numbered.filter(|(_, event)| matches!(event.change, Change::Broker(..)));
        let mut broker_changes = broker_changes.peekable();
        let mut previous = None;
        let mut open_cause = None;
        let mut lines = Vec::new();

        for (at, &event) in events.iter().enumerate() {
            previous = broker_changes.next_if(|(own, _)| *own == at).or(previous);
            let cause = if event.change.partition().is_some() {
                causing_broker_change(event, previous, broker_changes.peek().copied())
            } else {
                Some(at)
            };

            let head = cause.map_or(event, |at| events[at]);
            if !self.filter.accepts(&event.change) && !self.filter.accepts(&head.change) {
                continue;
            }
            if let Some(open) = &mut self.open
                && open.merge_throttle(event)
            {
                continue;
            }

            let continues = match cause {
                Some(_) => open_cause == cause,
                None => self.open.as_ref().is_some_and(|open| open.accepts(event)),
            };
            if !continues {
                let is_adopted = (self.open.as_mut()).is_some_and(|open| open.adopt_cause(head));
                if !is_adopted {
                    lines.extend(self.open.take().map(|open| open.line()));
                }
                open_cause = cause;
            }
            self.open
                .get_or_insert_with(|| LineBuilder::new(head))
                .add(event);
        }
        lines
    }

    /// The line that may still get more effects, as it is now.
    pub fn open_line(&self) -> Option<Line> {
        self.open.as_ref().map(LineBuilder::line)
    }
}

/// The position of the change of a broker that has caused a change of a partition. The candidates
/// are its two neighbours in the batch, each with its position.
fn causing_broker_change(
    event: &Event,
    previous: Option<(usize, &Event)>,
    next: Option<(usize, &Event)>,
) -> Option<usize> {
    let is_cause = |broker: &Event, is_before: bool| {
        precedes_effects(&broker.change) == is_before
            && broker.by == event.by
            && (broker.change.broker()).is_some_and(|id| event.change.is_about_broker(id))
    };

    let next = next.filter(|(_, broker)| is_cause(broker, false));
    let (at, _) = next.or_else(|| previous.filter(|(_, broker)| is_cause(broker, true)))?;
    Some(at)
}
