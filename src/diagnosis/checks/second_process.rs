//! Reports a second process that tries to register with the id of a running broker. If the broker
//! stopped, that process would take over the id without having the broker's data.

use kraftd_core::image::Image;
use kraftd_core::types::{BrokerNote, HostPort, NoteKind};

use super::table::{Check, CheckTrait};
use crate::facts::quorum::QuorumView;
use crate::facts::subject::Subject;
use crate::finding::Finding;

/// Whether the refused process may be the one with the broker's data. That happens if a process
/// with an empty disk has won the id after a crash of the broker.
pub(crate) fn refused_process_may_have_data(quorum: &QuorumView, note: &BrokerNote) -> bool {
    quorum.has_note(note.broker, NoteKind::NewDisk)
}

/// Builds the finding from the controller's note, whose text is the address of the second process.
pub(crate) fn finding(image: &Image, note: &BrokerNote) -> Finding {
    let id = note.broker;
    let address = note.note.to_string();
    let endpoint = image.broker(id).and_then(|broker| broker.endpoints.first());
    let address_text = match endpoint.map(|endpoint| endpoint.address().quoted()) {
        Some(registered_address) if !address.is_empty() => {
            if HostPort::parse(&registered_address) == HostPort::parse(&address) {
                format!(": both advertise {registered_address}")
            } else {
                format!(": it advertises {address}, and the broker {registered_address}")
            }
        }
        _ => String::new(),
    };

    let text = format!("A second process has the node.id of broker {id}{address_text}.");
    let step = format!(
        "Keep broker {id} running: if it stops, the second process would get the id without the \
         data. Stop the process that keeps logging DUPLICATE_BROKER_REGISTRATION."
    );

    let mut finding = Finding::new(Check::SecondProcess, text, step).about_brokers(vec![id]);
    finding.advice.add_warning(format!(
        "Do not format the directories of that process: if it has run as broker {id} before, they \
         may hold the only copy of some messages."
    ));
    let note = "This finding stays for half a minute after its last attempt.";
    finding.advice.add_note(note);
    finding
}

/// Adds a finding for each second process with a broker's id. Unless that process may have the
/// broker's data, the new finding gets the worst severity among the broker's findings, so that it
/// is listed first, and the broker's findings stop advising a restart.
pub(crate) fn add_findings(subject: &Subject<'_>, findings: &mut Vec<Finding>) {
    for note in subject.notes(NoteKind::SecondProcess) {
        let id = note.broker;
        let mut new_finding = finding(subject.image(), note);
        if refused_process_may_have_data(subject.quorum(), note) {
            let step = format!(
                "The registered process runs on a new disk, so the refused process may have the \
                 old disk of broker {id}. Keep its directories, and see the finding about the disk."
            );
            new_finding.replace_step(step, Vec::new());
            findings.push(new_finding);
            continue;
        }

        for broker_finding in findings
            .iter_mut()
            .filter(|broker_finding| broker_finding.brokers.contains(&id))
        {
            new_finding.severity = new_finding.severity.min(broker_finding.severity);
            if broker_finding.check.has_trait(CheckTrait::Restarts) {
                let step =
                    format!("First stop the second process with node.id {id}, then check again.");
                broker_finding.replace_step(step, Vec::new());
            }
        }
        findings.push(new_finding);
    }
}
