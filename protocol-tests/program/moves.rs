//! `move` with files, `apply`, and the first start on their directories.
//! `compat/procedure_errors` runs Java.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use kraftd_harness::fixture::{content, copy, edit};
use kraftd_harness::ports::free_port;
use kraftd_harness::process::{Ended, Server, WAIT_MAX, poll, run};
use kraftd_test_support::fixtures;
use tempfile::TempDir;

use super::http::views::broker::start_without_quorum;
use crate::setup::controller::{AUTHORIZER, Kraftd};
use crate::setup::node::{CLUSTER, HOST, Node};
use crate::setup::program::{kraftd, serve};
use crate::setup::requests::{heartbeat, registration};

const ACCESS: &str = "super.users=User:ANONYMOUS";
const ACTIVE: &str = "active controller in epoch";
const PARTITION: &str = "__cluster_metadata-0";

/// The stopped combined node 1, with an ACL, and a copy of it in `old`. kraftd has written its log.
struct Site {
    node: Node,
    broker_port: u16,
    /// Of broker 2, which joins in [`Site::run_again`].
    late_broker_port: u16,
    /// Of the new voters 11 to 13.
    ports: [u16; 3],
    dir: TempDir,
}

impl Site {
    fn new() -> Self {
        let (controller, broker_port) = (Kraftd::start(&[AUTHORIZER, ACCESS]), free_port());
        let mut request = registration(1);
        request.listeners[0].port = broker_port;
        let epoch = controller.call(4, &request).broker_epoch;
        assert!(!controller.call(1, &heartbeat(1, epoch)).is_fenced);
        controller.allow("User:reader", 3, (2, "orders"));
        let site = Self {
            node: controller.stop(),
            broker_port,
            late_broker_port: free_port(),
            ports: [0; 3].map(|_| free_port()),
            dir: tempfile::tempdir().unwrap(),
        };
        site.write_old_file();
        copy(&site.node.path(""), &site.path("old"));
        site
    }

    fn write_old_file(&self) {
        let (client, own) = (self.broker_port, self.node.port);
        self.node.configure(&format!(
            "process.roles=broker,controller\n{AUTHORIZER}\n{ACCESS}\n\
             listeners=PLAINTEXT://localhost:{client},CONTROLLER://localhost:{own}\n"
        ));
    }

    /// The old quorum goes on, and commits an ACL and the registration of broker 2.
    fn run_again(&mut self) {
        let node = std::mem::replace(&mut self.node, Node::new());
        node.configure(&format!("{AUTHORIZER}\n{ACCESS}"));
        let controller = Kraftd::start_until(node, ACTIVE);
        controller.allow("User:late", 3, (2, "orders"));
        let mut request = registration(2);
        request.listeners[0].port = self.late_broker_port;
        assert_eq!(controller.call(4, &request).error_code, 0);
        self.node = controller.stop();
        self.write_old_file();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn kraftd(&self, words: &str) -> Ended {
        run(kraftd(&[])
            .current_dir(&self.dir)
            .args(words.split_whitespace()))
    }

    fn voters(&self) -> String {
        let voters = (11..)
            .zip(self.ports)
            .map(|(id, port)| format!("{id}@{HOST}:{port}"));
        format!("--voters {}", Vec::from_iter(voters).join(","))
    }

    fn options(&self) -> String {
        let dir = |id| {
            format!(
                " --override {id}:log.dirs={}/data-{id}",
                self.dir.path().display()
            )
        };
        self.voters() + &String::from_iter((11..=13).map(dir))
    }

    fn write(&self, to: &str) -> Ended {
        let options = self.options();
        self.kraftd(&format!(
            "move old --config old/server.properties {options} --to {to}"
        ))
    }

    fn apply(&self, folder: &str, id: i32, flags: &str) -> Ended {
        let file = match id {
            1 => self.node.config.clone(),
            _ => format!("etc/{id}.properties"),
        };
        self.kraftd(&format!("apply {folder}/node-{id} {file} {flags}"))
    }

    fn start(&self, id: i32) -> Server {
        serve(kraftd(&[]).arg(self.path(&format!("etc/{id}.properties"))))
    }

    fn until_registered(&self, id: i32) {
        let port = self.ports[0];
        let words = format!("state --bootstrap-controller {HOST}:{port} cluster/controllers/{id}");
        poll(WAIT_MAX, || {
            self.kraftd(&words).code.filter(|code| *code == 0)
        })
        .unwrap();
    }

    fn identity(&self) -> Vec<u8> {
        fs::read(self.node.path("meta.properties")).unwrap()
    }
}

fn mode(path: PathBuf) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o777
}

#[test]
fn dry_run_checks_the_files_alone_and_writes_nothing() {
    let site = Site::new();
    let before = content(site.path(""));
    let words = format!(
        "move --config old/server.properties {} --dry-run",
        site.options()
    );
    let ended = site.kraftd(&words);
    assert!(
        ended.assert(0, "").out.contains("pass all checks"),
        "{ended:?}"
    );
    let secured = "--override listener.security.protocol.map=CONTROLLER:SSL,PLAINTEXT:PLAINTEXT";
    let ended = site.kraftd(&format!("{words} {secured}"));
    assert!(
        ended.assert(0, "").out.contains("It is unknown whether"),
        "{ended:?}"
    );
    let ended = site.kraftd(&format!("{words} --override super.user=User:admin"));
    assert!(
        ended.assert(0, "").out.contains("read the warnings"),
        "{ended:?}"
    );
    site.kraftd(&format!("{words} --listener OTHER"))
        .assert(2, "--listener");
    site.kraftd(&format!("{words} --override num.partitions=0"))
        .assert(1, "num.partitions");
    site.kraftd(&words.replace("--dry-run", "--to new"))
        .assert(2, "DIR");
    assert!(content(site.path("")) == before);
}

#[test]
fn broker_keeps_its_identity_and_gets_the_new_log_and_file() {
    let site = Site::new();
    site.write("new")
        .assert(0, "records no shutdown of broker 1");
    assert_eq!(mode(site.path("new/node-1/server.properties")), 0o600);
    let (identity, old_mode) = (site.identity(), mode(site.node.path("server.properties")));
    // An interrupted run has left half a log and half a file.
    let (half, staged) = ("__cluster_metadata-1", "server.properties.kraftd-new");
    fs::create_dir(site.node.path(half)).unwrap();
    let origin = fs::read(
        site.path("new/node-1")
            .join(PARTITION)
            .join("kraftd-origin"),
    )
    .unwrap();
    fs::write(site.node.path(half).join("kraftd-origin"), &origin[..9]).unwrap();
    fs::write(site.node.path(staged), "node").unwrap();
    for (dir, mode) in [(half, 0o700), (PARTITION, 0o750)] {
        fs::set_permissions(site.node.path(dir), fs::Permissions::from_mode(mode)).unwrap();
    }
    for _ in 0..2 {
        site.apply("new", 1, "").assert(0, "");
        let file = fs::read(&site.node.config).unwrap();
        assert_eq!(
            file,
            fs::read(site.path("new/node-1/server.properties")).unwrap()
        );
        site.write_old_file();
    }
    assert_eq!(site.identity(), identity);
    assert_eq!(mode(site.node.path("server.properties")), old_mode);
    assert_eq!(mode(site.node.path(PARTITION)), 0o750);
    for left in [half, staged, "__cluster_metadata-0/replaced-2"] {
        assert!(!site.node.path(left).exists(), "{left}");
    }
    let log = |dir: PathBuf| Vec::from_iter(content(dir).into_values());
    assert!(
        log(site.node.path(PARTITION).join("replaced-1")) == log(site.path("old").join(PARTITION))
    );
    let state = site.kraftd(&format!("diff new/node-11 {}", site.node.root()));
    assert!(state.out.starts_with("no difference"), "{state:?}");
}

#[test]
fn later_edit_is_named_and_a_new_secret_stays_private() {
    let site = Site::new();
    let add = |path: PathBuf, line: &str| edit(&path, |bytes| bytes.extend(line.as_bytes()));
    add(site.path("old/server.properties"), "ssl.key.password=new");
    site.write("new").assert(0, "");
    let file = site.node.path("server.properties");
    add(file.clone(), "num.io.threads=9");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
    let ended = site.apply("new", 1, "");
    assert!(
        ended
            .assert(0, "")
            .out
            .contains("different values for num.io.threads."),
        "{ended:?}"
    );
    assert_eq!(mode(file), 0o600);
}

#[test]
fn node_with_later_changes_is_refused() {
    let mut site = Site::new();
    site.write("new").assert(0, "");
    site.run_again();
    let before = content(site.node.path(""));
    site.apply("new", 1, "").assert(1, "which the folder lacks");
    assert!(content(site.node.path("")) == before);
    site.apply("new", 1, "--accept-loss").assert(0, "");
}

#[test]
fn recovery_from_an_older_copy_needs_consent() {
    let mut site = Site::new();
    site.run_again();
    let words = format!(
        "recover old --to new --compare {} {}",
        site.node.root(),
        site.voters()
    );
    site.kraftd(&words).assert(0, "");
    let voter = Node::on(site.ports[0]);
    voter.configure_as(11, AUTHORIZER);
    let words = format!("apply new/node-11 {}", voter.config);
    site.kraftd(&words).assert(1, "found a newer copy");
    site.kraftd(&format!("{words} --accept-loss")).assert(0, "");
}

#[test]
fn refusal_lists_each_risk_and_the_flag_warns_of_those_that_it_waives() {
    let mut site = Site::new();
    site.run_again();
    let words = format!(
        "recover old --to new --compare {} --voters 1@{HOST}:{}",
        site.node.root(),
        site.node.port
    );
    site.kraftd(&words).assert(0, "");
    // The backup does not know broker 2.
    site.node.configure(&format!("{AUTHORIZER}\n{ACCESS}"));
    let broker = TcpListener::bind(("localhost", site.late_broker_port)).unwrap();
    let words = format!("apply new {}", site.node.config);

    let before = content(site.node.path(""));
    let refused = site.kraftd(&words);
    assert!(content(site.node.path("")) == before);
    close(broker);
    let accepted = site.kraftd(&format!("{words} --accept-loss"));

    refused.assert(1, "node 2 may still run");
    refused.assert(1, "add --accept-loss");
    for words in ["which the folder lacks", "found a newer copy"] {
        refused.assert(1, words);
        accepted.assert(0, words);
    }
}

#[test]
fn running_broker_is_refused_despite_all_flags_until_a_new_voter_runs() {
    let site = Site::new();
    site.write("new").assert(0, "");
    for id in [11, 12] {
        site.apply("new", id, "").assert(0, "");
    }
    start_without_quorum(CLUSTER, 1, site.broker_port);

    let flags = format!("--accept-loss --ignore-port localhost:{}", site.broker_port);
    let refused = site.apply("new", 13, &flags);
    refused.assert(1, "broker 1 still runs");
    assert!(!site.path("data-13").exists());

    // A single voter waits for a majority of its run, and already counts.
    let mut voter = site.start(11);
    voter.until_says("kraftd started");
    site.apply("new", 13, "").assert(0, "");
}

#[test]
fn old_voter_is_refused_despite_all_flags_and_beside_a_new_voter() {
    let mut site = Site::new();
    let (old_port, new_ports) = (site.node.port, site.ports);
    let voters = format!(
        "--voters 1,11@{HOST}:{},12@{HOST}:{}",
        new_ports[0], new_ports[1]
    );
    site.kraftd(&format!("recover old --to new {voters}"))
        .assert(0, "");
    let [first, second] = [(11, new_ports[0]), (12, new_ports[1])].map(|(id, port)| {
        let voter = Node::on(port);
        voter.configure_as(id, &format!("{AUTHORIZER}\n{ACCESS}"));
        voter
    });
    site.kraftd(&format!("apply new/node-11 {}", first.config))
        .assert(0, "");

    let old_node = std::mem::replace(&mut site.node, Node::new());
    old_node.configure(&format!("{AUTHORIZER}\n{ACCESS}"));
    let old_voter = Kraftd::start_until(old_node, ACTIVE);
    let words = format!("apply new/node-12 {}", second.config);
    let with_flags = format!("{words} --accept-loss --ignore-port localhost:{old_port}");
    site.kraftd(&with_flags)
        .assert(1, "controller 1 still runs");

    let _new_voter = Kraftd::start_until(first, "kraftd started");
    site.kraftd(&with_flags)
        .assert(1, "controller 1 still runs");

    old_voter.stop();
    site.kraftd(&words).assert(0, "");
}

#[test]
fn broker_is_refused_beside_an_old_voter_that_only_its_current_files_name() {
    let site = Site::new();
    site.write("new").assert(0, "");

    // The same controller runs from a copy, so the node's own directory is not in use.
    let twin = Node::on(site.node.port);
    copy(&site.path("old"), &twin.path(""));
    twin.configure(&format!("{AUTHORIZER}\n{ACCESS}"));
    let _old_voter = Kraftd::start_until(twin, "kraftd started");

    site.apply("new", 1, "")
        .assert(1, "controller 1 still runs");
}

#[test]
fn unidentified_port_needs_its_flag_and_another_cluster_needs_none() {
    let site = Site::new();
    site.write("new").assert(0, "");
    let broker_address = format!("localhost:{}", site.broker_port);
    let voter_address = format!("{HOST}:{}", site.ports[1]);
    let proxies = [&broker_address, &voter_address].map(|to| TcpListener::bind(to).unwrap());

    let [broker_flag, voter_flag] =
        [&broker_address, &voter_address].map(|address| format!("--ignore-port {address}"));
    site.apply("new", 11, &format!("--accept-loss {voter_flag}"))
        .assert(1, &broker_flag);
    site.apply("new", 11, &broker_flag).assert(1, &voter_flag);
    site.apply("new", 11, &format!("{broker_flag} {voter_flag}"))
        .assert(0, "");
    proxies.into_iter().for_each(close);

    const OTHER_CLUSTER: &str = "b3RoZXItY2x1c3Rlci0xMg";
    start_without_quorum(OTHER_CLUSTER, 1, site.broker_port);
    let stranger = Node::on(site.ports[1]);
    stranger.configure_as(12, "");
    stranger
        .format(OTHER_CLUSTER, &["--standalone"])
        .assert(0, "");
    let _stranger = Kraftd::start_until(stranger, ACTIVE);
    site.apply("new", 13, "").assert(0, "");
}

#[test]
fn late_voter_identifies_a_secured_quorum_with_its_own_credentials() {
    let site = Site::new();
    site.kraftd(&format!("recover old --to new {}", site.voters()))
        .assert(0, "");
    let configure = |voter: &Node, id: usize, password: &str| {
        let security = format!(
            "{AUTHORIZER}\nsuper.users=User:a\nlistener.security.protocol.map=CONTROLLER:SASL_SSL\n\
             ssl.keystore.type=PEM\nssl.keystore.location={}\n\
             ssl.truststore.type=PEM\nssl.truststore.location={}\n\
             ssl.endpoint.identification.algorithm=\n\
             sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
             listener.name.controller.plain.sasl.jaas.config=\
             org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=a password={password} user_a=right;",
            fixtures().join("tls/server.pem").display(),
            fixtures().join("tls/ca.pem").display()
        );
        voter.configure_as(id, &security);
    };
    let apply = |voter: &Node, id: usize, password: &str| {
        configure(voter, id, password);
        site.kraftd(&format!("apply new/node-{id} {}", voter.config))
    };

    let [first, second, late] = site.ports.map(Node::on);
    apply(&first, 11, "right").assert(0, "");
    apply(&second, 12, "right").assert(0, "");
    let _voters = [first, second].map(|voter| Kraftd::start_until(voter, "kraftd started"));
    start_without_quorum(CLUSTER, 1, site.broker_port);

    apply(&late, 13, "wrong").assert(1, "node 11 may still run");
    apply(&late, 13, "right").assert(0, "");
}

#[test]
fn quorum_that_no_broker_has_joined_gives_way_to_a_later_move() {
    let mut site = Site::new();
    site.write("first").assert(0, "");
    let mut voters = [11, 12].map(|id| {
        site.apply("first", id, "").assert(0, "");
        site.start(id)
    });
    site.until_registered(12);
    voters.iter_mut().for_each(Server::kill);
    site.run_again();
    fs::remove_dir_all(site.path("old")).unwrap();
    copy(&site.node.path(""), &site.path("old"));
    site.write("second").assert(0, "");
    for id in [1, 11, 12, 13] {
        site.apply("second", id, "").assert(0, "");
    }
}

#[test]
fn folder_of_another_node_or_place_is_refused() {
    let site = Site::new();
    site.write("new").assert(0, "");
    let (before, file) = (content(site.node.path("")), &site.node.config);
    for (words, text) in [
        (format!("new {file}"), "NEW_DIR/node-11"),
        (format!("old {file}"), "not a complete folder"),
        (format!("new/node-11 {file}"), "is the config of node 1"),
        (format!("new/node-1 {file}.typo"), "not the current config"),
    ] {
        site.kraftd(&format!("apply {words}")).assert(1, text);
    }
    let snapshots = content(site.path("new/node-1").join(PARTITION));
    let (name, bytes) = snapshots
        .iter()
        .find(|(_, bytes)| bytes.len() > 500)
        .unwrap();
    let path = site.path("new/node-1").join(PARTITION).join(name);
    fs::write(path, &bytes[..bytes.len() / 2]).unwrap();
    site.apply("new", 1, "").assert(1, "invalid");
    assert!(content(site.node.path("")) == before);
}

#[test]
fn voter_without_the_authorizer_does_not_open_access() {
    let site = Site::new();
    let voters = site.voters();
    let ended = site.kraftd(&format!("move old {voters} --to new"));
    assert!(ended.assert(0, "").out.contains("authorizer.class.name"));
    let voter = Node::on(site.ports[0]);
    voter.configure_as(11, "");
    let words = format!("apply new/node-11 {}", voter.config);
    site.kraftd(&words).assert(1, "The metadata has ACLs");
    copy(&site.path("new/node-11"), &voter.path(""));
    run(&mut voter.start()).assert(1, "The metadata has ACLs");
    voter.configure_as(11, "authorizer.class.name=");
    let warning = "authorizer.class.name of this voter is empty";
    site.kraftd(&words).assert(0, warning);
    let log = voter.run_until("kraftd started");
    assert!(log.contains(warning), "{log}");

    let file = site.path("old/server.properties");
    fs::write(
        &file,
        fs::read_to_string(&file).unwrap().replace(AUTHORIZER, ""),
    )
    .unwrap();
    site.write("other").assert(1, "The metadata has ACLs");
    edit(&file, |bytes| bytes.extend(b"authorizer.class.name=\n"));
    site.write("other").assert(0, warning);
}

#[test]
fn voter_of_a_second_run_exits_and_the_way_back_keeps_the_directory() {
    let site = Site::new();
    for folder in ["first", "second"] {
        site.write(folder).assert(0, "");
    }
    for (folder, id) in [("first", 1), ("first", 11), ("first", 12), ("second", 13)] {
        site.apply(folder, id, "").assert(0, "");
    }
    let mut voters = [11, 12].map(|id| site.start(id));
    let mut late = site.start(13);
    late.until_says("from a different run");
    assert_eq!(late.until_ends().code(), Some(1));
    site.apply("second", 11, "").assert(1, "is in use");
    site.apply("first", 13, "").assert(0, "");
    let mut late = site.start(13);
    site.until_registered(13);
    let ended = site.apply("first", 13, "");
    assert!(ended.assert(0, "").out.contains("Nothing was changed"));
    voters.iter_mut().chain([&mut late]).for_each(Server::kill);

    let (identity, port) = (site.identity(), site.node.port);
    let back = |copies: &str| {
        let files = format!("{} etc/11.properties etc/12.properties", site.node.config);
        site.kraftd(&format!(
            "move {copies} --config {files} --voters 1@localhost:{port} --to back"
        ))
    };
    back("data-11 data-12 data-13").assert(1, "also pass the log directories of these brokers: 1");
    back(&format!("data-11 data-12 data-13 {}", site.node.root())).assert(0, "");
    site.apply("back", 1, "").assert(0, "");
    assert_eq!(site.identity(), identity);
    // The forward move would undo everything since.
    site.apply("first", 1, "")
        .assert(1, "which the folder lacks");
    site.node.configure(&format!("{AUTHORIZER}\n{ACCESS}"));
    site.node.run_until(ACTIVE);
}

/// Waits until the port is closed, because a child that another test starts has a copy of the
/// listener for a moment.
fn close(listener: TcpListener) {
    let address = listener.local_addr().unwrap();
    drop(listener);
    poll(WAIT_MAX, || TcpStream::connect(address).err()).expect("a closed port");
}
