//! The findings for voters with conflicting metadata logs.

use kraftd_core::types::conflict::{Choice, HaltScope, HistoryConflict};
use kraftd_core::types::format::{count, number};
use kraftd_core::types::{NodeId, Offset};

use super::table::Check;
use crate::finding::{Finding, Severity};
use crate::remedies::Action;

/// What a voter on one side of the conflict reports of its metadata log.
#[derive(Clone, Copy, Debug)]
pub struct ConflictSide {
    pub log_end: Offset,
    /// The number of topics in that log, if the voter reports it.
    pub topic_count: Option<usize>,
}

/// The two ways out for a voter with committed records that the leader lacks.
pub(super) const KEEP_ADVICE: &str = "Run `kraftd diff DIR DIR` against the leader and a broker to \
    see what only this log has. To keep it, follow \"Lost majority\" in docs/guide/emergencies.md \
    with this directory as the source; the leader's metadata log is then lost.";
pub(super) const DISCARD_ADVICE: &str = "To discard this log while the other voters have a leader, \
    stop the voter, move its __cluster_metadata-0 away, and start it. If they have no leader, see \
    docs/recovery.md#conflicting-metadata-logs.";

/// Reports voter `id`, which has halted because of conflicting metadata logs while the other voters
/// continue. Returns `None` if the whole quorum halts. A quorum with a Java voter never halts as a
/// whole, because the Java controller ignores such conflicts.
pub fn halted_voter_finding(
    conflict: HistoryConflict,
    id: NodeId,
    topic_count: Option<usize>,
    has_java_voter: bool,
) -> Option<Finding> {
    let advice = match conflict.halt_scope {
        HaltScope::Quorum if has_java_voter => format!(
            "Java controllers do not stop for such a conflict. Restart no broker now: a broker \
             that starts renames the partitions that the leader lacks to *-stray, and this log may \
             be the only copy of their metadata. {KEEP_ADVICE} {DISCARD_ADVICE}"
        ),
        HaltScope::Quorum => return None,
        HaltScope::Undecided => {
            "Within seconds, this voter decides whether the other voters must stop too.".to_owned()
        }
        HaltScope::Voter if topic_count == Some(0) => format!(
            "This log assigns no replicas to any broker, so the other voters continue. `kraftd \
             diff DIR DIR` shows what else this log has. {DISCARD_ADVICE}"
        ),
        HaltScope::Voter => format!(
            "The brokers in this log have since started with the leader's metadata, so the other \
             voters continue. A broker that starts renames the partitions that the leader lacks to \
             *-stray, and this log may be the only copy of their metadata. {KEEP_ADVICE} \
             {DISCARD_ADVICE}"
        ),
    };

    let topics_text =
        topic_count.map(|topic_count| format!(" with {}", count(topic_count, "topic")));
    let topics_text = topics_text.unwrap_or_default();
    let text = format!("{conflict}. Voter {id} no longer votes, and keeps its log{topics_text}.");
    Some(Finding::new(Check::TwoHistories, text, advice))
}

/// Builds the finding for a quorum that has halted because of conflicting metadata logs. It has one
/// remedy for each log that the operator can keep. `side_of` looks up what a voter reports of its
/// log.
pub fn halted_quorum_finding(
    conflict: HistoryConflict,
    side_of: impl Fn(NodeId) -> Option<ConflictSide>,
) -> Finding {
    let [first_side_text, second_side_text] = conflict.sides.map(|id| match side_of(id) {
        Some(ConflictSide {
            log_end,
            topic_count: topics,
        }) => {
            let topics = topics.map(|topics| format!("{} and ", count(topics, "topic")));
            let topics = topics.unwrap_or_default();
            let end = number(log_end);
            format!("Voter {id} has {topics}a log up to offset {end}.")
        }
        None => format!("For voter {id}, run `kraftd state` on its directory."),
    });

    let first_sentence = match conflict.kept {
        Some(id) => format!("Only some voters were restarted with --keep-history for voter {id}."),
        None => "Choose the voter whose metadata log to keep; the other log is lost. The longer \
                 log may have less metadata: compare them with `kraftd diff DIR DIR`."
            .to_owned(),
    };
    let advice = format!(
        "{first_sentence} First stop each broker that follows the log to be discarded. Such a \
         broker loses the partitions that the chosen log lacks: see \
         docs/recovery.md#conflicting-metadata-logs. Then, if all voters run kraftd, restart each \
         one with the same value in {} or in the option below. Like --accept-lost-log, that choice \
         also loses the metadata that only unresponsive controllers have. The value begins with \
         the id of the chosen voter:",
        Choice::VARIABLE
    );

    // Once a voter was restarted with `--keep-history`, offer only the log that was chosen then.
    let choices = conflict.choices().into_iter();
    let choices = choices.filter(|choice| conflict.kept.is_none_or(|id| id == choice.node));
    let text = format!("{conflict}. {first_side_text} {second_side_text}");
    Finding::with_severity(Check::TwoHistories, Severity::Critical, text, advice)
        .suggesting(choices.map(Action::KeepHistory))
}
