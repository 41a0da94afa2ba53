//! A row of the table: an event, and what its cost may depend on.

use kraftd_core::image::Image;
use kraftd_harness::growth::quorum::Quorum;

/// A kind of object in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Topics,
    Acls,
    Users,
    Quotas,
    Brokers,
    Partitions,
    Configs,
    Moves,
}

impl Part {
    pub(crate) const ALL: [Self; 8] = [
        Self::Topics,
        Self::Acls,
        Self::Users,
        Self::Quotas,
        Self::Brokers,
        Self::Partitions,
        Self::Configs,
        Self::Moves,
    ];
}

pub(crate) struct Row {
    /// The row of a request begins with the name of its API.
    pub(crate) name: &'static str,
    /// Calls `count` once. It runs twice on one scenario, and the second count is the result: the
    /// first fills what a node fills once.
    pub(crate) play: fn(&mut Scenario<'_>),
    /// The cost may be proportional to these, for this reason.
    pub(crate) grows: &'static [Part],
    pub(crate) why: &'static str,
}

pub(crate) const fn row(name: &'static str, play: fn(&mut Scenario<'_>)) -> Row {
    Row {
        name,
        play,
        grows: &[],
        why: "",
    }
}

impl Row {
    pub(crate) const fn grows(self, grows: &'static [Part], why: &'static str) -> Self {
        Self { grows, why, ..self }
    }
}

pub(crate) struct Scenario<'a> {
    /// The metadata before the first round.
    pub(crate) image: &'a Image,
    pub(crate) quorum: Quorum,
    /// 0 or 1.
    pub(crate) round: i32,
}

impl Scenario<'_> {
    /// A name that no earlier round has used.
    pub(crate) fn name(&self) -> String {
        format!("new-{}", self.round)
    }
}
