//! Findings of a config: one run reports all of them, and each names the place to correct.

use std::fs;

use kraftd_harness::ports::free_port;
use kraftd_harness::process::{Ended, run};
use tempfile::TempDir;

use crate::setup::node::HOST;
use crate::setup::program::kraftd;

/// A directory with the valid `server.properties` of a controller, in six lines.
struct Workspace {
    dir: TempDir,
    /// Nothing listens there.
    address: String,
}

impl Workspace {
    fn new() -> Self {
        let workspace = Self {
            dir: TempDir::new().unwrap(),
            address: format!("{HOST}:{}", free_port()),
        };
        workspace.write_server("");
        workspace
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn server(&self) -> [(&'static str, String); 6] {
        let data = self.dir.path().join("data");
        [
            ("process.roles", "controller".into()),
            ("node.id", "1".into()),
            ("log.dirs", data.display().to_string()),
            ("controller.listener.names", "CONTROLLER".into()),
            ("listeners", format!("CONTROLLER://{}", self.address)),
            ("controller.quorum.bootstrap.servers", self.address.clone()),
        ]
    }

    /// `more` begins in line 7.
    fn write_server(&self, more: &str) {
        let lines = self.server().map(|(key, value)| format!("{key}={value}\n"));
        self.write("server.properties", &(lines.concat() + more));
    }

    /// `ADDRESS` in the words stands for a valid address.
    fn run(&self, words: &str, variables: &[(String, String)]) -> Ended {
        let words = words.replace("ADDRESS", &self.address);
        let mut command = kraftd(&Vec::from_iter(words.split(' ')));
        command.current_dir(&self.dir).env("KRAFTD_PROFILES", "all");
        run(command.envs(variables.iter().cloned()))
    }

    /// Checks that the command fails, and that one line has all `parts`.
    #[track_caller]
    fn refuses(&self, words: &str, variables: &[(String, String)], parts: &[&str]) -> String {
        let ended = self.run(words, variables);
        let text = format!("{}{}", ended.out, ended.err);
        let has_all = |line: &str| parts.iter().all(|part| line.contains(part));
        assert!(matches!(ended.code, Some(1 | 2)), "{words}: {ended:?}");
        assert!(text.lines().any(has_all), "{words}: {parts:?}: {text}");
        text
    }
}

fn variable(name: &str, value: &str) -> (String, String) {
    (name.to_owned(), value.to_owned())
}

fn kafka_variable(key: &str, value: &str) -> (String, String) {
    let name = format!("KAFKA_{}", key.to_uppercase().replace('.', "_"));
    variable(&name, value)
}

#[test]
fn each_message_names_the_origin_of_its_property() {
    const MAP: (&str, &str) = ("listener.security.protocol.map", "CONTROLLER:SSL");
    // The first is found in the properties, and the second when the files are read.
    for (key, value) in [
        ("ssl.client.auth", "maybe"),
        ("ssl.truststore.location", "/missing.jks"),
    ] {
        let work = Workspace::new();
        let property = format!("{key}={value}");
        let refuses = |words: &str, variables: &[(String, String)], origin: &str| {
            work.refuses(words, variables, &[&format!("{property}: "), origin]);
        };
        let keystore = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/tls/server.pem");
        let tls = [
            MAP,
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", keystore),
        ];
        let tls_lines = tls.map(|(key, value)| format!("{key}={value}\n")).concat();

        work.write_server(&format!("{property}\n{tls_lines}"));
        let in_file = "(from server.properties, line 7)";
        refuses("check-config server.properties", &[], in_file);
        refuses("start server.properties", &[], in_file);
        refuses("observe server.properties --http off", &[], in_file);

        // The origin is that of the value that wins.
        for command in ["check-config", "start", "observe --http off"] {
            let words = format!("{command} server.properties --override {property}");
            refuses(&words, &[], "(from --override)");
        }
        let mut variables = Vec::from_iter(tls.map(|(key, value)| kafka_variable(key, value)));
        variables.extend(
            work.server()
                .map(|(key, value)| kafka_variable(key, &value)),
        );
        let (name, _) = kafka_variable(key, value);
        variables.push(variable(&name, value));
        refuses("container", &variables, &format!("(from {name})"));
        let words = format!("container --override {property}");
        refuses(&words, &variables, "(from --override)");

        let client = format!("security.protocol=SSL\n{property}\n");
        let in_client = "(from client, line 2)";
        work.write("client", &client);
        let quorum = "quorum --bootstrap-controller ADDRESS";
        refuses(&format!("{quorum} --command-config client"), &[], in_client);
        let variables = [variable("KRAFTD_COMMAND_CONFIG", "client")];
        refuses(quorum, &variables, in_client);
        work.write_server("kraftd.broker.client.listener=A\nkraftd.broker.client.config=client");
        refuses("check-config server.properties", &[], in_client);

        let save = "profile save one --bootstrap-controller ADDRESS --command-config client";
        refuses(save, &[], "kraftd: client, line 2: ");
        let profile = format!("{client}bootstrap.controllers={}", work.address);
        work.write("all/one/controllers.properties", &profile);
        let in_profile = "all/one/controllers.properties, line 2: ";
        refuses("quorum --profile one", &[], in_profile);
    }
}

#[test]
fn invalid_address_is_named_as_the_user_gave_it() {
    let work = Workspace::new();
    work.write("client", "client.id=me");
    for (flag, name) in [
        ("--bootstrap-controller", "KRAFTD_BOOTSTRAP_CONTROLLER"),
        ("--bootstrap-server", "KRAFTD_BOOTSTRAP_SERVER"),
    ] {
        let variables = [variable(name, "my-controller")];
        let of_flag = format!("kraftd: {flag} my-controller: has \"my-controller\"");
        let words = format!("status {flag} my-controller");
        work.refuses(&words, &variables, &[&of_flag]);
        let words = format!("profile save one {flag} my-controller --command-config client");
        work.refuses(&words, &[], &[&of_flag]);

        let origin = format!("(from {name})");
        let text = work.refuses("status", &variables, &["=my-controller: ", &origin]);
        assert!(!text.contains(flag), "{text}");
    }
    work.refuses(
        "start server.properties --http 9404",
        &[],
        &["--http 9404: "],
    );
}

/// Each of these texts is also a part of a message about a controller's config.
#[test]
fn paths_and_values_are_quoted_as_written() {
    let work = Workspace::new();
    let status = "status --bootstrap-server ADDRESS --command-config";
    let missing = "kafka-controller.properties";
    work.refuses(&format!("{status} {missing}"), &[], &[missing]);
    work.write("client", "security.protocol=my-controller");
    work.refuses(&format!("{status} client"), &[], &["'my-controller'"]);

    for path in [
        "/listener.name.controller.jks",
        "/sasl.mechanism.controller.protocol",
        "/other controllers",
        "/--command-config",
    ] {
        let property = format!("ssl.truststore.location={path}");
        work.write("client", &format!("security.protocol=SSL\n{property}"));
        work.write_server("kraftd.broker.client.listener=A\nkraftd.broker.client.config=client");
        for words in [
            &format!("{status} client"),
            "observe client --http off --bootstrap-controller ADDRESS",
            "check-config server.properties",
        ] {
            work.refuses(words, &[], &[&format!("{property}: ")]);
        }
    }
}

#[test]
fn one_run_reports_properties_keystores_and_jaas_entries() {
    const JAAS: &str = "listener.name.controller.plain.sasl.jaas.config";
    let work = Workspace::new();
    work.write(
        "client",
        "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nrequest.timeout.ms=soon\n\
         ssl.truststore.location=/missing.jks\nsasl.jaas.config=broken",
    );
    let files = format!(
        "listener.security.protocol.map=CONTROLLER:SASL_SSL\nssl.keystore.location=/missing.jks\n\
         ssl.keystore.password=example\nsasl.enabled.mechanisms=PLAIN\n\
         sasl.mechanism.controller.protocol=PLAIN\n{JAAS}=broken\n\
         kraftd.broker.client.listener=A\nkraftd.broker.client.config=client\n"
    );

    for (mistake, value) in [
        ("kraftd.protection.enable", "false"),
        ("node.id", "one"),
        ("controller.quorum.election.timeout.ms", "-1"),
        ("zookeeper.metadata.migration.enable", "true"),
    ] {
        work.write_server(&format!("{files}{mistake}={value}"));
        let report = work.run("check-config server.properties", &[]).out;

        for (key, origin) in [
            (mistake, "(from server.properties, line 15)"),
            ("ssl.keystore.location", "(from server.properties, line 8)"),
            (JAAS, "(from server.properties, line 12)"),
            ("request.timeout.ms", "(from client, line 3)"),
            ("ssl.truststore.location", "(from client, line 4)"),
            ("sasl.jaas.config", "(from client, line 5)"),
        ] {
            let is_expected = |line: &str| line.contains(key) && line.contains(origin);
            assert!(report.lines().any(is_expected), "{key}: {report}");
        }
    }
}
