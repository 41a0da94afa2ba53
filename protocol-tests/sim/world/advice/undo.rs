//! The operator changes topics, configurations, quotas and ACLs at random, and then runs the undo.

use kraftd::inspection::history::change::Change;
use kraftd::inspection::history::feed::Feed;
use kraftd::inspection::history::undo;
use kraftd_core::image::{Acl, ConfigResource, Image, QuotaEntity};
use kraftd_core::types::SplitMix;
use kraftd_diagnosis::remedies::Action;
use kraftd_diagnosis::remedies::inheritance::ReportedDefaults;

use crate::chance::pick;
use crate::clients::remedies;
use crate::invariants::advice_followed::{self, Values};
use crate::world::World;

const TOPICS: [&str; 2] = ["undo-a", "undo-b"];
const KEYS: [&str; 3] = ["retention.ms", "segment.ms", "max.message.bytes"];
const QUOTA: &str = "consumer_byte_rate";

fn entity(name: &str) -> QuotaEntity {
    [("client-id".into(), Some(name.into()))]
        .into_iter()
        .collect()
}

/// `None` deletes a topic.
fn draw(rng: &mut SplitMix, topic: &str) -> Option<Action> {
    let (resource, key) = (ConfigResource::topic(topic), pick(rng, &KEYS).to_owned());
    let value = pick(rng, &["1000", "70000", "900000"]).to_owned();
    let acl = Acl {
        resource_type: 3,
        resource_name: topic.into(),
        pattern_type: pick(rng, &[3, 4]),
        principal: "User:undo".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
    };
    Some(match rng.below(12) {
        0 => return None,
        1 | 2 => Action::CreateTopic {
            name: topic.to_owned(),
            partitions: 1 + rng.below(2) as usize,
            replicas: 1 + rng.below(2) as usize,
            assignment: None,
            configs: vec![(key, value)],
        },
        3..6 => Action::SetConfig(resource, key, value),
        6 => Action::DeleteConfigs(resource, vec![key]),
        7 | 8 => Action::SetQuota(
            entity(topic),
            QUOTA.into(),
            (rng.below(3) > 0).then_some(value),
        ),
        9 | 10 => Action::AddAcl(acl),
        _ => Action::RemoveAcl(acl),
    })
}

/// Without the topics in `skipped`.
fn values(image: &Image, skipped: &[&str]) -> Values {
    let mut all = Values::new();
    for name in TOPICS {
        let quota = image
            .quotas()
            .get(&entity(name))
            .and_then(|it| it.get(QUOTA));
        all.extend(quota.map(|it| (format!("quota of {name}"), it.to_string())));
        let Some(topic) = image
            .topic_by_name(name)
            .filter(|_| !skipped.contains(&name))
        else {
            continue;
        };
        let replicas = Vec::from_iter(topic.partitions().map(|it| it.1.replicas()));
        all.insert(name.to_owned(), format!("{replicas:?}"));
        let configs = KEYS
            .iter()
            .filter_map(|key| Some((key, topic.config()?.get(key)?)));
        all.extend(configs.map(|(key, value)| (format!("{key} of {name}"), value.to_owned())));
    }
    all.extend(
        image
            .acls()
            .by_id()
            .values()
            .map(|it| (format!("{it:?}"), String::new())),
    );
    all
}

impl World {
    fn change_at_random(&mut self, count: u64) {
        for _ in 0..count {
            let topic = pick(&mut self.operator.rng, &TOPICS);
            let requests = match draw(&mut self.operator.rng, topic) {
                Some(action) => remedies::requests(&action, self.invariants.images.newest()),
                None => vec![remedies::delete(topic)],
            };
            requests
                .into_iter()
                .for_each(|it| drop(self.send_and_wait(it)));
        }
    }

    pub(super) fn change_and_undo(&mut self) {
        self.change_at_random(8);
        let (old, end) = (
            self.invariants.images.newest().clone(),
            self.invariants.images.end(),
        );
        let feed = Feed::new(old.clone(), end, end, false);
        self.operator.feed = Some((feed, Vec::new()));
        self.change_at_random(14);
        let (_, mut events) = self.operator.feed.take().expect("set above");
        // The numbered writes go on.
        events.retain(|it| !matches!(&it.change, Change::Quota(_, key, _) if key != QUOTA));
        let newest = self.invariants.images.newest().clone();
        // An undo deletes no topic, and says so.
        let id = |image: &Image, name| image.topic_by_name(name).map(|it| it.id());
        let is_new =
            |name: &&'static str| id(&newest, name).is_some_and(|it| Some(it) != id(&old, name));
        let created = Vec::from_iter(TOPICS.into_iter().filter(is_new));
        let ends = [&old, &newest].map(|it| values(it, &created));
        let steps = undo::steps(
            &newest,
            &ReportedDefaults::default(),
            None,
            events.iter().rev(),
        );
        // This operator accepts each risk at once, and so needs no value for the meantime.
        for step in steps.iter().filter(|step| !step.is_interim) {
            for remedy in &step.remedies {
                self.count("command of an undo");
                self.command(&remedy.action);
                let now = values(self.invariants.images.newest(), &created);
                advice_followed::no_third_value(&now, ends.each_ref());
            }
        }
        advice_followed::undone(&values(self.invariants.images.newest(), &created), &ends[0]);
    }
}
