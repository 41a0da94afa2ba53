//! The findings that only a running node can make about itself. The node passes these findings on
//! to commands and to other nodes in its DescribeQuorum response.

use kraftd_core::image::Image;
use kraftd_core::node::Status;
use kraftd_core::node::{UNKNOWN_FIELDS_ADVICE, UNKNOWN_FIELDS_PROBLEM};
use kraftd_core::raft::ProvenLoss;
use kraftd_core::types::format::{age_ms, clock, count, duration, examples, list, number};
use kraftd_core::types::report::OwnFinding;
use kraftd_core::types::{BrokerNote, NodeId, NoteKind, Timestamp};

use super::table::Check;
use crate::context::quorum::is_between_leaders;
use crate::facts::node::LocalNode;
use crate::facts::since::Since;
use crate::finding::{Finding, Severity};
use crate::health::{self, LastApplied};

/// The two ways to end the hold of a replica that has proven a loss of metadata. Both stop that
/// node, so the warning about an observer's directory comes before them.
const PROVEN_LOSS_ADVICE: &str = "If that node is `kraftd observe`, first copy its directory, \
    which it deletes at its stop unless it has --dir. If it is a controller, first check its list \
    of voters with `kraftd quorum`. To keep that metadata, stop all nodes, and rebuild the quorum \
    from that node's log directory: see docs/guide/emergencies.md#lost-majority. To give it up, \
    with the topics that only it has, stop that node, move its __cluster_metadata-0 away, and \
    start it: see docs/recovery.md#after-a-loss. A broker in this state may not finish a \
    controlled shutdown, so you may have to kill it. Turn unclean elections off until it runs \
    again, or they can erase its messages while it starts.";

const DORMANT_PROOF_ADVICE: &str = "If such a node returns with its log directory, the leader \
    holds it again. A stopped broker may have that metadata too, and discards it when it starts. \
    To keep that metadata or to give it up, see docs/recovery.md#after-a-loss.";

/// Summarizes what is online, such as `2 of 3 brokers, 30 partitions online`.
pub fn describe_online_counts(image: &Image) -> String {
    let unfenced_count = image
        .brokers()
        .values()
        .filter(|broker| !broker.fenced)
        .count();
    let online_partition_count = image.partition_count() - image.leaderless_count();
    let registered_count = image.brokers().len();

    let unfenced_prefix =
        (unfenced_count < registered_count).then(|| format!("{} of ", number(unfenced_count)));
    format!(
        "{}{}, {} online",
        unfenced_prefix.unwrap_or_default(),
        count(registered_count, "broker"),
        count(online_partition_count, "partition")
    )
}

/// Returns the first line of a node's status. It names the leader and the online brokers and
/// partitions, or says since when the node has had no leader.
pub fn status_headline(status: &Status, image: &Image, now: Timestamp) -> String {
    if status.followed_files.is_some() {
        return format!(
            "{}. A log directory does not show whether the voters are running.",
            describe_online_counts(image)
        );
    }
    let Some(leader) = status.leader else {
        return describe_missing_leader(status, now);
    };

    let mut voters_text = count(status.voters.len(), "voter");
    if health::leader_progress(status).is_some() {
        let fetching_voters = status.voters.iter().filter(|voter| voter.log_end.is_some());
        let in_sync_voters =
            fetching_voters.filter(|voter| health::replica_fault(status, voter).is_none());
        voters_text = format!("{} of {voters_text} in sync", in_sync_voters.count());
    }

    // The time is exact only if this node has seen the election, or has won it.
    let since = Since {
        time: status.leader_since,
        is_exact: status.last_election.is_some() || leader == status.node_id,
    };
    let since = Since::to_message_suffix(Some(since), now);
    let online_text = describe_online_counts(image);
    format!("Controller {leader} leads{since}. {voters_text}, {online_text}.")
}

/// Says since when this node has had no leader, and which voters do not respond.
pub(super) fn describe_missing_leader(status: &Status, now: Timestamp) -> String {
    let missing_ids = Vec::from_iter(health::missing_voters(status).map(|(voter, _)| voter.id));
    let missing_text = match &missing_ids[..] {
        [] => String::new(),
        [id] => format!("Voter {id} does not respond. "),
        [first @ .., last] => format!("Voters {} and {last} do not respond. ", list(first)),
    };

    let since = clock(status.leader_since, now);
    let majority_text = health::majority_sentence(status);
    format!("This node has had no leader since {since}. {missing_text}{majority_text}")
}

/// The findings of the running node about itself.
pub fn findings(node: &LocalNode, now: Timestamp) -> Vec<Finding> {
    // With conflicting metadata logs, the finding for that conflict already explains why this
    // node's metadata is not current.
    let mut findings = if node.status.conflict.is_some() {
        Vec::new()
    } else {
        local_metadata_findings(&node.status, node.last_applied, now)
    };

    findings.extend(certificate_findings(
        node.expiring_certificates.iter().cloned(),
        now,
    ));
    findings.extend(unknown_fields_finding(&node.status));
    findings
}

fn unknown_fields_finding(status: &Status) -> Option<Finding> {
    status.keeps_unknown_fields.then(|| {
        let text = UNKNOWN_FIELDS_PROBLEM;
        Finding::new(Check::Incomplete, text, UNKNOWN_FIELDS_ADVICE)
    })
}

/// Reports this node's certificates that expire soon or have expired. `expiring` has the name of
/// each such listener, with the certificate's expiry time.
fn certificate_findings(
    expiring_certificates: impl Iterator<Item = (String, Timestamp)>,
    now: Timestamp,
) -> impl Iterator<Item = Finding> {
    expiring_certificates.map(move |(listener, expiry)| {
        let (severity, state) = if expiry <= now {
            (Severity::Critical, "has expired".to_owned())
        } else {
            (
                Severity::Degraded,
                format!("expires in {}", duration(age_ms(now, expiry))),
            )
        };
        let text = format!("The certificate of listener {listener} {state}.");
        let advice = "Replace its keystore; this node reloads the file.";
        Finding::with_severity(Check::Certificate, severity, text, advice)
    })
}

/// Returns the findings that this node includes in its DescribeQuorum response, because a command
/// cannot observe these problems from outside.
pub fn findings_to_report(
    status: &Status,
    applied: LastApplied,
    now: Timestamp,
) -> Vec<OwnFinding> {
    let mut findings = local_metadata_findings(status, applied, now);

    // Keep these findings only on the leader: a command can assess the followers from outside. A
    // newly elected leader is briefly not ready, so report `NotReady` only once this node is the
    // active controller.
    let is_leader = status.leader == Some(status.node_id);
    findings.retain(|finding| is_leader && (status.is_active || finding.check != Check::NotReady));

    findings.extend(certificate_findings(
        status.expiring_certificates.iter().cloned(),
        now,
    ));
    findings.extend(unknown_fields_finding(status));
    Vec::from_iter(findings.into_iter().map(|finding| OwnFinding {
        check: finding.check.name().to_owned(),
        severity: finding.severity.key().to_owned(),
        text: finding.text,
        advice: finding.advice.to_string(),
    }))
}

/// Converts a finding from the DescribeQuorum response of controller `id`; this is the reverse of
/// [`findings_to_report`]. A check name that this release does not know becomes `not-ready`.
pub fn finding_from_report(id: NodeId, reported: &OwnFinding) -> Finding {
    let check = Check::from_name(&reported.check)
        .filter(|check| !check.is_advice())
        .unwrap_or(Check::NotReady);
    let severity = [Severity::Critical, Severity::Advice]
        .into_iter()
        .find(|severity| reported.severity == severity.key())
        .unwrap_or(Severity::Degraded);

    let text = format!("Controller {id} reports: {}", reported.text);
    Finding {
        controller: Some(id),
        ..Finding::with_severity(check, severity, text, &reported.advice)
    }
}

/// Converts the active controller's note about a delayed broker shutdown into a finding. The note
/// becomes the finding's text.
pub fn finding_from_note(note: &BrokerNote) -> Option<Finding> {
    if note.kind() != NoteKind::Delayed {
        return None;
    }

    let text = note.note.to_string();
    let advice = "The broker keeps serving clients meanwhile. To accept the outage and let all \
                  waiting brokers shut down, set kraftd.shutdown.guard.ms=0 with kafka-configs.sh \
                  --entity-type brokers --entity-default.";
    Some(Finding {
        brokers: vec![note.broker],
        ..Finding::new(Check::ShutdownHeld, text, advice)
    })
}

/// Reports the held nodes. Those whose proofs are dormant get a finding of their own, as advice.
fn proven_loss_findings(status: &Status) -> impl Iterator<Item = Finding> {
    let is_dormant = |proof: &ProvenLoss| {
        status
            .dormant_nodes
            .binary_search(&proof.replica.id)
            .is_ok()
    };
    let (dormant, in_effect): (Vec<_>, Vec<_>) =
        status.proven_losses.iter().copied().partition(is_dormant);

    let problem = describe_proven_losses(&in_effect, ProvenLoss::to_string).map(|text| {
        Finding::with_severity(
            Check::MetadataLost,
            Severity::Critical,
            text,
            PROVEN_LOSS_ADVICE,
        )
    });
    let advice = describe_proven_losses(&dormant, describe_dormant_proof).map(|text| {
        Finding::with_severity(
            Check::MetadataLost,
            Severity::Advice,
            text,
            DORMANT_PROOF_ADVICE,
        )
    });
    problem.into_iter().chain(advice)
}

fn describe_dormant_proof(proof: &ProvenLoss) -> String {
    format!(
        "Node {} had committed metadata up to offset {}, which the quorum lacks from offset {} on. \
         That node no longer fetches, and is neither a voter nor a registered broker.",
        proof.replica.id, proof.committed, proof.shared_end
    )
}

/// Describes the loss by the replica with the most committed records, and names the other replicas.
/// `None` without `proofs`.
fn describe_proven_losses(
    proofs: &[ProvenLoss],
    describe: fn(&ProvenLoss) -> String,
) -> Option<String> {
    let largest = proofs.iter().max_by_key(|proof| proof.committed)?;
    let text = describe(largest);

    let others = proofs.iter().filter(|proof| *proof != largest);
    let other_ids = Vec::from_iter(others.map(|proof| proof.replica.id));
    if other_ids.is_empty() {
        return Some(text);
    }
    Some(format!(
        "{text} The same applies to these nodes: {}.",
        examples(&other_ids, other_ids.len())
    ))
}

/// Reports that this node's copy of the metadata is stale or incomplete, that commits have stalled,
/// or that committed metadata was lost.
fn local_metadata_findings(status: &Status, applied: LastApplied, now: Timestamp) -> Vec<Finding> {
    let mut findings = Vec::from_iter(proven_loss_findings(status));
    let mut add_finding = |check, severity, text: String, advice: &str| {
        findings.push(Finding::with_severity(check, severity, text, advice));
    };

    // At most one of these branches explains why the metadata is not current. If `source` is set,
    // this process only reads the log directory of another node.
    if status.followed_files.is_some() {
        let advice = "The node that writes this log directory may be down or disconnected, or the \
                      quorum has no leader: `kraftd quorum` tells which.";
        if let Some(text) = health::why_not_ready(status, applied, now) {
            add_finding(Check::Stale, Severity::Unknown, text, advice);
        }
    } else if status.leader.is_some() {
        // A new leader needs a moment for its first commit.
        let stall_reason = if is_between_leaders(status) {
            None
        } else {
            health::why_stalled(status)
        };

        // Do not report `NotReady` for a reason that has its own finding: stalled commits, or the
        // slow disk of a voter. An observer gets no `slow-disk` finding.
        let is_reported_as_slow_disk = status.disk_overdue_ms.is_some() && !status.is_observer;
        let not_ready_reason = health::why_not_ready(status, applied, now)
            .filter(|reason| Some(reason) != stall_reason.as_ref());

        if let Some(text) = stall_reason {
            let advice = "Check the disks of the leader and of the voters that lag.";
            add_finding(Check::CommitsStalled, Severity::Critical, text, advice);
        }
        if !is_reported_as_slow_disk && let Some(text) = not_ready_reason {
            let advice = "If this lasts, read the log of this node, and use another node's view.";
            add_finding(Check::NotReady, Severity::Degraded, text, advice);
        }
    } else if status.disk_overdue_ms.is_some() {
        let text = "This node is waiting for its disk, so its view is stale.".to_owned();
        add_finding(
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
        add_finding(Check::Stale, Severity::Degraded, text, advice);
    }

    if let Some(incomplete) = &status.skipped_records
        && status.lacks_content()
    {
        let text = format!(
            "This view is incomplete from offset {}, {} skipped: {}.",
            number(incomplete.first_offset),
            count(incomplete.skipped_count, "record"),
            list(&incomplete.reasons)
        );
        let advice = "Upgrade kraftd to a release that knows these records.";
        add_finding(Check::Incomplete, Severity::Degraded, text, advice);
    }
    findings
}
