//! Events for people: one line for each cause, with its effects on partitions summed up.
//!
//! The log records no causes. The controller writes the change of a broker and the changes of its
//! partitions into one batch, so neighbours that involve the broker count as its effects.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use kraftd_core::image::diff::{BrokerField, PartitionField};
use kraftd_core::image::{ConfigResource, PartitionValue};
use kraftd_core::records::audit::Audit;
use kraftd_core::records::comparison::Doubt;
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::format::{count, examples, list};
use kraftd_core::types::{Offset, OneLine, Timestamp, quote};

use super::change::{Change, ConfigKind, PartitionChange, Style, broker_fields};
use super::feed::Event;
use super::filter::Filter;
use super::throttles::{Throttles, named};

/// Changes of partitions without a cause are one line if they happen within this time.
const GROUP_MS: u64 = 2_000;

/// The effects that are counted, each a noun and what follows it. They count changes, not
/// partitions: one ISR can expand twice.
const EFFECTS: [(&str, &str); 11] = [
    ("leader", " moved"),
    ("partition", " offline"),
    ("leader", " elected"),
    ("partition", " added"),
    ("replica list", " changed"),
    ("ISR shrink", ""),
    ("ISR expansion", ""),
    ("other partition change", ""),
    ("reassignment", " began"),
    ("reassignment", " completed"),
    ("reassignment", " cancelled"),
];
const LEADER_MOVED: usize = 0;
const ISR_SHRINK: usize = 5;
const BEGAN: usize = 8;
const COMPLETED: usize = 9;
const CANCELLED: usize = 10;

/// What a sentence starts with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    None,
    Topic(String),
    Broker(i32),
}

/// A change in words, split so that a page can link the subject. It displays on one line.
#[derive(Clone, Debug, PartialEq, Eq)]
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
        let owner = change.topic().map(|it| Subject::Topic(it.to_owned()));
        let owner = owner.or_else(|| change.broker().map(Subject::Broker));
        let (subject, rest) = match (change, owner) {
            (Change::Topic(..) | Change::Broker(..), Some(owner)) => (owner, format!(" {words}")),
            (Change::Partition(it), Some(owner)) => (owner, format!("-{}: {words}", it.index)),
            (Change::Config(it), Some(owner))
                if change.topic().is_some() || it.kind == ConfigKind::Plain =>
            {
                (owner, format!(": {} {words}", it.key))
            }
            (Change::Config(it), _) if it.resource == ConfigResource::all_brokers() => {
                (Subject::None, format!("all brokers: {} {words}", it.key))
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

/// Explains lines that lack a [`requester`].
pub const NO_REQUESTER: &str = "Only kraftd controllers with kraftd.audit.records=true record who \
    made a change.";

/// Whether a change means nothing to an operator, or is part of the sentence of its topic.
pub fn is_noise(change: &Change) -> bool {
    use PartitionField::{Directories, LeaderEpoch, PartitionEpoch};
    match change {
        Change::ProducerIds(_) => true,
        Change::Config(it) => it.kind == ConfigKind::WithTopic,
        // Every start of a broker reports that it has no cordoned directories.
        Change::Broker(_, it) => it.both().is_some_and(|(a, b)| {
            broker_fields(a, b) == [BrokerField::Cordoned]
                && (
                    a.cordoned_directories.as_deref(),
                    b.cordoned_directories.as_deref(),
                ) == (None, Some(&[]))
        }),
        Change::Partition(it) => {
            let is_minor = |it: &_| matches!(it, LeaderEpoch | PartitionEpoch | Directories);
            it.values.both().is_some() && it.fields.iter().all(is_minor) && !it.is_emptied()
        }
        _ => false,
    }
}

/// The position in [`EFFECTS`] of a change that begins or ends a reassignment.
fn reassignment(change: &PartitionChange) -> Option<usize> {
    let (old, new) = change.values.both()?;
    let moves = |it: &PartitionValue| !it.adding.is_empty() || !it.removing.is_empty();
    if moves(new) {
        return (old.adding != new.adding || old.removing != new.removing).then_some(BEGAN);
    }
    let is_as_planned = |id: &i32| new.replicas.contains(id) != old.removing.contains(id);
    moves(old).then(|| {
        if old.replicas.iter().all(is_as_planned) {
            COMPLETED
        } else {
            CANCELLED
        }
    })
}

/// The position of a partition's change in [`EFFECTS`].
fn effect(change: &PartitionChange) -> usize {
    let other = match (change.values.map(|it| it.leader), change.isr_change()) {
        ([None, _], _) => 3,
        ([Some(0..), Some(-1)], _) => return 1,
        ([Some(-1), Some(0..)], _) => return 2,
        _ if change.fields.contains(&PartitionField::Leader) => LEADER_MOVED,
        _ if change.fields.contains(&PartitionField::Replicas) => 4,
        (_, (true, false)) => ISR_SHRINK,
        (_, (false, true)) => 6,
        _ => 7,
    };
    reassignment(change).unwrap_or(other)
}

/// Whether the controller writes this change of a broker before those of its partitions.
fn precedes_effects(change: &Change) -> bool {
    matches!(change, Change::Broker(_, it) if it.both().is_some_and(|(a, b)| {
        a.epoch == b.epoch
            && ((a.fenced && !b.fenced)
                || (b.in_controlled_shutdown && !a.in_controlled_shutdown)
                || a.directories != b.directories)
    }))
}

/// One cause with its effects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The offset of the line's last event.
    pub offset: Offset,
    pub time: Timestamp,
    /// The kind of the causing change, or `partition` if the line has no cause.
    pub kind: &'static str,
    pub sentence: Sentence,
    pub by: Option<Arc<Audit>>,
    /// How many of the effects are elections that may have lost messages. The sentence names them.
    pub unclean: usize,
    /// A client has requested the change, but the log does not say which.
    pub lacks_requester: bool,
}

/// A line that may get more effects.
#[derive(Debug)]
struct Draft {
    line: Line,
    began: Timestamp,
    /// Whether the line begins with a cause. If not, it has only changes of partitions.
    has_cause: bool,
    effects: [usize; EFFECTS.len()],
    /// How many changes of partitions the line has. One change can have two effects.
    change_count: usize,
    /// The topics whose replicas have changed.
    moved: BTreeSet<String>,
    throttles: Option<Throttles>,
    /// The partitions whose only replica is in another directory.
    emptied: Vec<String>,
    /// The number of rescues, and the log ends of the first one.
    rescues: Option<(usize, String)>,
    /// The partitions whose comparison has ended with a doubt.
    doubts: BTreeMap<Doubt, Vec<String>>,
}

impl Draft {
    fn new(event: &Event) -> Self {
        use Change::{Acl, Config, Quota, Scram, Topic};
        let is_requested = matches!(
            event.change,
            Topic(..) | Config(_) | Acl(..) | Quota(..) | Scram(..)
        );
        Self {
            line: Line {
                offset: event.offset,
                time: event.time,
                kind: event.change.kind(),
                sentence: Sentence::of(&event.change),
                by: event.by.clone(),
                unclean: 0,
                lacks_requester: is_requested && event.by.is_none(),
            },
            began: event.time,
            has_cause: event.change.partition().is_none(),
            effects: [0; EFFECTS.len()],
            change_count: 0,
            moved: BTreeSet::new(),
            throttles: Throttles::of(&event.change),
            rescues: None,
            doubts: BTreeMap::new(),
            emptied: Vec::new(),
        }
    }

    /// Whether a change of a partition without a cause belongs here.
    fn accepts(&self, event: &Event) -> bool {
        !self.has_cause
            && self.line.by == event.by
            && self.began.0.abs_diff(event.time.0) <= GROUP_MS
    }

    /// Adds the event if it continues a series of throttles.
    fn absorb(&mut self, event: &Event) -> bool {
        let is_near =
            self.line.by == event.by && self.line.time.0.abs_diff(event.time.0) <= GROUP_MS;

        if is_near
            && let Some(own) = &mut self.throttles
            && let Some(next) = Throttles::of(&event.change).filter(|it| it.are_set == own.are_set)
        {
            own.add(next);
            (self.line.offset, self.line.time) = (event.offset, event.time);
            return true;
        }
        false
    }

    fn add(&mut self, event: &Event, change: &PartitionChange) {
        let line = &mut self.line;
        (line.offset, line.time) = (line.offset.max(event.offset), event.time);
        line.unclean += usize::from(change.is_plainly_unclean());
        if let Some(rescue) = &change.rescue {
            let first = || {
                (
                    0,
                    format!("{}-{}: {}", change.topic, change.index, rescue.ends()),
                )
            };
            let (total, _) = self.rescues.get_or_insert_with(first);
            *total += 1;
        }
        if let Some(doubt) = change.doubt() {
            let name = format!("{}-{}", change.topic, change.index);
            self.doubts.entry(doubt).or_default().push(name);
        }
        self.emptied.extend(
            change
                .is_emptied()
                .then(|| format!("{}-{}", change.topic, change.index)),
        );
        let effect = effect(change);
        self.effects[effect] += 1;
        self.change_count += 1;
        // A leader that fails also leaves the ISR.
        if effect == LEADER_MOVED && change.isr_change() == (true, false) {
            self.effects[ISR_SHRINK] += 1;
        }

        if effect >= BEGAN || change.fields.contains(&PartitionField::Replicas) {
            self.moved.insert(change.topic.clone());
        }
        if matches!(&line.sentence.subject, Subject::Topic(it) if *it != change.topic) {
            line.sentence.subject = Subject::None;
        }
    }

    fn finish(self) -> Line {
        let total = self.change_count;
        let mut line = self.line;

        let counted = self.effects.iter().zip(EFFECTS).filter(|it| *it.0 > 0);
        let counted = counted.map(|(total, (noun, verb))| count(total, noun) + verb);
        let unclean = (line.unclean > 0).then(|| count(line.unclean, "unclean election"));
        let rescues = self.rescues.map(|(total, first)| match total {
            1 => format!("1 election of a more complete replica ({first})"),
            _ => format!(
                "{} of a more complete replica (such as {first})",
                count(total, "election")
            ),
        });
        let emptied = (!self.emptied.is_empty()).then(|| {
            format!(
                "{} started empty, unless the partition's data was copied",
                examples(&self.emptied, self.emptied.len())
            )
        });
        let doubts = self.doubts.iter().map(|(doubt, names)| {
            let names = examples(names, names.len());
            format!("a possible loss in {names} ({})", doubt.clause())
        });
        let effects = list(
            counted
                .chain(unclean)
                .chain(rescues)
                .chain(doubts)
                .chain(emptied),
        );

        let sentence = &mut line.sentence;
        if let Some(throttles) = self.throttles.filter(|it| it.changes > 1) {
            (sentence.subject, sentence.rest) = (Subject::None, throttles.words());
        }
        let moved = named("topic", &self.moved).map(|it| format!(" (replicas of {it})"));
        match (self.has_cause, total, &sentence.subject) {
            (false, 1, _) if self.effects[BEGAN] == 1 => sentence.rest += " (reassignment began)",
            (false, 1, _) if self.effects[COMPLETED] == 1 => {
                sentence.rest += " (reassignment completed)"
            }
            (_, 0, _) | (false, 1, _) => {}
            (false, _, Subject::None) => sentence.rest = effects + &moved.unwrap_or_default(),
            (false, ..) => sentence.rest = format!(": {effects}"),
            _ => sentence.rest += &format!(": {effects}"),
        }
        line
    }
}

/// Turns events into lines, batch by batch.
#[derive(Debug)]
pub struct Causes<'a> {
    filter: &'a Filter,
    open: Option<Draft>,
}

impl<'a> Causes<'a> {
    /// Creates a builder for the lines that `filter` accepts. A broker's change that it rejects
    /// still appears as the cause of accepted changes.
    pub const fn new(filter: &'a Filter) -> Self {
        Self { filter, open: None }
    }

    /// The lines of events in the order of the log, the oldest first.
    pub fn lines<'e>(filter: &'a Filter, events: impl IntoIterator<Item = &'e Event>) -> Vec<Line> {
        let mut causes = Self::new(filter);
        let events = Vec::from_iter(events);

        let batches = events.chunk_by(|a, b| a.time == b.time);
        let mut lines = Vec::from_iter(batches.flat_map(|it| causes.push(it.iter().copied())));
        lines.extend(causes.finish());
        lines
    }

    /// Adds the events of the next batch, and returns the lines that are complete.
    pub fn push<'e>(&mut self, batch: impl IntoIterator<Item = &'e Event>) -> Vec<Line> {
        let events = Vec::from_iter(batch.into_iter().filter(|it| !is_noise(&it.change)));
        let mut lines = Vec::new();
        let mut previous = None;
        let mut open_cause = None;
        let positions =
            (0..events.len()).filter(|at| matches!(events[*at].change, Change::Broker(..)));
        let mut brokers = positions.peekable();

        for (at, event) in events.iter().enumerate() {
            previous = brokers.next_if_eq(&at).or(previous);
            let partition = event.change.partition();
            let is_cause = |at: &usize, precedes: bool| {
                let broker = events[*at];
                precedes_effects(&broker.change) == precedes
                    && broker.by == event.by
                    && (broker.change.broker()).is_some_and(|id| event.change.is_about_broker(id))
            };
            let next = brokers.peek().copied().filter(|it| is_cause(it, false));
            let cause = if partition.is_some() {
                next.or_else(|| previous.filter(|it| is_cause(it, true)))
            } else {
                Some(at)
            };

            let head = cause.map_or(*event, |at| events[at]);
            if !self.filter.accepts(&event.change) && !self.filter.accepts(&head.change) {
                continue;
            }
            if self.open.as_mut().is_some_and(|it| it.absorb(event)) {
                continue;
            }

            let continues = match cause {
                Some(_) => open_cause == cause,
                None => self.open.as_ref().is_some_and(|it| it.accepts(event)),
            };
            if !continues {
                lines.extend(self.open.replace(Draft::new(head)).map(Draft::finish));
                open_cause = cause;
            }
            if let Some((open, change)) = self.open.as_mut().zip(partition) {
                open.add(event, change);
            }
        }
        lines
    }

    /// Completes the line that is still open, if there is one.
    pub fn finish(self) -> Option<Line> {
        self.open.map(Draft::finish)
    }
}
