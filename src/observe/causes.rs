//! Events for people: one line for each cause, with its effects on partitions summed up.
//!
//! The log records no causes. The controller writes the change of a broker and the changes of its
//! partitions into one batch, so neighbours that involve the broker count as its effects.

use std::fmt;
use std::sync::Arc;

use super::described::{Clause, Described, Style};
use super::feed::Event;
use super::history::Filter;
use super::values::{Definition, Values};
use crate::records::audit::Audit;
use crate::types::format::{as_duration, count, list};
use crate::types::{Offset, OneLine, Timestamp, quote};

/// Changes of partitions without a cause are one line if they happen within this time.
const GROUP_MS: u64 = 2_000;

/// The effects that are counted, each a noun and what follows it.
const EFFECTS: [(&str, &str); 8] = [
    ("leader", " moved"),
    ("partition", " offline"),
    ("leader", " elected"),
    ("partition", " added"),
    ("replica list", " changed"),
    ("ISR", " shrank"),
    ("ISR", " grew"),
    ("other partition change", ""),
];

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
    /// With the space or colon that follows the subject.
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
    pub fn of(what: &Described) -> Self {
        let (name, words) = (&what.name, what.text(Style::Line, ", "));
        let (key, words) = match what.values.as_deref() {
            Some(Values::Topic(definitions)) => ("", topic_words(definitions)),
            Some(Values::Config(_, key, values, _)) => (&**key, value_words(key, values)),
            _ => ("", words),
        };
        let (subject, rest) = match (what.kind, what.topic.clone(), what.brokers.first()) {
            ("topic", Some(topic), _) => (Subject::Topic(topic), format!(" {words}")),
            ("partition", Some(topic), _) => (Subject::Topic(topic), format!("-{name}: {words}")),
            (_, Some(topic), _) => (Subject::Topic(topic), format!(": {name} {words}")),
            ("broker", _, Some(id)) => (Subject::Broker(*id), format!(" {words}")),
            ("config", _, Some(id)) if !key.is_empty() => {
                (Subject::Broker(*id), format!(": {key} {words}"))
            }
            ("acl", ..) => (Subject::None, format!("ACL {words}")),
            _ if what.path.is_empty() => (Subject::None, words),
            (kind, ..) => (Subject::None, format!("{kind} {name} {words}")),
        };
        Self { subject, rest }
    }
}

fn topic_words(definitions: &[Option<Definition>; 2]) -> String {
    let (verb, definition) = match definitions {
        [None, Some(new)] => ("created", new),
        [Some(old), None] => ("deleted", old),
        [Some(_), Some(new)] => ("deleted and created again", new),
        [None, None] => return String::new(),
    };
    let sizes = [
        count(definition.partitions, "partition"),
        count(definition.replicas, "replica"),
    ];
    let configs = definition.configs.iter();
    let configs = configs.map(|(key, value)| format!("{key}={}", short_value(key, value)));
    format!("{verb} ({})", list(sizes.into_iter().chain(configs)))
}

fn value_words(key: &str, values: &[Option<String>; 2]) -> String {
    match values
        .each_ref()
        .map(|it| Some(short_value(key, it.as_ref()?)))
    {
        [Some(old), Some(new)] => format!("{old} -> {new}"),
        [None, Some(new)] => format!("set to {new}"),
        [old, None] => format!("removed, was {}", old.unwrap_or_default()),
    }
}

fn short_value(key: &str, value: &str) -> String {
    match value {
        "" => "\"\"".to_owned(),
        _ => as_duration(key, value).unwrap_or_else(|| quote(value)),
    }
}

/// "User:shop from 10.0.0.7", on one line.
pub fn requester(by: &Audit) -> String {
    format!("{} from {}", OneLine(&by.principal), quote(&by.address))
}

/// Explains lines that lack a [`requester`].
pub const NO_REQUESTER: &str = "Who made a change is recorded only by kraftd controllers with \
                                kraftd.audit.records=true.";

/// Whether a change means nothing to an operator, or is part of the sentence of its topic.
pub fn is_noise(what: &Described) -> bool {
    let is_minor = |it: &Clause| has_field(it, &["leader epoch", "partition epoch", "directories"]);
    // Every start of a broker reports that it has no cordoned directories.
    let is_first_report = matches!(
        &what.clauses[..],
        [Clause::Field(name, old, new)]
            if [name, old, new] == ["cordoned directories", "unknown", "none"]
    );
    what.kind == "producerIds"
        || is_first_report
        || what.values.as_deref() == Some(&Values::ConfigOfTopic)
        || (what.kind == "partition" && what.clauses.iter().all(is_minor))
}

fn has_field(clause: &Clause, names: &[&str]) -> bool {
    matches!(clause, Clause::Field(name, ..) | Clause::Words(name) if names.contains(&&**name))
}

/// The position of a partition's change in [`EFFECTS`].
fn effect(what: &Described) -> usize {
    let has = |name| what.clauses.iter().any(|it| has_field(it, &[name]));
    match what.leader_change().map(|it| it.ids) {
        _ if what.values.as_deref() == Some(&Values::AddedPartition) => 3,
        Some((_, -1)) => 1,
        Some((-1, _)) => 2,
        Some(_) => 0,
        None if has("replicas") => 4,
        None if has("ISR shrank") => 5,
        None if has("ISR grew") => 6,
        None => 7,
    }
}

/// Whether the controller writes this change of a broker before those of its partitions.
fn precedes_effects(what: &Described) -> bool {
    let has = |names: &[&str]| what.clauses.iter().any(|it| has_field(it, names));
    has(&["unfenced", "controlled shutdown started", "directories"])
        && !has(&["registered again, epoch"])
}

/// One cause with its effects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// Of its last event.
    pub offset: Offset,
    pub time: Timestamp,
    /// That of the cause, or `partition`.
    pub kind: &'static str,
    pub sentence: Sentence,
    pub by: Option<Arc<Audit>>,
    /// Elections among its effects that may have lost messages. The sentence names them.
    pub unclean: usize,
}

impl Line {
    /// Whether a client has requested the change, but the log does not say which.
    pub fn lacks_requester(&self) -> bool {
        self.by.is_none() && ["topic", "config", "acl", "quota", "scram"].contains(&self.kind)
    }
}

/// A line that may get more effects.
#[derive(Debug)]
struct Draft {
    line: Line,
    began: Timestamp,
    effects: [usize; EFFECTS.len()],
}

impl Draft {
    fn new(event: &Event) -> Self {
        Self {
            line: Line {
                offset: event.offset,
                time: event.time,
                kind: event.what.kind,
                sentence: Sentence::of(&event.what),
                by: event.what.by.clone(),
                unclean: 0,
            },
            began: event.time,
            effects: [0; EFFECTS.len()],
        }
    }

    /// Whether a change of a partition without a cause belongs here.
    fn accepts(&self, event: &Event) -> bool {
        self.line.kind == "partition"
            && self.line.by == event.what.by
            && self.began.0.abs_diff(event.time.0) <= GROUP_MS
    }

    fn add(&mut self, event: &Event) {
        let line = &mut self.line;
        (line.offset, line.time) = (line.offset.max(event.offset), event.time);
        line.unclean += usize::from(event.what.is_unclean_election());
        self.effects[effect(&event.what)] += 1;
        if matches!(&line.sentence.subject, Subject::Topic(it) if !event.what.is_about_topic(it)) {
            line.sentence.subject = Subject::None;
        }
    }

    fn finish(self) -> Line {
        let (mut line, total) = (self.line, self.effects.iter().sum::<usize>());
        let counted = self.effects.iter().zip(EFFECTS).filter(|it| *it.0 > 0);
        let counted = counted.map(|(total, (noun, verb))| count(total, noun) + verb);
        let unclean = (line.unclean > 0).then(|| count(line.unclean, "unclean election"));
        let (effects, sentence) = (list(counted.chain(unclean)), &mut line.sentence);
        match (line.kind, total, &sentence.subject) {
            (_, 0, _) | ("partition", 1, _) => {}
            ("partition", _, Subject::None) => sentence.rest = effects,
            ("partition", ..) => sentence.rest = format!(": {effects}"),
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
    /// A broker's change that `filter` rejects still appears as the cause of those it accepts.
    pub const fn new(filter: &'a Filter) -> Self {
        Self { filter, open: None }
    }

    /// The lines of events in the order of the log, the oldest first.
    pub fn lines<'e>(filter: &'a Filter, events: impl IntoIterator<Item = &'e Event>) -> Vec<Line> {
        let (mut causes, events) = (Self::new(filter), Vec::from_iter(events));
        let batches = events.chunk_by(|a, b| a.time == b.time);
        let mut lines = Vec::from_iter(batches.flat_map(|it| causes.push(it.iter().copied())));
        lines.extend(causes.finish());
        lines
    }

    /// Adds the events of the next batch, and returns the lines that are complete.
    pub fn push<'e>(&mut self, batch: impl IntoIterator<Item = &'e Event>) -> Vec<Line> {
        let events = Vec::from_iter(batch.into_iter().filter(|it| !is_noise(&it.what)));
        let (mut lines, mut previous, mut open_cause) = (Vec::new(), None, None);
        let positions = (0..events.len()).filter(|at| events[*at].what.kind == "broker");
        let mut brokers = positions.peekable();
        for (at, event) in events.iter().enumerate() {
            previous = brokers.next_if_eq(&at).or(previous);
            let is_partition = event.what.kind == "partition";
            let is_cause = |at: &usize, precedes: bool| {
                let broker = &events[*at].what;
                precedes_effects(broker) == precedes
                    && broker.by == event.what.by
                    && !broker.brokers.is_disjoint(&event.what.brokers)
            };
            let next = brokers.peek().copied().filter(|it| is_cause(it, false));
            let cause = match is_partition {
                true => next.or_else(|| previous.filter(|it| is_cause(it, true))),
                false => Some(at),
            };
            let head = cause.map_or(*event, |at| events[at]);
            if !self.filter.accepts(&event.what) && !self.filter.accepts(&head.what) {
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
            if let Some(open) = self.open.as_mut().filter(|_| is_partition) {
                open.add(event);
            }
        }
        lines
    }

    /// The last line.
    pub fn finish(self) -> Option<Line> {
        self.open.map(Draft::finish)
    }
}
