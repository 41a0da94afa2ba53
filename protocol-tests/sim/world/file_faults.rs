//! Files that an operator replaces under a running node, and power cuts between a rename and its
//! sync.

use std::path::{Path, PathBuf};

use kraftd_core::raft::Loss;
use kraftd_core::types::{Offset, OffsetAndEpoch, SplitMix};
use kraftd_harness::memory_fs::Memory;
use kraftd_storage::snapshot;

use super::own_draws::FileFaults;
use super::rot::segments;
use super::{Event, Phase, World};
use crate::chance::{any, pick};
use crate::disk::{self, Replaced, partition};
use crate::invariants::{liveness, replacements_noticed};

/// The operator stops the node within this time after a replacement.
const REPLACED_MS_MAX: u64 = 2_000;

impl World {
    pub(super) fn file_fault(&mut self) {
        let FileFaults { rng, every, .. } = &mut self.file_faults;
        if *every == 0 || self.phase != Phase::Faults {
            return;
        }
        let after = 1 + rng.below(2 * *every);
        let at = rng.below(self.hosts.len() as u64) as usize;
        match rng.below(3) {
            0 => self.aim_at_rename(at),
            _ if self.config.faults.damage == 0 || self.hosts[at].setup.is_java => {}
            _ if self.hosts[at].backups.is_empty() => self.back_up(at),
            _ => self.replace_files(at),
        }
        self.at(after, Event::FileFault);
    }

    /// The power fails in one of the first calls after a later rename, also during a start.
    fn aim_at_rename(&mut self, at: usize) {
        let faults = &mut self.file_faults;
        if faults.cuts_renames {
            let (renames, calls) = (faults.rng.below(3), pick(&mut faults.rng, &[0, 0, 1, 2]));
            self.hosts[at].disk.memory.stop_after_rename(renames, calls);
        }
    }

    /// Returns whether the power has failed as [`Self::aim_at_rename`] has planned.
    pub(super) fn cut_power_after_rename(&mut self, at: usize) -> bool {
        let memory = &self.hosts[at].disk.memory;
        let is_cut = memory.is_dead() && memory.has_reached_rename();
        if is_cut {
            self.count("power cut after a rename");
            self.power_off(at);
        }
        is_cut
    }

    /// The process does not know of it, so this happens only beside a sound majority.
    fn replace_files(&mut self, at: usize) {
        self.examine_stopped();
        let host = &self.hosts[at];
        let is_tolerated = host.is_up() && host.loss().is_none() && self.is_cluster_old(at);
        if !is_tolerated || !self.has_sound_majority(Some(at)) {
            return;
        }
        let rng = &mut self.file_faults.rng;
        let backup = &any(rng, host.backups.iter()).expect("a backup").memory;
        let Some(replaced) = replace(rng, &host.disk.memory, backup) else {
            return;
        };
        let lasts = rng.below(REPLACED_MS_MAX);
        self.log(at, format_args!("{replaced:?} is replaced"));
        self.count(match replaced {
            Replaced::Directory => "directory replaced under a running node",
            Replaced::InPlace => "files overwritten under a running node",
            Replaced::File(_) => "file replaced under a running node",
        });
        let host = &mut self.hosts[at];
        (host.disk.replaced, host.disk.is_damaged) = (Some(replaced), true);
        // The file that marks this end may be among the replaced ones.
        host.disk.started_end = Offset::ZERO;
        (self.damaged, self.damaged_in) = (true, self.top_epoch);
        self.at(lasts, Event::StopReplaced(at));
    }

    pub(super) fn stop_replaced(&mut self, at: usize) {
        if self.hosts[at].disk.replaced.is_some() {
            match self.file_faults.rng.below(2) {
                0 => self.stop_process(at),
                _ => self.kill(at),
            }
            self.at(REPLACED_MS_MAX, Event::StopReplaced(at));
        }
    }

    /// The disk reports an append as durable.
    pub(super) fn check_append_is_named(&self, at: usize) {
        let disk = &self.hosts[at].disk;
        if disk.replaced.is_some() {
            let batch = self.invariants.logs.batch(disk.durable.last());
            let last = segments(&disk.memory).pop();
            let content = last.and_then(|it| disk.memory.content(&it));
            replacements_noticed::appended(at, batch.bytes(), &content.unwrap_or_default());
        }
    }

    /// The process has ended. If its next start cannot notice what is missing, the operator uses
    /// `--restored`.
    pub(super) fn examine_replaced(&mut self, at: usize) {
        let Some(replaced) = self.hosts[at].disk.replaced.take() else {
            return;
        };
        let old = &self.hosts[at].disk;
        let fork = old.memory.fork();
        fork.set_free_bytes(None);
        let found = match self.recover(at, old, &fork, false) {
            Ok(opened) => opened.recovered,
            Err(fault) => return liveness::halts(at, false, &fault.to_string()),
        };
        let log = self
            .invariants
            .logs
            .up_to(disk::last(&found), found.log_start);
        if replacements_noticed::needs_option(at, &replaced, old, (&found, &log)) {
            self.hosts[at].disk.needs_restored = true;
            self.count("replaced files need --restored");
        }
        self.hosts[at].disk.open.clear();
        self.invariants.votes.data_lost(at);
        self.damaged_in = self.top_epoch;
    }

    /// A majority of empty voters starts a new cluster.
    pub(super) fn is_cluster_old(&self, at: usize) -> bool {
        let others = (0..self.config.voters).filter(|other| *other != at);
        let mut others = others.map(|other| &self.hosts[other]);
        let has_new_voter = others.any(|host| match host.loss() {
            None => !host.has_records(),
            Some(loss) => loss == Loss::Empty,
        });
        !has_new_voter && self.hosts[at].loss() != Some(Loss::Empty)
    }
}

fn files(memory: &Memory) -> Vec<PathBuf> {
    let mut names = memory.names(&partition());
    names.retain(|it| memory.content(it).is_some());
    names
}

/// Puts all files of `backup` in the place of those of `memory`, or deletes or replaces one.
fn replace(rng: &mut SplitMix, memory: &Memory, backup: &Memory) -> Option<Replaced> {
    let restore = |file: &Path| {
        if let Some(content) = backup.content(file) {
            memory.overwrite(file, &content);
        }
    };
    let replaced = match rng.below(4) {
        0 => {
            files(memory).iter().for_each(|it| memory.remove_all(it));
            Replaced::Directory
        }
        1 => {
            let others = files(memory).into_iter();
            let others = others.filter(|it| backup.content(it).is_none());
            others.for_each(|it| memory.remove_all(&it));
            Replaced::InPlace
        }
        _ => {
            // Only a backup could replace the checkpoint of `format`.
            let first = snapshot::path(&partition(), OffsetAndEpoch::BOOTSTRAP);
            let file = any(rng, files(memory).into_iter().filter(|it| *it != first))?;
            memory.remove_all(&file);
            if rng.below(3) > 0 {
                restore(&file);
            }
            return Some(Replaced::File(file));
        }
    };
    files(backup).iter().for_each(|it| restore(it));
    Some(replaced)
}
