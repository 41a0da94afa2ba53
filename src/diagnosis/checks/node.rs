//! What only a running node can find out about itself. Its own view passes that on to the others.

use kraftd_core::image::Image;
use kraftd_core::node::Status;
use kraftd_core::types::format::{age_ms, clock, count, duration, list, number};
use kraftd_core::types::report::OwnFinding;
use kraftd_core::types::{BrokerNote, NodeId, NoteKind, Timestamp};

use super::table::Check;
use crate::context::quorum::is_between_leaders;
use crate::facts::node::OwnNode;
use crate::facts::since::Since;
use crate::finding::{Finding, Severity};
use crate::health::{self, Applied};

/// `2 of 3 brokers, 30 partitions online`
pub fn online(image: &Image) -> String {
    let brokers = image.brokers().values().filter(|it| !it.fenced).count();
    let partitions = image.partition_count() - image.leaderless_count();
    let all = image.brokers().len();
    let share = (brokers < all).then(|| format!("{} of ", number(brokers)));
    format!(
        "{}{}, {} online",
        share.unwrap_or_default(),
        count(all, "broker"),
        count(partitions, "partition")
    )
}

/// The leader and what works, or since when there is no leader.
pub fn overview(status: &Status, image: &Image, now: Timestamp) -> String {
    if status.source.is_some() {
        return format!(
            "{}. A log directory does not show whether the voters are running.",
            online(image)
        );
    }
    let Some(leader) = status.leader else {
        return no_leader(status, now);
    };
    let mut voters = count(status.voters.len(), "voter");
    if health::leader_progress(status).is_some() {
        let fetching = status.voters.iter().filter(|it| it.log_end.is_some());
        let in_sync = fetching.filter(|it| health::fault(status, it).is_none());
        voters = format!("{} of {voters} in sync", in_sync.count());
    }
    let since = Since {
        time: status.leader_since,
        is_exact: status.last_election.is_some() || leader == status.node_id,
    };
    let (since, online) = (Since::clause(Some(since), now), online(image));
    format!("Controller {leader} leads{since}. {voters}, {online}.")
}

pub(super) fn no_leader(status: &Status, now: Timestamp) -> String {
    let missing = Vec::from_iter(health::missing_voters(status).map(|(it, _)| it.id));
    let missing = match &missing[..] {
        [] => String::new(),
        [one] => format!("Voter {one} does not respond. "),
        [first @ .., last] => format!("Voters {} and {last} do not respond. ", list(first)),
    };
    let (since, majority) = (clock(status.leader_since, now), health::majority(status));
    format!("This node has had no leader since {since}. {missing}{majority}")
}

pub fn findings(node: &OwnNode, now: Timestamp) -> Vec<Finding> {
    let mut found = of_node(&node.status, node.applied, now);
    // The finding of two histories explains the state of this node.
    found.retain(|_| node.status.conflict.is_none());
    found.extend(of_certificates(node.expiring.iter().cloned(), now));
    found
}

/// `expiring` has the listeners whose certificate is overdue for a renewal, each with its end.
fn of_certificates(
    expiring: impl Iterator<Item = (String, Timestamp)>,
    now: Timestamp,
) -> impl Iterator<Item = Finding> {
    expiring.map(move |(listener, end)| {
        let (severity, state) = match end <= now {
            true => (Severity::Critical, "has expired".to_owned()),
            false => (
                Severity::Degraded,
                format!("expires in {}", duration(age_ms(now, end))),
            ),
        };
        let text = format!("The certificate of listener {listener} {state}.");
        let advice = "Replace its keystore; this node reloads the file.";
        Finding::new(Check::Certificate, severity, text, advice)
    })
}

/// The findings that no command can make from outside. A command judges followers itself.
pub fn for_commands(status: &Status, applied: Applied, now: Timestamp) -> Vec<OwnFinding> {
    let mut found = of_node(status, applied, now);
    // A new leader is not ready for a moment.
    let leads = status.leader == Some(status.node_id);
    found.retain(|it| leads && (status.is_active || it.check != Check::NotReady));
    found.extend(of_certificates(status.expiring.iter().cloned(), now));
    Vec::from_iter(found.into_iter().map(|it| OwnFinding {
        check: it.check.name().to_owned(),
        severity: it.severity.key().to_owned(),
        text: it.text,
        advice: it.advice,
    }))
}

/// The reverse of [`for_commands`]. A check of a later release counts as `not-ready`.
pub fn of_reported(id: NodeId, reported: &OwnFinding) -> Finding {
    let check = Check::named(&reported.check)
        .filter(|check| !check.is_advice())
        .unwrap_or(Check::NotReady);
    let severity = match reported.severity == Severity::Critical.key() {
        true => Severity::Critical,
        false => Severity::Degraded,
    };
    let text = format!("Controller {id} reports: {}", reported.text);
    Finding {
        controller: Some(id.0),
        ..Finding::new(check, severity, text, &reported.advice)
    }
}

/// The finding with the leader's sentence.
pub fn of_note(note: &BrokerNote) -> Option<Finding> {
    let (check, advice) = match note.kind() {
        NoteKind::Delayed => (
            Check::ShutdownHeld,
            "The broker keeps serving clients meanwhile. To accept the outage and let all waiting \
             brokers shut down, set kraftd.shutdown.guard.ms=0 with kafka-configs.sh --entity-type \
             brokers --entity-default.",
        ),
        NoteKind::Refused => (
            Check::RegistrationRefused,
            "A process with this node.id keeps trying to register, and exits after a minute. \
             Correct its config or its Kafka version; if two processes have the id, stop one.",
        ),
        _ => return None,
    };
    Some(Finding {
        brokers: vec![note.broker.0],
        ..Finding::new(check, Severity::Degraded, note.note.to_string(), advice)
    })
}

fn of_node(status: &Status, applied: Applied, now: Timestamp) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut add = |check, severity, text: String, advice: &str| {
        found.push(Finding::new(check, severity, text, advice));
    };
    if status.source.is_some() {
        let advice = "The node that writes this log directory may be down or disconnected, or the \
                      quorum has no leader: `kraftd quorum` tells which.";
        if let Some(text) = health::why_not_ready(status, applied, now) {
            add(Check::Stale, Severity::Unknown, text, advice);
        }
    } else if status.leader.is_some() {
        // A new leader needs a moment for its first commit.
        let stalled = if is_between_leaders(status) {
            None
        } else {
            health::why_stalled(status)
        };
        let not_ready = health::why_not_ready(status, applied, now);
        let not_ready = not_ready.filter(|it| {
            Some(it) != stalled.as_ref()
                && (status.disk_overdue_ms.is_none() || status.only_observes)
        });
        if let Some(text) = stalled {
            let advice = "Check the disks of the leader and of the voters that lag.";
            add(Check::CommitsStalled, Severity::Critical, text, advice);
        }
        if let Some(text) = not_ready {
            let advice = "If this lasts, read the log of this node, and use another node's view.";
            add(Check::NotReady, Severity::Degraded, text, advice);
        }
    } else if status.disk_overdue_ms.is_some() {
        let text = "This node is waiting for its disk, so its view is stale.".to_owned();
        add(
            Check::Stale,
            Severity::Unknown,
            text,
            "Use the view of another node.",
        );
    } else if applied.time.0 > 0 {
        let time = clock(applied.time, now);
        let text = format!("Brokers and partitions are shown as of {time}, the last known commit.");
        let advice = "This node misses all changes until it has a leader. If the whole quorum has \
                      none, repair that first: until then, no failed broker is fenced.";
        add(Check::Stale, Severity::Degraded, text, advice);
    }
    if let Some(loss) = status.proven_loss {
        let advice = "Follow docs/recovery.md#after-a-loss.";
        add(
            Check::MetadataLost,
            Severity::Critical,
            loss.to_string(),
            advice,
        );
    }
    if let Some(incomplete) = status
        .incomplete
        .as_ref()
        .filter(|_| status.lacks_content())
    {
        let text = format!(
            "This view is incomplete from offset {}, {} skipped: {}.",
            number(incomplete.first_offset),
            count(incomplete.skipped, "record"),
            list(&incomplete.reasons)
        );
        let advice = "Upgrade kraftd to a release that knows these records.";
        add(Check::Incomplete, Severity::Degraded, text, advice);
    }
    found
}
