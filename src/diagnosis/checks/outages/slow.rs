//! A broker that stays in sync, and so delays each write with acks=all.

use kraftd_core::records::readings::Slowness;
use kraftd_core::types::format::list;
use kraftd_core::types::{NodeId, NoteKind, quote};

use crate::checks::table::Check;
use crate::facts::meter::job::LATE_MS;
use crate::facts::subject::Subject;
use crate::facts::survey::Scope;
use crate::finding::{Finding, Severity};
use crate::remedies::Action;
use crate::stop::Cost;

pub(super) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let all = subject.facts.replications();
    all.filter_map(|known| finding(subject, known.slowness.as_ref()?))
}

fn finding(subject: &Subject<'_>, slow: &Slowness) -> Option<Finding> {
    let id = slow.broker;
    let broker = subject
        .image()
        .broker(NodeId(id))
        .filter(|broker| broker.is_active())?;
    if subject.quorum().has_note(broker.id, NoteKind::Sick) {
        return None;
    }
    let evidence = format!(
        "The broker was over {LATE_MS} ms behind the leaders ({}) in {} % of the samples; their \
         other followers were that late in {} %.",
        list(&slow.leaders),
        slow.late_percent,
        slow.others_percent
    );
    let mut finding = match broker.rack.as_deref().filter(|_| slow.is_distant) {
        Some(rack) => {
            let text = format!(
                "Writes with acks=all wait for broker {id}, whose rack {} seems distant.",
                quote(rack)
            );
            Finding::advice(
                Check::RackDistant,
                text,
                &format!("{evidence} If the rack is not far away, check its network."),
            )
        }
        None => {
            let (cure, action) = cure(subject, id);
            let text = format!("Broker {id} is slow, and writes with acks=all wait for it.");
            let advice = format!(
                "{evidence} {cure} Check its disk, its CPU and its network. Do not demote it: as a \
                 follower of more partitions, it would delay more writes."
            );
            Finding {
                remedies: vec![action.into()],
                ..Finding::new(Check::BrokerSlow, Severity::Degraded, text, advice)
            }
        }
    };
    finding.brokers = vec![id];
    if let Scope::Topic(name) = subject.scope {
        let mut partitions = subject.image().topic_by_name(name)?.partitions();
        finding.topics.extend(
            partitions
                .any(|(_, state)| state.isr().contains(&id))
                .then(|| name.into()),
        );
    }
    Some(finding)
}

fn cure(subject: &Subject<'_>, id: i32) -> (String, Action) {
    let is_copying = [false, true].into_iter().any(|is_move| {
        let progress = subject.facts.progress(subject.image(), id, is_move);
        progress.is_some_and(|progress| progress.copied > 0)
    });
    let check = format!("`kraftd can-stop --node {id}`");
    if is_copying {
        let text = "The broker is also catching up on other replicas, which can cause the delay.";
        (text.to_owned(), Action::Inspect(id))
    } else if Cost::of(subject, id).harms_others {
        let text = format!("Stopping it would affect the partitions that {check} lists.");
        (text, Action::Inspect(id))
    } else {
        let text = format!("If the delay hurts, stop broker {id} once {check} allows it.");
        (text, Action::StopBroker(id))
    }
}
