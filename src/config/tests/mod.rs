//! Whole files: kraftd's decision compared with Java's, and the texts of findings.

mod broken_lines;
mod load;
mod prefixes;
mod providers;

use encoding_rs::mem::decode_latin1;
use kraftd_core::keys::Value;

use super::*;

/// One case of `decisions.txt`.
#[derive(Default)]
struct Case {
    title: String,
    is_alone: bool,
    lines: Vec<String>,
    without: Vec<String>,
    overrides: Vec<String>,
    files: Vec<(String, String)>,
    /// Names with the values that Java has for them.
    expected: Vec<(String, String)>,
    is_accepted: bool,
}

/// The lines that most cases begin with, and the cases.
fn cases() -> (Vec<String>, Vec<Case>) {
    let text = include_str!("../../../fixtures/4.4.0/config/decisions.txt");
    let mut base = Vec::new();
    let mut cases = Vec::new();
    for block in text.split("\n\n") {
        let mut case = Case::default();
        let mut answers = Vec::new();
        let mut is_decided = false;
        for line in block.lines() {
            let (mark, rest) = line.split_once(' ').unwrap_or((line, ""));
            let rest = rest.to_owned();
            match mark {
                "#" => case.title = rest,
                "base|" => base.push(rest),
                "alone|" => case.is_alone = true,
                "config|" => case.lines.push(rest),
                "without|" => case.without.push(rest),
                "override|" => case.overrides.push(rest),
                "write|" => {
                    let (name, text) = rest.split_once(' ').unwrap();
                    case.files.push((name.to_owned(), text.to_owned()));
                }
                "?" => case.expected.push((rest, String::new())),
                "=" => answers.push(rest),
                "accept|" | "refuse|" => {
                    is_decided = true;
                    case.is_accepted = mark == "accept|";
                }
                _ => panic!("{line}"),
            }
        }
        for (expected, answer) in case.expected.iter_mut().zip(answers) {
            expected.1 = answer;
        }
        if is_decided {
            cases.push(case);
        }
    }
    (base, cases)
}

impl Case {
    /// Writes the files of the case and gives its pairs to `read`.
    fn with_pairs<T>(&self, base: &[String], read: impl FnOnce(Vec<(String, String)>) -> T) -> T {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in &self.files {
            std::fs::write(dir.path().join(name), text).unwrap();
        }
        let base = if self.is_alone { &[] } else { base };
        let lines = [base, &self.lines].concat().join("\n");
        let text = lines.replace("<dir>", dir.path().to_str().unwrap());
        let mut pairs = properties::parse(&decode_latin1(text.as_bytes())).unwrap();
        pairs.retain(|(key, _)| !self.without.contains(key));
        read(pairs)
    }

    fn load(&self, base: &[String], purpose: Purpose) -> Result<Loaded, Vec<Finding>> {
        self.with_pairs(base, |pairs| {
            let source = Source::of_pairs(pairs, &self.overrides);
            review_source(purpose, source, ENVIRONMENT).finish()
        })
    }
}

const ENVIRONMENT: Environment<'_> = Environment {
    variable: &|name| (name == "KRAFTD_RECORD").then(|| "env.example".to_owned()),
    api: &|_| anyhow::bail!("no test of whole files uses Kubernetes"),
};

/// Files with which Java starts and kraftd does not: kraftd is no broker.
const STRICTER: [&str; 2] = ["only the broker role", "both roles"];

/// Ports that Java accepts in the file and fails to bind later.
const BINDS: [&str; 2] = [
    "listener with a port out of range",
    "listener with a negative port",
];

/// Files with which kraftd starts and no Java controller does: invalid configs of brokers.
const MILDER: [&str; 6] = [
    "cleaner buffer too small",
    "replica fetch wait too long",
    "broker key that is no number",
    "inter.broker.listener.name without a mapping",
    "inter-broker listener and protocol",
    "inter-broker protocol with SASL that is not enabled",
];

/// Files that only Kafka 3.9 reads, and with which kraftd does not start. That release ignores the
/// config, or fails later with it.
const REFUSED_AS_IN_KAFKA_4: [&str; 5] = [
    "protocol map with a name in both cases",
    "broker role that joins the quorum by itself",
    "election time-out below its range",
    "fetch size below its range",
    "metadata segment below its range",
];

impl Case {
    /// Whether Kafka 4.4 or 3.9 accepts the file, and kraftd follows that release.
    fn is_accepted_by_a_release(&self) -> bool {
        let verdicts = include_str!("../../../fixtures/3.9.2/config/verdicts.tsv");
        let mut accepted = verdicts
            .lines()
            .filter_map(|line| line.strip_prefix("accept\t"));
        let is_followed = !REFUSED_AS_IN_KAFKA_4.contains(&self.title.as_str());
        self.is_accepted || (is_followed && accepted.any(|title| title == self.title))
    }
}

fn endpoints(endpoints: &[Endpoint]) -> String {
    let text = endpoints.iter().map(|e| {
        let host = e.host.as_deref().unwrap_or_default();
        format!("{}://{host}:{}", e.name, e.port)
    });
    text.collect::<Vec<_>>().join(",")
}

fn voters(voters: &BTreeMap<kraftd_core::types::NodeId, HostPort>) -> String {
    let text = voters
        .iter()
        .map(|(id, v)| format!("{id}={}/<unresolved>:{}", v.host, v.port));
    format!("{{{}}}", text.collect::<Vec<_>>().join(", "))
}

pub(super) fn load_lines(lines: &[&str]) -> Result<Loaded, Vec<Finding>> {
    // A temporary log directory would have a note.
    let (base, _) = cases();
    let base = Vec::from_iter(base.iter().map(|line| line.replace("<dir>", "")));

    let case = Case {
        lines: lines.iter().map(|line| (*line).to_owned()).collect(),
        ..Case::default()
    };
    case.load(&base, Purpose::Start)
}

pub(super) fn texts(findings: &[Finding]) -> String {
    let lines: Vec<_> = findings.iter().map(ToString::to_string).collect();
    lines.join("\n")
}

fn warnings(lines: &[&str]) -> String {
    texts(&load_lines(lines).unwrap().warnings)
}
