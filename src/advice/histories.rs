//! The finding of voters with two histories.

use super::check::Check;
use super::finding::{Finding, Severity};
use super::remedy::Action;
use crate::types::format::{count, number};
use crate::types::split::{Choice, Split};
use crate::types::{NodeId, Offset};

/// What a voter reports of its history.
#[derive(Clone, Copy, Debug)]
pub struct Side {
    pub log_end: Offset,
    pub topics: Option<usize>,
}

/// Once a voter has a choice in its mark, only that choice remains.
pub fn finding(split: Split, side: impl Fn(NodeId) -> Option<Side>) -> Finding {
    let [first, second] = split.sides.map(|id| match side(id) {
        Some(Side { log_end, topics }) => {
            let topics = topics.map(|it| format!("{} and ", count(it, "topic")));
            let (topics, end) = (topics.unwrap_or_default(), number(log_end));
            format!("Voter {id} has {topics}a log up to offset {end}.")
        }
        None => format!("For voter {id}, run `kraftd state` on its directory."),
    });
    let start = match split.kept {
        Some(id) => format!("The history of voter {id} was chosen, but not on all voters."),
        None => "Choose the voter whose history stays; the other history is lost. The longer log \
                 may have less metadata: compare them with `kraftd diff DIR DIR`."
            .to_owned(),
    };
    let advice = format!(
        "{start} Read \"Two histories\" in docs/recovery.md, for the brokers. Then \
         restart every voter with the same value, which begins with the id of that voter, in {} \
         or in this option:",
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
