//! Combines the controllers' views of the quorum: who leads, which nodes belong to the quorum, and
//! what is known of each.

use std::collections::BTreeSet;

use kraftd_core::node::Replica;
use kraftd_core::raft::{DescribeQuorumResponse, LocalStatus, ReplicaState, RoleName, VoterView};
use kraftd_core::types::HostPort;
use kraftd_core::types::features::{METADATA_VERSION, MetadataVersion};
use kraftd_core::types::report::Refusal;
use kraftd_core::types::{Epoch, NodeId, Offset, Timestamp, Uuid, majority};

use super::phase::NodePhase;
use super::quorum::{MetadataReplica, QuorumView};
use super::voter::{Answer, AnswerRoute, Implementation, VoterFacts, address_of};

/// The quorum, as the answers of all queried controllers show it together.
pub struct Quorum<'a> {
    pub answers: &'a [Answer],
    /// The cluster id of the first controller that reported one.
    pub cluster_id: Option<&'a str>,
    /// The views of the controllers of this cluster, the most current first: the leader's, and then
    /// by epoch and high watermark.
    pub views: Vec<(&'a HostPort, &'a VoterFacts)>,
    /// The most current voter set; empty if no node reports one.
    pub voters: &'a [VoterView],
    /// All voters, registered controllers and responding controllers, sorted by id.
    pub members: Vec<Controller<'a>>,
    /// The observers that the leader lists, which include the brokers.
    pub observers: Vec<MetadataReplica>,
    /// Whether nodes respond at the addresses that the user gave, but none at an advertised
    /// address, as behind a port-forward. A missing response then says nothing about a node.
    pub is_outside_network: bool,
}

/// What is known of one controller, from its own answer and from those of the others.
pub struct Controller<'a> {
    pub id: NodeId,
    pub voter: Option<&'a VoterView>,
    /// The controller's address from the voter set, or else from its registration.
    pub address: Option<HostPort>,
    /// Why the controller did not respond at `address`.
    pub error: Option<String>,
    /// The result of the query at `address`.
    pub answer: Option<&'a Answer>,
    /// What the controller has reported, at `address` or at another address.
    pub view: Option<&'a VoterFacts>,
    /// The controller's replication of the metadata log, as the leader reports it.
    pub progress: Option<MetadataReplica>,
    /// The time since another controller last had contact with this one.
    pub silent_ms: Option<u64>,
    pub phase: NodePhase,
}

/// The lag and the fetch ages of `replicas`, from the DescribeQuorum response of the leader.
fn progress_of(replicas: &[ReplicaState], quorum: &DescribeQuorumResponse) -> Vec<MetadataReplica> {
    let mut all_replicas = quorum.voters.iter().chain(&quorum.observers);
    let Some(leader) = all_replicas.find(|replica| Some(replica.key.id) == quorum.hint.leader)
    else {
        return Vec::new();
    };

    // The leader reports the time of its response as its own last fetch.
    let now = Timestamp(leader.last_fetch);
    let leader_end = Some(Offset(leader.log_end));
    replicas
        .iter()
        .map(|replica| MetadataReplica::new(&Replica::of(replica), leader_end, now))
        .collect()
}

impl<'a> Quorum<'a> {
    pub fn new(answers: &'a [Answer]) -> Self {
        let mut views: Vec<_> = answers
            .iter()
            .filter_map(|answer| Some((&answer.address, answer.view.as_ref().ok()?)))
            .collect();
        let cluster_id = views
            .iter()
            .find_map(|(_, view)| view.cluster_id.as_deref());
        views.retain(|(_, view)| {
            view.cluster_id.is_none() || view.cluster_id.as_deref() == cluster_id
        });

        // The most current view comes first. A node that forms a quorum of its own comes last, even
        // if it leads that quorum. The second sort is stable.
        views.sort_by_key(|(_, view)| {
            std::cmp::Reverse((
                view.replication.is_some(),
                view.epoch(),
                view.high_watermark(),
            ))
        });
        let all_views = views.clone();
        views.sort_by_key(|(_, view)| is_separate_quorum(view, &all_views));

        let mut voter_sets = views.iter().map(|(_, view)| &view.voters[..]);
        let mut quorum = Self {
            answers,
            cluster_id,
            voters: voter_sets
                .find(|voters| !voters.is_empty())
                .unwrap_or_default(),
            is_outside_network: is_outside(answers, &views),
            views,
            members: Vec::new(),
            observers: Vec::new(),
        };

        let mut progress = Vec::new();
        if let Some(replication) = quorum.leader().and_then(|view| view.replication.as_ref()) {
            progress = progress_of(&replication.voters, replication);
            quorum.observers = progress_of(&replication.observers, replication);
            quorum
                .observers
                .sort_by_key(|observer| (observer.key.id, observer.fetch_age_ms));
            progress.extend(&quorum.observers);
        }

        let mut ids: BTreeSet<NodeId> = quorum.voters.iter().map(|voter| voter.key.id).collect();
        ids.extend(
            quorum
                .most_current_view()
                .iter()
                .flat_map(|view| view.registered.keys()),
        );
        ids.extend(quorum.views.iter().filter_map(|(_, view)| view.id));
        let members = ids
            .into_iter()
            .map(|id| quorum.describe_controller(id, &progress));
        quorum.members = members.collect();
        quorum
    }

    /// Whether a running node has collected the answers. Unlike a command, a node queries only the
    /// voters.
    pub fn is_from_running_node(&self) -> bool {
        self.answers
            .iter()
            .any(|answer| matches!(answer.route, AnswerRoute::Watched(_)))
    }

    /// The status that each kraftd controller has reported of itself.
    pub fn local_statuses(&self) -> impl Iterator<Item = &'a LocalStatus> + Clone {
        self.members
            .iter()
            .filter_map(|member| member.view?.local_status.as_ref())
    }

    /// Builds the view of the quorum from the leader's response, and from what the other
    /// controllers add.
    pub(super) fn report(&self) -> QuorumView {
        let voters = self.voters.iter().map(|voter| {
            let controller = self.members.iter().find(|member| member.id == voter.key.id);
            controller
                .and_then(|member| member.progress)
                .unwrap_or_else(|| MetadataReplica::unknown(voter.key.id))
        });

        let leader = self.leader();
        let notes = leader.and_then(|view| Some(view.local_status.as_ref()?.notes.clone()));
        let refusals = self
            .local_statuses()
            .flat_map(|status| &status.report.refusals);
        let protections = self
            .local_statuses()
            .map(|status| (status.key.id, status.report.protections[..].into()));

        QuorumView {
            lists_all_observers: leader.is_some(),
            is_dynamic: self.is_dynamic(),
            notes: notes.unwrap_or_default(),
            refused: refusals.filter_map(Refusal::excluded_node).collect(),
            java_voters: self.java_voters(),
            protections: protections.collect(),
            ..QuorumView::new(
                leader.and_then(VoterFacts::leader),
                voters.collect(),
                self.observers.iter().copied(),
            )
        }
    }

    /// The address at which the leader has responded. `None` if a broker has forwarded its
    /// response.
    pub fn leader_address(&self) -> Option<&'a HostPort> {
        self.leader()?;
        let (address, _) = self.views.first()?;
        (!self.is_forwarded()).then_some(address)
    }

    /// Whether a broker has forwarded the leader's response.
    pub fn is_forwarded(&self) -> bool {
        self.answers
            .iter()
            .any(|answer| answer.route == AnswerRoute::Forwarded)
    }

    /// Whether `metadata.version` is too low for the controllers to report the cluster id.
    pub fn hides_cluster_id(&self) -> bool {
        let version = self
            .most_current_view()
            .and_then(|view| MetadataVersion::from_level(view.level(METADATA_VERSION)));
        version.is_some_and(|version| !version.controller_registration())
    }

    /// Whether the metadata log defines the voters (KIP-853), or `None` if the voters are unknown.
    /// Only the voters of such a quorum have directory ids.
    pub fn is_dynamic(&self) -> Option<bool> {
        Some(!self.voters.first()?.key.directory.is_nil())
    }

    /// Whether a node is a registered broker. Only a kraftd controller reports that.
    pub fn is_broker(&self, id: NodeId) -> Option<bool> {
        let mut statuses = self
            .views
            .iter()
            .filter_map(|(_, view)| view.local_status.as_ref());
        let brokers = statuses.find_map(|status| status.report.brokers.as_ref())?;
        Some(brokers.contains(&id))
    }

    /// The most current of the controllers' views.
    pub fn most_current_view(&self) -> Option<&'a VoterFacts> {
        self.views.first().map(|(_, view)| *view)
    }

    /// The view of the leader, if it responded as such.
    pub fn leader(&self) -> Option<&'a VoterFacts> {
        self.most_current_view()
            .filter(|view| view.replication.is_some())
    }

    /// The voters that have responded and run the Java controller.
    pub fn java_voters(&self) -> Vec<NodeId> {
        let runs_java = |view: &VoterFacts| view.implementation() == Some(Implementation::Java);
        self.members
            .iter()
            .filter(|member| member.voter.is_some() && member.view.is_some_and(runs_java))
            .map(|member| member.id)
            .collect()
    }

    /// Whether a controller that responds knows this voter to be kraftd.
    pub fn is_known_as_kraftd(&self, id: NodeId) -> bool {
        self.local_statuses()
            .any(|status| status.report.kraftd_voters.contains(&id))
    }

    /// The cluster id in `view`, if it differs from the id of this cluster.
    pub fn other_cluster<'v>(&self, view: &'v VoterFacts) -> Option<&'v str> {
        let id = view.cluster_id.as_deref()?;
        (Some(id) != self.cluster_id).then_some(id)
    }

    /// Whether `metadata.version` allows to unregister a controller, or is unknown.
    fn can_unregister(&self) -> bool {
        let level = self
            .most_current_view()
            .map(|view| view.level(METADATA_VERSION));
        let version = level.and_then(MetadataVersion::from_level);
        version.is_none_or(MetadataVersion::controller_unregistration)
    }

    /// Why controller `id` has not responded at its address. `answer` is the result of the query
    /// there.
    fn error_at_address(&self, id: NodeId, answer: Option<&Answer>) -> Option<String> {
        let Some(answer) = answer else {
            // A running node queries only the voters, so it has no answer for other controllers.
            if self.is_from_running_node() {
                return None;
            }
            return Some("its address on this listener is unknown".to_owned());
        };
        let Ok(view) = &answer.view else {
            return answer.failure().map(|call| call.error.clone());
        };

        match (self.other_cluster(view), view.id) {
            (Some(other), _) => Some(format!("a node of cluster {other} responds there")),
            (_, Some(other)) if other != id => Some(format!("node {other} responds there")),
            _ => None,
        }
    }

    /// Collects what is known of controller `id`. `replicas` are all those that the leader lists.
    fn describe_controller(&self, id: NodeId, replicas: &[MetadataReplica]) -> Controller<'a> {
        let voter = self.voters.iter().find(|voter| voter.key.id == id);
        let response = self.views.iter().find(|(_, view)| view.id == Some(id));
        let watched = self
            .answers
            .iter()
            .find(|answer| answer.route == AnswerRoute::Watched(id));

        let address = watched
            .map(|answer| answer.address.clone())
            .or_else(|| voter?.endpoint.as_ref().map(address_of))
            .or_else(|| self.most_current_view()?.registered.get(&id).cloned())
            .or_else(|| response.map(|(address, _)| (*address).clone()));
        let is_at_address = |answer: &&Answer| Some(&answer.address) == address.as_ref();
        let answer = watched.or_else(|| self.answers.iter().find(is_at_address));
        let error = self.error_at_address(id, answer);

        // A node may deny the requests that show its id, so a view at its address counts even
        // without an id.
        let view = match answer.map(|answer| &answer.view) {
            Some(Ok(view)) if error.is_none() => Some(view),
            _ => response.map(|(_, view)| *view),
        };

        // A former combined node fetches as a broker, and may have to stay a registered controller.
        // Its fetches then say nothing about a controller.
        let is_absent = voter.is_none() && response.is_none() && error.is_some();
        let is_retired = is_absent && !self.is_outside_network && !self.can_unregister();
        let progress = if is_retired {
            None
        } else {
            replicas
                .iter()
                .find(|replica| replica.key.id == id)
                .copied()
        };

        let silences_ms = self
            .views
            .iter()
            .flat_map(|(_, view)| &view.voters)
            .filter(|voter| voter.key.id == id)
            .filter_map(|voter| voter.silent_ms);
        Controller {
            id,
            voter,
            address,
            answer,
            error,
            view,
            phase: NodePhase::of_controller(answer, view),
            progress,
            silent_ms: progress
                .and_then(|replica| replica.fetch_age_ms)
                .or_else(|| silences_ms.max().map(i64::unsigned_abs)),
        }
    }

    /// The role of a controller that has responded. The Java controller reports no role, so it is
    /// inferred from the leader that the controller names.
    pub fn role(&self, member: &Controller<'a>) -> Option<RoleName> {
        let view = member.view?;
        Some(match (&view.local_status, view.hint.as_ref()?.leader) {
            (Some(status), _) => status.role.clone(),
            _ if view.replication.is_some() => RoleName::Leader,
            (_, None) => RoleName::Unattached,
            (_, Some(id)) if id == member.id => RoleName::Resigned,
            _ if member.voter.is_none() && !self.voters.is_empty() => RoleName::Observer,
            _ => RoleName::Follower,
        })
    }
}

/// Whether the view is that of a leader from which an observer has fetched.
fn has_observers(view: &VoterFacts) -> bool {
    let response = view.replication.as_ref();
    response.is_some_and(|response| !response.observers.is_empty())
}

fn voter_ids(view: &VoterFacts) -> BTreeSet<NodeId> {
    view.voters.iter().map(|voter| voter.key.id).collect()
}

/// Whether a node is its own only voter beside a larger quorum that works without it. Its epoch
/// then says nothing, unless it shows the jump of `kraftd recover`.
fn is_separate_quorum(view: &VoterFacts, all_views: &[(&HostPort, &VoterFacts)]) -> bool {
    if view.voters.len() != 1 {
        return false;
    }

    // The fix for a dynamic voter is to format it again. That advice must not hit the controller
    // that the brokers use.
    let is_dynamic = view
        .voters
        .iter()
        .any(|voter| !voter.key.directory.is_nil());
    let is_used_by_brokers = is_dynamic && has_observers(view);

    let is_working_larger_quorum = |other: &VoterFacts| {
        let voter_count = other.voters.len();
        let agreeing = all_views
            .iter()
            .filter(|(_, third)| voter_ids(third) == voter_ids(other) && third.leader() != view.id);
        voter_count > 1
            && (has_observers(other) || !is_used_by_brokers)
            && (other.replication.is_some() || agreeing.count() >= majority(voter_count))
            && view.epoch() < other.epoch().map(|epoch| Epoch(epoch).least_jump().0)
    };
    all_views
        .iter()
        .any(|(_, other)| is_working_larger_quorum(other))
}

/// Whether this process cannot reach the controllers at their advertised addresses; see
/// [`Quorum::is_outside_network`].
fn is_outside(answers: &[Answer], views: &[(&HostPort, &VoterFacts)]) -> bool {
    if answers
        .iter()
        .any(|answer| answer.route == AnswerRoute::Forwarded)
    {
        return true;
    }

    // A target without a node id is a bootstrap server, not an advertised address.
    let targets = views.iter().flat_map(|(_, view)| view.targets());
    let advertised = Vec::from_iter(targets.filter_map(|(address, id)| id.and(Some(address))));
    let is_given = |address: &HostPort| {
        answers
            .iter()
            .any(|answer| answer.route == AnswerRoute::Given && answer.address == *address)
    };

    // A wrong advertised address looks the same, unless other nodes do reach this one.
    let has_other_nodes = views
        .iter()
        .any(|(_, view)| view.voters.len() > 1 || has_observers(view));
    // Any response at an advertised address shows that it is reachable, even one of another
    // cluster.
    let reaches_advertised = answers
        .iter()
        .any(|answer| answer.view.is_ok() && advertised.contains(&answer.address));

    let mut responding = views.iter().map(|(address, _)| *address);
    has_other_nodes
        && !reaches_advertised
        && !advertised.is_empty()
        && responding.all(|address| is_given(address) && !advertised.contains(address))
}

impl Controller<'_> {
    /// The directory id in the voter set, or else the one that the node reports.
    pub fn directory(&self) -> Option<Uuid> {
        let self_reported = self
            .view
            .and_then(|view| Some(view.local_status.as_ref()?.key));
        let keys = [
            self.voter.map(|voter| voter.key),
            self_reported,
            self.progress.map(|replica| replica.key),
        ];
        let mut directories = keys.into_iter().flatten().map(|key| key.directory);
        directories.find(|directory| !directory.is_nil())
    }

    /// The controller's log end offset as the leader reports it, or else as it reports it itself.
    pub fn log_end(&self) -> Option<i64> {
        let self_reported = self
            .view
            .and_then(|view| Some(view.local_status.as_ref()?.log_end));
        self.progress
            .and_then(|replica| replica.log_end)
            .or(self_reported)
    }
}
