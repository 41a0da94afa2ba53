//! A second process with the id of a running broker. A stop of the broker would hand the id to that
//! process, which lacks its data.

use kraftd_core::image::Image;
use kraftd_core::types::{BrokerNote, NoteKind, quote};

use super::table::{Check, CheckTrait};
use crate::facts::quorum::QuorumView;
use crate::facts::subject::Subject;
use crate::finding::{Finding, Severity};

/// Whether the refused process may be the one with the broker's data. That happens if a process
/// with an empty disk has won the id after a crash of the broker.
pub(crate) fn refused_process_may_have_data(quorum: &QuorumView, noted: &BrokerNote) -> bool {
    quorum.has_note(noted.broker, NoteKind::NewDisk)
}

/// Builds the finding from the controller's note, whose text is the address of the second process.
pub(crate) fn finding(image: &Image, noted: &BrokerNote) -> Finding {
    let id = noted.broker;
    let address = noted.note.to_string();
    let endpoint = image.broker(id).and_then(|broker| broker.endpoints.first());
    let broker_address =
        endpoint.map(|endpoint| format!("{}:{}", quote(&endpoint.host), endpoint.port));
    let addresses = match broker_address {
        Some(registered) if !address.is_empty() => {
            if registered == address {
                format!(": both advertise {registered}")
            } else {
                format!(": it advertises {address}, and the broker {registered}")
            }
        }
        _ => String::new(),
    };

    let text = format!("A second process has the node.id of broker {id}{addresses}.");
    let advice = format!(
        "Keep broker {id} running: if it stops, the second process would get the id without the \
         data. Stop the process that keeps logging DUPLICATE_BROKER_REGISTRATION. Do not format \
         the directories of that process: if it has run as broker {id} before, they may hold the \
         only copy of some messages. This finding stays for half a minute after its last attempt."
    );
    Finding {
        brokers: vec![id.0],
        ..Finding::new(Check::SecondProcess, Severity::Degraded, text, advice)
    }
}

/// Adds a finding for each second process. It becomes as severe as the other findings about its
/// broker, so that it comes first, and those no longer advise a restart.
pub(crate) fn add_findings(subject: &Subject<'_>, findings: &mut Vec<Finding>) {
    for noted in subject.notes(NoteKind::SecondProcess) {
        let id = noted.broker.0;
        let mut new_finding = finding(subject.image(), noted);
        if refused_process_may_have_data(subject.quorum(), noted) {
            new_finding.advice = format!(
                "The registered process runs on a new disk, so the refused process may have the \
                 old disk of broker {id}. Keep its directories, and see the finding about the disk."
            );
            findings.push(new_finding);
            continue;
        }

        for other in findings
            .iter_mut()
            .filter(|other| other.brokers.contains(&id))
        {
            new_finding.severity = new_finding.severity.min(other.severity);
            if other.check.has(CheckTrait::Restarts) {
                other.remedies.clear();
                other.advice =
                    format!("First stop the second process with node.id {id}, then check again.");
            }
        }
        findings.push(new_finding);
    }
}
