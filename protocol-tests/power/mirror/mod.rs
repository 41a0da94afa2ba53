//! The mirror of `observe --source`, cut before every call, while its source appends, truncates,
//! rolls and deletes. After a restart, its image and its files must become those of the source.

mod source;

use std::path::Path;

use kraftd::inspection::source::follower::{LogFollower, Read};
use kraftd::inspection::source::past::{self, At};
use kraftd::runtime::observer::mirror::{Mirror, MirrorSource, Progress};
use kraftd_common::{Failure, FailureKind};
use kraftd_core::node::RetentionRules;
use kraftd_core::types::{Now, SplitMix};
use kraftd_harness::memory_fs::Memory;
use kraftd_storage::fs::SyncCallSite;

use self::source::{Node, SOURCE};
use super::download;
use super::invariants::{Verdict, invariant};
use super::sample::long_seeds;

const COPY: &str = "/copy";
const STEPS: u64 = 10;
/// A mirror that needs more polls is stuck.
const POLLS_MAX: u64 = 200;
/// The long form has so many lives for each of its seeds.
const LIVES: u64 = 10;

/// The process of an observer.
#[derive(Default)]
struct Observer {
    retention: RetentionRules,
    mirror: Option<Mirror>,
    now: Now,
}

impl Observer {
    fn restarted(&self) -> Self {
        Self {
            retention: self.retention,
            ..Self::default()
        }
    }

    /// Polls until the source has nothing new.
    fn catch_up(&mut self) -> Result<&Mirror, Failure> {
        let (source, retention) = (
            MirrorSource::identify(Path::new(SOURCE), Some("cluster"))?,
            self.retention,
        );
        let open = |until| Mirror::open(source.clone(), Path::new(COPY), until, retention);
        let mut mirror = self.mirror.take().map_or_else(|| open(Mirror::ALL), Ok)?;
        for _ in 0..POLLS_MAX {
            self.now.instant = self.now.instant.plus_ms(1_000);
            match mirror.poll(self.now)? {
                Progress::None => return Ok(self.mirror.insert(mirror)),
                Progress::Conflict(offset) => mirror = open(offset)?,
                Progress::Some | Progress::CopyDeleted => {}
            }
        }
        Err(FailureKind::Unreadable.with("the mirror never catches up"))
    }

    /// Catches up, and compares all that a reader can see.
    fn follow(&mut self, node: &Node, memory: &Memory) -> Verdict {
        let (dir, image, _mounted) = (Path::new(COPY), node.image(), memory.mount());
        let log = self.catch_up().map_err(|it| it.text)?.published();
        invariant(log.image == image, "the image differs")?;
        let (mut follower, mut own) = (LogFollower::new(dir, log.log_start, &log), Vec::new());
        while let Ok(Read::Batches(batches)) = follower.read(&log) {
            own.extend(batches.iter().map(|it| it.bytes().clone()));
        }
        let batches = node
            .batches
            .iter()
            .filter(|it| it.end_offset() > log.log_start);
        invariant(batches.map(|it| it.bytes()).eq(&own), "the log differs")?;
        let past = past::load(dir, At::NEWEST, &mut |_, _| ()).map_err(|it| it.text)?;
        invariant(
            past.image == image && !past.lacks_records,
            "the files lead to another image",
        )
    }
}

fn machine() -> Memory {
    let memory = Memory::new();
    for dir in [SOURCE, COPY] {
        memory.create_dir(Path::new(dir));
    }
    memory.write_back();
    memory
}

/// Returns the number of cuts. The syncs of `ignored` do nothing.
fn live(seed: u64, ignored: Option<SyncCallSite>) -> Result<usize, String> {
    let (mut rng, mut memory, mut count) = (SplitMix::new(seed), machine(), 0);
    let (mut node, mut observer) = (Node::default(), Observer::default());
    observer.retention.bytes_max = [None, Some(0), Some(4_000)][seed as usize % 3];
    memory.ignore_syncs(ignored);
    for step in 0..STEPS {
        (0..=rng.below(3)).for_each(|_| node.change(&mut rng));
        node.write(&memory);
        let (verdict, mut cuts) = memory.record(|| observer.follow(&node, &memory));
        verdict.map_err(|it| format!("seed {seed}, step {step}: {it}"))?;
        cuts.push((memory.fork(), None));
        for (at, (cut, _)) in cuts.iter().enumerate() {
            for is_kill in [true, false, false] {
                let verdict = observer
                    .restarted()
                    .follow(&node, &crash(cut, is_kill, &mut rng));
                verdict.map_err(|it| format!("seed {seed}, step {step}, cut {at}: {it}"))?;
            }
        }
        count += cuts.len();
        match rng.below(4) {
            // The source changes while the observer is down, and the next start is cut too.
            0 => {
                let (cut, _) = &cuts[rng.below(cuts.len() as u64) as usize];
                memory = crash(cut, rng.below(2) == 0, &mut rng);
                observer = observer.restarted();
            }
            1 | 2 => memory.write_back(),
            _ => {}
        }
    }
    Ok(count)
}

/// The disk after a kill or a power cut.
fn crash(cut: &Memory, is_kill: bool, rng: &mut SplitMix) -> Memory {
    let memory = cut.fork();
    if !is_kill {
        memory.cut_power(rng);
    }
    memory
}

#[test]
fn mirror_equals_its_source_after_any_cut() {
    let seeds = long_seeds().map_or(0..3, |it| it.start * LIVES..it.end * LIVES);
    let cuts: usize = seeds.map(|seed| live(seed, None).unwrap()).sum();
    println!("{cuts} cuts of a mirror");
    assert!(cuts > 100);
}

#[test]
fn truncated_records_return_without_a_sync() {
    // The first sync is that of a snapshot.
    for site in &download::needed_syncs()[1..] {
        let violation = (0..60).find_map(|seed| live(seed, Some(site)).err());
        println!("{site}: {}", violation.expect("a mirror needs the sync"));
    }
}

#[test]
fn log_grows_after_a_snapshot_has_filled_the_disk() {
    let (memory, mut node, mut observer) = (machine(), Node::default(), Observer::default());
    node.change(&mut SplitMix::new(0));
    node.append(20);
    node.write(&memory);
    observer.follow(&node, &memory).unwrap();
    node.snapshot(1);
    node.append(1);
    node.write(&memory);
    memory.set_free_bytes(Some(1_000));
    observer.restarted().follow(&node, &memory).unwrap();
    assert_eq!(memory.names(Path::new(COPY)).len(), 1);
}
