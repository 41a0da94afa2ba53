//! Compares the schemas and the recorded tables of two Kafka releases, without IO.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail};
use serde_json::Value;

/// The requests that kraftd sends to brokers, and that no controller serves.
const SENT: [&str; 5] = [
    "DescribeGroupsRequest",
    "DescribeLogDirsRequest",
    "DescribeTopicPartitionsRequest",
    "ListOffsetsRequest",
    "MetadataRequest",
];
/// The schemas outside of APIs that only brokers and consumers use. All others count, so that a new
/// control record is found.
const UNUSED: [&str; 4] = [
    "AbortedTxn",
    "ConsumerProtocolAssignment",
    "ConsumerProtocolSubscription",
    "EndTxnMarker",
];

/// The properties of one schema or key, by name.
type Properties = BTreeMap<String, String>;
/// Schemas or keys, by name.
pub(crate) type Table = BTreeMap<String, Properties>;

/// Parses a schema, which is JSON with `//` comments.
pub(crate) fn parse(text: &str) -> Result<Value> {
    let lines: Vec<&str> = text.lines().map(without_comment).collect();
    Ok(serde_json::from_str(&lines.join("\n"))?)
}

fn without_comment(line: &str) -> &str {
    let (mut quoted, mut escaped) = (false, false);
    for (index, letter) in line.char_indices() {
        match letter {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '"' => quoted = !quoted,
            '/' if !quoted && line[index..].starts_with("//") => return &line[..index],
            _ => {}
        }
    }
    line
}

/// Selects the schemas that concern kraftd.
pub(crate) fn schemas(all: &[Value]) -> Table {
    let is_served = |schema| items(schema, "listeners").any(|listener| listener == "controller");
    let apis: Vec<&Value> = all
        .iter()
        .filter(|schema| is_served(schema) || SENT.contains(&name(schema)))
        .map(|request| &request["apiKey"])
        .collect();
    let mut table = Table::new();
    for schema in all {
        let is_relevant = match schema["type"].as_str() {
            Some("request" | "response") => apis.contains(&&schema["apiKey"]),
            _ => !UNUSED.contains(&name(schema)),
        };
        if is_relevant {
            let mut properties = attributes(schema);
            add_fields(schema, "field ", &mut properties);
            for shared in items(schema, "commonStructs") {
                add_fields(shared, &format!("field {}.", name(shared)), &mut properties);
            }
            table.insert(name(schema).to_owned(), properties);
        }
    }
    table
}

fn name(node: &Value) -> &str {
    node["name"].as_str().unwrap_or_default()
}

fn items<'a>(node: &'a Value, list: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    node[list].as_array().into_iter().flatten()
}

/// Kafka writes numbers and booleans with or without quotes, so this function drops the quotes.
fn attributes(node: &Value) -> Properties {
    node.as_object()
        .into_iter()
        .flatten()
        .filter(|(key, _)| !["name", "about", "fields", "commonStructs"].contains(&key.as_str()))
        .map(|(key, value)| (key.clone(), value.to_string().replace('"', "")))
        .collect()
}

fn add_fields(node: &Value, prefix: &str, properties: &mut Properties) {
    let mut previous = None;
    for field in items(node, "fields") {
        let path = format!("{prefix}{}", name(field));
        let mut own = attributes(field);
        // The order of fields without a tag is their order in the bytes.
        if !own.contains_key("tag")
            && let Some(neighbour) = previous.replace(name(field))
        {
            own.insert("after".to_owned(), neighbour.to_owned());
        }
        add_fields(field, &format!("{path}."), properties);
        let pairs: Vec<String> = own
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        properties.insert(path, pairs.join(" "));
    }
}

/// Reads a table of keys, whose first line names the columns.
pub(crate) fn keys(text: &str) -> Table {
    let mut rows = text.lines().map(|line| line.split('\t').map(str::to_owned));
    let columns: Vec<String> = rows.next().into_iter().flatten().skip(1).collect();
    rows.filter_map(|mut cells| Some((cells.next()?, columns.iter().cloned().zip(cells).collect())))
        .collect()
}

/// The keys whose values differ, each with both values.
fn unequal<'a, K: Ord, V: PartialEq>(
    ours: &'a BTreeMap<K, V>,
    theirs: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
    let keys: BTreeSet<&K> = ours.keys().chain(theirs.keys()).collect();
    keys.into_iter()
        .map(|key| (key, ours.get(key), theirs.get(key)))
        .filter(|(_, old, new)| old != new)
}

/// One entry for each schema or key that differs, with a line for each changed property.
pub(crate) fn differences(ours: &Table, theirs: &Table) -> Vec<String> {
    let entries = unequal(ours, theirs).map(|(name, old, new)| match (old, new) {
        (Some(old), Some(new)) => format!("{name}: changed{}", changes(old, new)),
        (None, _) => format!("{name}: added"),
        (_, None) => format!("{name}: removed"),
    });
    entries.collect()
}

fn changes(ours: &Properties, theirs: &Properties) -> String {
    let lines = unequal(ours, theirs).map(|(name, old, new)| {
        let [old, new] = [old, new].map(|value| match value.map(String::as_str) {
            None => "(absent)",
            Some("") => "(empty)",
            Some(text) => text,
        });
        format!("\n  {name}: {old} -> {new}")
    });
    lines.collect()
}

/// The rows of a table of outcomes, without those whose API the release lacks.
pub(crate) fn playable(table: &str, schemas: &Table) -> String {
    // The recorder's own steps, such as `await`, do not start with a capital.
    let exists = |api: &str| {
        !api.starts_with(char::is_uppercase) || schemas.contains_key(&format!("{api}Request"))
    };
    table
        .split_inclusive('\n')
        .filter(|row| row.split('\t').nth(1).is_none_or(exists))
        .collect()
}

/// Compares two tables of outcomes. Levels with the same differences share an entry.
pub(crate) fn levels(ours: &str, theirs: &str) -> Result<Vec<String>> {
    let (ours, theirs) = (outcomes(ours)?, outcomes(theirs)?);
    let found: Vec<(u16, String)> = unequal(&ours, &theirs)
        .map(|(level, old, new)| {
            let change = match (old, new) {
                (Some(old), Some(new)) => unequal(old, new).fold(
                    "other responses or records".to_owned(),
                    |text, (case, ..)| text + "\n  " + case,
                ),
                (None, _) => "added".to_owned(),
                (_, None) => "removed".to_owned(),
            };
            (*level, change)
        })
        .collect();
    let runs = found
        .chunk_by(|(level, change), (next, following)| level + 1 == *next && change == following);
    let entries = runs.filter_map(|run| match run {
        [(level, change)] => Some(format!("metadata.version {level}: {change}")),
        [(first, change), .., (last, _)] => {
            Some(format!("metadata.version {first}-{last}: {change}"))
        }
        [] => None,
    });
    Ok(entries.collect())
}

/// The response and the records of each case, by level.
fn outcomes(text: &str) -> Result<BTreeMap<u16, Properties>> {
    let mut levels = BTreeMap::<u16, Properties>::new();
    for line in text.lines() {
        let cells: Vec<&str> = line.splitn(6, '\t').collect();
        let [case, _api, _version, _request, ranges, outcome] = cells[..] else {
            bail!("the row '{line}' has no outcome");
        };
        let number = |text: &str| {
            text.parse::<u16>()
                .with_context(|| format!("the case '{case}' has the levels '{ranges}'"))
        };
        for range in ranges.split(',') {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            for level in number(first)?..=number(last)? {
                levels
                    .entry(level)
                    .or_default()
                    .insert(case.to_owned(), outcome.to_owned());
            }
        }
    }
    Ok(levels)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn record(fields: &str) -> Table {
        let text = format!("// Licence\n{{\"name\": \"R\", \"fields\": [{fields}\n]}}");
        schemas(&[parse(&text).unwrap()])
    }

    #[test]
    fn comments_descriptions_and_quotes_are_ignored() {
        let ours = record(r#"{"name": "A", "tag": 0, "about": "a \" // b"} // "c"#);
        assert_eq!(ours, record(r#"{"tag": "0", "name": "A"}"#));
    }

    #[test]
    fn nested_field_is_named_with_its_versions() {
        let ours = record(r#"{"name": "A"}"#);
        let theirs = record(r#"{"name": "A", "fields": [{"name": "B", "versions": "1+"}]}"#);
        assert_eq!(
            differences(&ours, &theirs),
            ["R: changed\n  field A.B: (absent) -> versions=1+"]
        );
    }

    #[test]
    fn order_of_fields_counts() {
        let ours = record(r#"{"name": "A"}, {"name": "B"}"#);
        assert_ne!(ours, record(r#"{"name": "B"}, {"name": "A"}"#));
    }

    #[test]
    fn only_served_and_sent_apis_count() {
        let mut all = vec![json!({"name": "AbortedTxn", "type": "data"})];
        for (api, key, listener) in [
            ("Produce", 0, "broker"),
            ("Metadata", 3, "broker"),
            ("Vote", 52, "controller"),
        ] {
            let name = format!("{api}Request");
            all.push(json!({"name": name, "type": "request", "apiKey": key,
                "listeners": [listener]}));
            all.push(json!({"name": format!("{api}Response"), "type": "response", "apiKey": key}));
        }
        let names: Vec<String> = schemas(&all).into_keys().collect();
        assert_eq!(
            names.join(" "),
            "MetadataRequest MetadataResponse VoteRequest VoteResponse"
        );
    }

    #[test]
    fn keys_are_compared_by_column() {
        let ours = keys("name\ttype\tdefault\na\tINT\t1\nb\tINT\t1\nd\tINT\t1\n");
        let theirs = keys("name\ttype\tdefault\nb\tINT\t2\nc\tINT\t1\nd\tINT\t1\n");
        assert_eq!(
            differences(&ours, &theirs),
            ["a: removed", "b: changed\n  default: 1 -> 2", "c: added"]
        );
    }

    #[test]
    fn cases_of_missing_apis_are_not_played() {
        let known = Table::from([("VoteRequest".to_owned(), Properties::new())]);
        let rows = playable("a\t-\t0\nb\tOther\t0\nc\tVote\t0\n", &known);
        assert_eq!(rows, "a\t-\t0\nc\tVote\t0\n");
    }

    #[test]
    fn new_levels_do_not_change_the_old_ones() {
        let row = |ranges: &str, records: &str| format!("start\t-\t0\t\t{ranges}\t\t{records}\n");
        let theirs = row("8,10-12", "a") + &row("9", "b");
        assert_eq!(
            levels(&row("7-10", "a"), &theirs).unwrap(),
            [
                "metadata.version 7: removed",
                "metadata.version 9: other responses or records\n  start",
                "metadata.version 11-12: added",
            ]
        );
        assert!(levels("start", &theirs).is_err());
    }
}
