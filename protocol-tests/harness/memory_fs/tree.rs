//! All files and directories of a disk. A clone shares their content.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use kraftd_core::types::SplitMix;
use kraftd_storage::fs::{Kind, Metadata, Space};

use super::inode::{Content, Inode, Luck, Names};

const ROOT: u64 = 1;

#[derive(Clone, Debug)]
pub(super) struct Tree {
    inodes: BTreeMap<u64, Arc<Inode>>,
    /// Numbers are never used again.
    last_number: u64,
    /// `None` is plenty.
    pub(super) free: Option<u64>,
    pub(super) has_hard_links: bool,
    pub(super) can_exchange: bool,
    moves: Vec<Move>,
}

/// A rename into another directory. The old name is on the disk at least until the new one is.
#[derive(Clone, Debug)]
struct Move {
    from: u64,
    old_name: Arc<str>,
    to: u64,
}

impl Default for Tree {
    fn default() -> Self {
        Self {
            inodes: BTreeMap::from([(ROOT, Arc::new(Inode::Directory(Names::default())))]),
            last_number: ROOT,
            free: None,
            has_hard_links: true,
            can_exchange: true,
            moves: Vec::new(),
        }
    }
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a UTF-8 path")
}

impl Tree {
    pub(super) fn inode(&self, number: u64) -> &Inode {
        &self.inodes[&number]
    }

    pub(super) fn inode_mut(&mut self, number: u64) -> &mut Inode {
        Arc::make_mut(self.inodes.get_mut(&number).expect("a live inode"))
    }

    pub(super) fn content(&self, number: u64) -> io::Result<&Content> {
        match self.inode(number) {
            Inode::File(content) => Ok(content),
            Inode::Directory(_) => Err(ErrorKind::IsADirectory.into()),
        }
    }

    pub(super) fn content_mut(&mut self, number: u64) -> io::Result<&mut Content> {
        match self.inode_mut(number) {
            Inode::File(content) => Ok(content),
            Inode::Directory(_) => Err(ErrorKind::IsADirectory.into()),
        }
    }

    pub(super) fn names(&self, number: u64) -> io::Result<&Names> {
        match self.inode(number) {
            Inode::Directory(names) => Ok(names),
            Inode::File(_) => Err(ErrorKind::NotADirectory.into()),
        }
    }

    pub(super) fn names_mut(&mut self, number: u64) -> io::Result<&mut Names> {
        match self.inode_mut(number) {
            Inode::Directory(names) => Ok(names),
            Inode::File(_) => Err(ErrorKind::NotADirectory.into()),
        }
    }

    /// The inode at a path. A relative path starts at the root, too.
    pub(super) fn find(&self, path: &Path) -> io::Result<u64> {
        self.walk(text(path))
    }

    fn walk(&self, path: &str) -> io::Result<u64> {
        let mut number = ROOT;
        for name in path.split('/') {
            if !name.is_empty() && name != "." {
                let found = self.names(number)?.entries().get(name);
                number = *found.ok_or(ErrorKind::NotFound)?;
            }
        }
        Ok(number)
    }

    /// The directory of a path and the name in it.
    pub(super) fn place<'a>(&self, path: &'a Path) -> io::Result<(u64, &'a str)> {
        let path = text(path).trim_end_matches('/');
        let (dir, name) = path.rsplit_once('/').unwrap_or(("", path));
        let dir = self.walk(dir)?;
        self.names(dir).map(|_| (dir, name))
    }

    pub(super) fn metadata(&self, inode: u64) -> Metadata {
        let (kind, bytes) = match self.inode(inode) {
            Inode::File(content) => (Kind::File, content.bytes().len() as u64),
            Inode::Directory(_) => (Kind::Directory, 0),
        };
        Metadata {
            kind,
            bytes,
            device: 0,
            inode,
        }
    }

    pub(super) const fn new_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Adds an inode without a name.
    pub(super) fn add(&mut self, inode: Inode) -> u64 {
        let number = self.new_number();
        self.inodes.insert(number, Arc::new(inode));
        number
    }

    /// The bytes of all files that have a name.
    fn used(&self) -> u64 {
        let (mut waiting, mut sizes) = (vec![ROOT], BTreeMap::new());
        while let Some(number) = waiting.pop() {
            sizes.insert(number, self.metadata(number).bytes);
            if let Inode::Directory(names) = self.inode(number) {
                waiting.extend(names.entries().values());
            }
        }
        sizes.values().sum()
    }

    pub(super) fn space(&self) -> Option<Space> {
        self.free.map(|free| Space {
            total: free.saturating_add(self.used()),
            free,
        })
    }

    /// Makes a change that can free space.
    pub(super) fn release<T>(&mut self, change: impl FnOnce(&mut Self) -> T) -> T {
        let before = self.space();
        let result = change(self);
        self.free = before.map(|disk| disk.total.saturating_sub(self.used()));
        result
    }

    /// Drops the inodes that no name can lead to any more. No file may be open.
    pub(super) fn collect(&mut self) {
        let (mut waiting, mut kept) = (vec![ROOT], BTreeMap::new());
        while let Some(number) = waiting.pop() {
            if let Some(inode) = self.inodes.remove(&number) {
                if let Inode::Directory(names) = &*inode {
                    waiting.extend(names.reachable());
                }
                kept.insert(number, inode);
            }
        }
        self.inodes = kept;
    }

    /// An entry of the directory `from` has got a name in `to`.
    pub(super) fn leave(&mut self, from: u64, old_name: &str, to: u64) -> io::Result<()> {
        self.names_mut(from)?.hide(old_name);
        let old_name = old_name.into();
        self.moves.push(Move { from, old_name, to });
        Ok(())
    }

    /// The names in `dir` are durable, so those from which they were moved may vanish.
    pub(super) fn arrived(&mut self, dir: u64) -> io::Result<()> {
        for done in Vec::from_iter(self.moves.extract_if(.., |open| open.to == dir)) {
            self.names_mut(done.from)?.change(&[(done.old_name, None)]);
        }
        Ok(())
    }

    pub(super) fn cut(&mut self, rng: &mut SplitMix, eighths: Option<u64>) {
        for open in std::mem::take(&mut self.moves) {
            // With any unsynced change, the directory returns to its durable names below.
            self.names_mut(open.from).expect("a directory").change(&[]);
        }
        for inode in self.inodes.values_mut() {
            if !inode.is_durable() {
                let luck = &mut Luck::new(rng, eighths);
                match Arc::make_mut(inode) {
                    Inode::File(content) => content.cut(luck),
                    Inode::Directory(names) => names.cut(luck),
                }
            }
        }
    }

    pub(super) fn unsync(&mut self) {
        for inode in self.inodes.values_mut() {
            Arc::make_mut(inode).unsync();
        }
    }

    /// A hash of what is visible.
    pub(super) fn digest(&self) -> u64 {
        let (mut waiting, mut hasher) = (vec![ROOT], DefaultHasher::new());
        while let Some(number) = waiting.pop() {
            match self.inode(number) {
                Inode::File(content) => crc32c::crc32c(content.bytes()).hash(&mut hasher),
                Inode::Directory(names) => {
                    names.entries().hash(&mut hasher);
                    waiting.extend(names.entries().values());
                }
            }
        }
        hasher.finish()
    }

    /// What is visible, durable and with new numbers.
    pub(super) fn copy(&self) -> Self {
        let mut copy = Self {
            last_number: self.last_number,
            ..Self::default()
        };
        let root = self.copy_inode(ROOT, &mut copy);
        copy.inodes.insert(ROOT, Arc::new(root));
        copy
    }

    fn copy_inode(&self, number: u64, copy: &mut Self) -> Inode {
        match self.inode(number) {
            Inode::File(content) => {
                let mut content = content.clone();
                content.settle();
                Inode::File(content)
            }
            Inode::Directory(names) => {
                let mut copied = Names::default();
                for (name, number) in names.entries() {
                    let inode = self.copy_inode(*number, copy);
                    copied.change(&[(Arc::clone(name), Some(copy.add(inode)))]);
                }
                copied.sync();
                Inode::Directory(copied)
            }
        }
    }
}
