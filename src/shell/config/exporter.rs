//! The address on which a Java plugin would serve metrics to Prometheus: Strimzi's metrics
//! reporter, or the agent of the JMX exporter.

use std::path::Path;

use kraftd_core::types::quote;

use super::finding::{Finding, Severity};
use super::jvm::Options;
use super::model::Exporter;
use super::properties;
use super::unknown::REPORTER_LISTENER as LISTENER;
use super::values::Values;

const AGENT: &str = "-javaagent";
const HTTP: &str = "kraftd.http.listener";

/// Whether an agent has the argument of the JMX exporter. Its jar can have any name.
#[must_use]
pub fn is_exporter(argument: &str) -> bool {
    agent(argument).is_some()
}

/// The address that HTTP takes over. Reports the others. Agents count only under the name `java`:
/// `KAFKA_OPTS` may be meant for a broker.
pub(super) fn find(
    values: &Values,
    jvm: &Options,
    is_java: bool,
    findings: &mut Vec<Finding>,
) -> Option<Exporter> {
    let agents = jvm.agents().filter_map(|(_, argument)| agent(argument));
    let mut served = None;
    for (exporter, obstacle) in reporter(values).into_iter().chain(agents) {
        let is_optional = exporter.origin == AGENT && !is_java;
        let rule = match obstacle {
            _ if values.is_set(HTTP) || served.is_some() => {
                "is not served, since kraftd has only one HTTP listener".to_owned()
            }
            Some(obstacle) => format!("is not served, since {obstacle}"),
            None if is_optional => "is served only when kraftd runs as java".to_owned(),
            None => {
                served = Some(exporter);
                continue;
            }
        };
        findings.push(Finding {
            severity: if is_optional {
                Severity::Note
            } else {
                Severity::Warning
            },
            key: exporter.origin.to_owned(),
            value: None,
            rule: format!("its address {} {rule}", quote(&exporter.address)),
            fix: format!("let Prometheus scrape an address that you set in {HTTP}"),
        });
    }
    served
}

fn reporter(values: &Values) -> Option<(Exporter, Option<String>)> {
    let mut classes = values.list("metric.reporters")?.iter();
    classes.find(|it| it.starts_with("io.strimzi.kafka.metrics."))?;
    let is_enabled = values.raw(&format!("{LISTENER}.enable"));
    let exporter = Exporter {
        origin: LISTENER,
        address: values.raw(LISTENER).unwrap_or("http://:8080").trim().into(),
    };
    let is_enabled = is_enabled.is_none_or(|it| it.trim().eq_ignore_ascii_case("true"));
    is_enabled.then_some((exporter, None))
}

/// Reads `[HOST:]PORT:FILE`. Also returns why the metrics may not be meant for everyone.
fn agent(argument: &str) -> Option<(Exporter, Option<String>)> {
    let colons = argument.match_indices(':').map(|(at, _)| at);
    let mut splits = colons.map(|at| (&argument[..at], &argument[at + 1..]));
    let (host, port, file) = splits.find_map(|(address, file)| {
        let (host, port) = address.rsplit_once(':').unwrap_or(("", address));
        // Other agents have options such as `url=http://host:1:`.
        let is_whole = host.starts_with('[') == host.ends_with(']') && !host.contains(['=', '/']);
        Some((host, port.parse::<u16>().ok().filter(|_| is_whole)?, file))
    })?;
    let text = properties::read_text(Path::new(file));
    let is_protected = text.as_ref().map(|text| {
        let lines = text.lines().filter(|it| !it.trim().starts_with('#'));
        let mut words = lines.flat_map(|it| it.split(|c: char| !c.is_alphabetic()));
        words.any(|it| it == "httpServer") && words.any(|it| matches!(it, "authentication" | "ssl"))
    });
    let exporter = Exporter {
        origin: AGENT,
        address: format!("http://{host}:{port}"),
    };
    let obstacle = match is_protected {
        Ok(false) => None,
        Ok(true) => Some(format!("{} requires TLS or a login", quote(file))),
        Err(why) => Some(format!("{} cannot be read: {why}", quote(file))),
    };
    Some((exporter, obstacle))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{load_lines, texts};
    use super::*;

    #[test]
    fn agent_has_a_port_and_may_have_a_host_and_a_login() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |address: &str| {
            let (it, obstacle) = agent(&format!("{address}:{}", file.path().display()))?;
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
        std::fs::write(&file, "httpServer:\n  authentication:\n    basic: {}").unwrap();
        assert!(read("1").unwrap().1);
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
