//! Which protections are in force at each voter. Any of them can lead after a failover.

pub mod judge;
pub mod rights;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::checks::table::Check;
use super::facts::quorum::QuorumView;
use super::facts::subject::Subject;
use super::finding::Finding;
use crate::types::NodeId;
use crate::types::format::{form, list};
use crate::types::protection::{Force, Protection, Standing};

const SWITCH: &str = "Switch it to kraftd: see docs/guide/switch.md";

/// A standing for each voter and each protection.
pub struct Table(pub BTreeMap<NodeId, Vec<Standing>>);

/// The voters that lack some protections for one reason.
pub struct Gap<'a> {
    pub example: &'a Standing,
    pub voters: Vec<NodeId>,
    pub protections: Vec<Protection>,
}

impl Gap<'_> {
    /// `best-copy is off at voters 1, 2`
    pub fn headline(&self) -> String {
        let names = list(self.protections.iter().map(|protection| protection.name()));
        let verb = form(self.protections.len(), "is", "are");
        let (force, noun) = (
            self.example.force.name(),
            form(self.voters.len(), "voter", "voters"),
        );
        format!("{names} {verb} {force} at {noun} {}", list(&self.voters))
    }
}

impl Table {
    pub fn of(quorum: &QuorumView) -> Self {
        let column = |id: NodeId| {
            let reported = quorum.protections.get(&id);
            let (force, reason, remedy) = match reported {
                _ if quorum.java_voters.contains(&id) => (Force::Off, "it runs Java", SWITCH),
                None => (
                    Force::Unknown,
                    "it has not answered",
                    "See `kraftd quorum`.",
                ),
                Some(_) => (
                    Force::Unknown,
                    "it is starting, or runs an older kraftd",
                    "",
                ),
            };
            Vec::from_iter(Protection::ALL.map(|protection| {
                let mut own = reported.into_iter().flat_map(|all| all.iter());
                let found = own.find(|standing| standing.protection == protection);
                found.cloned().unwrap_or_else(|| Standing {
                    protection,
                    force,
                    reason: reason.to_owned(),
                    remedy: remedy.to_owned(),
                })
            }))
        };
        let ids = quorum.voters.iter().map(|voter| voter.key.id);
        Self(ids.map(|id| (id, column(id))).collect())
    }

    fn row(&self, protection: Protection) -> impl Iterator<Item = (NodeId, &Standing)> {
        self.0
            .iter()
            .map(move |(id, column)| (*id, &column[protection as usize]))
    }

    /// An optional protection counts once any voter has it set.
    fn is_expected(&self, protection: Protection) -> bool {
        let is_set = |(_, standing): (_, &Standing)| standing.force == Force::On;
        !protection.is_optional() || self.row(protection).any(is_set)
    }

    /// The expected protections that are not on, the worst first.
    pub fn gaps(&self) -> Vec<Gap<'_>> {
        let mut gaps = Vec::<Gap<'_>>::new();
        for protection in Protection::ALL {
            let is_lacking = |(id, standing): &(NodeId, &Standing)| {
                let is_chosen = !self.is_java(*id) && standing.force == Force::Off;
                standing.force != Force::On && (self.is_expected(protection) || is_chosen)
            };
            let mut rest = Vec::from_iter(self.row(protection).filter(is_lacking));
            while let Some(&(_, example)) = rest.first() {
                let alike = rest.extract_if(.., |(_, other)| other.is_alike(example));
                let voters = Vec::from_iter(alike.map(|(id, _)| id));
                let is_same =
                    |gap: &&mut Gap<'_>| gap.voters == voters && gap.example.is_alike(example);
                match gaps.iter_mut().find(is_same) {
                    Some(gap) => gap.protections.push(protection),
                    None => gaps.push(Gap {
                        example,
                        voters,
                        protections: vec![protection],
                    }),
                }
            }
        }
        gaps.sort_by_key(|gap| gap.example.force == Force::Unknown);
        gaps
    }

    fn is_java(&self, id: NodeId) -> bool {
        self.0[&id].iter().all(|standing| standing.remedy == SWITCH)
    }

    /// Off if an expected protection is missing anywhere.
    pub fn force(&self) -> Force {
        match self.gaps().first().map(|gap| gap.example.force) {
            _ if self.0.is_empty() => Force::Unknown,
            Some(Force::Unknown) => Force::Unknown,
            Some(_) => Force::Off,
            None => Force::On,
        }
    }

    pub fn json(&self) -> Value {
        let row = |protection: Protection| {
            let voters = self.row(protection).map(|(id, standing)| {
                let Standing {
                    force,
                    reason,
                    remedy,
                    ..
                } = standing;
                json!({"id": id.0, "state": force.name(), "reason": reason, "remedy": remedy})
            });
            json!({
                "name": protection.name(),
                "purpose": protection.purpose(),
                "optional": protection.is_optional(),
                "voters": Value::from_iter(voters),
            })
        };
        json!({"state": self.force().name(), "protections": Protection::ALL.map(row)})
    }
}

impl QuorumView {
    pub(super) fn leader_has(&self, protection: Protection) -> bool {
        let mut own = self
            .leader
            .iter()
            .filter_map(|id| self.protections.get(id))
            .flat_map(|all| all.iter());
        own.any(|standing| (standing.protection, standing.force) == (protection, Force::On))
    }
}

/// A cluster without kraftd controllers expects no protection, and one broker needs none.
pub(super) fn finding(subject: &Subject<'_>) -> Option<Finding> {
    let quorum = subject.quorum();
    let mut voters = quorum.voters.iter();
    let has_kraftd = voters.any(|voter| quorum.protections.contains_key(&voter.key.id));
    let table = (has_kraftd && subject.image().brokers().len() > 1).then(|| Table::of(quorum))?;
    let mut gaps = table.gaps();
    gaps.retain(|gap| gap.example.force != Force::Unknown);
    let more = if gaps.len() > 1 { ", and more" } else { "" };
    let text = format!("Not protected: {}{more}.", gaps.first()?.headline());
    let advice = "`kraftd protections` has the reasons and the remedies.";
    Some(Finding::advice(Check::ProtectionOff, text, advice))
}
