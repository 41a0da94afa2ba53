//! The values by which a search finds a change, whose sentence may round, shorten or omit them. The
//! page's tables show and find configs and quotas in the same forms.

use kraftd_core::image::{Endpoint, QuotaEntity};
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::format::{as_duration, duration, number};
use kraftd_core::types::{MetadataVersion, Uuid};
use kraftd_diagnosis::access::describe_acl;

use super::{Change, Pair};

/// A retention from this value on is also shown rounded to larger units. A shorter one is easy to
/// read in milliseconds.
const ROUNDED_MS_MIN: u64 = 60_000;

impl Change {
    /// The names and the whole values of the entry, before and after the change. Secrets are as
    /// masked as in the change.
    pub fn searched_values(&self) -> Vec<String> {
        let mut all = Vec::new();
        match self {
            Self::Feature(name, levels) => {
                all.push(name.clone());
                all.extend(levels.iter().map(|level| format!("{name}={level}")));
                if name == METADATA_VERSION {
                    let releases = levels.iter().map(|level| MetadataVersion(*level).name());
                    all.extend(releases.map(|release| format!("{name}={release}")));
                }
            }
            Self::Topic(name, definitions) => {
                all.push(name.clone());
                let configs = definitions.iter().flat_map(|topic| &topic.configs);
                all.extend(configs.flat_map(|(key, value)| searchable_config(key, value)));
            }
            Self::Config(config) => {
                let key = &config.key;
                all.extend([config.resource.name.clone(), key.clone()]);
                all.extend(
                    config
                        .values
                        .iter()
                        .flat_map(|value| searchable_config(key, value)),
                );
            }
            Self::Quota(entity, key, values) => {
                all.extend(quota_names(entity));
                all.push(key.clone());
                for value in values.iter() {
                    all.extend([format!("{key}={value}"), shown_quota(*value)]);
                }
            }
            Self::Acl(_, acls) => {
                for acl in acls.iter() {
                    all.extend([acl.principal.clone(), acl.resource_name.clone()]);
                    all.push(describe_acl(acl));
                }
            }
            Self::Scram((user, _), _) => all.push(format!("User:{user}")),
            Self::Broker(_, states) => {
                if let Some(broker) = added_or_removed(states) {
                    all.extend(addresses(&broker.endpoints).chain(broker.rack.clone()));
                }
            }
            Self::Controller(_, states) => {
                if let Some(controller) = added_or_removed(states) {
                    all.extend(addresses(&controller.endpoints));
                }
            }
            _ => {}
        }
        all
    }

    /// The id of the topic that was created or deleted. The brokers' logs often name only that.
    pub fn topic_id(&self) -> Option<Uuid> {
        match self {
            Self::Topic(_, definitions) => definitions.iter().next().map(|topic| topic.id),
            _ => None,
        }
    }
}

/// The entry that was added or removed. `None` for a modified entry, whose changed fields are
/// already in the searchable sentence.
fn added_or_removed<T>(states: &Pair<T>) -> Option<&T> {
    states.before.as_ref().xor(states.after.as_ref())
}

/// A config as `key=value`; a time also in larger units.
fn searchable_config(key: &str, value: &str) -> impl Iterator<Item = String> {
    let with_time = config_time(key, value).map(|time| format!("{key}={time}"));
    std::iter::once(format!("{key}={value}")).chain(with_time)
}

fn addresses(endpoints: &[Endpoint]) -> impl Iterator<Item = String> {
    let addresses = endpoints.iter().map(Endpoint::address);
    addresses.map(|address| address.to_string())
}

/// The names in a quota's entity. A user also appears as a principal, as in ACLs.
pub fn quota_names(entity: &QuotaEntity) -> Vec<String> {
    let mut names = Vec::new();
    for (kind, name) in entity.iter() {
        // A default has no name.
        let Some(name) = name else { continue };
        names.push(name.clone());
        if kind == "user" {
            names.push(format!("User:{name}"));
        }
    }
    names
}

/// The value of a quota as the page shows it.
pub fn shown_quota(value: f64) -> String {
    if value.fract() == 0.0 {
        number(value)
    } else {
        value.to_string()
    }
}

/// The value of a config in larger units, if it is a time.
pub fn config_time(key: &str, value: &str) -> Option<String> {
    let exact = as_duration(key, value);
    if exact.is_some() || !key.ends_with("retention.ms") {
        return exact;
    }

    // A retention that is not round often has the wrong unit, such as the seconds of a week.
    let ms = value.parse().ok().filter(|ms| *ms >= ROUNDED_MS_MIN);
    ms.map(duration)
}
