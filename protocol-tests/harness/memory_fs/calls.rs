//! The system calls of a process on a tree, with their faults.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kraftd_core::types::{SplitMix, Uuid};
use kraftd_storage::fs::{FileSystem, Handle, Metadata, Mode, Space, SyncCallSite};

use super::inode::{Content, Inode, Link, Names};
use super::tree::Tree;

const EIO: i32 = 5;
const EINVAL: i32 = 22;
const ENOSPC: i32 = 28;

/// A disk and the process that uses it.
#[derive(Debug, Default)]
pub(super) struct Machine {
    pub(super) tree: Tree,
    pub(super) calls: u64,
    pub(super) syncs: u64,
    /// The last call that works.
    pub(super) last_call: Option<u64>,
    pub(super) failing_call: Option<u64>,
    /// After so many further renames and one more, so many calls work.
    pub(super) last_rename: Option<(u64, u64)>,
    pub(super) has_reached_rename: bool,
    pub(super) is_dead: bool,
    /// Counts the processes. The handles of earlier ones are dead.
    pub(super) process: u64,
    pub(super) locked: BTreeSet<u64>,
    /// The syncs of this site do nothing.
    pub(super) ignored: Option<SyncCallSite>,
    /// If present, it gets the tree before each call, and the site of a sync with work to do.
    pub(super) history: Option<Vec<(Tree, Option<SyncCallSite>)>>,
}

impl Machine {
    /// Counts a call that changes or syncs something.
    fn count(&mut self, site: Option<SyncCallSite>) -> io::Result<()> {
        if let Some(history) = &mut self.history {
            history.push((self.tree.clone(), site));
        }
        self.calls += 1;
        self.is_dead = self.last_call.is_some_and(|last| self.calls > last);
        match self.is_dead || self.failing_call == Some(self.calls) {
            true => Err(io::Error::from_raw_os_error(EIO)),
            false => Ok(()),
        }
    }

    fn count_rename(&mut self) {
        match self.last_rename.take() {
            Some((0, calls)) => {
                (self.last_call, self.has_reached_rename) = (Some(self.calls + calls), true);
            }
            later => self.last_rename = later.map(|(renames, calls)| (renames - 1, calls)),
        }
    }

    /// A number below `bound` that depends only on the calls so far.
    fn draw(&self, bound: usize) -> usize {
        SplitMix::new(self.calls).below(bound as u64) as usize
    }

    fn change(&mut self, dir: u64, links: &[Link]) -> io::Result<()> {
        self.count(None)?;
        self.tree
            .release(|tree| tree.names_mut(dir).map(|names| names.change(links)))
    }

    /// Gives a new name to an inode.
    fn link(&mut self, path: &Path, inode: u64) -> io::Result<u64> {
        if self.tree.find(path).is_ok() {
            return Err(ErrorKind::AlreadyExists.into());
        }
        let (dir, name) = self.tree.place(path)?;
        self.change(dir, &[(name.into(), Some(inode))])?;
        Ok(inode)
    }

    fn create(&mut self, path: &Path, inode: Inode) -> io::Result<u64> {
        let inode = self.tree.add(inode);
        self.link(path, inode)
    }

    fn remove(&mut self, path: &Path) -> io::Result<()> {
        self.tree.content(self.tree.find(path)?)?;
        let (dir, name) = self.tree.place(path)?;
        self.change(dir, &[(name.into(), None)])
    }

    fn set_len(&mut self, inode: u64, bytes: u64) -> io::Result<()> {
        self.count(None)?;
        self.tree
            .release(|tree| tree.content_mut(inode).map(|it| it.set_len(bytes as usize)))
    }

    /// A write that fails may have written a part.
    fn write(&mut self, inode: u64, mut bytes: &[u8], position: u64) -> io::Result<()> {
        let mut result = self.count(None);
        if result.is_err() {
            bytes = &bytes[..self.draw(2 * bytes.len()).saturating_sub(bytes.len())];
        }
        let length = self.tree.metadata(inode).bytes;
        if let Some(free) = &mut self.tree.free {
            let limit = length.saturating_add(*free).saturating_sub(position);
            if bytes.len() as u64 > limit {
                bytes = &bytes[..limit as usize];
                result = Err(io::Error::from_raw_os_error(ENOSPC));
            }
            *free = free.saturating_sub((position + bytes.len() as u64).saturating_sub(length));
        }
        if !bytes.is_empty() {
            let content = self.tree.content_mut(inode)?;
            content.write(position as usize, bytes);
        }
        result
    }

    fn sync(&mut self, inode: u64, site: SyncCallSite) -> io::Result<()> {
        self.syncs += 1;
        let result = self.count((!self.tree.inode(inode).is_durable()).then_some(site));
        let forgets = !self.is_dead && self.draw(4) > 0;
        let is_ignored = self.ignored == Some(site);
        match (self.tree.inode_mut(inode), &result) {
            _ if is_ignored => {}
            (Inode::File(content), Ok(())) => content.sync(),
            (Inode::Directory(names), Ok(())) => {
                names.sync();
                self.tree.arrived(inode)?;
            }
            (Inode::File(content), Err(_)) if forgets => content.forget_writes(),
            _ => {}
        }
        result
    }
}

/// A machine that handles and mounts share.
#[derive(Clone, Debug, Default)]
pub(super) struct Shared(Arc<Mutex<Machine>>);

impl Shared {
    pub(super) fn lock(&self) -> MutexGuard<'_, Machine> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn alive(&self) -> io::Result<MutexGuard<'_, Machine>> {
        let machine = self.lock();
        match machine.is_dead {
            true => Err(io::Error::from_raw_os_error(EIO)),
            false => Ok(machine),
        }
    }
}

impl FileSystem for Shared {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Arc<dyn Handle>> {
        let mut machine = self.alive()?;
        let inode = match (machine.tree.find(path), mode) {
            (found, Mode::Read | Mode::Write) => found?,
            (Err(_), _) | (_, Mode::CreateNew(_)) => {
                machine.create(path, Inode::File(Content::default()))?
            }
            (Ok(inode), Mode::ReadWriteOrCreate) => inode,
            (Ok(inode), Mode::Truncate(_)) => machine.set_len(inode, 0).map(|()| inode)?,
        };
        if mode != Mode::Read {
            machine.tree.content(inode)?;
        }
        Ok(Arc::new(Open {
            machine: self.clone(),
            process: machine.process,
            inode,
            has_lock: AtomicBool::new(false),
        }))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let tree = &self.alive()?.tree;
        Ok(tree.metadata(tree.find(path)?))
    }

    fn read_dir(&self, dir: &Path) -> io::Result<Vec<String>> {
        let tree = &self.alive()?.tree;
        let names = tree.names(tree.find(dir)?)?.entries().keys();
        Ok(names.map(|name| String::from(&**name)).collect())
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        let empty = Inode::Directory(Names::default());
        self.alive()?.create(dir, empty).map(drop)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut machine = self.alive()?;
        let inode = machine.tree.find(from)?;
        let ((dir, old), (other, new)) = (machine.tree.place(from)?, machine.tree.place(to)?);
        if dir != other {
            machine.link(to, inode)?;
            return machine.tree.leave(dir, old, other);
        }
        machine.change(dir, &[(old.into(), None), (new.into(), Some(inode))])?;
        machine.count_rename();
        Ok(())
    }

    fn exchange(&self, one: &Path, other: &Path) -> io::Result<()> {
        let mut machine = self.alive()?;
        let tree = &machine.tree;
        let ((dir, name), (other_dir, other_name)) = (tree.place(one)?, tree.place(other)?);
        let links = [
            (name.into(), Some(tree.find(other)?)),
            (other_name.into(), Some(tree.find(one)?)),
        ];
        match tree.can_exchange && dir == other_dir {
            true => machine.change(dir, &links),
            false => Err(io::Error::from_raw_os_error(EINVAL)),
        }
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut machine = self.alive()?;
        let inode = machine.tree.find(from)?;
        match machine.tree.has_hard_links {
            true => machine.link(to, inode).map(drop),
            false => Err(ErrorKind::Unsupported.into()),
        }
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.alive()?.remove(path)
    }

    fn new_id(&self) -> Uuid {
        SplitMix::new(self.lock().tree.new_number()).uuid()
    }
}

/// An open file or directory.
#[derive(Debug)]
struct Open {
    machine: Shared,
    process: u64,
    inode: u64,
    has_lock: AtomicBool,
}

impl Open {
    fn alive(&self) -> io::Result<MutexGuard<'_, Machine>> {
        let machine = self.machine.alive()?;
        match machine.process == self.process {
            true => Ok(machine),
            false => Err(io::Error::from_raw_os_error(EIO)),
        }
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        if *self.has_lock.get_mut()
            && let Ok(mut machine) = self.alive()
        {
            machine.locked.remove(&self.inode);
        }
    }
}

impl Handle for Open {
    fn metadata(&self) -> io::Result<Metadata> {
        Ok(self.alive()?.tree.metadata(self.inode))
    }

    fn created_ns(&self) -> Option<i128> {
        Some(i128::from(self.inode) * 1000)
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let machine = self.alive()?;
        let bytes = machine.tree.content(self.inode)?.bytes();
        let rest = bytes.get(position as usize..).unwrap_or_default();
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        Ok(count)
    }

    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.alive()?.write(self.inode, bytes, position)
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.alive()?.set_len(self.inode, bytes)
    }

    fn sync(&self, site: SyncCallSite) -> io::Result<()> {
        self.alive()?.sync(self.inode, site)
    }

    fn evict(&self) {
        if let Ok(mut machine) = self.alive()
            && let Ok(content) = machine.tree.content_mut(self.inode)
        {
            content.evict();
        }
    }

    fn space(&self) -> Option<Space> {
        self.alive().ok()?.tree.space()
    }

    fn try_lock(&self) -> io::Result<bool> {
        let is_new = self.alive()?.locked.insert(self.inode);
        Ok(self.has_lock.fetch_or(is_new, Ordering::Relaxed) || is_new)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.alive()?.remove(path)
    }
}
