//! `kraftd history`, and the log before the newest snapshot, beside a kraftd controller.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use kraftd_core::types::shell::word;
use kraftd_harness::ports::free_port;
use kraftd_harness::process::{Server, poll, run};
use kraftd_test_support::fixtures;
use rustix::process::Signal;

use crate::setup::controller::Kraftd;
use crate::setup::program::{LIMIT, command, kraftd, output, serve};

const KEY: &str = "log.cleaner.threads";

fn snapshot(controller: &Kraftd) {
    controller.server.signal(Signal::USR1);
    controller.await_line("wrote the snapshot");
}

/// A controller with a snapshot after each of the values 1 and 2, and the value 3.
fn lived() -> (Kraftd, String) {
    let controller = Kraftd::start(&[]);
    for value in 1..=3 {
        controller.set("1", KEY, value);
        if value < 3 {
            snapshot(&controller);
        }
    }
    let cluster = format!("--bootstrap-controller=localhost:{}", controller.node.port);
    (controller, cluster)
}

fn stdout(words: &[&str]) -> String {
    let ended = output(words);
    ended.assert(0, "");
    ended.out
}

#[test]
fn commands_reach_back_across_snapshots_of_a_cluster() {
    let (_controller, cluster) = lived();
    let text = stdout(&["history", &cluster, "--broker=1", "--since=2d"]);
    let lines = Vec::from_iter(text.lines());
    for (line, end) in lines.iter().zip(["set to 1", "1 -> 2", "2 -> 3"]) {
        assert!(line.ends_with(&format!("broker 1: {KEY} {end}")), "{text}");
    }
    assert!(lines[3].starts_with("Only kraftd controllers with kraftd.audit.records=true"));
    assert!(
        lines[4]
            .ends_with("(offset 0). That is later than --since, so earlier changes are unknown.")
    );
    assert!(stdout(&["history", &cluster, "--topic=typo"]).starts_with("There is no topic 'typo'"));
    let offset = |at: usize| {
        lines[at]
            .split_whitespace()
            .find(|it| it.parse::<u32>().is_ok())
    };
    let [first, second] = [0, 1].map(|at| offset(at).unwrap());
    let span = ["--since", second, "--until", second];
    let json = stdout(&[&["history", &cluster, "--json"][..], &span].concat());
    assert!(
        json.lines().count() == 1 && json.contains("1 -> 2"),
        "{json}"
    );
    let undo = stdout(&[&["history", &cluster, "--undo"][..], &span].concat());
    assert!(undo.contains("changed again since; it is now 3."), "{undo}");
    let path = format!("configs/BROKER:1/{KEY}");
    assert_eq!(stdout(&["state", &cluster, &path, "--at", first]), "1\n");
    assert!(stdout(&["diff", &cluster, "--from", first]).contains("1 -> 3"));
    output(&["diff", &cluster, "--from=2d"]).assert(0, "comparing from there");
    assert_eq!(stdout(&["dump", &cluster]).matches(KEY).count(), 3);
}

/// Whether `/api/v1/changes` has all changes up to the value 3.
fn has_all_changes(port: u16) -> Option<()> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream.set_read_timeout(Some(LIMIT)).ok()?;
    let request = "GET /api/v1/changes?after=1h HTTP/1.0\r\nHost: localhost\r\n\r\n";
    stream.write_all(request.as_bytes()).ok()?;
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let lines = lines.take_while(|it| it != "event: gap");
    let mut values = lines.filter(|it| it.contains(KEY));
    (values.next()?.contains("set to 1") && values.nth(1)?.contains("2 -> 3")).then_some(())
}

#[test]
fn new_and_restarted_observer_has_the_older_changes() {
    let ((_controller, cluster), dir) = (lived(), tempfile::tempdir().unwrap());
    let (dir, port) = (dir.path().to_str().unwrap(), free_port());
    let http = format!("--http=127.0.0.1:{port}");
    for _ in 0..2 {
        let observer = serve(&mut kraftd(&["observe", &cluster, &http, "--dir", dir]));
        observer.output.await_line("Caught up");
        poll(LIMIT, || has_all_changes(port)).expect("all changes");
        let log = observer.stop_with_log();
        assert!(!log.contains("the last vote"), "{log}");
        output(&["fsck", dir]).assert(0, "");
    }
    let json = stdout(&["history", dir, "--json", "--broker=1"]);
    let second: serde_json::Value = serde_json::from_str(json.lines().nth(1).unwrap()).unwrap();
    let from = format!("--from={}", second["time"].as_str().unwrap());
    let words = ["observe", &cluster, "--http=off", "--follow", &from];
    let observer = Server::start("the observer", &mut kraftd(&words));
    assert!(observer.output.await_line(KEY).contains("2 -> 3"));
}

#[test]
fn restarted_controller_has_the_older_changes() {
    let (node, port) = (lived().0.stop(), free_port());
    node.configure(&format!("kraftd.http.listener=127.0.0.1:{port}"));
    let _controller = Kraftd::start_until(node, "active controller in epoch");
    poll(LIMIT, || has_all_changes(port)).expect("all changes");
}

#[test]
fn first_mistakes_get_an_answer_or_a_hint() {
    let dir = fixtures().join("4.4.0/lived/dynamic-stopped");
    let dir = dir.to_str().unwrap();
    let topics = stdout(&["state", dir, "topics/byName"]);
    let names = topics.lines().skip(1).filter_map(|it| it.split(' ').next());
    let mut plain = 0;
    for name in names {
        let whole = stdout(&["state", dir, &format!("topics/byName/{name}")]);
        assert_eq!(stdout(&["state", dir, name]), whole);
        assert_eq!(stdout(&["state", dir, &format!("topics/{name}")]), whole);
        let configs = stdout(&["state", dir, &format!("configs/TOPIC:{name}")]);
        plain += usize::from(configs.ends_with("has no config overrides.\n"));
        let diff = stdout(&["diff", dir, "--from=0", "--topic", name]);
        let mut paths = diff.lines().filter(|it| it.starts_with("+ topics/"));
        assert!(paths.next().unwrap().contains(name) && paths.next().is_none());
    }
    assert!(plain > 0);
    output(&["state", dir, "topics/byName/x"]).assert(1, "`kraftd history --topic x`");
    for command in ["state", "status", "history"] {
        output(&[command, "localhost:9093"]).assert(1, "--bootstrap-controller localhost:9093");
    }
    output(&["status", "shop.orders"]).assert(1, "--topic shop.orders");
    output(&["status"]).assert(2, "KRAFTD_BOOTSTRAP_CONTROLLER");
    let full = fixtures().join("4.4.0/full/dynamic-stopped");
    let acls = stdout(&["dump", full.to_str().unwrap(), "--type=acl"]);
    assert!(acls.contains("ACCESS_CONTROL_ENTRY_RECORD") && !acls.contains("TOPIC_RECORD"));
    let temporary = tempfile::tempdir().unwrap();
    let backup = temporary.path().join("backup.tgz");
    let backup = backup.to_str().unwrap();
    stdout(&["backup", dir, backup]);
    assert!(stdout(&["dump", backup]).contains("TOPIC_RECORD"));
    assert!(stdout(&["history", backup]).contains("History starts at"));
}

#[test]
fn shell_passes_a_quoted_word_unchanged() {
    for text in [
        "",
        "it's \"$HOME\" `id` $(id) \\ * ~ #;&|!é",
        "-a\n'%s\\n\u{1b}[2K\u{202e}\n\n",
        "\n",
    ] {
        let script = format!("printf '<%s>' {}", word(text));
        assert_eq!(
            run(command("sh").args(["-c", &script])).out,
            format!("<{text}>")
        );
    }
}
