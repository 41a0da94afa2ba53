//! Runs the `sh` blocks of the guide's page on power cuts as they stand.

use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

use super::powered::{ADMIN, BROKERS, Powered};
use crate::harness::{Block, block, run, shell};

const fn step(position: usize) -> Block {
    block("power-cut.md", "Free hanging transactions", position)
}

const FUNCTIONS: Block = step(0);
pub(super) const LIST: Block = step(1);
pub(super) const KEEP_HANGING: Block = step(2);
pub(super) const ABORT: Block = step(3);
pub(super) const WAIT_FOR_ALL: Block = block("power-cut.md", "Extend the wait", 0);
pub(super) const END_WAIT: Block = block("power-cut.md", "End the wait", 0);
pub(super) const COMPARE_AGAIN: Block = block("power-cut.md", "End the wait", 1);

/// The page's value for producers with the default timeout.
const WAIT: &str = "90";

/// A script that leaves its call to the helper JVM, because a step has dozens of calls.
fn relay(main: &str) -> String {
    format!(
        "cd \"$(mktemp -d calls/XXXXXX)\"; mkfifo code; printf '%s\\n' {main} \"$@\" > part; \
         mv part words; read -r code < code; cat out; cat err >&2; exit \"$code\""
    )
}

impl Powered {
    /// The lines that a step prints, or its errors.
    pub(super) fn step(&mut self, step: Block, user: &str) -> Result<Vec<String>, String> {
        let calls = self.path("calls");
        fs::create_dir(&calls).expect("a writable directory");
        let mut shell = shell(&self.path(""), relay);
        shell
            .arg(format!("set +e\n{}{}", FUNCTIONS.text(), step.text()))
            .env("CONTROLLERS", self.controller_addresses())
            .env("CONTROLLER_CLIENT_CONFIG", self.client_file(user))
            .env("BROKER", self.bootstrap())
            .env("BROKER_CLIENT_CONFIG", self.client_file(user))
            .env("BROKER_IDS", BROKERS.map(|id| id.to_string()).join(" "))
            .env("WAIT", WAIT);
        let running = thread::spawn(move || run(&mut shell));
        while !running.is_finished() {
            for call in fs::read_dir(&calls).expect("a directory") {
                self.answer(&call.expect("an entry").path());
            }
            thread::park_timeout(Duration::from_millis(100));
        }
        fs::remove_dir_all(calls).expect("a directory");
        let ended = running.join().expect("the shell ends");
        match ended.code == Some(0) && ended.err.is_empty() {
            true => Ok(ended.out.lines().map(str::to_owned).collect()),
            false => Err(ended.err),
        }
    }

    fn answer(&mut self, call: &Path) {
        let Ok(text) = fs::read_to_string(call.join("words")) else {
            return;
        };
        fs::remove_file(call.join("words")).expect("a file");
        let words = Vec::from_iter(text.lines());
        let output = self.driver.tool(words[0], &words[1..]);
        let code = vec![output.code.to_string()];
        for (name, lines) in [("out", output.out), ("err", output.err), ("code", code)] {
            let text = String::from_iter(lines.into_iter().map(|line| line + "\n"));
            fs::write(call.join(name), text).expect("a writable directory");
        }
    }

    /// Follows all steps, and returns the lines of the aborted transactions.
    pub(super) fn free_transactions(&mut self) -> Result<Vec<String>, String> {
        if self.step(LIST, ADMIN)?.is_empty() {
            return Ok(Vec::new());
        }
        let hanging = self.step(KEEP_HANGING, ADMIN)?;
        self.step(ABORT, ADMIN)?;
        Ok(hanging)
    }
}
