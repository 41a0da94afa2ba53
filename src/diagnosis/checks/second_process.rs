//! A second process with the id of a running broker. A stop of the broker would hand the id to that
//! process, which lacks its data.

use kraftd_core::image::Image;
use kraftd_core::types::{BrokerNote, NoteKind, quote};

use super::table::{Check, Trait};
use crate::facts::quorum::QuorumView;
use crate::facts::subject::Subject;
use crate::finding::{Finding, Severity};

/// The roles can be reversed: the empty process has won the id after a crash of the broker.
pub(crate) fn may_have_the_data(quorum: &QuorumView, noted: &BrokerNote) -> bool {
    quorum.has_note(noted.broker, NoteKind::NewDisk)
}

pub(crate) fn finding(image: &Image, noted: &BrokerNote) -> Finding {
    let (id, address) = (noted.broker, noted.note.to_string());
    let own = image.broker(id).and_then(|broker| broker.endpoints.first());
    let own = own.map(|first| format!("{}:{}", quote(&first.host), first.port));
    let place = match own.filter(|_| !address.is_empty()) {
        Some(own) if own == address => format!(": both advertise {own}"),
        Some(own) => format!(": it advertises {address}, and the broker {own}"),
        None => String::new(),
    };
    let text = format!("A second process has the node.id of broker {id}{place}.");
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

/// Each new finding comes first, and the others about its broker advise no restart.
pub(crate) fn add_findings(subject: &Subject<'_>, findings: &mut Vec<Finding>) {
    for noted in subject.notes(NoteKind::SecondProcess) {
        let (id, mut new) = (noted.broker.0, finding(subject.image(), noted));
        if may_have_the_data(subject.quorum(), noted) {
            new.advice = format!(
                "The registered process runs on a new disk, so the refused process may have the \
                 old disk of broker {id}. Keep its directories, and see the finding about the disk."
            );
            findings.push(new);
            continue;
        }
        for other in findings
            .iter_mut()
            .filter(|other| other.brokers.contains(&id))
        {
            new.severity = new.severity.min(other.severity);
            if other.check.has(Trait::Restarts) {
                other.remedies.clear();
                other.advice =
                    format!("First stop the second process with node.id {id}, then check again.");
            }
        }
        findings.push(new);
    }
}
