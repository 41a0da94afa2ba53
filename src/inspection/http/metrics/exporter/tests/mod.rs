//! Files that kraftd cannot use, or only in part. `compat/platforms/exporter.rs` compares the names
//! with those of the real agent.

use std::time::Duration;

use super::*;
use crate::inspection::http::metrics::mbean::{ObjectName, Reading};

const GOOD_RULE: &str = "- {pattern: 'name=(\\w+)><>Value', name: good_$1, type: COUNTER}\n";

struct Files {
    dir: tempfile::TempDir,
    file: RuleFile,
    warnings: Vec<String>,
}

impl Files {
    fn new(rules: &str, jar: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("rules"), rules).unwrap();
        fs::write(dir.path().join("jar"), jar).unwrap();
        let option = format!("-javaagent:{0}/jar=1:{0}/rules", dir.path().display());
        let (file, warnings) = RuleFile::of(&jvm::Options::of(&option)).unwrap();
        let warnings = warnings.iter().map(ToString::to_string).collect();
        Self {
            dir,
            file,
            warnings,
        }
    }

    fn samples(&self) -> Vec<String> {
        let metric = Metric {
            mbean: ObjectName::parse("kafka.log:type=Log,name=Size"),
            help: "Bytes",
            reading: Reading::Gauge(7.0),
        };
        let text = self.file.apply(&[metric]).out;
        let samples = text.lines().filter(|line| !line.starts_with('#'));
        samples.map(str::to_owned).collect()
    }
}

#[test]
fn names_follow_the_library_in_the_jar() {
    let rules = format!("rules:\n{GOOD_RULE}");
    let samples = |jar| Files::new(&rules, jar).samples();
    assert_eq!(
        samples("PK a/io/prometheus/client/A.class"),
        ["good_Size 7"]
    );
    assert_eq!(
        samples("PK a/io/prometheus/metrics/A.class"),
        ["good_Size_total 7"]
    );
    assert_eq!(samples(""), ["good_Size 7", "good_Size_total 7"]);
}

#[test]
fn each_rule_that_cannot_be_applied_gets_one_warning() {
    for (rule, words) in [
        ("{pattern: 'name=(?!Log)', name: a}", "look-around"),
        (
            "{pattern: '(.{1000}){1000}', name: a}",
            "needs over 256 KiB",
        ),
        ("{pattern: 'a++', name: a}", "possessive"),
        (
            "{pattern: 'Size', name: '${missing}'}",
            "refers to no capture group",
        ),
        (
            "{pattern: '(Size)', name: 'a_$2'}",
            "refers to no capture group",
        ),
        (
            "{pattern: 'Size', name: a, valueFactor: half}",
            "valueFactor",
        ),
        ("just a text", "not a YAML map"),
    ] {
        let files = Files::new(&format!("rules:\n- {rule}\n{GOOD_RULE}"), "");
        assert_eq!(files.warnings.len(), 1, "{rule}");
        assert!(
            files.warnings[0].contains("rule 1 "),
            "{:?}",
            files.warnings
        );
        assert!(files.warnings[0].contains(words), "{:?}", files.warnings);
        assert_eq!(files.samples()[0], "good_Size 7");
    }
}

#[test]
fn huge_rule_is_skipped_before_it_is_compiled() {
    let labels = String::from_iter((0..65).map(|number| format!("l{number}: a, ")));
    for rule in [
        format!("{{pattern: '{}', name: a}}", ".".repeat(1_000_000)),
        format!(
            "{{pattern: '(.*)', name: a, labels: {{b: '{}'}}}}",
            "$1".repeat(65)
        ),
        format!("{{pattern: Size, name: a, labels: {{{labels}}}}}"),
    ] {
        let files = Files::new(&format!("rules:\n- {rule}\n{GOOD_RULE}"), "");
        assert!(files.warnings[0].contains("it has over 8 KiB of text"));
        assert_eq!(files.samples()[0], "good_Size 7");
    }
}

#[test]
fn key_without_an_effect_gets_a_warning() {
    for (line, words) in [
        (
            "LowercaseOutputName: true",
            Some("differs from lowercaseOutputName"),
        ),
        (
            "inferCounterTypeFromName: true",
            Some("option inferCounterTypeFromName"),
        ),
        ("metricCustomizers: [{}]", Some("option metricCustomizers")),
        (
            "inferCounterTypeFromName: false\nstartDelaySeconds: 0",
            None,
        ),
    ] {
        let files = Files::new(&format!("{line}\nrules:\n{GOOD_RULE}"), "");
        assert_eq!(files.warnings.len(), words.iter().len(), "{line}");
        assert!(words.is_none_or(|words| files.warnings[0].contains(words)));
        assert_eq!(files.samples()[0], "good_Size 7");
    }
}

#[test]
fn quoted_part_of_a_pattern_is_literal() {
    let rules = r"rules:
- {pattern: '\Qkafka.l.g', name: never}
- {pattern: '\\Qkafka', name: never}
- {pattern: '\Qkafka.log<\Etype=(\w+)', name: of_$1}";
    assert_eq!(Files::new(rules, "").samples(), ["of_Log 7"]);
}

#[test]
fn pattern_that_would_backtrack_without_end_is_applied() {
    let rule = r"- {pattern: '((.*)*)*[\w-.]+X$', name: never}";
    let files = Files::new(&format!("rules:\n{rule}\n{GOOD_RULE}"), "");
    assert_eq!(files.warnings, [""; 0]);
    assert_eq!(files.samples()[0], "good_Size 7");
}

#[test]
fn unusable_file_gets_one_warning() {
    for (text, words) in [
        ("rules:\n- a: 1\n   b: [".to_owned(), "line 3"),
        ("a text".to_owned(), "not a YAML map"),
        ("#".repeat(2 << 20), "larger than 1048576 bytes"),
        (
            format!("rules:\n{}", GOOD_RULE.repeat(1_001)),
            "more than 1000 rules",
        ),
    ] {
        let files = Files::new(&text, "");
        assert_eq!(files.warnings.len(), 1, "{words}");
        assert!(files.warnings[0].contains(words), "{:?}", files.warnings);
        assert_eq!(files.samples(), [""; 0]);
    }
}

#[test]
fn changed_file_applies_unless_it_is_unusable() {
    let files = Files::new("", "");
    assert_eq!(files.samples(), ["kafka_log_Log_Value{name=\"Size\"} 7"]);
    let replace = |text: &str, seconds| {
        let path = files.dir.path().join("rules");
        fs::write(&path, text).unwrap();
        let time = std::time::UNIX_EPOCH + Duration::from_secs(seconds);
        fs::File::open(&path).unwrap().set_modified(time).unwrap();
    };

    replace(
        "rules: [{pattern: Size, name: a, labels: {b: '\"\\\\'}}]",
        1,
    );
    assert_eq!(files.samples(), [r#"a{b="\"\\"} 7"#]);
    replace("rules: [", 2);
    assert_eq!(files.samples().len(), 1);
    replace("rules: []", 3);
    assert_eq!(files.samples(), [""; 0]);
}
