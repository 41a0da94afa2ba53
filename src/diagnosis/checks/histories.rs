//! The finding of voters with two histories.

use kraftd_core::types::conflict::{Choice, HaltScope, HistoryConflict};
use kraftd_core::types::format::{count, number};
use kraftd_core::types::{NodeId, Offset};

use super::table::Check;
use crate::finding::{Finding, Severity};
use crate::remedies::Action;

/// What a voter reports of its history.
#[derive(Clone, Copy, Debug)]
pub struct Side {
    pub log_end: Offset,
    pub topics: Option<usize>,
}

/// The voter `id` has a mark that the others do not adopt. Java adopts no mark and no choice.
pub fn stopped_voter(
    split: HistoryConflict,
    id: NodeId,
    topics: Option<usize>,
    has_java_voter: bool,
) -> Option<Finding> {
    let give_up = "To discard this log while the other voters have a leader, stop the voter, move \
                   its __cluster_metadata-0 away, and start it. If they have no leader, see \
                   docs/recovery.md#conflicting-metadata-logs.";
    let choice = format!(
        "Run `kraftd diff DIR DIR` against the leader and a broker to see what only this log has. \
         To keep it, follow \"Lost majority\" in docs/guide/emergencies.md with this directory as \
         the source; the leader's metadata log is then lost. {give_up}"
    );
    let advice = match split.halt_scope {
        HaltScope::Quorum if has_java_voter => format!(
            "Java controllers do not stop for such a conflict. Restart no broker now: a broker \
             that starts renames the partitions that the leader lacks to *-stray, and this log may \
             be the only copy of their metadata. {choice}"
        ),
        HaltScope::Quorum => return None,
        HaltScope::Undecided => {
            "Within seconds, this voter decides whether the other voters must stop too.".to_owned()
        }
        HaltScope::Voter if topics == Some(0) => format!(
            "This log assigns no replicas to any broker, so the other voters continue. `kraftd \
             diff DIR DIR` shows what else this log has. {give_up}"
        ),
        HaltScope::Voter => format!(
            "The brokers in this log have since started with the leader's metadata, so the other \
             voters continue. A broker that starts renames the partitions that the leader lacks to \
             *-stray, and this log may be the only copy of their metadata. {choice}"
        ),
    };
    let topics = topics.map(|topics| format!(" with {}", count(topics, "topic")));
    let topics = topics.unwrap_or_default();
    let text = format!("{split}. Voter {id} no longer votes, and keeps its log{topics}.");
    Some(Finding::new(
        Check::TwoHistories,
        Severity::Degraded,
        text,
        advice,
    ))
}

/// Once a voter has a choice in its mark, only that choice remains.
pub fn finding(split: HistoryConflict, side: impl Fn(NodeId) -> Option<Side>) -> Finding {
    let [first, second] = split.sides.map(|id| match side(id) {
        Some(Side { log_end, topics }) => {
            let topics = topics.map(|it| format!("{} and ", count(it, "topic")));
            let (topics, end) = (topics.unwrap_or_default(), number(log_end));
            format!("Voter {id} has {topics}a log up to offset {end}.")
        }
        None => format!("For voter {id}, run `kraftd state` on its directory."),
    });
    let start = match split.kept {
        Some(id) => format!("Only some voters were restarted with --keep-history for voter {id}."),
        None => "Choose the voter whose metadata log to keep; the other log is lost. The longer \
                 log may have less metadata: compare them with `kraftd diff DIR DIR`."
            .to_owned(),
    };
    let advice = format!(
        "{start} First stop each broker that follows the log to be discarded. Such a broker loses \
         the partitions that the chosen log lacks: see docs/recovery.md#conflicting-metadata-logs. \
         Then, if all voters run kraftd, restart each one with the same value in {} or in the \
         option below. Like --accept-lost-log, that choice also loses the metadata that only \
         unresponsive controllers have. The value begins with the id of the chosen voter:",
        Choice::VARIABLE
    );
    let choices = split.choices().into_iter();
    let choices = choices.filter(|it| split.kept.is_none_or(|id| id == it.node));
    let text = format!("{split}. {first} {second}");
    Finding {
        remedies: choices.map(|it| Action::KeepHistory(it).into()).collect(),
        ..Finding::new(Check::TwoHistories, Severity::Critical, text, &advice)
    }
}
