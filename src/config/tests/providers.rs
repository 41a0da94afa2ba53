//! Variables are replaced as in Java.

use std::fs;

use crate::finding::{Finding, Severity};
use crate::pairs::Pairs;
use crate::providers::*;
use crate::source::Source;

const ENV: &str = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
const FILE: &str = "org.apache.kafka.common.config.provider.FileConfigProvider";
const DIRECTORY: &str = "org.apache.kafka.common.config.provider.DirectoryConfigProvider";

fn resolved(given: &[(&str, &str)]) -> (Pairs, Vec<Finding>) {
    let given = given
        .iter()
        .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
    let mut pairs = Source::of_pairs(given.collect(), &[]).pairs;
    let variables = |name: &str| match name {
        "HOST" => Some("h.example".to_owned()),
        "SECRET" => Some("s3".to_owned()),
        _ => None,
    };
    let api = |it: &kubernetes::Object| match (it.namespace.as_deref(), &*it.name) {
        (Some("ns") | None, "ca") => {
            let data = [
                ("old.crt", "O"),
                ("ca.crt", "C"),
                ("ca.key", "K"),
                ("ca-crt", "X"),
            ];
            Ok(data
                .map(|(key, text)| (key.to_owned(), text.to_owned()))
                .into())
        }
        _ => Err(anyhow::anyhow!("no {}", it.name)),
    };
    let environment = Environment {
        variable: &variables,
        api: &api,
    };
    let findings = resolve(&mut pairs, environment);
    (pairs, findings)
}

#[test]
fn environment_variables_are_replaced_inside_a_text() {
    let (pairs, findings) = resolved(&[
        ("config.providers", "env"),
        ("config.providers.env.class", ENV),
        ("listeners", "C://${env:HOST}:1,D://${ env : HOST }:2"),
        ("other", "${other:HOST} ${env:MISSING}"),
    ]);
    assert_eq!(pairs["listeners"].text, "C://h.example:1,D://h.example:2");
    assert_eq!(pairs["other"].text, "${other:HOST} ${env:MISSING}");
    assert_eq!(findings.len(), 1);
    assert!(findings[0].rule.contains("${env:MISSING} has no value"));
}

#[test]
fn nothing_is_replaced_without_a_provider() {
    let (pairs, findings) = resolved(&[("a", "${env:HOST}")]);
    assert_eq!(pairs["a"].text, "${env:HOST}");
    assert_eq!(findings, []);
}

#[test]
fn variables_outside_the_allowed_pattern_have_no_value() {
    let (pairs, findings) = resolved(&[
        ("config.providers", "env"),
        ("config.providers.env.class", ENV),
        ("config.providers.env.param.allowlist.pattern", "HO.."),
        ("a", "${env:HOST}"),
        ("b", "${env:SECRET}"),
    ]);
    assert_eq!(pairs["a"].text, "h.example");
    assert_eq!(pairs["b"].text, "${env:SECRET}");
    assert_eq!(findings.len(), 1);
}

#[test]
fn allowed_pattern_has_the_syntax_of_java() {
    for (pattern, text, is_refused) in [
        (r"\QHOST\E", "h.example", false),
        (r"\p{Upper}+", "h.example", false),
        (r"[\w-.]+", "h.example", false),
        (r"\<HOST\>", "${env:HOST}", false),
        // For Java, these are the letters of ":upper:".
        ("[[:upper:]]+", "${env:HOST}", true),
    ] {
        let (pairs, findings) = resolved(&[
            ("config.providers", "env"),
            ("config.providers.env.class", ENV),
            ("config.providers.env.param.allowlist.pattern", pattern),
            ("a", "${env:HOST}"),
        ]);
        let found = (&*pairs["a"].text, findings.iter().any(Finding::refuses));
        assert_eq!(found, (text, is_refused), "{pattern}");
    }
}

#[test]
fn path_for_an_environment_variable_is_refused() {
    let (_, findings) = resolved(&[
        ("config.providers", "env"),
        ("config.providers.env.class", ENV),
        ("a", "${env:/x:HOST}"),
    ]);
    assert!(findings[0].refuses());
}

#[test]
fn files_are_read_inside_the_allowed_paths_only() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().join("in");
    fs::create_dir(&root).unwrap();
    fs::write(root.join("f"), "k=v\u{e9}\nk2 = x").unwrap();
    fs::write(root.join("password"), "p\n").unwrap();
    fs::write(directory.path().join("outside"), "k=v").unwrap();
    let root = root.to_str().unwrap();
    let (pairs, findings) = resolved(&[
        ("config.providers", "file,dir"),
        ("config.providers.file.class", FILE),
        ("config.providers.file.param.allowed.paths", root),
        ("config.providers.dir.class", DIRECTORY),
        ("a", &format!("${{file:{root}/f:k}}${{file:{root}/f:k2}}")),
        ("b", &format!("${{dir:{root}:password}}")),
        ("c", &format!("${{file:{root}/../outside:k}}")),
        ("d", &format!("${{dir:{root}:../outside}}")),
        ("e", &format!("${{dir:{root}/f:x}}")),
    ]);
    assert_eq!(pairs["a"].text, "v\u{e9}x");
    assert_eq!(pairs["b"].text, "p\n");
    for kept in ["c", "d", "e"] {
        assert_eq!(pairs[kept].text, pairs[kept].written, "{kept}");
    }
    assert_eq!(findings.len(), 3);
    assert!(findings.iter().all(|finding| !finding.refuses()));
}

#[test]
fn unreadable_file_is_refused_with_its_path() {
    let (_, findings) = resolved(&[
        ("config.providers", "file"),
        ("config.providers.file.class", FILE),
        ("a", "${file:/no/such/file:k}"),
    ]);
    assert!(findings[0].refuses());
    assert!(findings[0].rule.contains("/no/such/file"));
}

#[test]
fn unknown_provider_class_is_refused() {
    let (_, findings) = resolved(&[
        ("config.providers", "vault"),
        ("config.providers.vault.class", "com.example.Vault"),
    ]);
    assert_eq!(findings[0].severity, Severity::Unsupported);
    assert_eq!(findings[0].key, "config.providers.vault.class");
}

#[test]
fn allowed_path_must_be_absolute_and_exist() {
    for path in ["relative", "/no/such/path"] {
        let (_, findings) = resolved(&[
            ("config.providers", "file"),
            ("config.providers.file.class", FILE),
            ("config.providers.file.param.allowed.paths", path),
        ]);
        assert!(findings[0].refuses(), "{path}");
    }
}

#[test]
fn provider_without_a_class_is_ignored_with_a_warning() {
    let (pairs, findings) = resolved(&[
        ("config.providers", "env, file"),
        ("config.providers.env.class", ENV),
        ("config.providers.file.class", FILE),
        ("a", "${file:/x:y}"),
    ]);
    assert_eq!(pairs["a"].text, "${file:/x:y}");
    assert!(findings[0].rule.contains("\" file\" has no class"));
    assert!(!findings[0].refuses());
}

#[test]
fn keys_of_a_secret_are_patterns_whose_values_are_joined() {
    let (pairs, findings) = resolved(&[
        ("config.providers", "s"),
        (
            "config.providers.s.class",
            "io.strimzi.kafka.KubernetesSecretConfigProvider",
        ),
        ("a", "${s:ns/ca:*.crt}|${s:ca:ca.crt}|${s:ca:[!o]?[-.]c*}"),
        ("b", "<${s:ns/ca:tls.crt}>"),
        ("c", "${s:ns/other:x}"),
        ("d", "${s:ns/other:y}"),
        ("e", "${s:../ca:ca.key}"),
    ]);
    assert_eq!([&pairs["a"].text, &pairs["b"].text], ["C\nO|C|X\nC", "<>"]);
    let found: Vec<_> = findings.iter().map(|it| (&*it.key, it.refuses())).collect();
    assert_eq!(found, [("b", false), ("c", true), ("e", true)]);
}

#[test]
fn settings_of_tls_are_read_again() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("ca");
    fs::write(&file, "old").unwrap();
    let variable = format!("${{d:{}:ca}}", directory.path().display());
    let (pairs, _) = resolved(&[
        ("config.providers", "d"),
        ("config.providers.d.class", DIRECTORY),
        ("ssl.truststore.certificates", &variable),
        ("node.id", &variable),
    ]);
    let provided = crate::Provided::of(&pairs);
    fs::write(&file, "new").unwrap();
    let new = ("ssl.truststore.certificates".to_owned(), "new".to_owned());
    assert_eq!(
        Vec::from_iter(provided.read_tls().unwrap().texts().skip(2)),
        [new]
    );
    fs::remove_file(&file).unwrap();
    assert!(
        provided
            .read_tls()
            .unwrap_err()
            .rule
            .contains("has no value")
    );
}
