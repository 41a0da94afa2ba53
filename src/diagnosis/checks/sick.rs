//! Brokers that send heartbeats, but do not work: the evidence, the partitions and the cure.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::controller::configs::own;
use kraftd_core::controller::partitions::stop::blocks_writes;
use kraftd_core::image::{Broker, FoundPartition, Partition};
use kraftd_core::keys::{SICK_ACTION, SICK_BROKERS};
use kraftd_core::node::Replica;
use kraftd_core::types::format::{count, examples, form};
use kraftd_core::types::{Diagnosis, Illness, NodeId};

use super::table::Check;
use crate::facts::condition::Condition;
use crate::facts::listed::Listed;
use crate::facts::subject::{Subject, brokers_have};
use crate::facts::survey::{Cause, Lists, Scope};
use crate::finding::{Effect, Finding, Severity};
use crate::remedies::{Action, Remedy};
use crate::stop::Cost;

pub(super) fn findings(subject: &Subject<'_>) -> Vec<Finding> {
    let all = subject.quorum().diagnoses();
    let listed = subject.quorum().listed_as_sick(subject.image());
    let listed = listed.filter(|id| !all.contains_key(id));
    let found = all.values().map(|it| diagnosed(subject, it));
    let found = found.chain(listed.map(|id| awaits_trial(subject, id)));
    let found = found.filter(|it| match subject.scope {
        Scope::Cluster => true,
        Scope::Broker(id) if it.brokers == [id] => true,
        _ => !it.effects.is_empty(),
    });
    found.chain(open_suspicion(subject, &all)).collect()
}

/// A running node goes on until the stall has ended or has a diagnosis. A command cannot.
fn open_suspicion(subject: &Subject<'_>, sick: &BTreeMap<i32, Diagnosis>) -> Option<Finding> {
    let suspects = subject.facts.sampling.value().filter(|own| own.has_ended)?;
    let ids = suspects.brokers.iter().copied();
    let brokers = Vec::from_iter(ids.filter(|id| is_active(subject, NodeId(*id))));
    let text = format!(
        "{} stopped replicating while still in the ISR, so writes with acks=all may wait.",
        brokers_have(&brokers)
    );
    let advice = "This command did not watch the cluster for long enough to find the cause. Run it \
         again, and do not stop any other broker.";
    (sick.is_empty() && !brokers.is_empty() && subject.concerns(&brokers)).then(|| Finding {
        brokers,
        ..Finding::new(Check::BrokerSick, Severity::Unknown, text, advice)
    })
}

/// Whether the findings of this file replace that of `cause`, which would say to wait or to start.
pub(super) fn explains(
    subject: &Subject<'_>,
    all: &BTreeMap<i32, Diagnosis>,
    cause: Cause,
    lists: &Lists,
) -> bool {
    let illness = |id: i32| all.get(&id).map(|it| it.illness);
    let stalls = |id| {
        !matches!(
            illness(id),
            None | Some(Illness::Outdated | Illness::Unreachable)
        )
    };
    let has_sick_leader = |it: Partition<'_>| illness(it.leader()).is_some_and(Illness::is_grave);
    let mut partitions = lists
        .iter()
        .flat_map(|it| subject.partitions(it))
        .map(|it| it.state);
    match cause {
        Cause::Down(id) => {
            illness(id) == Some(Illness::Hung) && lists[Condition::Offline as usize].count == 0
        }
        Cause::Lagging(id) => {
            // A trial takes a healthy follower out of one ISR.
            let listed = Vec::from_iter(subject.quorum().listed_as_sick(subject.image()));
            let is_trial = |it: Partition<'_>| {
                listed.contains(&it.leader()) && lists[Condition::UnderMinIsr as usize].count == 0
            };
            stalls(id) || partitions.all(|it| has_sick_leader(it) || is_trial(it))
        }
        Cause::Unfollowed(leader) => partitions.all(|it| {
            has_sick_leader(it) || it.replicas().iter().all(|id| *id == leader || stalls(*id))
        }),
        _ => false,
    }
}

fn is_active(subject: &Subject<'_>, id: NodeId) -> bool {
    subject.image().broker(id).is_some_and(Broker::is_active)
}

fn diagnosed(subject: &Subject<'_>, diagnosis: &Diagnosis) -> Finding {
    let (effects, is_active) = (
        effects(subject, diagnosis),
        is_active(subject, diagnosis.broker),
    );
    // Other verdicts may concern single partitions, so only the ISRs prove an outage then.
    let is_proven = |effect: &&Effect| {
        diagnosis.illness.is_grave()
            || subject.partitions(&effect.partitions).any(
                |FoundPartition {
                     topic, state: it, ..
                 }| {
                    let min_isr = subject.counts.default_min_isr.with_config(topic.config());
                    effect.condition.applies(it, min_isr)
                },
            )
    };
    let severities = effects
        .iter()
        .filter(is_proven)
        .map(|it| Severity::of(it.condition));
    let severity = severities.fold(Severity::Degraded, Severity::min);
    let (mut advice, remedies) = cure(subject, diagnosis, severity == Severity::Critical);
    if diagnosis.illness.is_grave() && is_active {
        advice += &failover(subject, diagnosis.broker.0);
    }
    let topics = BTreeSet::from_iter(effects.iter().flat_map(|it| it.partitions.topics()));
    Finding {
        brokers: vec![diagnosis.broker.0],
        topics: topics.into_iter().cloned().collect(),
        effects,
        remedies,
        ..Finding::new(
            Check::BrokerSick,
            severity,
            evidence(diagnosis, is_active),
            advice,
        )
    }
}

fn evidence(it: &Diagnosis, is_active: bool) -> String {
    let (id, total) = (it.broker, it.peers.len());
    let peers = format!(
        "{} {}",
        form(total, "broker", "brokers"),
        examples(&it.peers, total)
    );
    let rest = match it.illness {
        Illness::Hung if !is_active || total == 0 => {
            "is hung: it is running, but applies no metadata, so it stays out of service".to_owned()
        }
        Illness::Hung => {
            format!(
                "is hung: it is running, but replicates nothing from {peers}, and applies no \
                metadata"
            )
        }
        Illness::Unreachable => {
            format!("is unreachable for its followers: {peers} work, but replicate nothing from it")
        }
        Illness::Lagging => {
            format!("is lagging: it has stopped replicating from {peers}, unlike other followers")
        }
        Illness::Outdated => "is outdated: it is running, but applies no metadata".to_owned(),
        Illness::Unknown if total == 0 => {
            "may be sick: it accepts connections, but responds to no request".to_owned()
        }
        Illness::Unknown => {
            format!(
                "replicates nothing from {peers}; the cause may be on either side or in the \
                network"
            )
        }
    };
    format!("Broker {id} {rest}.")
}

/// The ISRs do not show most of the partitions without writes: a hung leader never shrinks one.
fn effects(subject: &Subject<'_>, sick: &Diagnosis) -> Vec<Effect> {
    let id = sick.broker.0;
    let counts = |it: Partition<'_>| {
        it.has_replica(id)
            && !matches!(subject.scope, Scope::Broker(only) if !it.replicas().contains(&only))
    };
    let is_cause = |it: Partition<'_>| match sick.illness {
        Illness::Outdated => false,
        illness if it.leader() == id => illness.is_grave(),
        illness => illness != Illness::Unreachable && !it.isr().contains(&id),
    };
    let topics = subject.image().topics_unordered();
    let topics =
        topics.filter(|it| !matches!(subject.scope, Scope::Topic(only) if only != it.name()));

    let (mut blocked, mut short) = (Listed::default(), Listed::default());
    for topic in topics {
        let min_isr = subject.counts.default_min_isr.with_config(topic.config());
        for (index, it) in topic.partitions().filter(|it| counts(it.1)) {
            if blocks_writes(sick, it, min_isr) {
                blocked.add(
                    subject.listed_max(),
                    FoundPartition {
                        topic,
                        index,
                        state: it,
                    },
                );
            } else if is_cause(it) && Condition::UnderReplicated.applies(it, min_isr) {
                short.add(
                    subject.listed_max(),
                    FoundPartition {
                        topic,
                        index,
                        state: it,
                    },
                );
            }
        }
    }
    let verb = match sick.illness.is_grave() {
        true => form(blocked.count, "takes", "take"),
        false => "may take",
    };
    let blocked_text = format!(
        "{} {verb} no acks=all writes",
        count(blocked.count, "partition")
    );

    // A blocked partition can be under-replicated too.
    let noun = if blocked.count > 0 {
        "more partition"
    } else {
        "partition"
    };
    let short_text = format!(
        "{} {} under-replicated",
        count(short.count, noun),
        form(short.count, "is", "are")
    );

    let all = [
        (Condition::UnderMinIsr, blocked, blocked_text),
        (Condition::UnderReplicated, short, short_text),
    ];
    let all = all.into_iter().filter(|it| it.1.count > 0);
    Vec::from_iter(all.map(|(condition, partitions, count_text)| {
        let effect = Effect {
            condition,
            text: format!("{count_text}: {}.", partitions.examples()),
            count_text,
            partitions,
        };
        // Under the other verdicts, the partitions may still take writes.
        if sick.illness.is_grave() {
            effect.with_applications()
        } else {
            effect
        }
    }))
}

fn cure(subject: &Subject<'_>, diagnosis: &Diagnosis, blocks: bool) -> (String, Vec<Remedy>) {
    let id = diagnosis.broker.0;
    let inspect = |advice| (advice, vec![Action::Inspect(id).into()]);
    let repair = match diagnosis.illness {
        Illness::Hung if !is_active(subject, diagnosis.broker) => {
            return inspect(format!(
                "Repair the disk of broker {id}. Once the disk works, a fenced broker returns by \
                 itself. A restart may need SIGKILL."
            ));
        }
        Illness::Outdated => {
            return inspect(format!(
                "Broker {id} misses all leader changes. No stalled replica is known so far; if \
                 writes time out, check again after a minute. Check the broker's log and the disk \
                 of its metadata log, then restart the broker."
            ));
        }
        Illness::Unknown => {
            let named = [id]
                .into_iter()
                .chain(diagnosis.peers.iter().map(|it| it.0));
            return (
                "Check the disks and the logs of the named brokers, and the network between them. \
                 Run `kraftd status` again after a minute: an ISR change can reveal the cause."
                    .to_owned(),
                named.map(|id| Action::Inspect(id).into()).collect(),
            );
        }
        Illness::Hung => format!("Repair the disk of broker {id}."),
        Illness::Unreachable => format!(
            "Restore the connections from the other brokers to the advertised.listeners of broker \
             {id}{}. Their logs show whether the address, the certificate or authentication is at \
             fault.",
            subject
                .replication_endpoint(id)
                .map(|own| format!(": {}://{}", own.name, Replica::address(&own.host, own.port)))
                .unwrap_or_default()
        ),
        Illness::Lagging => {
            return inspect(format!(
                "Check the disks of broker {id} and its connections to those leaders. If a disk \
                 hangs, the partitions that this broker leads take no writes either. Run `kraftd \
                 status` again after a minute: it can detect a hung disk once the leaders have \
                 dropped the broker from their ISRs."
            ));
        }
    };
    if !blocks {
        return inspect(repair);
    }
    let cost = Cost::of(subject, id);
    if cost.harms_others {
        return inspect(format!(
            "{repair} Stopping the broker would fail over some partitions, but would harm others \
             or lose messages: `kraftd can-stop --node {id}` lists them."
        ));
    }
    let how = match diagnosis.illness {
        Illness::Unreachable => "",
        _ => ", with SIGKILL: SIGTERM may never finish on a hung disk",
    };
    let mut advice = format!(
        "Stop broker {id} now{how}. Messages with acks=1 that only this broker has are lost."
    );
    let mut remedies = vec![Remedy::stop_of_sick(id)];
    if let Some(sentence) = cost.election {
        advice += &format!(" {sentence}");
        remedies.push(Action::CompareReplicas.into());
    }
    (
        format!("{advice} {repair} Then start the broker."),
        remedies,
    )
}

/// What the controller could do or has done, as a further sentence.
fn failover(subject: &Subject<'_>, id: i32) -> String {
    let mut listed = subject.quorum().listed_as_sick(subject.image());
    if subject.quorum().is_led_by_java() || !subject.has_failover() {
        format!(
            " With {SICK_ACTION}=failover, a kraftd controller moves leadership off such a \
            broker automatically."
        )
    } else if listed.any(|it| it == id) {
        " Failover applies only to partitions that have another safe replica on a healthy broker."
            .to_owned()
    } else {
        format!(
            " {SICK_ACTION} is failover, but the controller has not acted: it needs more evidence, \
             or another broker is in trouble too."
        )
    }
}

fn awaits_trial(subject: &Subject<'_>, id: i32) -> Finding {
    let kept = match subject.counts.brokers.get(&id).map_or(0, |it| it.leaders) {
        0 => String::new(),
        led => format!(
            " It leads {}, as a test of its health (probation) or because no other replica can \
             lead.",
            count(led, "partition")
        ),
    };
    let text = format!(
        "Broker {id} is listed as sick, so it is the last choice in leader elections.{kept}"
    );
    let advice = format!(
        "Check its disks, and that the other brokers can reach it; the controller's log has the \
         diagnosis. The broker gets its leadership back after a probation, in which it leads one \
         partition as a test. To skip the probation after a repair, remove the config \
         {SICK_BROKERS}:"
    );
    let place = own::place(subject.image(), SICK_BROKERS);
    let removal = Action::DeleteConfigs(place, vec![SICK_BROKERS.to_owned()]);
    Finding {
        brokers: vec![id],
        remedies: vec![Action::Inspect(id).into(), removal.into()],
        ..Finding::new(Check::BrokerSick, Severity::Degraded, text, advice)
    }
}
