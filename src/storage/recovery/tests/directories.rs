//! Recovery of Java's directories, of random damage and after random crashes.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use kraftd_core::disk::Recovered;
use kraftd_core::records::batch::Batch;
use proptest::prelude::*;

use super::super::*;
use crate::log::Log;
use crate::reader::Target;
use crate::tests::{batch, contents, copy, first_of_epoch, fixture, open, options, vote};
use crate::verify::metadata::Metadata;
use crate::{listing, verify};
use kraftd_test_support::seeded_config;

/// The end of the last batch of the newest segment.
fn end_of_log(dir: &Path) -> Offset {
    let last = *listing::list(dir).unwrap().segment_bases.last().unwrap();
    let mut bytes = bytes::Bytes::from(fs::read(log_path(dir, last)).unwrap());
    let mut end = last;
    while let Some(batch) = Batch::take_from(&mut bytes).unwrap() {
        end = batch.end_offset();
    }
    end
}

#[test]
fn java_directories_of_all_releases_are_recovered() {
    let mut opened = 0;
    for release in ["3.9.2", "4.0.2", "4.1.2", "4.2.1", "4.3.1", "4.4.0"] {
        for kind in ["lived", "full"] {
            let group = Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("../../fixtures")
                .join(release)
                .join(kind);
            for life in fs::read_dir(group).unwrap() {
                let life = life.unwrap().path();
                let name = life.display().to_string();
                let dir = tempfile::tempdir().unwrap();
                copy(&life, dir.path());
                let options = options(dir.path());
                let end = end_of_log(&options.dir);
                let before = contents(&options.dir);
                let (_, recovered) = open(&options).unwrap_or_else(|fault| {
                    panic!("{name}: {fault}");
                });
                assert_eq!(recovered.torn_bytes, 0, "{name}");
                assert_eq!(recovered.log_end, end, "{name}");
                let is_cleaned = life.ends_with("cleaned");
                assert_eq!(recovered.log_start > Offset(0), is_cleaned, "{name}");
                let oldest = recovered.snapshots.first();
                assert!(oldest.is_none_or(|id| id.offset >= recovered.log_start));
                if kind == "lived" {
                    check_lived(&name, &options.dir, &before, &recovered);
                }
                opened += 1;
            }
        }
    }
    assert!(opened >= 60, "only {opened} directories");
}

/// Recovery finds all snapshots and control records, and the same epochs and index as Java.
fn check_lived(name: &str, dir: &Path, before: &BTreeMap<PathBuf, Vec<u8>>, recovered: &Recovered) {
    let checkpoints = listing::list(dir).unwrap().checkpoints;
    let bootstrap = usize::from(checkpoints.contains(&OffsetAndEpoch::BOOTSTRAP));
    assert_eq!(recovered.snapshots.len() + bootstrap, checkpoints.len());
    let is_dynamic = name.contains("dynamic");
    let state = recovered.quorum_state.as_ref().unwrap();
    assert_eq!(state.kraft_version, u16::from(is_dynamic), "{name}");
    // Snapshots do not have static voters.
    let has_voters =
        |(_, record): &(Offset, ControlRecord)| matches!(record, ControlRecord::Voters(_));
    assert_eq!(
        recovered.control.iter().any(has_voters),
        is_dynamic,
        "{name}"
    );
    let after = contents(dir);
    for file in ["leader-epoch-checkpoint", "00000000000000000000.index"] {
        if file.ends_with("index") && name.ends_with("stopped") {
            continue; // After a restart, Java adds entries at other positions.
        }
        let path = dir.join(file);
        assert_eq!(before[&path], after[&path], "{name}/{file}");
    }
}

#[test]
fn randomly_damaged_directory_is_recovered_or_refused() {
    let source = fixture("4.4.0/lived/dynamic-killed");
    let files: Vec<PathBuf> = contents(source.path())
        .into_keys()
        .filter(|path| path.is_file())
        .map(|path| path.strip_prefix(source.path()).unwrap().to_path_buf())
        .collect();
    let mutation = (0..files.len(), 0..4_u8, any::<u16>(), any::<u8>());
    let mutations = prop::collection::vec(mutation, 1..4);
    proptest!(ProptestConfig { cases: 80, ..seeded_config() }, |(mutations in mutations)| {
        let dir = tempfile::tempdir().unwrap();
        copy(source.path(), dir.path());
        for (file, how, place, value) in mutations {
            let path = dir.path().join(&files[file]);
            let Ok(mut bytes) = fs::read(&path) else { continue };
            let place = usize::from(place) % bytes.len().max(1);
            match how {
                0 => bytes.truncate(place),
                1 if !bytes.is_empty() => bytes[place] ^= value | 1,
                2 => bytes.extend_from_slice(&vec![value; place]),
                _ => bytes.clear(),
            }
            fs::remove_file(&path).unwrap();
            if how != 3 || value % 2 == 0 {
                fs::write(&path, bytes).unwrap();
            }
        }
        let options = options(dir.path());
        // The commands that read the directory terminate too.
        let report = verify::verify::<Metadata>(dir.path(), &mut |_, _| ()).unwrap();
        if let Ok(replay) = Source::open(dir.path()).unwrap().replay(Target::Newest) {
            let _ = replay.take_while(std::result::Result::is_ok).count();
        }
        if report.verdict() <= Severity::Torn {
            prop_assert!(options.plan(false).is_ok());
        }
        if let Ok((_, recovered)) = open(&options) {
            // A second start finds the same.
            let (_, again) = open(&options).unwrap();
            prop_assert_eq!(again.log_end, recovered.log_end);
            prop_assert_eq!(again.torn_bytes, 0);
        }
    });
}

#[derive(Clone, Debug)]
enum Step {
    Append { size: usize, next_epoch: bool },
    Sync,
    Truncate(u8),
    Crash(u16),
}

/// A log and the batches that it must have.
struct Run {
    options: OpenOptions,
    log: Log,
    model: Vec<Batch>,
    /// How many of them survive a crash.
    synced: usize,
    epoch: i32,
}

impl Run {
    fn step(&mut self, step: &Step) {
        match *step {
            Step::Append { size, next_epoch } => {
                self.epoch += i32::from(next_epoch);
                let offset = self.model.len() as i64;
                let last = self.model.last().map(Batch::epoch);
                let batch = match last.is_some_and(|last| last.0 != self.epoch) {
                    true => first_of_epoch(offset, self.epoch, size),
                    false => batch(offset, self.epoch, size),
                };
                self.log.append(batch.bytes().clone()).unwrap();
                self.model.push(batch);
            }
            Step::Sync => {
                self.log.sync().unwrap();
                self.synced = self.model.len();
            }
            Step::Truncate(to) => {
                let end = usize::from(to) % (self.model.len() + 1);
                self.log.truncate(Offset(end as i64)).unwrap();
                if end < self.model.len() {
                    self.synced = end;
                }
                self.model.truncate(end);
            }
            Step::Crash(at) => self.crash(u64::from(at)),
        }
        assert_eq!(self.log.end(), Offset(self.model.len() as i64));
    }

    /// Keeps everything synced and any part of later writes.
    fn crash(&mut self, at: u64) {
        let last = *listing::list(&self.options.dir)
            .unwrap()
            .segment_bases
            .last()
            .unwrap();
        let first = last.0 as usize;
        // Starting a segment syncs the ones before.
        self.synced = self.synced.max(first);
        let bytes = |batches: &[Batch]| batches.iter().map(|batch| batch.size() as u64).sum();
        let kept: u64 = bytes(&self.model[first..self.synced]);
        let all: u64 = bytes(&self.model[first..]);
        let path = log_path(&self.options.dir, last);
        let file = fs::File::options().write(true).open(path).unwrap();
        file.set_len(kept + at % (all - kept + 1)).unwrap();
        let (log, recovered) = open(&self.options).unwrap();
        self.log = log;
        let end = recovered.log_end.0 as usize;
        assert!(end >= self.synced && end <= self.model.len());
        self.model.truncate(end);
        self.synced = end;
        self.epoch = self
            .model
            .last()
            .map_or(self.epoch, |batch| batch.epoch().0);
    }

    fn read_all(&self) -> Vec<Batch> {
        let mut found = Vec::new();
        loop {
            let next = Offset(found.len() as i64);
            let bytes = self.log.reader().read(next, Offset(i64::MAX), 1).unwrap();
            if bytes.is_empty() {
                return found;
            }
            found.push(Batch::parse(bytes).unwrap());
        }
    }
}

#[test]
fn crash_at_any_byte_keeps_synced_batches() {
    let step = prop_oneof![
        6 => (0..400_usize, prop::bool::weighted(0.1))
            .prop_map(|(size, next_epoch)| Step::Append { size, next_epoch }),
        2 => Just(Step::Sync),
        1 => any::<u8>().prop_map(Step::Truncate),
        1 => any::<u16>().prop_map(Step::Crash),
    ];
    let steps = prop::collection::vec(step, 1..80);
    proptest!(ProptestConfig { cases: 40, ..seeded_config() }, |(steps in steps)| {
        let dir = tempfile::tempdir().unwrap();
        let options = OpenOptions { segment_bytes: 2000, ..options(dir.path()) };
        let (log, _) = open(&options).unwrap();
        vote(&options);
        let mut run = Run { options, log, model: Vec::new(), synced: 0, epoch: 1 };
        for step in &steps {
            run.step(step);
        }
        prop_assert_eq!(run.read_all(), run.model);
    });
}

#[test]
fn compressed_batches_are_recovered_and_replayed() {
    for codec in ["gzip", "snappy", "lz4", "zstd"] {
        let dir = tempfile::tempdir().unwrap();
        let options = options(dir.path());
        copy(
            &PathBuf::from(env!("CARGO_MANIFEST_DIR"))
                .join("../../fixtures/4.4.0/batches")
                .join(codec),
            &options.dir,
        );
        vote(&options);
        let (log, recovered) = open(&options).unwrap();
        assert_eq!(recovered.log_end, Offset(1503), "{codec}");
        assert_eq!(recovered.torn_bytes, 0, "{codec}");
        drop(log);
        let source = Source::open(&options.dir).unwrap();
        let replay = source.replay(Target::Newest);
        let mut image = kraftd_core::image::Image::empty();
        for step in replay.unwrap() {
            let step = step.unwrap();
            image.replay(&step.record.record, step.offset).unwrap();
        }
        image.check().unwrap();
    }
}
