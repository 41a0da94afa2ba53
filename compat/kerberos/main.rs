//! Kerberos logins of kraftd and the JVM at each other, with a real KDC that `run.sh` starts.

#![allow(clippy::unwrap_used, reason = "a test's helpers unwrap as tests do")]

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use kraftd_config::{Config, Purpose, Scope};
use kraftd_core::types::Timestamp;
use kraftd_harness::phrase::phrase;
use kraftd_security::auth::{
    AuthError, ClientExchange, Mechanisms, NoCredentials, SaslCredentials, ServerStep, gssapi,
};

const NOW: Timestamp = Timestamp(0);
const KAFKA: &str = "kafka/localhost@TEST.LOCAL";
const AL: &str = "al/host1@TEST.LOCAL";

fn directory() -> String {
    std::env::var("KERBEROS_DIR").expect("compat/kerberos/run.sh starts these tests")
}

fn config(others: &str) -> Config {
    let directory = directory();
    let text = format!(
        "process.roles=controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
         listeners=CTL://localhost:9093\ncontroller.listener.names=CTL\n\
         listener.security.protocol.map=CTL:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=GSSAPI\nsasl.kerberos.service.name=kafka\n\
         listener.name.ctl.gssapi.sasl.jaas.config=\
         com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true \
         keyTab=\"{directory}/kafka.keytab\" principal=\"{KAFKA}\";\n{others}"
    );
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    kraftd_config::load_for(Purpose::Storage, file.path(), &[])
        .unwrap()
        .config
}

fn scope(others: &str) -> Scope {
    config(others).scope("CTL")
}

fn mechanisms(others: &str) -> Mechanisms {
    let loaded = Mechanisms::new(&scope(others), Arc::new(NoCredentials));
    loaded.unwrap_or_else(|findings| panic!("{findings:#?}")).0
}

/// The JVM as one side of a login.
fn java(keytab: &str, principal: &str, arguments: &[&str]) -> Child {
    let jars = Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/java/jars/4.4.0/*");
    let krb5 = std::env::var("KRB5_CONFIG").unwrap();
    let java = Command::new("java")
        .arg(format!("-Djava.security.krb5.conf={krb5}"))
        .arg("-cp")
        .arg(format!("{}/classes:{}", directory(), jars.display()))
        .args([
            "Tokens",
            &format!("{}/{keytab}.keytab", directory()),
            principal,
        ])
        .args(arguments)
        .stdout(Stdio::piped())
        .spawn();
    java.unwrap()
}

fn send(stream: &mut TcpStream, token: &[u8]) {
    let length = u32::try_from(token.len()).unwrap();
    stream.write_all(&length.to_be_bytes()).unwrap();
    stream.write_all(token).unwrap();
}

fn receive(stream: &mut TcpStream) -> Vec<u8> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut token = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut token).unwrap();
    token
}

/// Runs a JVM client with this authorization id against our server: the name of its principal.
fn log_in_with_java(mechanisms: &Mechanisms, authorization_id: &str) -> Result<String, AuthError> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let port = address.port().to_string();
    let mut java = java("al", AL, &["client", &port, authorization_id]);
    let java = std::thread::spawn(move || {
        let status = java.wait();
        // A JVM that ended without a connection would leave the server waiting.
        let _ = TcpStream::connect(address);
        status
    });
    let (mut stream, _) = listener.accept().unwrap();
    let mut exchange = mechanisms.start("GSSAPI").unwrap();
    let result = loop {
        match exchange.step(&receive(&mut stream), NOW) {
            Ok(ServerStep::Challenge(token)) => send(&mut stream, &token),
            Ok(ServerStep::Done(token, login)) => {
                send(&mut stream, &token);
                break Ok(login.principal.name);
            }
            Err(error) => break Err(error),
        }
    };
    drop(stream);
    let status = java.join().unwrap().unwrap();
    assert_eq!(status.success(), result.is_ok());
    result
}

#[test]
fn java_client_logs_in_with_the_name_that_the_rules_give() {
    assert_eq!(log_in_with_java(&mechanisms(""), AL).unwrap(), "al");
    let rule = r"sasl.kerberos.principal.to.local.rules=RULE:[2:$1_$2@$0](.*@TEST\\.LOCAL)s/@.*//U";
    assert_eq!(log_in_with_java(&mechanisms(rule), AL).unwrap(), "AL_HOST1");
    let rule = "sasl.kerberos.principal.to.local.rules=RULE:[1:$1]";
    let error = log_in_with_java(&mechanisms(rule), AL).unwrap_err();
    let reason = error.reason.to_string();
    assert!(reason.starts_with(phrase("no rule of")), "{reason}");
}

/// Kafka's server gave the same client the name `al`, too.
#[test]
fn java_client_that_wants_to_be_another_user_gets_its_own_name() {
    assert_eq!(log_in_with_java(&mechanisms(""), "admin").unwrap(), "al");
}

fn client() -> Box<dyn ClientExchange> {
    let login = SaslCredentials::new(&scope("sasl.mechanism.controller.protocol=GSSAPI"));
    let (login, _) = login.unwrap_or_else(|findings| panic!("{findings:#?}"));
    login.start("localhost", NOW).unwrap()
}

#[test]
fn own_client_logs_in_at_a_java_server() {
    let mut java = java("kafka", KAFKA, &["server"]);
    let mut lines = BufReader::new(java.stdout.take().unwrap()).lines();
    let port: u16 = lines.next().unwrap().unwrap().parse().unwrap();
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let (mut client, mut answer) = (client(), Vec::new());
    while let Some(token) = client.step(&answer).unwrap() {
        send(&mut stream, &token);
        answer = receive(&mut stream);
    }
    assert_eq!(lines.next().unwrap().unwrap(), format!("done {KAFKA}"));
    assert!(java.wait().unwrap().success());
}

#[test]
fn own_client_logs_in_at_the_own_server_once_with_each_token() {
    let mechanisms = mechanisms("");
    let (mut client, mut server) = (client(), mechanisms.start("GSSAPI").unwrap());
    let first = client.step(b"").unwrap().unwrap();
    let mut step = server.step(&first, NOW).unwrap();
    let principal = loop {
        match step {
            ServerStep::Challenge(challenge) => {
                let token = client.step(&challenge).unwrap().unwrap();
                step = server.step(&token, NOW).unwrap();
            }
            ServerStep::Done(last, login) => {
                assert_eq!(client.step(&last), Ok(None));
                break login.principal;
            }
        }
    };
    assert_eq!(principal.to_string(), "User:kafka");
    for token in [&first[..], b"", b"x", &first[..first.len() - 1]] {
        let refused = mechanisms.start("GSSAPI").unwrap().step(token, NOW);
        assert_eq!(refused.unwrap_err().message, None);
    }
}

#[test]
fn entry_refused_when_the_library_has_no_key_for_it() {
    const JAAS: &str = "listener.name.ctl.gssapi.sasl.jaas.config";
    const MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule required";
    let directory = directory();
    let keytab = format!("keyTab=\"{directory}/kafka.keytab\"");
    for (options, words) in [
        (
            format!("{keytab} principal=\"kafka/elsewhere@TEST.LOCAL\""),
            phrase("without a key"),
        ),
        (
            format!("keyTab=\"{directory}/no.keytab\" principal=x"),
            phrase("cannot be read"),
        ),
        (
            format!("keyTab=\"{directory}/al.keytab\" principal=x"),
            phrase("does not read"),
        ),
        ("principal=x".to_owned(), phrase("has no keytab")),
        (keytab.clone(), phrase("has no principal")),
        (
            format!("{keytab} principal=x serviceName=y"),
            phrase("a serviceName that differs"),
        ),
    ] {
        let scope = scope("").with([(JAAS.to_owned(), format!("{MODULE} {options};"))]);
        let findings = Mechanisms::new(&scope, Arc::new(NoCredentials))
            .err()
            .unwrap();
        let found = findings
            .iter()
            .any(|it| it.refuses() && it.rule.contains(words));
        assert!(found, "{options}: {findings:#?}");
    }
}

#[test]
fn environment_names_the_keytab_of_the_entry() {
    for (name, value) in gssapi::environment(&config("")) {
        assert_eq!(std::env::var(name).as_deref(), Ok(value.as_str()), "{name}");
    }
}

/// Only the options of the JVM name the keytab and the realm.
#[test]
fn launcher_takes_kerberos_from_the_options_of_the_jvm() {
    let (dir, kerberos) = (tempfile::tempdir().unwrap(), directory());
    let server = "process.roles=controller\nnode.id=1\nlog.dirs=data\ncontroller.listener.names=C\n\
        listeners=C://localhost:0\ncontroller.quorum.voters=1@localhost:0\n\
        listener.security.protocol.map=C:SASL_PLAINTEXT\nsasl.kerberos.service.name=kafka\n";
    let jaas = format!(
        "KafkaServer {{ com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true \
         keyTab=\"{kerberos}/kafka.keytab\" principal=\"{KAFKA}\"; }};"
    );
    std::fs::write(dir.path().join("server"), server).unwrap();
    std::fs::write(dir.path().join("jaas"), jaas).unwrap();
    let (program, java) = (env!("CARGO_BIN_EXE_kraftd"), dir.path().join("java"));
    std::os::unix::fs::symlink(program, &java).unwrap();
    let format = ["format", "-c", "server", "-t", "AAECAwQFBgcICQoLDA0ODw"];
    assert!(
        Command::new(program)
            .current_dir(&dir)
            .args(format)
            .output()
            .unwrap()
            .status
            .success()
    );
    let mut command = Command::new(java);
    command.current_dir(&dir).env_clear().stderr(Stdio::piped());
    command.arg(format!("-Djava.security.krb5.conf={kerberos}/krb5.conf"));
    command.args([
        "-Djava.security.auth.login.config=jaas",
        "kafka.Kafka",
        "server",
    ]);
    let mut node = command.spawn().unwrap();
    let mut lines = BufReader::new(node.stderr.take().unwrap()).lines();
    let has_started = lines.any(|it| it.unwrap().contains("kraftd started"));
    let variables = std::fs::read(format!("/proc/{}/environ", node.id())).unwrap_or_default();
    node.kill().unwrap();
    node.wait().unwrap();
    let variables = String::from_utf8_lossy(&variables);
    assert!(has_started && variables.contains(&format!("KRB5_CONFIG={kerberos}/krb5.conf")));
}
