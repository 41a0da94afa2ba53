//! Advice on the nodes: racks, balance, flapping, voters and recent events.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::controller::configs::own;
use kraftd_core::image::{Broker, ZkMigration};
use kraftd_core::keys::SHUTDOWN_GUARD;
use kraftd_core::node::Replica;
use kraftd_core::types::format::{age_ms, clock, count, examples, form, number};
use kraftd_core::types::{PartitionId, quote};

use super::elections::{self, LOSS_MS};
use super::table::Check;
use crate::applications;
use crate::facts::counts::Load;
use crate::facts::layout::INTERNAL;
use crate::facts::needs::Need;
use crate::facts::since::Since;
use crate::facts::subject::{Subject, brokers_have};
use crate::finding::Finding;
use crate::remedies::Action;

/// A broker may differ from the mean of its rack by this share, and always by one.
const SKEW_PERCENT: usize = 10;
/// So many exits from the ISR within this time are flapping.
const FLAPS_MIN: usize = 3;
const FLAPS_MS: u64 = 3_600_000;

pub(crate) fn findings(subject: &Subject<'_>) -> Vec<Finding> {
    let replicas = (
        Check::ReplicaSkew,
        "Replicas",
        "`kraftd plan --balance` plans the reassignments that even them out. It balances replica \
         counts, not bytes.",
    );
    let leaders = (
        Check::LeaderSkew,
        "Preferred leaders",
        "`kraftd plan --balance` plans a new replica order, and also reassigns replicas if their \
         counts are uneven.",
    );
    let found = [
        missing_racks(subject),
        missing_listener(subject),
        shared_listener(subject),
        skew(subject, Load::replicas, replicas),
        skew(subject, |it| it.preferred, leaders),
        not_preferred(subject),
        few_voters(subject),
        guard_off(subject),
        cordoned(subject),
        migration(subject),
        elections::unclean(subject),
        elections::rescued(subject),
        elections::emptied(subject),
    ];
    let found = found.into_iter().flatten().chain(flapping(subject));
    let found = found
        .chain(super::comparisons::findings(subject))
        .chain(restarting(subject));
    found.chain(deleted_internal_topics(subject)).collect()
}

fn missing_racks(subject: &Subject<'_>) -> Option<Finding> {
    let all = subject.image().brokers();
    // Before Kafka 4.0, the brokers tell nothing of a fenced one but its id.
    let known = all.values().filter(|broker| !broker.endpoints.is_empty());
    let without = known.clone().filter(|broker| broker.rack.is_none());
    let brokers = Vec::from_iter(without.map(|broker| broker.id.0));
    if brokers.is_empty() || brokers.len() == known.count() {
        return None;
    }
    let text = format!("{} no rack, unlike the others.", brokers_have(&brokers));
    let advice = "Set broker.rack on every broker, and restart the changed ones.";
    Some(Finding {
        brokers,
        ..Finding::advice(Check::RackMissing, text, advice)
    })
}

/// Clients of that listener get no leader for the partitions of these brokers.
fn missing_listener(subject: &Subject<'_>) -> Option<Finding> {
    let active = subject.image().brokers().values();
    let active = active.filter(|it| it.is_active());
    let endpoints = active.clone().flat_map(|it| &it.endpoints);
    let names = BTreeSet::from_iter(endpoints.map(|it| &it.name));
    let lacking = names.into_iter().map(|name| {
        let without = active.clone();
        let without = without.filter(|broker| broker.endpoints.iter().all(|it| it.name != *name));
        (name, Vec::from_iter(without.map(|it| it.id.0)))
    });
    let lacking = lacking.filter(|it| !it.1.is_empty());
    let (name, brokers) = lacking.min_by_key(|it| it.1.len())?;
    let (who, name) = (brokers_have(&brokers), quote(name));
    let text = format!(
        "{who} no listener {name}, so clients of that listener cannot reach the \
        partitions led there."
    );
    let advice = "Unless the listener is being added or removed, give all brokers the same names \
                  in listeners and advertised.listeners.";
    Some(Finding {
        brokers,
        ..Finding::advice(Check::ListenerMissing, text, advice)
    })
}

/// The cause is a copied file, or `localhost` on several machines.
fn shared_listener(subject: &Subject<'_>) -> Option<Finding> {
    let mut owners = BTreeMap::<_, BTreeSet<i32>>::new();
    for broker in subject
        .image()
        .brokers()
        .values()
        .filter(|it| it.is_active())
    {
        for it in &broker.endpoints {
            owners
                .entry((&it.host, it.port))
                .or_default()
                .insert(broker.id.0);
        }
    }
    let ((host, port), ids) = owners.into_iter().find(|it| it.1.len() > 1)?;
    let brokers = Vec::from_iter(ids);
    let text = format!(
        "Brokers {} advertise the same address {}, so clients can reach the wrong broker.",
        examples(&brokers, brokers.len()),
        quote(&Replica::address(host, port))
    );
    let advice = "Give each broker its own address in advertised.listeners, and restart it.";
    Some(Finding {
        brokers,
        ..Finding::advice(Check::ListenerShared, text, advice)
    })
}

/// Racks of different sizes cannot have equal counts, so brokers are compared within a rack.
/// Preferred leaders need not follow the racks: if each rack has one broker, all are compared.
fn skew(
    subject: &Subject<'_>,
    measure: impl Fn(&Load) -> usize,
    (check, what, advice): (Check, &str, &str),
) -> Option<Finding> {
    let mut racks: BTreeMap<Option<&str>, Vec<(usize, i32)>> = BTreeMap::new();
    let is_usable = |it: &&Broker| it.has_uncordoned_dir();
    let all = subject.image().brokers().values().map(|it| &**it);
    for broker in all.filter(is_usable) {
        let load = subject.counts.brokers.get(&broker.id.0);
        if load.is_some() || broker.is_active() {
            let rack = racks.entry(broker.rack.as_deref()).or_default();
            rack.push((load.map_or(0, &measure), broker.id.0));
        }
    }
    let mut groups: Vec<_> = racks.into_values().collect();
    if groups.iter().all(|it| it.len() == 1) {
        groups = vec![groups.concat()];
    }
    let uneven = groups.iter().filter_map(|group| {
        let (least, most) = (*group.iter().min()?, *group.iter().max()?);
        let mean = group.iter().map(|it| it.0).sum::<usize>() / group.len();
        let distance = (most.0 - mean).max(mean - least.0);
        (distance > (mean * SKEW_PERCENT / 100).max(1)).then_some((distance, least, most))
    });
    let (_, (least, low), (most, high)) = uneven.max()?;
    let text = format!(
        "{what} are uneven: broker {high} has {}, broker {low} has {}.",
        number(most),
        number(least)
    );
    Some(Finding {
        brokers: vec![high, low],
        ..Finding::advice(check, text, advice)
    })
}

fn not_preferred(subject: &Subject<'_>) -> Option<Finding> {
    let loads = subject.counts.brokers.iter();
    let sick = subject.quorum().sick(subject.image());
    // A broker that still copies replicas should not lead yet.
    let is_due = |id: i32, load: &Load| {
        load.out_of_sync == 0 && !subject.demoted().contains(id) && !sick.contains(&id)
    };
    let waiting =
        Vec::from_iter(loads.filter(|(id, load)| load.displaced > 0 && is_due(**id, load)));
    let waiting = waiting.into_iter();
    let total: usize = waiting.clone().map(|(_, load)| load.displaced).sum();
    let text = format!(
        "{} {} not led by the preferred replica, although it is in sync.",
        count(total, "partition"),
        form(total, "is", "are")
    );
    // The command covers all partitions, also those whose preferred replica is on a sick broker.
    let is_displaced = |id: &i32| {
        subject
            .counts
            .brokers
            .get(id)
            .is_some_and(|load| load.displaced > 0)
    };
    let (ending, remedies) = match sick.iter().copied().find(is_displaced) {
        Some(id) => (
            format!("A preferred leader election now could make the sick broker {id} a leader."),
            Vec::new(),
        ),
        None => (
            "To do it now:".to_owned(),
            vec![Action::ElectPreferred.into()],
        ),
    };
    let advice =
        format!("By default, the controller elects preferred leaders every 5 minutes. {ending}");
    (total > 0).then(|| Finding {
        brokers: waiting.map(|(id, _)| *id).collect(),
        remedies,
        ..Finding::advice(Check::LeadersNotPreferred, text, &advice)
    })
}

fn few_voters(subject: &Subject<'_>) -> Option<Finding> {
    let voters = subject.quorum().voters.len();
    let text = format!(
        "The quorum has {}, so it cannot tolerate the loss of any controller.",
        count(voters, "voter")
    );
    let advice = "Run three controllers, and add the new ones as voters.";
    let is_few = matches!(voters, 1 | 2) && subject.image().brokers().len() > 1;
    is_few.then(|| Finding::advice(Check::FewVoters, text, advice))
}

/// The override for a stop of the whole cluster outlives that stop.
fn guard_off(subject: &Subject<'_>) -> Option<Finding> {
    let all = own::place(subject.image(), SHUTDOWN_GUARD);
    let text =
        format!("A cluster-wide dynamic config turns the shutdown guard off: {SHUTDOWN_GUARD}=0.");
    let advice = "After the maintenance, remove the dynamic config so that the controllers' \
                  static config applies again:";
    (own::stored(subject.image(), SHUTDOWN_GUARD)? == "0").then(|| Finding {
        remedies: vec![Action::DeleteConfigs(all, vec![SHUTDOWN_GUARD.to_owned()]).into()],
        ..Finding::advice(Check::GuardOff, text, advice)
    })
}

fn cordoned(subject: &Subject<'_>) -> Option<Finding> {
    let all = subject.image().brokers().values();
    let brokers = Vec::from_iter(all.filter(|it| !it.has_uncordoned_dir()).map(|it| it.id.0));
    let who = (!brokers.is_empty()).then(|| brokers_have(&brokers))?;
    let text = format!("{who} only cordoned log directories, which get no new replicas.");
    let advice = "Unless you are about to retire these directories, remove cordoned.log.dirs.";
    Some(Finding {
        brokers,
        ..Finding::advice(Check::BrokerCordoned, text, advice)
    })
}

fn migration(subject: &Subject<'_>) -> Option<Finding> {
    let state = match subject.image().zk_migration() {
        ZkMigration::Done => return None,
        ZkMigration::Waiting => "waits for the brokers (PRE_MIGRATION)",
        ZkMigration::Running => "is not finalized (MIGRATION)",
    };
    let text = format!("The migration from ZooKeeper {state}.");
    let advice = "Finish it with Java controllers of Kafka 3.9.";
    Some(Finding::advice(Check::MigrationUnfinished, text, advice))
}

/// Brokers create such a topic again, empty, so nothing else shows the loss.
fn deleted_internal_topics(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    const RESULTS: [&str; INTERNAL.len()] = [
        "Consumer groups have lost their offsets, and resume according to auto.offset.reset",
        "Open transactions can hang, and block consumers with read_committed",
    ];
    let all = INTERNAL.into_iter().zip(RESULTS);
    all.filter_map(|(name, result)| {
        let since = subject.timeline.internal_topic_deletion(name)?;

        // With broker access only, a topic also vanishes when an ACL hides it.
        let may_be_hidden =
            subject.image().topic_by_name(name).is_none() && subject.lacks(Need::AllTopics);
        if may_be_hidden || age_ms(since.time, subject.as_of) >= LOSS_MS {
            return None;
        }

        let time = clock(since.time, subject.now);
        let text = if since.is_exact {
            format!("Topic {name} was deleted at {time}. {result}.")
        } else {
            format!(
                "Topic {name} may have been deleted: it was created only at {time}, after the \
                 deletion of some topic. If so: {result}."
            )
        };
        let advice = format!(
            "`kraftd history --topic {name}` shows what happened. Tell the owners of the \
             clients.{}",
            applications::after_loss([name].into_iter())
        );
        Some(Finding {
            since: Some(since),
            topics: vec![name.into()],
            ..Finding::advice(Check::InternalTopicDeleted, text, &advice)
        })
    })
}

/// While such a broker is down, the finding of that says the same.
fn restarting(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let active = subject.image().brokers().values().filter(|it| !it.fenced);
    active.filter_map(|broker| {
        let (id, (starts, time)) = (broker.id.0, subject.restarts(broker.id.0)?);
        let text = format!(
            "Broker {id} has started {starts} times since {}.",
            clock(time, subject.now)
        );
        let advice =
            "Unless you restarted it, check its log or its service manager to see why it exits.";
        Some(Finding {
            since: Some(Since::exactly(time)),
            ends_with_since: true,
            brokers: vec![id],
            remedies: vec![Action::Inspect(id).into()],
            ..Finding::advice(Check::BrokerRestarting, text, advice)
        })
    })
}

/// If several followers flap only on partitions of one leader, that leader is the cause.
fn flapping(subject: &Subject<'_>) -> Vec<Finding> {
    let (image, mut leaders, mut followers) = (subject.image(), BTreeSet::new(), Vec::new());
    for id in image.brokers().keys() {
        let exits = subject.timeline.broker(id.0).into_iter();
        let exits = exits.flat_map(|it| &it.exits);
        let recent = Vec::from_iter(exits.filter(|it| age_ms(it.0, subject.as_of) < FLAPS_MS));
        if recent.len() >= FLAPS_MIN {
            followers.push((id.0, recent.len(), Since::at_least(recent[0].0)));
            leaders.extend(recent.iter().filter_map(|(_, (topic, index))| {
                let partition = image.topic_by_id(*topic)?.partition(PartitionId(*index))?;
                Some(partition.leader())
            }));
        }
    }
    let shared = leaders.first().filter(|it| leaders.len() == 1 && **it >= 0);
    let shared = shared.copied().filter(|_| followers.len() > 1);
    if shared.is_some() {
        followers.sort_by_key(|(.., since)| *since);
        followers.truncate(1);
    }
    let findings = followers.into_iter().map(|(follower, exits, since)| {
        let clause = Since::clause(Some(since), subject.now);
        let text = match shared {
            Some(id) => format!("The followers of broker {id} keep falling out of sync{clause}."),
            None => format!("Broker {follower} fell out of sync {exits} times{clause}."),
        };
        let advice = "Check its garbage collection, its disk and its network.";
        Finding {
            since: Some(since),
            ends_with_since: true,
            brokers: vec![shared.unwrap_or(follower)],
            ..Finding::advice(Check::Flapping, text, advice)
        }
    });
    findings.collect()
}
