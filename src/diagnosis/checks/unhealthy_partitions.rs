//! Brokers and partitions that do not work: one finding for each cause.

use std::collections::BTreeSet;

use kraftd_core::image::Partition;
use kraftd_core::types::NoteKind;
use kraftd_core::types::format::{EXAMPLES_MAX, count, form, list, number};
use kraftd_core::types::protection::Protection;
use kraftd_core::types::shell::word;
use kraftd_core::types::silence::BROKER_SILENT_MS;
use kraftd_core::types::{NodeId, Timestamp};

use super::causes::describe_possible_causes;
use super::sick;
use super::table::Check;
use super::{broker_down, comparisons, cut_off, moves};
use crate::facts::condition::Condition;
use crate::facts::layout::INTER_BROKER_THROTTLE_KEYS;
use crate::facts::layout::THROTTLED_REPLICAS_KEYS;
use crate::facts::listed::PartitionList;
use crate::facts::needs::Need;
use crate::facts::progress;
use crate::facts::since::Since;
use crate::facts::subject::Subject;
use crate::facts::survey::{Cause, ListsByCondition, PartitionSurvey, Scope};
use crate::finding::{Effect, Finding, Severity};
use crate::remedies::Action;
use crate::remedies::candidates::{awaited_held_broker, held_broker_wait_text, is_being_compared};
use crate::remedies::explain::{earliest_onset, isr_shortage_text, would_lead_with_empty_replica};
use crate::remedies::premise::Premise;

/// Returns one finding for each cause of unhealthy partitions, and the findings for brokers that
/// are sick or have stopped fetching metadata.
pub(crate) fn findings(subject: &Subject<'_>, survey: &PartitionSurvey) -> Vec<Finding> {
    let mut findings = sick::findings(subject);
    let diagnoses = subject.quorum().diagnoses();

    let no_partitions = ListsByCondition::default();
    let mut has_elect_command = false;
    for cause in causes_in_scope(subject, survey) {
        let lists = survey
            .partitions_by_cause
            .get(&cause)
            .unwrap_or(&no_partitions);
        if sick::explains_cause(subject, &diagnoses, cause, lists) {
            continue;
        }

        // A fenced broker that is still running must not get the advice to start it.
        let cut_off_finding = match cause {
            Cause::BrokerDown(id) => cut_off::finding(subject, id),
            _ => None,
        };
        let mut finding =
            cut_off_finding.unwrap_or_else(|| finding_with_evidence(subject, cause, lists));

        add_affected_partitions(subject, &mut finding, lists);
        let offline_partitions = &lists[Condition::Offline as usize];
        add_election_advice(
            subject,
            &mut finding,
            offline_partitions,
            &mut has_elect_command,
        );
        findings.push(finding);
    }

    // A rejected broker falls silent a whole session before it is fenced.
    let silent_findings = silent_broker_findings(subject).into_iter();
    for mut finding in silent_findings.chain(unconfirmed_brokers_finding(subject)) {
        if let Some(step) = cut_off::name_rejection(subject, finding.brokers[0], &mut finding) {
            finding.advice.precede_step(step);
        }
        findings.push(finding);
    }
    findings
}

/// Returns the causes of the unhealthy partitions in `survey`. Adds each fenced broker and each
/// broker with an offline log directory, even if no partition is attributed to that broker.
fn causes_in_scope(subject: &Subject<'_>, survey: &PartitionSurvey) -> BTreeSet<Cause> {
    let mut causes: BTreeSet<Cause> = survey.partitions_by_cause.keys().copied().collect();
    for broker in subject.image().brokers().values() {
        let id = broker.id;
        if ![Scope::Cluster, Scope::Broker(id)].contains(&subject.scope) {
            continue;
        }

        let load = subject.counts.brokers.get(&id);
        if broker.fenced {
            causes.insert(Cause::BrokerDown(id));
        } else if load.is_some_and(|load| load.offline_directory_count(broker) > 0) {
            causes.insert(Cause::DirectoryOffline(id));
        }
    }
    causes
}

/// Builds the finding for a cause, and adds to its advice what kraftd has measured and observed.
fn finding_with_evidence(subject: &Subject<'_>, cause: Cause, lists: &ListsByCondition) -> Finding {
    let mut finding = finding_for_cause(subject, cause, lists);
    add_follower_progress(subject, &mut finding, cause, lists);

    if let Cause::BrokerDown(id) | Cause::DirectoryOffline(id) = cause {
        for text in describe_possible_causes(subject, id, cause == Cause::BrokerDown(id)) {
            finding.advice.add_evidence(text);
        }
    }

    warn_of_empty_disk(subject, &mut finding, &lists[Condition::Offline as usize]);
    finding
}

/// Adds to the advice how the `offline` partitions can get a leader: through the end of a broker's
/// hold, the comparison of the replicas' logs that the controller is running, or `kraftd elect`.
fn add_election_advice(
    subject: &Subject<'_>,
    finding: &mut Finding,
    offline_partitions: &PartitionList,
    has_elect_command: &mut bool,
) {
    let held_broker = subject
        .partitions(offline_partitions)
        .find_map(|partition| awaited_held_broker(subject, partition));
    if let Some(id) = held_broker {
        finding.advice.extend_step(held_broker_wait_text(id));
    }

    let (compared_partitions, other_partitions): (Vec<_>, Vec<_>) = subject
        .partitions(offline_partitions)
        .filter(|partition| awaited_held_broker(subject, *partition).is_none())
        .partition(|partition| is_being_compared(subject, *partition));

    if !compared_partitions.is_empty()
        && let Some(note) = subject.notes(NoteKind::Comparing).next()
    {
        if let Some(step) = comparisons::advice_for_loading_broker(subject, finding) {
            finding.advice.replace_step(step);
        }
        finding.advice.extend_step(format!(
            "The controller is comparing the replicas' logs, and will then elect a leader. For {}.",
            note.note
        ));
        let awaited_brokers = comparisons::describe_awaited_brokers(subject);
        finding.advice.extend_step(awaited_brokers);
        finding.remedies.push(Action::AwaitComparison.into());
    }

    let has_running_replica = |partition: Partition<'_>| {
        let mut replicas = partition.replicas().iter();
        replicas.any(|id| subject.image().may_lead(partition, *id))
    };
    // An election would erase what a cut-off leader still acknowledges.
    let still_serves = |id: &NodeId| subject.facts.describe_service(*id).is_some();
    let can_elect = !finding.brokers.iter().any(still_serves)
        && other_partitions
            .iter()
            .any(|partition| has_running_replica(partition.state));

    // One `kraftd elect` command covers all partitions, so only the first finding suggests it. If
    // the user asked about one topic, the command is printed with each partition instead.
    if can_elect && !matches!(subject.scope, Scope::Topic(_)) && !*has_elect_command {
        *has_elect_command = true;
        finding.advice.extend_step(
            "`kraftd elect` shows the best running replica of each offline partition; as a last \
             resort, add --execute.",
        );
        finding.remedies.push(Action::CompareReplicas.into());
    }
}

const COMPARISON_WAIT_ADVICE: &str = "The election waits up to a minute after a broker starts, or \
    up to 5 minutes while a broker loads its logs. kraftd.election.compare.ms sets another limit.";
const REPLACED_DISK_ADVICE: &str = "Such a replica is refilled from its leader. An offline \
    partition needs the old disk or `kraftd elect`.";
const REPLACED_DISK_WARNING: &str =
    "Do not enable unclean elections: see docs/guide/emergencies.md#a-disk-was-replaced.";

/// Builds the finding for a cause of unhealthy partitions, without measurements or partition lists.
/// `lists` has the affected partitions, by condition.
fn finding_for_cause(subject: &Subject<'_>, cause: Cause, lists: &ListsByCondition) -> Finding {
    let offline_partitions = || subject.partitions(&lists[Condition::Offline as usize]);
    let awaits_comparison =
        offline_partitions().all(|partition| is_being_compared(subject, partition));
    let awaits_held_broker =
        offline_partitions().all(|partition| awaited_held_broker(subject, partition).is_some());

    let mut warning = None;
    let (check, broker, statement, advice) = match cause {
        Cause::BrokerDown(id) => return broker_down::finding(subject, id, lists),
        Cause::DirectoryOffline(id) if subject.quorum().has_note(id, NoteKind::NewDisk) => {
            warning = Some(REPLACED_DISK_WARNING);
            (
                Check::DirectoryOffline,
                Some(id),
                format!("Broker {id} has replicas on a disk that was replaced"),
                REPLACED_DISK_ADVICE.to_owned(),
            )
        }
        Cause::DirectoryOffline(id) => (
            Check::DirectoryOffline,
            Some(id),
            format!("Broker {id} has replicas in an offline log directory"),
            offline_directory_advice(subject, id),
        ),
        Cause::Lagging(id) => (
            Check::ReplicaLagging,
            Some(id),
            format!("Broker {id} is running, but has replicas that are not in sync"),
            format!(
                "If the broker has just restarted, wait. Otherwise check the log and the disk of \
                 broker {id}. The cause can also be a leader that it cannot reach (broker ids: \
                 {}).",
                list(example_leaders_except(subject, lists, Some(id)))
            ),
        ),
        Cause::NoFollowerInSync(id) => (
            Check::FollowersLagging,
            Some(id),
            format!(
                "Broker {id} leads partitions whose followers are all running, but not in sync"
            ),
            format!(
                "If the followers have restarted, wait. Otherwise check that they can reach broker \
                 {id} at its advertised.listeners, and check its log and its disk."
            ),
        ),
        Cause::NoCandidate if awaits_comparison => (
            Check::ComparingReplicas,
            None,
            "A leader election is waiting for a comparison of the replicas' logs".to_owned(),
            COMPARISON_WAIT_ADVICE.to_owned(),
        ),
        Cause::NoCandidate if awaits_held_broker => (
            Check::NoCandidate,
            None,
            "The replica that Kafka would elect is on a held broker".to_owned(),
            "End that hold.".to_owned(),
        ),
        Cause::NoCandidate => (
            Check::NoCandidate,
            None,
            "All replicas of a partition are online, but none is known to have all \
             messages"
                .to_owned(),
            "Only an unclean election helps, and it can lose messages.".to_owned(),
        ),
        Cause::Reassignment => (
            Check::ReassignmentBlocksWrites,
            None,
            "A reassignment raises the number of replicas that must be in sync".to_owned(),
            "Wait until a new replica has caught up, raise its throttle, or cancel the \
             reassignment."
                .to_owned(),
        ),
    };

    let since = earliest_onset(subject, lists);
    let text = format!(
        "{statement}{}.",
        Since::to_message_suffix(since, subject.now)
    );
    let finding = Finding {
        since,
        ends_with_since: true,
        brokers: Vec::from_iter(broker),
        ..Finding::new(check, text, advice).suggesting(actions_for_cause(subject, cause, lists))
    };
    match warning {
        Some(warning) => finding.with_warning(warning),
        None => finding,
    }
}

fn offline_directory_advice(subject: &Subject<'_>, id: NodeId) -> String {
    let has_described_log_dirs = subject
        .facts
        .brokers
        .get(&id)
        .is_some_and(|broker| broker.directory_count.is_some());
    let fix = if subject.refutes(Premise::HasFailedDisk(id)) {
        "The broker reports no failed directory. Put the missing one back into log.dirs"
    } else if has_described_log_dirs {
        "The broker's log says why it failed. Repair or replace the disk"
    } else {
        "Check that each volume is mounted and in log.dirs. Repair a disk that has failed"
    };

    format!(
        "{fix}, then restart broker {id}. A new disk must be formatted first: see \
         docs/guide/emergencies.md#a-disk-failed."
    )
}

/// Adds the measured progress of the out-of-sync followers to the advice. If all measured followers
/// are stuck, replaces the advice to wait with the advice to check their fetchers.
fn add_follower_progress(
    subject: &Subject<'_>,
    finding: &mut Finding,
    cause: Cause,
    lists: &ListsByCondition,
) {
    let followers = match cause {
        Cause::Lagging(id) => vec![id],
        Cause::NoFollowerInSync(id) => {
            example_brokers_except(subject, lists, Some(id), |state| state.replicas().to_vec())
        }
        Cause::Reassignment => {
            example_brokers_except(subject, lists, None, |state| state.adding().to_vec())
        }
        Cause::BrokerDown(_) | Cause::DirectoryOffline(_) | Cause::NoCandidate => return,
    };
    let is_reassignment = cause == Cause::Reassignment;
    let measurements = Vec::from_iter(followers.iter().filter_map(|id| {
        subject
            .facts
            .progress(subject.image(), *id, is_reassignment)
    }));

    if !measurements.is_empty() && measurements.iter().all(|progress| progress.is_stuck) {
        let leaders = list(example_leaders_except(subject, lists, None));
        finding.advice.replace_step(format!(
            "Look for ReplicaFetcher errors in the follower's log. Check its disk, and its \
             connections to the leaders ({leaders}): their advertised.listeners, the certificates \
             and the credentials."
        ));
        finding
            .remedies
            .retain(|remedy| !matches!(remedy.action, Action::WaitFor(_)));
        if matches!(cause, Cause::Lagging(_)) {
            finding.check = Check::ReplicaStuck;
        }
    }

    for measurement in measurements {
        let text = progress::describe_progress(measurement);
        finding.advice.add_evidence(text);
    }

    if !is_reassignment {
        suggest_throttle_removal(subject, finding, lists);
    }
}

/// Returns the actions that may fix a cause, the most promising first. Both the leader and the
/// follower are to be inspected, because the metadata does not show which side of the replication
/// fails.
fn actions_for_cause(subject: &Subject<'_>, cause: Cause, lists: &ListsByCondition) -> Vec<Action> {
    let (id, peers) = match cause {
        Cause::DirectoryOffline(id) => return vec![Action::RepairDirectory(id)],
        Cause::Lagging(id) => (id, example_leaders_except(subject, lists, Some(id))),
        Cause::NoFollowerInSync(id) => (
            id,
            example_brokers_except(subject, lists, Some(id), |state| state.replicas().to_vec()),
        ),
        Cause::Reassignment => {
            let adding_brokers =
                example_brokers_except(subject, lists, None, |state| state.adding().to_vec());
            return adding_brokers.into_iter().map(Action::WaitFor).collect();
        }
        Cause::BrokerDown(_) | Cause::NoCandidate => return Vec::new(),
    };

    let inspections = [id].into_iter().chain(peers).map(Action::Inspect);
    [Action::WaitFor(id)]
        .into_iter()
        .chain(inspections)
        .collect()
}

/// Returns the first few broker ids that `select` yields for the listed partitions, except
/// `excluded_id`.
fn example_brokers_except(
    subject: &Subject<'_>,
    lists: &ListsByCondition,
    excluded_id: Option<NodeId>,
    select_brokers: fn(Partition<'_>) -> Vec<i32>,
) -> Vec<NodeId> {
    let partitions = lists.iter().flat_map(|listed| subject.partitions(listed));
    let ids = BTreeSet::from_iter(partitions.flat_map(|partition| select_brokers(partition.state)));
    ids.into_iter()
        .map(NodeId)
        // An offline partition has no leader.
        .filter(|id| *id != NodeId::NONE && Some(*id) != excluded_id)
        .take(EXAMPLES_MAX)
        .collect()
}

fn example_leaders_except(
    subject: &Subject<'_>,
    lists: &ListsByCondition,
    id: Option<NodeId>,
) -> Vec<NodeId> {
    example_brokers_except(subject, lists, id, |state| vec![state.leader()])
}

/// Advises to remove a replication throttle that a finished reassignment has left behind. Such a
/// throttle can keep a replica out of sync for ever.
fn suggest_throttle_removal(
    subject: &Subject<'_>,
    finding: &mut Finding,
    lists: &ListsByCondition,
) {
    let topics = lists.iter().flat_map(PartitionList::topics);
    let mut configs = topics.filter_map(|name| subject.image().topic_config(name));
    let has_throttled_replicas = configs.any(|config| {
        THROTTLED_REPLICAS_KEYS
            .iter()
            .any(|key| config.get(key).is_some())
    });

    if has_throttled_replicas
        && let Some(throttle_finding) =
            moves::leftover_throttle_finding(subject, &INTER_BROKER_THROTTLE_KEYS)
        && !throttle_finding.remedies.is_empty()
    {
        let step = "First remove the replication throttle, which no reassignment needs:";
        finding.advice.extend_step(step);
        finding.remedies.splice(..0, throttle_finding.remedies);
    }
}

/// Warns that the broker of offline partitions can return with an empty disk. Kafka elects the last
/// in-sync replica even if its log is gone, and the other replicas then truncate theirs.
fn warn_of_empty_disk(subject: &Subject<'_>, finding: &mut Finding, offline: &PartitionList) {
    let &[id] = &finding.brokers[..] else {
        return;
    };

    // The warning is needed only if a partition has other replicas that could be truncated. It is
    // not needed if the controller knows that the disk is new, because the controller then keeps
    // its replicas from leading.
    let replicated_partitions = || {
        let states = subject.partitions(offline).map(|partition| partition.state);
        states.filter(|state| state.replicas().len() > 1)
    };
    if replicated_partitions().next().is_none() || subject.quorum().has_note(id, NoteKind::NewDisk)
    {
        return;
    }

    if replicated_partitions().any(|state| would_lead_with_empty_replica(subject, state, id.0)) {
        finding.remedies = vec![Action::StopBroker(id).into()];
        let step = format!("Stop broker {id} now: it is starting without a log directory.");
        finding.advice.insist_on_step(step);
    }

    let quorum = subject.quorum();
    let warning = if quorum.leader_has_protection(Protection::ReplacedDisks) {
        "If its data is lost, first elect another replica: on a new disk, this broker is elected \
         only where unclean elections are enabled."
    } else {
        "If its data is lost, first elect another replica: on a new disk, this broker can be \
         elected and erase the other replicas."
    };
    finding.advice.add_warning(warning);
}

/// Returns a text such as ` (1 in sync, 2 needed)` if all partitions in the list have the same ISR
/// size and minimum ISR, and the list is not truncated. Otherwise returns an empty string.
fn describe_common_isr_shortage(subject: &Subject<'_>, partition_list: &PartitionList) -> String {
    let partitions = subject.partitions(partition_list);
    let shortages =
        BTreeSet::from_iter(partitions.map(|partition| isr_shortage_text(subject, partition)));
    match shortages.first() {
        Some(shortage) if shortages.len() == 1 && !partition_list.is_cut() => {
            format!(" ({shortage})")
        }
        _ => String::new(),
    }
}

/// Adds the affected partitions and their topics to the finding. Raises the finding's severity to
/// match the worst condition among those partitions, such as offline.
fn add_affected_partitions(subject: &Subject<'_>, finding: &mut Finding, lists: &ListsByCondition) {
    let mut effects = Vec::new();
    for (condition, partition_list) in Condition::ALL.into_iter().zip(lists) {
        let partition_count = partition_list.count;
        if partition_count == 0 {
            continue;
        }

        let mut detail = String::new();
        let count_text = if condition == Condition::UnderMinIsr {
            detail = describe_common_isr_shortage(subject, partition_list);
            let verb = form(partition_count, "rejects", "reject");
            format!("{} {verb} acks=all", count(partition_count, "partition"))
        } else {
            let more_prefix = if effects.is_empty() { "" } else { "more " };
            let noun = form(partition_count, "partition is", "partitions are");
            format!(
                "{} {more_prefix}{noun} {}",
                number(partition_count),
                condition.label()
            )
        };

        let effect = Effect {
            condition,
            partitions: partition_list.clone(),
            text: format!("{count_text}: {}{detail}.", partition_list.examples()),
            count_text,
        };
        effects.push(effect.with_applications());
    }
    finding.set_effects(effects);

    // Following the advice for an offline partition can lead to an unclean election. For the topic
    // of a group or transaction coordinator, say what such an election can lose.
    for (topic, _) in lists[Condition::Offline as usize].coordinator_topics() {
        finding.advice.add_warning(topic.election_warning());
    }

    let first_offline = lists[Condition::Offline as usize].names().next();
    if let (Some(name), Scope::Cluster | Scope::Broker(_)) = (first_offline, subject.scope) {
        let topic = word(&name.topic);
        let note = format!("`kraftd status --topic {topic}` lists all fixes.");
        finding.advice.add_note(note);
    }
}

/// Reports the unfenced brokers that have stopped fetching metadata. A broker that has crashed
/// stays in every ISR until its session ends.
fn silent_broker_findings(subject: &Subject<'_>) -> Vec<Finding> {
    let fetch_ages = subject.quorum().fetch_ages_ms.iter();
    let silent_brokers = fetch_ages.filter(|(id, age_ms)| {
        let is_unfenced = subject
            .image()
            .broker(**id)
            .is_some_and(|broker| !broker.fenced);
        is_unfenced && **age_ms > BROKER_SILENT_MS && !has_other_finding(subject, **id)
    });

    let findings = silent_brokers.map(|(id, age_ms)| {
        let time = Timestamp(subject.now.0.saturating_sub_unsigned(*age_ms));
        let since = Some(Since::exactly(time));
        let since_text = Since::to_message_suffix(since, subject.now);
        let text = format!("Broker {id} is not fenced, but has fetched no metadata{since_text}.");
        let advice = "Check that it is running. Its partitions may be in a worse state than shown.";
        Finding {
            since,
            ends_with_since: true,
            brokers: vec![*id],
            remedies: vec![Action::Inspect(*id).into()],
            ..Finding::new(Check::BrokerSilent, text, advice)
        }
    });
    findings.collect()
}

/// Whether another finding explains why the leader counts no fetch of broker `id`.
fn has_other_finding(subject: &Subject<'_>, id: NodeId) -> bool {
    let mut kinds = [NoteKind::Sick, NoteKind::Held].into_iter();
    kinds.any(|kind| subject.quorum().has_note(id, kind))
}

/// Reports the unfenced brokers that have not fetched from the quorum's new leader. A new leader
/// starts a full session for every active broker, so even a dead broker stays unfenced for a while.
fn unconfirmed_brokers_finding(subject: &Subject<'_>) -> Option<Finding> {
    // Only a complete list of the leader's observers shows that a broker has not fetched.
    let quorum = subject.quorum();
    if !quorum.lists_all_observers {
        return None;
    }

    let has_fetched = |id: &NodeId| quorum.fetch_ages_ms.contains_key(id) || quorum.has_voter(*id);
    let registered_brokers = subject.image().brokers().iter();
    let unconfirmed_ids = registered_brokers
        .filter(|(id, broker)| {
            !broker.fenced && !has_fetched(id) && !has_other_finding(subject, **id)
        })
        .map(|(id, _)| *id);

    // Skip a broker that has become active under the current leader. Only the metadata log shows
    // that, so without the log, report all of these brokers.
    let lacks_log = subject.lacks(Need::Log);
    let brokers = Vec::from_iter(
        unconfirmed_ids
            .filter(|id| lacks_log || subject.timeline.has_election_since_last_event(*id)),
    );

    let text = format!(
        "{} not fetched metadata from the current active controller yet, such as broker {}.",
        count(brokers.len(), "broker") + if brokers.len() == 1 { " has" } else { " have" },
        brokers.first()?
    );
    let advice = "Try again in a few seconds: a broker that has died will be fenced by then.";
    Some(Finding {
        brokers,
        ..Finding::with_severity(Check::BrokerUnconfirmed, Severity::Unknown, text, advice)
    })
}
