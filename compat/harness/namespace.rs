//! Network namespaces, which have no way out of this machine. `make system-tests` gives the rights.

use std::fs::{self, File};
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::process::Command;

use rustix::thread::move_into_link_name_space;

use super::process::{Server, run};

/// Identifies the network namespace of the calling thread.
pub(super) fn current_network() -> Option<PathBuf> {
    fs::read_link("/proc/thread-self/ns/net").ok()
}

/// Runs a script that sets up the network of the calling thread.
#[track_caller]
pub(crate) fn configure(script: &str) {
    let ended = run(Command::new("sh").args(["-ec", script]));
    assert_eq!(ended.code, Some(0), "{script}: {}", ended.err);
}

/// Starts a process that holds a new network namespace and this host name.
pub(crate) fn new_machine(name: &str) -> Server {
    let script = format!("hostname {name}; ip link set lo up; echo ready; exec sleep 3600");
    let mut command = Command::new("unshare");
    let mut holder = Server::start(name, command.args(["--net", "--uts", "sh", "-ec", &script]));
    holder.until_says("ready");
    holder
}

/// Moves this thread, and so the sockets, threads and processes that it creates from now on.
pub(crate) fn enter(holder: &Server) {
    for kind in ["net", "uts"] {
        let space = File::open(format!("/proc/{}/ns/{kind}", holder.pid())).expect("a process");
        move_into_link_name_space(space.as_fd(), None).expect("the rights of `make system-tests`");
    }
}
