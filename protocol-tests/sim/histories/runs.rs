//! An operator runs `kraftd move` several times on one source, and each voter gets the directory of
//! any run, keeps its old one, or is formatted. The voters start in any order, and far apart.
//!
//! In a second story, some voters are Java controllers, of Kafka 3.9 or later.

use std::hash::Hasher;
use std::path::Path;

use kraftd_core::image::Image;
use kraftd_core::image::epoch_bump::EpochBump;
use kraftd_core::types::{OffsetAndEpoch, Timestamp, Uuid, majority};
use kraftd_harness::memory_fs::Memory;
use kraftd_storage::MetaProperties;
use kraftd_storage::backup::rebuild::{NewLogDirectory, Quorum};
use kraftd_storage::formats::origin_file;

use super::voters::Voters;
use crate::chance::pick;
use crate::cluster::CLUSTER;
use crate::config::Config;
use crate::disk::{ROOT, partition};
use crate::host::{self, formatted};
use crate::invariants::runs_apart;

/// What a voter starts on, the earliest log first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Directory {
    Empty,
    Old,
    Run(usize),
}

/// The result of one run.
struct Run {
    id: OffsetAndEpoch,
    time: Timestamp,
    gap: EpochBump,
    quorum: Quorum,
}

/// Plays the story, and adds it to `trace`.
pub(crate) fn run(config: &Config, seed: u64, trace: &mut impl Hasher) {
    let mut voters = voters_with_history(config, seed);
    let directories = voters.choose_directories();
    play(&mut voters, &directories);
    trace.write_u64(voters.trace.hash());
}

/// Plays the story with Java voters, and adds it to `trace`. They do not check their directories,
/// so they are among the majority that has the same one.
pub(crate) fn run_beside_java(config: &Config, seed: u64, trace: &mut impl Hasher) {
    let mut voters = voters_with_history(config, seed);
    let (directories, winners) = loop {
        let directories = voters.choose_directories();
        if let Some(winners) = majority_with_one_directory(&directories) {
            break (directories, winners);
        }
    };

    let has_pre_vote = voters.rng.below(3) == 0;
    let kraftd_winners = voters.rng.below(2) as usize;
    for at in &winners[kraftd_winners..] {
        let setup = &mut voters.hosts[*at].setup;
        setup.is_java = true;
        setup.pre_vote = has_pre_vote;
    }

    play(&mut voters, &directories);
    trace.write_u64(voters.trace.hash());
}

fn voters_with_history(config: &Config, seed: u64) -> Voters {
    let mut config = config.clone();
    (
        config.snapshots.bytes_between_snapshots,
        config.snapshots.interval_ms,
    ) = (u64::MAX, None);
    config.unknown_name = false;
    let mut voters = Voters::new(config, seed);
    voters.make_history(&Vec::from_iter(0..voters.hosts.len()));
    voters
}

fn majority_with_one_directory(directories: &[Directory]) -> Option<Vec<usize>> {
    let count = directories.len();
    let holders = |own: Directory| (0..count).filter(|at| directories[*at] == own).collect();
    let mut groups = directories.iter().map(|own| holders(*own));
    groups.find(|group: &Vec<_>| group.len() >= majority(count))
}

fn play(voters: &mut Voters, directories: &[Directory]) {
    let count = voters.hosts.len();
    voters.hand_out(directories);
    let winners = majority_with_one_directory(directories);
    let is_winner = |at: &usize| winners.iter().flatten().any(|winner| winner == at);
    let is_moved = |at: &usize| matches!(directories[*at], Directory::Run(_));
    voters.may_leave = (0..count)
        .filter(|at| is_moved(at) && !is_winner(at))
        .collect();
    voters.start_in_any_order();
    if let Some(winners) = winners {
        voters.until_commits_on(&winners);
        if directories.iter().any(|own| *own > directories[winners[0]]) {
            voters.until("a voter of a later run stops", |voters| voters.has_left);
            // A Java voter would vote after the loss of its disk.
            let is_java = voters.hosts[winners[0]].setup.is_java;
            if !directories.contains(&Directory::Empty) && !is_java {
                voters.lose_a_disk(winners[0]);
            }
        }
    }
    voters.wait(5_000);
}

impl Voters {
    /// Empty voters stay a minority: a majority of them starts a new cluster.
    fn choose_directories(&mut self) -> Vec<Directory> {
        use Directory::{Empty, Old, Run};
        let kinds = [Run(0), Run(0), Run(0), Run(1), Run(1), Run(2), Old];
        let mut all = Vec::from_iter(self.hosts.iter().map(|_| pick(&mut self.rng, &kinds)));
        if self.rng.below(4) == 0 {
            let at = self.rng.below(all.len() as u64) as usize;
            all[at] = Empty;
        }
        all
    }

    fn hand_out(&mut self, directories: &[Directory]) {
        let at = (0..self.hosts.len()).find(|at| self.hosts[*at].is_active());
        let at = at.unwrap_or_default();
        let image = self.image(at).expect("a process").clone();
        let (epoch, end) = self.position(at);
        let source = OffsetAndEpoch {
            offset: end.prev(),
            epoch,
        };
        (0..self.hosts.len()).for_each(|at| self.kill(at));
        let written = self.wall();
        let runs = [0, 1, 2].map(|number| {
            // Runs in one second differ only in their offsets.
            let ms = pick(&mut self.rng, &[5, 15, 1_000, 2_000, 20_000]);
            self.wait(ms);
            self.plan_run(number, written, source)
        });
        for (at, directory) in directories.iter().enumerate() {
            match *directory {
                Directory::Old => {}
                Directory::Empty => {
                    self.hosts[at].disk.memory = formatted(self.hosts[at].key, &self.config);
                }
                Directory::Run(number) => self.write_run(at, &runs[number], &image, source),
            }
        }
        self.commits = Some(runs_apart::Invariant::after(end));
    }

    fn plan_run(&mut self, number: u128, written: Timestamp, source: OffsetAndEpoch) -> Run {
        let (time, mut voters) = (self.wall(), host::voters(&self.config));
        // Voters that are brokers too keep their directory ids.
        if self.config.kraft_version > 0 && self.rng.below(2) == 0 {
            for (at, voter) in (0..).zip(&mut voters) {
                voter.key.directory = Uuid::from_u128(5_000 + 100 * number + at);
            }
        }
        let gap = EpochBump::between(written, time);
        Run {
            id: gap.snapshot_id_after(source).expect("a sane clock"),
            quorum: Quorum {
                kraft_version: self.config.kraft_version,
                voters,
                epoch: source.epoch,
            },
            time,
            gap,
        }
    }

    fn write_run(&mut self, at: usize, run: &Run, image: &Image, source: OffsetAndEpoch) {
        let host = &mut self.hosts[at];
        if self.config.kraft_version > 0 {
            host.key = run.quorum.voters[at].key;
        }
        let content = NewLogDirectory {
            snapshot_id: run.id,
            time: run.time,
            quorum: &run.quorum,
            origin: Some(origin_file::LogOrigin {
                initial_snapshot_id: run.id,
                source_position: source,
                is_source_behind: false,
            }),
            emit_records: &|sink| run.gap.emit(image, sink),
        };
        let identity = MetaProperties::new(CLUSTER.to_owned(), host.key.id, host.key.directory);
        let memory = Memory::new();
        let mounted = memory.mount();
        kraftd_storage::fs::create_dir_all(&partition()).expect("a working disk");
        let written = content.write_files(Path::new(ROOT), &identity);
        written.expect("a working disk");
        memory.write_back();
        drop(mounted);
        host.disk.memory = memory;
        self.invariant.begins_at(at, run.id);
    }

    /// A voter that has started may be down while the next one starts, and a link may be slow.
    fn start_in_any_order(&mut self) {
        let count = self.hosts.len();
        self.lag_ms = pick(&mut self.rng, &[0, 0, 600]);
        for _ in 0..3 * count {
            let at = self.rng.below(count as u64) as usize;
            match self.hosts[at].is_up() && self.rng.below(2) == 0 {
                true => self.kill(at),
                false => self.restart(at),
            }
            let ms = pick(&mut self.rng, &[0, 50, 1_000, 5_000]);
            self.wait(ms);
        }
        self.lag_ms = 0;
        (0..count).for_each(|at| self.restart(at));
    }

    /// A voter that has served is formatted, and meets the voters of later runs before the others.
    fn lose_a_disk(&mut self, lost: usize) {
        let count = self.hosts.len();
        (0..count).for_each(|at| self.kill(at));
        self.hosts[lost].disk.memory = formatted(self.hosts[lost].key, &self.config);
        for at in self.may_leave.clone().into_iter().chain([lost]) {
            self.restart(at);
        }
        self.wait(3_000);
        for at in 0..count {
            if !self.hosts[at].is_up() {
                self.restart(at);
            }
        }
    }

    fn until_commits_on(&mut self, nodes: &[usize]) {
        let rafts = |voters: &Self| Vec::from_iter(nodes.iter().map(|at| voters.position(*at)));
        let end = rafts(self).into_iter().map(|(_, end)| end).max();
        self.until("commits on the majority with one run", |voters| {
            let mut rafts = nodes.iter().filter_map(|at| voters.hosts[*at].raft());
            rafts.all(|raft| raft.high_watermark() > end)
        });
    }
}
