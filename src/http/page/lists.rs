//! The tables of configurations, features, quotas, ACLs, users and tokens. Secrets are neither
//! shown nor searched.

use maud::Markup;

use super::parts::{Page, Size, Table, config_value, optional, text};
use crate::image::configs::TOPIC;
use crate::observe::names;
use crate::observe::secrets::{REDACTED, is_secret_config};
use crate::types::MetadataVersion;
use crate::types::features::METADATA_VERSION;
use crate::types::format::{clock, number};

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
        ["Type|dim wide", "Name|name", "Key|mono", "Value|mono"],
    );
    table.render(page, found, |(kind, name, key, value)| {
        let value = if is_secret_config(kind, key) {
            REDACTED
        } else {
            value
        };
        let name = match (kind, name) {
            (TOPIC, _) => page.topic_link(name),
            (_, "") => text("all brokers"),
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
    let table = Table::new("Features", Size::Fixed, ["Name|mono", "Level|n", "Release"]);
    table.render(page, page.image.features().iter(), |(name, level)| {
        let release = MetadataVersion::from_level(level).filter(|_| name == METADATA_VERSION);
        [
            text(name),
            text(level),
            optional(release.map(MetadataVersion::name)),
        ]
    })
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
    let table = Table::new("Quotas", size, ["Entity|name", "Key|mono", "Value|n"]);
    table.render(page, found, |(entity, (key, value))| {
        let value = if value.fract() == 0.0 {
            number(value)
        } else {
            value.to_string()
        };
        [names::quota_entity(entity), key.clone(), value].map(text)
    })
}

pub(super) fn acls(page: &Page<'_>, size: Size) -> Markup {
    let matches = page.matcher();
    let found = page
        .image
        .acls()
        .in_order()
        .filter(|it| matches(&it.principal) || matches(&it.resource_name));
    let columns = [
        "Principal|name",
        "Permission|name",
        "Resource|name",
        "Pattern|dim",
        "Host|mono wide",
    ];
    Table::new("ACLs", size, columns).render(page, found, |it| {
        let (permission, operation) = (
            names::acl_permission(it.permission_type),
            names::acl_operation(it.operation),
        );
        let kind = names::acl_resource_type(it.resource_type).to_lowercase();
        [
            it.principal.clone(),
            format!("{permission} {operation}").to_lowercase(),
            format!("{kind} {}", it.resource_name),
            names::acl_pattern_type(it.pattern_type).to_lowercase(),
            it.host.clone(),
        ]
        .map(text)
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
        [text(id), text(clock(it.expires_at, page.facts.now))]
    })
}
