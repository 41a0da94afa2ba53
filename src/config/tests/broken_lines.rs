//! Lines that an editor or a template has broken: no finding shows their secrets.

use super::*;
use crate::client::{ClientConfig, ClientOptions};
use crate::moved::NodeFile;

/// Six lines.
const VALID: &str = "process.roles=controller\nnode.id=1\nlog.dirs=/data\n\
    controller.listener.names=CONTROLLER\nlisteners=CONTROLLER://localhost:9093\n\
    controller.quorum.bootstrap.servers=localhost:9093\n";

fn file_of(text: &str) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    file
}

/// `more` begins in line 7.
fn findings(more: &str, overrides: &[&str]) -> Vec<Finding> {
    let file = file_of(&format!("{VALID}{more}\n"));
    let overrides = Vec::from_iter(overrides.iter().map(ToString::to_string));
    match load(file.path(), &overrides) {
        Ok(loaded) => [loaded.warnings, loaded.notes].concat(),
        Err(findings) => findings,
    }
}

#[track_caller]
fn assert_no_secret(findings: &[Finding]) {
    let text = texts(findings).to_lowercase();
    assert!(!text.contains("hush"), "{text}");
}

#[test]
fn name_that_may_contain_a_secret_is_a_warning_with_its_line() {
    for (lines, number) in [
        ("ssl.keystore.password=\nHush4dor-x9", 8),
        ("ssl.keystore.password=\nhush.hush=hush", 8),
        ("ssl.keystore.password=\n\nhush.hush:hush hush", 9),
        ("my.plugin.secret=\nhush.hush hush", 8),
        ("ssl.keystore.password=first\nhush.hush", 8),
        ("sasl.jaas.config=a required\n  user_hush=\"hush\";", 8),
        ("eyJhush.eyJhush.hush==", 7),
        ("hush==", 7),
        ("ssl.keystore.passwordHush4dor-x9", 7),
        ("ssl.keystore.passwordhush2", 7),
        ("ssl.keystore.password.hush=hush", 7),
        ("ssl.keystore.password\\\n  hush", 7),
        ("ssl.keystore.paswordhush", 7),
        ("listener.name.controller.ssl.key.passwordhush=hush", 7),
        ("listener.name.other.ssl.key.passwordhush", 7),
        ("my.plugin.passwordhush=hush", 7),
        ("confluent.licensehush", 7),
        ("hush=1\nhush=2", 8),
    ] {
        let found = findings(lines, &[]);
        assert_no_secret(&found);
        assert!(!found.iter().any(Finding::refuses), "{lines}");
        let key = format!("line {number}");
        let is_warning =
            |finding: &Finding| finding.key == key && finding.severity == Severity::Warning;
        assert!(found.iter().any(is_warning), "{lines}: {found:?}");
    }
}

#[test]
fn short_password_is_not_taken_for_a_misspelling() {
    for line in [
        "ssl.key.passwordx",
        "ssl.key.passwordabc",
        "ssl.key.passworda=b",
    ] {
        assert_eq!(findings(line, &[])[0].key, "line 7", "{line}");
    }
}

#[test]
fn misspelt_and_dotted_names_are_shown() {
    for line in [
        "listener=a",
        "LOG_DIRS=/a",
        "num.partitions3",
        "ssl.key.pasword=hush",
        "listener.name.CONTROLLER.ssl.client.aut=required",
        "my.s3-plugin.access_key=hush",
        "my.plugin.password=hush",
        "zookeeper.clientCnxnSocket=a",
    ] {
        let found = findings(line, &[]);
        assert_eq!(found[0].key, line.split('=').next().unwrap());
        assert_no_secret(&found);
    }
}

#[test]
fn notes_refusals_and_overrides_hide_names_too() {
    assert_eq!(findings("rsm.config.secrethush", &[])[0].key, "line 7");
    assert_eq!(findings("kraftd.passwordhush", &[])[0].key, "line 7");
    assert_eq!(findings("", &["ssl.key.passwordhush"])[0].key, "[hidden]");
    assert_eq!(findings("", &["colour=red"])[0].key, "colour");
}

#[test]
fn no_finding_repeats_the_joined_value_of_any_config() {
    let long = format!("my.token={}", "hush".repeat(40));
    for next_line in [
        "ssl.key.password=hush",
        "my.token=Hush,hush:hush@hush",
        &long,
    ] {
        for key in keys::all() {
            let valid = VALID.lines().find_map(|line| line.strip_prefix(key.name));
            let valid = valid.and_then(|rest| rest.strip_prefix('='));
            let value = valid.or(key.default).unwrap_or("a");
            let lines = format!("{}={value}\\\n{next_line}", key.name);
            assert_no_secret(&findings(&lines, &[]));
        }
    }
}

#[test]
fn invalid_joined_value_keeps_its_name_and_its_rule() {
    let found = findings("num.partitions=3\\\r\n  hush", &[]);
    let expected = "num.partitions=[hidden]: must be a whole number, in digits only";
    assert_eq!(found[0].problem(), expected);

    let replaced = findings("num.partitions=3\\\n  hush", &["num.partitions=0"]);
    assert_eq!(replaced[0].value.as_deref(), Some("0"));
}

#[test]
fn wrapped_list_is_read_whole() {
    let file = file_of(&format!("{VALID}log.dirs=/a,\\\n  /b\n"));
    let config = load(file.path(), &[]).unwrap().config;
    assert_eq!(config.log_dirs, [Path::new("/a"), Path::new("/b")]);
}

/// Such a value can be valid. Logs, pages and `DescribeConfigs` would then show it.
#[test]
fn value_that_includes_a_secret_property_is_never_used() {
    let file = file_of(&format!("{VALID}log.dirs=/a\\\nssl.key.password=hush\n"));
    for purpose in [Purpose::Start, Purpose::Storage] {
        let found = load_for(purpose, file.path(), &[]).unwrap_err();
        assert!(
            found[0].refuses() && found[0].key == "log.dirs",
            "{found:?}"
        );
        assert_no_secret(&found);
    }
    assert!(load(file.path(), &["log.dirs=/b".to_owned()]).is_ok());

    for separator in [": ", " ", ""] {
        let found = findings(
            &format!("log.dirs=/a\\\nssl.key.password{separator}hush"),
            &[],
        );
        assert!(
            found[0].refuses() && found[0].key == "log.dirs",
            "{found:?}"
        );
        assert_no_secret(&found);
    }

    let of_broker = file_of(&format!("{VALID}broker.rack=a\\\nssl.key.password=hush\n"));
    let loaded = load(of_broker.path(), &[]).unwrap();
    assert_eq!(loaded.warnings[0].key, "broker.rack");
    assert_eq!(loaded.config.originals["broker.rack"].0, "a");
}

#[test]
fn client_config_hides_names_and_joined_values() {
    let read = |lines: &str| {
        let file = file_of(&format!("bootstrap.controllers=localhost:9093\n{lines}\n"));
        ClientConfig::read(&ClientOptions {
            file: Some(file.path()),
            ..ClientOptions::default()
        })
    };

    let client = read("ssl.key.passwordhush=hush\nlinger.ms=5").unwrap();
    assert_eq!(client.ignored, ["linger.ms", "line 2"]);

    for lines in [
        "security.protocol=SSL\\\nhush",
        "request.timeout.ms=5\\\nmy.token=hush",
        "bootstrap.controllers=a:1,\\\nhush",
        "ssl.truststore.location=/a\\\nssl.truststore.password=hush",
    ] {
        let checked = read(lines).and_then(|client| client.check(Vec::new()));
        let message = checked.unwrap_err().to_string();
        assert!(message.contains("line 2"), "{message}");
        assert!(!message.contains("hush"), "{message}");
    }
}

#[test]
fn replaced_file_is_described_without_hidden_names() {
    let read = |text: &str| NodeFile::read(file_of(text).path()).unwrap();
    let old = read(&format!("{VALID}ssl.key.passwordhush\nnum.partitions=3\n"));
    assert_eq!(read(VALID).reverts(&old), ["line 7", "num.partitions"]);
}

#[test]
fn joined_property_of_a_plugin_is_never_used() {
    for lines in [
        "log.dirs=/a\\\nmy.plugin.password=hush",
        "log.dirs=/a\\\n  rsm.config.storage.aws.secretKey = hush",
        "log.dirs=/a,\\\n  /b\\\npassword=hush",
    ] {
        let found = findings(lines, &[]);
        assert!(
            found[0].refuses() && found[0].key == "log.dirs",
            "{found:?}"
        );
        assert_no_secret(&found);
    }

    let subjects = findings("super.users=User:CN=a.example,\\\n  OU=b;\\\n  User:c", &[]);
    assert!(!subjects.iter().any(Finding::refuses), "{subjects:?}");
}

#[test]
fn half_of_a_password_and_credentials_in_a_url_are_hidden() {
    for lines in [
        "ssl.key.password=first\nhush.hush=x",
        "sasl.oauthbearer.jwks.endpoint.url=https://user:hush@idp.example/keys",
        "sasl.oauthbearer.token.endpoint.url=https://user:a/hush@b@idp.example/token",
    ] {
        assert_no_secret(&findings(lines, &[]));
    }

    for key in [
        "advertised.listeners",
        "controller.quorum.bootstrap.servers",
    ] {
        let found = findings(&format!("{key}=CONTROLLER://user:hush@host:9093"), &[]);
        let texts = Vec::from_iter(found.iter().map(Finding::to_string)).join("\n");
        assert!(
            texts.contains("[hidden]@") && !texts.contains("hush"),
            "{texts}"
        );
    }

    let url = hide_url_credentials("a.url", "https://user:hush@idp.example/keys");
    assert_eq!(url, "https://[hidden]@idp.example/keys");
}
