//! `can-stop` is true in the committed images in which a broker's state changes, for each broker
//! and each pair: the controller then fences them on a copy. A yes leaves each partition with an
//! online replica on them with its leader and its writes, without an unclean election. For a single
//! broker, every leader and ISR is the one of the forecast, and it lists no other harm. An
//! unclean election may wait instead: the forecast names Java's choice. With unclean elections, so
//! may any election in a partition that has no leader already, if another replica can lead.
//!
//! A partition whose ISR a replica has yet to leave is checked only for a wrong yes: the order
//! decides who stays. The questions have no voters and no silent brokers.

use kafka_protocol::messages::BrokerHeartbeatRequest;
use kraftd_core::controller::{self, Context, Request, Settings, SoftState, View};
use kraftd_core::image::{FoundPartition, Image, Partition};
use kraftd_core::types::{NodeId, Now, Offset};
use kraftd_diagnosis::ClusterFacts;
use kraftd_diagnosis::stop::{Evidence, Nodes, Question, Reply};
use serde_json::json;

use crate::brokers::FIRST;
use crate::brokers::replica::{is_unclean_allowed, min_isr};
use crate::clients::admin;

const EXCUSED: &str = "excused a forecast of an election that waits in an offline partition";

/// Returns the events to count.
pub(crate) fn holds(image: &Image, settings: &Settings, brokers: usize) -> Vec<&'static str> {
    let ids = (FIRST..).take(brokers).map(NodeId);
    let unfenced = ids.filter_map(|id| image.broker(id).filter(|it| !it.fenced));
    let (active, leaving): (Vec<_>, Vec<_>) = unfenced.partition(|it| it.is_active());
    let leaving = Vec::from_iter(leaving.iter().map(|it| it.id.0));
    let before = fenced(image, settings, &leaving);
    let mut events = Vec::new();
    for (at, one) in active.iter().enumerate() {
        for other in &active[at..] {
            let mut ids = vec![one.id.0, other.id.0];
            ids.dedup();
            let after = fenced(&before, settings, &ids);
            check(image, &ids, [&before, &after], &mut events);
        }
    }
    events
}

fn check(image: &Image, ids: &[i32], [before, after]: [&Image; 2], events: &mut Vec<&'static str>) {
    let node_ids = Vec::from_iter(ids.iter().copied().map(NodeId));
    let question = Question {
        nodes: Nodes::Ids(&node_ids),
        is_permanent: false,
        allows_unavoidable: false,
        min_isr: Some(1),
        lists_all: true,
    };
    let answer = question.answer(Evidence {
        image,
        offset: Offset::ZERO,
        facts: &ClusterFacts::default(),
        unreliable_reason: None,
    });
    let answer = answer.expect("the brokers are registered");
    let is_yes = answer.reply == Reply::Yes;
    let document: serde_json::Value =
        serde_json::from_slice(&answer.json().into_line()).expect("JSON");
    let changes = document["changes"].as_array().expect("a list");
    let all = admin::partitions(before).zip(admin::partitions(after));
    for ((first, last), judged) in all.zip(admin::partitions(image)) {
        let FoundPartition { topic, index, .. } = first;
        let (old, new, known) = (first.state, last.state, judged.state);
        let is_online = |id: &i32| image.has_online_replica(old, *id);
        if !ids.iter().any(is_online) {
            continue;
        }
        let name = format!("{}-{index}", topic.name());
        let is_writable = |it: Partition<'_>| {
            it.leader() >= 0 && it.isr().len() >= min_isr(image, topic.name(), it)
        };
        let is_harmed = (old.leader() >= 0 && new.leader() < 0)
            || (is_writable(old) && !is_writable(new))
            || old.is_unclean_election(new.leader(), new.recovering());
        invariant!(
            !is_yes || !is_harmed,
            "{ids:?} can stop, but {name} changes from {old:?} to {new:?}"
        );
        let state = |it: Partition<'_>| {
            let leader = Some(it.leader()).filter(|it| *it >= 0);
            json!({"partition": name, "leader": leader, "isr": it.isr()})
        };
        let forecast = changes.iter().find(|it| it["partition"] == name);
        let forecast = forecast.cloned().unwrap_or_else(|| state(known));
        let is_settled = known == old && old.isr().iter().all(|id| image.may_lead(old, *id));
        let is_exact = is_settled && matches!(ids, [id] if old.isr().contains(id));
        let is_unclean = |id| !old.isr().contains(&id) && !old.elr().contains(&id);
        let choice = forecast["leader"].as_i64().map(|id| id as i32);
        let may_wait = new.leader() < 0
            && is_unclean_allowed(image, topic.name())
            && choice.is_some_and(|id| image.may_lead(new, id));
        let waits_as_unclean = may_wait && choice.is_some_and(is_unclean);
        if is_exact && !waits_as_unclean && forecast != state(new) {
            let is_rival = |id: &i32| Some(*id) != choice && image.may_lead(new, *id);
            invariant!(
                may_wait && old.leader() < 0 && new.replicas().iter().any(is_rival),
                "the stop of {ids:?} changes {old:?} to {new:?}, and not to {forecast}"
            );
            events.push(EXCUSED);
        }
        let is_listed = ["losesData", "goesOffline", "stopsWrites"]
            .iter()
            .any(|key| {
                let names = document["outcomes"][key].as_array();
                names.expect("a list").contains(&json!(name))
            });
        // Without a leader, the election that follows an unfencing is still to come.
        invariant!(
            !is_exact || old.leader() < 0 || is_listed == is_harmed,
            "the stop of {ids:?} changes {old:?} to {new:?}: {document}"
        );
    }

    events.push(if is_yes {
        "can-stop says yes"
    } else {
        "can-stop says no"
    });
}

/// The image after the controller has fenced these brokers, one after the other.
fn fenced(image: &Image, settings: &Settings, ids: &[i32]) -> Image {
    let settings = &Settings {
        changes_per_step: usize::MAX,
        ..settings.clone()
    };
    let mut image = image.clone();
    for id in ids {
        let broker = image.broker(NodeId(*id)).expect("it is registered");
        let request = Request::BrokerHeartbeat(
            BrokerHeartbeatRequest::default()
                .with_broker_id((*id).into())
                .with_broker_epoch(broker.epoch.0)
                .with_want_fence(true),
        );
        let view = View {
            image: &image,
            committed: &image,
            settings,
            now: Now::default(),
            next_offset: Offset::ZERO,
            kraft_version: 0,
            voters: &[],
            held_nodes: &[],
        };
        let mut soft = SoftState::new(settings, &image, view.now, 0);
        let decision = controller::decide(&view, &mut soft, 2, &Context::default(), request);
        for it in decision.expect("the broker is known").records {
            let replayed = image.replay(&it.record, Offset::ZERO);
            replayed.expect("a valid record");
        }
    }
    image
}
