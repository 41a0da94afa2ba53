//! A quorum in the terms of [`crate::advice`], for `kraftd status`.

use super::findings::{self, OUT_OF_REACH};
use super::members::Quorum;
use super::view::View;
use crate::advice::{Finding, QuorumFacts, Severity, node};
use crate::types::counted;
use crate::types::silence::STOP_EVIDENCE_MS;

#[derive(Debug, Default)]
pub(crate) struct Outline {
    pub(crate) cluster_id: Option<String>,
    /// No leader can serve the metadata.
    pub(crate) lacks_leader: bool,
    /// The start of a sentence about the cluster: the leader and the voters.
    pub(crate) leader: String,
    pub(crate) findings: Vec<Finding>,
    pub(crate) facts: QuorumFacts,
}

impl Outline {
    pub(crate) fn of(quorum: &Quorum<'_>) -> Self {
        let all = findings::find(quorum);
        let has = |check| all.iter().any(|it| it.check == check);
        let lacks_leader = quorum.views.is_empty() || has(Finding::NO_LEADER);
        let is_unknown = quorum.views.is_empty() || has(OUT_OF_REACH) || has("denied");
        let findings = all.iter().map(|it| {
            let severity = match it.check {
                "ghost-registration" => Severity::Advice,
                _ if is_unknown => Severity::Unknown,
                check if lacks_leader || check == findings::STALLED => Severity::Critical,
                _ => Severity::Degraded,
            };
            Finding {
                controller: it.node.map(|id| id.0),
                remedies: it.remedies.clone(),
                ..Finding::new(it.check, severity, &it.what, it.advice)
            }
        });
        let own = quorum.leader().and_then(|it| it.own.as_ref());
        let holds = own.into_iter().flat_map(|it| &it.holds);
        let leader = quorum.leader().and_then(View::leader);
        let voters = counted(quorum.voters.len(), "voter");
        let leader = leader.map(|id| format!("Controller {id} leads. {voters}, "));
        let fetches = quorum.observers.iter();
        let fetches = fetches.filter_map(|it| Some((it.key.id, it.fetch_ms?.try_into().ok()?)));
        let is_recent =
            |ms: Option<i64>| ms.is_some_and(|it| it.unsigned_abs() <= STOP_EVIDENCE_MS);
        let ready = quorum.members.iter().filter(|member| {
            let progress = member.voter.and(member.progress);
            progress.is_some_and(|it| is_recent(it.fetch_ms) && is_recent(it.lag_ms))
                && !all.iter().any(|it| it.node == Some(member.id))
        });
        Self {
            cluster_id: quorum.cluster_id.map(str::to_owned),
            lacks_leader,
            leader: leader.unwrap_or_default(),
            findings: findings.chain(holds.map(node::hold)).collect(),
            facts: QuorumFacts {
                leader: quorum.leader().and_then(View::leader),
                ready_voters: ready.map(|it| it.id).collect(),
                is_whole: quorum.leader().is_some(),
                ..QuorumFacts::new(quorum.voters.iter().map(|it| it.key.id).collect(), fetches)
            },
        }
    }
}
