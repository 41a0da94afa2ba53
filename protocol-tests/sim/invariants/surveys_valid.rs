//! A survey includes every controller, unless an option gives up one that does not answer. A
//! recovering voter supports no log that is behind one in its last valid survey.

use std::collections::BTreeMap;

use kraftd_core::raft::{RecoveryEvidence, RecoveryOptions};
use kraftd_core::types::{Epoch, Offset};

type Position = (Epoch, Offset);

/// A controller answers if it has sent three answers within this time.
const ANSWERING_MS: u64 = 2_000;

/// What one process has received and concluded.
#[derive(Debug, Default)]
pub(crate) struct Invariant {
    has_option: bool,
    /// Time and log of the answers of each node.
    answers: BTreeMap<usize, Vec<(u64, Position)>>,
    /// As the core reports it.
    pub survey: Option<RecoveryEvidence>,
    /// The longest log among the answers of that survey.
    pub bar: Option<Position>,
    pub given_up: Vec<usize>,
    /// The last epoch in which the node has voted.
    pub voted_in: Option<Epoch>,
}

impl Invariant {
    pub(crate) fn new(options: RecoveryOptions) -> Self {
        Self {
            has_option: options.accept_lost_vote
                || options.accept_lost_log
                || options.accepted_log.is_some(),
            ..Self::default()
        }
    }

    pub(crate) fn answered(&mut self, by: usize, log: Position, now: u64) {
        self.answers.entry(by).or_default().push((now, log));
    }

    /// `others`: the controllers that report their logs.
    pub(crate) fn concluded(&mut self, node: usize, others: impl Iterator<Item = usize>, now: u64) {
        let gives_up = self.survey.iter().any(|it| !it.given_up.is_empty());
        invariant!(
            self.has_option || !gives_up,
            "{node} gives up a controller without an option"
        );
        let mut bar = Position::default();
        for other in others {
            let answers = self.answers.get(&other).map_or(&[][..], Vec::as_slice);
            let recent = answers.iter().filter(|(at, _)| at + ANSWERING_MS > now);
            if self.given_up.contains(&other) {
                invariant!(recent.count() < 3, "{node} gives up {other}, which answers");
                continue;
            }
            invariant!(answers.len() >= 2, "{node} has no two answers of {other}");
            // The newest answer may have come too late for its round.
            let logs = answers.iter().rev().take(2).map(|(_, log)| *log);
            bar = bar.max(logs.min().unwrap_or_default());
        }
        self.bar = Some(bar);
    }
}

/// `bar` was valid when the node voted.
pub(crate) fn voted(node: usize, log: Position, bar: Option<Position>) {
    invariant!(
        Some(log) >= bar,
        "{node} votes for {log:?}, but its survey had {bar:?}"
    );
}
