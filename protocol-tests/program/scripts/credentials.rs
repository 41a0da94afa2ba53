//! A message names the place from which the rejected credentials came.

use std::fs;
use std::path::Path;

use kafka_protocol::ResponseError;
use kraftd_harness::ports::free_port;
use kraftd_harness::process::{WAIT_MAX, poll, run};
use kraftd_test_support::fixtures;

use super::*;
use crate::setup::controller::{AUTHORIZER, Kraftd};
use crate::setup::node::HOST;
use crate::setup::program::{self, BINARY};
use crate::setup::requests::heartbeat;

const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SASL: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN";

/// A controller whose user has the password `new`, and its addresses for SASL and for TLS.
fn controller() -> (Kraftd, [String; 2]) {
    let [plain, sasl, tls] = [(); 3].map(|()| format!("{HOST}:{}", free_port()));
    let kraftd = Kraftd::start(&[&format!(
        "listeners=P://{plain},S://{sasl},T://{tls}\ncontroller.listener.names=P,S,T\n\
         controller.quorum.bootstrap.servers={plain}\nsasl.enabled.mechanisms=PLAIN\n\
         listener.security.protocol.map=P:PLAINTEXT,S:SASL_PLAINTEXT,T:SSL\n\
         listener.name.s.plain.sasl.jaas.config={MODULE} user_admin=new;\n\
         ssl.keystore.type=PEM\nssl.keystore.location={}",
        fixtures().join("tls/server.pem").display()
    )]);
    (kraftd, [sasl, tls])
}

fn write_client(file: &Path, password: &str) {
    let text = format!("{SASL}\nsasl.jaas.config={MODULE} username=admin password={password};");
    fs::write(file, text).unwrap();
}

/// The command that an error tells the user to run.
#[track_caller]
fn advised_command(ended: &Ended) -> &str {
    let mut lines = ended.err.lines();
    let found = lines.find(|line| line.contains("kraftd profile save prod"));
    found.unwrap_or_else(|| panic!("{ended:?}"))
}

/// Runs a line in a shell that has neither the directory nor the variables of the command.
fn follow(line: &str) {
    let mut shell = program::command("/bin/sh");
    shell.env("PATH", Path::new(BINARY).parent().unwrap());
    run(shell.current_dir("/").args(["-c", line])).assert(0, "");
}

#[test]
fn each_command_names_each_source_of_the_credentials() {
    let (_controller, [address, _]) = controller();
    in_parallel(CLUSTER_COMMANDS, |words| {
        let dir = TempDir::new().unwrap();
        write_client(&dir.path().join("old"), "old");
        fs::write(dir.path().join("bare"), SASL).unwrap();
        let jaas = format!("KafkaClient {{ {MODULE} username=admin password=old; }};");
        fs::write(dir.path().join("jaas"), jaas).unwrap();
        let at = format!("--bootstrap-controller {address}");
        let save = format!("profile save prod {at} --command-config old");
        run(&mut command(&dir, &save)).assert(0, "");

        let jaas_option = ("KAFKA_OPTS", "-Djava.security.auth.login.config=jaas");
        for (options, variable, place) in [
            (
                &*format!("{at} --command-config old"),
                None,
                "in --command-config old",
            ),
            (
                &at,
                Some(("KRAFTD_COMMAND_CONFIG", "old")),
                "in old (KRAFTD_COMMAND_CONFIG)",
            ),
            ("", None, "in the profile prod ("),
            (
                &format!("{at} --command-config bare"),
                Some(jaas_option),
                "check KafkaClient in jaas",
            ),
        ] {
            let line = format!("{words} {options}");
            let said = if name_of(words) == "observe" {
                // An observer keeps trying, because the user may be created later.
                let mut observer = program::serve(command(&dir, &line).envs(variable));
                observer.until_says(place);
                observer.stop();
                observer.lines_with("").join("\n")
            } else {
                let ended = run(command(&dir, &line).envs(variable));
                ended.out + &ended.err
            };

            assert!(said.contains(place), "{line}: {said}");
            let names_flag = said.contains("in --command-config");
            assert_eq!(names_flag, options.ends_with(" old"), "{line}: {said}");
            let advice_count = said.matches("kraftd profile save prod").count();
            assert_eq!(
                advice_count,
                usize::from(options.is_empty()),
                "{line}: {said}"
            );
        }
    });
}

#[test]
fn client_config_for_the_brokers_is_named() {
    let (_controller, [sasl, tls]) = controller();
    let dir = TempDir::new().unwrap();
    write_client(&dir.path().join("admin"), "new");
    fs::write(dir.path().join("plain"), "").unwrap();
    // A client without TLS cannot tell that this is not the port of a broker.
    let at = format!("--bootstrap-controller {sasl} --bootstrap-server {tls}");
    let files = "--command-config admin --broker-config plain";
    run(&mut command(
        &dir,
        &format!("profile save prod {at} {files}"),
    ))
    .assert(0, "");

    let variable = Some(("KRAFTD_BROKER_CONFIG", "plain"));
    let shared = format!("{at} --command-config admin");
    for (options, variable, place) in [
        (&*format!("{at} {files}"), None, "in --broker-config plain"),
        (&shared, variable, "in plain (KRAFTD_BROKER_CONFIG)"),
        (
            &shared,
            None,
            "in --command-config admin, or in a new --broker-config",
        ),
        ("", None, "prod/brokers.properties)"),
        ("", None, "/plain is correct"),
    ] {
        let ended = run(command(&dir, &format!("status {options}")).envs(variable));
        assert!(ended.err.contains(place), "{options}: {ended:?}");
    }
}

#[test]
fn missing_permission_names_the_profile() {
    let controller = Kraftd::start(&[AUTHORIZER]);
    // The authorizer decides nothing before the first commit.
    let is_denied = || {
        let error_code = controller.call(1, &heartbeat(0, -1)).error_code;
        error_code == ResponseError::ClusterAuthorizationFailed.code()
    };
    poll(WAIT_MAX, || is_denied().then_some(())).unwrap();

    let dir = TempDir::new().unwrap();
    let port = controller.node.port;
    let save = format!("profile save prod --bootstrap-controller localhost:{port}");
    run(&mut command(&dir, &save)).assert(0, "");

    run(&mut command(&dir, "state")).assert(1, "has used the profile prod (");
    let quorum = run(&mut command(&dir, "quorum")).out;
    assert!(!quorum.contains("Use --command-config"), "{quorum}");
}

#[test]
fn advised_command_renews_the_profile_and_changes_nothing_else() {
    let (_controller, [address, _]) = controller();
    let dir = TempDir::new().unwrap();
    let kraftd = |line: &str| run(&mut command(&dir, line));
    let file = dir.path().join("it's mine");
    write_client(&file, "old");

    let closed = format!("{HOST}:{}", free_port());
    fs::write(dir.path().join("brokers"), "client.id=brokers").unwrap();
    let save = format!(
        "profile save prod --bootstrap-controller {address} --bootstrap-server {closed} \
         --broker-config brokers --ignore few-voters --command-config"
    );
    run(command(&dir, &save).arg("it's mine")).assert(0, "");
    kraftd(&format!("profile save test --bootstrap-server {closed}")).assert(0, "");
    let settings = || kraftd("profile").out + &kraftd("profile show prod").out;
    let before = settings();

    write_client(&file, "new");
    let rejected = kraftd("backup file --profile prod --json");
    assert_error_document("backup", &rejected, "unavailable");
    assert!(rejected.out.contains("kraftd profile save prod"));
    follow(advised_command(&rejected));

    assert_eq!(kraftd("backup file --profile prod").assert(0, "").err, "");
    assert_eq!(settings(), before);
}

/// A profile of 0.9.0 does not record from which file it was copied.
#[test]
fn advised_command_has_a_placeholder_for_an_unknown_file() {
    let (_controller, [address, _]) = controller();
    let dir = TempDir::new().unwrap();
    let copy = dir.path().join("profiles/prod/controllers.properties");
    fs::create_dir_all(copy.parent().unwrap()).unwrap();
    write_client(&copy, "old");
    let old = fs::read_to_string(&copy).unwrap();
    fs::write(&copy, format!("{old}\n\nbootstrap.controllers={address}\n")).unwrap();

    let rejected = run(&mut command(&dir, "quorum --profile prod"));
    let file = dir.path().join("admin");
    write_client(&file, "new");
    follow(&advised_command(&rejected).replace("CONTROLLER_CLIENT_CONFIG", file.to_str().unwrap()));

    run(&mut command(&dir, "state --profile prod")).assert(0, "");
}
