//! The three formats of a log4j config: the properties of log4j 1 and 2, and YAML or JSON.

use std::collections::BTreeMap;

use crate::config::yaml::Node;

type Properties = BTreeMap<String, String>;

/// A config in any format, with its variables not yet expanded.
#[derive(Default)]
pub(super) struct Written {
    pub(super) variables: BTreeMap<String, String>,
    pub(super) root: Logger,
    /// The level of each named logger.
    pub(super) levels: BTreeMap<String, String>,
    pub(super) appenders: BTreeMap<String, Appender>,
}

#[derive(Default)]
pub(super) struct Logger {
    pub(super) level: Option<String>,
    pub(super) appenders: Vec<String>,
}

#[derive(Default)]
pub(super) struct Appender {
    /// The appender's class or plugin name, such as `RollingFile`.
    pub(super) kind: String,
    pub(super) file: Option<String>,
    /// The appenders to which an asynchronous one passes its events.
    pub(super) targets: Vec<String>,
}

pub(super) fn properties(properties: Properties) -> Written {
    let of_log4j_1 = ["log4j.rootLogger", "log4j.rootCategory", "log4j.appender."];
    let is_of_log4j_1 = |key: &String| of_log4j_1.iter().any(|start| key.starts_with(start));
    if properties.keys().any(is_of_log4j_1) {
        log4j_1(properties)
    } else {
        log4j_2(&properties)
    }
}

/// The properties below `prefix`, without it.
fn below<'a>(
    properties: &'a Properties,
    prefix: &str,
) -> impl Iterator<Item = (&'a str, &'a String)> {
    let all = properties.iter();
    all.filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, value)))
}

/// Reads `LEVEL, APPENDER, ...`.
fn level_and_appenders(text: &str) -> Logger {
    let mut words = text.split(',').map(|word| word.trim().to_owned());
    Logger {
        level: words.next(),
        appenders: words.collect(),
    }
}

fn log4j_1(properties: Properties) -> Written {
    let mut written = Written::default();
    let root = properties.get("log4j.rootLogger");
    if let Some(root) = root.or_else(|| properties.get("log4j.rootCategory")) {
        written.root = level_and_appenders(root);
    }

    let loggers = below(&properties, "log4j.logger.").chain(below(&properties, "log4j.category."));
    for (name, text) in loggers {
        let level = level_and_appenders(text).level.unwrap_or_default();
        written.levels.insert(name.to_owned(), level);
    }

    for (key, value) in below(&properties, "log4j.appender.") {
        let (name, option) = key.split_once('.').unwrap_or((key, ""));
        let appender = written.appenders.entry(name.to_owned()).or_default();
        if option.is_empty() {
            appender.kind.clone_from(value);
        } else if option.eq_ignore_ascii_case("file") {
            appender.file = Some(value.clone());
        }
    }

    // Any property of the file can serve as a variable.
    written.variables = properties;
    written
}

fn log4j_2(properties: &Properties) -> Written {
    let variables = below(properties, "property.");
    let mut written = Written {
        variables: variables
            .map(|(name, value)| (name.to_owned(), value.clone()))
            .collect(),
        root: logger_of_log4j_2(properties, "rootLogger"),
        ..Written::default()
    };

    // An id groups the properties of one logger or appender, and one of these has its name.
    for (id, name) in names_by_id(properties, "logger.") {
        if let Some(level) = logger_of_log4j_2(properties, &id).level {
            written.levels.insert(name, level);
        }
    }
    for (id, name) in names_by_id(properties, "appender.") {
        let option = |option: &str| properties.get(&format!("{id}.{option}")).cloned();
        let appender = Appender {
            kind: option("type").unwrap_or_default(),
            file: option("fileName"),
            targets: references(properties, &id),
        };
        written.appenders.insert(name, appender);
    }
    written
}

/// Each `PREFIX.ID` with the value of its `name`.
fn names_by_id(properties: &Properties, prefix: &str) -> Vec<(String, String)> {
    let names = below(properties, prefix).filter_map(|(key, name)| {
        let id = key.strip_suffix(".name")?;
        Some((format!("{prefix}{id}"), name.trim().to_owned()))
    });
    names.collect()
}

fn logger_of_log4j_2(properties: &Properties, id: &str) -> Logger {
    let short_form = properties.get(id).map(|text| level_and_appenders(text));
    let mut logger = short_form.unwrap_or_default();
    if let Some(level) = properties.get(&format!("{id}.level")) {
        logger.level = Some(level.clone());
    }
    logger.appenders.extend(references(properties, id));
    logger
}

/// The appenders that the properties of a logger or appender refer to.
fn references(properties: &Properties, id: &str) -> Vec<String> {
    let prefix = format!("{id}.");
    let references = below(properties, &prefix).filter(|(key, _)| key.ends_with(".ref"));
    references.map(|(_, name)| name.clone()).collect()
}

pub(super) fn tree(document: &Node) -> Written {
    let config = document.get("Configuration");
    let text = |node: &Node, key: &str| node.get(key).text().map(str::to_owned);
    let references = |node: &Node| {
        let references = node.get("AppenderRef").items().iter();
        Vec::from_iter(references.filter_map(|reference| text(reference, "ref")))
    };
    let mut written = Written::default();

    for property in config.get("Properties").get("Property").items() {
        let variable = text(property, "name").zip(text(property, "value"));
        written.variables.extend(variable);
    }

    for (kind, appenders) in config.get("Appenders").entries() {
        for node in appenders.items() {
            let appender = Appender {
                kind: text(node, "type").unwrap_or_else(|| kind.to_owned()),
                file: text(node, "fileName"),
                targets: references(node),
            };
            written
                .appenders
                .insert(text(node, "name").unwrap_or_default(), appender);
        }
    }

    // Each kind of logger also has an asynchronous form, such as `AsyncRoot`.
    for (kind, loggers) in config.get("Loggers").entries() {
        for node in loggers.items() {
            let level = text(node, "level");
            if kind.to_lowercase().ends_with("root") {
                let appenders = references(node);
                written.root = Logger { level, appenders };
            } else {
                written.levels.extend(text(node, "name").zip(level));
            }
        }
    }
    written
}
