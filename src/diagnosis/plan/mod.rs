//! Reassignments that drain brokers or even them out. `docs/maintenance.md` has the rules.
//!
//! Each step improves the counts, and the steps end when none does. So a
//! second plan after the first is empty.

mod placement;
mod racks;
mod space;
mod spread;

use std::collections::{BTreeMap, BTreeSet};

use foldhash::fast::FixedState;
use indexmap::IndexSet;
use kraftd_common::{Failure, FailureKind};
use kraftd_core::controller::configs::min_isr::Defaults;
use kraftd_core::controller::safeguards::SafeguardPolicy;
use kraftd_core::image::{Broker, FoundPartition, Image};
use kraftd_core::keys::{BROKER_PARTITIONS_MAX, DISK_WARN};
use kraftd_core::types::NodeId;
use kraftd_core::types::format::{bytes, count};
use smallvec::SmallVec;

use self::placement::{Node, Placement, Row};
pub use self::space::Space;
use super::facts::listed::{LISTED_MAX, Listed, PartitionName};
use super::facts::subject::brokers_have;
use crate::facts::quorum::QuorumView;
use crate::remedies::FEWER_REPLICAS_COST;

#[derive(Clone, Copy, Debug)]
pub enum Goal<'a> {
    /// These brokers lose all replicas.
    Drain(&'a [i32]),
    Balance,
    /// Each partition gets this number of replicas.
    Factor(usize),
}

#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub goal: Goal<'a>,
    /// Whether a topic takes part. The others do not count either.
    pub selects: &'a dyn Fn(&str) -> bool,
    pub ignores_racks: bool,
    /// `min.insync.replicas` of the brokers' files.
    pub min_isr: Option<usize>,
    /// Brokers that have stopped fetching, but are not fenced yet. They get nothing.
    pub silent: &'a [i32],
    /// Has the values in the leader's file.
    pub quorum: &'a QuorumView,
}

/// The new replicas of a partition.
pub struct Move<'a> {
    pub partition: FoundPartition<'a>,
    pub replicas: SmallVec<[i32; 4]>,
}

impl Move<'_> {
    /// For a source that hides reassignments, where old and new replicas look like one list.
    ///
    /// # Errors
    /// A sentence if a running replica is not in sync, like the target of a reassignment.
    pub fn check_at_rest(&self, image: &Image) -> Result<(), Failure> {
        let FoundPartition {
            topic,
            index,
            state,
        } = self.partition;
        let runs = |id: i32| image.broker(NodeId(id)).is_some_and(Broker::is_active);
        let is_catching_up = |id: &i32| runs(*id) && !state.isr().contains(id);

        if state.replicas().iter().any(is_catching_up) {
            return Err(FailureKind::Invalid.with(format!(
                "A reassignment may be moving {}. Wait until its replicas are in sync, or try \
                 again with DESCRIBE on the cluster while there is an active controller.",
                PartitionName::of(topic, index)
            )));
        }
        Ok(())
    }

    /// The number of new replicas.
    pub fn copies(&self) -> usize {
        let old = self.partition.state.replicas();
        self.replicas.iter().filter(|id| !old.contains(id)).count()
    }
}

/// The replicas and preferred leaders of a broker, each before and after.
pub struct Load {
    pub broker: i32,
    pub replicas: [usize; 2],
    pub leaders: [usize; 2],
    /// The known sizes of its new replicas.
    pub bytes: i64,
}

pub struct Plan<'a> {
    /// By topic and index.
    pub moves: Vec<Move<'a>>,
    pub loads: Vec<Load>,
    /// Why the goal is not reached, in sentences.
    pub failures: Vec<String>,
    pub warnings: Vec<String>,
}

impl<'a> Plan<'a> {
    /// # Errors
    /// A sentence if a broker does not exist, or lacks a rack.
    pub fn new(image: &'a Image, request: Request<'_>) -> Result<Self, Failure> {
        Self::within(image, request, &Space::default())
    }

    /// Prefers the brokers that have space.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn within(image: &'a Image, request: Request<'_>, space: &Space) -> Result<Self, Failure> {
        let topics = image.topics().filter(|it| (request.selects)(it.name()));
        let of_topics = topics.flat_map(|topic| {
            let partitions = topic.partitions();
            partitions.map(move |(index, partition)| FoundPartition {
                topic,
                index,
                state: partition,
            })
        });
        let partitions: Vec<FoundPartition<'a>> = of_topics.collect();
        let leaving = match request.goal {
            Goal::Drain(ids) => ids,
            Goal::Balance | Goal::Factor(_) => &[],
        };
        let ids = broker_ids(image, image.partitions());
        let mut nodes = nodes(image, &ids, leaving, request)?;
        for node in &mut nodes {
            node.spare = space.spare(node.id).unwrap_or(i64::MAX);
        }
        let rows = partitions.iter().map(|found| {
            let mut row = row(*found, &ids, &nodes, request.goal);
            if let Some(bytes) = space.size(*found) {
                (row.bytes, row.sources) = (bytes, row.replicas.clone());
            }
            row
        });
        let mut placement = Placement::new(rows.collect(), nodes);
        let before = placement.nodes.clone();
        match request.goal {
            Goal::Drain(_) => placement.drain(),
            Goal::Balance => placement.balance(),
            Goal::Factor(factor) => placement.resize(factor, |at, id| {
                let partition = partitions[at].state;
                let is_in_sync = partition.isr().contains(&id) && !request.silent.contains(&id);
                let is_active = image.broker(NodeId(id)).is_some_and(Broker::is_active);
                u8::from(is_active) + u8::from(is_in_sync) + 3 * u8::from(partition.leader() == id)
            }),
        }
        let is_balance = matches!(request.goal, Goal::Balance);
        let homes = |at: usize| row(partitions[at], &ids, &before, request.goal).replicas;
        spread::even_topics(&mut placement, &homes, is_balance);
        placement.even_leaders(is_balance);
        let changed = partitions
            .iter()
            .zip(&placement.rows)
            .filter(|(_, row)| row.is_changed);
        let moves = changed.map(|(partition, row)| Move {
            partition: *partition,
            replicas: row.replicas.iter().map(|at| before[*at].id).collect(),
        });
        let moves =
            Vec::from_iter(moves.filter(|it| *it.replicas != *it.partition.state.replicas()));
        let loads = loads(&before, &placement.nodes, &moves, space);
        Ok(Self {
            failures: failures(&partitions, &placement, request.goal),
            warnings: [
                warnings(image, request, &moves, &placement),
                rack_warnings(image, request, &moves, &placement.nodes),
                cautions(SafeguardPolicy::resolve(image, request.quorum), &moves),
                lack_of_space(space, &loads, &moves),
            ]
            .concat(),
            loads,
            moves,
        })
    }

    /// No plan reaches the same counts with fewer copies.
    pub fn lower_bound(&self) -> usize {
        let loads = self.loads.iter();
        loads
            .map(|it| it.replicas[1].saturating_sub(it.replicas[0]))
            .sum()
    }
}

fn loads(before: &[Node], after: &[Node], moves: &[Move<'_>], space: &Space) -> Vec<Load> {
    let mut gains = BTreeMap::<i32, i64>::new();
    for step in moves {
        for id in step
            .replicas
            .iter()
            .filter(|id| !step.partition.state.has_replica(**id))
        {
            let sum = gains.entry(*id).or_default();
            *sum = sum.saturating_add(space.size(step.partition).unwrap_or(0));
        }
    }
    Vec::from_iter(before.iter().zip(after).map(|(old, new)| Load {
        broker: old.id,
        replicas: [old.replicas, new.replicas],
        leaders: [old.leaders, new.leaders],
        bytes: gains.get(&old.id).copied().unwrap_or(0),
    }))
}

/// Old replicas stay until their copies are complete, so they free no space here.
fn lack_of_space(space: &Space, loads: &[Load], moves: &[Move<'_>]) -> Vec<String> {
    let mut unknown = Listed::default();
    let copies = moves
        .iter()
        .filter(|step| space.is_known() && step.copies() > 0);
    copies
        .filter(|step| space.size(step.partition).is_none())
        .for_each(|step| unknown.add(LISTED_MAX, step.partition));
    let overfilled = loads.iter().filter_map(|load| {
        let (id, spare) = (load.broker, space.spare(load.broker)?);
        match load.bytes > spare {
            true if space.is_guessed(id) => Some(format!(
                "The plan may fill broker {id} beyond {DISK_WARN}: the broker receives {}, and has \
                 room for {} if its log directories of equal size share one volume.",
                bytes(load.bytes),
                bytes(spare)
            )),
            true => Some(format!(
                "The plan must fill broker {id} beyond {DISK_WARN}: the broker receives {}, and \
                 has room for {}. Free or add space first.",
                bytes(load.bytes),
                bytes(spare)
            )),
            false => (spare == 0 && load.replicas[0] <= load.replicas[1]).then(|| {
                format!(
                    "The disk usage of broker {id} is above {DISK_WARN}, so the plan copies no \
                     messages there."
                )
            }),
        }
    });
    overfilled
        .chain(sentence(
            &unknown,
            "will be reassigned, but their size is unknown",
        ))
        .collect()
}

/// Whether a drain of the broker moves any of these partitions.
///
/// # Errors
/// The obstacle of the first one, as a sentence.
pub(super) fn check_drain(
    image: &Image,
    id: i32,
    partitions: &[FoundPartition<'_>],
) -> Result<(), Failure> {
    let goal = Goal::Drain(&[id]);
    let request = Request {
        goal,
        selects: &|_| true,
        ignores_racks: false,
        min_isr: None,
        silent: &[],
        quorum: &QuorumView::default(),
    };
    let ids = broker_ids(image, partitions.iter().copied());
    let nodes = nodes(image, &ids, &[id], request)?;
    let rows = partitions.iter().map(|it| row(*it, &ids, &nodes, goal));
    let mut placement = Placement::new(rows.collect(), nodes);
    placement.drain();
    match partitions.first().zip(placement.rows.first()) {
        Some((first, row)) if !placement.rows.iter().any(|it| it.is_changed) => {
            let usable = placement.nodes.iter().filter(|it| it.is_usable).count();
            let why = REASONS[reason(*first, row, &placement.nodes, row.replicas.len() > usable)];
            let partition = PartitionName::of(first.topic, first.index);
            Err(FailureKind::Invalid.with(format!("{partition} {why}.")))
        }
        _ => Ok(()),
    }
}

/// A running reassignment counts as done.
fn row(found: FoundPartition<'_>, ids: &Ids, nodes: &[Node], goal: Goal<'_>) -> Row {
    let (index, partition) = (found.index, found.state);
    let removing = partition.removing();
    let kept = partition
        .replicas()
        .iter()
        .filter(|id| !removing.contains(id));
    let places = kept.filter_map(|id| ids.get_index_of(id));
    let replicas: SmallVec<_> = places.collect();
    // A lower factor can drop such a replica.
    let has_idle =
        !matches!(goal, Goal::Factor(_)) && replicas.iter().any(|at: &usize| nodes[*at].is_idle());
    Row {
        replicas,
        begins_topic: index.0 == 0,
        is_fixed: partition.reassigning() || partition.leader() < 0 || has_idle,
        is_changed: false,
        bytes: 0,
        sources: SmallVec::new(),
    }
}

/// The position of a broker's id is the index of its [`Node`].
type Ids = IndexSet<i32, FixedState>;

/// The registered brokers and those with replicas, sorted.
fn broker_ids<'a>(image: &Image, partitions: impl Iterator<Item = FoundPartition<'a>>) -> Ids {
    let mut ids = Ids::from_iter(image.brokers().keys().map(|it| it.0));
    ids.extend(partitions.flat_map(|it| it.state.replicas()).copied());
    ids.sort_unstable();
    ids
}

fn nodes(
    image: &Image,
    ids: &Ids,
    leaving: &[i32],
    request: Request<'_>,
) -> Result<Vec<Node>, Failure> {
    if let Some(id) = leaving.iter().find(|id| !ids.contains(*id)) {
        return Err(FailureKind::Invalid.with(format!(
            "Broker {id} is not registered and has no replicas."
        )));
    }

    // Beside a single rack, an unregistered broker would count as a second one that no move keeps.
    let known = BTreeSet::from_iter(image.brokers().values().map(|broker| &broker.rack));
    let rack = |id: i32| {
        image
            .broker(NodeId(id))?
            .rack
            .as_deref()
            .filter(|_| !request.ignores_racks && known.len() > 1)
    };
    let racks = Vec::from_iter(BTreeSet::from_iter(ids.iter().map(|id| rack(*id))));
    let nodes = ids.iter().map(|&id| {
        let (broker, is_leaving) = (image.broker(NodeId(id)), leaving.contains(&id));
        let is_accepted = broker.is_some_and(|it| it.is_active() && it.has_uncordoned_dir())
            && !request.silent.contains(&id);
        Node {
            id,
            is_accepted,
            rack: racks.partition_point(|it| *it < rack(id)),
            is_leaving,
            is_usable: is_accepted && !is_leaving,
            replicas: 0,
            leaders: 0,
            spare: i64::MAX,
            gained: 0,
        }
    });
    let nodes = Vec::from_iter(nodes);

    if !request.ignores_racks {
        racks::check_known(image, &nodes)?;
    }
    Ok(nodes)
}

fn sentence(listed: &Listed, what: &str) -> Option<String> {
    let (total, names) = (listed.count, listed.examples());
    (total > 0).then(|| format!("{} ({names}) {what}.", count(total, "partition")))
}

const REASONS: [&str; 5] = [
    "cannot be reassigned without a leader",
    "cannot be changed until the current reassignment ends",
    "cannot be reassigned while another broker with a replica is down or cordoned; start or \
     uncordon that broker, or drain it too",
    "cannot move all replicas: too few other brokers are usable",
    "cannot move all replicas without using fewer racks; --disable-rack-aware allows that for \
     all partitions, so the failure of one rack can take more replicas offline",
];

/// The position in [`REASONS`] of why a partition has not reached the goal.
fn reason(found: FoundPartition<'_>, row: &Row, nodes: &[Node], lacks_brokers: bool) -> usize {
    let has_idle = row.replicas.iter().any(|at| nodes[*at].is_idle());
    let applies = [
        found.state.leader() < 0,
        found.state.reassigning(),
        has_idle,
        lacks_brokers,
    ];
    applies.iter().take_while(|it| !**it).count()
}

/// The partitions that are still on a leaving broker, or have another factor.
fn failures(
    partitions: &[FoundPartition<'_>],
    placement: &Placement,
    goal: Goal<'_>,
) -> Vec<String> {
    let (mut lists, nodes) = (<[Listed; 5]>::default(), &placement.nodes);
    let usable = nodes.iter().filter(|it| it.is_usable).count();
    for (found, row) in partitions.iter().zip(&placement.rows) {
        let size = match goal {
            Goal::Factor(factor) => factor,
            _ => row.replicas.len(),
        };
        if row.replicas.iter().any(|at| nodes[*at].is_leaving) || row.replicas.len() != size {
            lists[reason(*found, row, nodes, size > usable)].add(LISTED_MAX, *found);
        }
    }
    let sentences = lists
        .iter()
        .zip(REASONS)
        .filter_map(|(it, why)| sentence(it, why));
    sentences.collect()
}

fn warnings(
    image: &Image,
    request: Request<'_>,
    moves: &[Move<'_>],
    placement: &Placement,
) -> Vec<String> {
    let defaults = Defaults::new(image, request.min_isr);
    let [mut blocked, mut unknown, mut shrunk, mut tight] = <[Listed; 4]>::default();
    for it in moves.iter().filter(|it| it.copies() > 0) {
        let FoundPartition {
            topic, state: old, ..
        } = it.partition;
        let min_isr = defaults.of_topic(image, topic.name());
        let during = min_isr.needed_with(old.leader(), old.replicas().len() + it.copies());
        if (min_isr.needed(old)..during).contains(&old.isr().len()) {
            blocked.add(LISTED_MAX, it.partition);
        } else if min_isr.known_on_leader(old.leader()).is_none() && old.replicas().len() < 3 {
            unknown.add(LISTED_MAX, it.partition);
        }
    }
    for it in moves
        .iter()
        .filter(|it| it.replicas.len() < it.partition.state.replicas().len())
    {
        let FoundPartition {
            topic, state: old, ..
        } = it.partition;
        shrunk.add(LISTED_MAX, it.partition);
        let min_isr = defaults.of_topic(image, topic.name());
        if min_isr.needed_with(old.leader(), it.replicas.len()) == it.replicas.len() {
            tight.add(LISTED_MAX, it.partition);
        }
    }
    let unusable = placement.nodes.iter().filter(|it| it.is_idle());
    let unusable = Vec::from_iter(unusable.map(|it| it.id));
    let fixed = placement.rows.iter().filter(|it| it.is_fixed).count();
    let refused = placement
        .nodes
        .iter()
        .filter(|it| it.is_leaving && !it.is_accepted);
    let refused = Vec::from_iter(refused.map(|it| it.id));
    let runs = |id: &i32| image.broker(NodeId(*id)).is_some_and(|it| !it.fenced);
    let is_down = |id: &&i32| !runs(id) || request.silent.contains(id);
    let all = [
        refused.iter().find(is_down).map(|id| {
            format!(
                "Execute the plan without --throttle: kafka-reassign-partitions.sh would wait \
                     for broker {id}, which is down."
            )
        }),
        (!refused.is_empty()).then(|| {
            let who = brokers_have(&refused);
            format!("{who} to be running and uncordoned before you can roll the plan back.")
        }),
        sentence(
            &blocked,
            "will reject acks=all until a new replica is in sync",
        ),
        sentence(
            &unknown,
            "may reject acks=all during the reassignment; pass the brokers' min.insync.replicas \
             with --min-isr",
        ),
        sentence(&shrunk, "will have fewer replicas")
            .map(|fact| format!("{fact} {FEWER_REPLICAS_COST}")),
        sentence(
            &tight,
            "will have no more replicas than min ISR, so any broker restart stops their writes",
        ),
        (!unusable.is_empty()).then(|| {
            let who = brokers_have(&unusable);
            format!("{who} no part in the plan: down, cordoned or not registered.")
        }),
        (fixed > 0).then(|| {
            let total = count(fixed, "partition");
            format!(
                "{total} cannot change: offline, being reassigned, or with a broker that is down \
                 or cordoned."
            )
        }),
    ];
    all.into_iter().flatten().collect()
}

/// What the plan does against racks.
fn rack_warnings(
    image: &Image,
    request: Request<'_>,
    moves: &[Move<'_>],
    nodes: &[Node],
) -> Vec<String> {
    let mut narrower = Listed::default();
    for planned in moves {
        let old = planned.partition.state.replicas();
        // Without the flag, only a lower replication factor can cost a rack.
        let may_lose_rack = request.ignores_racks || planned.replicas.len() < old.len();
        if may_lose_rack && racks::is_narrower(image, old, &planned.replicas) {
            narrower.add(LISTED_MAX, planned.partition);
        }
    }

    let effect = if request.ignores_racks {
        "will use fewer racks with --disable-rack-aware, so the failure of one rack can take more \
         replicas offline"
    } else {
        "will use fewer racks; plan again when all replicas are in sync"
    };
    let unknown = racks::warn_of_unknown(image, nodes);
    sentence(&narrower, effect)
        .into_iter()
        .chain(unknown)
        .collect()
}

/// What the plan does against demotions and the limit of replicas.
fn cautions(policy: SafeguardPolicy<'_>, moves: &[Move<'_>]) -> Vec<String> {
    let image = policy.image;
    let mut gains = BTreeMap::<i32, usize>::new();
    for it in moves {
        let old = it.partition.state.replicas();
        let added = it.replicas.iter().filter(|id| !old.contains(id));
        added.for_each(|id| *gains.entry(*id).or_default() += 1);
    }
    let demoted = Vec::from_iter(policy.demoted().ids().filter(|id| gains.contains_key(id)));
    let limit = policy
        .value(BROKER_PARTITIONS_MAX)
        .and_then(|it| it.parse::<usize>().ok());
    let beyond = limit.map(|limit| {
        for id in image.partitions().flat_map(|it| it.state.replicas()) {
            gains.entry(*id).and_modify(|it| *it += 1);
        }
        Vec::from_iter(gains.iter().filter(|it| *it.1 > limit).map(|it| *it.0))
    });
    let all = [
        (!demoted.is_empty()).then(|| {
            let who = brokers_have(&demoted);
            format!("{who} been demoted, but the plan adds replicas there.")
        }),
        beyond.filter(|it| !it.is_empty()).map(|ids| {
            format!(
                "{} too many replicas for {BROKER_PARTITIONS_MAX} during this plan, so the \
                 controller may refuse reassignments. Raise the limit, or demote a broker that you \
                 drain.",
                brokers_have(&ids)
            )
        }),
    ];
    all.into_iter().flatten().collect()
}
