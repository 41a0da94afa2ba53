//! The slow way to switch, beside Java: observe a broker's directory, rehearse, run a voter that
//! avoids leading, let it lead with `COMPAT=full`, and go back. `COMPAT_SECONDS` selects the long
//! form: at least that time, and 30 lost leaders. `KAFKA` selects the release.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use super::Loaded;
use crate::harness::{
    BROKER, Builder, Kind, SMALL_LOG, Server, Voters, free_port, is_full, kraftd, now, phrase,
    release, run, run_java, until,
};

const TIMEOUT: Duration = Duration::from_secs(90);
/// The voter that becomes kraftd.
const OWN: i32 = 1;
const HANDOVER: &str = phrase("it avoids leading, and another voter has caught up");

fn json(words: &[&str], path: &Path) -> Option<Value> {
    serde_json::from_str(&run(kraftd().args(words).arg(path).arg("--json")).out).ok()
}

/// The milliseconds of the day in a log line.
fn time_of(line: &str) -> i64 {
    let parts = line[12..24]
        .split([':', ','])
        .map(|it| it.parse::<i64>().expect("a time"));
    parts
        .zip([3_600_000, 60_000, 1_000, 1])
        .map(|(part, unit)| part * unit)
        .sum()
}

impl Loaded {
    fn own_path(&self, name: &str) -> PathBuf {
        self.path("observer").join(name)
    }

    /// With `only_reads`, as a user who can read all files and write none of the broker.
    fn observe_broker(&self, only_reads: bool) -> Server {
        fs::create_dir_all(self.own_path("")).expect("a directory");
        let all = fs::Permissions::from_mode(0o777);
        fs::set_permissions(self.own_path(""), all).expect("an owner");
        let lines = fs::File::options()
            .create(true)
            .append(true)
            .open(self.path("events"));
        let mut command = kraftd();
        if only_reads {
            let user = "--reuid=65534 --regid=65534 --clear-groups";
            let right = "--inh-caps=+dac_read_search --ambient-caps=+dac_read_search";
            command = Command::new("setpriv");
            command
                .args(user.split(' ').chain(right.split(' ')))
                .arg(kraftd().get_program());
        }
        command.args(["observe", "--follow", "--from=-1", "--rehearse", "--source"]);
        command
            .arg(self.log_dir(BROKER))
            .arg("--dir")
            .arg(self.own_path("copy"));
        command.arg(format!("--http=127.0.0.1:{}", free_port()));
        command
            .stdout(lines.expect("a file"))
            .stderr(Stdio::piped());
        let mut observer = Server::start_as_is("observer", &mut command);
        observer.until_says(phrase("Caught up with the source"));
        observer
    }

    /// Compares the newest snapshot of the broker with the observer's log up to that offset.
    fn expect_image_of_broker(&self) {
        until("the observer has the broker's snapshot", TIMEOUT, || {
            let dir = self.metadata_dir(BROKER);
            let files = fs::read_dir(dir)
                .expect("a directory")
                .flatten()
                .map(|it| it.path());
            let newest = files
                .filter(|it| it.extension().is_some_and(|it| it == "checkpoint"))
                .max();
            let Some(mut javas) = newest.and_then(|it| json(&["state"], &it)) else {
                return false;
            };
            let at = format!("--at={}", javas["provenance"].take()["offset"]);
            let logs = tempfile::tempdir().expect("a directory");
            for file in fs::read_dir(self.own_path("copy/__cluster_metadata-0"))
                .expect("a copy")
                .flatten()
            {
                // Without the copies of the broker's snapshots.
                if file.path().extension().is_some_and(|it| it == "log") {
                    fs::copy(file.path(), logs.path().join(file.file_name())).expect("a file");
                }
            }
            json(&["state", &at], logs.path()).is_some_and(|mut own| {
                own["provenance"].take();
                assert_eq!(own, javas, "{at}");
                true
            })
        });
    }

    /// What `--follow` has printed and not taken back equals the history of a controller.
    fn expect_each_change_printed(&self, committed: i64) {
        let history = run(kraftd().args(["history", "--json"]).arg(self.log_dir(2))).out;
        let events = Vec::from_iter(history.lines().flat_map(serde_json::from_str::<Value>));
        let key = |it: &Value| format!("{} {} {}", it["offset"], it["type"], it["path"]);
        let is_committed = |it: &&Value| it["offset"].as_i64() < Some(committed);
        let expected = BTreeSet::from_iter(events.iter().filter(is_committed).map(key));
        let text = fs::read_to_string(self.path("events")).expect("a file");
        let lines = Vec::from_iter(text.lines().flat_map(serde_json::from_str::<Value>));
        let mut printed = BTreeMap::new();
        for line in lines.iter().filter(is_committed) {
            *printed.entry(key(line)).or_insert(0) +=
                if line["takenBack"] == true { -1 } else { 1 };
        }
        printed.retain(|_, count| *count != 0);
        assert!(printed.values().all(|it| *it == 1) && expected.len() > 50);
        let printed = BTreeSet::from_iter(printed.into_keys());
        assert_eq!(printed.symmetric_difference(&expected).next(), None);
        let taken_back = text.matches("takenBack").count();
        eprintln!(
            "{} lines equal the history; {taken_back} taken back",
            printed.len()
        );
    }

    /// Runs `kafka-configs.sh` for the voter, and returns the output.
    fn configs(&self, action: &[&str]) -> String {
        let address = format!("--bootstrap-controller={}", self.controller_addresses());
        let words = [&address, "--entity-type=brokers", "--entity-name=1"];
        let words = [&words[..], action].concat();
        let ended = run_java(release(), "org.apache.kafka.tools.ConfigCommand", &words);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        ended.out
    }

    /// Only kraftd has all committed records. Each time that it has won, it has handed over.
    fn leave_records_to_kraftd(&mut self) {
        let leader = self.until_led(&[OWN]).leader;
        let (other, before) = (5 - leader, self[OWN].lines_with(HANDOVER).len());
        self.network.cut(other);
        self.until_more_work(3);
        self.kill(leader);
        self.network.heal();
        assert_eq!(self.until_led(&[OWN]).leader, other);
        let server = &mut self[OWN];
        let (won, handed) = (
            server.lines_with(r#"to="leader""#),
            server.lines_with(HANDOVER),
        );
        assert!(won.len() > before, "{won:#?}");
        assert_eq!(handed.len(), won.len(), "{won:#?}");
        let led = won
            .iter()
            .zip(&handed)
            .map(|(won, handed)| time_of(handed) - time_of(won));
        eprintln!("ms that kraftd has led: {:?}", Vec::from_iter(led));
        self.start(leader);
    }

    /// Both Java voters are far away, while the clients keep writing.
    fn hand_over_to_slow_voter(&mut self) {
        let before = self[OWN].lines_with(HANDOVER).len();
        for id in [2, 3] {
            self.network
                .slow_down(id, Duration::from_millis(100), Some(200_000));
        }
        self.configs(&["--alter", "--delete-config", "kraftd.leadership"]);
        self.until_led(&[OWN]);
        self.until_more_work(1);
        assert!(self[OWN].lines_with(HANDOVER).len() > before);
        self.network.heal();
    }

    fn restart_with(&mut self, mode: &str) {
        let line = format!("kraftd.leadership={mode}");
        self.stop(OWN);
        // The last line of a key counts.
        self.add_to_controllers(&line);
        self.spawn_as(OWN, Kind::Kraftd);
        self[OWN].until_says(&format!("{} {line}", phrase("now uses")));
        self.until_caught_up();
    }

    fn lead_and_go_back(&mut self) {
        for (mode, followers) in [
            ("prefer", &[2, 3][..]),
            ("avoid", &[OWN]),
            ("prefer", &[2, 3]),
        ] {
            self.restart_with(mode);
            self.until_led(followers);
            self.until_more_work(2);
        }
    }

    /// With a dynamic setting, the way back has no effect, and the node says so.
    fn override_the_file(&mut self) {
        self.configs(&["--alter", "--add-config", "kraftd.leadership=prefer"]);
        self.restart_with("avoid");
        self[OWN].until_says(&format!("kraftd.leadership=prefer {}", phrase("overrides")));
        self.until_led(&[2, 3]);
        self.until_more_work(1);
    }

    /// Ends the leader, waits for another Java leader, and starts the old one again.
    fn lose_java_leader(&mut self, is_killed: bool) {
        let leader = self.until_led(&[OWN]).leader;
        match is_killed {
            true => self.kill(leader),
            false => drop(self.stop(leader)),
        }
        self.until_led(&[OWN, leader]);
        self.start(leader);
        self.until_caught_up();
        self.until_more_work(1);
    }
}

#[runs::in_ci]
fn steps_lead_from_a_directory_to_a_leader_and_back() {
    let seconds = std::env::var("COMPAT_SECONDS").map_or(0, |it| it.parse().expect("a number"));
    let start = now();
    // A segment must hold the changes of all partitions.
    let segment = format!(
        "internal.metadata.log.segment.bytes={}",
        12_288 + 30 * seconds
    );
    let cluster = Builder::quorum(Voters::Dynamic, &[Kind::Java(release()); 3])
        .controller_lines(&[super::LINES])
        .brokers(release(), &[BROKER])
        .broker_lines(&[&SMALL_LOG[..], &[&segment]].concat())
        .launch(&[]);
    // While the only broker restarts, and while a Java controller that starts has no metadata.
    let tolerated = "InvalidReplicationFactorException|UnsupportedVersionException";
    let pause_ms = if seconds > 0 { 500 } else { 50 };
    let mut cluster = Loaded::start_clients(cluster, pause_ms, tolerated);
    let observer = cluster.observe_broker(seconds > 0 && rustix::process::geteuid().is_root());
    cluster.until_more_work(10);
    let (dir, config) = (cluster.log_dir(OWN), cluster.config(OWN));
    let rehearsed = run(kraftd()
        .arg("rehearse")
        .arg(dir)
        .arg("--config")
        .arg(config));
    assert_eq!(rehearsed.code, Some(0), "{rehearsed:?}");

    let http = format!("127.0.0.1:{}", free_port());
    let listener = format!("kraftd.http.listener={http}");
    cluster.add_to_controllers(&listener);
    cluster.restart_with("avoid");
    until("the new voter serves HTTP", TIMEOUT, || {
        run(kraftd().args(["health", "--http", &http])).code == Some(0)
    });
    let described = cluster.configs(&["--describe", "--all"]);
    assert!(
        described.contains(" kraftd.leadership=avoid "),
        "{described}"
    );
    let mut rounds = 0;
    while rounds < if seconds > 0 { 30 } else { 1 } || start.elapsed().as_secs() < seconds {
        cluster.lose_java_leader(rounds % 2 == 1);
        if rounds % 5 == 4 {
            cluster.restart(BROKER);
            cluster.expect_image_of_broker();
        }
        rounds += 1;
    }

    eprintln!("{rounds} lost leaders");
    cluster.leave_records_to_kraftd();
    // Its leaderships are short here, so the voter waits for up to 2 minutes after each start.
    if is_full() {
        cluster.lead_and_go_back();
        cluster.override_the_file();
        cluster.hand_over_to_slow_voter();
    }
    cluster.stop(OWN);
    cluster.spawn_as(OWN, Kind::Java(release()));
    let committed = cluster.until_caught_up();
    cluster.until_more_work(10);
    cluster.expect_image_of_broker();
    cluster.expect_each_change_printed(committed);
    assert_eq!(observer.lines_with("differently"), [""; 0]);
    eprintln!(
        "{}",
        run(kraftd().arg("rehearse").arg(cluster.log_dir(2))).out
    );
}
