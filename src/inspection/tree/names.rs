//! Kafka's names of numeric codes and entities, and their parsers.

use kraftd_core::controller::security::authorize;
use kraftd_core::image::{QuotaEntity, configs};
use kraftd_core::types::{OneLine, SecurityProtocol};

/// The types of config resources, as (code, name).
const CONFIG_KINDS: [(i8, &str); 5] = [
    (configs::TOPIC, "TOPIC"),
    (configs::BROKER, "BROKER"),
    (8, "BROKER_LOGGER"),
    (configs::CLIENT_METRICS, "CLIENT_METRICS"),
    (configs::GROUP, "GROUP"),
];

/// The type of a configuration resource, as in `TOPIC:foo`; an unknown type as `TYPE_` and its
/// number.
pub(crate) fn config_kind(kind: i8) -> String {
    name_in(&CONFIG_KINDS, kind).unwrap_or_else(|| format!("TYPE_{kind}"))
}

/// The node name of a configuration resource. An empty name means the default of the type.
pub(crate) fn config_resource(kind: i8, name: &str) -> String {
    let kind = config_kind(kind);
    match name {
        "" => kind,
        _ => format!("{kind}:{name}"),
    }
}

/// Parses the result of [`config_resource`] to (type, name).
pub(crate) fn parse_config_resource(node: &str) -> Option<(i8, &str)> {
    let (kind, name) = node.split_once(':').unwrap_or((node, ""));
    let number = match CONFIG_KINDS.iter().find(|(_, known)| *known == kind) {
        Some((number, _)) => *number,
        None => kind.strip_prefix("TYPE_")?.parse().ok()?,
    };
    Some((number, name))
}

/// The node name of a finalized feature other than `metadata.version`.
pub(crate) fn finalized(feature: &str) -> String {
    format!("finalized_{feature}")
}

/// The name of the default entity of a type.
const DEFAULT_ENTITY: &str = "<default>";

/// The node name of a quota's entity: `clientId(a)_user(b)`.
pub(crate) fn quota_entity(entity: &QuotaEntity) -> String {
    let parts = entity.iter().map(|(kind, name)| {
        let name = match name {
            None => DEFAULT_ENTITY.to_owned(),
            Some(name) if name == DEFAULT_ENTITY => format!("\\{name}"),
            Some(name) => escape(name),
        };
        match kind.as_str() {
            "client-id" => format!("clientId({name})"),
            other => format!("{other}({name})"),
        }
    });
    parts.collect::<Vec<_>>().join("_")
}

fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if matches!(c, '\\' | '(' | ')') {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}

/// Parses the result of [`quota_entity`].
pub(crate) fn parse_quota_entity(node: &str) -> Option<QuotaEntity> {
    let mut entity = QuotaEntity::new();
    let mut rest = node;
    loop {
        let (kind, after) = rest.split_once('(')?;
        let kind = match kind {
            "clientId" => "client-id",
            other => other,
        };
        let (name, after) = read_name(after)?;
        entity.insert(kind.to_owned(), name);

        if after.is_empty() {
            return Some(entity);
        }
        rest = after.strip_prefix('_')?;
    }
}

/// The name up to the closing parenthesis, `None` for the default entity, and the text after it.
fn read_name(text: &str) -> Option<(Option<String>, &str)> {
    let mut name = String::new();
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '\\' => name.push(chars.next()?.1),
            ')' => {
                let is_default = &text[..at] == DEFAULT_ENTITY;
                let name = (!is_default).then_some(name);
                return Some((name, &text[at + 1..]));
            }
            c => name.push(c),
        }
    }
    None
}

/// The SCRAM mechanisms, as (id, name).
pub(crate) const SCRAM_MECHANISMS: [(i8, &str); 2] = [(1, "SCRAM-SHA-256"), (2, "SCRAM-SHA-512")];

/// The name of a SCRAM mechanism.
pub(crate) fn scram_mechanism(number: i8) -> String {
    name_in(&SCRAM_MECHANISMS, number).unwrap_or_else(|| number.to_string())
}

fn name_in(names: &[(i8, &str)], number: i8) -> Option<String> {
    let (_, name) = names.iter().find(|(known, _)| *known == number)?;
    Some((*name).to_owned())
}

/// The name of a code in an ACL. A code that is unknown, or that only a filter for ACLs can have,
/// is shown as its number.
fn acl_code(name: &str, number: i8) -> String {
    match name {
        "UNKNOWN" | "ANY" | "MATCH" => number.to_string(),
        _ => name.to_owned(),
    }
}

/// The type of the resource of an access control entry.
pub(crate) fn acl_resource_type(number: i8) -> String {
    acl_code(authorize::resource_type_name(number), number)
}

/// The pattern type of an access control entry.
pub(crate) fn acl_pattern_type(number: i8) -> String {
    acl_code(authorize::pattern_type_name(number), number)
}

/// The operation of an access control entry.
pub(crate) fn acl_operation(number: i8) -> String {
    acl_code(authorize::operation_name(number), number)
}

/// The permission type of an access control entry.
pub(crate) fn acl_permission(number: i8) -> String {
    acl_code(authorize::permission_name(number), number)
}

/// The name of a security protocol.
pub(crate) fn security_protocol(number: i16) -> String {
    let mut protocols = SecurityProtocol::ALL.into_iter();
    let known = protocols.find(|protocol| protocol.id() == number);
    known.map_or_else(|| number.to_string(), |protocol| protocol.name().to_owned())
}

/// Escapes a text from the cluster, see [`OneLine`].
#[must_use]
pub fn one_line(text: &str) -> String {
    OneLine(text).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entity(parts: &[(&str, Option<&str>)]) -> QuotaEntity {
        let parts = parts.iter();
        parts
            .map(|(kind, name)| ((*kind).to_owned(), name.map(str::to_owned)))
            .collect()
    }

    #[test]
    fn quota_entity_names_parsed_back() {
        let cases = [
            (entity(&[("user", Some("a"))]), "user(a)"),
            (entity(&[("user", None)]), "user(<default>)"),
            (entity(&[("user", Some("<default>"))]), r"user(\<default>)"),
            (entity(&[("ip", Some("10.0.0.1"))]), "ip(10.0.0.1)"),
            (
                entity(&[("user", Some(r"(x)\")), ("client-id", Some("y)_user("))]),
                r"clientId(y\)_user\()_user(\(x\)\\)",
            ),
            (
                entity(&[("user", Some("")), ("client-id", None)]),
                "clientId(<default>)_user()",
            ),
        ];
        for (entity, name) in cases {
            assert_eq!(quota_entity(&entity), name);
            assert_eq!(parse_quota_entity(name), Some(entity));
        }
        for bad in [
            "", "user", "user(", "user(a", "user(a)x", "user(a)_", r"user(a\",
        ] {
            assert_eq!(parse_quota_entity(bad), None, "{bad}");
        }
    }

    #[test]
    fn config_resource_names_parsed_back() {
        for (kind, name, node) in [
            (configs::TOPIC, "a", "TOPIC:a"),
            (configs::BROKER, "", "BROKER"),
            (configs::GROUP, "a:b/c", "GROUP:a:b/c"),
            (77, "x", "TYPE_77:x"),
        ] {
            assert_eq!(config_resource(kind, name), node);
            assert_eq!(parse_config_resource(node), Some((kind, name)));
        }
        assert_eq!(parse_config_resource("TYPE_x"), None);
        assert_eq!(parse_config_resource("topic:a"), None);
    }
}
