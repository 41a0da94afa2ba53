//! A file system in memory that loses what was not synced. It promises no more than POSIX: the
//! sync of a file does not cover its name, and nothing unsynced keeps its order.

mod calls;
mod inode;
mod tree;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kraftd_core::disk::control::to_wire;
use kraftd_core::raft::ControlRecord;
use kraftd_core::records::VersionedRecord;
use kraftd_core::types::{ReplicaKey, SplitMix, Timestamp};
use kraftd_storage::MetaProperties;
use kraftd_storage::format::FirstSnapshot;
use kraftd_storage::fs::{self, FileSystem as _, Mode, MountGuard, SyncCallSite};

use self::calls::Shared;
use self::inode::{Content, Inode};
use self::tree::Tree;

/// The handle of a machine with one disk and one process. A clone is the same machine.
#[derive(Clone, Debug, Default)]
pub struct Memory(Shared);

impl Memory {
    /// It has only the directory `/`.
    pub fn new() -> Self {
        Self::default()
    }

    fn with(tree: Tree) -> Self {
        let new = Self::new();
        new.0.lock().tree = tree;
        new
    }

    pub fn mount(&self) -> MountGuard {
        fs::mount(Arc::new(self.0.clone()))
    }

    /// The calls that changed or synced something, so far.
    pub fn calls(&self) -> u64 {
        self.0.lock().calls
    }

    /// The syncs among them.
    pub fn syncs(&self) -> u64 {
        self.0.lock().syncs
    }

    /// After so many more calls the process is dead: every call fails. If the first of those is a
    /// write, it may write a part.
    pub fn stop_after(&self, calls: u64) {
        let mut machine = self.0.lock();
        machine.last_call = Some(machine.calls + calls);
    }

    /// [`Self::stop_after`], from the rename that follows so many others, also in a later process.
    pub fn stop_after_rename(&self, renames: u64, calls: u64) {
        self.0.lock().last_rename = Some((renames, calls));
    }

    /// Whether this process has made that rename.
    pub fn has_reached_rename(&self) -> bool {
        self.0.lock().has_reached_rename
    }

    /// Cancels [`Self::stop_after_rename`], unless the process has made the rename.
    pub fn forget_rename(&self) {
        self.0.lock().last_rename = None;
    }

    /// Whether [`Self::stop_after`] has refused a call.
    pub fn is_dead(&self) -> bool {
        self.0.lock().is_dead
    }

    /// After so many more calls one fails with EIO. A write may write a part. The data of a sync
    /// may stay visible, but never reach the disk.
    pub fn fail_call(&self, after: u64) {
        let mut machine = self.0.lock();
        machine.failing_call = Some(machine.calls + after + 1);
    }

    /// Writes beyond this fail with ENOSPC, and deletions add to it. `None` is plenty.
    pub fn set_free_bytes(&self, bytes: Option<u64>) {
        self.0.lock().tree.free = bytes;
    }

    /// The process ended: its faults, locks and handles end too. What it did not sync stays
    /// visible and unsynced.
    pub fn revive(&self) {
        let mut machine = self.0.lock();
        (machine.last_call, machine.failing_call) = (None, None);
        (machine.is_dead, machine.has_reached_rename) = (false, false);
        machine.process += 1;
        machine.locked.clear();
        machine.tree.collect();
    }

    /// [`Self::revive`], and any part of what was not synced is lost. The rest is durable.
    pub fn cut_power(&self, rng: &mut SplitMix) {
        let eighths = [Some(0), Some(8)].get(rng.below(8) as usize).copied();
        self.cut(rng, eighths.flatten());
    }

    /// A power cut that loses everything that was not synced.
    pub fn lose_unsynced(&self) {
        self.cut(&mut SplitMix::new(0), Some(0));
    }

    fn cut(&self, rng: &mut SplitMix, eighths: Option<u64>) {
        self.revive();
        self.0.lock().tree.release(|tree| tree.cut(rng, eighths));
    }

    /// An independent machine with the same files, synced or not, without faults and locks.
    pub fn fork(&self) -> Self {
        let machine = self.0.lock();
        let fork = Self::with(machine.tree.clone());
        fork.ignore_syncs(machine.ignored);
        fork.0.lock().calls = machine.calls;
        fork
    }

    /// Like `cp -a` to another disk: what is visible, durable, with new inodes and birth times.
    pub fn copy(&self) -> Self {
        Self::with(self.0.lock().tree.copy())
    }

    /// Makes everything unsynced, as if a program had just written it.
    pub fn unsync(&self) {
        self.0.lock().tree.unsync();
    }

    /// Makes everything durable, as the system does after a while.
    pub fn write_back(&self) {
        self.0.lock().tree.cut(&mut SplitMix::new(0), Some(8));
    }

    pub fn forbid_hard_links(&self) {
        self.0.lock().tree.has_hard_links = false;
    }

    /// As on NFS.
    pub fn forbid_exchanges(&self) {
        self.0.lock().tree.can_exchange = false;
    }

    /// A hash of what is visible, with the inode numbers.
    pub fn digest(&self) -> u64 {
        self.0.lock().tree.digest()
    }

    /// The syncs of this site do nothing, also in forks.
    pub fn ignore_syncs(&self, site: Option<SyncCallSite>) {
        self.0.lock().ignored = site;
    }

    /// Runs `work`. Returns a fork from before each of its calls, with the site if that is a
    /// sync with work to do.
    pub fn record<T>(&self, work: impl FnOnce() -> T) -> (T, Vec<(Self, Option<SyncCallSite>)>) {
        self.0.lock().history = Some(Vec::new());
        let result = work();
        let mut machine = self.0.lock();
        let history = machine.history.take().unwrap_or_default();
        let forks = history.into_iter().map(|(tree, site)| {
            let fork = Self::with(tree);
            fork.ignore_syncs(machine.ignored);
            (fork, site)
        });
        (result, forks.collect())
    }

    pub fn create_dir(&self, dir: &Path) {
        self.0.create_dir(dir).expect("a working disk");
    }

    /// The paths in `dir`, sorted; none if it is missing.
    pub fn names(&self, dir: &Path) -> Vec<PathBuf> {
        let tree = &self.0.lock().tree;
        let names = tree.find(dir).and_then(|dir| tree.names(dir));
        let names = names.iter().flat_map(|names| names.entries().keys());
        names.map(|name| dir.join(&**name)).collect()
    }

    pub fn content(&self, path: &Path) -> Option<Vec<u8>> {
        let tree = &self.0.lock().tree;
        let content = tree.find(path).and_then(|file| tree.content(file));
        content.ok().map(|content| content.bytes().to_vec())
    }

    /// Appends to a file, which may be missing, without a sync.
    pub fn append(&self, path: &Path, bytes: &[u8]) {
        let file = self.0.open(path, Mode::ReadWriteOrCreate).expect("a file");
        let written = file
            .metadata()
            .and_then(|it| file.write_all_at(bytes, it.bytes));
        written.expect("a working disk");
    }

    /// Removes a file or a directory durably, if it exists.
    pub fn remove_all(&self, path: &Path) {
        self.0.lock().tree.release(|tree| {
            if let Ok((dir, name)) = tree.place(path) {
                tree.names_mut(dir).expect("a directory").erase(name);
            }
        });
    }

    /// Gives a file this content durably. An existing file keeps its inode.
    pub fn overwrite(&self, path: &Path, bytes: &[u8]) {
        let mut content = Content::default();
        content.write(0, bytes);
        content.settle();
        let tree = &mut self.0.lock().tree;
        if let Ok(file) = tree.find(path) {
            *tree.content_mut(file).expect("a file") = content;
            return;
        }
        let file = tree.add(Inode::File(content));
        let (dir, name) = tree.place(path).expect("a directory");
        let names = tree.names_mut(dir).expect("a directory");
        names.change(&[(name.into(), Some(file))]);
        names.sync();
    }

    /// Flips a bit of a file durably. Bits beyond its end do not exist.
    pub fn flip_bit(&self, path: &Path, bit: u64) {
        let tree = &mut self.0.lock().tree;
        let file = tree.find(path).and_then(|file| tree.content_mut(file));
        file.expect("a file").flip(bit);
    }
}

/// Writes what `kraftd format` writes, and lets the system write its cache to the disk.
pub fn format(
    memory: &Memory,
    root: &Path,
    cluster_id: &str,
    node: ReplicaKey,
    control: &[ControlRecord],
    bootstrap: &[VersionedRecord],
) {
    let _mounted = memory.mount();
    let identity = MetaProperties::new(cluster_id.to_owned(), node.id, node.directory);
    let snapshot = FirstSnapshot {
        time: Timestamp::ORIGIN,
        control_records: &Vec::from_iter(control.iter().map(to_wire)),
        records: bootstrap,
    };
    kraftd_storage::format::write(root, &identity, Some(snapshot)).expect("a working disk");
    memory.write_back();
}
