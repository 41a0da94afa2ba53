//! Changes of configurations and of feature levels (KIP-339, KIP-584, KIP-778).
//!
//! * A resource that fails keeps its configuration. One that succeeds exists, and has exactly the
//!   requested values: AlterConfigs replaces all keys,
//!   IncrementalAlterConfigs only the named ones.
//! * Feature levels change all or not at all. A higher level needs an upgrade and a lower one a
//!   downgrade, all registered nodes must support it, and no downgrade may drop metadata.
//!
//! The invariant does not know which values are valid, so it never says that a change must succeed.

use std::collections::BTreeMap;

use kafka_protocol::messages::{self as km, incremental_alter_configs_request::AlterableConfig};
use kraftd_core::controller::{Reply, Request};
use kraftd_core::image::configs::TOPIC;
use kraftd_core::image::{ConfigResource, Image};
use kraftd_core::types::features::{ELR_VERSION, KRAFT_VERSION, METADATA_VERSION};

use super::Decision;
use super::model;

/// The levels of `metadata.version` that have changed the metadata.
const CHANGES: [i16; 11] = [7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33];

type Values<'a> = BTreeMap<&'a str, &'a str>;

fn values<'a>(image: &'a Image, (kind, name): (i8, &str)) -> Values<'a> {
    let name = name.to_owned();
    let config = image.config(&ConfigResource { kind, name });
    config.into_iter().flat_map(|it| it.iter()).collect()
}

/// `due` is `None` if the resource has failed.
fn check(it: &mut Decision<'_>, resource: (i8, &str), due: Option<Values<'_>>) {
    let exists = resource.0 != TOPIC || it.before.topic_by_name(resource.1).is_some();
    let (old, new) = (values(it.before, resource), values(it.after, resource));
    invariant!(
        new == *due.as_ref().unwrap_or(&old) && (exists || due.is_none()),
        "{resource:?} goes from {old:?} to {new:?} instead of {due:?}"
    );
    if new != old {
        it.count("configuration changed");
    }
}

fn apply<'a>(values: &mut Values<'a>, change: &'a AlterableConfig, after: &Values<'a>) {
    let (key, value) = (change.name.as_str(), change.value.as_deref());
    let new = match change.config_operation {
        0 => value,
        1 => None,
        operation => {
            let items = |list: Option<&'a str>| list.unwrap_or_default().split(',');
            let list = after.get(key).copied();
            let mut named = items(value).filter(|it| !it.is_empty());
            let mut kept = items(values.get(key).copied()).filter(|it| !it.is_empty());
            invariant!(
                named.all(|item| items(list).any(|it| it == item) == (operation == 2))
                    && kept.all(|item| items(list).chain(items(value)).any(|it| it == item)),
                "{change:?} results in {list:?}"
            );
            list
        }
    };
    match new {
        Some(new) => values.insert(key, new),
        None => values.remove(key),
    };
}

fn features(it: &mut Decision<'_>, request: &km::UpdateFeaturesRequest) {
    let updates = request.feature_updates.iter();
    let updates = BTreeMap::from_iter(updates.map(|it| (it.feature.as_str(), it)));
    for (name, update) in updates {
        let (new, is_upgrade) = (update.max_version_level, update.upgrade_type == 1);
        let old = match name {
            KRAFT_VERSION => new,
            _ => it.before.features().level(name),
        };
        let brokers = it.before.brokers().values().map(|it| &it.features);
        let mut nodes = brokers.chain(it.before.controllers().values().map(|it| &it.features));
        let supports =
            |range: Option<&(i16, i16)>| range.map_or(new == 0, |it| it.0 <= new && new <= it.1);
        let drops = |level: &i16| name == METADATA_VERSION && new < *level && *level <= old;
        invariant!(
            (1..=3).contains(&update.upgrade_type)
                && (new == old || is_upgrade == (new > old))
                && nodes.all(|features| supports(features.get(name)))
                && !CHANGES.iter().any(drops)
                && (request.validate_only
                    || name == KRAFT_VERSION
                    || it.after.features().level(name) == new),
            "{update:?} is accepted at level {old}"
        );
    }
    invariant!(
        it.after.features().level(ELR_VERSION) == 0 || model::level(it.after) >= 23,
        "{request:?} leaves ELR without its records"
    );
}

pub(super) fn holds(it: &mut Decision<'_>, request: &Request, reply: &Reply) {
    match (request, reply) {
        (Request::AlterConfigs(request), Reply::AlterConfigs(reply)) if !request.validate_only => {
            for named in &request.resources {
                let resource = (named.resource_type, named.resource_name.as_str());
                let mut results = reply.responses.iter().filter(|it| it.error_code == 0);
                let is_done = results.any(|it| (it.resource_type, &*it.resource_name) == resource);
                let configs = named.configs.iter();
                let configs = BTreeMap::from_iter(configs.map(|it| (&*it.name, &it.value)));
                let due = configs
                    .iter()
                    .filter_map(|(key, it)| Some((*key, it.as_deref()?)));
                check(it, resource, is_done.then(|| due.collect()));
            }
        }
        (Request::IncrementalAlterConfigs(request), Reply::IncrementalAlterConfigs(reply))
            if !request.validate_only =>
        {
            for named in &request.resources {
                let resource = (named.resource_type, named.resource_name.as_str());
                let mut results = reply.responses.iter().filter(|it| it.error_code == 0);
                let is_done = results.any(|it| (it.resource_type, &*it.resource_name) == resource);
                let (mut due, after) = (values(it.before, resource), values(it.after, resource));
                // Only the last operation on a key counts.
                let changes = named.configs.iter().filter(|_| is_done);
                let changes = BTreeMap::from_iter(changes.map(|it| (&*it.name, it)));
                for change in changes.into_values() {
                    apply(&mut due, change, &after);
                }
                check(it, resource, is_done.then_some(due));
            }
        }
        (Request::UpdateFeatures(request), Reply::UpdateFeatures(reply)) => {
            match reply.error_code {
                0 => features(it, request),
                _ => invariant!(it.records.is_empty(), "{reply:?} after {:?}", it.records),
            }
        }
        _ => {}
    }
}
