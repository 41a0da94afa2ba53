//! `kraftd protections`: which protections are on at each voter. All voters matter, because any of
//! them can become the active controller.

pub mod exemption;
pub mod judge;
pub(crate) mod mode;
pub mod permissions;
mod slices;
pub mod unverified_permissions;

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::types::NodeId;
use kraftd_core::types::format::{form, list};
use kraftd_core::types::protection::{Protection, ProtectionState, ProtectionStatus};
use serde_json::{Value, json};

use super::checks::table::Check;
use super::facts::quorum::QuorumView;
use super::facts::subject::Subject;
use super::finding::Finding;

const SWITCH_TO_KRAFTD_ADVICE: &str = "Switch it to kraftd: see docs/guide/switch.md";

/// The state of each protection at each voter.
pub struct ProtectionTable {
    /// For each voter, the state of its protections in the order of [`Protection::ALL`].
    pub states_by_voter: BTreeMap<NodeId, Vec<ProtectionStatus>>,
    java_voters: BTreeSet<NodeId>,
}

/// A group of protections that are off, unknown or limited at the same voters for the same reason.
pub struct ProtectionGap<'a> {
    /// The state, the reason and the fix, which are the same for all these voters and protections.
    pub shared_status: &'a ProtectionStatus,
    pub voters: Vec<NodeId>,
    pub protections: Vec<Protection>,
}

impl ProtectionGap<'_> {
    /// Text such as `best-copy is off at voters 1, 2`.
    pub fn headline(&self) -> String {
        let names = list(self.protections.iter().map(|protection| protection.name()));
        let verb = form(self.protections.len(), "is", "are");
        let state = self.shared_status.state.name();
        let noun = form(self.voters.len(), "voter", "voters");
        format!("{names} {verb} {state} at {noun} {}", list(&self.voters))
    }
}

impl ProtectionTable {
    /// Builds the table from what the voters have reported about themselves.
    pub fn from_quorum(quorum: &QuorumView) -> Self {
        let states_of_voter = |id: NodeId| {
            // The state, reason and fix to use for each protection that the voter has not reported.
            let (state, reason, remedy) = match quorum.protections.get(&id) {
                _ if quorum.java_voters.contains(&id) => (
                    ProtectionState::Off,
                    "it runs the Java controller",
                    SWITCH_TO_KRAFTD_ADVICE,
                ),
                None => (
                    ProtectionState::Unknown,
                    "it has not responded",
                    "See `kraftd quorum`.",
                ),
                Some(_) => (
                    ProtectionState::Unknown,
                    "it is starting, or runs an older kraftd",
                    "",
                ),
            };

            Vec::from_iter(Protection::ALL.map(|protection| {
                let status = quorum.status_at(id, protection);
                status.cloned().unwrap_or_else(|| ProtectionStatus {
                    protection,
                    state,
                    reason: reason.to_owned(),
                    remedy: remedy.to_owned(),
                })
            }))
        };

        let ids = quorum.voter_ids();
        // Only kraftd reports its protections, so a voter with a report is not a Java controller.
        let mut java_voters = BTreeSet::from_iter(quorum.java_voters.iter().copied());
        java_voters.retain(|id| !quorum.protections.contains_key(id));
        Self {
            states_by_voter: ids.map(|id| (id, states_of_voter(id))).collect(),
            java_voters,
        }
    }

    /// The table for a single voter that runs kraftd.
    pub fn for_one_voter(id: NodeId, statuses: Vec<ProtectionStatus>) -> Self {
        Self {
            states_by_voter: [(id, statuses)].into(),
            java_voters: BTreeSet::new(),
        }
    }

    /// The state of one protection at each voter.
    pub fn states_of(
        &self,
        protection: Protection,
    ) -> impl Iterator<Item = (NodeId, &ProtectionStatus)> {
        self.states_by_voter
            .iter()
            .map(move |(id, voter_states)| (*id, &voter_states[protection as usize]))
    }

    /// Whether the operator has turned the protections off for the whole quorum. At least one
    /// kraftd voter must report that they are turned off. Each other voter must report the same,
    /// run the Java controller, or not have responded.
    fn is_opted_out(&self) -> bool {
        let has_opted_out = |voter_states: &Vec<ProtectionStatus>| {
            let mut default_protections = voter_states
                .iter()
                .filter(|status| !status.protection.is_optional());
            default_protections.any(|status| status.state == ProtectionState::Unused)
        };
        let agrees = |(id, voter_states): (&NodeId, &Vec<ProtectionStatus>)| {
            let is_unreported = voter_states
                .iter()
                .all(|status| status.state == ProtectionState::Unknown);
            has_opted_out(voter_states) || self.is_java(*id) || is_unreported
        };
        self.states_by_voter.values().any(has_opted_out) && self.states_by_voter.iter().all(agrees)
    }

    /// Whether all voters should have this protection. A protection that is on by default is
    /// expected unless the operator has opted out. Any protection is also expected once some voter
    /// has it on, unless that protection only reports problems.
    fn is_expected(&self, protection: Protection) -> bool {
        let is_on = |(_, status): (_, &ProtectionStatus)| status.state == ProtectionState::On;
        let is_default = !protection.is_optional() && !self.is_opted_out();
        is_default || (!protection.is_report() && self.states_of(protection).any(is_on))
    }

    /// The protections that should be on but are not, grouped by voters and reason. The groups
    /// whose state is unknown come last.
    pub fn missing_protections(&self) -> Vec<ProtectionGap<'_>> {
        self.group_by_reason(|id, status| match status.state {
            ProtectionState::On => false,
            ProtectionState::Off if !self.is_java(id) => true,
            ProtectionState::Unknown if !status.protection.is_optional() => true,
            _ => self.is_expected(status.protection),
        })
    }

    /// The protections that are on, but have a limitation, such as brokers that they do not cover.
    /// A limitation causes no finding.
    pub fn limited_protections(&self) -> Vec<ProtectionGap<'_>> {
        self.group_by_reason(|_, status| {
            status.state == ProtectionState::On && !status.reason.is_empty()
        })
    }

    /// Groups the pairs of a voter and a protection that `is_wanted` selects, so that each reason
    /// is printed only once.
    fn group_by_reason(
        &self,
        is_wanted: impl Fn(NodeId, &ProtectionStatus) -> bool,
    ) -> Vec<ProtectionGap<'_>> {
        let mut groups = Vec::<ProtectionGap<'_>>::new();
        for protection in Protection::ALL {
            let mut ungrouped_voters = Vec::from_iter(self.states_of(protection));
            ungrouped_voters.retain(|(id, status)| is_wanted(*id, status));

            // Take out all voters that have the same state and reason as the first. If an earlier
            // protection has a group with the same voters and reason, add this protection to that
            // group.
            while let Some(&(_, example)) = ungrouped_voters.first() {
                let matching_voters =
                    ungrouped_voters.extract_if(.., |(_, other)| other.is_alike(example));
                let voters = Vec::from_iter(matching_voters.map(|(id, _)| id));
                let is_same_group = |group: &&mut ProtectionGap<'_>| {
                    group.voters == voters && group.shared_status.is_alike(example)
                };
                match groups.iter_mut().find(is_same_group) {
                    Some(group) => group.protections.push(protection),
                    None => groups.push(ProtectionGap {
                        shared_status: example,
                        voters,
                        protections: vec![protection],
                    }),
                }
            }
        }

        groups.sort_by_key(|group| group.shared_status.state == ProtectionState::Unknown);
        groups
    }

    fn is_java(&self, id: NodeId) -> bool {
        self.java_voters.contains(&id)
    }

    /// The state of the whole quorum: `Off` if any voter lacks an expected protection, and `Unused`
    /// if the operator has turned the protections off.
    pub fn overall_state(&self) -> ProtectionState {
        match self
            .missing_protections()
            .first()
            .map(|gap| gap.shared_status.state)
        {
            _ if self.states_by_voter.is_empty() => ProtectionState::Unknown,
            Some(ProtectionState::Unknown) => ProtectionState::Unknown,
            Some(_) => ProtectionState::Off,
            None if self.is_opted_out() => ProtectionState::Unused,
            None => ProtectionState::On,
        }
    }

    pub fn json(&self) -> Value {
        let to_json = |protection: Protection| {
            let voters = self.states_of(protection).map(|(id, status)| {
                json!({
                    "id": id.0,
                    "state": status.state.name(),
                    "reason": status.reason,
                    "remedy": status.remedy,
                })
            });
            json!({
                "name": protection.name(),
                "purpose": protection.purpose(),
                "optional": protection.is_optional(),
                "voters": Value::from_iter(voters),
            })
        };
        json!({"state": self.overall_state().name(), "protections": Protection::ALL.map(to_json)})
    }
}

impl QuorumView {
    /// The state of `protection` as this voter has reported it. `None` if the voter has not
    /// reported it.
    pub fn protection_state_at(
        &self,
        voter: NodeId,
        protection: Protection,
    ) -> Option<ProtectionState> {
        Some(self.status_at(voter, protection)?.state)
    }

    fn status_at(&self, voter: NodeId, protection: Protection) -> Option<&ProtectionStatus> {
        let mut statuses = self.protections.get(&voter)?.iter();
        statuses.find(|status| status.protection == protection)
    }

    pub(super) fn leader_has_protection(&self, protection: Protection) -> bool {
        self.leader
            .and_then(|id| self.protection_state_at(id, protection))
            == Some(ProtectionState::On)
    }
}

/// The finding that a voter lacks an expected protection.
pub(super) fn finding(subject: &Subject<'_>) -> Option<Finding> {
    let quorum = subject.quorum();
    let mut voters = quorum.voters.iter();
    let has_kraftd_voter = voters.any(|voter| quorum.protections.contains_key(&voter.key.id));

    // A cluster without kraftd controllers expects no protection, and a single broker needs none.
    if !has_kraftd_voter || subject.image().brokers().len() <= 1 {
        return None;
    }

    let table = ProtectionTable::from_quorum(quorum);
    let mut gaps = table.missing_protections();
    gaps.retain(|gap| gap.shared_status.state != ProtectionState::Unknown);
    let more_suffix = if gaps.len() > 1 { ", and more" } else { "" };
    let text = format!("Not protected: {}{more_suffix}.", gaps.first()?.headline());
    let advice = "`kraftd protections` shows the reasons and the fixes.";
    Some(Finding::new(Check::ProtectionOff, text, advice))
}
