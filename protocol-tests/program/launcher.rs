//! kraftd under the name `java`, beside a script that stands for the real JVM.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::Command;

use kraftd_harness::ports::free_port;
use kraftd_harness::process::{WAIT_MAX, poll, run};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::setup::controller::AUTHORIZER;
use crate::setup::node::HOST;
use crate::setup::program::{BINARY, command, kraftd, serve};

/// Follows `JAVA_HOME` like the wrappers of version managers, and otherwise prints its arguments.
const JVM: &str = "#!/bin/sh\n[ -z \"$JAVA_HOME\" ] || exec \"$JAVA_HOME/bin/java\" \"$@\"\n\
                   printf '%s|' \"$@\"; exit 7\n";
const JAAS: &str = "KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required
    username=node password=\"hush-1\" user_node=\"hush-1\" user_admin=\"hush-2\"; };
  KafkaClient { org.apache.kafka.common.security.plain.PlainLoginModule required
    username=admin password=\"hush-2\"; };";
const LOGIN: &str = "-Djava.security.auth.login.config=jaas";

/// A directory with the homes `own` and `real`, and the file `server` of a controller.
struct Machine {
    dir: TempDir,
    address: String,
}

impl Machine {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let address = format!("{HOST}:{}", free_port());
        let path = |name| dir.path().join(name);
        for home in ["own/bin", "real/bin"] {
            fs::create_dir_all(path(home)).unwrap();
        }
        symlink(BINARY, path("own/bin/java")).unwrap();
        // Another process writes the script: a child of this one could inherit the open file.
        let write = ["-c", "printf %s \"$0\" >real/bin/java", JVM];
        run(command("sh").current_dir(&dir).args(write)).assert(0, "");
        fs::set_permissions(path("real/bin/java"), fs::Permissions::from_mode(0o755)).unwrap();
        let server = format!(
            "process.roles=controller\nnode.id=1\nlog.dirs=data\ncontroller.listener.names=C\n\
             listeners=C://{address}\ncontroller.quorum.voters=1@{address}\n\
             listener.security.protocol.map=C:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
             sasl.mechanism.controller.protocol=PLAIN\nconfig.providers=f\n\
             config.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider\n\
             delegation.token.secret.key=${{f:secrets:key}}\nplugin.key=${{f:secrets:key}}\n"
        );
        let client = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n";
        let files = [("server", &*server), ("client", client), ("jaas", JAAS)];
        for (name, text) in files
            .into_iter()
            .chain([("secrets", "key=hush-3"), ("rules", "")])
        {
            fs::write(path(name), text).unwrap();
        }
        let format = ["format", "-c", "server", "-t", "AAECAwQFBgcICQoLDA0ODw"];
        run(kraftd(&format).current_dir(&dir)).assert(0, "");
        Self { dir, address }
    }

    /// `$JAVA_HOME/bin/java WORDS`, with the folders of these homes as `PATH`.
    fn java(&self, homes: &[&str], words: &str) -> Command {
        let home = |name: &str| self.dir.path().join(name);
        let path = std::env::join_paths(homes.iter().map(|it| home(it).join("bin"))).unwrap();
        let mut java = command(home("own/bin/java"));
        java.current_dir(&self.dir)
            .env_clear()
            .args(words.split(' '));
        java.env("JAVA_HOME", home("own")).env("PATH", path);
        java
    }
}

/// The whole response, once something listens.
fn get(address: &str, path: &str) -> String {
    let mut tcp = poll(WAIT_MAX, || TcpStream::connect(address).ok()).unwrap();
    write!(tcp, "GET {path} HTTP/1.0\r\n\r\n").unwrap();
    let mut text = String::new();
    tcp.read_to_string(&mut text).unwrap();
    text
}

#[test]
fn other_command_lines_reach_the_real_jvm_unchanged() {
    let machine = Machine::new();
    for words in [
        "-version",
        "-cp kafka.Kafka Tool server",
        "-cp x kafka.tools.StorageTool format -c server",
        "-cp x kafka.Kafka",
        "kafka.Kafka missing",
        "kafka.Kafka server --override process.roles=broker,controller",
        "kafka.Kafka server --override=process.roles=broker",
    ] {
        let ended = run(&mut machine.java(&["own", "real"], words));
        assert_eq!(ended.assert(7, "").out, words.replace(' ', "|") + "|");
    }
}

/// Prints what a process inherits. It reads its own state with builtins, because a shell changes
/// its signal mask while it waits for a child.
#[cfg(target_os = "linux")]
const INHERITANCE: &str = r#"
    while read -r line; do
        case $line in Umask*|SigBlk*|SigIgn*|THP_enabled*) echo "$line";; esac
    done </proc/$$/status
    while read -r line; do echo "$line"; done </proc/$$/limits
    cd /proc/$$/fd && echo *
    /usr/bin/tr '\0' '\n' </proc/$$/environ"#;

#[cfg(target_os = "linux")]
#[test]
fn jvm_inherits_the_same_as_from_a_direct_start() {
    use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

    // Only this test's copy of the test program may change its huge pages.
    const IS_COPY: &str = "IS_PARENT_WITHOUT_HUGE_PAGES";
    if std::env::var_os(IS_COPY).is_some() {
        disable_transparent_huge_pages(true).unwrap();
    } else if !transparent_huge_pages_are_disabled().unwrap() {
        let mut copy = command(std::env::current_exe().unwrap());
        let test = std::thread::current().name().unwrap().to_owned();
        let ended = run(copy.args(["--exact", &test]).env(IS_COPY, ""));
        assert!(ended.assert(0, "").out.contains(" 1 passed"), "{ended:?}");
    }

    // A shell in the home of a JVM, to which a broker's command line names a script.
    let machine = Machine::new();
    let install = "cp /bin/sh real/bin/java && mkdir real/lib && touch real/lib/jvm.cfg";
    run(command("sh")
        .current_dir(&machine.dir)
        .args(["-c", install]))
    .assert(0, "");
    fs::write(machine.dir.path().join("kafka.Kafka"), INHERITANCE).unwrap();

    let unusual = "umask 027; ulimit -Sn 200; ulimit -Sc 0; exec 7</dev/null; \
                   set -- /usr/bin/env --ignore-signal=HUP,INT,QUIT --block-signal=TERM,USR1";
    for setup in [":", unusual] {
        let [direct, handed_over] = ["real", "own"].map(|home| {
            let script = format!(
                "{setup}; exec \"$@\" {home}/bin/java kafka.Kafka server \
                 --override process.roles=broker"
            );
            let java = machine.java(&["own", "real"], "");
            let variables = java.get_envs().map(|(name, value)| (name, value.unwrap()));

            let mut parent = command("/bin/sh");
            parent.current_dir(&machine.dir).env_clear().envs(variables);
            run(parent.args(["-c", &script])).assert(0, "").out.clone()
        });

        for part in ["THP_enabled", "SigIgn", "open files", "\n0 1 ", "JAVA_HOME"] {
            assert!(direct.contains(part), "{part}: {direct}");
        }
        assert_eq!(handed_over, direct, "{setup}");
    }
}

#[test]
fn kraftd_never_takes_itself_for_the_real_jvm() {
    let machine = Machine::new();
    let java = || machine.java(&["own"], "-version");
    run(&mut java()).assert(127, "PATH has no other java: set KRAFTD_JAVA_HOME");
    run(java().env("KRAFTD_JAVA_HOME", "own")).assert(127, "KRAFTD_JAVA_HOME points to kraftd");
    run(java().env("KRAFTD_JAVA_HOME", "real")).assert(7, "");
    // The wrapper comes back to kraftd by a path that kraftd does not recognise.
    let wrapper = [
        "-c",
        "printf '#!/bin/sh\\nexec own/bin/java\\n' >real/bin/java",
    ];
    run(command("sh").current_dir(&machine.dir).args(wrapper)).assert(0, "");
    run(&mut machine.java(&["real"], "-version")).assert(127, "leads back to kraftd");
}

#[test]
fn file_that_kraftd_refuses_does_not_start_java() {
    let machine = Machine::new();
    let words = format!("{LOGIN} kafka.Kafka server --override authorizer.class.name=X");
    run(&mut machine.java(&["real"], &words)).assert(1, "authorizer.class.name=X");
}

#[test]
fn controller_runs_in_this_process_with_the_port_of_the_exporter() {
    let machine = Machine::new();
    let http = format!("{HOST}:{}", free_port());
    let agent = format!("-javaagent:jmx_prometheus_javaagent.jar={http}:rules");
    let words = format!("-Xmx1G {agent} -Dother=1 -cp x {LOGIN} kafka.Kafka server");
    let node = serve(&mut machine.java(&[], &words));
    assert!(
        node.output
            .await_line("instead of the Java controller")
            .contains("tuning, -Dother ")
    );
    // What kafka-server-stop.sh looks for.
    let line = fs::read_to_string(format!("/proc/{}/cmdline", node.pid())).unwrap();
    assert!(line.contains("/java\0") && line.contains("\0kafka.Kafka\0"));
    let status = fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
    assert!(status.contains("THP_enabled:\t0"), "{status}");
    until_ready(&http);
    node.signal(Signal::QUIT);
    for path in ["/metrics", "/metrics/", "/"] {
        assert!(get(&http, path).contains("kafka_controller_"), "{path}");
    }
    assert!(get(&http, "/-/healthy").starts_with("HTTP/1.0 200"));
    for path in ["/api/v1/status", "/?view=topics", "/page/events"] {
        assert!(get(&http, path).starts_with("HTTP/1.0 401"), "{path}");
    }
    node.stop_with_log();
}

fn until_ready(http: &str) {
    let is_ready = || get(http, "/readyz").starts_with("HTTP/1.0 200");
    poll(WAIT_MAX, || is_ready().then_some(())).unwrap();
}

#[test]
fn series_of_a_rule_replace_only_the_metrics_of_their_name() {
    let machine = Machine::new();
    let rules = "lowercaseOutputName: true\nrules:\n\
        - {pattern: 'name=(?=Active)', name: never}\n\
        - pattern: 'kafka.controller<type=(\\w+), name=(ActiveControllerCount|EventQueueTimeMs)>\
                    <>(Value|Max)'\n  name: kafka_controller_$1_$2\n  labels: {site: a}\n";
    fs::write(machine.dir.path().join("rules"), rules).unwrap();
    let http = format!("{HOST}:{}", free_port());
    let options = format!("-javaagent:a.jar={http}:rules -Dcom.sun.management.jmxremote.port=1");
    let node = serve(&mut machine.java(&[], &format!("{options} {LOGIN} kafka.Kafka server")));
    until_ready(&http);

    let metrics = get(&http, "/metrics");
    let series = |name: &str| {
        let samples = metrics.lines().filter_map(|line| line.strip_prefix(name));
        Vec::from_iter(samples.filter_map(|rest| Some(rest.split_once(' ')?.0)))
    };
    let controller = "kafka_controller_kafkacontroller_";
    assert_eq!(
        series(&format!("{controller}activecontrollercount")),
        ["{site=\"a\"}"]
    );
    assert_eq!(series(&format!("{controller}globaltopiccount")), [""]);
    let queue = series("kafka_controller_controllereventmanager_eventqueuetimems");
    assert_eq!(queue, ["_sum", "_count", "{site=\"a\"}"]);

    let protected = "httpServer: {ssl: {certificate: {alias: a}}}";
    fs::write(machine.dir.path().join("rules"), protected).unwrap();
    get(&http, "/metrics");

    let log = node.stop_with_log();
    for words in [
        "rule 1 (",
        "jmxremote.port=1: is not opened",
        "now requires TLS",
    ] {
        let lines = Vec::from_iter(log.lines().filter(|line| line.contains(words)));
        assert!(
            matches!(lines[..], [line] if line.contains(" WARN ")),
            "{log}"
        );
    }
}

const LOG4J: &str = "log4j.rootLogger=INFO, file\nlog4j.logger.org.apache.kafka.raft=ERROR\n\
    log4j.appender.file=org.apache.log4j.DailyRollingFileAppender\n\
    log4j.appender.file.File=${kafka.logs.dir}/server.log\n";

impl Machine {
    fn run_with_log4j(&self, variables: &[(&str, &str)]) -> String {
        self.run_with(LOG4J, variables)
    }

    /// Runs the controller with a log4j config until it is ready, and returns its stderr.
    fn run_with(&self, log4j: &str, variables: &[(&str, &str)]) -> String {
        fs::write(self.dir.path().join("log4j"), log4j).unwrap();
        let http = format!("{HOST}:{}", free_port());
        let options = "-Dkafka.logs.dir=logs -Dlog4j.configuration=file:log4j";
        let words = format!("{options} {LOGIN} kafka.Kafka server --http {http}");
        let node = serve(self.java(&[], &words).envs(variables.iter().copied()));
        until_ready(&http);
        node.stop_with_log()
    }
}

#[test]
fn log4j_config_gives_the_levels_and_a_log_that_outlives_restarts() {
    let machine = Machine::new();
    let path = |name: &str| machine.dir.path().join("logs").join(name);
    let text = |name: &str| fs::read_to_string(path(name)).unwrap();

    let first = machine.run_with_log4j(&[]);
    assert!(!first.contains("(raft)"), "{first}");
    let second = machine.run_with_log4j(&[("RUST_LOG", "info")]);
    assert!(second.contains("(raft)"), "{second}");
    let in_file = text("server.log");
    let in_file = BTreeSet::from_iter(in_file.lines());
    assert_eq!(in_file, first.lines().chain(second.lines()).collect());

    let file = fs::File::options().write(true).open(path("server.log"));
    file.unwrap().set_len(10 << 20).unwrap();
    let third = machine.run_with_log4j(&[]);
    assert_eq!(text("server.log").lines().count(), third.lines().count());
    assert!(text("server.log.1").contains("(raft)"));
}

#[test]
fn appender_gives_the_name_and_the_threshold_of_the_file() {
    let machine = Machine::new();
    let log4j = LOG4J.replace("server.log", "kraft.log") + "log4j.appender.file.Threshold=WARN";

    let stderr = machine.run_with(&log4j, &[]);

    let logs = machine.dir.path().join("logs");
    let in_file = fs::read_to_string(logs.join("kraft.log")).unwrap();
    assert!(
        in_file.contains(" WARN ") && !in_file.contains(" INFO "),
        "{in_file}"
    );
    assert!(stderr.contains(" INFO "), "{stderr}");
    assert_eq!(fs::read_dir(logs).unwrap().count(), 1);
}

#[test]
fn denials_go_to_the_file_of_the_authorizer() {
    for is_additive in [false, true] {
        let machine = Machine::new();
        let log4j = format!(
            "{LOG4J}log4j.appender.own=org.apache.log4j.DailyRollingFileAppender
            log4j.appender.own.File=${{kafka.logs.dir}}/kafka-authorizer.log
            log4j.logger.kafka.authorizer.logger=INFO, own
            log4j.additivity.kafka.authorizer.logger={is_additive}"
        );
        fs::write(machine.dir.path().join("log4j"), log4j).unwrap();
        let http = format!("{HOST}:{}", free_port());
        let words = format!(
            "-Dkafka.logs.dir=logs -Dlog4j.configuration=file:log4j {LOGIN} kafka.Kafka server \
             --override {AUTHORIZER} --override super.users=User:node --http {http}"
        );
        let node = serve(&mut machine.java(&[], &words));
        until_ready(&http);

        let controller = format!("--bootstrap-controller={}", machine.address);
        let mut denied = kraftd(&["quorum", &controller, "--command-config=client"]);
        run(denied.current_dir(&machine.dir).env("KAFKA_OPTS", LOGIN));
        node.stop_with_log();

        let text = |name| fs::read_to_string(machine.dir.path().join("logs").join(name)).unwrap();
        let denials = text("kafka-authorizer.log");
        let is_denial = |line: &str| line.contains("User:admin is Denied");
        assert!(
            !denials.is_empty() && denials.lines().all(is_denial),
            "{denials}"
        );
        assert_eq!(text("server.log").lines().any(is_denial), is_additive);
    }
}

#[test]
fn full_or_hung_log_disk_does_not_stop_the_controller() {
    let machine = Machine::new();
    let file = machine.dir.path().join("logs/server.log");
    fs::create_dir(machine.dir.path().join("logs")).unwrap();

    symlink("/dev/full", &file).unwrap();
    let stderr = machine.run_with_log4j(&[]);
    assert_eq!(
        stderr.matches("No space left on device").count(),
        1,
        "{stderr}"
    );

    // The opening of a pipe without a reader never returns.
    fs::remove_file(&file).unwrap();
    run(command("mkfifo").arg(&file)).assert(0, "");
    assert!(machine.run_with_log4j(&[]).contains("HTTP listens"));
}

#[test]
fn secrets_of_jaas_files_and_providers_are_in_no_output() {
    let machine = Machine::new();
    let http = format!("{HOST}:{}", free_port());
    let options = format!("--http {http} --override kraftd.http.anonymous=all --log-level trace");
    let words = format!("{LOGIN} -Dkey=hush-4 kafka.Kafka server {options}");
    let node = serve(&mut machine.java(&[], &words));
    until_ready(&http);
    let remote = format!(
        "--bootstrap-controller {} --command-config client",
        machine.address
    );
    let mut texts = Vec::new();
    for words in [
        format!("quorum {remote}"),
        format!("state --json {remote}"),
        "check-config server".into(),
    ] {
        let mut tool = kraftd(&words.split(' ').collect::<Vec<_>>());
        let ended = run(tool.current_dir(&machine.dir).env("KAFKA_OPTS", LOGIN));
        texts.push(format!("{:?}", ended.assert(0, "")));
    }
    for key in [
        "listeners",
        "sasl.enabled.mechanisms",
        "kraftd.http.listener",
    ] {
        let mut start = kraftd(&["server", "--override", &format!("{key}=${{f:secrets:key}}")]);
        let ended = run(start.current_dir(&machine.dir).env("KAFKA_OPTS", LOGIN));
        texts.push(format!(
            "{:?}",
            ended.assert(1, &format!("{key}=${{f:secrets:key}}: "))
        ));
    }
    for path in [
        "/",
        "/metrics",
        "/api/v1/status",
        "/api/v1/quorum",
        "/api/v1/image/",
    ] {
        texts.push(get(&http, path));
        assert!(texts.last().unwrap().starts_with("HTTP/1.0 200"), "{path}");
    }
    texts.push(node.stop_with_log());
    assert!(texts.iter().all(|it| !it.contains("hush")), "{texts:?}");
}
