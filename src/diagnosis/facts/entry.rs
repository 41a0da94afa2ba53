//! The entry of one broker in a controller's report. Each fact writes and reads its own part.

use kraftd_common::reason::{CallStep, FailedCall, Reason, Right};
use kraftd_core::records::readings::{Coverage, Gap, Part, Readings, Row};

use super::fact::Fact;

/// Release 0.4.0 silently cuts its lists of gaps to this length.
pub(super) const OLD_GAPS_MAX: usize = 10;
/// How releases up to 0.5.0 report [`Reason::NotAsked`].
const OLD_NOT_ASKED: &str = "not queried";

/// The entry of one broker, while its facts write themselves.
pub(super) struct Outgoing<'a> {
    pub(super) all: &'a mut Readings,
    pub(super) coverage: Coverage,
    pub(super) id: i32,
    /// The report has no space for the lists of this broker.
    pub(super) is_cut: bool,
    pub(super) lacks_disks: bool,
}

impl Outgoing<'_> {
    /// Notes the type of a gap, and returns the clause that release 0.5.0 reads.
    pub(super) fn gap(&mut self, name: &str, gap: Option<&Reason>) -> String {
        if gap.is_some() {
            self.part(name, gap, Vec::new());
        }
        clause(gap)
    }

    /// The value of a fact and its gap, as far as the report has space.
    pub(super) fn fitting<'f, T>(&self, fact: &'f Fact<T>) -> (Option<&'f T>, Option<&'f Reason>) {
        match self.is_cut {
            true => (None, Some(&Reason::Cut)),
            false => (fact.value(), fact.gap()),
        }
    }

    pub(super) fn part(&mut self, name: &str, gap: Option<&Reason>, rows: Vec<Vec<String>>) {
        let (gap, detail) = gap.map_or((0, ""), code_of);
        let rows = rows.into_iter().map(|words| Row {
            words,
            ..Row::default()
        });
        self.coverage.parts.push(Part {
            name: name.to_owned(),
            gap,
            detail: detail.to_owned(),
            rows: rows.collect(),
            ..Part::default()
        });
    }
}

/// Adds a gap to one of the lists that release 0.4.0 reads.
pub(super) fn add_old_gap(gaps: &mut Vec<Gap>, broker: i32, reason: Option<&Reason>) {
    let reason = reason.filter(|why| **why != Reason::NotAsked && gaps.len() < OLD_GAPS_MAX);
    gaps.extend(reason.map(|why| Gap {
        broker,
        reason: why.to_string(),
        ..Gap::default()
    }));
}

/// The entry of one broker, while its facts read themselves.
pub(super) struct Incoming<'a> {
    pub(super) all: &'a Readings,
    pub(super) coverage: &'a Coverage,
    pub(super) id: i32,
}

impl Incoming<'_> {
    fn find(&self, name: &str) -> Option<&Part> {
        self.coverage.parts.iter().find(|part| part.name == name)
    }

    /// Releases up to 0.5.0 send only the `clause`.
    pub(super) fn gap(&self, name: &str, clause: &str) -> Option<Reason> {
        match (self.find(name), clause) {
            (Some(part), _) => reason_of(part),
            (None, "") => None,
            (None, OLD_NOT_ASKED) => Some(Reason::NotAsked),
            (None, _) => Some(Reason::Other(clause.to_owned())),
        }
    }

    /// A fact of [`Outgoing::part`]. A row that `parse` refuses makes the fact partial.
    pub(super) fn part<T>(&self, name: &str, parse: fn(&[String]) -> Option<T>) -> Fact<Vec<T>> {
        let Some(part) = self.find(name) else {
            return Fact::Missing(Reason::Unsupported);
        };
        let items = Vec::from_iter(part.rows.iter().filter_map(|row| parse(&row.words)));
        let is_whole = items.len() == part.rows.len();
        match reason_of(part).or_else(|| (!is_whole).then_some(Reason::Cut)) {
            Some(why) if items.is_empty() => Fact::Missing(why),
            gap => Fact::new(items, gap),
        }
    }
}

pub(super) fn clause(gap: Option<&Reason>) -> String {
    gap.map(Reason::to_string).unwrap_or_default()
}

/// The numbers are part of the report's format.
fn code_of(reason: &Reason) -> (i8, &str) {
    match reason {
        Reason::NotAsked => (1, ""),
        Reason::Unanswered => (2, ""),
        Reason::TurnedOff => (3, ""),
        Reason::Unsupported => (4, ""),
        Reason::Cut => (5, ""),
        Reason::NoListener(name) => (6, name),
        Reason::Other(clause) => (7, clause),
        Reason::Denied(right) => (20 + *right as i8, ""),
        Reason::Failed(call) => (40 + call.step as i8, &call.error),
    }
}

/// The report leaves out the address of a failed call, so that brokers can share an entry.
pub(super) fn all_reasons(detail: &str) -> impl Iterator<Item = Reason> {
    use CallStep::{Connect, Identity, Login, Name, Request, Tls};
    let rights = [
        Right::DescribeCluster,
        Right::DescribeConfigs,
        Right::DescribeTopics,
        Right::DescribeGroups,
        Right::DescribeTopicConfigs,
    ];
    let calls = [Name, Connect, Tls, Login, Identity, Request].map(|step| FailedCall {
        step,
        error: detail.to_owned(),
        address: String::new(),
        is_expired: false,
        is_rejection: false,
        symptom: None,
    });
    let others = [
        Reason::NotAsked,
        Reason::Unanswered,
        Reason::TurnedOff,
        Reason::Unsupported,
        Reason::Cut,
        Reason::NoListener(detail.to_owned()),
        Reason::Other(detail.to_owned()),
    ];
    let typed = others.into_iter().chain(rights.map(Reason::Denied));
    typed.chain(calls.map(Reason::Failed))
}

fn reason_of(part: &Part) -> Option<Reason> {
    let newer = || {
        Reason::Other(
            "a newer release of kraftd reports a reason that this one does not know".to_owned(),
        )
    };
    let has_code = |reason: &Reason| matches!(code_of(reason), (code, _) if code == part.gap);
    (part.gap != 0).then(|| {
        all_reasons(&part.detail)
            .find(has_code)
            .unwrap_or_else(newer)
    })
}
