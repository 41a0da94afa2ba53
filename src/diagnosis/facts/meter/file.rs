//! The settings of one registration of a broker: read at its start, and after each dynamic change.
//! For a fenced broker, the same query shows whether its process still runs.

use kraftd_common::layers::Question;
use kraftd_common::reason::{PortSymptom, Reason};
use kraftd_core::image::{BrokerPhase, ConfigMap};
use kraftd_core::records::readings::{CutOff, Settings};
use kraftd_core::types::Instant;

use super::gauge::{Gauge, Moment, Reported, Wait};
use super::job::{Outcome, Pace, Task};
use crate::facts::broker::BrokerFacts;
use crate::facts::entry::{Incoming, Outgoing};
use crate::facts::fact::Fact;
use crate::facts::missing::Missing;
use crate::facts::settings::{self, AUTHORIZER, controllers};
use crate::facts::subject::Subject;

const NAME: &str = "settings";
const PORT_PART: &str = "port";
/// The words are part of the report's format.
const PORT_WORDS: [(PortSymptom, &str); 3] = [
    (PortSymptom::Refuses, "refuses"),
    (PortSymptom::Silent, "silent"),
    (PortSymptom::Unreachable, "unreachable"),
];
/// A broker gets this time to apply a change, or to end after its fencing.
const SETTLE_MS: u64 = 2_000;
/// The pause after an answer grows up to this time, because a broker can apply a change late.
const PAUSE_MS_MAX: u64 = 3_600_000;
/// Without the log, no record shows a change of a broker's settings.
const WITHOUT_LOG_MS: u64 = 60_000;
const LINE_BYTES_MAX: usize = 500;

#[derive(Default)]
pub(super) struct File {
    pub(super) settings: Fact<Settings>,
    /// See [`BrokerFacts::cut_off`].
    cut_off: Option<String>,
    /// See [`BrokerFacts::port`].
    port: Option<PortSymptom>,
    /// The defaults of all brokers, and the broker's own values; `None` before the first tick.
    dynamic: Option<[Option<ConfigMap>; 2]>,
    next: Instant,
    /// `None` until a dynamic value changes.
    pause_ms: Option<u64>,
}

impl BrokerFacts {
    pub fn with_settings(settings: Fact<Settings>) -> Self {
        let mut facts = Self::default();
        facts.set_settings(settings);
        facts
    }

    fn set_settings(&mut self, settings: Fact<Settings>) {
        let is_denied = matches!(settings, Fact::Missing(Reason::Denied(_)));
        let class = settings.value().and_then(|known| known.get(AUTHORIZER));
        let has_class = class.map(|name| !name.is_empty());
        self.has_authorizer = is_denied.then_some(true).or(has_class);
        self.settings = settings;
    }
}

impl Gauge for File {
    /// A dynamic change outdates the last answer.
    fn due(&mut self, at: &Moment<'_>) -> Option<Instant> {
        let present = at.dynamic_settings();
        if self.dynamic.as_ref().is_some_and(|last| *last != present) {
            self.pause_ms = Some(SETTLE_MS);
            self.next = self.next.min(at.now.plus_ms(SETTLE_MS));
        }
        self.dynamic = Some(present);
        // A command has read the settings of the active brokers before.
        let is_read = at.is_active() && at.plan.pace == Pace::Steady;
        (is_read || at.phase == BrokerPhase::Fenced).then_some(self.next)
    }

    fn task(&mut self, _: &Moment<'_>) -> Option<Task> {
        Some(Task::Describe(Question::BROKER))
    }

    fn learn(&mut self, _: Task, outcome: Outcome, at: &Moment<'_>) {
        let Outcome::Described(result) = outcome else {
            return;
        };
        let result = result.map(|described| described.broker);
        let is_fenced = at.phase == BrokerPhase::Fenced;
        let has_answered = matches!(result, Ok(_) | Err(Reason::Denied(_)));
        let line = result.as_ref().ok().and_then(controllers);
        let line = line.filter(|line| line.value.len() <= LINE_BYTES_MAX);
        let line = line.map(|line| format!("{}={}", line.key, line.value));
        self.cut_off = (is_fenced && has_answered).then(|| line.unwrap_or_default());
        if is_fenced {
            self.port = result.as_ref().err().and_then(Reason::symptom);
        }

        let longest_ms = at.offset.map_or(WITHOUT_LOG_MS, |_| PAUSE_MS_MAX);
        self.pause_ms = self.pause_ms.map(|ms| (ms * 8).min(longest_ms));
        self.next = at.now.plus_ms(match has_answered {
            _ if is_fenced => SETTLE_MS,
            true => self.pause_ms.unwrap_or(longest_ms),
            false => at.period_ms,
        });
        // The file of a running process does not change, so a failure keeps the last answer.
        if has_answered || self.settings.value().is_none() {
            self.settings = result.map(|layers| settings::of_broker(&layers)).into();
        }
    }

    fn add_to(&self, facts: &mut BrokerFacts, _: &Moment<'_>) {
        facts.set_settings(self.settings.clone());
        facts.cut_off.clone_from(&self.cut_off);
        facts.port = self.port;
    }

    fn restart(&mut self, is_same_process: bool, at: &Moment<'_>) {
        let settings = std::mem::take(&mut self.settings);
        *self = Self {
            settings: if is_same_process {
                settings
            } else {
                Fact::default()
            },
            next: at.now.plus_ms(SETTLE_MS),
            ..Self::default()
        };
    }

    fn retry_by(&mut self, time: Instant) {
        if self.settings.gap().is_some() {
            self.next = self.next.min(time);
        }
    }

    /// Only the timeout of the first query tells a frozen broker from an unreachable machine.
    fn wait(&self, at: &Moment<'_>) -> Wait {
        let is_unanswered = self.next == Instant(0);
        if at.plan.times_responses && at.phase == BrokerPhase::Fenced && is_unanswered {
            Wait::Long
        } else {
            Wait::No
        }
    }
}

impl Reported for File {
    fn encode(facts: &BrokerFacts, entry: &mut Outgoing<'_>) {
        let (value, gap) = entry.fitting(&facts.settings);
        entry.coverage.settings = value.cloned().unwrap_or_default();
        entry.coverage.settings_gap = entry.gap(NAME, gap);
        if entry.is_cut {
            return;
        }

        let port = PORT_WORDS
            .iter()
            .find(|(symptom, _)| Some(*symptom) == facts.port);
        if let Some((_, word)) = port {
            entry.part(PORT_PART, None, vec![vec![(*word).to_owned()]]);
        }

        let (all, broker) = (&mut *entry.all, entry.id);
        all.authorizing
            .extend((facts.has_authorizer == Some(true)).then_some(broker));
        all.cut_off.extend(facts.cut_off.clone().map(|line| CutOff {
            broker,
            line,
            ..CutOff::default()
        }));
    }

    fn decode(entry: &Incoming<'_>, facts: &mut BrokerFacts) {
        let known = || Fact::Known(entry.coverage.settings.clone());
        let gap = entry.gap(NAME, &entry.coverage.settings_gap);
        facts.set_settings(gap.map_or_else(known, Fact::Missing));
        if entry.all.authorizing.contains(&entry.id) {
            facts.has_authorizer = Some(true);
        }
        let cut_off = entry.all.cut_off.iter().find(|own| own.broker == entry.id);
        facts.cut_off = cut_off.map(|own| own.line.clone());

        let rows = entry.part(PORT_PART, |words| {
            let (symptom, _) = PORT_WORDS.iter().find(|(_, word)| words == [*word])?;
            Some(*symptom)
        });
        facts.port = rows.value().and_then(|rows| rows.first().copied());
    }

    fn merge(own: &mut BrokerFacts, reported: &mut BrokerFacts) {
        own.settings.take_if_better(&mut reported.settings);
        own.has_authorizer = own.has_authorizer.or(reported.has_authorizer);
        own.cut_off = own.cut_off.take().or_else(|| reported.cut_off.take());
        own.port = own.port.or(reported.port);
    }
}

pub(in crate::facts) fn missing(subject: &Subject<'_>) -> Missing {
    subject.at_brokers(|broker| broker.settings.gap())
}
