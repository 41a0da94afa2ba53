//! The tables of configurations, features, quotas, users and tokens. Secrets are neither
//! shown nor searched.

use std::collections::BTreeMap;

use kraftd_core::controller::configs::own::PLACEHOLDER_BROKER;
use kraftd_core::image::configs::{BROKER, TOPIC};
use kraftd_core::types::features::{KRAFT_VERSION, METADATA_VERSION};
use kraftd_core::types::format::{clock, number};
use kraftd_core::types::{MetadataVersion, NodeId};
use maud::{Markup, html};

use super::parts::{Page, Size, Table, config_value, optional, text};
use super::verdict;
use crate::observer::tree::names;
use crate::observer::tree::secrets::{REDACTED, is_secret_config};

pub(super) fn configs(page: &Page<'_>, size: Size) -> Markup {
    let matches = page.matcher();
    let all = page
        .image
        .configs()
        .flat_map(|(kind, name, map)| map.iter().map(move |(key, value)| (kind, name, key, value)));
    // A search lists topics in their own table.
    let has_name = |kind| kind != TOPIC || size == Size::Full;
    let found =
        all.filter(|(kind, name, key, _)| matches(key) || (has_name(*kind) && matches(name)));
    let table = Table::new(
        "Configs",
        size,
        [
            "Type|dim wide",
            "Name|name",
            "Config|mono",
            "Value|mono value",
        ],
    );
    table.render(page, found, |(kind, name, key, value)| {
        let value = if is_secret_config(kind, key) {
            REDACTED
        } else {
            value
        };
        let name = match (kind, name) {
            (TOPIC, _) => page.topic_link(name),
            (BROKER, _) if name.is_empty() || name == PLACEHOLDER_BROKER.name => {
                text("all brokers")
            }
            (BROKER, _) => {
                let is_broker = |id: &i32| page.image.broker(NodeId(*id)).is_some();
                let id = name.parse().ok().filter(is_broker);
                id.map_or_else(|| text(name), |id| page.broker_link(id))
            }
            _ => text(name),
        };
        [
            text(names::config_kind(kind).to_lowercase()),
            name,
            text(key),
            config_value(key, value),
        ]
    })
}

pub(super) fn features(page: &Page<'_>) -> Markup {
    let levels = page.image.features().iter();
    let levels = levels.map(|(name, level)| (name.to_owned(), level));
    let mut levels = BTreeMap::from_iter(levels);
    // kraft.version is not a record of the metadata, so an earlier state does not have it.
    if !page.is_past()
        && let Ok(level) = i16::try_from(page.facts.status.kraft_version)
    {
        levels.insert(KRAFT_VERSION.to_owned(), level);
    }

    let table = Table::new("Features", Size::Fixed, ["Name|mono", "Level|n", "Release"]);
    let table = table.render(page, levels, |(name, level)| {
        let release = if name == METADATA_VERSION {
            MetadataVersion::from_level(level)
        } else {
            None
        };
        [
            text(name),
            text(level),
            optional(release.map(MetadataVersion::name)),
        ]
    });
    html! { (upgrade(page)) (table) }
}

/// Whether `metadata.version` can be upgraded.
fn upgrade(page: &Page<'_>) -> Markup {
    let Some(all) = page.verdict.as_ref().map(|it| it.findings().iter()) else {
        return Markup::default();
    };
    let found = Vec::from_iter(all.filter(|it| it.check.is_about_upgrade()));
    html! {
        ul.findings.box aria-label="Upgrade" {
            @for finding in &found { (verdict::item(page, finding)) }
            @if found.is_empty() {
                li { "No upgrade: no registered node supports a newer " (METADATA_VERSION) "." }
            }
        }
    }
}

pub(super) fn quotas(page: &Page<'_>, size: Size) -> Markup {
    let matches = page.matcher();
    let all = page
        .image
        .quotas()
        .iter()
        .flat_map(|(entity, values)| values.iter().map(move |it| (entity, it)));
    let found = all.filter(|(entity, (key, _))| {
        matches(key) || entity.values().flatten().any(|it| matches(it))
    });
    let table = Table::new("Quotas", size, ["Entity|name", "Config|mono", "Value|n"]);
    table.render(page, found, |(entity, (key, value))| {
        let value = if value.fract() == 0.0 {
            number(value)
        } else {
            value.to_string()
        };
        [names::quota_entity(entity), key.clone(), value].map(text)
    })
}

pub(super) fn users(page: &Page<'_>, size: Size) -> Markup {
    let matches = page.matcher();
    let found = page.image.scram().keys().filter(|(user, _)| matches(user));
    let table = Table::new("Users", size, ["Name|name", "Mechanism"]);
    table.render(page, found, |(user, mechanism)| {
        [text(user), text(names::scram_mechanism(*mechanism))]
    })
}

pub(super) fn tokens(page: &Page<'_>) -> Markup {
    let matches = page.matcher();
    let found = page.image.tokens().iter().filter(|(id, _)| matches(id));
    let table = Table::new("Delegation tokens", Size::Full, ["Id|mono", "Expires"]);
    table.render(page, found, |(id, it)| {
        [text(id), text(clock(it.expires_at, page.facts.seen.now))]
    })
}
