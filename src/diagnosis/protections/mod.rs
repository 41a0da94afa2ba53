//! Which protections are in force at each voter. Any of them can lead after a failover.

pub mod doubts;
pub mod exemption;
pub mod judge;
pub(crate) mod mode;
pub mod rights;

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::types::NodeId;
use kraftd_core::types::format::{form, list};
use kraftd_core::types::protection::{Force, Protection, Standing};
use serde_json::{Value, json};

use super::checks::table::Check;
use super::facts::quorum::QuorumView;
use super::facts::subject::Subject;
use super::finding::Finding;

const SWITCH: &str = "Switch it to kraftd: see docs/guide/switch.md";

/// A standing for each voter and each protection.
pub struct Table {
    pub columns: BTreeMap<NodeId, Vec<Standing>>,
    java_voters: BTreeSet<NodeId>,
}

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
                _ if quorum.java_voters.contains(&id) => {
                    (Force::Off, "it runs the Java controller", SWITCH)
                }
                None => (
                    Force::Unknown,
                    "it has not responded",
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
        // Only kraftd reports standings.
        let mut java_voters = BTreeSet::from_iter(quorum.java_voters.iter().copied());
        java_voters.retain(|id| !quorum.protections.contains_key(id));
        Self {
            columns: ids.map(|id| (id, column(id))).collect(),
            java_voters,
        }
    }

    /// The table of one voter that runs kraftd.
    pub fn of_voter(id: NodeId, standings: Vec<Standing>) -> Self {
        Self {
            columns: [(id, standings)].into(),
            java_voters: BTreeSet::new(),
        }
    }

    fn row(&self, protection: Protection) -> impl Iterator<Item = (NodeId, &Standing)> {
        self.columns
            .iter()
            .map(move |(id, column)| (*id, &column[protection as usize]))
    }

    /// Whether all voters that have answered elect as Java does, and one of them runs kraftd.
    fn has_java_mode(&self) -> bool {
        let has_declined = |column: &Vec<Standing>| {
            let mut defaults = column.iter().filter(|own| !own.protection.is_optional());
            defaults.any(|own| own.force == Force::Unused)
        };
        let agrees = |(id, column): (&NodeId, &Vec<Standing>)| {
            let is_silent = column.iter().all(|own| own.force == Force::Unknown);
            has_declined(column) || self.is_java(*id) || is_silent
        };
        self.columns.values().any(has_declined) && self.columns.iter().all(agrees)
    }

    /// A protection that is no default of the mode counts once any voter has it set.
    fn is_expected(&self, protection: Protection) -> bool {
        let is_set = |(_, standing): (_, &Standing)| standing.force == Force::On;
        let is_default = !protection.is_optional() && !self.has_java_mode();
        is_default || (!protection.is_report() && self.row(protection).any(is_set))
    }

    /// The expected protections that are not on, the worst first.
    pub fn gaps(&self) -> Vec<Gap<'_>> {
        self.group(|id, standing| match standing.force {
            Force::On => false,
            Force::Off if !self.is_java(id) => true,
            Force::Unknown if !standing.protection.is_optional() => true,
            _ => self.is_expected(standing.protection),
        })
    }

    /// The protections that are on, but not for everything. They cause no finding.
    pub fn limits(&self) -> Vec<Gap<'_>> {
        self.group(|_, standing| standing.force == Force::On && !standing.reason.is_empty())
    }

    fn group(&self, is_wanted: impl Fn(NodeId, &Standing) -> bool) -> Vec<Gap<'_>> {
        let mut gaps = Vec::<Gap<'_>>::new();
        for protection in Protection::ALL {
            let mut rest = Vec::from_iter(self.row(protection));
            rest.retain(|(id, standing)| is_wanted(*id, standing));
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
        self.java_voters.contains(&id)
    }

    /// Off if an expected protection is missing anywhere. Unused with Java's elections.
    pub fn force(&self) -> Force {
        match self.gaps().first().map(|gap| gap.example.force) {
            _ if self.columns.is_empty() => Force::Unknown,
            Some(Force::Unknown) => Force::Unknown,
            Some(_) => Force::Off,
            None if self.has_java_mode() => Force::Unused,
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
    /// What this voter has reported.
    pub fn force_at(&self, voter: NodeId, protection: Protection) -> Option<Force> {
        let mut own = self.protections.get(&voter)?.iter();
        Some(
            own.find(|standing| standing.protection == protection)?
                .force,
        )
    }

    pub(super) fn leader_has(&self, protection: Protection) -> bool {
        self.leader.and_then(|id| self.force_at(id, protection)) == Some(Force::On)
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
    let advice = "`kraftd protections` shows the reasons and the fixes.";
    Some(Finding::advice(Check::ProtectionOff, text, advice))
}
