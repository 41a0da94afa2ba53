//! The address on which a Java plugin would serve metrics to Prometheus: Strimzi's metrics
//! reporter, or the agent of the JMX exporter.

use std::path::Path;

use super::finding::{Finding, Severity};
use super::jvm::Options;
use super::model::Exporter;
use super::properties;
use super::unknown::REPORTER_LISTENER as LISTENER;
use super::values::Values;
use crate::types::quote;

const AGENT: &str = "-javaagent";
const HTTP: &str = "kraftd.http.listener";

/// Whether the jar of an agent is the JMX exporter.
#[must_use]
pub fn is_exporter(jar: &str) -> bool {
    let name = jar.rsplit('/').next().unwrap_or_default().to_lowercase();
    name.contains("jmx") && (name.contains("prometheus") || name.contains("exporter"))
}

/// The address that HTTP takes over. Warns of the others.
pub(super) fn find(
    values: &Values,
    jvm: Option<&Options>,
    findings: &mut Vec<Finding>,
) -> Option<Exporter> {
    let agents = jvm.into_iter().flat_map(Options::agents);
    let agents = agents.filter(|(jar, _)| is_exporter(jar));
    let agents = agents.filter_map(|(_, argument)| agent(argument));
    let mut served = None;
    for (exporter, is_protected) in reporter(values).into_iter().chain(agents) {
        let rule = if values.is_set(HTTP) || served.is_some() {
            "is not served, since kraftd has only one HTTP listener"
        } else if is_protected {
            "is not served, since the exporter's file may require TLS or a login"
        } else {
            served = Some(exporter);
            continue;
        };
        findings.push(Finding {
            severity: Severity::Warning,
            key: exporter.origin.to_owned(),
            value: Some(quote(&exporter.address)),
            rule: rule.to_owned(),
            fix: format!("let Prometheus scrape the address of {HTTP}"),
        });
    }
    served
}

fn reporter(values: &Values) -> Option<(Exporter, bool)> {
    let mut classes = values.list("metric.reporters")?.iter();
    classes.find(|it| it.starts_with("io.strimzi.kafka.metrics."))?;
    let is_enabled = values.raw(&format!("{LISTENER}.enable"));
    let exporter = Exporter {
        origin: LISTENER,
        address: values.raw(LISTENER).unwrap_or("http://:8080").trim().into(),
    };
    let is_enabled = is_enabled.is_none_or(|it| it.trim().eq_ignore_ascii_case("true"));
    is_enabled.then_some((exporter, false))
}

/// Reads `[HOST:]PORT:FILE`. Also returns whether the file protects the metrics, or is unreadable.
fn agent(argument: &str) -> Option<(Exporter, bool)> {
    let colons = argument.match_indices(':').map(|(at, _)| at);
    let mut splits = colons.map(|at| (&argument[..at], &argument[at + 1..]));
    let (host, port, file) = splits.find_map(|(address, file)| {
        let (host, port) = address.rsplit_once(':').unwrap_or(("", address));
        let is_whole = host.starts_with('[') == host.ends_with(']');
        Some((host, port.parse::<u16>().ok().filter(|_| is_whole)?, file))
    })?;
    let text = properties::read_text(Path::new(file));
    let is_protected = text.map_or(true, |text| {
        let lines = text.lines().filter(|it| !it.trim().starts_with('#'));
        let mut words = lines.flat_map(|it| it.split(|c: char| !c.is_alphabetic()));
        words.any(|it| it == "httpServer") && words.any(|it| matches!(it, "authentication" | "ssl"))
    });
    let exporter = Exporter {
        origin: AGENT,
        address: format!("http://{host}:{port}"),
    };
    Some((exporter, is_protected))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{load_lines, texts};
    use super::*;

    #[test]
    fn agent_has_a_port_and_may_have_a_host_and_a_login() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |address: &str| {
            let (it, is_protected) = agent(&format!("{address}:{}", file.path().display()))?;
            Some((it.address, is_protected))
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
        assert!(texts(&both.warnings).contains("=http://:9404: is not served"));
    }
}
