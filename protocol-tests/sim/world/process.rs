//! Processes: start, crash, stop, power failure and pause.

use kraftd_core::controller::Settings;
use kraftd_core::disk::Recovered;
use kraftd_core::image::Image;
use kraftd_core::node;
use kraftd_core::raft::Loss;
use kraftd_core::types::{NodeId, Offset};
use kraftd_harness::memory_fs::Memory;
use kraftd_storage::StorageFault;
use kraftd_storage::directory::OpenedDirectories;
use kraftd_storage::store::Store;

use super::long_work::Interruption;
use super::{Event, World};
use crate::chance::{Chance, pick};
use crate::config::Kind;
use crate::disk::{Change, Disk};
use crate::host::Address;
use crate::invariants::{liveness, writes_survive};
use crate::process::{Clock, Process, Start};

/// A clean stop that takes longer becomes a crash.
const STOP_MS: u64 = 5_000;
/// The same after SIGTERM.
const TERMINATION_MS: u64 = 10_000;

/// A crash in the middle of a write is rare, so several of its outcomes are checked.
const POWER_CUTS: usize = 4;

impl World {
    pub(super) fn start(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        if host.is_up() || host.stays_down {
            return;
        }
        host.powered = true;
        let mut options = host.options;
        options.is_restored |= host.disk.needs_restored;
        let Some(opened) = self.open(at, &mut options.accept_lost_log) else {
            let down = self.config.down.draw(&mut self.rng.faults);
            self.hosts[at].disk.needs_examination = true;
            return self.at(down, Event::Start(at));
        };
        let image = match opened.recovered.snapshots.last() {
            Some(id) => (
                self.load(at, *id).expect("a valid snapshot").image,
                id.offset,
            ),
            None => (Image::empty(), Offset::ZERO),
        };
        self.check_start(at, &opened.recovered);
        let host = &mut self.hosts[at];
        host.disk.found(&opened.recovered, &self.invariants.logs);
        host.disk.started(opened.recovered.quorum_state.clone());
        self.invariants.votes.durable(at, host.disk.state.as_ref());
        host.lives += 1;
        let renames = self.config.faults.change > 0 && host.lives > 1;
        if renames && Chance(100).hits(&mut self.rng.faults) {
            host.address = match host.address {
                Address::Original => Address::Renamed,
                _ => Address::Original,
            };
        }
        let seed = self.rng.node.next_u64();
        let voters = (1..=self.config.voters as i32).map(NodeId);
        let mut start = Start {
            life: host.lives,
            now: self.now,
            clock: Clock {
                base: 1 + seed % 5_000,
                drift: host.setup.drift,
            },
            raft: host.raft_config(&self.config, seed),
            recovery: (!self.config.ignores_losses).then_some(options),
            settings: Settings {
                node_id: host.key.id,
                static_voters: voters.filter(|_| self.config.kraft_version == 0).collect(),
                ..self.settings.clone()
            },
            snapshots: self.config.snapshots,
            only_observes: at > self.config.listed,
            image,
        };
        for (nodes, mode) in [(&self.avoiders, "avoid"), (&self.preferrers, "prefer")] {
            if nodes.contains(&at) {
                let file = &mut start.settings.static_configs;
                file.insert(kraftd_core::keys::LEADERSHIP.to_owned(), mode.to_owned());
            }
        }
        if opened.recovered.torn_bytes > 0 {
            *self.counts.entry("torn tail removed").or_default() += 1;
        }
        self.log(at, format_args!("starts with {:?}", opened.recovered));
        self.hosts[at].process = Some(Box::new(Process::new(start, opened)));
        self.damaged |= options.is_restored;
        self.note_voters(at);
        self.let_clock_pass_epochs(at);
        self.input(at, node::Event::WakeUp);
    }

    fn check_start(&mut self, at: usize, found: &Recovered) {
        let disk = &self.hosts[at].disk;
        writes_survive::holds(
            at,
            disk,
            found,
            self.wall_clock.has_stepped,
            &mut self.counts,
        );
        if !disk.open.is_empty() {
            let fork = disk.memory.fork();
            fork.set_free_bytes(None);
            fork.lose_unsynced();
            let again = self.recover(at, disk, &fork, false).map(|it| it.recovered);
            writes_survive::is_durable(at, found, again.map_err(|it| it.to_string()));
        }
    }

    /// Opens the directory; `None` if the process ends before. If only the option helps, the
    /// operator sets it.
    fn open(&mut self, at: usize, accept_lost_log: &mut bool) -> Option<OpenedDirectories<Store>> {
        let disk = &self.hosts[at].disk;
        let memory = disk.memory.clone();
        if self.config.faults.crash > 0 && Chance(100).hits(&mut self.rng.faults) {
            memory.stop_after(self.rng.faults.below(20));
        }
        let mut opened = self.recover(at, disk, &memory, *accept_lost_log);
        if opened.is_err() && disk.is_damaged && !disk.is_failing() && !memory.is_dead() {
            if let Err(fault) = &opened {
                liveness::halts(at, !disk.options.repair.has_peers, &fault.to_string());
            }
            *accept_lost_log = true;
            opened = self.recover(at, disk, &memory, true);
            self.count("only controller starts without its damaged records");
        }
        if memory.is_dead() {
            drop(opened);
            self.count("crash during a start");
            self.hosts[at].powered &= !memory.has_reached_rename();
            self.end_process(at);
            return None;
        }
        memory.stop_after(u32::MAX.into());
        if let Err(fault) = &opened {
            liveness::halts(at, self.hosts[at].disk.is_failing(), &fault.to_string());
            memory.revive();
        }
        opened.ok()
    }

    /// Runs the real recovery on `memory`, as the node `at` with this disk.
    pub(super) fn recover(
        &self,
        at: usize,
        disk: &Disk,
        memory: &Memory,
        accept_lost_log: bool,
    ) -> Result<OpenedDirectories<Store>, StorageFault> {
        let mut opened = disk.open(memory, accept_lost_log)?;
        // Nodes without the pre-vote stand for Java's, which vote at once. A hostile peer could
        // make a new cluster wait for a leader that does not exist.
        if let Some(state) = &mut opened.recovered.quorum_state
            && (!self.hosts[at].setup.pre_vote || self.has_hostile_peers)
        {
            state.loss.take_if(|loss| *loss == Loss::Empty);
        }
        Ok(opened)
    }

    /// Finds out what the next start of each stopped node would find.
    pub(super) fn examine_stopped(&mut self) {
        for at in 0..self.hosts.len() {
            let disk = &self.hosts[at].disk;
            if self.hosts[at].is_up() || !disk.needs_examination {
                continue;
            }
            let fork = disk.memory.fork();
            fork.set_free_bytes(None);
            match self.recover(at, disk, &fork, true) {
                Ok(opened) => {
                    let (found, has_stepped) = (&opened.recovered, self.wall_clock.has_stepped);
                    writes_survive::holds(at, disk, found, has_stepped, &mut self.counts);
                    let disk = &mut self.hosts[at].disk;
                    disk.is_damaged |= writes_survive::is_doubted(disk, found, has_stepped);
                    disk.found(found, &self.invariants.logs);
                }
                Err(fault) => liveness::halts(at, false, &fault.to_string()),
            }
            self.note_voters(at);
        }
    }

    /// Kills or stops the process.
    pub(super) fn crash(&mut self, at: usize) {
        match self.config.clean_stop.hits(&mut self.rng.faults) {
            // One run in four sends SIGTERM instead of SIGINT.
            true if self.config.cluster.tasks >> 30 & 3 == 0 => self.terminate(at),
            true => self.stop_process(at),
            false => self.kill(at),
        }
    }

    pub(super) fn stop_process(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let process = host.process.as_mut();
        let Some(process) = process.filter(|it| host.paused.is_none() && !it.stopping) else {
            return;
        };
        process.stopping = true;
        let life = process.life;
        self.at(STOP_MS, Event::StopLate(at, life));
        self.input(at, node::Event::Shutdown);
    }

    /// The node works on for a while, so the invariants keep watching its decisions.
    pub(super) fn terminate(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let Some(process) = host.process.as_mut().filter(|_| host.paused.is_none()) else {
            return;
        };
        process.is_terminating = true;
        let life = host.lives;
        self.at(TERMINATION_MS, Event::StopLate(at, life));
        self.input(at, node::Event::Terminate);
    }

    /// A node can stop many seconds after its SIGTERM, and that stop is still one of the faults.
    pub(super) fn await_terminations(&mut self) {
        self.run_until(self.now + TERMINATION_MS, |world| {
            let mut processes = world.hosts.iter().flat_map(|host| &host.process);
            !processes.any(|process| process.is_terminating)
        });
    }

    pub(super) fn stop_late(&mut self, at: usize, life: u64) {
        if self.is_life(at, life) {
            self.count("stop took too long");
            self.kill(at);
        }
    }

    /// The threads of the disk end at any of their calls.
    pub(crate) fn kill(&mut self, at: usize) {
        if !self.hosts[at].is_up() {
            return;
        }
        self.count_interruption(at, Interruption::Crash);
        let memory = self.hosts[at].disk.memory.clone();
        let calls_max = pick(&mut self.rng.disk, &[2, 2, 4, 8, 16, 32]);
        memory.stop_after(self.rng.disk.below(calls_max));
        if self.hosts[at].process.iter().all(|it| !it.has_failed) {
            self.drain_disk(at);
        }
        self.count(match self.hosts[at].disk.open.front() {
            None if memory.is_dead() => "crash during other work of the disk",
            None => "crash without open writes",
            Some((_, Change::Append(_))) => "crash during an append",
            Some((_, Change::Truncate(_))) => "crash during a truncation",
            Some((_, Change::Restart(_))) => "crash while a snapshot replaced the log",
            Some((_, Change::QuorumState(_))) => "crash during a write of the vote",
        });
        if memory.is_dead() && self.hosts[at].disk.replaced.is_none() {
            (0..POWER_CUTS).for_each(|_| self.try_power_cut(at));
        }
        memory.stop_after(0);
        self.died(at, "crashes");
    }

    /// Checks what a power cut could leave now, on a copy of the machine.
    fn try_power_cut(&mut self, at: usize) {
        let disk = &self.hosts[at].disk;
        let fork = disk.memory.fork();
        fork.set_free_bytes(None);
        fork.cut_power(&mut self.rng.disk);
        match self.recover(at, disk, &fork, false) {
            Ok(opened) => {
                let (found, has_stepped) = (&opened.recovered, self.wall_clock.has_stepped);
                writes_survive::holds(at, disk, found, has_stepped, &mut self.counts);
            }
            Err(fault) => liveness::halts(at, false, &fault.to_string()),
        }
    }

    /// Ends a process without a notification to others.
    pub(super) fn power_off(&mut self, at: usize) {
        self.hosts[at].powered = false;
        match self.hosts[at].is_up() {
            true => self.kill(at),
            false => {
                self.end_process(at);
                let down = self.config.down.draw(&mut self.rng.faults);
                self.at(down, Event::Start(at));
            }
        }
    }

    /// What was not synced is lost, or stays in the cache. After a failed call the operator
    /// restarts the machine: the cache may show data that will never reach the disk.
    fn end_process(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let has_failed = std::mem::take(&mut host.disk.has_failed);
        match !host.powered || has_failed || self.config.reset.hits(&mut self.rng.disk) {
            true => host.disk.memory.cut_power(&mut self.rng.disk),
            false => host.disk.memory.revive(),
        }
        host.disk.needs_examination = true;
        self.examine_replaced(at);
        if self.damaged {
            self.at(0, Event::Settle);
        }
    }

    pub(super) fn died(&mut self, at: usize, how: &str) {
        let end = self.hosts[at].disk.durable.end();
        self.log(at, format_args!("{how}, its log ends at {end}"));
        let host = &mut self.hosts[at];
        let mounted = host.disk.memory.mount();
        host.process = None;
        drop(mounted);
        // The connections that waited for the paused process need a result.
        for event in host.paused.take().unwrap_or_default() {
            if matches!(event, Event::Connect(from, ..) if from != at) {
                self.at(0, event);
            }
        }
        self.end_process(at);
        self.fail_requests(at);
        self.invariants.answered.process_died(at);
        self.invariants.commit.process_died(at);
        self.disconnect(at);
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
        if let Some(process) = self.hosts[at].process.as_mut().filter(|_| reads_first) {
            process.wake = process.wake.map(|(set, when)| (set, when.max(self.now)));
        }
        for event in missed {
            self.at(0, event);
        }
    }
}
