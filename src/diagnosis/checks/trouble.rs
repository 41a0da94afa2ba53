//! Brokers and partitions that do not work: one finding for each cause.

use std::collections::BTreeSet;

use kraftd_core::image::Partition;
use kraftd_core::types::NoteKind;
use kraftd_core::types::format::{EXAMPLES_MAX, count, form, list, number};
use kraftd_core::types::protection::Protection;
use kraftd_core::types::shell::word;
use kraftd_core::types::silence::BROKER_SILENT_MS;
use kraftd_core::types::{NodeId, Timestamp};

use super::causes::possible_causes;
use super::sick;
use super::table::Check;
use super::{broker_down, comparisons, cut_off, moves};
use crate::facts::condition::Condition;
use crate::facts::layout::THROTTLED;
use crate::facts::listed::Listed;
use crate::facts::needs::Need;
use crate::facts::progress;
use crate::facts::since::Since;
use crate::facts::subject::Subject;
use crate::facts::survey::{Cause, Lists, Scope, Survey};
use crate::finding::{Effect, Finding, Severity};
use crate::remedies::candidates::is_compared;
use crate::remedies::explain::{earliest, shortage, would_erase};
use crate::remedies::premise::Premise;
use crate::remedies::{Action, Remedy};

pub(crate) fn findings(subject: &Subject<'_>, survey: &Survey) -> Vec<Finding> {
    let mut causes: BTreeSet<Cause> = survey.causes.keys().copied().collect();
    let (mut found, diagnoses) = (sick::findings(subject), subject.quorum().diagnoses());
    for broker in subject.image().brokers().values() {
        let id = broker.id.0;
        if ![Scope::Cluster, Scope::Broker(id)].contains(&subject.scope) {
            continue;
        }
        let load = subject.counts.brokers.get(&id);
        if broker.fenced {
            causes.insert(Cause::Down(id));
        } else if load.is_some_and(|it| it.offline_directories(broker) > 0) {
            causes.insert(Cause::Directory(id));
        }
    }
    let (none, mut has_command) = (Lists::default(), false);
    for cause in causes {
        let lists = survey.causes.get(&cause).unwrap_or(&none);
        if sick::explains(subject, &diagnoses, cause, lists) {
            continue;
        }
        let running = match cause {
            Cause::Down(id) => cut_off::finding(subject, id),
            _ => None,
        };
        let mut finding = running.unwrap_or_else(|| {
            let mut finding = of_cause(subject, cause, lists);
            add_progress(subject, &mut finding, cause, lists);
            if let Cause::Down(id) | Cause::Directory(id) = cause {
                finding
                    .advice
                    .insert_str(0, &possible_causes(subject, id, cause == Cause::Down(id)));
            }
            warn_of_empty_disk(subject, &mut finding, &lists[Condition::Offline as usize]);
            finding
        });
        add_effects(subject, &mut finding, lists);
        let offline = &lists[Condition::Offline as usize];
        mention_election(subject, &mut finding, offline, &mut has_command);
        found.push(finding);
    }
    found.extend(silent_brokers(subject));
    found.extend(unconfirmed_brokers(subject));
    found
}

/// One command covers all partitions, so only one finding has it. For a topic, the explanations do.
fn mention_election(
    subject: &Subject<'_>,
    finding: &mut Finding,
    offline: &Listed,
    has_command: &mut bool,
) {
    let (compared, others): (Vec<_>, Vec<_>) = subject
        .partitions(offline)
        .partition(|it| is_compared(subject, *it));
    let note = subject.notes(NoteKind::Comparing).next();
    if let Some(note) = note.filter(|_| !compared.is_empty()) {
        if let Some(advice) = comparisons::of_loading_broker(subject, finding) {
            finding.advice = advice;
        }
        finding.advice += &format!(
            " The controller is comparing the replicas' logs, and will then elect a leader. For \
             {}.",
            note.note
        );
        finding.advice += &comparisons::awaited(subject);
        finding.remedies.push(Action::AwaitComparison.into());
    }
    let runs = |it: Partition<'_>| {
        it.replicas()
            .iter()
            .any(|id| subject.image().may_lead(it, *id))
    };
    if others.iter().any(|it| runs(it.state))
        && !matches!(subject.scope, Scope::Topic(_))
        && !std::mem::replace(has_command, true)
    {
        finding.advice += " `kraftd elect` shows the best running replica of each offline \
                           partition; as a last resort, add --execute.";
        finding.remedies.push(Action::CompareReplicas.into());
    }
}

const WAIT_ADVICE: &str = "The election waits up to a minute after a broker starts, or up to 5 \
    minutes while a broker loads its logs. kraftd.election.compare.ms sets another limit.";
const REFILLED: &str = "Such a replica is refilled from its leader. An offline partition needs the \
    old disk or `kraftd elect`: do not enable unclean elections. See \
    docs/guide/emergencies.md#a-disk-was-replaced.";

fn of_cause(subject: &Subject<'_>, cause: Cause, lists: &Lists) -> Finding {
    let mut offline = subject.partitions(&lists[Condition::Offline as usize]);
    let is_waiting = offline.all(|it| is_compared(subject, it));
    let (check, broker, what, advice) = match cause {
        Cause::Down(id) => return broker_down::finding(subject, id, lists),
        Cause::Directory(id) if subject.quorum().has_note(NodeId(id), NoteKind::NewDisk) => (
            Check::DirectoryOffline,
            Some(id),
            format!("Broker {id} has replicas on a disk that was replaced"),
            REFILLED.to_owned(),
        ),
        Cause::Directory(id) => (
            Check::DirectoryOffline,
            Some(id),
            format!("Broker {id} has replicas in an offline log directory"),
            directory_cure(subject, id),
        ),
        Cause::Lagging(id) => (
            Check::ReplicaLagging,
            Some(id),
            format!("Broker {id} is running, but has replicas that are not in sync"),
            format!(
                "If the broker has just restarted, wait. Otherwise check the log and the disk of \
                 broker {id}. The cause can also be a leader that it cannot reach (broker ids: \
                 {}).",
                list(others(subject, lists, id, |it| vec![it.leader()]))
            ),
        ),
        Cause::Unfollowed(id) => (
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
        Cause::NoCandidate if is_waiting => (
            Check::ComparingReplicas,
            None,
            "A leader election is waiting for a comparison of the replicas' logs".to_owned(),
            WAIT_ADVICE.to_owned(),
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
    let since = earliest(subject, lists);
    let text = format!("{what}{}.", Since::clause(since, subject.now));
    Finding {
        since,
        ends_with_since: true,
        brokers: Vec::from_iter(broker),
        remedies: actions(subject, cause, lists)
            .into_iter()
            .map(Remedy::from)
            .collect(),
        ..Finding::new(check, Severity::Degraded, text, advice)
    }
}

fn directory_cure(subject: &Subject<'_>, id: i32) -> String {
    let is_described = subject
        .facts
        .brokers
        .get(&id)
        .is_some_and(|broker| broker.directories.is_some());
    let cure = match subject.refutes(Premise::HasFailedDisk(id)) {
        true => "The broker reports no failed directory. Put the missing one back into log.dirs",
        false if is_described => "The broker's log says why it failed. Repair or replace the disk",
        false => "Check that each volume is mounted and in log.dirs. Repair a disk that has failed",
    };
    format!(
        "{cure}, then restart broker {id}. A new disk must be formatted first: see \
         docs/guide/emergencies.md#a-disk-failed."
    )
}

/// Adds what is measured of the missing followers. One that does not advance gets no advice to
/// wait.
fn add_progress(subject: &Subject<'_>, finding: &mut Finding, cause: Cause, lists: &Lists) {
    let followers = match cause {
        Cause::Lagging(id) => vec![id],
        Cause::Unfollowed(id) => others(subject, lists, id, |state| state.replicas().to_vec()),
        Cause::Reassignment => others(subject, lists, -1, |state| state.adding().to_vec()),
        Cause::Down(_) | Cause::Directory(_) | Cause::NoCandidate => return,
    };
    let is_move = cause == Cause::Reassignment;
    let known = Vec::from_iter(
        followers
            .iter()
            .filter_map(|id| subject.facts.progress(subject.image(), *id, is_move)),
    );
    if !known.is_empty() && known.iter().all(|progress| progress.is_stuck) {
        let leaders = list(others(subject, lists, -1, |state| vec![state.leader()]));
        finding.advice = format!(
            "Look for ReplicaFetcher errors in the follower's log. Check its disk, and its \
             connections to the leaders ({leaders}): their advertised.listeners, the certificates \
             and the credentials."
        );
        finding
            .remedies
            .retain(|remedy| !matches!(remedy.action, Action::WaitFor(_)));
        if matches!(cause, Cause::Lagging(_)) {
            finding.check = Check::ReplicaStuck;
        }
    }
    let sentences = String::from_iter(
        known
            .into_iter()
            .map(|known| progress::sentence(known) + " "),
    );
    finding.advice.insert_str(0, &sentences);
    if !is_move {
        blame_throttle(subject, finding, lists);
    }
}

/// In the order of their likelihood: the metadata does not show which end of a connection fails.
fn actions(subject: &Subject<'_>, cause: Cause, lists: &Lists) -> Vec<Action> {
    let (id, others) = match cause {
        Cause::Directory(id) => return vec![Action::RepairDirectory(id)],
        Cause::Lagging(id) => (id, others(subject, lists, id, |it| vec![it.leader()])),
        Cause::Unfollowed(id) => (id, others(subject, lists, id, |it| it.replicas().to_vec())),
        Cause::Reassignment => {
            let added = others(subject, lists, -1, |it| it.adding().to_vec());
            return added.into_iter().map(Action::WaitFor).collect();
        }
        Cause::Down(_) | Cause::NoCandidate => return Vec::new(),
    };
    let suspects = [id].into_iter().chain(others).map(Action::Inspect);
    [Action::WaitFor(id)].into_iter().chain(suspects).collect()
}

/// The first brokers other than `id` that `select` finds in the listed partitions.
fn others(
    subject: &Subject<'_>,
    lists: &Lists,
    id: i32,
    select: fn(Partition<'_>) -> Vec<i32>,
) -> Vec<i32> {
    let partitions = lists.iter().flat_map(|it| subject.partitions(it));
    let ids = BTreeSet::from_iter(partitions.flat_map(|it| select(it.state)));
    ids.into_iter()
        .filter(|it| *it != id)
        .take(EXAMPLES_MAX)
        .collect()
}

/// A throttle that a reassignment has left behind can keep a replica out of sync for ever.
fn blame_throttle(subject: &Subject<'_>, finding: &mut Finding, lists: &Lists) {
    let topics = lists.iter().flat_map(Listed::topics);
    let mut configs = topics.filter_map(|name| subject.image().topic_config(name));
    if configs.any(|it| THROTTLED.iter().any(|key| it.get(key).is_some()))
        && let Some(throttle) =
            moves::throttles(subject, &moves::RATES).filter(|it| !it.remedies.is_empty())
    {
        finding.advice += " First remove the replication throttle, which no reassignment needs:";
        finding.remedies.splice(..0, throttle.remedies);
    }
}

/// Kafka elects the last replica in sync whatever is left of it.
fn warn_of_empty_disk(subject: &Subject<'_>, finding: &mut Finding, offline: &Listed) {
    let shared =
        || (subject.partitions(offline).map(|it| it.state)).filter(|it| it.replicas().len() > 1);
    let (&[id], Some(_)) = (&finding.brokers[..], shared().next()) else {
        return;
    };
    if subject.quorum().has_note(NodeId(id), NoteKind::NewDisk) {
        return;
    }
    if shared().any(|it| would_erase(subject, it, id)) {
        finding.remedies = vec![Action::StopBroker(id).into()];
        finding.advice = format!("Stop broker {id} now: it is starting without a log directory.");
    }
    finding.advice += if subject.quorum().leader_has(Protection::ReplacedDisks) {
        " If its data is lost, first elect another replica: on a new disk, this broker is elected \
         only where unclean elections are enabled."
    } else {
        " If its data is lost, first elect another replica: on a new disk, this broker can be \
         elected and erase the other replicas."
    };
}

/// ` (1 in sync, 2 needed)` if that is true of all these partitions, and else nothing.
fn common_shortage(subject: &Subject<'_>, listed: &Listed) -> String {
    let partitions = subject.partitions(listed);
    let shortages = BTreeSet::from_iter(partitions.map(|found| shortage(subject, found)));
    match shortages.first() {
        Some(only) if shortages.len() == 1 && !listed.is_cut() => format!(" ({only})"),
        _ => String::new(),
    }
}

fn add_effects(subject: &Subject<'_>, finding: &mut Finding, lists: &Lists) {
    for (condition, listed) in Condition::ALL.into_iter().zip(lists) {
        let total = listed.count;
        if total == 0 {
            continue;
        }

        let mut detail = String::new();
        let count_text = if condition == Condition::UnderMinIsr {
            detail = common_shortage(subject, listed);
            let verb = form(total, "rejects", "reject");
            format!("{} {verb} acks=all", count(total, "partition"))
        } else {
            let more = if finding.effects.is_empty() {
                ""
            } else {
                "more "
            };
            let noun = form(total, "partition is", "partitions are");
            format!("{} {more}{noun} {}", number(total), condition.label())
        };

        finding.severity = finding.severity.min(Severity::of(condition));
        let effect = Effect {
            condition,
            partitions: listed.clone(),
            text: format!("{count_text}: {}{detail}.", listed.examples()),
            count_text,
        };
        finding.effects.push(effect.with_applications());
    }

    // The advice for an offline partition can end in an election, so its price comes first.
    for (topic, _) in lists[Condition::Offline as usize].coordinator_topics() {
        finding.advice += &format!(" {}", topic.election_risk());
    }

    let names = lists.iter().flat_map(Listed::topics);
    finding.topics = BTreeSet::from_iter(names).into_iter().cloned().collect();
    let offline = lists[Condition::Offline as usize].names().next();
    if let (Some(name), Scope::Cluster | Scope::Broker(_)) = (offline, subject.scope) {
        let topic = word(&name.topic);
        finding.advice += &format!(" `kraftd status --topic {topic}` lists all fixes.");
    }
}

/// A broker that has crashed stays in every ISR until its session ends.
fn silent_brokers(subject: &Subject<'_>) -> Vec<Finding> {
    let ages = subject.quorum().fetch_ages_ms.iter();
    let silent = ages.filter(|(id, ms)| {
        let is_active = subject.image().broker(**id).is_some_and(|it| !it.fenced);
        is_active && **ms > BROKER_SILENT_MS && !subject.quorum().has_note(**id, NoteKind::Sick)
    });
    let findings = silent.map(|(id, ms)| {
        let time = Timestamp(subject.now.0.saturating_sub_unsigned(*ms));
        let since = Some(Since::exactly(time));
        let clause = Since::clause(since, subject.now);
        let text = format!("Broker {id} is not fenced, but has fetched no metadata{clause}.");
        let advice = "Check that it is running. Its partitions may be in a worse state than shown.";
        Finding {
            since,
            ends_with_since: true,
            brokers: vec![id.0],
            remedies: vec![Action::Inspect(id.0).into()],
            ..Finding::new(Check::BrokerSilent, Severity::Degraded, text, advice)
        }
    });
    findings.collect()
}

/// A new leader gives every active broker a whole session, also those that have died.
fn unconfirmed_brokers(subject: &Subject<'_>) -> Option<Finding> {
    let quorum = Some(subject.quorum()).filter(|it| it.is_whole)?;
    let has_fetched = |id: &NodeId| quorum.fetch_ages_ms.contains_key(id) || quorum.has_voter(*id);
    let brokers = subject.image().brokers().iter();
    let missing = brokers
        .filter(|(id, it)| !it.fenced && !has_fetched(id) && !quorum.has_note(**id, NoteKind::Sick))
        .map(|(id, _)| id.0);
    // Only the log shows that a broker has become active under this leader.
    let lacks_log = subject.lacks(Need::Log);
    let brokers =
        Vec::from_iter(missing.filter(|id| lacks_log || subject.timeline.precedes_leader(*id)));
    let text = format!(
        "{} not fetched metadata from the current active controller yet, such as broker {}.",
        count(brokers.len(), "broker") + if brokers.len() == 1 { " has" } else { " have" },
        brokers.first()?
    );
    let advice = "Try again in a few seconds: a broker that has died will be fenced by then.";
    Some(Finding {
        brokers,
        ..Finding::new(Check::BrokerUnconfirmed, Severity::Unknown, text, advice)
    })
}
