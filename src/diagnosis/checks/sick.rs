//! Reports sick brokers, which send heartbeats but do not work, for example because a disk hangs.
//! Each finding has the evidence, the affected partitions and the fix.

use std::collections::BTreeMap;

use kraftd_core::controller::partitions::stop::blocks_writes;
use kraftd_core::image::{FoundPartition, Partition};
use kraftd_core::keys::{SICK_ACTION, SICK_BROKERS};
use kraftd_core::types::format::{count, form};
use kraftd_core::types::{NodeId, SickBroker, SickReason};

use super::table::Check;
use crate::facts::condition::Condition;
use crate::facts::listed::PartitionList;
use crate::facts::subject::{Subject, brokers_have};
use crate::facts::survey::{Cause, ListsByCondition, Scope};
use crate::finding::{Effect, Finding, Severity};
use crate::forecast::Forecast;
use crate::remedies::{Action, Remedy};
use crate::wording::noun_with_names;

/// Reports the brokers that are diagnosed as sick, the brokers that the controller still lists as
/// sick without a current diagnosis, and stalled replication that has no diagnosis yet.
pub(super) fn findings(subject: &Subject<'_>) -> Vec<Finding> {
    let diagnoses = subject.quorum().diagnoses();
    let diagnosis_findings = diagnoses
        .values()
        .map(|sick_broker| diagnosis_finding(subject, sick_broker));

    let listed_sick_ids = subject.quorum().brokers_listed_as_sick(subject.image());
    let probation_findings = listed_sick_ids
        .filter(|id| !diagnoses.contains_key(id))
        .map(|id| probation_finding(subject, id));

    // A finding's `effects` list only partitions of the requested topic or broker, so a finding
    // with any effect is relevant.
    let is_in_scope = |finding: &Finding| match subject.scope {
        Scope::Cluster => true,
        Scope::Broker(id) if finding.brokers == [id] => true,
        _ => !finding.effects.is_empty(),
    };
    diagnosis_findings
        .chain(probation_findings)
        .filter(is_in_scope)
        .chain(undiagnosed_stall_finding(subject, &diagnoses))
        .collect()
}

/// Reports brokers whose replication has stalled, if a command stopped sampling their progress
/// before it could diagnose the cause. A running node keeps sampling until the stall ends or has a
/// diagnosis.
fn undiagnosed_stall_finding(
    subject: &Subject<'_>,
    diagnoses: &BTreeMap<NodeId, SickBroker>,
) -> Option<Finding> {
    let ended_sampling = subject
        .facts
        .suspected_brokers
        .value()
        .filter(|sampling| sampling.has_sampling_ended)?;
    let ids = ended_sampling.brokers.iter().copied();
    let brokers = Vec::from_iter(ids.filter(|id| subject.image().is_active(id.0)));
    if !diagnoses.is_empty() || brokers.is_empty() || !subject.scope_involves_any(&brokers) {
        return None;
    }

    let text = format!(
        "{} stopped replicating while still in the ISR, so writes with acks=all may wait.",
        brokers_have(&brokers)
    );
    let advice = "This command did not watch the cluster for long enough to find the cause. Run it \
         again, and do not stop any other broker.";
    Some(Finding {
        brokers,
        ..Finding::with_severity(Check::BrokerSick, Severity::Unknown, text, advice)
    })
}

/// Whether a sick broker explains `cause`, the apparent reason why the partitions in `lists` are
/// unhealthy. If so, `cause` gets no finding of its own, whose advice would wrongly be to wait or
/// to start the broker.
pub(super) fn explains_cause(
    subject: &Subject<'_>,
    diagnoses: &BTreeMap<NodeId, SickBroker>,
    cause: Cause,
    lists: &ListsByCondition,
) -> bool {
    let sick_reason_of = |id: NodeId| {
        diagnoses
            .get(&id)
            .map(|sick_broker| sick_broker.sick_reason)
    };
    let is_stalled_follower = |id| {
        !matches!(
            sick_reason_of(id),
            None | Some(SickReason::Outdated | SickReason::Unreachable)
        )
    };
    let has_sick_leader = |state: Partition<'_>| {
        sick_reason_of(NodeId(state.leader())).is_some_and(SickReason::needs_failover)
    };
    let mut partitions = lists
        .iter()
        .flat_map(|listed| subject.partitions(listed))
        .map(|partition| partition.state);

    match cause {
        Cause::BrokerDown(id) => {
            sick_reason_of(id) == Some(SickReason::Hung)
                && lists[Condition::Offline as usize].count == 0
        }
        Cause::Lagging(id) => {
            // A sick broker on probation leads one partition as a test. If that broker is still
            // sick, a healthy follower can drop out of that partition's ISR.
            let listed_sick_ids =
                Vec::from_iter(subject.quorum().brokers_listed_as_sick(subject.image()));
            let is_probation_partition = |state: Partition<'_>| {
                listed_sick_ids.contains(&NodeId(state.leader()))
                    && lists[Condition::UnderMinIsr as usize].count == 0
            };
            is_stalled_follower(id)
                || partitions.all(|state| has_sick_leader(state) || is_probation_partition(state))
        }
        Cause::NoFollowerInSync(leader) => partitions.all(|state| {
            has_sick_leader(state)
                || state
                    .replicas()
                    .iter()
                    .all(|id| *id == leader.0 || is_stalled_follower(NodeId(*id)))
        }),
        _ => false,
    }
}

/// Builds the finding for a broker with a diagnosis.
fn diagnosis_finding(subject: &Subject<'_>, sick_broker: &SickBroker) -> Finding {
    let effects = effects_on_partitions(subject, sick_broker);
    let is_active = subject.image().is_active(sick_broker.broker.0);

    // A hung or unreachable broker affects all of its partitions. With any other diagnosis, the
    // listed partitions may still work, so they raise the severity only if a partition's ISR
    // confirms the condition.
    let is_proven = |effect: &&Effect| {
        sick_broker.sick_reason.needs_failover()
            || subject.partitions(&effect.partitions).any(|partition| {
                let min_isr = subject
                    .counts
                    .default_min_isr
                    .with_config(partition.topic.config());
                effect.condition.applies(partition.state, min_isr)
            })
    };
    let severities = effects
        .iter()
        .filter(is_proven)
        .map(|effect| Severity::of(effect.condition));
    let severity = severities.fold(Severity::Degraded, Severity::min);

    let (mut advice, remedies) = advice_and_remedies(subject, sick_broker, severity);
    if sick_broker.sick_reason.needs_failover() && is_active {
        advice += &describe_failover_state(subject, sick_broker.broker);
    }

    let text = describe_sick_reason(sick_broker, is_active);
    let mut finding = Finding::new(Check::BrokerSick, text, advice);
    finding.set_effects(effects);
    Finding {
        // Unproven effects must not raise the severity.
        severity,
        brokers: vec![sick_broker.broker],
        remedies,
        ..finding
    }
}

/// The text of the finding: what is wrong with the broker, and the evidence for that.
fn describe_sick_reason(sick_broker: &SickBroker, is_active: bool) -> String {
    let id = sick_broker.broker;
    let peer_count = sick_broker.peers.len();
    let peer_names = noun_with_names("broker", &sick_broker.peers);

    let sick_reason_text = match sick_broker.sick_reason {
        SickReason::Hung if !is_active || peer_count == 0 => {
            "is hung: it is running, but applies no metadata, so it stays out of service".to_owned()
        }
        SickReason::Hung => {
            format!(
                "is hung: it is running, but replicates nothing from {peer_names}, and applies no \
                 metadata"
            )
        }
        SickReason::Unreachable => {
            format!(
                "is unreachable for its followers: {peer_names} work, but replicate nothing from \
                 it"
            )
        }
        SickReason::Lagging => {
            format!(
                "is lagging: it has stopped replicating from {peer_names}, unlike other \
                 followers"
            )
        }
        SickReason::Outdated => "is outdated: it is running, but applies no metadata".to_owned(),
        SickReason::Unknown if peer_count == 0 => {
            "may be sick: it accepts connections, but responds to no request".to_owned()
        }
        SickReason::Unknown => {
            format!(
                "replicates nothing from {peer_names}; the cause may be on either side or in the \
                network"
            )
        }
    };
    format!("Broker {id} {sick_reason_text}.")
}

/// Lists the partitions that take no writes or are under-replicated because of a sick broker. Most
/// blocked partitions still have a full ISR, because a hung leader never shrinks an ISR.
fn effects_on_partitions(subject: &Subject<'_>, sick_broker: &SickBroker) -> Vec<Effect> {
    let id = sick_broker.broker;
    let is_relevant = |FoundPartition { state, .. }: &FoundPartition<'_>| {
        state.has_replica(id.0)
            && !matches!(subject.scope, Scope::Broker(only) if !state.replicas().contains(&only.0))
    };
    let explains_shrunk_isr = |state: Partition<'_>| match sick_broker.sick_reason {
        SickReason::Outdated => false,
        sick_reason if state.leader() == id.0 => sick_reason.needs_failover(),
        sick_reason => sick_reason != SickReason::Unreachable && !state.isr().contains(&id.0),
    };
    let topics = subject.image().topics_unordered();
    let topics =
        topics.filter(|topic| !matches!(subject.scope, Scope::Topic(name) if name != topic.name()));

    let mut blocked_partitions = PartitionList::default();
    let mut under_replicated_partitions = PartitionList::default();
    for topic in topics {
        let min_isr = subject.counts.default_min_isr.with_config(topic.config());
        for partition in topic.found_partitions().filter(is_relevant) {
            let state = partition.state;
            if blocks_writes(sick_broker, state, min_isr) {
                blocked_partitions.add(subject.list_length_max(), partition);
            } else if explains_shrunk_isr(state)
                && Condition::UnderReplicated.applies(state, min_isr)
            {
                under_replicated_partitions.add(subject.list_length_max(), partition);
            }
        }
    }

    let verb = if sick_broker.sick_reason.needs_failover() {
        form(blocked_partitions.count, "takes", "take")
    } else {
        "may take"
    };
    let blocked_text = format!(
        "{} {verb} no acks=all writes",
        count(blocked_partitions.count, "partition")
    );

    // A blocked partition can be under-replicated too, but is counted only as blocked. So the text
    // says "more partitions".
    let noun = if blocked_partitions.count > 0 {
        "more partition"
    } else {
        "partition"
    };
    let under_replicated_text = format!(
        "{} {} under-replicated",
        count(under_replicated_partitions.count, noun),
        form(under_replicated_partitions.count, "is", "are")
    );

    let effects = [
        Effect::new(Condition::UnderMinIsr, blocked_partitions, blocked_text),
        Effect::new(
            Condition::UnderReplicated,
            under_replicated_partitions,
            under_replicated_text,
        ),
    ];
    let effects = effects.into_iter().flatten();

    // Unless the broker is hung or unreachable, the partitions may still take writes.
    if sick_broker.sick_reason.needs_failover() {
        effects.map(Effect::with_applications).collect()
    } else {
        effects.collect()
    }
}

/// Returns the advice to repair a sick broker, with its remedies. Advises stopping the broker only
/// if it blocks writes and the stop harms no other partition.
fn advice_and_remedies(
    subject: &Subject<'_>,
    sick_broker: &SickBroker,
    severity: Severity,
) -> (String, Vec<Remedy>) {
    let id = sick_broker.broker;
    let with_inspection = |advice| (advice, vec![Action::Inspect(id).into()]);

    let repair_advice = match sick_broker.sick_reason {
        SickReason::Hung if !subject.image().is_active(sick_broker.broker.0) => {
            return with_inspection(format!(
                "Repair the disk of broker {id}. Once the disk works, a fenced broker returns by \
                 itself. A restart may need SIGKILL."
            ));
        }
        SickReason::Outdated => {
            return with_inspection(format!(
                "Broker {id} misses all leader changes. No stalled replica is known so far; if \
                 writes time out, check again after a minute. Check the broker's log and the disk \
                 of its metadata log, then restart the broker."
            ));
        }
        SickReason::Unknown => {
            let named_brokers = [id].into_iter().chain(sick_broker.peers.iter().copied());
            return (
                "Check the disks and the logs of the named brokers, and the network between them. \
                 Run `kraftd status` again after a minute: an ISR change can reveal the cause."
                    .to_owned(),
                named_brokers.map(|id| Action::Inspect(id).into()).collect(),
            );
        }
        SickReason::Hung => format!("Repair the disk of broker {id}."),
        SickReason::Unreachable => format!(
            "Restore the connections from the other brokers to the advertised.listeners of broker \
             {id}{}. Their logs show whether the address, the certificate or authentication is at \
             fault.",
            subject
                .replication_endpoint(id)
                .map(|endpoint| format!(": {}://{}", endpoint.name, endpoint.address()))
                .unwrap_or_default()
        ),
        SickReason::Lagging => {
            return with_inspection(format!(
                "Check the disks of broker {id} and its connections to those leaders. If a disk \
                 hangs, the partitions that this broker leads take no writes either. Run `kraftd \
                 status` again after a minute: it can detect a hung disk once the leaders have \
                 dropped the broker from their ISRs."
            ));
        }
    };

    // Only blocked writes, which make the finding Critical, justify a stop.
    if severity != Severity::Critical {
        return with_inspection(repair_advice);
    }
    let stop_cost = Forecast::of_broker(subject, id);
    if stop_cost.harms_working_partitions() {
        return with_inspection(format!(
            "{repair_advice} Stopping the broker would fail over some partitions, but would harm \
             others or lose messages: `kraftd can-stop --node {id}` lists them."
        ));
    }

    let signal_clause = match sick_broker.sick_reason {
        SickReason::Unreachable => "",
        _ => ", with SIGKILL: SIGTERM may never finish on a hung disk",
    };
    let mut advice = format!(
        "Stop broker {id} now{signal_clause}. Messages with acks=1 that only this broker has are \
         lost."
    );
    let mut remedies = vec![Remedy::stop_sick_broker(id)];

    if let Some(election_advice) = stop_cost.election_advice() {
        advice += &format!(" {election_advice}");
        remedies.push(Action::CompareReplicas.into());
    }
    (
        format!("{advice} {repair_advice} Then start the broker."),
        remedies,
    )
}

/// Returns text to append to the advice: whether the controller's automatic failover is off, has
/// acted on this sick broker, or has not acted yet.
fn describe_failover_state(subject: &Subject<'_>, id: NodeId) -> String {
    let mut listed_sick_ids = subject.quorum().brokers_listed_as_sick(subject.image());
    if subject.quorum().is_led_by_java() || !subject.has_sick_broker_failover() {
        format!(
            " With {SICK_ACTION}=failover, a kraftd controller moves leadership off such a \
            broker automatically."
        )
    } else if listed_sick_ids.any(|listed_id| listed_id == id) {
        " Failover applies only to partitions that have another safe replica on a healthy broker."
            .to_owned()
    } else {
        format!(
            " {SICK_ACTION} is failover, but the controller has not acted: it needs more evidence, \
             or another broker is in trouble too."
        )
    }
}

/// Builds the finding for a broker that has no current diagnosis, but stays listed as sick until it
/// passes its probation, in which it leads one partition as a test.
fn probation_finding(subject: &Subject<'_>, id: NodeId) -> Finding {
    let leadership_sentence = match subject.leader_count(id) {
        0 => String::new(),
        leader_count => format!(
            " It leads {}, as a test of its health (probation) or because no other replica can \
             lead.",
            count(leader_count, "partition")
        ),
    };
    let text = format!(
        "Broker {id} is listed as sick, so it is the last choice in leader \
         elections.{leadership_sentence}"
    );
    let advice = format!(
        "Check its disks, and that the other brokers can reach it; the controller's log has the \
         diagnosis. The broker gets its leadership back after a probation, in which it leads one \
         partition as a test. To skip the probation after a repair, remove the config \
         {SICK_BROKERS}:"
    );

    let removal = Action::delete_default(subject.image(), SICK_BROKERS);
    Finding::new(Check::BrokerSick, text, advice)
        .about_brokers(vec![id])
        .suggesting([Action::Inspect(id), removal])
}
