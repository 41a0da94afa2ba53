//! The state of the cluster in one sentence, with its reasons.

use std::sync::Arc;

use super::counts::Condition;
use super::health;
use super::reader::Metadata;
use crate::net::{Expiry, Urgency};
use crate::node::{Loss, Status};
use crate::types::Timestamp;
use crate::types::format::{age_ms, clock, count, duration, list, number};

/// What one response shows of the node.
pub(super) struct Facts {
    pub(super) now: Timestamp,
    pub(super) status: Arc<Status>,
    pub(super) metadata: Metadata,
    /// Each listener with TLS, and when its certificate expires.
    pub(super) certificates: Vec<(String, Expiry)>,
}

impl Facts {
    pub(super) fn why_not_ready(&self) -> Option<String> {
        health::why_not_ready(&self.status, self.metadata.provenance, self.now)
    }
}

/// The worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    Critical,
    Degraded,
    Healthy,
}

impl Severity {
    /// The name in JSON and in the style sheet.
    pub(super) const fn key(self) -> &'static str {
        ["critical", "degraded", "healthy"][self as usize]
    }

    pub(super) const fn of(condition: Condition) -> Self {
        match condition {
            Condition::Offline | Condition::UnderMinIsr => Self::Critical,
            Condition::UnderReplicated => Self::Degraded,
            Condition::Reassigning => Self::Healthy,
        }
    }
}

pub(super) struct Reason {
    pub(super) severity: Severity,
    pub(super) text: String,
    /// Where the page shows it.
    pub(super) link: Option<String>,
    /// A command that helps.
    pub(super) command: Option<String>,
}

pub(super) struct Verdict {
    pub(super) severity: Severity,
    pub(super) title: &'static str,
    pub(super) summary: String,
    /// The worst first.
    pub(super) reasons: Vec<Reason>,
}

impl Verdict {
    pub(super) fn of(facts: &Facts) -> Self {
        let mut reasons = quorum_reasons(&facts.status);
        reasons.extend(node_reasons(facts));
        reasons.extend(metadata_reasons(&facts.metadata));
        reasons.sort_by_key(|reason| reason.severity);
        let worst = reasons.first().map_or(Severity::Healthy, |it| it.severity);
        let (severity, title) = match facts.status.leader {
            None => (Severity::Critical, "No leader"),
            Some(_) => (worst, ["Critical", "Degraded", "Healthy"][worst as usize]),
        };
        Self {
            severity,
            title,
            summary: summary(facts),
            reasons,
        }
    }
}

fn reason(severity: Severity, text: String, link: Option<String>) -> Reason {
    Reason {
        severity,
        text,
        link,
        command: None,
    }
}

/// Has no age in it, so that screen readers announce it only when the state changes.
fn summary(
    Facts {
        status,
        metadata,
        now,
        ..
    }: &Facts,
) -> String {
    let since = clock(status.leader_since, *now);
    let missing: Vec<_> = health::missing_voters(status)
        .map(|(it, _)| it.id)
        .collect();
    let Some(leader) = status.leader else {
        let missing = match &missing[..] {
            [] => String::new(),
            [one] => format!("Voter {one} does not answer. "),
            [first @ .., last] => format!("Voters {} and {last} do not answer. ", list(first)),
        };
        return format!(
            "This node has had no leader since {since}. {missing}{}",
            health::majority(status)
        );
    };
    let mut voters = count(status.voters.len(), "voter");
    if health::leader_progress(status).is_some() {
        let fetching = status.voters.iter().filter(|it| it.log_end.is_some());
        let in_sync = fetching.filter(|it| !missing.contains(&it.id)).count();
        voters = format!("{in_sync} of {voters} in sync");
    }
    let image = &metadata.image;
    let brokers = count(
        image.brokers().values().filter(|it| !it.fenced).count(),
        "broker",
    );
    let online = count(
        image.partition_count() - image.leaderless_count(),
        "partition",
    );
    let saw_election = status.last_election.is_some() || leader == status.node_id;
    let bound = if saw_election { "" } else { "at least " };
    format!("Controller {leader} leads since {bound}{since}. {voters}, {brokers}, {online} online.")
}

fn quorum_reasons(status: &Status) -> Vec<Reason> {
    let severity = status
        .leader
        .map_or(Severity::Critical, |_| Severity::Degraded);
    let voters = health::missing_voters(status).map(|(voter, text)| {
        reason(
            severity,
            text,
            Some(format!("?view=quorum#voter-{}", voter.id)),
        )
    });
    let servers = health::missing_servers(status).map(|text| reason(severity, text, None));
    let mut reasons: Vec<_> = voters.chain(servers).collect();
    // People paste the command into a shell, and other nodes choose their addresses.
    let is_plain = |text: &&str| {
        text.chars()
            .all(|c| c.is_ascii_alphanumeric() || "-._:[]".contains(c))
    };
    let working = status
        .voters
        .iter()
        .filter(|it| health::fault(status, it).is_none());
    let address = working
        .filter_map(|it| it.address.as_deref())
        .find(is_plain);
    if let Some(first) = reasons.first_mut() {
        first.command = address.map(|it| format!("kraftd quorum --bootstrap-controller {it}"));
    }
    reasons
}

fn node_reasons(facts: &Facts) -> Vec<Reason> {
    let mut reasons = Vec::new();
    let mut add = |severity, text| reasons.push(reason(severity, text, None));
    if facts.status.leader.is_some() {
        let stalled = health::why_stalled(&facts.status);
        let not_ready = facts
            .why_not_ready()
            .filter(|it| Some(it) != stalled.as_ref());
        if let Some(text) = stalled {
            add(Severity::Critical, text);
        }
        if let Some(text) = not_ready {
            add(Severity::Degraded, text);
        }
    }
    let loss = facts.status.loss.filter(|it| *it != Loss::Empty);
    if let (None, Some(loss)) = (facts.status.leader, loss) {
        let text = format!("This node is recovering: {loss}. Its log says what it waits for.");
        add(Severity::Critical, text);
    }
    let written = facts.metadata.provenance.time;
    if facts.status.leader.is_none() && written.0 > 0 {
        let time = clock(written, facts.now);
        add(
            Severity::Degraded,
            format!("Brokers and partitions are shown as of {time}, the last known commit."),
        );
    }
    if let Some(loss) = facts.status.proven_loss {
        add(Severity::Critical, loss.to_string());
    }
    if let Some(incomplete) = &facts.status.incomplete {
        let (records, offset) = (
            count(incomplete.skipped, "record"),
            number(incomplete.first_offset),
        );
        let causes = list(&incomplete.reasons);
        let text =
            format!("This view is incomplete from offset {offset}, {records} skipped: {causes}.");
        add(Severity::Degraded, text);
    }
    for (listener, expiry) in &facts.certificates {
        let subject = format!("The certificate of listener {listener}");
        match expiry.urgency(facts.now) {
            Urgency::Expired => add(Severity::Critical, format!("{subject} has expired.")),
            Urgency::Overdue | Urgency::Imminent => {
                let left = duration(age_ms(facts.now, expiry.end));
                add(Severity::Degraded, format!("{subject} expires in {left}."));
            }
            Urgency::None | Urgency::Due => {}
        }
    }
    reasons
}

fn metadata_reasons(Metadata { image, counts, .. }: &Metadata) -> Vec<Reason> {
    let mut reasons = Vec::new();
    for condition in Condition::ALL {
        let (severity, found) = (Severity::of(condition), counts.of(condition));
        if found > 0 && severity != Severity::Healthy {
            let verb = if found == 1 { "is" } else { "are" };
            let text = format!(
                "{} {verb} {}.",
                count(found, "partition"),
                condition.label()
            );
            let link = format!("?view=partitions&state={}", condition.key());
            reasons.push(reason(severity, text, Some(link)));
        }
    }
    for (id, broker) in image.brokers() {
        let load = counts.brokers.get(&id.0).cloned().unwrap_or_default();
        let text = if broker.fenced {
            format!(
                "Broker {id} is fenced and has {}.",
                count(load.replicas(), "replica")
            )
        } else if load.offline_directories(broker) > 0 {
            format!("Broker {id} has replicas in an offline log directory.")
        } else {
            continue;
        };
        reasons.push(reason(
            Severity::Degraded,
            text,
            Some(format!("?view=brokers#broker-{id}")),
        ));
    }
    reasons
}
