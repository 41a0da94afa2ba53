//! Startup and shutdown of processes: signals, limits of the system, and a blocked stderr.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{self, BufRead as _, BufReader, PipeReader, PipeWriter, Read as _, Write as _, pipe};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use kafka_protocol::messages::ApiVersionsRequest;
use kraftd_harness::fixture::{self, edit};
use kraftd_harness::ports::free_port;
use kraftd_harness::process::Server;
use rustix::pipe::fcntl_setpipe_size;
use rustix::process::Signal;

use crate::setup::controller::Kraftd;
use crate::setup::node::{CLUSTER, Node, static_voters};
use crate::setup::program::{LIMIT, is_ignored, kraftd_after, serve};
use crate::setup::requests::exchange;

/// The length of the damaged end of a log. Each byte may begin a batch, so the search for one takes
/// seconds.
const TAIL_BYTES: u64 = 128 << 20;

const PIPE_BYTES: usize = 4096;

const API_VERSIONS: i16 = 18;

/// The files of a directory with their lengths and modification times, without `.lock`, which a
/// killed process leaves behind.
fn files(dir: &Path) -> BTreeMap<PathBuf, (u64, SystemTime)> {
    let mut files = fixture::files(dir);
    files.retain(|path| !path.ends_with(".lock"));
    let files = files.into_iter().map(|path| {
        let file = path.metadata().unwrap();
        (path, (file.len(), file.modified().unwrap()))
    });
    files.collect()
}

fn small_pipe() -> (PipeReader, PipeWriter) {
    let (reader, writer) = pipe().unwrap();
    assert_eq!(fcntl_setpipe_size(&writer, PIPE_BYTES), Ok(PIPE_BYTES));
    (reader, writer)
}

fn start(node: &Node, stderr: PipeWriter) -> Server {
    let mut kraftd = node.start();
    kraftd.args(["--log-level", "trace"]).stderr(stderr);
    Server::start_as_is("kraftd", &mut kraftd).limited_to(LIMIT)
}

/// Starts a recorded node from a shell, after `setup`.
fn start_after(setup: &str) -> (Node, Server) {
    let node = Node::lived("dynamic-killed");
    let mut server = serve(&mut kraftd_after(setup, &["start", &node.config]));
    server.until_says("kraftd started");
    (node, server)
}

fn connect(node: &Node) -> TcpStream {
    TcpStream::connect(("localhost", node.port)).unwrap()
}

/// Sends a signal to a process that reads a damaged log at startup. If the signal came too late to
/// test anything, returns the log as an error.
fn stop_startup(signal: Signal, tail_bytes: u64) -> Result<(), String> {
    let node = Node::lived("dynamic-killed");
    let root = Path::new(node.root());
    let mut log = OpenOptions::new().append(true).open(node.log()).unwrap();
    io::copy(&mut io::repeat(2).take(tail_bytes), &mut log).unwrap();
    let before = files(root);
    let mut server = serve(&mut node.start());
    server.until_says(&format!("opening {}", root.display()));
    server.signal(signal);
    let text = server.finish();
    if text.contains("torn tail") {
        return Err(text);
    }
    assert!(text.contains("during startup"), "{text}");
    assert_eq!(files(root), before);
    Ok(())
}

/// On a busy machine the signal may arrive late. The next attempt uses a longer tail: a startup
/// that ignores signals would complete every time.
#[test]
fn signal_during_startup_stops_it_without_changes() {
    for signal in [Signal::TERM, Signal::INT, Signal::HUP] {
        let tails = [TAIL_BYTES, 2 * TAIL_BYTES, 4 * TAIL_BYTES];
        let late: Vec<_> = tails
            .into_iter()
            .map_while(|bytes| stop_startup(signal, bytes).err())
            .collect();
        assert!(late.len() < tails.len(), "{late:?}");
    }
}

#[test]
fn incomplete_last_batch_removed_at_startup() {
    let node = Node::lived("dynamic-killed");
    edit(&node.log(), |bytes| bytes.truncate(bytes.len() - 3));
    let log = node.run_until("kraftd started");
    assert!(log.contains("torn tail"), "{log}");
}

/// Peers above the limit wait in the backlog and only see a timeout, so the log must report it.
#[test]
fn connection_limit_from_open_files_is_logged() {
    let (node, mut server) = start_after("ulimit -n 64");
    let open = Vec::from_iter((0..40).map(|_| connect(&node)));
    server.until_says("accepts no more connections");
    drop(open);
    server.stop();
    let text = server.output.rest();
    let words = "16 connections are open, as many as the limit of 64 open files allows: raise";
    assert!(text.contains(words), "{text}");
}

#[test]
fn controller_responds_and_stops_while_stderr_is_blocked() {
    let node = Node::lived("dynamic-killed");
    let (reader, mut writer) = small_pipe();
    let server = start(&node, writer.try_clone().unwrap());
    let mut reader = BufReader::new(reader);
    let mut line = String::new();
    while !line.contains("kraftd started") {
        line.clear();
        assert_ne!(reader.read_line(&mut line).unwrap(), 0, "kraftd exited");
    }
    // The test stops reading, and this thread fills the rest of the pipe.
    let filler = std::thread::spawn(move || writer.write_all(&[b'x'; 2 * PIPE_BYTES]));
    for _ in 0..100 {
        let response = exchange(connect(&node), API_VERSIONS, 0, &[]).expect("a response");
        assert_eq!(response[..2], [0, 0], "no error");
    }
    server.stop_with_log();
    assert!(!filler.is_finished(), "the pipe was never full");
    drop(reader);
    assert!(filler.join().unwrap().is_err());
}

#[test]
fn startup_error_is_the_last_line_and_exits_while_stderr_is_blocked() {
    let node = Node::new();
    let (mut reader, writer) = small_pipe();
    let mut server = start(&node, writer);
    let mut text = String::new();
    reader.read_to_string(&mut text).unwrap();
    assert_eq!(server.until_ends().code(), Some(1), "{text}");
    let lines: Vec<&str> = text.lines().collect();
    let (last, log) = lines.split_last().unwrap();
    assert!(last.starts_with("kraftd: "), "{text}");
    assert!(!log.is_empty(), "{text}");
    assert!(log.iter().all(|line| line.starts_with('[')), "{text}");

    let (reader, mut writer) = small_pipe();
    writer.write_all(&[b'x'; PIPE_BYTES]).unwrap();
    let mut server = start(&node, writer);
    assert_eq!(server.until_ends().code(), Some(1));
    drop(reader);
}

/// `nohup` starts a process with SIGHUP ignored; kraftd must not install a handler for it then.
#[test]
fn ignored_hangup_signal_remains_ignored() {
    for (trap, is_expected) in [("trap '' HUP", true), ("trap - HUP", false)] {
        let (_node, server) = start_after(trap);
        let ignored = is_ignored(&server.status(), Signal::HUP.as_raw());
        assert_eq!(ignored, is_expected, "{trap}");
        server.signal(if ignored { Signal::TERM } else { Signal::HUP });
        server.finish();
    }
}

/// A write that finds no descriptor ends the process.
#[test]
fn idle_clients_of_all_ports_leave_files_for_the_disk() {
    let (node, http) = (Node::lived("dynamic-killed"), free_port());
    let address = format!("--http=localhost:{http}");
    let start = ["start", &node.config, &address];
    let mut server = serve(&mut kraftd_after("ulimit -n 128", &start));
    server.until_says("active controller in epoch");
    let mut open = Vec::from_iter((0..60).map(|_| connect(&node)));
    server.until_says("accepts no more connections");
    open.extend((0..120).map(|_| TcpStream::connect(("localhost", http)).unwrap()));
    // The response shows that all earlier connections were accepted.
    let last = open.last_mut().unwrap();
    last.write_all(b"GET /livez HTTP/1.0\r\n\r\n").unwrap();
    last.set_read_timeout(Some(LIMIT)).unwrap();
    last.read_exact(&mut [0]).unwrap();
    server.signal(Signal::USR1);
    server.until_says("wrote the snapshot");
    assert!(server.stop().0.success());
}

#[test]
fn voter_without_a_leader_reports_no_features_of_its_snapshot() {
    let request = ApiVersionsRequest::default()
        .with_client_software_name("test".into())
        .with_client_software_version("1".into());
    let node = Node::new();
    node.configure_as(1, &static_voters(1, &[node.port]));
    node.format(CLUSTER, &[]).assert(0, "");
    let alone = Kraftd::start_until(node, "active controller in epoch");
    alone.server.signal(Signal::USR1);
    alone.await_line("wrote the snapshot");
    assert!(!alone.call(4, &request).finalized_features.is_empty());

    // The second voter never starts.
    let node = alone.stop();
    node.configure_as(1, &static_voters(1, &[node.port, free_port()]));
    let response = Kraftd::start_until(node, "kraftd started").call(4, &request);
    assert_eq!(
        (
            response.finalized_features.len(),
            response.finalized_features_epoch
        ),
        (0, -1)
    );
}
