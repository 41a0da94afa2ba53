//! Writes the tables of keys in `docs/configuration.md`: `GOLDEN=1 cargo test --lib
//! config::manual`.

use std::fmt::Write as _;
use std::fs;

use crate::keys::{self as keys, Key, Mode, Reach, Reader, Rule};

const FILE: &str = "docs/configuration.md";
const BEGIN: &str = "<!-- keys: begin -->";
const END: &str = "<!-- keys: end -->";

const SCOPES: &str = "\
The scope is where else a key can be set. *Listener*: as `listener.name.NAME.KEY`, with the name
in lower case. *Mechanism*: as `listener.name.NAME.MECHANISM.KEY`. *Dynamic*: while the controller
runs, see [Changes at runtime](#changes-at-runtime).";

const SECTIONS: [(Reader, &str); 4] = [
    (Reader::Controller, "Controller"),
    (Reader::Tls, "TLS"),
    (Reader::Sasl, "SASL"),
    (Reader::Topics, "Defaults of topic configurations"),
];

/// Where a key can be set besides the file: with a prefix, and while the node runs.
fn scope(key: &Key) -> String {
    let reach = match key.reach() {
        Reach::Node => None,
        Reach::Listener => Some("listener"),
        Reach::Mechanism => Some("listener, mechanism"),
        Reach::MechanismOnly => Some("mechanism only"),
    };
    let mode = match (key.mode, key.reader) {
        (Mode::PerBroker, Reader::Tls) | (Mode::ClusterWide, Reader::Topics) => Some("dynamic"),
        _ if key.name.starts_with("max.connection") => Some("dynamic"),
        _ => None,
    };
    reach.into_iter().chain(mode).collect::<Vec<_>>().join(", ")
}

fn values(key: &Key) -> String {
    let kind = format!("{:?}", key.kind).to_lowercase();
    match key.required.map_or(key.rule, |it| Rule::AtLeast(it.least)) {
        Rule::AtLeast(least) => format!("{kind}, at least {least}"),
        Rule::Between(least, most) => format!("{kind}, {least} to {most}"),
        Rule::OneOf(texts) | Rule::OneOfAnyCase(texts) | Rule::SomeOf(texts) => {
            format!("{kind}: `{}`", texts.join("`, `"))
        }
        Rule::Fraction(_) | Rule::GzipLevel => format!("{kind}, {}", key.valid_values()),
        _ => kind,
    }
}

fn row(key: &Key) -> String {
    let default = match key.default {
        None => String::new(),
        Some("") => "empty".to_owned(),
        Some(text) => format!("`{text}`"),
    };
    let about = match key.reader {
        Reader::Topics => {
            let mut topics = keys::TOPIC_KEYS.iter();
            let topic = topics.find(|topic| topic.fallbacks.contains(&key.name));
            let about = topic.map(|topic| format!("Default of `{}`", topic.name));
            about.unwrap_or_default()
        }
        _ => key.about.to_owned(),
    };
    let values = values(key);
    let scope = scope(key);
    format!(
        "| `{}` | {default} | {values} | {scope} | {about} |",
        key.name
    )
}

/// The keys that Java does not hide, in the order of the table.
fn public(reader: Reader) -> impl Iterator<Item = &'static Key> {
    let sections = keys::SECTIONS.into_iter();
    let keys = sections.flat_map(|(_, keys)| keys.iter().filter_map(|key| keys::find(key.name)));
    keys.filter(move |key| key.reader == reader && !key.internal)
}

fn tables() -> String {
    let mut text = format!("{SCOPES}\n\n");
    for (reader, title) in SECTIONS {
        let _ = writeln!(text, "### {title}\n");
        text.push_str("| Key | Default | Values | Scope | Description |\n|---|---|---|---|---|\n");
        for key in public(reader) {
            let _ = writeln!(text, "{}", row(key));
        }
        text.push('\n');
    }
    for (reader, title, about) in [
        (
            Reader::Validation,
            "Keys shared with brokers",
            "kraftd reads these keys to validate and describe the configurations of groups and \
             topics. Give them the same values as on the brokers:",
        ),
        (
            Reader::Java,
            "Keys without effect",
            "Java's controller reads these keys; kraftd accepts them and warns of values other \
             than the default:",
        ),
        (
            Reader::Plugins,
            "Java plugins",
            "kraftd does not start with these keys, because it cannot load Java classes:",
        ),
        (
            Reader::Brokers,
            "Keys of brokers",
            "Only brokers read these keys; kraftd accepts them and warns of values other than the \
             default or that of the files that Kafka ships:",
        ),
    ] {
        let names: Vec<String> = public(reader).map(|it| format!("`{}`", it.name)).collect();
        let _ = writeln!(text, "### {title}\n\n{about}\n{}.\n", names.join(", "));
    }
    text
}

#[test]
fn manual_has_the_tables_of_keys() {
    let text = fs::read_to_string(FILE).expect("the manual is readable");
    let (start, rest) = text.split_once(BEGIN).expect("the first marker is there");
    let (_, end) = rest.split_once(END).expect("the second marker is there");
    let expected = format!("{start}{BEGIN}\n\n{}{END}{end}", tables());
    if std::env::var_os("GOLDEN").is_some() {
        fs::write(FILE, expected).expect("the manual is writable");
    } else {
        assert!(
            text == expected,
            "run: GOLDEN=1 cargo test --lib config::manual"
        );
    }
}
