//! A slow follower that stays in the ISR, and so delays each write with acks=all.

use kraftd_core::types::format::list;
use kraftd_core::types::{NodeId, NoteKind, quote};

use crate::checks::table::Check;
use crate::facts::poller::job::FOLLOWER_LATE_AFTER_MS;
use crate::facts::readings::Slowness;
use crate::facts::subject::Subject;
use crate::facts::survey::Scope;
use crate::finding::Finding;
use crate::forecast::Forecast;
use crate::remedies::Action;

pub(super) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let replications = subject.facts.replications();
    replications.filter_map(|replication| finding(subject, replication.slowness.as_ref()?))
}

/// Reports a slow follower, unless the broker is inactive or is already reported as sick.
fn finding(subject: &Subject<'_>, slowness: &Slowness) -> Option<Finding> {
    let id = slowness.broker;
    let broker = subject
        .image()
        .broker(id)
        .filter(|broker| broker.is_active())?;
    if subject.quorum().has_note(broker.id, NoteKind::Sick) {
        return None;
    }

    let evidence = format!(
        "The broker was over {FOLLOWER_LATE_AFTER_MS} ms behind the leaders ({}) in {} % of the \
         samples; their other followers were that late in {} %.",
        list(&slowness.leaders),
        slowness.late_percent,
        slowness.others_percent
    );

    let mut finding = match broker.rack.as_deref() {
        Some(rack) if slowness.is_distant => {
            let text = format!(
                "Writes with acks=all wait for broker {id}, whose rack {} seems distant.",
                quote(rack)
            );
            Finding::new(
                Check::RackDistant,
                text,
                format!("{evidence} If the rack is not far away, check its network."),
            )
        }
        _ => {
            let (next_step, action) = advice_and_action(subject, id);
            let text = format!("Broker {id} is slow, and writes with acks=all wait for it.");
            let advice = format!(
                "{evidence} {next_step} Check its disk, its CPU and its network. Do not demote it: \
                 as a follower of more partitions, it would delay more writes."
            );
            Finding::new(Check::BrokerSlow, text, advice).suggesting([action])
        }
    };
    finding.brokers = vec![id];

    // If the user asked about one topic, only findings that name the topic are kept. So name it if
    // the slow broker is in one of its ISRs.
    if let Scope::Topic(name) = subject.scope {
        let mut partitions = subject.image().topic_by_name(name)?.partitions();
        if partitions.any(|(_, state)| state.isr().contains(&id.0)) {
            finding.topics.push(name.into());
        }
    }
    Some(finding)
}

/// Returns the advice and the action for a slow broker. Suggests stopping the broker, unless it is
/// busy catching up on other replicas or a stop would harm partitions.
fn advice_and_action(subject: &Subject<'_>, id: NodeId) -> (String, Action) {
    let is_copying = [false, true].into_iter().any(|is_reassignment| {
        let progress = subject.facts.progress(subject.image(), id, is_reassignment);
        progress.is_some_and(|progress| progress.copied > 0)
    });

    let can_stop_command = format!("`kraftd can-stop --node {id}`");
    if is_copying {
        let text = "The broker is also catching up on other replicas, which can cause the delay.";
        (text.to_owned(), Action::Inspect(id))
    } else if Forecast::of_broker(subject, id).harms_working_partitions() {
        let text =
            format!("Stopping it would affect the partitions that {can_stop_command} lists.");
        (text, Action::Inspect(id))
    } else {
        let text =
            format!("If the delay hurts, stop broker {id} once {can_stop_command} allows it.");
        (text, Action::StopBroker(id))
    }
}
