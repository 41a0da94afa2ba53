//! Saved connections: which cluster a command reaches, and how a mistake is refused.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use kraftd_harness::ports::free_port;
use kraftd_harness::process::{Ended, run};
use tempfile::TempDir;

use crate::setup::controller::Kraftd;
use crate::setup::program::kraftd;

const JAAS: &str =
    "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required";

/// The line can begin with variables.
fn command(home: &TempDir, line: &str) -> Ended {
    let (variables, words): (Vec<_>, Vec<_>) = line
        .split(' ')
        .partition(|word| word.starts_with("KRAFTD_"));
    let mut command = kraftd(&words);
    command
        .current_dir(home)
        .env("KRAFTD_PROFILES", home.path().join("all"));
    run(command.envs(variables.iter().filter_map(|word| word.split_once('='))))
}

#[test]
fn flags_win_over_variables_and_variables_over_the_profile() {
    let (home, node) = (TempDir::new().unwrap(), Kraftd::start(&[]));
    let [live, dead] = [node.node.port, free_port()].map(|port| format!("localhost:{port}"));
    let sasl = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{JAAS} username=a password=b;"
    );
    fs::write(home.path().join("sasl"), sasl).unwrap();
    let saved = "\u{feff}bootstrap.servers=a:1,\\\r\n  b:1\rrequest.timeout.ms = 9000\r\nacks=all";
    fs::write(home.path().join("plain"), saved).unwrap();
    for (line, code) in [
        ("quorum".to_owned(), 2),
        (
            format!("profile save one --bootstrap-controller {live} --command-config plain"),
            0,
        ),
        ("quorum".to_owned(), 0),
        (format!("KRAFTD_BOOTSTRAP_CONTROLLER={dead} quorum"), 3),
        (
            format!("KRAFTD_BOOTSTRAP_CONTROLLER={dead} quorum --profile one"),
            0,
        ),
        (
            format!("KRAFTD_BOOTSTRAP_CONTROLLER={dead} quorum --bootstrap-controller {live}"),
            0,
        ),
        ("KRAFTD_COMMAND_CONFIG=sasl quorum".to_owned(), 3),
        (
            format!("profile save two --bootstrap-controller {live} --command-config sasl"),
            0,
        ),
        ("quorum".to_owned(), 3),
        // The current profile keeps its password to itself.
        (format!("quorum --bootstrap-controller {live}"), 0),
        (
            format!("quorum --bootstrap-controller {live} --profile two"),
            3,
        ),
        ("quorum --command-config /dev/null".to_owned(), 0),
        ("KRAFTD_PROFILE=one state features".to_owned(), 0),
        ("profile use three".to_owned(), 1),
        ("quorum --profile ../all/one".to_owned(), 1),
        ("profile use one".to_owned(), 0),
        ("backup file".to_owned(), 0),
        ("status file".to_owned(), 3),
    ] {
        let ended = command(&home, &line);
        assert_eq!(ended.code, Some(code), "{line}: {ended:?}");
    }
    let list =
        format!("* one: controllers {live}, brokers -\n  two: controllers {live}, brokers -\n");
    assert_eq!(command(&home, "profile").out, list);
    let file = home.path().join("all/two/controllers.properties");
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o77, 0);
}

#[test]
fn mistake_is_refused_by_file_line_and_key_without_a_secret() {
    let home = TempDir::new().unwrap();
    command(&home, "profile save one --bootstrap-server localhost:1").assert(0, "");
    let (file, start) = (
        home.path().join("all/one/brokers.properties"),
        "# A comment\n\nbootstrap.servers=localhost:1",
    );
    let sasl = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN";
    for (lines, words) in [
        (
            "secuirty.protocol=SSL".to_owned(),
            "line 4: secuirty.protocol is unknown; write security.protocol",
        ),
        (
            "security.protocol=TLS".to_owned(),
            "line 4: security.protocol",
        ),
        (
            "ssl.key.pasword=hunter2".to_owned(),
            "line 4: ssl.key.pasword is unknown",
        ),
        (
            "security.protocol=SSL\\\nssl.key.password=hunter2".to_owned(),
            "line 4: the value of security.protocol contains another property",
        ),
        (
            "client.id=a ssl.key.password=hunter2".to_owned(),
            "line 4: the value of client.id contains another property",
        ),
        (
            "ssl.key.passwordhunter2".to_owned(),
            "line 4: this line is not a property",
        ),
        (
            "kraftd.ignore=few-voters,\\\nhunter2".to_owned(),
            "line 4: kraftd.ignore has an invalid rule",
        ),
        (
            "kraftd.ignor=few-voters".to_owned(),
            "line 4: kraftd.ignor is unknown",
        ),
        (
            "ssl.truststore.location=ca.pem".to_owned(),
            "line 4: ssl.truststore.location is relative",
        ),
        (
            "bootstrap.controllers=a:1".to_owned(),
            "line 4: bootstrap.controllers belongs in the profile's other",
        ),
        (
            "bootstrap.servers=localhost".to_owned(),
            "line 4: bootstrap.servers",
        ),
        (
            format!("{sasl}\n{JAAS}\n  hunter2"),
            "line 7: this line is not a property",
        ),
        (
            format!("{sasl}\n{JAAS} \\ \n  password=hunter2;"),
            "line 6: remove the space",
        ),
        (
            format!("{sasl}\n{JAAS} \\\n  username=a password=hunter2"),
            "line 6: sasl.jaas.config",
        ),
    ] {
        fs::write(&file, format!("{start}\n{lines}\n")).unwrap();
        let ended = command(&home, "status");
        ended.assert(1, &format!("one/brokers.properties, {words}"));
        assert!(!format!("{ended:?}").contains("hunter2"), "{ended:?}");
    }
    fs::write(home.path().join("wrong"), "security.protocol=TLS").unwrap();
    let before = fs::read(&file).unwrap();
    command(
        &home,
        "profile save one --bootstrap-server a:1 --command-config wrong",
    )
    .assert(1, "wrong, line 1: ");
    assert_eq!(fs::read(&file).unwrap(), before);
}

#[test]
fn show_hides_secrets_and_delete_spares_other_files() {
    let home = TempDir::new().unwrap();
    let login = [
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n",
        JAAS,
        " username=a password=hunter2;\nbasic.auth.user.info=a:hunter2\nhunter2.2024",
        "\nmy.passwordhunter2=a\nclient.id=a\\\nhunter2",
    ];
    fs::write(home.path().join("login"), login.concat()).unwrap();
    command(
        &home,
        "profile save one --bootstrap-server a:1 --command-config login",
    );
    let shown = command(&home, "profile show").out;
    assert!(
        shown.contains("sasl.mechanism=PLAIN\nsasl.jaas.config=[hidden]\n"),
        "{shown}"
    );
    assert!(
        shown.contains("bootstrap.servers=a:1") && !shown.contains("hunter2"),
        "{shown}"
    );
    let store = home.path().join("all/one/key.p12");
    fs::write(&store, "key").unwrap();
    for name in ["one", "two", ".."] {
        assert_eq!(
            command(&home, &format!("profile delete {name}")).code,
            Some(1)
        );
    }
    assert_eq!(command(&home, "profile show one").out, shown);
    fs::remove_file(store).unwrap();
    assert_eq!(command(&home, "profile delete one").code, Some(0));
    assert_eq!(fs::read_dir(home.path().join("all")).unwrap().count(), 0);
}

#[test]
fn second_save_names_the_rules_that_it_drops() {
    let home = TempDir::new().unwrap();
    let save = |more| {
        command(
            &home,
            &format!("profile save one --bootstrap-server a:1 {more}"),
        )
    };
    fs::write(home.path().join("login"), "kraftd.ignore=few-voters").unwrap();
    assert_eq!(save("--command-config login --ignore rack-loss").err, "");
    let ended = save("--ignore rack-loss");
    ended.assert(0, "no longer ignores few-voters");
    assert!(!ended.err.contains("rack-loss"), "{ended:?}");
}
