//! Processes: start, crash, stop, power failure and pause.

use kraftd::raft::Input;

use super::{Event, World};
use crate::config::{Chance, Kind};
use crate::node::Node;

/// A clean stop that takes longer becomes a crash.
const STOP_MS: u64 = 5_000;

impl World {
    pub(super) fn start(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        if host.is_up() || host.stays_down {
            return;
        }
        host.powered = true;
        host.lives += 1;
        let renames = self.config.faults.change > 0 && host.lives > 1;
        if renames && Chance(100).hits(&mut self.rng.faults) {
            host.renamed = !host.renamed;
            *self.counts.entry("node renamed").or_default() += 1;
        }
        let seed = self.rng.node.next_u64();
        let node = Node::start(host, self.now, seed, &self.config);
        let life = node.life;
        host.node = Some(node);
        self.damaged |= host.options.is_restored;
        self.note_voters(at);
        self.let_clock_pass_epochs(at);
        if self.trace.has_text() {
            let boot = self.hosts[at].disk.boot();
            self.log(at, format_args!("#{life} starts with {boot:?}"));
        }
    }

    /// Kills or stops the process.
    pub(super) fn crash(&mut self, at: usize) {
        if !self.hosts[at].is_up() {
            return;
        }
        match self.config.clean_stop.hits(&mut self.rng.faults) {
            true => self.stop_process(at),
            false => self.kill(at),
        }
    }

    pub(super) fn stop_process(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let paused = host.paused.is_some();
        let Some(node) = &mut host.node else { return };
        if paused || node.stopping {
            return;
        }
        node.stopping = true;
        let life = node.life;
        self.at(STOP_MS, Event::StopLate(at, life));
        self.input(at, Input::Shutdown);
    }

    pub(super) fn stop_late(&mut self, at: usize, life: u64) {
        if self.is_life(at, life) {
            self.count("stop took too long");
            self.kill(at);
        }
    }

    pub(crate) fn kill(&mut self, at: usize) {
        if self.hosts[at].is_up() {
            let torn = self.hosts[at].disk.crash(&mut self.rng.disk);
            self.count(torn);
            self.died(at, "crashes");
        }
    }

    /// Ends a process without a notification to others.
    pub(super) fn power_off(&mut self, at: usize) {
        self.hosts[at].powered = false;
        match self.hosts[at].is_up() {
            true => self.kill(at),
            false => {
                let down = self.config.down.draw(&mut self.rng.faults);
                self.at(down, Event::Start(at));
            }
        }
    }

    pub(super) fn died(&mut self, at: usize, how: &str) {
        let end = self.hosts[at].disk.durable().end();
        self.log(at, format_args!("{how}, its log ends at {end}"));
        let host = &mut self.hosts[at];
        host.node = None;
        host.paused = None;
        self.open_requests.retain(|_, request| request.to != at);
        self.laws.answered.process_died(at);
        self.laws.commit.process_died(at);
        let disk = self.hosts[at].disk.durable_state();
        self.laws.votes.durable(at, disk);
        self.disconnect(at);
        if self.damaged {
            self.at(0, Event::Settle);
        }
        let down = self.config.down.draw(&mut self.rng.faults);
        self.at(down, Event::Start(at));
    }

    pub(super) fn pause(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        if !host.is_up() || host.paused.is_some() {
            return;
        }
        host.paused = Some(Vec::new());
        self.count("process paused");
        self.log(at, format_args!("paused"));
        let after = self.config.pause_ms.draw(&mut self.rng.faults);
        self.at(after, Event::Resume(at));
    }

    /// All events during the pause arrive at once.
    pub(super) fn resume(&mut self, at: usize) {
        let Some(missed) = self.hosts[at].paused.take() else {
            return;
        };
        self.log(at, format_args!("continues"));
        // The process may read its sockets before it checks its timers, or after.
        let reads_first =
            self.config.kind != Kind::Random || Chance(500).hits(&mut self.rng.faults);
        if let Some(node) = self.hosts[at].node.as_mut().filter(|_| reads_first) {
            node.wake = None;
        }
        for event in missed {
            self.at(0, event);
        }
    }
}
