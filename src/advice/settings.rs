//! Advice on dynamic settings of brokers that have no effect, or that block Kafka's tool.

use super::check::Check;
use super::finding::Finding;
use super::remedy::Action;
use super::subject::Subject;
use crate::controller::configs::own;
use crate::controller::configs::releases::{has_kafka_3, why_unreadable};
use crate::image::{ConfigResource, Image};
use crate::keys::{self, BROKER, Mode};
use crate::types::format::{examples, list};
use crate::types::quote;

pub(super) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let found = [invalid, not_dynamic, tool_blocked].map(|it| it(subject.image()));
    found.into_iter().flatten()
}

/// A resource, a key and its value.
type Setting<'a> = (ConfigResource, &'a str, &'a str);

/// The defaults, and the settings of each registered broker.
fn settings(image: &Image) -> impl Iterator<Item = Setting<'_>> {
    let brokers = image.brokers().keys().map(|id| ConfigResource::broker(*id));
    let resources = [ConfigResource::all_brokers()].into_iter().chain(brokers);
    resources.flat_map(|resource| {
        let pairs = image.config(&resource).into_iter().flat_map(|it| it.iter());
        pairs.map(move |(key, value)| (resource.clone(), key, value))
    })
}

fn listed(settings: &[Setting<'_>]) -> String {
    let texts = settings.iter().map(|(resource, key, value)| {
        let owner = match &*resource.name {
            "" => "all brokers".to_owned(),
            id => format!("broker {id}"),
        };
        match keys::is_secret(BROKER, key) {
            true => format!("{key} of {owner}"),
            false => format!("{key}={} of {owner}", quote(value)),
        }
    });
    examples(&Vec::from_iter(texts), settings.len())
}

fn invalid(image: &Image) -> Option<Finding> {
    let found = settings(image).filter(|it| why_unreadable(image, it.1, it.2).is_some());
    let found = Vec::from_iter(found);
    let text = format!("An invalid value has no effect: {}.", listed(&found));
    let advice = "The file or the default counts instead, such as a retention of 7 days. Set a \
                  valid value with kafka-configs.sh.";
    (!found.is_empty()).then(|| Finding::advice(Check::SettingInvalid, text, advice))
}

fn not_dynamic(image: &Image) -> Option<Finding> {
    let is_read_only = |key| keys::find(key).is_some_and(|it| it.mode == Mode::ReadOnly);
    let found = Vec::from_iter(settings(image).filter(|it| is_read_only(it.1)));
    let text = format!(
        "A key that cannot change at runtime has no effect: {}.",
        listed(&found)
    );
    let advice = "Put the key into the brokers' files, and remove the dynamic value with \
                  kafka-configs.sh --delete-config. The tool of Kafka 3.9 removes the value with \
                  any other change instead.";
    (!found.is_empty()).then(|| Finding::advice(Check::SettingNotDynamic, text, advice))
}

fn tool_blocked(image: &Image) -> Option<Finding> {
    let defaults = image.config(&ConfigResource::all_brokers())?.iter();
    let masked = Vec::from_iter(defaults.filter(|it| it.0.starts_with(own::PREFIX)));
    if masked.is_empty() || !has_kafka_3(image) {
        return None;
    }
    let text = format!(
        "Brokers mask {}, so kafka-configs.sh of Kafka 3.9 changes no other default through them.",
        list(masked.iter().map(|it| it.0))
    );
    let movable = masked.iter().filter(|(key, value)| {
        own::is_apart(image, key) && why_unreadable(image, key, value).is_none()
    });
    let remedies = Vec::from_iter(movable.map(|&(key, value)| {
        Action::SetConfig(own::APART.clone(), key.to_owned(), value.to_owned()).into()
    }));
    let mut advice = "Put these keys into the controllers' files, restart the controllers, and \
                      remove all of the keys with one --delete-config."
        .to_owned();
    if !remedies.is_empty() {
        advice += " Or set a key again while kraftd leads, which hides the key from brokers:";
    }
    Some(Finding {
        remedies,
        ..Finding::advice(Check::ConfigsToolBlocked, text, &advice)
    })
}
