//! A quorum in the terms of [`crate::advice`], for `kraftd status`.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::findings;
use super::members::Quorum;
use super::view::View;
use crate::advice::ClusterFacts;
use crate::advice::checks::node;
use crate::advice::checks::refusals;
use crate::advice::facts::quorum::Member;
use crate::advice::{Check, Finding, QuorumView, Severity};
use crate::config::HostPort;
use crate::raft::OwnView;
use crate::types::features::METADATA_VERSION;
use crate::types::protection::Standing;
use crate::types::report::Refusal;
use crate::types::{MetadataVersion, NodeId, counted};

#[derive(Debug, Default)]
pub(crate) struct Outline {
    pub(crate) cluster_id: Option<String>,
    /// No leader can serve the metadata.
    pub(crate) lacks_leader: bool,
    /// The metadata.version is too low for the controllers to tell the id of the cluster.
    pub(crate) hides_id: bool,
    /// The start of a sentence about the cluster: the leader and the voters.
    pub(crate) leader: String,
    /// Where the leader has responded.
    pub(crate) leader_address: Option<HostPort>,

    pub(crate) findings: Vec<Finding>,
    pub(crate) facts: ClusterFacts,
}

/// What the kraftd controllers report of themselves and of their clients.
fn reported<'a>(views: impl Iterator<Item = &'a OwnView> + Clone, all: &[Refusal]) -> Vec<Finding> {
    let now = views.clone().map(|it| it.wall).max().unwrap_or_default();
    let own = views.flat_map(|view| {
        view.report
            .findings
            .iter()
            .map(|it| node::of_reported(view.key.id, it))
    });
    own.chain(refusals::findings(all, now)).collect()
}

fn protections(quorum: &Quorum<'_>) -> BTreeMap<NodeId, Arc<[Standing]>> {
    let views = quorum
        .members
        .iter()
        .filter_map(|member| member.view?.own.as_ref());
    views
        .map(|own| (own.key.id, own.report.protections[..].into()))
        .collect()
}

impl Outline {
    pub(crate) fn of(quorum: &Quorum<'_>) -> Self {
        let all = findings::find(quorum);
        let has = |check| all.iter().any(|it| it.check == check);
        let is_frozen = has(Check::TwoHistories) && quorum.leader().is_none();
        let lacks_leader = quorum.views.is_empty() || is_frozen || has(Check::NoLeader);
        let is_unknown = quorum.views.is_empty() || has(Check::OutOfReach) || has(Check::Denied);
        let findings = all.iter().cloned().map(|it| Finding {
            severity: match it.check {
                _ if !it.is_problem() => it.severity,
                _ if is_unknown => Severity::Unknown,
                check if lacks_leader || check == Check::CommitsStalled => Severity::Critical,
                _ => it.severity,
            },
            ..it
        });
        let own = quorum.leader().and_then(|it| it.own.as_ref());
        let notes = own.map(|it| it.notes.clone()).unwrap_or_default();
        let readings = own.map(|view| &view.readings[..]);
        let views = quorum.members.iter().filter_map(|it| it.view?.own.as_ref());
        let refusals = Vec::from_iter(views.clone().flat_map(|it| it.report.refusals.clone()));
        let reported = reported(views, &refusals)
            .into_iter()
            .filter(|it| !has(it.check));
        let leader = quorum.leader().and_then(View::leader);
        let voters = counted(quorum.voters.len(), "voter");
        let leader = leader.map(|id| format!("Controller {id} leads. {voters}, "));
        let voters = quorum.voters.iter().map(|voter| {
            let id = voter.key.id;
            let known = quorum.members.iter().find(|it| it.id == id);
            Member {
                is_doubted: all
                    .iter()
                    .any(|found| found.controller == Some(id.0) && found.check != Check::SharedId),
                ..known
                    .and_then(|it| it.progress)
                    .unwrap_or_else(|| Member::unknown(id))
            }
        });
        let (id, observers) = (
            quorum.leader().and_then(View::leader),
            quorum.observers.iter(),
        );
        Self {
            cluster_id: quorum.cluster_id.map(str::to_owned),
            lacks_leader,
            hides_id: quorum.newest().is_some_and(|it| {
                let level = MetadataVersion::from_level(it.level(METADATA_VERSION));
                level.is_some_and(|it| !it.controller_registration())
            }),
            leader: leader.unwrap_or_default(),
            leader_address: quorum.leader().map(|_| quorum.views[0].0.clone()),

            findings: findings
                .chain(notes.iter().filter_map(node::of_note))
                .chain(reported)
                .collect(),
            facts: ClusterFacts {
                controller_settings: quorum
                    .members
                    .iter()
                    .filter_map(|member| Some((member.id.0, member.view?.settings.clone()?)))
                    .collect(),
                ..ClusterFacts::reported(
                    QuorumView {
                        is_whole: quorum.leader().is_some(),
                        notes,

                        refused: refusals.iter().filter_map(Refusal::excluded_node).collect(),
                        java_voters: quorum.java_voters(),
                        protections: protections(quorum),
                        ..QuorumView::new(id, voters.collect(), observers.copied())
                    },
                    readings.unwrap_or_default(),
                )
            },
        }
    }
}
