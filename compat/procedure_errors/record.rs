//! What happened in one scenario, and the outcome that follows from it.

use std::fmt;

/// The output of a command or of a start: `Err` if it failed.
pub(super) type Answer = Result<String, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The procedure ends as if there had been no slip.
    Harmless,
    /// A command or a start refuses and names the remedy, and the remedy works.
    Refused,
    /// Clients notice a loss, but a cure of the guide brings everything back.
    Cured,
    /// Something is lost for good, or access is open.
    Harmful,
}

impl fmt::Display for Outcome {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.pad(match self {
            Self::Harmless => "harmless",
            Self::Refused => "refused",
            Self::Cured => "harmful, cured",
            Self::Harmful => "harmful",
        })
    }
}

#[derive(Clone, Default)]
pub(super) struct Record {
    /// The line of each refusal that names the remedy.
    refusals: Vec<String>,
    /// The refusals that do not name their remedy, and findings that remain at the end.
    pub(super) unexplained: Vec<String>,
    /// What clients noticed before a cure.
    pub(super) passing_harms: Vec<String>,
    /// What clients notice at the end.
    pub(super) lasting_harms: Vec<String>,
    /// Each action with its output.
    pub(super) journal: Vec<String>,
}

impl Record {
    /// Whether the answer is a refusal. A refusal must contain `remedy`.
    pub(super) fn refuses(&mut self, answer: &Answer, remedy: &str) -> bool {
        let Err(text) = answer else {
            return false;
        };
        let line = text.lines().find(|line| line.contains(remedy));
        if line.is_none() {
            self.unexplained.push(format!("no {remedy:?} in: {text}"));
        }
        self.refusals.push(line.unwrap_or(text).trim().to_owned());
        true
    }

    pub(super) fn outcome(&self) -> Outcome {
        if !self.lasting_harms.is_empty() {
            Outcome::Harmful
        } else if !self.passing_harms.is_empty() {
            Outcome::Cured
        } else if self.refusals.is_empty() {
            Outcome::Harmless
        } else {
            Outcome::Refused
        }
    }

    pub(super) fn evidence(&self) -> String {
        match self.outcome() {
            Outcome::Harmless => String::new(),
            Outcome::Refused => self.refusals.join(" | "),
            Outcome::Cured => self.passing_harms.join("; "),
            Outcome::Harmful => self.lasting_harms.join("; "),
        }
    }
}
