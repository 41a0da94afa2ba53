//! Writes the tables of keys in `docs/configuration.md`: `GOLDEN=1 cargo test --lib
//! config::manual`.

use std::fmt::Write as _;
use std::fs;

use kraftd_core::keys::{self as keys, Key, Mode, Reach, Reader, Rule};

const FILE: &str = "../../docs/configuration.md";
const BEGIN: &str = "<!-- keys: begin -->";
const END: &str = "<!-- keys: end -->";

const SCOPES: &str = "\
You can set every key in the controller's file. The *scope* of a key says how else you can set it:

* *Listener*: for one listener, as `listener.name.NAME.KEY`, with the name in lower case.
* *Mechanism*: for one SASL mechanism, as `listener.name.NAME.MECHANISM.KEY`.
* *Dynamic*: [at runtime](#changes-at-runtime), with `kafka-configs.sh`.
* *File*: only as the plain key, without a prefix; a change needs a restart.";

const BROKERS: &str = "\
### Defaults of topic configurations

Keys such as `min.insync.replicas` and `log.retention.ms` have Kafka's meanings and defaults. They
are dynamic, except for `log.flush.scheduler.interval.ms` and those in hours or minutes.

### Keys of brokers

Only brokers read the other keys of Kafka, such as `broker.rack`. kraftd ignores such a key, and
warns unless the value is the default or comes from one of Kafka's example files.

";

/// The tables: reader, title, and the scope that rows do not repeat.
const TABLES: [(Reader, &str, &str); 3] = [
    (Reader::Controller, "Controller", "file"),
    (Reader::Tls, "TLS", "listener, dynamic"),
    (Reader::Sasl, "SASL", "listener, mechanism"),
];

/// The lists of names: reader, title and introduction.
const LISTS: [(Reader, &str, &str); 3] = [
    (
        Reader::Validation,
        "Keys shared with brokers",
        "kraftd validates and describes the configurations of groups and topics with these keys,\n\
         and times its tests of a sick broker. Give them the same values as on the brokers:",
    ),
    (
        Reader::Java,
        "Keys without effect",
        "Unlike Java, kraftd ignores these keys, and warns if a value is not the default:",
    ),
    (
        Reader::Plugins,
        "Java plugins",
        "kraftd cannot load Java classes, and does not start with these keys:",
    ),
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
        (Mode::PerBroker, Reader::Tls) => Some("dynamic"),
        (Mode::ClusterWide, _) if !key.is_in_java() => Some("dynamic"),
        _ if key.name.starts_with("max.connection") => Some("dynamic"),
        _ => None,
    };
    let scopes: Vec<&str> = reach.into_iter().chain(mode).collect();
    if scopes.is_empty() {
        "file".to_owned()
    } else {
        scopes.join(", ")
    }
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

fn row(key: &Key, usual_scope: &str) -> String {
    let default = match key.default {
        None => String::new(),
        Some("") => "empty".to_owned(),
        Some(text) => format!("`{text}`"),
    };
    let mut about = key.about.to_owned();
    let scope = scope(key);
    if scope != usual_scope {
        let _ = write!(about, " (scope: {scope})");
    }
    format!("| `{}` | {default} | {} | {about} |", key.name, values(key))
}

/// The keys that Java does not hide, in the order of the table.
fn public(reader: Reader) -> impl Iterator<Item = &'static Key> {
    let sections = keys::SECTIONS.into_iter();
    let keys = sections.flat_map(|(_, keys)| keys.iter().filter_map(|key| keys::find(key.name)));
    keys.filter(move |key| key.reader == reader && !key.internal)
}

fn is_of_oauth(key: &Key) -> bool {
    let starts = [
        "oauthbearer",
        "login.refresh",
        "login.connect",
        "login.read",
        "login.retry",
    ];
    starts
        .iter()
        .any(|it| key.name.starts_with(&format!("sasl.{it}.")))
}

fn tables() -> String {
    let mut text = format!("{SCOPES}\n\n");
    for (reader, title, usual_scope) in TABLES {
        let _ = writeln!(text, "### {title}\n\nScope, unless noted: {usual_scope}.\n");
        text.push_str("| Key | Default | Values | Description |\n|---|---|---|---|\n");
        let (named, described): (Vec<_>, Vec<_>) = public(reader).partition(|it| is_of_oauth(it));
        for key in described {
            let _ = writeln!(text, "{}", row(key, usual_scope));
        }
        if !named.is_empty() {
            text.push_str(
                "\nThe keys of OAUTHBEARER have Kafka's meanings and defaults:\n\n```text\n",
            );
            text.extend(named.iter().map(|it| format!("{}\n", it.name)));
            text.push_str("```\n");
        }
        text.push('\n');
    }
    for (reader, title, introduction) in LISTS {
        let _ = writeln!(text, "### {title}\n\n{introduction}\n\n```text");
        for key in public(reader) {
            let _ = writeln!(text, "{}", key.name);
        }
        text.push_str("```\n\n");
    }
    text + BROKERS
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
