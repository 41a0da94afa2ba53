//! Writes and reads one broker's entry in the report in which a controller sends its measurements
//! of the brokers. An entry has a separate [`Part`] for each kind of fact.

use kraftd_common::reason::{CallStep, FailedCall, Reason, Right};
use kraftd_core::records::readings::{Coverage, Gap, Part, Readings, Row};

use super::fact::Fact;

/// kraftd 0.4.0 silently truncates each list of [`Gap`]s (brokers for which a fact is missing) to
/// this length.
pub(super) const LEGACY_GAPS_MAX: usize = 10;
/// The text with which kraftd 0.5.0 and older report [`Reason::NotAsked`].
const LEGACY_NOT_ASKED_TEXT: &str = "not queried";

/// Writes the facts of one broker into the report.
pub(super) struct EntryWriter<'a> {
    /// The whole report, which has the lists that all brokers share.
    pub(super) readings: &'a mut Readings,
    pub(super) coverage: Coverage,
    pub(super) broker: i32,
    /// Whether the report's size limit leaves no room for this broker's lists of facts.
    pub(super) is_over_size_limit: bool,
    /// Whether some of this broker's volumes were dropped to meet the report's size limit.
    pub(super) has_dropped_disks: bool,
}

impl EntryWriter<'_> {
    /// If the fact `name` is missing or partial, writes the reason `gap` to the entry as a code.
    /// Returns the same reason as text, which is the form that kraftd 0.5.0 reads.
    pub(super) fn write_gap(&mut self, name: &str, gap: Option<&Reason>) -> String {
        if gap.is_some() {
            self.write_part(name, gap, Vec::new());
        }
        reason_as_text(gap)
    }

    /// The value of a fact to write, and the reason why it is missing or partial. If the report has
    /// no room for this broker, returns no value and [`Reason::Cut`].
    pub(super) fn value_and_gap<'f, T>(
        &self,
        fact: &'f Fact<T>,
    ) -> (Option<&'f T>, Option<&'f Reason>) {
        if self.is_over_size_limit {
            (None, Some(&Reason::Cut))
        } else {
            (fact.value(), fact.gap())
        }
    }

    /// Writes the fact `name` to the entry. Each of `rows` is one item of the fact, as a list of
    /// string fields. `gap` is the reason why the fact is missing or partial.
    pub(super) fn write_part(&mut self, name: &str, gap: Option<&Reason>, rows: Vec<Vec<String>>) {
        let (gap_code, detail) = gap.map_or((0, ""), encode_reason);
        let rows = rows.into_iter().map(|words| Row {
            words,
            ..Row::default()
        });
        self.coverage.parts.push(Part {
            name: name.to_owned(),
            gap: gap_code,
            detail: detail.to_owned(),
            rows: rows.collect(),
            ..Part::default()
        });
    }
}

/// Appends the reason why a fact of `broker` is missing to `gaps`, a list in the format of kraftd
/// 0.4.0. Does nothing if the broker was not queried or the list is full.
pub(super) fn add_legacy_gap(gaps: &mut Vec<Gap>, broker: i32, reason: Option<&Reason>) {
    let reason = reason.filter(|why| **why != Reason::NotAsked && gaps.len() < LEGACY_GAPS_MAX);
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

    /// Reads why the fact `name` is missing or partial. kraftd 0.5.0 and older send no reason code,
    /// so for their reports the reason is taken from `reason_text`.
    pub(super) fn read_gap(&self, name: &str, reason_text: &str) -> Option<Reason> {
        match (self.find_part(name), reason_text) {
            (Some(part), _) => decode_reason(part),
            (None, "") => None,
            (None, LEGACY_NOT_ASKED_TEXT) => Some(Reason::NotAsked),
            (None, _) => Some(Reason::Other(reason_text.to_owned())),
        }
    }

    /// Reads a fact that [`EntryWriter::write_part`] wrote, and converts each of its items with
    /// `parse`. If `parse` rejects an item, the fact is marked as incomplete.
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
        let gap = decode_reason(part).or_else(|| has_rejected_row.then_some(Reason::Cut));
        match gap {
            Some(why) if items.is_empty() => Fact::Missing(why),
            gap => Fact::new(items, gap),
        }
    }
}

/// The reason why a fact is missing, as text. Empty if `gap` is `None`.
pub(super) fn reason_as_text(gap: Option<&Reason>) -> String {
    gap.map(Reason::to_string).unwrap_or_default()
}

/// Encodes a reason as a numeric code and a detail text. The codes are part of the report's wire
/// format, so they must not change.
fn encode_reason(reason: &Reason) -> (i8, &str) {
    match reason {
        Reason::NotAsked => (1, ""),
        Reason::Unanswered => (2, ""),
        Reason::TurnedOff => (3, ""),
        Reason::Unsupported => (4, ""),
        Reason::Cut => (5, ""),
        Reason::NoListener(name) => (6, name),
        Reason::Other(text) => (7, text),
        Reason::Denied(permission) => (20 + *permission as i8, ""),
        Reason::Failed(call) => (40 + call.step as i8, &call.error),
    }
}

/// Every reason that a report can encode, with `detail` as its text where it has any. A failed call
/// has no address, because the report omits addresses so that brokers with the same error can share
/// an entry.
pub(super) fn all_encodable_reasons(detail: &str) -> impl Iterator<Item = Reason> {
    use CallStep::{Connect, Identity, Login, Name, Request, Tls};

    let permissions = [
        Right::DescribeCluster,
        Right::DescribeConfigs,
        Right::DescribeTopics,
        Right::DescribeGroups,
        Right::DescribeTopicConfigs,
    ];
    let failed_calls = [Name, Connect, Tls, Login, Identity, Request].map(|step| FailedCall {
        step,
        error: detail.to_owned(),
        address: String::new(),
        is_expired: false,
        is_rejection: false,
        symptom: None,
    });
    let other_reasons = [
        Reason::NotAsked,
        Reason::Unanswered,
        Reason::TurnedOff,
        Reason::Unsupported,
        Reason::Cut,
        Reason::NoListener(detail.to_owned()),
        Reason::Other(detail.to_owned()),
    ];

    let non_call_reasons = other_reasons
        .into_iter()
        .chain(permissions.map(Reason::Denied));
    non_call_reasons.chain(failed_calls.map(Reason::Failed))
}

/// Decodes the reason why the fact in `part` is missing or partial. `None` if the fact is complete.
fn decode_reason(part: &Part) -> Option<Reason> {
    if part.gap == 0 {
        return None;
    }

    let has_code = |reason: &Reason| matches!(encode_reason(reason), (code, _) if code == part.gap);
    let known_reason = all_encodable_reasons(&part.detail).find(has_code);
    Some(known_reason.unwrap_or_else(|| {
        Reason::Other(
            "a newer release of kraftd reports a reason that this one does not know".to_owned(),
        )
    }))
}
