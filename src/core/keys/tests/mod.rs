//! The table compared with Java's own definitions, and values read as Java reads them.

use std::collections::BTreeMap;

use super::row::unset;
use super::*;

/// The rule as `defaults.tsv` has it. Null is left out, as no text in a file is null.
fn java_rule(key: &Key) -> String {
    let all = |texts: &[&str]| format!("[{}]", texts.join(", "));
    match (key.kind, key.rule) {
        (Kind::List, Rule::Any) => "list empty".to_owned(),
        (Kind::List, Rule::NotEmpty) => "list".to_owned(),
        (Kind::List, Rule::OneOf(texts)) => format!("list empty {}", all(texts)),
        (Kind::List, Rule::SomeOf(texts)) => format!("list {}", all(texts)),
        (_, Rule::AtLeast(least)) => format!("[{least},...]"),
        (_, Rule::Between(least, most)) => format!("[{least},...,{most}]"),
        (_, Rule::Fraction(most)) => format!("[0,...,{most}]"),
        (_, Rule::GzipLevel) => "[1,...,9] or -1".to_owned(),
        (_, Rule::OneOf(texts)) => all(texts),
        (_, Rule::OneOfAnyCase(texts)) => format!("(case insensitive) {}", all(texts)),
        (_, Rule::NotEmpty) => "non-empty string".to_owned(),
        _ => String::new(),
    }
}

#[test]
fn server_keys_equal_those_of_java() {
    let text = include_str!("../../../../fixtures/4.4.0/config/defaults.tsv");
    let rows = text.lines().skip(1).map(|line| line.split('\t').collect());
    let java: BTreeMap<&str, Vec<&str>> = rows.map(|row: Vec<&str>| (row[0], row)).collect();
    let dynamic_only: Vec<&str> = broker::DYNAMIC_ONLY.iter().map(|key| key.name).collect();
    let keys = || all().filter(|key| key.is_in_java() && !key.is_after_4_4_0);
    assert_eq!(keys().count(), java.len() + dynamic_only.len());
    for key in keys().filter(|key| !dynamic_only.contains(&key.name)) {
        let default = match key.name {
            "process.roles" | "node.id" | "controller.listener.names" => "(required)".to_owned(),
            _ => key
                .default_value()
                .map_or_else(|| "null".to_owned(), |it| it.to_string()),
        };
        let mode = match key.mode {
            Mode::ReadOnly => "read-only",
            Mode::PerBroker => "per-broker",
            Mode::ClusterWide => "cluster-wide",
        };
        let internal = if key.internal { "internal" } else { "" };
        let kind = format!("{:?}", key.kind).to_uppercase();
        let expected = &java[key.name];
        let rule = match expected[3] {
            "non-null string" => "",
            "non-empty list" => "list empty",
            rule => rule.strip_suffix(" null").unwrap_or(rule),
        };
        let row = [key.name, &kind, &default, &java_rule(key), internal, mode];
        let expected = [
            key.name,
            expected[1],
            expected[2],
            rule,
            expected[4],
            expected[5],
        ];
        assert_eq!(row, expected);
    }
}

#[test]
fn defaults_are_valid_and_fallbacks_exist() {
    let resources = [TOPIC_KEYS, GROUP_KEYS, CLIENT_METRICS_KEYS].into_iter();
    for key in all().chain(resources.flatten()) {
        if let Some(text) = key.default {
            assert!(
                key.read(text).is_ok() || key.rule == Rule::NotEmpty,
                "{}",
                key.name
            );
        }
        for name in key.fallbacks {
            let reader = find(name).map(|key| key.reader);
            assert_eq!(reader, Some(Reader::Topics), "{}: {name}", key.name);
        }
    }
}

#[test]
fn key_is_found_after_the_prefixes_of_listener_and_mechanism() {
    for (name, key) in [
        ("ssl.client.auth", Some("ssl.client.auth")),
        ("listener.name.a.ssl.client.auth", Some("ssl.client.auth")),
        (
            "listener.name.a.b.plain.sasl.jaas.config",
            Some("sasl.jaas.config"),
        ),
        ("listener.name.ssl.client.auth", None),
        ("listener.name.a.no.such.key", None),
        ("a.ssl.client.auth", None),
    ] {
        assert_eq!(find_prefixed(name).map(|key| key.name), key, "{name}");
    }
    assert!(find_in(TOPIC, "retention.ms").is_some());
    assert!(find_in(GROUP, "retention.ms").is_none());
    assert!(find_in(BROKER + 1, "retention.ms").is_none());
}

fn error(kind: Kind, rule: Rule, text: &str) -> Option<String> {
    let error = unset("k", kind).rule(rule).read(text).err()?;
    Some(error.to_string())
}

#[test]
fn values_are_read_as_java_reads_them() {
    for (kind, text) in [
        (Kind::Int, " +7 "),
        (Kind::Int, "-2147483648"),
        (Kind::Long, "9223372036854775807"),
        (Kind::Short, "32767"),
        (Kind::Double, "1e3"),
        (Kind::Double, ".5f"),
        (Kind::Double, "-0.5d"),
        (Kind::Double, "NaN"),
        (Kind::Boolean, " TRUE"),
        (Kind::List, ""),
    ] {
        assert_eq!(error(kind, Rule::Any, text), None, "{kind:?} {text}");
    }
    for (kind, text) in [
        (Kind::Int, "2147483648"),
        (Kind::Int, "99999999999999999999"),
        (Kind::Int, ""),
        (Kind::Int, "1.0"),
        (Kind::Int, "1_000"),
        (Kind::Long, "0x10"),
        (Kind::Short, "40000"),
        (Kind::Double, "inf"),
        (Kind::Double, "nan"),
        (Kind::Double, ""),
        (Kind::Boolean, "yes"),
        (Kind::List, "a,,b"),
    ] {
        assert!(error(kind, Rule::Any, text).is_some(), "{kind:?} {text}");
    }
}

#[test]
fn invalid_values_get_kafkas_message() {
    for (kind, rule, text, message) in [
        (
            Kind::Int,
            Rule::Any,
            "x",
            "Invalid value x for configuration k: Not a number of type INT",
        ),
        (
            Kind::Int,
            Rule::AtLeast(1),
            "0",
            "0 for configuration k: Value must be at least 1",
        ),
        (
            Kind::Double,
            Rule::Fraction(1.0),
            "1.5",
            "1.5 for configuration k: Value must be no more",
        ),
        (
            Kind::Int,
            Rule::GzipLevel,
            "10",
            "must be between 1 and 9 or equal to -1",
        ),
        (
            Kind::List,
            Rule::OneOf(&["a", "b"]),
            "a,c",
            "c for configuration k: String must be one of: a, b",
        ),
        (
            Kind::List,
            Rule::OneOf(&["a", "b"]),
            "a,",
            "Configuration 'k' values must not be empty.",
        ),
        (
            Kind::List,
            Rule::OneOf(&["a", "b"]),
            "c,",
            "c for configuration k: String must be one of: a, b",
        ),
        (
            Kind::List,
            Rule::ThrottledReplicas,
            "1",
            "Invalid value [1] for configuration k: k must be the literal",
        ),
    ] {
        let found = error(kind, rule, text).unwrap();
        assert!(found.contains(message), "{found}");
    }
    for text in ["", "*", "0:1,1:2", "0:1,,0:1"] {
        assert_eq!(
            error(Kind::List, Rule::ThrottledReplicas, text),
            None,
            "{text}"
        );
    }
}

#[test]
fn lists_are_trimmed_and_lose_duplicates() {
    let read = unset("k", Kind::List).read(" a , b,a ").unwrap();
    assert_eq!(read.to_string(), "a,b");
    assert!(error(Kind::List, Rule::NotEmpty, " ").is_some());
    assert_eq!(split_list("a,,b,"), ["a", "", "b", ""]);
}

#[test]
fn doubles_are_written_as_java_writes_them() {
    for (number, text) in [
        (0.5, "0.5"),
        (100.0, "100.0"),
        (1e7, "1.0E7"),
        (1.25e-4, "1.25E-4"),
        (-12_345_678.0, "-1.2345678E7"),
        (f64::MAX, "1.7976931348623157E308"),
        (f64::NEG_INFINITY, "-Infinity"),
    ] {
        assert_eq!(Value::Double(number).to_string(), text);
    }
}

#[test]
fn offset_reset_accepts_durations_that_are_not_negative() {
    for text in [
        "latest",
        "earliest",
        "by_duration:PT0S",
        "by_duration:P2DT3H4M5.678S",
        "by_duration:PT1H30M",
        "by_duration:-PT-1S",
    ] {
        assert_eq!(error(Kind::String, Rule::OffsetReset, text), None, "{text}");
    }
    for text in [
        "",
        "none",
        "LATEST",
        "by_duration:",
        "by_duration:1h",
        "by_duration:P",
        "by_duration:PT",
        "by_duration:PT1S2H",
        "by_duration:-PT1S",
        "by_duration:PT1.5H",
    ] {
        assert!(
            error(Kind::String, Rule::OffsetReset, text).is_some(),
            "{text}"
        );
    }
}
