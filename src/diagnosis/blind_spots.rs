//! The "Not checked" line of a verdict. It says which facts kraftd could not get, and which flag or
//! permission would provide them.

use kraftd_common::FailureKind;
use kraftd_common::reason::{Permission, Reason};
use kraftd_core::types::format::list;

use super::coverage::unchecked_area_name;
use super::facts::needs::{Gap, Need};
use super::facts::source::NamedSource;
use super::facts::subject::Subject;

/// What the user can do so that kraftd gets a fact that it lacks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MissingFactFix {
    ReachControllers,
    GrantClusterAction,
    PassBootstrapServer,
    Permission(Permission),
    EnableQueries,
    /// The facts need a long observation, for which a single command does not run long enough.
    RunObserver,
    /// kraftd knows no fix: a query has failed or has no answer yet, or a finding already explains
    /// why the fact is missing.
    Unknown,
}

impl MissingFactFix {
    fn of(subject: &Subject<'_>, gap: &Gap) -> Self {
        let source = &subject.facts.source;
        let broker_view = source.broker_view();
        let is_denied = source
            .log_read_failure
            .as_ref()
            .is_some_and(|why| why.kind == FailureKind::Denied);

        match (&gap.reason, gap.need) {
            (Reason::Denied(permission), _) => Self::Permission(*permission),
            (Reason::NotAsked, _) => Self::PassBootstrapServer,
            (Reason::TurnedOff, _) => Self::EnableQueries,
            (Reason::Other(_), Need::Transactions) => Self::RunObserver,
            (_, Need::TopicSettings) => Self::Permission(Permission::DescribeTopicConfigs),
            _ if broker_view.is_some_and(|view| view.is_isolated()) => Self::Unknown,
            (_, Need::AllTopics) => Self::Permission(Permission::DescribeTopics),
            (_, Need::Moves | Need::Leader)
                if broker_view.is_some_and(|view| view.is_quorum_hidden()) =>
            {
                Self::Permission(Permission::DescribeCluster)
            }
            (Reason::Other(_), need)
                if broker_view.is_some() && need.requires_controller_access() =>
            {
                if source
                    .failed_sources
                    .contains_key(&NamedSource::Controllers)
                {
                    Self::Unknown
                } else if is_denied {
                    Self::GrantClusterAction
                } else {
                    Self::ReachControllers
                }
            }
            _ => Self::Unknown,
        }
    }

    const fn text(self) -> &'static str {
        match self {
            Self::ReachControllers => "needs a reachable --bootstrap-controller",
            Self::GrantClusterAction => "needs CLUSTER_ACTION on the cluster",
            Self::PassBootstrapServer => "needs `kraftd status --bootstrap-server`",
            Self::Permission(Permission::DescribeCluster) => "needs DESCRIBE on the cluster",
            Self::Permission(Permission::DescribeConfigs) => {
                "needs DESCRIBE_CONFIGS on the cluster"
            }
            Self::Permission(Permission::DescribeTopics) => "needs DESCRIBE on all topics",
            Self::Permission(Permission::DescribeTopicConfigs) => {
                "needs DESCRIBE_CONFIGS on all topics"
            }
            Self::Permission(Permission::DescribeGroups) => {
                "needs DESCRIBE on the groups with the prefix kraftd-probe-"
            }
            Self::RunObserver => "needs `kraftd observe`",
            Self::EnableQueries => {
                "turned off by kraftd.sick.broker.action or kraftd.election.compare.ms"
            }
            Self::Unknown => "`kraftd status --all` says why",
        }
    }
}

/// Builds a line such as `Not checked: disks, replication (needs DESCRIBE on the cluster)`, without
/// a final period. `None` if each check that can apply to this cluster has its facts.
pub(super) fn not_checked_line(subject: &Subject<'_>, gaps: &[Gap]) -> Option<String> {
    // Group the unchecked areas by the fix that would let kraftd check them. An area with several
    // fixes is listed only under the first.
    let mut areas_by_fix = Vec::<(MissingFactFix, Vec<&str>)>::new();
    for gap in gaps.iter().filter(|gap| gap.can_be_obtained(subject)) {
        let fix = MissingFactFix::of(subject, gap);
        let area = match fix {
            MissingFactFix::ReachControllers | MissingFactFix::GrantClusterAction => {
                "the controllers and their metadata log"
            }
            _ => unchecked_area_name(gap.need),
        };
        if areas_by_fix.iter().any(|(_, areas)| areas.contains(&area)) {
            continue;
        }

        match areas_by_fix
            .iter_mut()
            .find(|(group_fix, _)| *group_fix == fix)
        {
            Some((_, areas)) => areas.push(area),
            None => areas_by_fix.push((fix, vec![area])),
        }
    }
    if areas_by_fix.is_empty() {
        return None;
    }

    let group_texts = areas_by_fix
        .into_iter()
        .map(|(fix, areas)| format!("{} ({})", list(areas), fix.text()));
    Some(format!(
        "Not checked: {}",
        Vec::from_iter(group_texts).join("; ")
    ))
}
