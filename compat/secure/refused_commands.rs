//! Takes each diagnostic command through each way in which controllers or brokers refuse it.
//!
//! A source is the list of `--bootstrap-controller` or that of `--bootstrap-server`. If a named
//! source fails, `status` is not healthy, and `can-stop` does not say yes. Another command either
//! does not need that source and gives its usual answer, or names the refusal.

use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;
use std::{fs, thread};

use serde_json::Value;

use self::Cell::{Refused as R, Same};
use self::Source::*;
use crate::harness::security::{GUEST, Protocol, password};
use crate::harness::stores::Ca;
use crate::harness::{
    BROKER, Builder, CONTROLLER, Cluster, Ended, Kind, Voters, free_port, kraftd, phrase, release,
    run, until_ok,
};

const TIMEOUT: Duration = Duration::from_secs(90);
/// The broker that is down while `elect` runs. All lists name only [`BROKER`].
const SECOND_BROKER: i32 = BROKER + 1;
/// Many cells mostly wait, so more of them run at once than there are cores.
const ROWS_AT_ONCE: usize = 6;
/// The exit code of a command that lacks data.
const UNKNOWN: i32 = 3;
/// `status` must name a refusal within this many lines.
const FIRST_LINES: usize = 3;

/// How a command finds the controllers, or the brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Serves,
    NotNamed,
    /// The list starts with a closed port, and ends with an address that serves.
    PartlyServes,
    WrongPassword,
    WrongMechanism,
    WrongProtocol,
    UntrustedCertificate,
    NoPermissions,
    ClosedPort,
    SilentPort,
}

/// What one command does in one row.
#[derive(Clone, Copy, Debug)]
enum Cell {
    /// It gives the answer that it gives with both sources.
    Same,
    /// It exits with this code, and names the refusal.
    Refused(i32),
}

/// A command, and its exit code and answer if nothing refuses it.
struct Command {
    words: &'static str,
    code: i32,
    answer: &'static str,
}

impl Command {
    fn has_usual_answer(&self, ended: &Ended) -> bool {
        ended.code == Some(self.code) && ended.out.contains(self.answer)
    }
}

/// The columns of [`TABLE`].
#[rustfmt::skip]
const COMMANDS: [Command; 7] = [
    Command { words: "status", code: 0, answer: "Healthy: controller 1 leads" },
    Command { words: "can-stop --node 101", code: 0, answer: "Yes." },
    Command { words: "quorum", code: 0, answer: ": leader 1," },
    Command { words: "protections", code: 0, answer: "best-copy" },
    Command {
        words: "plan --topic orders --replication-factor 1",
        code: 0,
        answer: r#"{"topic":"orders","partition":0,"replicas":[101]}"#,
    },
    Command {
        words: "access --principal User:shop --operation Read --topic orders",
        code: 0,
        answer: "Allowed by: User:shop",
    },
    Command { words: "elect --allow-empty", code: 2, answer: "1 of 1 offline partition" },
];
const STATUS: usize = 0;
const ELECT: usize = 6;

/// The controllers, the brokers, and a cell for each command.
type Row = (Source, Source, [Cell; COMMANDS.len()]);

/// The cells are those of `status`, `can-stop`, `quorum`, `protections`, `plan`, `access` and
/// `elect`. `R` is [`Cell::Refused`].
#[rustfmt::skip]
const TABLE: &[Row] = &[
    // Nothing refuses, or the user has left out a source.
    (Serves,               Serves,               [Same, Same, Same, Same, Same, Same, Same]),
    (PartlyServes,         Serves,               [Same, Same, Same, Same, Same, Same, Same]),
    (Serves,               PartlyServes,         [Same, Same, Same, Same, Same, Same, Same]),
    (Serves,               NotNamed,             [Same, Same, Same, Same, Same, Same, Same]),
    (NotNamed,             Serves,               [Same, Same, Same, Same, Same, Same, Same]),

    // The brokers do not stand in for named controllers, except that they have the same ACLs.
    (WrongPassword,        Serves,               [R(3), R(3), R(3), R(3), R(2), Same, R(3)]),
    (WrongMechanism,       Serves,               [R(3), R(3), R(3), R(3), R(2), Same, R(3)]),
    (WrongProtocol,        Serves,               [R(3), R(3), R(3), R(3), R(2), Same, R(3)]),
    (UntrustedCertificate, Serves,               [R(3), R(3), R(3), R(3), R(2), Same, R(3)]),
    (NoPermissions,        Serves,               [R(3), R(3), R(2), R(3), R(2), Same, R(3)]),
    (ClosedPort,           Serves,               [R(3), R(3), R(3), R(3), R(2), Same, R(3)]),
    (SilentPort,           Serves,               [R(3), R(3), R(3), R(3), R(2), Same, R(3)]),

    // `elect` asks each broker at its registered address, so it needs only the client config.
    (Serves,               WrongPassword,        [R(3), R(3), Same, Same, R(2), Same, R(2)]),
    (Serves,               WrongMechanism,       [R(3), R(3), Same, Same, R(2), Same, R(2)]),
    (Serves,               WrongProtocol,        [R(3), R(3), Same, Same, R(2), Same, R(2)]),
    (Serves,               UntrustedCertificate, [R(3), R(3), Same, Same, R(2), Same, R(2)]),
    (Serves,               NoPermissions,        [R(3), R(3), Same, Same, R(2), Same, R(2)]),
    (Serves,               ClosedPort,           [R(3), R(3), Same, Same, R(2), Same, Same]),
    (Serves,               SilentPort,           [R(3), R(3), Same, Same, R(2), Same, Same]),

    // The controllers are the only source.
    (WrongPassword,        NotNamed,             [R(3), R(3), R(3), R(3), R(3), R(3), R(3)]),
    (WrongMechanism,       NotNamed,             [R(3), R(3), R(3), R(3), R(3), R(3), R(3)]),
    (WrongProtocol,        NotNamed,             [R(3), R(3), R(3), R(3), R(3), R(3), R(3)]),
    (UntrustedCertificate, NotNamed,             [R(3), R(3), R(3), R(3), R(3), R(3), R(3)]),
    (NoPermissions,        NotNamed,             [R(3), R(1), R(2), R(3), R(1), R(1), R(1)]),
    (ClosedPort,           NotNamed,             [R(3), R(3), R(3), R(3), R(3), R(3), R(3)]),
    (SilentPort,           NotNamed,             [R(3), R(3), R(3), R(3), R(3), R(3), R(3)]),

    // The brokers are the only source. Without their response, a command cannot even begin.
    (NotNamed,             WrongPassword,        [R(1), R(1), R(1), R(1), R(1), R(1), R(1)]),
    (NotNamed,             WrongMechanism,       [R(1), R(1), R(1), R(1), R(1), R(1), R(1)]),
    (NotNamed,             WrongProtocol,        [R(1), R(1), R(1), R(1), R(1), R(1), R(1)]),
    (NotNamed,             UntrustedCertificate, [R(1), R(1), R(1), R(1), R(1), R(1), R(1)]),
    (NotNamed,             NoPermissions,        [R(3), R(3), R(1), R(1), R(1), R(1), R(1)]),
    (NotNamed,             ClosedPort,           [R(1), R(1), R(1), R(1), R(1), R(1), R(1)]),
    (NotNamed,             SilentPort,           [R(1), R(1), R(1), R(1), R(1), R(1), R(1)]),
];

impl Source {
    /// Whether `text` names the way in which this source refuses.
    fn is_named_in(self, text: &str) -> bool {
        let has = |words| text.contains(words);
        match self {
            Serves | NotNamed | PartlyServes => false,
            WrongPassword => has(phrase("sasl.jaas.config and ssl.*")),
            WrongMechanism => has(phrase("does not offer")),
            WrongProtocol => has(phrase("speaks TLS")),
            UntrustedCertificate => has(phrase("is not signed by a CA in the truststore")),
            NoPermissions => {
                has(phrase("the principal lacks")) || has(phrase("deny DescribeQuorum"))
            }
            ClosedPort => has("Connection refused"),
            SilentPort => has(phrase("the port accepts connections, but does not respond")),
        }
    }
}

struct Scenario {
    cluster: Cluster,
    closed_port: u16,
    /// The kernel completes the connections to this socket, but nobody reads from them.
    silent_socket: TcpListener,
}

impl Scenario {
    /// One controller with all its protections, and two brokers, all with SASL over TLS.
    fn launch() -> Self {
        let mut cluster = Builder::quorum(Voters::Dynamic, &[Kind::Kraftd])
            .without_proxies()
            .brokers(release(), &[BROKER, SECOND_BROKER])
            .secured(Protocol::ScramAndPlain)
            .build();
        let admin_config = cluster.write("brokers.properties", &client_config(&cluster, "admin"));
        cluster.add_to_controllers(&format!(
            "kraftd.broker.client.listener=CLIENTS\nkraftd.broker.client.config={admin_config}"
        ));
        cluster.launch(&[]);

        cluster.create("orders", &format!("{SECOND_BROKER},{BROKER}"), &[]);
        let acl = format!(
            "--command-config {admin_config} --add --allow-principal User:shop --operation Read \
             --topic orders"
        );
        let acl = Vec::from_iter(acl.split(' '));
        cluster.tool("org.apache.kafka.tools.AclCommand", &acl);

        let scenario = Self {
            cluster,
            closed_port: free_port(),
            silent_socket: TcpListener::bind((Ipv4Addr::LOCALHOST, free_port())).expect("a port"),
        };
        scenario.write_client_configs();
        scenario
    }

    /// Writes a client config for each [`Source`], under its name.
    fn write_client_configs(&self) {
        let cluster = &self.cluster;
        Ca::new(&cluster.path(""), "other-ca");

        // A busy machine must not turn a response into a timeout.
        let patient = |user| client_config(cluster, user) + "request.timeout.ms=30000\n";
        let admin = patient("admin");
        let scram_256 = admin
            .replace("mechanism=PLAIN", "mechanism=SCRAM-SHA-256")
            .replace("plain.PlainLoginModule", "scram.ScramLoginModule");

        for (source, text) in [
            (Serves, admin.clone()),
            (PartlyServes, admin.clone()),
            (WrongPassword, admin.replace(&password("admin"), "outdated")),
            (WrongMechanism, scram_256),
            (WrongProtocol, admin.replace("SASL_SSL", "SASL_PLAINTEXT")),
            (UntrustedCertificate, admin.replace("/ca.", "/other-ca.")),
            (NoPermissions, patient(GUEST)),
            (ClosedPort, admin.clone()),
            (SilentPort, client_config(cluster, "admin")),
        ] {
            cluster.write(&format!("{source:?}"), &text);
        }
    }

    /// The list of addresses of a source, whose running node is `node`.
    fn addresses(&self, source: Source, node: i32) -> String {
        let silent_port = self.silent_socket.local_addr().expect("bound").port();
        let silent = format!("localhost:{silent_port}");
        let closed = format!("localhost:{}", self.closed_port);
        let running = self.cluster.address(node);
        match source {
            ClosedPort => closed,
            SilentPort => silent,
            PartlyServes => format!("{closed},{running}"),
            _ => running,
        }
    }

    fn run(&self, words: &str, controllers: Source, brokers: Source) -> Ended {
        let mut command = kraftd();
        command.current_dir(self.cluster.path(""));
        command.args(words.split(' '));

        if controllers != NotNamed {
            let addresses = self.addresses(controllers, CONTROLLER);
            command.args(["--bootstrap-controller", &addresses]);
            command.args(["--command-config", &format!("{controllers:?}")]);
        }
        if brokers != NotNamed {
            let config_option = if controllers == NotNamed {
                "--command-config"
            } else {
                "--broker-config"
            };
            command.args(["--bootstrap-server", &self.addresses(brokers, BROKER)]);
            command.args([config_option, &format!("{brokers:?}")]);
        }
        run(&mut command)
    }

    /// Waits until the cluster is in the state for which the table has the command's answer.
    fn await_usual_answer(&self, command: &Command) {
        until_ok(TIMEOUT, || {
            let ended = self.run(command.words, Serves, Serves);
            let is_usual = command.has_usual_answer(&ended);
            is_usual
                .then_some(())
                .ok_or_else(|| format!("{}: {ended:?}", command.words))
        });
    }

    /// Plays these columns of all rows, and returns a description of each wrong cell.
    fn play(&self, columns: &[usize]) -> Vec<String> {
        for &column in columns {
            self.await_usual_answer(&COMMANDS[column]);
        }

        thread::scope(|scope| {
            let players = Vec::from_iter((0..ROWS_AT_ONCE).map(|first| {
                let rows = TABLE.iter().skip(first).step_by(ROWS_AT_ONCE);
                let cells = rows.flat_map(|row| columns.iter().map(move |column| (row, *column)));
                let wrong_cells = cells.filter_map(|(row, column)| self.check(row, column).err());
                scope.spawn(|| Vec::from_iter(wrong_cells))
            }));
            let results = players.into_iter().map(|player| player.join());
            results.flat_map(|wrong| wrong.expect("no panic")).collect()
        })
    }

    /// Plays one cell. The error has the cell and the command's output.
    fn check(&self, &(controllers, brokers, cells): &Row, column: usize) -> Result<(), String> {
        let command = &COMMANDS[column];
        // A yes needs a fetch of the other broker in the last 2 s, which a busy broker can miss.
        let expects_yes = command.words.starts_with("can-stop") && matches!(cells[column], Same);
        let wait = if expects_yes { " --wait 90s" } else { "" };
        let ended = self.run(&format!("{}{wait}", command.words), controllers, brokers);

        let names_refusal = |text: &str| controllers.is_named_in(text) || brokers.is_named_in(text);
        let is_right = match cells[column] {
            Same => command.has_usual_answer(&ended),
            R(UNKNOWN) if column == STATUS => {
                let first_lines = String::from_iter(ended.out.lines().take(FIRST_LINES));
                let json = self.run("status --json", controllers, brokers);
                let status: Value = json.out.parse().unwrap_or_default();
                ended.code == Some(UNKNOWN)
                    && names_refusal(&first_lines)
                    && status["verdict"] == "unknown"
                    && status["complete"] == false
            }
            R(code) => {
                ended.code == Some(code)
                    && !command.has_usual_answer(&ended)
                    && (names_refusal(&ended.out) || names_refusal(&ended.err))
            }
        };
        if is_right {
            return Ok(());
        }

        Err(format!(
            "controllers: {controllers:?}, brokers: {brokers:?}, `{}` is not {:?}: {ended:?}",
            command.words, cells[column]
        ))
    }

    /// Takes `orders` offline, and leaves a running replica of it that is not in sync.
    fn take_topic_offline(&mut self) {
        self.cluster.stop(BROKER);
        self.cluster.stop(SECOND_BROKER);
        self.cluster.start(BROKER);
    }
}

/// The client config of a user, with PLAIN. SCRAM would cost each of the many connections a key
/// derivation.
fn client_config(cluster: &Cluster, user: &str) -> String {
    let with_scram = fs::read_to_string(cluster.client_file(user)).expect("just written");
    with_scram
        .replace("SCRAM-SHA-512", "PLAIN")
        .replace("scram.ScramLoginModule", "plain.PlainLoginModule")
}

#[runs::in_ci]
fn each_command_meets_each_refusal() {
    let mut scenario = Scenario::launch();
    let mut wrong_cells = scenario.play(&Vec::from_iter(0..ELECT));

    // `elect` needs the brokers only if a partition has no leader.
    scenario.take_topic_offline();
    wrong_cells.extend(scenario.play(&[ELECT]));

    assert!(wrong_cells.is_empty(), "{}", wrong_cells.join("\n"));
}
