//! Files and directories: what a process sees, what is durable, and the changes in between.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kraftd_core::types::SplitMix;

/// A disk writes this many bytes completely or not at all.
const SECTOR: usize = 512;

#[derive(Clone, Debug)]
pub(super) enum Inode {
    File(Content),
    Directory(Names),
}

/// Decides which unsynced changes survive a power cut.
pub(super) struct Luck<'a> {
    rng: &'a mut SplitMix,
    /// The chance of each change, in eighths.
    eighths: u64,
}

impl<'a> Luck<'a> {
    /// `None` draws a chance for one file or directory.
    pub(super) fn new(rng: &'a mut SplitMix, eighths: Option<u64>) -> Self {
        let eighths = eighths.unwrap_or_else(|| [0, 2, 4, 4, 6, 7, 8][rng.below(7) as usize]);
        Self { rng, eighths }
    }

    fn keeps(&mut self) -> bool {
        self.rng.below(8) < self.eighths
    }
}

#[derive(Clone, Debug)]
enum Change {
    /// The sectors from this position on, as they were after a write.
    Sectors(usize, Arc<[u8]>),
    Length(usize),
}

/// The bytes of a file.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    visible: Arc<Vec<u8>>,
    durable: Arc<Vec<u8>>,
    unsynced: Vec<Change>,
    /// The cache has pages that count as written, but are not.
    is_stale: bool,
}

fn put(file: &mut Vec<u8>, position: usize, bytes: &[u8]) {
    if file.len() < position {
        file.resize(position, 0);
    }
    let (inside, beyond) = bytes.split_at(bytes.len().min(file.len() - position));
    file[position..position + inside.len()].copy_from_slice(inside);
    file.extend_from_slice(beyond);
}

fn apply(file: &mut Arc<Vec<u8>>, changes: &[Change]) {
    for change in changes {
        match change {
            Change::Sectors(position, bytes) => put(Arc::make_mut(file), *position, bytes),
            Change::Length(length) => Arc::make_mut(file).resize(*length, 0),
        }
    }
}

impl Inode {
    pub(super) fn is_durable(&self) -> bool {
        match self {
            Self::File(content) => content.unsynced.is_empty() && !content.is_stale,
            Self::Directory(names) => names.unsynced.is_empty(),
        }
    }

    /// As if it had just been written, without a sync.
    pub(super) fn unsync(&mut self) {
        match self {
            Self::File(content) => {
                let bytes = std::mem::take(content).visible;
                content.write(0, &bytes);
            }
            Self::Directory(names) => {
                for (name, inode) in std::mem::take(names).visible.iter() {
                    names.change(&[(Arc::clone(name), Some(*inode))]);
                }
            }
        }
    }
}

impl Content {
    pub(super) fn bytes(&self) -> &[u8] {
        &self.visible
    }

    pub(super) fn write(&mut self, position: usize, bytes: &[u8]) {
        let file = Arc::make_mut(&mut self.visible);
        put(file, position, bytes);
        let start = position - position % SECTOR;
        let end = (position + bytes.len()).next_multiple_of(SECTOR);
        let sectors = &file[start..end.min(file.len())];
        self.unsynced.push(Change::Sectors(start, sectors.into()));
    }

    pub(super) fn set_len(&mut self, length: usize) {
        if length != self.visible.len() {
            Arc::make_mut(&mut self.visible).resize(length, 0);
            self.unsynced.push(Change::Length(length));
        }
    }

    pub(super) fn sync(&mut self) {
        apply(&mut self.durable, &self.unsynced);
        self.unsynced.clear();
    }

    /// After a failed write to the disk, Linux keeps the pages in its cache and never writes them.
    pub(super) fn forget_writes(&mut self) {
        self.unsynced.retain(|it| matches!(it, Change::Length(_)));
        self.unsynced.push(Change::Length(self.visible.len()));
        self.is_stale = true;
    }

    pub(super) fn evict(&mut self) {
        if std::mem::take(&mut self.is_stale) {
            self.visible = Arc::clone(&self.durable);
            apply(&mut self.visible, &self.unsynced);
        }
    }

    /// Makes what is visible durable.
    pub(super) fn settle(&mut self) {
        self.durable = Arc::clone(&self.visible);
        self.unsynced.clear();
        self.is_stale = false;
    }

    pub(super) fn flip(&mut self, bit: u64) {
        for file in [&mut self.visible, &mut self.durable] {
            if let Some(byte) = Arc::make_mut(file).get_mut((bit / 8) as usize) {
                *byte ^= 1 << (bit % 8);
            }
        }
    }

    /// Each sector has any of its versions since the last sync. The length is independent of them.
    pub(super) fn cut(&mut self, luck: &mut Luck<'_>) {
        let file = Arc::make_mut(&mut self.durable);
        // What is below was not appended since the last sync.
        let mut floor = file.len();
        for change in &self.unsynced {
            match change {
                Change::Length(length) if luck.keeps() => {
                    file.resize(*length, 0);
                    floor = floor.min(*length);
                }
                Change::Length(_) => {}
                Change::Sectors(start, bytes) => {
                    for (position, sector) in (*start..).step_by(SECTOR).zip(bytes.chunks(SECTOR)) {
                        if luck.keeps() {
                            put(file, position, sector);
                        }
                    }
                    if luck.keeps() && file.len() < start + bytes.len() {
                        file.resize(start + bytes.len(), 0);
                    }
                }
            }
        }
        if !luck.keeps() && luck.rng.below(2) == 0 {
            let appended = (file.len() - floor) as u64;
            file.truncate(floor + luck.rng.below(appended + 1) as usize);
        }
        self.visible = Arc::clone(&self.durable);
        self.settle();
    }
}

/// A name with its new inode, or without one after its removal.
pub(super) type Link = (Arc<str>, Option<u64>);

type Table = Arc<BTreeMap<Arc<str>, u64>>;

/// The entries of a directory.
#[derive(Clone, Debug, Default)]
pub(super) struct Names {
    visible: Table,
    durable: Table,
    /// Each operation is atomic. A rename has two links.
    unsynced: Vec<Arc<[Link]>>,
}

fn link(table: &mut Table, links: &[Link]) {
    let table = Arc::make_mut(table);
    for (name, inode) in links {
        match inode {
            Some(inode) => table.insert(Arc::clone(name), *inode),
            None => table.remove(name),
        };
    }
}

impl Names {
    pub(super) fn entries(&self) -> &BTreeMap<Arc<str>, u64> {
        &self.visible
    }

    /// The inodes that have a name here, or can have one after a power cut.
    pub(super) fn reachable(&self) -> impl Iterator<Item = u64> {
        let links = self.unsynced.iter().flat_map(|links| links.iter());
        let durable = self.durable.values().copied();
        durable.chain(links.filter_map(|(_, inode)| *inode))
    }

    pub(super) fn change(&mut self, links: &[Link]) {
        link(&mut self.visible, links);
        self.unsynced.push(links.into());
    }

    pub(super) fn sync(&mut self) {
        for links in self.unsynced.drain(..) {
            link(&mut self.durable, &links);
        }
    }

    /// Removes a name only from the view of the processes.
    pub(super) fn hide(&mut self, name: &str) {
        Arc::make_mut(&mut self.visible).remove(name);
    }

    /// Removes a name durably, and leaves the others as they are.
    pub(super) fn erase(&mut self, name: &str) {
        for table in [&mut self.visible, &mut self.durable] {
            Arc::make_mut(table).remove(name);
        }
        for links in &mut self.unsynced {
            let others = links.iter().filter(|(other, _)| **other != *name);
            *links = others.cloned().collect();
        }
    }

    /// Each operation is lost or not, but it depends on earlier ones with the same names.
    pub(super) fn cut(&mut self, luck: &mut Luck<'_>) {
        let mut lost = BTreeSet::new();
        for links in self.unsynced.drain(..) {
            if luck.keeps() && !links.iter().any(|(name, _)| lost.contains(name)) {
                link(&mut self.durable, &links);
            } else {
                lost.extend(links.iter().map(|(name, _)| Arc::clone(name)));
            }
        }
        self.visible = Arc::clone(&self.durable);
    }
}
