//! `kraftd check-config FILE [--strict] [--json]`: lists all findings of a configuration.

use std::io::{self, Write};
use std::path::Path;

use kraftd_config::{Config, Finding, FindingKind, Override, Severity, jvm};
use kraftd_core::types::{OneLine, counted};
use kraftd_storage::recovery::presence;
use serde_json::json;

use super::configuration;
use crate::inspection::http::RuleFile;

/// The exit code if there are no errors, and no warnings with `--strict`.
pub(super) const EXIT_VALID: u8 = 0;
/// The exit code if kraftd would not start with the file, or there are warnings with `--strict`.
const EXIT_FINDINGS: u8 = 2;

/// Checks the file at `path` with `overrides`, like a start, and prints the findings, errors first,
/// and a summary. Returns the exit code.
///
/// # Errors
///
/// If writing to `out` fails.
pub(super) fn check_config(
    path: &Path,
    overrides: &[String],
    strict: bool,
    as_json: bool,
    out: &mut dyn Write,
) -> io::Result<u8> {
    let (mut reviewed, _) = configuration::review(path, &Override::of_arguments(overrides));
    let misplaced = reviewed.config.as_ref().and_then(check_log_dir_placement);
    kraftd_config::add_further(&mut reviewed.findings, Vec::from_iter(misplaced));
    let (mut findings, starts) = match reviewed.finish() {
        Ok(loaded) => ([loaded.warnings, loaded.notes].concat(), true),
        Err(findings) => (findings, false),
    };

    // A start under the name `java` would apply the rules of an exporter in `KAFKA_OPTS`.
    if let Some((_, warnings)) = RuleFile::of(jvm::options()) {
        findings.extend(warnings);
    }

    findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    let print = if as_json { print_json } else { print_text };
    print(path, &findings, starts, out)?;

    let fails = !starts || (strict && count_warnings(&findings) > 0);
    Ok(if fails { EXIT_FINDINGS } else { EXIT_VALID })
}

fn check_log_dir_placement(config: &Config) -> Option<Finding> {
    let fault = presence::check_placement(&config.metadata_log_dir, &config.log_dirs).err()?;
    let key = if config.log_dirs.contains(&fault.path) {
        "log.dirs"
    } else {
        "metadata.log.dir"
    };

    Some(Finding {
        severity: Severity::Error,
        kind: FindingKind::Directory,
        key: key.to_owned(),
        origin: None,
        value: None,
        rule: fault.what,
        fix: fault.help?.trim_end_matches('.').to_owned(),
    })
}

fn count_warnings(findings: &[Finding]) -> usize {
    let is_warning = |finding: &&Finding| finding.severity == Severity::Warning;
    findings.iter().filter(is_warning).count()
}

const fn label(severity: Severity) -> &'static str {
    match severity {
        Severity::Note => "note",
        Severity::Warning => "warning",
        Severity::Unsupported => "unsupported",
        Severity::Error => "error",
    }
}

fn print_text(
    path: &Path,
    findings: &[Finding],
    starts: bool,
    out: &mut dyn Write,
) -> io::Result<()> {
    for finding in findings {
        let label = label(finding.severity);
        writeln!(out, "{label:<11} {}", OneLine(&finding.to_string()))?;
    }

    let refusals = findings.iter().filter(|finding| finding.refuses()).count();
    let warnings = count_warnings(findings);
    let result = if starts { "starts" } else { "does not start" };
    writeln!(
        out,
        "{}: kraftd {result} with this config, {}, {}",
        OneLine(&path.to_string_lossy()),
        counted(refusals, "error"),
        counted(warnings, "warning"),
    )
}

fn print_json(
    path: &Path,
    findings: &[Finding],
    starts: bool,
    out: &mut dyn Write,
) -> io::Result<()> {
    let rows = findings.iter().map(|finding| {
        json!({
            "severity": label(finding.severity),
            "key": finding.key,
            "value": finding.value,
            "rule": finding.rule,
            "fix": finding.fix,
        })
    });

    let document = json!({
        "file": path.display().to_string(),
        "starts": starts,
        "findings": rows.collect::<Vec<_>>(),
    });
    writeln!(out, "{document}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALID: &str = "process.roles=controller\nnode.id=1\nlog.dirs=/data\n\
        controller.listener.names=CONTROLLER\nlisteners=CONTROLLER://localhost:9093\n\
        controller.quorum.bootstrap.servers=localhost:9093\n";

    fn check(more: &str, strict: bool, as_json: bool) -> (u8, String) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.properties");
        std::fs::write(&path, format!("{VALID}{more}")).unwrap();
        let mut out = Vec::new();
        let code = check_config(&path, &[], strict, as_json, &mut out).unwrap();
        (code, String::from_utf8(out).unwrap())
    }

    #[test]
    fn valid_file_exits_with_0_even_when_strict() {
        let (code, text) = check("", true, false);
        assert_eq!(code, EXIT_VALID, "{text}");
        assert!(text.ends_with("kraftd starts with this config, 0 errors, 0 warnings\n"));
    }

    #[test]
    fn warnings_fail_only_when_strict() {
        let open = "listeners=CONTROLLER://:9093\n";
        assert_eq!(check(open, false, false).0, EXIT_VALID);
        let (code, text) = check(open, true, false);
        assert_eq!(code, EXIT_FINDINGS);
        assert!(text.contains("warning     listeners=CONTROLLER://:9093: CONTROLLER is PLAINTEXT"));
    }

    #[test]
    fn certificate_tested_only_on_the_listener_of_the_quorum() {
        let files = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/tls");
        let text = |names: &str| {
            let more = format!(
                "controller.listener.names={names}\n\
                 listeners=TLS://localhost:9093,PLAIN://localhost:9094\n\
                 listener.security.protocol.map=TLS:SSL,PLAIN:PLAINTEXT\n\
                 controller.quorum.bootstrap.servers=localhost:9095\n\
                 ssl.keystore.type=PEM\nssl.keystore.location={files}/server.pem\n\
                 ssl.truststore.type=PEM\nssl.truststore.location={files}/other-ca.pem\n"
            );
            let (code, text) = check(&more, false, false);
            assert_eq!(code, EXIT_VALID, "{text}");
            text
        };
        assert!(text("TLS,PLAIN").contains("reject this node as a server"));
        assert!(!text("PLAIN,TLS").contains("reject this node"));
    }

    #[test]
    fn errors_listed_first_and_exit_with_2() {
        let (code, text) = check("a.b=1\nauthorizer.class.name=X\nnode.id=-1\n", false, false);
        assert_eq!(code, EXIT_FINDINGS);
        let labels: Vec<_> = text
            .lines()
            .filter_map(|line| line.split(' ').next())
            .collect();
        assert_eq!(&labels[..3], ["error", "unsupported", "warning"]);
        assert!(text.contains("kraftd does not start with this config, 2 errors"));
    }

    /// `node.id` and `broker.id` are synonyms: the finding names the one in the file.
    #[test]
    fn finding_names_the_key_in_the_file() {
        let (_, text) = check("node.id=99999999999\n", false, false);
        assert!(text.contains("error       node.id=99999999999: "), "{text}");
        assert!(!text.contains("broker.id"), "{text}");
    }

    #[test]
    fn invalid_pattern_reported_with_position_and_reason() {
        let pattern = "kraftd.create.topic.policy.name.pattern=a(b\n";
        let (_, text) = check(pattern, false, false);
        assert!(text.contains("at character 2: unclosed group"), "{text}");
    }

    #[test]
    fn control_characters_in_values_escaped() {
        let (_, text) = check("num.partitions=\\u001b[2J\n", false, false);
        assert!(text.contains("num.partitions=\\u{1b}[2J: "), "{text}");
    }

    #[test]
    fn json_contains_all_fields_of_a_finding() {
        let (_, text) = check("num.partitions=0\n", false, true);
        let document: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(document["starts"], false);
        let finding = &document["findings"][0];
        assert_eq!(finding["severity"], "error");
        assert_eq!(finding["key"], "num.partitions");
        assert_eq!(finding["value"], "0");
        assert_eq!(finding["rule"], "must be from 1 to 2147483647");
    }

    #[test]
    fn json_has_the_line_of_a_name_that_may_be_a_secret() {
        let (code, text) = check("ssl.key.passwordhush\n", false, true);
        let document: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(code, EXIT_VALID);
        assert_eq!(document["findings"][0]["severity"], "warning");
        assert_eq!(document["findings"][0]["key"], "line 7");
        assert!(!text.contains("hush"), "{text}");
    }

    /// Keystores and JAAS entries are checked after the properties.
    #[test]
    fn findings_of_tls_and_sasl_repeat_no_joined_value() {
        let secured = "listener.security.protocol.map=CONTROLLER:SASL_SSL\n\
            sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n";
        for property in [
            "ssl.keystore.location=/missing",
            "ssl.truststore.location=/missing",
            "ssl.keystore.type=PEM",
            "ssl.enabled.protocols=TLSv1.3",
            "ssl.principal.mapping.rules=DEFAULT",
            "sasl.enabled.mechanisms=PLAIN",
            "sasl.mechanism.controller.protocol=PLAIN",
            "controller.listener.names=CONTROLLER",
            "kraftd.broker.client.config=/missing",
            "listener.name.controller.plain.sasl.jaas.config=a.Module required;",
            "listener.name.controller.plain.sasl.jaas.config=",
        ] {
            for next_line in ["my.token=hush", "hush"] {
                let more = format!("{secured}{property}\\\n{next_line}\n");
                let (_, text) = check(&more, false, false);
                assert!(!text.to_lowercase().contains("hush"), "{more}{text}");
            }
        }
    }

    #[test]
    fn values_that_kafka_ships_pass_when_strict() {
        let shipped = "listeners=CONTROLLER://:9093\nnum.io.threads=8\n\
            advertised.listeners=CONTROLLER://localhost:9093\n\
            offsets.topic.replication.factor=1\nlog.retention.check.interval.ms=300000\n";
        let (_, text) = check(shipped, false, false);
        assert!(text.contains("note        listeners="), "{text}");
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.properties");
        std::fs::write(&path, VALID).unwrap();
        let overrides: Vec<String> = shipped.lines().map(str::to_owned).collect();
        let code = check_config(&path, &overrides, true, false, &mut io::sink());
        assert_eq!(code.unwrap(), EXIT_VALID);
    }
}
