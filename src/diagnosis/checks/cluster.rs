//! Advice on the nodes: racks, balance, flapping, voters and recent events.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::controller::configs::own;
use kraftd_core::image::ZkMigration;
use kraftd_core::keys::SHUTDOWN_GUARD;
use kraftd_core::types::format::{age_ms, clock, count, examples, form, number};
use kraftd_core::types::{NodeId, PartitionId, quote};

use super::conflicts::rarest_gap;
use super::elections::{self, LOSS_REPORT_WINDOW_MS};
use super::table::Check;
use crate::applications;
use crate::facts::counts::BrokerLoad;
use crate::facts::layout::INTERNAL_TOPICS;
use crate::facts::needs::Need;
use crate::facts::since::Since;
use crate::facts::subject::Subject;
use crate::finding::Finding;
use crate::remedies::Action;

/// A broker's number of replicas or preferred leaders may differ from the mean of its rack by this
/// percentage without a finding. A difference of one is always tolerated.
const SKEW_TOLERANCE_PERCENT: usize = 10;
/// A broker is flapping if it has left an ISR this often within [`FLAPPING_WINDOW_MS`].
const FLAPPING_ISR_EXITS_MIN: usize = 3;
const FLAPPING_WINDOW_MS: u64 = 3_600_000;

/// Defines a balance check: what to count on each broker, and what to report if the counts are
/// uneven.
struct SkewCheck {
    check: Check,
    count_on_broker: fn(&BrokerLoad) -> usize,
    /// What is counted, as the start of the finding's text.
    count_label: &'static str,
    advice: &'static str,
}

const REPLICA_SKEW: SkewCheck = SkewCheck {
    check: Check::ReplicaSkew,
    count_on_broker: BrokerLoad::replica_count,
    count_label: "Replicas",
    advice: "`kraftd plan --balance` plans the reassignments that even them out. It balances \
             replica counts, not bytes.",
};

const LEADER_SKEW: SkewCheck = SkewCheck {
    check: Check::LeaderSkew,
    count_on_broker: |load| load.preferred_leader_count,
    count_label: "Preferred leaders",
    advice: "`kraftd plan --balance` plans a new replica order, and also reassigns replicas if \
             their counts are uneven.",
};

pub(crate) fn findings(subject: &Subject<'_>) -> Vec<Finding> {
    let single_findings = [
        super::acls::finding(subject),
        missing_rack_finding(subject),
        missing_listener_finding(subject),
        shared_address_finding(subject),
        skew_finding(subject, &REPLICA_SKEW),
        skew_finding(subject, &LEADER_SKEW),
        leaders_not_preferred_finding(subject),
        few_voters_finding(subject),
        shutdown_guard_off_finding(subject),
        cordoned_brokers_finding(subject),
        zk_migration_finding(subject),
        elections::unclean_elections_finding(subject),
        elections::rescued_partitions_finding(subject),
        elections::emptied_partitions_finding(subject),
    ];

    single_findings
        .into_iter()
        .flatten()
        .chain(flapping_findings(subject))
        .chain(super::comparisons::findings(subject))
        .chain(restart_loop_findings(subject))
        .chain(deleted_internal_topic_findings(subject))
        .collect()
}

/// Reports the brokers without a rack, if others have one.
fn missing_rack_finding(subject: &Subject<'_>) -> Option<Finding> {
    let registered_brokers = subject.image().brokers();
    // Before Kafka 4.0, the brokers report only the id of a fenced broker, so its rack is unknown.
    let described_brokers = registered_brokers
        .values()
        .filter(|broker| !broker.endpoints.is_empty());
    let rackless_brokers = described_brokers
        .clone()
        .filter(|broker| broker.rack.is_none());
    let brokers = Vec::from_iter(rackless_brokers.map(|broker| broker.id));
    if brokers.len() == described_brokers.count() {
        return None;
    }

    let statement = "no rack, unlike the others.";
    let advice = "Set broker.rack on every broker, and restart the changed ones.";
    Finding::for_brokers(Check::RackMissing, brokers, statement, advice)
}

/// Reports a listener that some active brokers lack. If there are several, picks the listener that
/// the fewest brokers lack. Its clients get no leader for the partitions of these brokers.
fn missing_listener_finding(subject: &Subject<'_>) -> Option<Finding> {
    let active_brokers = subject.active_brokers();
    let endpoints = active_brokers.flat_map(|broker| &broker.endpoints);
    let listener_names = BTreeSet::from_iter(endpoints.map(|endpoint| &endpoint.name));
    let (name, brokers) = rarest_gap(subject, listener_names, |broker, name| {
        let mut endpoints = broker.endpoints.iter();
        endpoints.any(|endpoint| endpoint.name == *name)
    })?;

    let statement = format!(
        "no listener {}, so clients of that listener cannot reach the partitions led there.",
        quote(name)
    );
    let advice = "Unless the listener is being added or removed, give all brokers the same names \
                  in listeners and advertised.listeners.";
    Finding::for_brokers(Check::ListenerMissing, brokers, &statement, advice)
}

/// Reports active brokers that advertise the same address. The cause is a copied
/// `server.properties`, or `localhost` on several machines.
fn shared_address_finding(subject: &Subject<'_>) -> Option<Finding> {
    let mut brokers_by_address = BTreeMap::<_, BTreeSet<NodeId>>::new();
    for broker in subject.active_brokers() {
        for endpoint in &broker.endpoints {
            brokers_by_address
                .entry(endpoint.address())
                .or_default()
                .insert(broker.id);
        }
    }
    let (address, ids) = brokers_by_address
        .into_iter()
        .find(|(_, ids)| ids.len() > 1)?;

    let brokers = Vec::from_iter(ids);
    let text = format!(
        "Brokers {} advertise the same address {}, so clients can reach the wrong broker.",
        examples(&brokers, brokers.len()),
        address.quoted()
    );
    let advice = "Give each broker its own address in advertised.listeners, and restart it.";
    Some(Finding::new(Check::ListenerShared, text, advice).about_brokers(brokers))
}

/// The number of replicas or preferred leaders on one broker. Values sort by that number first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct CountOnBroker {
    count: usize,
    id: NodeId,
}

/// Reports the brokers with the highest and the lowest count in the most uneven rack.
fn skew_finding(subject: &Subject<'_>, skew_check: &SkewCheck) -> Option<Finding> {
    // Other findings name the reassignment or the broker, which also explains uneven counts.
    if !subject.is_ready_for_balance() {
        return None;
    }

    // Racks of different sizes cannot have equal counts, so brokers are compared within a rack.
    let mut counts_by_rack: BTreeMap<Option<&str>, Vec<CountOnBroker>> = BTreeMap::new();
    let registered_brokers = subject.image().brokers().values();
    for broker in registered_brokers.filter(|broker| subject.is_assignable(broker.id)) {
        let id = broker.id;
        let load = subject.counts.brokers.get(&id);
        let count = load.map_or(0, skew_check.count_on_broker);
        let rack = counts_by_rack.entry(broker.rack.as_deref()).or_default();
        rack.push(CountOnBroker { count, id });
    }

    // If each rack has only one broker, compare all brokers with each other: preferred leaders can
    // be balanced across racks.
    let mut groups: Vec<_> = counts_by_rack.into_values().collect();
    if groups.iter().all(|group| group.len() == 1) {
        groups = vec![groups.concat()];
    }

    let uneven_groups = groups.iter().filter_map(|group| {
        let emptiest_broker = *group.iter().min()?;
        let fullest_broker = *group.iter().max()?;
        let mean = group.iter().map(|broker| broker.count).sum::<usize>() / group.len();
        let deviation = (fullest_broker.count - mean).max(mean - emptiest_broker.count);
        let tolerance = (mean * SKEW_TOLERANCE_PERCENT / 100).max(1);
        (deviation > tolerance).then_some((deviation, emptiest_broker, fullest_broker))
    });
    let (_, emptiest_broker, fullest_broker) = uneven_groups.max()?;

    let text = format!(
        "{} are uneven: broker {} has {}, broker {} has {}.",
        skew_check.count_label,
        fullest_broker.id,
        number(fullest_broker.count),
        emptiest_broker.id,
        number(emptiest_broker.count)
    );
    Some(Finding {
        brokers: vec![fullest_broker.id, emptiest_broker.id],
        ..Finding::new(skew_check.check, text, skew_check.advice)
    })
}

/// Reports the partitions that are not led by their preferred replica, although its broker is ready
/// to lead.
fn leaders_not_preferred_finding(subject: &Subject<'_>) -> Option<Finding> {
    let loads = subject.counts.brokers.iter();
    let sick_brokers = subject.quorum().sick_broker_ids(subject.image());

    // A broker that still copies replicas should not lead yet.
    let is_ready_to_lead = |id: NodeId, load: &BrokerLoad| {
        load.out_of_sync_count == 0
            && !subject.demoted_brokers().contains(id.0)
            && !sick_brokers.contains(&id)
    };
    let ready_brokers = Vec::from_iter(
        loads.filter(|(id, load)| load.displaced_leader_count > 0 && is_ready_to_lead(**id, load)),
    );
    let displaced_count: usize = ready_brokers
        .iter()
        .map(|(_, load)| load.displaced_leader_count)
        .sum();
    if displaced_count == 0 {
        return None;
    }

    let text = format!(
        "{} {} not led by the preferred replica, although it is in sync.",
        count(displaced_count, "partition"),
        form(displaced_count, "is", "are")
    );

    // A preferred leader election covers all partitions, including those whose preferred replica is
    // on a sick broker. Do not suggest the election in that case.
    let has_displaced_leaders = |id: &&NodeId| {
        let load = subject.counts.brokers.get(id);
        load.is_some_and(|load| load.displaced_leader_count > 0)
    };
    let sick_id = sick_brokers.iter().find(has_displaced_leaders);
    let last_sentence = match sick_id {
        Some(id) => {
            format!("A preferred leader election now could make the sick broker {id} a leader.")
        }
        None => "To do it now:".to_owned(),
    };
    let advice = format!(
        "By default, the controller elects preferred leaders every 5 minutes. {last_sentence}"
    );

    let brokers = ready_brokers.iter().map(|(id, _)| **id).collect();
    let finding = Finding::new(Check::LeadersNotPreferred, text, advice).about_brokers(brokers);
    Some(finding.suggesting(sick_id.is_none().then_some(Action::ElectPreferred)))
}

fn few_voters_finding(subject: &Subject<'_>) -> Option<Finding> {
    let voter_count = subject.quorum().voters.len();
    let text = format!(
        "The quorum has {}, so it cannot tolerate the loss of any controller.",
        count(voter_count, "voter")
    );
    let advice = "Run three controllers, and add the new ones as voters.";
    let has_too_few_voters = matches!(voter_count, 1 | 2) && subject.image().brokers().len() > 1;
    has_too_few_voters.then(|| Finding::new(Check::FewVoters, text, advice))
}

/// Reports a dynamic config that turns off the shutdown guard, which delays unsafe broker
/// shutdowns. Operators set the config to stop the whole cluster, and it stays set afterwards.
fn shutdown_guard_off_finding(subject: &Subject<'_>) -> Option<Finding> {
    let text =
        format!("A cluster-wide dynamic config turns the shutdown guard off: {SHUTDOWN_GUARD}=0.");
    let advice = "After the maintenance, remove the dynamic config so that the controllers' \
                  static config applies again:";
    let removal = Action::delete_default(subject.image(), SHUTDOWN_GUARD);
    (own::stored_default(subject.image(), SHUTDOWN_GUARD)? == "0")
        .then(|| Finding::new(Check::GuardOff, text, advice).suggesting([removal]))
}

fn cordoned_brokers_finding(subject: &Subject<'_>) -> Option<Finding> {
    let registered_brokers = subject.image().brokers().values();
    let cordoned_brokers = registered_brokers.filter(|broker| !broker.has_uncordoned_dir());
    let brokers = Vec::from_iter(cordoned_brokers.map(|broker| broker.id));

    let statement = "only cordoned log directories, which get no new replicas.";
    let advice = "Unless you are about to retire these directories, remove cordoned.log.dirs.";
    Finding::for_brokers(Check::BrokerCordoned, brokers, statement, advice)
}

fn zk_migration_finding(subject: &Subject<'_>) -> Option<Finding> {
    let state = match subject.image().zk_migration() {
        ZkMigration::Done => return None,
        ZkMigration::Waiting => "waits for the brokers (PRE_MIGRATION)",
        ZkMigration::Running => "is not finalized (MIGRATION)",
    };
    let text = format!("The migration from ZooKeeper {state}.");
    let advice = "Finish it with Java controllers of Kafka 3.9.";
    Some(Finding::new(Check::MigrationUnfinished, text, advice))
}

/// Reports the internal topics that were deleted in the last 24 hours. Brokers create such a topic
/// again, empty, so nothing else shows the loss.
fn deleted_internal_topic_findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    const CONSEQUENCES: [&str; INTERNAL_TOPICS.len()] = [
        "Consumer groups have lost their offsets, and resume according to auto.offset.reset",
        "Open transactions can hang, and block consumers with read_committed",
    ];
    let topics = INTERNAL_TOPICS.into_iter().zip(CONSEQUENCES);
    topics.filter_map(|(name, consequence)| {
        let since = subject.timeline.internal_topic_deletion(name)?;

        // With broker access only, a topic also vanishes when an ACL hides it.
        let may_be_hidden =
            subject.image().topic_by_name(name).is_none() && subject.lacks(Need::AllTopics);
        if may_be_hidden || age_ms(since.time, subject.as_of) >= LOSS_REPORT_WINDOW_MS {
            return None;
        }

        let time = clock(since.time, subject.now);
        let text = if since.is_exact {
            format!("Topic {name} was deleted at {time}. {consequence}.")
        } else {
            format!(
                "Topic {name} may have been deleted: it was created only at {time}, after the \
                 deletion of some topic. If so: {consequence}."
            )
        };
        let advice = format!(
            "`kraftd history --topic {name}` shows what happened. Tell the owners of the \
             clients.{}",
            applications::loss_consequences([name].into_iter())
        );
        Some(Finding {
            since: Some(since),
            topics: vec![name.into()],
            ..Finding::new(Check::InternalTopicDeleted, text, advice)
        })
    })
}

/// Reports the unfenced brokers that keep restarting. For a fenced broker, the `broker-down`
/// finding mentions the restarts instead.
fn restart_loop_findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let unfenced_brokers = subject
        .image()
        .brokers()
        .values()
        .filter(|broker| !broker.fenced);
    unfenced_brokers.filter_map(|broker| {
        let id = broker.id;
        let (start_count, first_start) = subject.restart_loop(id)?;

        let text = format!(
            "Broker {id} has started {start_count} times since {}.",
            clock(first_start, subject.now)
        );
        let advice =
            "Unless you restarted it, check its log or its service manager to see why it exits.";
        Some(Finding {
            since: Some(Since::exactly(first_start)),
            ends_with_since: true,
            brokers: vec![id],
            remedies: vec![Action::Inspect(id).into()],
            ..Finding::new(Check::BrokerRestarting, text, advice)
        })
    })
}

/// A follower that has often fallen out of an ISR in the last hour.
struct FlappingFollower {
    id: NodeId,
    isr_exit_count: usize,
    since: Since,
}

/// Reports the followers that keep falling out of sync. If several followers do so only on
/// partitions of the same leader, reports that leader instead.
fn flapping_findings(subject: &Subject<'_>) -> Vec<Finding> {
    let image = subject.image();
    let mut leaders = BTreeSet::new();
    let mut followers = Vec::new();
    for id in image.brokers().keys() {
        let history = subject.timeline.broker(*id);
        let exits = history.into_iter().flat_map(|history| &history.isr_exits);
        let recent_exits = Vec::from_iter(
            exits.filter(|(time, _)| age_ms(*time, subject.as_of) < FLAPPING_WINDOW_MS),
        );
        if recent_exits.len() < FLAPPING_ISR_EXITS_MIN {
            continue;
        }

        let (first_exit, _) = recent_exits[0];
        followers.push(FlappingFollower {
            id: *id,
            isr_exit_count: recent_exits.len(),
            since: Since::at_least(*first_exit),
        });
        leaders.extend(recent_exits.iter().filter_map(|(_, (topic, index))| {
            let partition = image.topic_by_id(*topic)?.partition(PartitionId(*index))?;
            Some(partition.leader())
        }));
    }

    // If several followers flap only on partitions of one leader, that leader is the cause. Report
    // the leader once, with the time at which the first follower began to flap.
    let common_leader = if followers.len() > 1 && leaders.len() == 1 {
        leaders.first().copied().filter(|leader| *leader >= 0)
    } else {
        None
    };
    if common_leader.is_some() {
        followers.sort_by_key(|follower| follower.since);
        followers.truncate(1);
    }

    let findings = followers.into_iter().map(|follower| {
        let FlappingFollower { id, since, .. } = follower;
        let isr_exits = follower.isr_exit_count;
        let since_text = Since::to_message_suffix(Some(since), subject.now);
        let text = match common_leader {
            Some(leader) => {
                format!("The followers of broker {leader} keep falling out of sync{since_text}.")
            }
            None => format!("Broker {id} fell out of sync {isr_exits} times{since_text}."),
        };
        let advice = "Check its garbage collection, its disk and its network.";
        Finding {
            since: Some(since),
            ends_with_since: true,
            brokers: vec![NodeId(common_leader.unwrap_or(id.0))],
            ..Finding::new(Check::Flapping, text, advice)
        }
    });
    findings.collect()
}
