//! The address on which a Java plugin would serve metrics to Prometheus: Strimzi's metrics
//! reporter, or the agent of the JMX exporter. Also warns of a port for remote JMX.

use std::path::Path;

use kraftd_core::keys::HTTP_LISTENER;
use kraftd_core::types::quote;

use super::finding::{Finding, FindingKind, Severity};
use super::jvm::Options;
use super::model::Exporter;
use super::properties;
use super::unknown::REPORTER_LISTENER as LISTENER;
use super::values::Values;
use super::yaml::{self, Node};

const AGENT_OPTION: &str = "-javaagent";
const JMX_PORT: &str = "com.sun.management.jmxremote.port";

/// The parts of `-javaagent:JAR=[HOST:]PORT:FILE`.
#[derive(Clone, Copy, Debug)]
pub struct Agent<'a> {
    pub jar: &'a str,
    host: &'a str,
    port: u16,
    pub rule_file: &'a str,
}

/// The JMX exporters among the options of a JVM.
pub fn agents(options: &Options) -> impl Iterator<Item = Agent<'_>> {
    let agents = options.agents();
    agents.filter_map(|(jar, argument)| Agent::parse(jar, argument))
}

/// Whether an agent has the argument of the JMX exporter. Its jar can have any name.
#[must_use]
pub fn is_exporter(argument: &str) -> bool {
    Agent::parse("", argument).is_some()
}

/// Finds the address of a Java metrics plugin that kraftd's HTTP listener takes over, and adds a
/// finding for each other such address. A `-javaagent` counts only if kraftd runs under the name
/// `java`, because `KAFKA_OPTS` may be meant for a broker.
pub(crate) fn find(
    values: &Values,
    jvm: &Options,
    is_java: bool,
    findings: &mut Vec<Finding>,
) -> Option<Exporter> {
    findings.extend(check_remote_jmx(jvm, is_java));

    let reporter = strimzi_reporter(values).map(|exporter| (exporter, None));
    let agents = agents(jvm).map(Agent::exporter);
    let mut served = None;
    for (exporter, obstacle) in reporter.into_iter().chain(agents) {
        let is_optional = exporter.origin == AGENT_OPTION && !is_java;
        let mut fix = format!("set {HTTP_LISTENER} to an address, and let Prometheus scrape it");
        let is_lost = obstacle.is_some() && !values.is_set(HTTP_LISTENER);

        let rule = match obstacle {
            _ if values.is_set(HTTP_LISTENER) || served.is_some() => {
                "is not served, since kraftd has only one HTTP listener".to_owned()
            }
            Some(obstacle) => format!("is not served, since {obstacle}"),
            None if is_optional => {
                fix = format!("if you run `kraftd start`, set {HTTP_LISTENER} to that address");
                "is served only when kraftd is started under the name java (in place of the \
                 JVM)"
                    .to_owned()
            }
            None => {
                served = Some(exporter);
                continue;
            }
        };

        let severity = if is_optional && !is_lost {
            Severity::Note
        } else {
            Severity::Warning
        };
        let rule = format!("its address {} {rule}", quote(&exporter.address));
        findings.push(FindingKind::Jvm.finding(severity, exporter.origin, &rule, &fix));
    }
    served
}

/// The address of Strimzi's metrics reporter, if the static config enables it.
fn strimzi_reporter(values: &Values) -> Option<Exporter> {
    let mut classes = values.list("metric.reporters")?.iter();
    classes.find(|class| class.starts_with("io.strimzi.kafka.metrics."))?;

    let is_enabled = values.raw(&format!("{LISTENER}.enable"));
    let exporter = Exporter {
        origin: LISTENER,
        address: values.raw(LISTENER).unwrap_or("http://:8080").trim().into(),
    };
    let is_enabled = is_enabled.is_none_or(|text| text.trim().eq_ignore_ascii_case("true"));
    is_enabled.then_some(exporter)
}

fn check_remote_jmx(jvm: &Options, is_java: bool) -> Option<Finding> {
    let port = jvm.property(JMX_PORT)?;
    let severity = if is_java {
        Severity::Warning
    } else {
        Severity::Note
    };

    let rule = "is not opened, because kraftd has no JMX: monitoring that reads this port gets no \
        metrics";
    let fix =
        format!("scrape /metrics at the port of the JMX exporter's agent, or at {HTTP_LISTENER}");
    let finding = FindingKind::Jvm.finding(severity, &format!("-D{JMX_PORT}"), rule, &fix);
    Some(finding.showing(Some(port)))
}

impl<'a> Agent<'a> {
    fn parse(jar: &'a str, argument: &'a str) -> Option<Self> {
        let colons = argument.match_indices(':').map(|(at, _)| at);
        let mut splits = colons.map(|at| (&argument[..at], &argument[at + 1..]));
        splits.find_map(|(address, rule_file)| {
            let (host, port) = address.rsplit_once(':').unwrap_or(("", address));
            // Other agents have options such as `url=http://host:1:`.
            let is_whole =
                host.starts_with('[') == host.ends_with(']') && !host.contains(['=', '/']);
            let port = port.parse().ok()?;
            is_whole.then_some(Self {
                jar,
                host,
                port,
                rule_file,
            })
        })
    }

    /// The exporter's address, and the reason why kraftd must not serve metrics there, if any: the
    /// rule file requires TLS or authentication, or cannot be read or parsed and so may require
    /// them.
    fn exporter(self) -> (Exporter, Option<String>) {
        let exporter = Exporter {
            origin: AGENT_OPTION,
            address: format!("http://{}:{}", self.host, self.port),
        };

        let file = quote(self.rule_file);
        let obstacle = match properties::read_text(Path::new(self.rule_file)) {
            Err(why) => Some(format!("{file} cannot be read: {why}")),
            Ok(text) => match yaml::parse(&text) {
                Err(why) => Some(format!(
                    "kraftd cannot tell whether {file} requires TLS or authentication ({why})"
                )),
                Ok(rules) => wants_protection(&rules)
                    .then(|| format!("{file} requires TLS or authentication")),
            },
        };
        (exporter, obstacle)
    }
}

/// Whether a rule file asks for TLS or authentication on the agent's port. A key without a value
/// counts too: the agent does not start if `ssl` or `authentication` is empty.
#[must_use]
pub fn wants_protection(rule_file: &Node) -> bool {
    let mut options = rule_file.get("httpServer").entries();
    options.any(|(key, _)| matches!(key, "authentication" | "ssl"))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{load_lines, texts};
    use super::*;

    #[test]
    fn agent_has_a_port_and_may_have_a_host_and_a_login() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |address: &str| {
            let argument = format!("{address}:{}", file.path().display());
            let (it, obstacle) = Agent::parse("", &argument)?.exporter();
            Some((it.address, obstacle.is_some()))
        };
        std::fs::write(
            &file,
            "ssl: true\n# httpServer:\nrules: [{pattern: authentication}]",
        )
        .unwrap();
        for (given, address) in [
            ("9404", "http://:9404"),
            ("host:1", "http://host:1"),
            ("[fd00:1::2]:3", "http://[fd00:1::2]:3"),
        ] {
            assert_eq!(read(given), Some((address.to_owned(), false)));
        }
        assert_eq!(read("host"), None);

        for (text, is_closed) in [
            ("httpServer:\n  authentication:\n    basic: {}", true),
            (
                "a: &a {authentication: {basic: {}}}\nhttpServer: {<<: *a}",
                true,
            ),
            ("httpServer:\n  ssl:\n", true),
            ("rules: [", true),
            (
                "httpServer: {threads: {}}\nssl: false\nrules: [{pattern: authentication}]",
                false,
            ),
            ("httpServer: {Authentication: {basic: {}}}", false),
        ] {
            std::fs::write(&file, text).unwrap();
            assert_eq!(read("1").unwrap().1, is_closed, "{text}");
        }
    }

    #[test]
    fn listener_of_the_reporter_is_served_unless_another_is_set() {
        let class =
            "metric.reporters=io.strimzi.kafka.metrics.prometheus.ServerKafkaMetricsReporter";
        let listener = "prometheus.metrics.reporter.listener=http://:9404";
        let address = |lines: &[&str]| {
            load_lines(lines)
                .unwrap()
                .config
                .exporter
                .map(|it| it.address)
        };
        assert_eq!(address(&[class, listener]).unwrap(), "http://:9404");
        assert_eq!(address(&[listener]), None);
        assert_eq!(address(&[class, &format!("{LISTENER}.enable=false")]), None);
        let both = load_lines(&[class, listener, "kraftd.http.listener=localhost:1"]).unwrap();
        assert_eq!(both.config.exporter, None);
        assert!(texts(&both.warnings).contains("address http://:9404 is not served"));
    }
}
