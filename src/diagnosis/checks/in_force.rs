//! Settings that a broker applies although the metadata log has others.

use std::collections::BTreeMap;

use kraftd_core::image::ConfigResource;
use kraftd_core::types::format::{EXAMPLES_MAX, examples, form};
use kraftd_core::types::{NodeId, quote};

use super::table::Check;
use crate::facts::broker::Difference;
use crate::facts::subject::Subject;
use crate::facts::survey::Scope;
use crate::finding::Finding;
use crate::remedies::Action;

/// A broker lets one change at most double or halve these numbers.
const THREADS: [&str; 6] = [
    "background.threads",
    "log.cleaner.threads",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
];

/// One finding for each topic, and for each broker with settings of its own that differ.
pub(super) fn findings(subject: &Subject<'_>) -> Vec<Finding> {
    let (mut found, mut topics) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for (&id, facts) in &subject.facts.brokers {
        let is_active = subject
            .image()
            .broker(NodeId(id))
            .is_some_and(|own| own.is_active());
        let all = facts.in_force.value().into_iter().flatten();
        let current = all.filter(|own| is_active && own.holds(subject, id));
        let (of_broker, of_topics): (Vec<_>, Vec<_>) =
            current.partition(|own| own.topic.is_empty());
        found.extend(refused(id, &of_broker).filter(|_| subject.concerns(&[id])));
        for own in of_topics {
            topics.entry(&*own.topic).or_default().push((id, own));
        }
    }
    topics.retain(|name, all| match subject.scope {
        Scope::Cluster => true,
        Scope::Topic(only) => *name == only,
        Scope::Broker(only) => all.iter().any(|(id, _)| *id == only),
    });
    found.extend(topics.into_iter().map(|(name, all)| inherited(name, &all)));
    found
}

fn clauses(all: &[&Difference]) -> String {
    let shown = |value: &str| match value {
        "" => "none".to_owned(),
        _ => quote(value),
    };
    let texts = all.iter().take(EXAMPLES_MAX).map(|own| {
        let (key, in_force, logged) = (quote(&own.key), shown(&own.in_force), shown(&own.logged));
        format!("{key} is {in_force} instead of {logged}")
    });
    let more = if all.len() > EXAMPLES_MAX {
        "; and more"
    } else {
        ""
    };
    Vec::from_iter(texts).join("; ") + more
}

fn inherited(topic: &str, all: &[(i32, &Difference)]) -> Finding {
    let mut brokers = Vec::from_iter(all.iter().map(|(id, _)| *id));
    brokers.dedup();
    let by_key = BTreeMap::from_iter(all.iter().map(|(_, own)| (&own.key, *own)));
    let differences = Vec::from_iter(by_key.into_values());
    let text = format!(
        "{} {} {} other settings to topic {} than the metadata has: {}.",
        form(brokers.len(), "Broker", "Brokers"),
        examples(&brokers, brokers.len()),
        form(brokers.len(), "applies", "apply"),
        quote(topic),
        clauses(&differences)
    );
    // The controller ignores the removal of a key that it lacks, and a value that it has already.
    let resource = ConfigResource::topic(topic);
    let extra = differences.iter().filter(|own| own.logged.is_empty());
    let actions = Vec::from_iter(extra.flat_map(|own| {
        let set = Action::SetConfig(resource.clone(), own.key.clone(), own.default.clone());
        [
            set,
            Action::DeleteConfigs(resource.clone(), vec![own.key.clone()]),
        ]
    }));
    let advice = match actions.is_empty() {
        true => "Give the key another value with kafka-configs.sh, and then the right one.",
        false => {
            "A broker can inherit the settings of a deleted topic of that name, and a short \
             retention then erases messages. Set each key to its default, and then remove it:"
        }
    };
    Finding {
        brokers,
        topics: vec![topic.into()],
        remedies: actions.into_iter().map(Into::into).collect(),
        ..Finding::of(Check::SettingDiverged, text, advice)
    }
}

/// The largest step towards a number of threads that the broker has refused.
fn step(own: &Difference) -> Option<u32> {
    let (now, wanted): (u32, u32) = (own.in_force.parse().ok()?, own.logged.parse().ok()?);
    let step = wanted.clamp(now / 2, now.saturating_mul(2));
    (THREADS.contains(&&*own.key) && step != wanted).then_some(step)
}

fn refused(id: i32, all: &[&Difference]) -> Option<Finding> {
    let steps = Vec::from_iter(all.iter().filter_map(|own| Some((*own, step(own)?))));
    let mut all = all.to_vec();
    all.sort_by_key(|own| step(own).is_none());
    all.first()?;
    let text = format!(
        "Broker {id} applies other settings than the metadata has: {}.",
        clauses(&all)
    );
    let cure = match steps.first() {
        Some((own, _)) => format!(
            "One change may only double or halve {}. The command below makes a step that the \
             broker accepts. Go on to {} in such steps, and put that value into the broker's \
             file, or the next restart repeats the refusal:",
            own.key,
            quote(&own.logged)
        ),
        None => {
            "Its log names the key: search for \"Error updating\" or \"could not be applied\", \
                 and correct that key with kafka-configs.sh."
                .to_owned()
        }
    };
    let advice = format!(
        "A broker that refuses one dynamic setting applies none, so the retention of its file can \
         erase messages. {cure}"
    );
    let resource = ConfigResource::broker(NodeId(id));
    let actions = steps.iter().map(|(own, step)| {
        Action::SetConfig(resource.clone(), own.key.clone(), step.to_string()).into()
    });
    Some(Finding {
        brokers: vec![id],
        remedies: actions.collect(),
        ..Finding::of(Check::SettingDiverged, text, &advice)
    })
}
