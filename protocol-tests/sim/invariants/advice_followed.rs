//! The invariants of an operator who does what kraftd says (`world/advice/`).
//!
//! | invariant | |
//! |---|---|
//! | no harm | no message is lost unless a remedy said so, and the safest remedy comes first |
//! | a way out | every problem has a remedy, and following the remedies ends all problems |
//! | accepted | the controller accepts each request of a remedy, a plan or an undo |
//! | elect | `kraftd elect` gets no worse leader than its choice, and restores each list |
//! | yes | after a yes of `can-stop`, enough replicas run, whatever crashed before the question |
//! | blame | a finding names a broken broker, at least among the brokers to inspect |
//! | undo | an undo reaches the old values, and no third value on the way |

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::controller::Request;
use kraftd_core::image::{FoundPartition, Image};
use kraftd_core::node::Answer;
use kraftd_core::types::{NodeId, PartitionId};
use kraftd_diagnosis::Finding;
use kraftd_diagnosis::elect::{Outcome, PartitionElection, RestoreResult};
use kraftd_diagnosis::remedies::{Action, MayLose, Remedy};

use crate::brokers::replica::{Key, is_unclean_allowed};
use crate::clients::admin;

/// ELECTION_NOT_NEEDED and PREFERRED_LEADER_NOT_AVAILABLE report on single partitions.
const HARMLESS: [&str; 3] = ["0", "80", "84"];

pub(crate) fn safest_first(remedies: &[Remedy]) {
    invariant!(
        remedies.is_sorted_by_key(|it| it.may_lose as u8),
        "no harm: the order of {remedies:?}"
    );
}

/// `risk` is the worst that the executed remedies have announced for the partition.
pub(crate) fn no_harm(image: &Image, key: Key, lost: usize, is_erased: bool, risk: MayLose) {
    let name = image.topic_by_id(key.0).expect("a topic").name();
    let is_announced = match risk {
        MayLose::Nothing => false,
        MayLose::LastMessages => !is_erased,
        MayLose::Messages | MayLose::All => true,
    };
    invariant!(
        lost == 0 || is_announced || is_unclean_allowed(image, name),
        "no harm: {name}-{} has lost {lost} messages, with {risk:?}; erased: {is_erased}",
        key.1
    );
}

pub(crate) fn has_remedy(finding: &Finding, remedies: &[Remedy]) {
    invariant!(
        !remedies.is_empty(),
        "a way out: no remedy for {}",
        finding.text
    );
}

pub(crate) fn has_ended(has_ended: bool, findings: &[Finding]) {
    let texts = findings.iter().map(|it| (&it.text, &it.remedies));
    invariant!(
        has_ended,
        "a way out: the remedies do not end {:?}",
        Vec::from_iter(texts)
    );
}

/// The brokers whose state decides whether the controller accepts a request.
pub(crate) fn needed_brokers(request: &Request, image: &Image) -> Vec<NodeId> {
    match request {
        Request::AlterPartitionReassignments(body) => {
            let mut ids = Vec::new();
            for topic in &body.topics {
                for wanted in &topic.partitions {
                    ids.extend(replicas(image, &topic.name, wanted.partition_index));
                    ids.extend(wanted.replicas.iter().flatten().map(|id| NodeId(id.0)));
                }
            }
            ids
        }
        Request::ElectLeaders(body) => {
            let topics = body.topic_partitions.iter().flatten();
            Vec::from_iter(topics.flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .flat_map(|index| replicas(image, &topic.topic, *index))
            }))
        }
        Request::UnregisterBroker(body) => vec![NodeId(body.broker_id.0)],
        Request::CreateTopics(_) | Request::UpdateFeatures(_) => {
            image.brokers().keys().copied().collect()
        }
        _ => Vec::new(),
    }
}

fn replicas(image: &Image, topic: &str, index: i32) -> Vec<NodeId> {
    let partition = image
        .topic_by_name(topic)
        .and_then(|topic| topic.partition(PartitionId(index)));
    Vec::from_iter(
        partition
            .iter()
            .flat_map(|found| found.replicas())
            .copied()
            .map(NodeId),
    )
}

/// `has_changed`: one of the [`needed_brokers`], since the plan. Returns an event to count.
pub(crate) fn accepted(
    action: &Action,
    answer: &Answer,
    has_changed: bool,
) -> Option<&'static str> {
    let text = format!("{answer:?}");
    let mut codes = text
        .split("error_code: ")
        .skip(1)
        .filter_map(|it| it.split(',').next());
    let is_accepted =
        matches!(answer, Answer::Controller(Ok(_))) && codes.all(|it| HARMLESS.contains(&it));
    invariant!(
        is_accepted || has_changed,
        "accepted: {action:?} gets {text}"
    );
    (!is_accepted).then_some("excused a refused remedy after its broker has changed")
}

/// `decided` has all records that the controller had appended when the command made its plan. No
/// command can prevent an election among them. Returns an event to count.
pub(crate) fn elected(
    cases: &[PartitionElection],
    restored: &RestoreResult,
    decided: &Image,
) -> Option<&'static str> {
    let mut event = None;
    for case in cases {
        let Outcome::WorseElected(leader) = case.outcome else {
            continue;
        };
        let topic = decided.topic_by_name(&case.partition.topic);
        let partition = topic.and_then(|topic| topic.partition(PartitionId(case.partition.index)));
        invariant!(
            partition.is_some_and(|partition| partition.leader() == leader),
            "elect: {case:?}"
        );
        event = Some("excused a worse leader that was elected before the plan");
    }

    invariant!(
        restored.changed_by_others.is_empty(),
        "elect: {cases:?} with {restored:?}"
    );
    event
}

/// `dead` are the brokers whose registered process ended before the question.
pub(crate) fn yes(image: &Image, id: i32, dead: &BTreeSet<i32>, min_isr: impl Fn(&str) -> usize) {
    for FoundPartition {
        topic,
        index,
        state: it,
    } in admin::partitions(image).filter(|it| it.state.isr().contains(&id))
    {
        let left = it
            .isr()
            .iter()
            .filter(|it| **it != id && !dead.contains(it))
            .count();
        invariant!(
            left >= min_isr(topic.name()).min(it.replicas().len()) || dead.contains(&id),
            "yes: broker {id} can stop, but {dead:?} are dead, and {}-{index} is {it:?}",
            topic.name()
        );
    }
}

pub(crate) fn blame(finding: &Finding, broken: &BTreeSet<i32>) {
    let suspects = finding.remedies.iter().filter_map(|it| match it.action {
        Action::Inspect(id) => Some(id),
        _ => None,
    });
    let mut named = finding.brokers.iter().copied().chain(suspects);
    invariant!(
        finding.brokers.is_empty() || named.any(|id| broken.contains(&id.0)),
        "blame: {broken:?} are broken, but {finding:?}"
    );
}

/// The values of resources by their names.
pub(crate) type Values = BTreeMap<String, String>;

pub(crate) fn no_third_value(now: &Values, [old, newest]: [&Values; 2]) {
    for key in now.keys().chain(newest.keys()) {
        let value = now.get(key);
        invariant!(
            [old.get(key), newest.get(key)].contains(&value),
            "undo: {key} is {value:?} on the way"
        );
    }
}

pub(crate) fn undone(now: &Values, old: &Values) {
    invariant!(now == old, "undo: {now:?} instead of {old:?}");
}
