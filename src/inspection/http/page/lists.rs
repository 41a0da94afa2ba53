//! The tables of configurations, features, quotas, users and tokens. Secrets are neither
//! shown nor searched.

use std::collections::BTreeMap;

use kraftd_core::controller::configs::own::PLACEHOLDER_BROKER;
use kraftd_core::image::configs::{BROKER, TOPIC};
use kraftd_core::types::features::{KRAFT_VERSION, METADATA_VERSION};
use kraftd_core::types::format::clock;
use kraftd_core::types::{MetadataVersion, NodeId};
use maud::{Html, html};

use super::request::Page;
use super::search::Values;
use super::table::{Size, Table};
use super::words::{config_value, optional, text};
use super::{undo, verdict};
use crate::inspection::history::change::{Change, quota_names, shown_quota};
use crate::inspection::tree::names;
use crate::inspection::tree::secrets::{REDACTED, is_secret_config};

/// One config of one resource, as the table shows it.
struct ConfigRow<'a> {
    kind: i8,
    resource: &'a str,
    key: &'a str,
    value: &'a str,
}

impl ConfigRow<'_> {
    fn kind_name(&self) -> String {
        names::config_kind(self.kind).to_lowercase()
    }

    fn resource_name(&self) -> &str {
        let is_default = self.resource.is_empty() || self.resource == PLACEHOLDER_BROKER.name;
        if self.kind == BROKER && is_default {
            "all brokers"
        } else {
            self.resource
        }
    }

    fn describe(&self, values: &mut Values<'_>) {
        let kind = self.kind_name();
        values.name(self.resource_name());
        values.name(self.key);
        values.add(format_args!("{kind} {}", self.resource_name()));
        values.add(kind);
        values.config(self.key, self.value);
    }

    fn resource_link(&self, page: &Page<'_>) -> Html {
        let is_broker = |id: &i32| page.image.broker(NodeId(*id)).is_some();
        match (self.kind, self.resource.parse().ok().filter(is_broker)) {
            (TOPIC, _) => page.topic_link(self.resource),
            (BROKER, Some(id)) => page.broker_link(id),
            _ => text(self.resource_name()),
        }
    }

    /// The time of the last change with a link to its undo, if the node keeps that event.
    fn last_change(&self, page: &Page<'_>) -> Option<Html> {
        let event = page.earlier_events().find(|event| {
            matches!(&event.change, Change::Config(config) if config.key == self.key
                && config.resource.kind == self.kind
                && config.resource.name == self.resource)
        })?;
        let time = clock(event.time, page.now);
        Some(html! { (time) " " (undo::link_of_event(event)) })
    }
}

pub(super) fn configs(page: &Page<'_>, size: Size) -> Html {
    let rows = page.image.configs().flat_map(|(kind, resource, values)| {
        values.iter().map(move |(key, value)| ConfigRow {
            kind,
            resource,
            key,
            value: if is_secret_config(kind, key) {
                REDACTED
            } else {
                value
            },
        })
    });

    let columns = [
        "Type|dim wide",
        "Name|name",
        "Config|mono",
        "Value|mono value",
        "Changed|name dim wide sparse",
    ];
    let table = Table::new("Configs", size, columns).keyed_by(3);
    table.render_found(page, rows, ConfigRow::describe, |row| {
        [
            text(row.kind_name()),
            row.resource_link(page),
            text(row.key),
            config_value(row.key, row.value),
            optional(row.last_change(page)),
        ]
    })
}

pub(super) fn features(page: &Page<'_>, size: Size) -> Html {
    let levels = page.image.features().iter();
    let levels = levels.map(|(name, level)| (name.to_owned(), level));
    let mut levels = BTreeMap::from_iter(levels);
    // kraft.version is not a record of the metadata, so an earlier state does not have it.
    if !page.is_past()
        && let Ok(level) = i16::try_from(page.facts.status.kraft_version)
    {
        levels.insert(KRAFT_VERSION.to_owned(), level);
    }

    let rows = levels.into_iter().map(|(name, level)| {
        let version = match name.as_str() {
            METADATA_VERSION => MetadataVersion::from_level(level),
            _ => None,
        };
        (name, level, version.map(MetadataVersion::name))
    });
    Table::new("Features", size, ["Name|mono", "Level|n", "Release"]).render_found(
        page,
        rows,
        |(name, level, release), values| {
            values.name(name);
            values.add(format_args!("feature {name}={level}"));
            values.add(level);
            values.add_all(release.map(|release| format!("{name}={release}")));
        },
        |(name, level, release)| [text(name), text(level), optional(release)],
    )
}

/// Renders the findings about an upgrade of `metadata.version`, or a line that there is none.
/// Nothing for an earlier state.
pub(super) fn upgrade_findings(page: &Page<'_>) -> Html {
    let Some(sick_broker) = &page.verdict else {
        return Html::default();
    };

    let all = sick_broker.findings().iter();
    let found = Vec::from_iter(all.filter(|finding| finding.check.is_about_upgrade()));
    html! {
        ul.findings.box aria-label="Upgrade" {
            @for finding in &found { (verdict::finding_item(page, finding)) }
            @if found.is_empty() {
                li { "No upgrade: no registered node supports a newer " (METADATA_VERSION) "." }
            }
        }
    }
}

pub(super) fn quotas(page: &Page<'_>, size: Size) -> Html {
    let quotas = page.image.quotas().iter();
    let rows = quotas
        .flat_map(|(entity, values)| values.iter().map(move |(key, value)| (entity, key, *value)));

    let table = Table::new("Quotas", size, ["Entity|name", "Config|mono", "Value|n"]).keyed_by(2);
    table.render_found(
        page,
        rows,
        |(entity, key, value), values| {
            for name in quota_names(entity) {
                values.name(name);
            }
            values.add(names::quota_entity(entity));
            values.config(key, &value.to_string());
            values.config(key, &shown_quota(*value));
            // `kafka-configs.sh` and the history print a whole number as `1048576.0`.
            values.config(key, &format!("{value:?}"));
        },
        |(entity, key, value)| {
            [names::quota_entity(entity), key.clone(), shown_quota(value)].map(text)
        },
    )
}

pub(super) fn users(page: &Page<'_>, size: Size) -> Html {
    let keys = page.image.scram().keys();
    let rows = keys.map(|(user, mechanism)| (user, names::scram_mechanism(*mechanism)));

    let table = Table::new("Users", size, ["Name|name", "Mechanism"]).keyed_by(2);
    table.render_found(
        page,
        rows,
        |(user, mechanism), values| {
            values.name(user);
            // ACLs and requesters name a user as a principal.
            values.name(format_args!("User:{user}"));
            values.add(mechanism);
        },
        |(user, mechanism)| [text(user), text(mechanism)],
    )
}

pub(super) fn tokens(page: &Page<'_>, size: Size) -> Html {
    let table = Table::new("Delegation tokens", size, ["Id|mono", "Expires"]).in_view("tokens");
    table.render_found(
        page,
        page.image.tokens().iter(),
        |(id, _), values| {
            values.name(id);
            values.add(format_args!("token {id}"));
        },
        |(id, token)| [text(id), text(clock(token.expires_at, page.now))],
    )
}
