//! Combines the views: who leads, which nodes belong to the quorum, and what is known of each.

use std::collections::BTreeSet;

use kraftd_core::node::Replica;
use kraftd_core::raft::{DescribeQuorumResponse, LocalStatus, ReplicaState, RoleName, VoterView};
use kraftd_core::types::HostPort;
use kraftd_core::types::features::{METADATA_VERSION, MetadataVersion};
use kraftd_core::types::report::Refusal;
use kraftd_core::types::{Epoch, NodeId, Offset, Timestamp, Uuid, majority};

use super::phase::NodePhase;
use super::quorum::{Member, QuorumView};
use super::voter::{Answer, VoterFacts, Way, address_of};

pub struct Quorum<'a> {
    pub answers: &'a [Answer],
    /// The cluster id of the first controller that reported one.
    pub cluster_id: Option<&'a str>,
    /// The views of this cluster, most current first: the leader, then by epoch and offset.
    pub views: Vec<(&'a HostPort, &'a VoterFacts)>,
    /// The most current voter set; empty if no node reports one.
    pub voters: &'a [VoterView],
    /// Voters, registered controllers and responding ones, by id.
    pub members: Vec<Controller<'a>>,
    /// As the leader lists them: brokers, too.
    pub observers: Vec<Member>,
    /// Nodes respond at given addresses, but none at an advertised one, as behind a port-forward.
    /// Then a missing response says nothing about a node.
    pub is_outside: bool,
}

pub struct Controller<'a> {
    pub id: NodeId,
    pub voter: Option<&'a VoterView>,
    /// From the voter set, or else from its registration.
    pub address: Option<HostPort>,
    /// Why it did not respond at `address`.
    pub error: Option<String>,
    /// The result at `address`.
    pub answer: Option<&'a Answer>,
    /// It may have responded at another address.
    pub view: Option<&'a VoterFacts>,
    pub progress: Option<Member>,
    /// The time since another controller last had contact with it.
    pub silent_ms: Option<u64>,
    pub phase: NodePhase,
}

/// What the leader knows of these replicas.
fn progress_of(replicas: &[ReplicaState], quorum: &DescribeQuorumResponse) -> Vec<Member> {
    let mut all = quorum.voters.iter().chain(&quorum.observers);
    let Some(leader) = all.find(|it| Some(it.key.id) == quorum.hint.leader) else {
        return Vec::new();
    };
    let (end, now) = (Some(Offset(leader.log_end)), Timestamp(leader.last_fetch));
    Vec::from_iter(
        replicas
            .iter()
            .map(|it| Member::new(&Replica::of(it), end, now)),
    )
}

impl<'a> Quorum<'a> {
    pub fn new(answers: &'a [Answer]) -> Self {
        let views = answers.iter();
        let views = views.filter_map(|it| Some((&it.address, it.view.as_ref().ok()?)));
        let mut views: Vec<_> = views.collect();
        let cluster_id = views.iter().find_map(|(_, it)| it.cluster_id.as_deref());
        views.retain(|(_, it)| it.cluster_id.is_none() || it.cluster_id.as_deref() == cluster_id);
        views.sort_by_key(|(_, it)| {
            std::cmp::Reverse((it.replication.is_some(), it.epoch(), it.high_watermark()))
        });
        let all = views.clone();
        views.sort_by_key(|(_, view)| is_apart(view, &all));
        let mut sets = views.iter().map(|(_, it)| &it.voters[..]);
        let mut quorum = Self {
            answers,
            cluster_id,
            voters: sets.find(|it| !it.is_empty()).unwrap_or_default(),
            is_outside: is_outside(answers, &views),
            views,
            members: Vec::new(),
            observers: Vec::new(),
        };
        let mut progress = Vec::new();
        if let Some(replication) = quorum.leader().and_then(|it| it.replication.as_ref()) {
            progress = progress_of(&replication.voters, replication);
            quorum.observers = progress_of(&replication.observers, replication);
            quorum
                .observers
                .sort_by_key(|it| (it.key.id, it.fetch_age_ms));
            progress.extend(&quorum.observers);
        }
        let mut ids: BTreeSet<NodeId> = quorum.voters.iter().map(|it| it.key.id).collect();
        ids.extend(quorum.newest().iter().flat_map(|it| it.registered.keys()));
        ids.extend(quorum.views.iter().filter_map(|(_, it)| it.id));
        let members = ids.into_iter().map(|id| quorum.member(id, &progress));
        quorum.members = members.collect();
        quorum
    }

    /// Whether a running node has collected the answers. A node asks only the voters.
    pub fn is_watched(&self) -> bool {
        self.answers
            .iter()
            .any(|answer| matches!(answer.way, Way::Watched(_)))
    }

    /// The views that the kraftd controllers have of themselves.
    pub fn own_views(&self) -> impl Iterator<Item = &'a LocalStatus> + Clone {
        self.members
            .iter()
            .filter_map(|member| member.view?.own.as_ref())
    }

    /// The leader's report, and what the other controllers add.
    pub(super) fn report(&self) -> QuorumView {
        let voters = self.voters.iter().map(|voter| {
            let known = self.members.iter().find(|member| member.id == voter.key.id);
            known
                .and_then(|member| member.progress)
                .unwrap_or_else(|| Member::unknown(voter.key.id))
        });
        let leader = self.leader();
        let notes = leader.and_then(|view| Some(view.own.as_ref()?.notes.clone()));
        let refusals = self.own_views().flat_map(|own| &own.report.refusals);
        let protections = self
            .own_views()
            .map(|own| (own.key.id, own.report.protections[..].into()));
        QuorumView {
            is_whole: leader.is_some(),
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

    /// Where the leader has responded directly.
    pub fn leader_address(&self) -> Option<&'a HostPort> {
        let (address, _) = self.leader().and_then(|_| self.views.first())?;
        (!self.is_forwarded()).then_some(address)
    }

    /// Whether a broker has passed on the leader's report.
    pub fn is_forwarded(&self) -> bool {
        self.answers
            .iter()
            .any(|answer| answer.way == Way::Forwarded)
    }

    /// Whether the metadata.version is too low for the controllers to tell the id of the cluster.
    pub fn hides_cluster_id(&self) -> bool {
        let version = self
            .newest()
            .and_then(|view| MetadataVersion::from_level(view.level(METADATA_VERSION)));
        version.is_some_and(|version| !version.controller_registration())
    }

    /// Whether the log has the voters (KIP-853); `None` if they are unknown. Only then do voters
    /// have directory ids.
    pub fn is_dynamic(&self) -> Option<bool> {
        Some(!self.voters.first()?.key.directory.is_nil())
    }

    /// Whether a node is a registered broker. Only a kraftd controller reports that.
    pub fn is_broker(&self, id: NodeId) -> Option<bool> {
        let mut own_views = self.views.iter().filter_map(|(_, view)| view.own.as_ref());
        let brokers = own_views.find_map(|own| own.report.brokers.as_ref())?;
        Some(brokers.contains(&id))
    }

    /// The most current view.
    pub fn newest(&self) -> Option<&'a VoterFacts> {
        self.views.first().map(|(_, view)| *view)
    }

    /// The view of the leader, if it responded as such.
    pub fn leader(&self) -> Option<&'a VoterFacts> {
        self.newest().filter(|it| it.replication.is_some())
    }

    /// Those that have responded.
    pub fn java_voters(&self) -> Vec<NodeId> {
        let java = self.members.iter().filter(|member| {
            member
                .voter
                .and(member.view)
                .and_then(VoterFacts::implementation)
                == Some("Java")
        });
        Vec::from_iter(java.map(|member| member.id))
    }

    /// Whether a controller that responds knows this voter to be kraftd.
    pub fn is_known_as_kraftd(&self, id: NodeId) -> bool {
        self.own_views()
            .any(|own| own.report.kraftd_voters.contains(&id))
    }

    /// The cluster of a node that does not belong to this one.
    pub fn other_cluster<'v>(&self, view: &'v VoterFacts) -> Option<&'v str> {
        let id = view.cluster_id.as_deref();
        id.filter(|_| id != self.cluster_id)
    }

    fn can_unregister(&self) -> bool {
        let level = self.newest().map(|it| it.level(METADATA_VERSION));
        let version = level.and_then(MetadataVersion::from_level);
        version.is_none_or(MetadataVersion::controller_unregistration)
    }

    fn member(&self, id: NodeId, progress: &[Member]) -> Controller<'a> {
        let voter = self.voters.iter().find(|it| it.key.id == id);
        let responded = self.views.iter().find(|(_, it)| it.id == Some(id));
        let watched = self
            .answers
            .iter()
            .find(|answer| answer.way == Way::Watched(id));
        let address = watched
            .map(|answer| answer.address.clone())
            .or_else(|| voter?.endpoint.as_ref().map(address_of))
            .or_else(|| self.newest()?.registered.get(&id).cloned())
            .or_else(|| responded.map(|it| it.0.clone()));
        let mut answers = self.answers.iter();
        let answer =
            watched.or_else(|| answers.find(|known| Some(&known.address) == address.as_ref()));
        let error = match answer.map(|it| &it.view) {
            None if self.is_watched() => None,
            None => Some("its address on this listener is unknown".to_owned()),
            Some(Err(_)) => answer
                .and_then(Answer::failure)
                .map(|call| call.error.clone()),
            Some(Ok(view)) => match (self.other_cluster(view), view.id) {
                (Some(other), _) => Some(format!("a node of cluster {other} responds there")),
                (_, Some(other)) if other != id => Some(format!("node {other} responds there")),
                _ => None,
            },
        };
        // A node may deny the requests that show its id.
        let at_address = answer.and_then(|it| it.view.as_ref().ok().filter(|_| error.is_none()));
        let progress = progress.iter().find(|it| it.key.id == id).copied();
        // A former combined node fetches as a broker, and may have to stay a registered controller.
        let is_absent = voter.is_none() && responded.is_none() && error.is_some();
        let is_retired = is_absent && !self.is_outside && !self.can_unregister();
        let progress = progress.filter(|_| !is_retired);
        let entries = self.views.iter().flat_map(|(_, it)| &it.voters);
        let silences = entries.filter_map(|it| it.silent_ms.filter(|_| it.key.id == id));
        let view = at_address.or_else(|| responded.map(|it| it.1));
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
                .and_then(|it| it.fetch_age_ms)
                .or_else(|| silences.max().map(i64::unsigned_abs)),
        }
    }

    /// The role of a member that responded. Java reports none, so its leader has to show it.
    pub fn role(&self, member: &Controller<'a>) -> Option<RoleName> {
        let view = member.view?;
        Some(match (&view.own, view.hint.as_ref()?.leader) {
            (Some(own), _) => own.role.clone(),
            _ if view.replication.is_some() => RoleName::Leader,
            (_, None) => RoleName::Unattached,
            (_, Some(id)) if id == member.id => RoleName::Resigned,
            _ if member.voter.is_none() && !self.voters.is_empty() => RoleName::Observer,
            _ => RoleName::Follower,
        })
    }
}

/// Whether a node is its own only voter beside a larger quorum that works without it. Its epoch
/// then says nothing, unless it shows the jump of `kraftd recover`.
fn is_apart(view: &VoterFacts, all: &[(&HostPort, &VoterFacts)]) -> bool {
    let has_observers =
        |own: &VoterFacts| own.replication.iter().any(|led| !led.observers.is_empty());
    // The remedy for a dynamic voter is a new format, so it must not hit the brokers' controller.
    let is_dynamic = view
        .voters
        .iter()
        .any(|voter| !voter.key.directory.is_nil());
    let is_used = is_dynamic && has_observers(view);
    let ids = |own: &VoterFacts| BTreeSet::from_iter(own.voters.iter().map(|voter| voter.key.id));
    let works = |other: &VoterFacts| {
        let size = other.voters.len();
        let agreeing = all
            .iter()
            .filter(|(_, third)| ids(third) == ids(other) && third.leader() != view.id);
        size > 1
            && (has_observers(other) || !is_used)
            && (other.replication.is_some() || agreeing.count() >= majority(size))
            && view.epoch() < other.epoch().map(|epoch| Epoch(epoch).least_jump().0)
    };
    view.voters.len() == 1 && all.iter().any(|(_, other)| works(other))
}

fn is_outside(answers: &[Answer], views: &[(&HostPort, &VoterFacts)]) -> bool {
    if answers.iter().any(|answer| answer.way == Way::Forwarded) {
        return true;
    }
    let named = views.iter().flat_map(|(_, view)| view.targets());
    let advertised = Vec::from_iter(named.filter_map(|(address, id)| id.and(Some(address))));
    let is_given = |address: &HostPort| {
        answers
            .iter()
            .any(|it| it.way == Way::Given && it.address == *address)
    };
    let mut responding = views.iter().map(|(address, _)| *address);
    // A wrong advertised address looks the same, unless other nodes do reach this one.
    let has_observers =
        |view: &VoterFacts| view.replication.iter().any(|it| !it.observers.is_empty());
    let has_others = views
        .iter()
        .any(|(_, it)| it.voters.len() > 1 || has_observers(it));
    let is_other_cluster = answers
        .iter()
        .any(|it| it.view.is_ok() && advertised.contains(&it.address));
    has_others
        && !is_other_cluster
        && !advertised.is_empty()
        && responding.all(|it| is_given(it) && !advertised.contains(it))
}

impl Controller<'_> {
    /// The directory id in the voter set, or else the one that the node reports.
    pub fn directory(&self) -> Option<Uuid> {
        let own = self.view.and_then(|it| Some(it.own.as_ref()?.key));
        let keys = [
            self.voter.map(|it| it.key),
            own,
            self.progress.map(|it| it.key),
        ];
        let mut directories = keys.into_iter().flatten().map(|key| key.directory);
        directories.find(|it| !it.is_nil())
    }

    pub fn log_end(&self) -> Option<i64> {
        let own = self.view.and_then(|it| Some(it.own.as_ref()?.log_end));
        self.progress.and_then(|it| it.log_end).or(own)
    }
}
