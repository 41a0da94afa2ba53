//! The files of a controller that does not run: a temporary log directory with its configuration.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use kraftd_harness::fixture::{LOG, copy};
use kraftd_harness::ports::free_port;
use kraftd_harness::process::Ended;
use kraftd_test_support::fixtures;
use tempfile::TempDir;

use super::program::{kraftd, output, serve};

pub(crate) const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qg";
/// The host of nodes that connect to each other.
pub(crate) const HOST: &str = "127.0.0.1";

/// Node 1, unless its configuration has another id.
pub(crate) struct Node {
    dir: TempDir,
    pub(crate) port: u16,
    /// The path of the configuration, which is in the log directory.
    pub(crate) config: String,
}

impl Node {
    /// Not formatted.
    pub(crate) fn new() -> Self {
        Self::on(free_port())
    }

    pub(crate) fn on(port: u16) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let config = format!("{}/server.properties", dir.path().display());
        let node = Self { dir, port, config };
        node.configure("");
        node
    }

    /// With the log, checkpoints and quorum state of a recorded controller.
    pub(crate) fn lived(name: &str) -> Self {
        let node = Self::new();
        copy(&fixtures().join("4.4.0/lived").join(name), node.dir.path());
        node
    }

    /// Writes the configuration again. The lines of `more` win over the default ones. Without
    /// static voters, the node is its own bootstrap server.
    pub(crate) fn configure(&self, more: &str) {
        let address = format!("localhost:{}", self.port);
        let mut text = format!(
            "process.roles=controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\n\
             listeners=CONTROLLER://{address}\nlog.dirs={}\n",
            self.root()
        );
        if !more.contains("controller.quorum.voters=") {
            text += &format!("controller.quorum.bootstrap.servers={address}\n");
        }
        fs::write(&self.config, text + more).unwrap();
    }

    /// Configures it as a member of a quorum on [`HOST`].
    pub(crate) fn configure_as(&self, id: usize, more: &str) {
        let listener = format!("listeners=CONTROLLER://{HOST}:{}", self.port);
        self.configure(&format!("node.id={id}\n{listener}\n{more}"));
    }

    /// The log directory.
    pub(crate) fn root(&self) -> &str {
        self.dir.path().to_str().unwrap()
    }

    pub(crate) fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The first segment of the log.
    pub(crate) fn log(&self) -> PathBuf {
        self.path(LOG)
    }

    pub(crate) fn format(&self, cluster: &str, options: &[&str]) -> Ended {
        output(&[&["format", "-t", cluster, "-c", &self.config], options].concat())
    }

    /// The command that starts it.
    pub(crate) fn start(&self) -> Command {
        kraftd(&["start", &self.config])
    }

    /// Runs the node until it logs `words`, and returns its log.
    #[track_caller]
    pub(crate) fn run_until(&self, words: &str) -> String {
        let mut server = serve(&mut kraftd(&[&self.config]));
        server.until_says(words);
        server.stop_with_log()
    }
}

/// The line that defines a static quorum on [`HOST`], with the ids from `first` on.
pub(crate) fn static_voters(first: usize, ports: &[u16]) -> String {
    let voters = (first..).zip(ports);
    let voters = Vec::from_iter(voters.map(|(id, port)| format!("{id}@{HOST}:{port}")));
    format!("controller.quorum.voters={}", voters.join(","))
}
