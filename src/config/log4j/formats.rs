//! The three formats of a log4j config: the properties of log4j 1 and 2, and YAML or JSON.

use std::collections::BTreeMap;

use super::variables::Variables;
use crate::jvm::Options;
use crate::yaml::Node;

type Properties = BTreeMap<String, String>;

/// The filter of log4j 2 that lets events from some level on pass.
const THRESHOLD_FILTER: &str = "ThresholdFilter";

/// A config in any format, with its variables expanded.
#[derive(Default)]
pub(super) struct Log4jConfig {
    pub(super) root: Logger,
    /// The other loggers, by name.
    pub(super) named: BTreeMap<String, Logger>,
    pub(super) appenders: BTreeMap<String, Appender>,
    /// The filters that apply to all appenders.
    pub(super) filters: Filters,
}

#[derive(Default)]
pub(super) struct Logger {
    pub(super) level: Option<String>,
    pub(super) appenders: AppenderRefs,
    /// `false` keeps the logger's events from the appenders of the root logger.
    pub(super) additivity: Option<String>,
}

/// The names of appenders, each with the least level that the reference lets pass.
pub(super) type AppenderRefs = Vec<(String, Option<String>)>;

#[derive(Default)]
pub(super) struct Appender {
    /// The appender's class or plugin name, such as `RollingFile`.
    pub(super) kind: String,
    pub(super) file: Option<String>,
    /// The appenders to which an asynchronous one passes its events.
    pub(super) targets: AppenderRefs,
    pub(super) filters: Filters,
}

#[derive(Default)]
pub(super) struct Filters {
    /// The least level that passes.
    pub(super) threshold: Option<String>,
    /// Whether some filter decides by anything else, such as the text of a line.
    pub(super) has_other: bool,
}

impl Filters {
    /// Adds a filter of log4j 2. `option` reads one of its options.
    fn add(&mut self, kind: &str, option: impl Fn(&str) -> Option<String>) {
        let denies = |name| option(name).map(|result| result.eq_ignore_ascii_case("deny"));

        // With other results than its default ones, this filter can also drop the severe events.
        let is_threshold = kind.eq_ignore_ascii_case(THRESHOLD_FILTER)
            && denies("onMatch") != Some(true)
            && denies("onMismatch") != Some(false);
        if is_threshold {
            self.threshold = option("level").or_else(|| Some("ERROR".to_owned()));
        } else {
            self.has_other = true;
        }
    }
}

pub(super) fn parse_properties(mut properties: Properties, options: &Options) -> Log4jConfig {
    let of_log4j_1 = ["log4j.rootLogger", "log4j.rootCategory", "log4j.appender."];
    let is_of_log4j_1 = |key: &String| of_log4j_1.iter().any(|start| key.starts_with(start));
    let is_log4j_1 = properties.keys().any(is_of_log4j_1);

    // In log4j 1, any property of the file can serve as a variable.
    let prefix = if is_log4j_1 { "" } else { "property." };
    let defined =
        with_prefix(&properties, prefix).map(|(name, value)| (name.to_owned(), value.clone()));
    let variables = Variables::new(options, defined.collect());

    // Expand before the values are split: one variable can hold a level and an appender.
    for value in properties.values_mut() {
        *value = variables.expand(value);
    }

    if is_log4j_1 {
        parse_log4j_1(&properties)
    } else {
        parse_log4j_2(&properties)
    }
}

/// The properties below `prefix`, without it.
fn with_prefix<'a>(
    properties: &'a Properties,
    prefix: &str,
) -> impl Iterator<Item = (&'a str, &'a String)> {
    let from_prefix = properties.range(prefix.to_owned()..);
    from_prefix.map_while(move |(key, value)| Some((key.strip_prefix(prefix)?, value)))
}

/// Reads `LEVEL, APPENDER, ...`.
fn level_and_appenders(text: &str) -> Logger {
    let mut words = text.split(',').map(|word| word.trim().to_owned());
    Logger {
        level: words.next(),
        appenders: words.map(|name| (name, None)).collect(),
        additivity: None,
    }
}

fn parse_log4j_1(properties: &Properties) -> Log4jConfig {
    let mut written = Log4jConfig::default();
    written.filters.threshold = properties.get("log4j.threshold").cloned();
    let root = properties.get("log4j.rootLogger");
    if let Some(root) = root.or_else(|| properties.get("log4j.rootCategory")) {
        written.root = level_and_appenders(root);
    }

    let loggers =
        with_prefix(properties, "log4j.logger.").chain(with_prefix(properties, "log4j.category."));
    for (name, text) in loggers {
        let logger = Logger {
            additivity: properties.get(&format!("log4j.additivity.{name}")).cloned(),
            ..level_and_appenders(text)
        };
        written.named.insert(name.to_owned(), logger);
    }

    for (key, value) in with_prefix(properties, "log4j.appender.") {
        let (name, option) = key.split_once('.').unwrap_or((key, ""));
        let appender = written.appenders.entry(name.to_owned()).or_default();
        match option.to_lowercase().as_str() {
            "" => appender.kind.clone_from(value),
            "file" => appender.file = Some(value.clone()),
            "threshold" => appender.filters.threshold = Some(value.clone()),
            other => appender.filters.has_other |= other.starts_with("filter."),
        }
    }
    written
}

fn parse_log4j_2(properties: &Properties) -> Log4jConfig {
    let mut written = Log4jConfig {
        root: logger_of_log4j_2(properties, "rootLogger"),
        filters: filters_of_log4j_2(properties, "filter."),
        ..Log4jConfig::default()
    };

    // An id groups the properties of one logger or appender, and one of these has its name.
    for (id, name) in ids_with(properties, "logger.", ".name") {
        written
            .named
            .insert(name, logger_of_log4j_2(properties, &id));
    }
    for (id, name) in ids_with(properties, "appender.", ".name") {
        let option = |option: &str| properties.get(&format!("{id}.{option}")).cloned();
        let appender = Appender {
            kind: option("type").unwrap_or_default(),
            file: option("fileName"),
            targets: references(properties, &id),
            filters: filters_of_log4j_2(properties, &format!("{id}.filter.")),
        };
        written.appenders.insert(name, appender);
    }
    written
}

/// For each property `PREFIX ID SUFFIX`: its key without the suffix, and its value.
fn ids_with(properties: &Properties, prefix: &str, suffix: &str) -> Vec<(String, String)> {
    let found = with_prefix(properties, prefix).filter_map(|(key, value)| {
        let id = key.strip_suffix(suffix)?;
        Some((format!("{prefix}{id}"), value.clone()))
    });
    found.collect()
}

fn logger_of_log4j_2(properties: &Properties, id: &str) -> Logger {
    let short_form = properties.get(id).map(|text| level_and_appenders(text));
    let mut logger = short_form.unwrap_or_default();
    if let Some(level) = properties.get(&format!("{id}.level")) {
        logger.level = Some(level.clone());
    }
    logger.appenders.extend(references(properties, id));
    logger.additivity = properties.get(&format!("{id}.additivity")).cloned();
    logger
}

/// The appenders that the properties of a logger or appender refer to.
fn references(properties: &Properties, id: &str) -> AppenderRefs {
    let references = ids_with(properties, &format!("{id}."), ".ref").into_iter();
    let level_of = |reference: &str| properties.get(&format!("{reference}.level")).cloned();
    Vec::from_iter(references.map(|(reference, name)| (name, level_of(&reference))))
}

fn filters_of_log4j_2(properties: &Properties, prefix: &str) -> Filters {
    let mut filters = Filters::default();
    for (id, kind) in ids_with(properties, prefix, ".type") {
        filters.add(&kind, |option| {
            properties.get(&format!("{id}.{option}")).cloned()
        });
    }
    filters
}

pub(super) fn parse_tree(document: &Node, options: &Options) -> Log4jConfig {
    let config = field(document, "Configuration");
    let defined = field(field(config, "Properties"), "Property").items();
    let defined = defined.iter().filter_map(|property| {
        let text = |key| field(property, key).text().map(str::to_owned);
        text("name").zip(text("value"))
    });
    let reader = TreeReader(Variables::new(options, defined.collect()));

    let mut written = Log4jConfig {
        filters: reader.filters(config),
        ..Log4jConfig::default()
    };
    for (kind, appenders) in field(config, "Appenders").entries() {
        for node in appenders.items() {
            let appender = Appender {
                kind: reader.text(node, "type").unwrap_or_else(|| kind.to_owned()),
                file: reader.text(node, "fileName"),
                targets: reader.references(node),
                filters: reader.filters(node),
            };
            let name = reader.text(node, "name").unwrap_or_default();
            written.appenders.insert(name, appender);
        }
    }

    // Each kind of logger also has an asynchronous form, such as `AsyncRoot`.
    for (kind, loggers) in field(config, "Loggers").entries() {
        for node in loggers.items() {
            let logger = Logger {
                level: reader.text(node, "level"),
                appenders: reader.references(node),
                additivity: reader.text(node, "additivity"),
            };
            if kind.to_lowercase().ends_with("root") {
                written.root = logger;
            } else if let Some(name) = reader.text(node, "name") {
                written.named.insert(name, logger);
            }
        }
    }
    written
}

/// The value of a key. Log4j accepts a key in any case.
fn field<'a>(node: &'a Node, key: &str) -> &'a Node {
    let mut entries = node.entries();
    let found = entries.find(|(name, _)| name.eq_ignore_ascii_case(key));
    found.map_or(&Node::Null, |(_, value)| value)
}

/// Reads the nodes of a config in YAML or JSON.
struct TreeReader<'a>(Variables<'a>);

impl TreeReader<'_> {
    fn text(&self, node: &Node, key: &str) -> Option<String> {
        field(node, key).text().map(|text| self.0.expand(text))
    }

    fn references(&self, node: &Node) -> AppenderRefs {
        let read = |reference| Some((self.text(reference, "ref")?, self.text(reference, "level")));
        let references = field(node, "AppenderRef").items();
        references.iter().filter_map(read).collect()
    }

    /// The filters of an appender or of the whole config. Several stand together below `Filters`.
    fn filters(&self, node: &Node) -> Filters {
        let mut filters = Filters::default();
        for (kind, nodes) in node.entries().chain(field(node, "Filters").entries()) {
            if kind.to_lowercase().ends_with("filter") {
                for filter in nodes.items() {
                    filters.add(kind, |option| self.text(filter, option));
                }
            }
        }
        filters
    }
}
