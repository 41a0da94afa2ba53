//! Why a diagnosis may not have the current metadata: old files, missing records or missing
//! permissions.

use kraftd_common::{Failure, FailureKind};

use super::other_quorum::RESTORED_QUORUM_WARNING;
use super::table::Check;
use super::{drill, strays};
use crate::facts::broker_view::BrokerView;
use crate::facts::source::{SourceKind, describe_log_end};
use crate::facts::subject::Subject;
use crate::facts::survey::Scope;
use crate::finding::{Finding, Severity};

fn unknown_severity_finding(check: Check, text: impl Into<String>, advice: &str) -> Finding {
    Finding::with_severity(check, Severity::Unknown, text, advice)
}

pub(crate) fn findings(subject: &Subject<'_>) -> Vec<Finding> {
    let source = &subject.facts.source;
    let mut findings = Vec::from_iter(no_first_commit_finding(subject));
    if source.lacks_records {
        let text = "Metadata records are missing, so the state may be outdated.";
        let advice = "`kraftd fsck` shows the damage. Use the directory of another node.";
        findings.push(unknown_severity_finding(Check::Incomplete, text, advice));
    }

    findings.extend(source.unknown_feature_level.iter().map(|level| {
        let text = format!("The cluster is newer than this release of kraftd: {level}.");
        let advice = "Upgrade kraftd. Until then, the diagnostic commands assume the rules of the \
                      known releases, and a kraftd controller cannot join.";
        Finding::new(Check::NewerKafka, text, advice)
    }));

    findings.extend(source.is_drill.then(|| drill::finding(subject)));
    match &source.kind {
        SourceKind::Log | SourceKind::Files { .. } if source.is_drill => {}
        SourceKind::Log => findings.extend(no_registered_broker_finding(subject)),
        SourceKind::Nothing => findings.extend(
            source
                .log_read_failure
                .as_ref()
                .and_then(finding_for_read_failure),
        ),
        SourceKind::Brokers(view) => findings.extend(broker_view_findings(subject, view)),
        SourceKind::Files { end, strays, .. } => {
            let end = describe_log_end(*end, subject.now);
            let text = format!("{end}.");
            let advice = "For the quorum and later changes, use --bootstrap-controller.";
            findings.push(unknown_severity_finding(Check::Stale, text, advice));
            let image = (!source.lacks_records).then(|| subject.image());
            findings.extend(strays::findings(strays, image, subject.examples_max()));
        }
    }

    for (named, failure) in &source.failed_sources {
        let text = format!("{failure}.");
        findings.push(unknown_severity_finding(
            Check::PartialView,
            text,
            named.advice(),
        ));
    }
    findings
}

/// Reports a working quorum with which no broker has registered, as at a wrong address.
fn no_registered_broker_finding(subject: &Subject<'_>) -> Option<Finding> {
    let image = subject.image();
    let is_working =
        subject.quorum().leader.is_some() && image.features().metadata_version().is_some();
    (is_working && image.brokers().is_empty()).then(|| {
        let text = "No broker is registered, so the cluster can serve no client.";
        let advice = "Start the brokers. If they are running, their logs say why they cannot \
                      register: compare their cluster id, their controller.quorum.* addresses and \
                      their controller listener with those of the controllers.";
        Finding::new(Check::NoBrokerRegistered, text, advice).with_warning(RESTORED_QUORUM_WARNING)
    })
}

/// Reports why the metadata may be outdated or incomplete when it was collected from the brokers,
/// and not from the metadata log.
fn broker_view_findings(subject: &Subject<'_>, view: &BrokerView) -> Vec<Finding> {
    let mut findings = Vec::from_iter(isolated_broker_finding(subject, view));
    findings.extend(no_broker_finding(view));
    findings.extend(lost_metadata_finding(view));

    // Add the general warning about outdated or hidden metadata only if none of the three specific
    // causes above applies.
    let has_specific_cause = view.is_isolated() || view.is_unanswered || view.is_ahead;
    if !has_specific_cause {
        let limitation = match subject.scope {
            Scope::Cluster => view.limitation(subject.image()),
            // If the user asked about one topic, it does not matter whether ACLs hide other topics.
            Scope::Topic(_) => view.why_outdated(),
            Scope::Broker(id) => view
                .why_outdated()
                .or_else(|| view.why_topics_hidden_on(id)),
        };
        findings.extend(limitation.map(|limitation| {
            unknown_severity_finding(Check::PartialView, limitation.text, limitation.advice)
        }));
    }

    // An unknown feature level already has a `newer-kafka` finding.
    let source = &subject.facts.source;
    let is_log_too_new = source
        .log_read_failure
        .as_ref()
        .is_some_and(|failure| failure.kind == FailureKind::TooNew);
    if is_log_too_new && source.unknown_feature_level.is_none() {
        findings.push(Finding::new(
            Check::NewerKafka,
            "The metadata log has records that this release cannot read.",
            "Upgrade kraftd. Until then, commands such as `kraftd status` show only what the \
             brokers report.",
        ));
    }
    findings
}

/// The finding for a failure to read the metadata log. Returns `None` if the failure is the
/// command's own, such as an invalid argument, and says nothing about the cluster.
pub fn finding_for_read_failure(failure: &Failure) -> Option<Finding> {
    let (check, cause, advice) = match failure.kind {
        FailureKind::Unreachable => (Check::Stale, "The metadata could not be fetched", ""),
        FailureKind::Denied | FailureKind::Hidden => (
            Check::Denied,
            "This principal may not read the metadata",
            "",
        ),
        FailureKind::Rejected => (
            Check::Stale,
            "The controllers do not report the cluster id",
            " Below metadata.version 3.7, pass --cluster-id. If they are starting, try again.",
        ),
        FailureKind::TooNew => (
            Check::Incomplete,
            "The metadata has content that this release cannot read",
            " If a newer Kafka release wrote it, upgrade kraftd.",
        ),
        FailureKind::Invalid | FailureKind::NotFound | FailureKind::Unreadable => return None,
    };

    let text = format!("{cause}, so brokers and partitions are unknown.");
    let advice = format!("{}.{advice}", failure.text.trim_end_matches('.'));
    Some(unknown_severity_finding(check, text, &advice))
}

/// Reports a quorum leader that has committed nothing since its election. Every new leader briefly
/// has no high watermark, so this is reported only if the attempt to fetch the metadata log has
/// also failed.
fn no_first_commit_finding(subject: &Subject<'_>) -> Option<Finding> {
    let has_log_fetch_failed =
        subject.facts.source.log_read_failure.as_ref()?.kind == FailureKind::Unreachable;
    let report = subject
        .facts
        .controllers()
        .leader()?
        .leader_response
        .as_ref()?;

    let text = "The leader has committed nothing since its election.";
    let advice = "A majority of the voters must fetch its log. Start any missing voter, and \
                  check the logs and the connections of those that lag.";
    (has_log_fetch_failed && report.high_watermark < 0)
        .then(|| Finding::with_severity(Check::CommitsStalled, Severity::Critical, text, advice))
}

/// Reports a broker with metadata that the quorum lacks. If the controllers restart with empty
/// logs, a running broker ignores their new leader and keeps its old metadata.
fn lost_metadata_finding(view: &BrokerView) -> Option<Finding> {
    let text = format!(
        "The broker at {} has metadata that the quorum lacks: the controllers have lost their log.",
        view.address
    );
    let advice = "A broker that loads this quorum's metadata drops its topics. Stop the \
                  controllers, do not restart any broker, and follow \
                  docs/guide/emergencies.md#lost-majority: each broker has a copy of the log. To \
                  give that metadata up instead, see docs/recovery.md#after-a-loss.";
    view.is_ahead
        .then(|| Finding::with_severity(Check::MetadataLost, Severity::Critical, text, advice))
}

/// Reports that no broker responded to the last attempt to refresh the metadata.
fn no_broker_finding(view: &BrokerView) -> Option<Finding> {
    if !view.is_unanswered {
        return None;
    }

    let error = view.refresh_error.as_ref()?;
    let text = format!("No broker responds, so this is only the last known state. {error}.");
    let advice = "Unless that error names the cause, check that the brokers are running, and that \
                  this machine can reach them.";
    Some(Finding::with_severity(
        Check::NoBroker,
        Severity::Critical,
        text,
        advice,
    ))
}

/// Reports a broker that could not forward a request to an active controller. Unless a leader has
/// responded to this process, the whole quorum may be down.
fn isolated_broker_finding(subject: &Subject<'_>, view: &BrokerView) -> Option<Finding> {
    if !view.is_isolated() {
        return None;
    }

    let text = format!(
        "The broker at {} gets no response from an active controller.",
        view.address
    );
    let advice = "Check that a majority of the controllers is running, and that the broker can \
                  reach them. The broker may show dead brokers as running.";
    let severity = subject
        .quorum()
        .leader
        .map_or(Severity::Critical, |_| Severity::Degraded);
    Some(Finding::with_severity(
        Check::Unreachable,
        severity,
        text,
        advice,
    ))
}
