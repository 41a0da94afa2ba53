//! Runs the `sh` blocks of the guide as they stand, and the commands that kraftd prints.

use std::process::Command;
use std::time::Duration;

use super::files::{ADMIN, CONTROLLERS, write};
use super::record::Answer;
use super::trial::Trial;
pub(super) use crate::harness::{Block, block};
use crate::harness::{CLUSTER_ID, LIMITED, Timeout, run, shell, tool_script};

/// A finding that lasts so long is no passing effect of an election or a start.
const SETTLE_MAX: Duration = Duration::from_secs(15);

const SAVE_PROFILE: Block = block("first-look.md", "Save a profile", 0);

impl Trial {
    /// Runs a block on a node, with more variables than those of the guide's first page.
    pub(super) fn step(&mut self, block: Block, id: i32, more: &[(&str, &str)]) -> Answer {
        self.command(&block.text(), id, more)
    }

    pub(super) fn command(&mut self, script: &str, id: i32, more: &[(&str, &str)]) -> Answer {
        let ended = run(self.shell(id, more).args([LIMITED, script]));
        let (script, code, text) = (script.trim(), ended.code, ended.out + &ended.err);
        self.note(format!("{id}$ {script} {more:?}\n{text}exit {code:?}"));
        if code == Some(0) { Ok(text) } else { Err(text) }
    }

    /// A shell on a node, with the guide's variables. Its next argument is the script.
    pub(super) fn shell(&self, id: i32, more: &[(&str, &str)]) -> Command {
        let cluster = &self.cluster;
        let controller_login = cluster.path("logins/controllers.properties");
        write(&controller_login, &self.controller_login_lines());
        let mut shell = shell(&cluster.path(""), tool_script);
        shell
            .env("KRAFTD_PROFILES", cluster.path("profiles"))
            .env("CONTROLLERS", cluster.quorum_addresses(&self.voters))
            .env("BROKER", cluster.addresses(&self.brokers))
            .env("CONTROLLER_CLIENT_CONFIG", controller_login)
            .env("BROKER_CLIENT_CONFIG", self.broker_login(ADMIN))
            .env("CONFIG", cluster.config_path(id))
            .env("DIR", cluster.log_dir(id))
            .envs(
                CONTROLLERS
                    .contains(&id)
                    .then(|| ("HTTP", cluster.http_address(id))),
            )
            .env("CLUSTER_ID", CLUSTER_ID)
            .env("ID", id.to_string())
            .envs(more.iter().copied());
        shell
    }

    /// Repeats a command that only reads until it succeeds, or else returns its last failure.
    pub(super) fn settled(&mut self, script: &str) -> Answer {
        let mut timeout = Timeout::new(SETTLE_MAX);
        loop {
            let answer = self.command(script, self.voters[0], &[]);
            if answer.is_ok() || !timeout.lasts() {
                return answer;
            }
            self.record.journal.pop();
            std::thread::park_timeout(Duration::from_secs(1));
        }
    }

    /// The block ends with `kraftd status`, whose verdict does not matter here.
    pub(super) fn save_profile(&mut self) {
        let (Ok(text) | Err(text)) = self.step(SAVE_PROFILE, self.voters[0], &[]);
        assert!(self.cluster.path("profiles").exists(), "{text}");
    }
}
