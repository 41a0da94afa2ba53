//! Combines what all queried controllers report about the quorum: which node leads, which nodes are
//! members, and the state of each member.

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

/// The state of the quorum, combined from the responses of all queried controllers.
pub struct Quorum<'a> {
    pub answers: &'a [Answer],
    /// The first cluster id that any of the responses has.
    pub cluster_id: Option<&'a str>,
    /// What each controller of this cluster has reported, with the address at which it responded.
    /// The leader comes first, and the others follow by descending epoch and high watermark.
    pub views: Vec<(&'a HostPort, &'a VoterFacts)>,
    /// The most current voter set; empty if no node reports one.
    pub voters: &'a [VoterView],
    /// All voters, registered controllers and responding controllers, sorted by id.
    pub members: Vec<Controller<'a>>,
    /// The observers that the leader lists, which include the brokers.
    pub observers: Vec<MetadataReplica>,
    /// Whether controllers respond at the addresses that the user gave, but not at any advertised
    /// address, for example behind a port-forward. A controller that does not respond may then
    /// still be healthy.
    pub is_outside_network: bool,
}

/// What is known about one controller, from its own response and from the other controllers'
/// responses.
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

/// Computes the lag and the fetch ages of `replicas` from the leader's DescribeQuorum response.
fn replica_progress_from(
    replicas: &[ReplicaState],
    quorum: &DescribeQuorumResponse,
) -> Vec<MetadataReplica> {
    let mut all_replicas = quorum.voters.iter().chain(&quorum.observers);
    let Some(leader) = all_replicas.find(|replica| Some(replica.key.id) == quorum.hint.leader)
    else {
        return Vec::new();
    };

    // The leader's own `last_fetch` is the time at which it built the response, so it serves as the
    // current time.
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

        // Sort the most current response first. Then move any node that forms a separate
        // single-voter quorum to the end, even if it is a leader. The second sort is stable, so it
        // keeps the order of the rest.
        views.sort_by_key(|(_, view)| {
            std::cmp::Reverse((
                view.leader_response.is_some(),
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
            is_outside_network: is_outside_cluster_network(answers, &views),
            views,
            members: Vec::new(),
            observers: Vec::new(),
        };

        let mut replica_progress = Vec::new();
        if let Some(replication) = quorum
            .leader()
            .and_then(|view| view.leader_response.as_ref())
        {
            replica_progress = replica_progress_from(&replication.voters, replication);
            quorum.observers = replica_progress_from(&replication.observers, replication);
            quorum
                .observers
                .sort_by_key(|observer| (observer.key.id, observer.fetch_age_ms));
            replica_progress.extend(&quorum.observers);
        }

        let mut ids: BTreeSet<NodeId> = quorum.voters.iter().map(|voter| voter.key.id).collect();
        ids.extend(
            quorum
                .most_current_view()
                .iter()
                .flat_map(|view| view.registered_controllers.keys()),
        );
        ids.extend(quorum.views.iter().filter_map(|(_, view)| view.id));
        let members = ids
            .into_iter()
            .map(|id| quorum.describe_controller(id, &replica_progress));
        quorum.members = members.collect();
        quorum
    }

    /// Whether a running node has sent the queries, and not a CLI command. A running node queries
    /// only the voters.
    pub fn is_from_running_node(&self) -> bool {
        self.answers
            .iter()
            .any(|answer| matches!(answer.route, AnswerRoute::PeriodicQuery(_)))
    }

    /// The status that each kraftd controller has reported about itself.
    pub fn local_statuses(&self) -> impl Iterator<Item = &'a LocalStatus> + Clone {
        self.members.iter().filter_map(Controller::local_status)
    }

    /// Builds the [`QuorumView`] from the leader's response, and adds what the other controllers
    /// have reported about themselves.
    pub(super) fn to_quorum_view(&self) -> QuorumView {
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
            broker_notes: notes.unwrap_or_default(),
            refused_nodes: refusals.filter_map(Refusal::excluded_node).collect(),
            java_voters: self.java_voters(),
            protections: protections.collect(),
            ..QuorumView::new(
                leader.and_then(VoterFacts::leader),
                voters.collect(),
                self.observers.iter().copied(),
            )
        }
    }

    /// The address at which the leader has responded. `None` if no leader has responded, or if its
    /// response came through a broker.
    pub fn leader_address(&self) -> Option<&'a HostPort> {
        self.leader()?;
        let (address, _) = self.views.first()?;
        (!self.is_forwarded()).then_some(address)
    }

    /// Whether a broker has forwarded the leader's response.
    pub fn is_forwarded(&self) -> bool {
        has_forwarded_answer(self.answers)
    }

    fn metadata_version(&self) -> Option<MetadataVersion> {
        MetadataVersion::from_level(self.most_current_view()?.feature_level(METADATA_VERSION))
    }

    /// Whether `metadata.version` is too low for the controllers to report the cluster id.
    pub fn hides_cluster_id(&self) -> bool {
        self.metadata_version()
            .is_some_and(|version| !version.controller_registration())
    }

    /// Whether the metadata log defines the voters (KIP-853), or `None` if the voters are unknown.
    /// Only the voters of such a dynamic quorum have directory ids.
    pub fn is_dynamic(&self) -> Option<bool> {
        Some(!self.voters.first()?.key.directory.is_nil())
    }

    /// Whether node `id` is a registered broker. `None` unless a kraftd controller has reported the
    /// brokers, which a Java controller does not do.
    pub fn is_broker(&self, id: NodeId) -> Option<bool> {
        let mut statuses = self
            .views
            .iter()
            .filter_map(|(_, view)| view.local_status.as_ref());
        let brokers = statuses.find_map(|status| status.report.brokers.as_ref())?;
        Some(brokers.contains(&id))
    }

    /// What the most up-to-date controller has reported; see [`Self::views`] for the order.
    pub fn most_current_view(&self) -> Option<&'a VoterFacts> {
        self.views.first().map(|(_, view)| *view)
    }

    /// What the leader has reported. `None` if no controller has responded as the leader.
    pub fn leader(&self) -> Option<&'a VoterFacts> {
        self.most_current_view()
            .filter(|view| view.leader_response.is_some())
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

    /// Whether any responding controller reports that voter `id` runs kraftd.
    pub fn is_known_as_kraftd(&self, id: NodeId) -> bool {
        self.local_statuses()
            .any(|status| status.report.kraftd_voters.contains(&id))
    }

    /// The cluster id that a controller has reported in `view`, if it differs from this cluster's
    /// id.
    pub fn foreign_cluster_id<'v>(&self, view: &'v VoterFacts) -> Option<&'v str> {
        let id = view.cluster_id.as_deref()?;
        (Some(id) != self.cluster_id).then_some(id)
    }

    /// Whether `metadata.version` supports unregistering a controller. True if the version is
    /// unknown.
    fn can_unregister_controllers(&self) -> bool {
        self.metadata_version()
            .is_none_or(MetadataVersion::controller_unregistration)
    }

    /// Why controller `id` has not responded at its address. `answer` is the result of the query
    /// there.
    fn error_at_address(&self, id: NodeId, answer: Option<&Answer>) -> Option<String> {
        let Some(answer) = answer else {
            // A running node queries only the voters, so a missing query result for another
            // controller is not an error.
            if self.is_from_running_node() {
                return None;
            }
            return Some("its address on this listener is unknown".to_owned());
        };
        let Ok(view) = &answer.view else {
            return answer.failure().map(|call| call.error.clone());
        };

        match (self.foreign_cluster_id(view), view.id) {
            (Some(other_cluster), _) => {
                Some(format!("a node of cluster {other_cluster} responds there"))
            }
            (_, Some(other_id)) if other_id != id => {
                Some(format!("node {other_id} responds there"))
            }
            _ => None,
        }
    }

    /// Collects what is known about controller `id`. `replicas` has the voters and observers that
    /// the leader lists.
    fn describe_controller(&self, id: NodeId, replicas: &[MetadataReplica]) -> Controller<'a> {
        let voter = self.voters.iter().find(|voter| voter.key.id == id);
        let response = self.views.iter().find(|(_, view)| view.id == Some(id));
        let periodic_answer = self
            .answers
            .iter()
            .find(|answer| answer.route == AnswerRoute::PeriodicQuery(id));

        let address = periodic_answer
            .map(|answer| answer.address.clone())
            .or_else(|| voter?.endpoint.as_ref().map(address_of))
            .or_else(|| {
                self.most_current_view()?
                    .registered_controllers
                    .get(&id)
                    .cloned()
            })
            .or_else(|| response.map(|(address, _)| (*address).clone()));
        let is_at_address = |answer: &&Answer| Some(&answer.address) == address.as_ref();
        let answer = periodic_answer.or_else(|| self.answers.iter().find(is_at_address));
        let error = self.error_at_address(id, answer);

        // A controller may deny the requests that would reveal its id. So a response from its
        // address is attributed to it even if the response has no id.
        let view = match answer.map(|answer| &answer.view) {
            Some(Ok(view)) if error.is_none() => Some(view),
            _ => response.map(|(_, view)| *view),
        };

        // A former combined node that is now only a broker stays registered as a controller if
        // `metadata.version` cannot unregister it. Its fetches come from the broker, so they must
        // not be shown as a controller's progress.
        let is_absent = voter.is_none() && response.is_none() && error.is_some();
        let is_retired =
            is_absent && !self.is_outside_network && !self.can_unregister_controllers();
        let listed_progress = replicas
            .iter()
            .find(|replica| replica.key.id == id)
            .copied();
        let progress = if is_retired { None } else { listed_progress };

        // Only voters stay connected to the other voters. Any other controller does not notice when
        // a voter comes back, and would date a later outage from the first one.
        let is_voter = |id| self.voters.iter().any(|voter| Some(voter.key.id) == id);
        let silent_durations_ms = self
            .views
            .iter()
            .filter(|(_, view)| is_voter(view.id))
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
                .or_else(|| silent_durations_ms.max().map(i64::unsigned_abs)),
        }
    }

    /// The role of a controller that has responded. The Java controller reports no role, so it is
    /// inferred from the leader that the controller names.
    pub fn role(&self, member: &Controller<'a>) -> Option<RoleName> {
        let view = member.view?;
        Some(
            match (&view.local_status, view.leader_hint.as_ref()?.leader) {
                (Some(status), _) => status.role.clone(),
                _ if view.leader_response.is_some() => RoleName::Leader,
                (_, None) => RoleName::Unattached,
                (_, Some(id)) if id == member.id => RoleName::Resigned,
                _ if member.voter.is_none() && !self.voters.is_empty() => RoleName::Observer,
                _ => RoleName::Follower,
            },
        )
    }
}

fn has_forwarded_answer(answers: &[Answer]) -> bool {
    let mut routes = answers.iter().map(|answer| answer.route);
    routes.any(|route| route == AnswerRoute::Forwarded)
}

/// Whether `view` comes from a leader that lists at least one observer.
fn has_observers(view: &VoterFacts) -> bool {
    let response = view.leader_response.as_ref();
    response.is_some_and(|response| !response.observers.is_empty())
}

fn voter_ids(view: &VoterFacts) -> BTreeSet<NodeId> {
    view.voters.iter().map(|voter| voter.key.id).collect()
}

/// Whether the controller that reported `view` is the only voter in its own voter set, while a
/// larger quorum works without it. A higher epoch does not make that controller more current,
/// unless the epoch is as far ahead as `kraftd recover` would set it.
fn is_separate_quorum(view: &VoterFacts, all_views: &[(&HostPort, &VoterFacts)]) -> bool {
    if view.voters.len() != 1 {
        return false;
    }

    // For a separate dynamic voter, the user is advised to format it again. That would be
    // destructive if the brokers use this controller, so in that case the larger quorum counts only
    // if it has observers, too.
    let is_dynamic = view
        .voters
        .iter()
        .any(|voter| !voter.key.directory.is_nil());
    let is_used_by_brokers = is_dynamic && has_observers(view);

    let is_working_larger_quorum = |other_view: &VoterFacts| {
        let voter_count = other_view.voters.len();
        let agreeing_views = all_views.iter().filter(|(_, peer)| {
            voter_ids(peer) == voter_ids(other_view) && peer.leader() != view.id
        });
        voter_count > 1
            && (has_observers(other_view) || !is_used_by_brokers)
            && (other_view.leader_response.is_some()
                || agreeing_views.count() >= majority(voter_count))
            && view.epoch() < other_view.epoch().map(|epoch| Epoch(epoch).least_jump().0)
    };
    all_views
        .iter()
        .any(|(_, other_view)| is_working_larger_quorum(other_view))
}

/// Whether this process cannot reach the controllers at their advertised addresses; see
/// [`Quorum::is_outside_network`].
fn is_outside_cluster_network(answers: &[Answer], views: &[(&HostPort, &VoterFacts)]) -> bool {
    if has_forwarded_answer(answers) {
        return true;
    }

    // An address without a node id is a bootstrap server, so it does not count as advertised.
    let targets = views
        .iter()
        .flat_map(|(_, view)| view.known_controller_addresses());
    let advertised_addresses =
        Vec::from_iter(targets.filter_map(|(address, id)| id.and(Some(address))));
    let is_given_by_user = |address: &HostPort| {
        answers
            .iter()
            .any(|answer| answer.route == AnswerRoute::UserGiven && answer.address == *address)
    };

    // An unreachable advertised address could also just be misconfigured. Other voters or observers
    // suggest that the address works inside the cluster's network.
    let has_other_nodes = views
        .iter()
        .any(|(_, view)| view.voters.len() > 1 || has_observers(view));
    // Any response at an advertised address shows that the address is reachable, even a response
    // from another cluster.
    let reaches_advertised_address = answers
        .iter()
        .any(|answer| answer.view.is_ok() && advertised_addresses.contains(&answer.address));

    let mut responding_addresses = views.iter().map(|(address, _)| *address);
    has_other_nodes
        && !reaches_advertised_address
        && !advertised_addresses.is_empty()
        && responding_addresses
            .all(|address| is_given_by_user(address) && !advertised_addresses.contains(address))
}

impl<'a> Controller<'a> {
    fn local_status(&self) -> Option<&'a LocalStatus> {
        self.view?.local_status.as_ref()
    }

    /// The controller's directory id: from the voter set, or else from its own status, or else from
    /// the leader's list of replicas.
    pub fn directory(&self) -> Option<Uuid> {
        let keys = [
            self.voter.map(|voter| voter.key),
            self.local_status().map(|status| status.key),
            self.progress.map(|replica| replica.key),
        ];
        let mut directories = keys.into_iter().flatten().map(|key| key.directory);
        directories.find(|directory| !directory.is_nil())
    }

    /// The controller's log end offset according to the leader, or else according to the
    /// controller's own status.
    pub fn log_end(&self) -> Option<i64> {
        let self_reported_end = self.local_status().map(|status| status.log_end);
        self.progress
            .and_then(|replica| replica.log_end)
            .or(self_reported_end)
    }
}
