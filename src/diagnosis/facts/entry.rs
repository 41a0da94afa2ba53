//! Writes and reads the entry of one broker in a controller's report. Each kind of fact has its own
//! part of the entry.

use kraftd_common::reason::{CallStep, FailedCall, Reason, Right};
use kraftd_core::records::readings::{Coverage, Gap, Part, Readings, Row};

use super::fact::Fact;

/// Release 0.4.0 silently cuts its lists of gaps to this length.
pub(super) const OLD_GAPS_MAX: usize = 10;
/// How releases up to 0.5.0 report [`Reason::NotAsked`].
const OLD_NOT_ASKED: &str = "not queried";

/// Writes the facts of one broker into the report.
pub(super) struct EntryWriter<'a> {
    /// The whole report, which has the lists that all brokers share.
    pub(super) readings: &'a mut Readings,
    pub(super) coverage: Coverage,
    pub(super) broker: i32,
    /// The report has no space for the lists of this broker.
    pub(super) is_cut: bool,
    /// The report has no space for some volumes of this broker.
    pub(super) lacks_disks: bool,
}

impl EntryWriter<'_> {
    /// Writes the typed reason of a gap, and returns it as the clause that release 0.5.0 reads.
    pub(super) fn write_gap(&mut self, name: &str, gap: Option<&Reason>) -> String {
        if gap.is_some() {
            self.write_part(name, gap, Vec::new());
        }
        clause(gap)
    }

    /// The value of a fact and its gap. If the report has no space for this broker, there is no
    /// value and the gap says so.
    pub(super) fn value_and_gap<'f, T>(
        &self,
        fact: &'f Fact<T>,
    ) -> (Option<&'f T>, Option<&'f Reason>) {
        if self.is_cut {
            (None, Some(&Reason::Cut))
        } else {
            (fact.value(), fact.gap())
        }
    }

    /// Writes the fact `name` as rows of words, with the reason why it is missing or partial.
    pub(super) fn write_part(&mut self, name: &str, gap: Option<&Reason>, rows: Vec<Vec<String>>) {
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

/// Reads the facts of one broker from the report.
pub(super) struct EntryReader<'a> {
    /// The whole report, which has the lists that all brokers share.
    pub(super) readings: &'a Readings,
    pub(super) coverage: &'a Coverage,
    pub(super) broker: i32,
}

impl EntryReader<'_> {
    fn find_part(&self, name: &str) -> Option<&Part> {
        self.coverage.parts.iter().find(|part| part.name == name)
    }

    /// Reads why the fact `name` is missing or partial. Releases up to 0.5.0 send only `clause`,
    /// without a typed reason.
    pub(super) fn read_gap(&self, name: &str, clause: &str) -> Option<Reason> {
        match (self.find_part(name), clause) {
            (Some(part), _) => reason_of(part),
            (None, "") => None,
            (None, OLD_NOT_ASKED) => Some(Reason::NotAsked),
            (None, _) => Some(Reason::Other(clause.to_owned())),
        }
    }

    /// Reads a fact that [`EntryWriter::write_part`] wrote. A row that `parse` rejects makes the
    /// fact partial.
    pub(super) fn read_part<T>(
        &self,
        name: &str,
        parse: fn(&[String]) -> Option<T>,
    ) -> Fact<Vec<T>> {
        let Some(part) = self.find_part(name) else {
            return Fact::Missing(Reason::Unsupported);
        };

        let items = Vec::from_iter(part.rows.iter().filter_map(|row| parse(&row.words)));
        let has_rejected_row = items.len() != part.rows.len();
        let gap = reason_of(part).or_else(|| has_rejected_row.then_some(Reason::Cut));
        match gap {
            Some(why) if items.is_empty() => Fact::Missing(why),
            gap => Fact::new(items, gap),
        }
    }
}

/// The reason of a gap as text, or an empty string without a gap.
pub(super) fn clause(gap: Option<&Reason>) -> String {
    gap.map(Reason::to_string).unwrap_or_default()
}

/// The code and the detail with which the report stores a reason. The codes are part of its format.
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

/// Every reason that a report can express, with this `detail`. The report leaves out the address of
/// a failed call, so that brokers can share an entry.
pub(super) fn all_reasons(detail: &str) -> impl Iterator<Item = Reason> {
    use CallStep::{Connect, Identity, Login, Name, Request, Tls};

    let permissions = [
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

    let without_calls = others.into_iter().chain(permissions.map(Reason::Denied));
    without_calls.chain(calls.map(Reason::Failed))
}

/// Decodes the reason why a part is missing or partial. `None` if the part is complete.
fn reason_of(part: &Part) -> Option<Reason> {
    if part.gap == 0 {
        return None;
    }

    let has_code = |reason: &Reason| matches!(code_of(reason), (code, _) if code == part.gap);
    let known_reason = all_reasons(&part.detail).find(has_code);
    Some(known_reason.unwrap_or_else(|| {
        Reason::Other(
            "a newer release of kraftd reports a reason that this one does not know".to_owned(),
        )
    }))
}
