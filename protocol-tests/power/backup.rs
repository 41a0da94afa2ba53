//! The folders of `move` and `recover`, and the file of `backup`: each is complete or not there.

use std::fs;
use std::path::Path;

use kraftd_core::records::{NoOpRecord, Record};
use kraftd_core::types::{Epoch, NodeId, Offset, OffsetAndEpoch, Timestamp, Uuid};
use kraftd_harness::memory_fs::Memory;
use kraftd_storage::MetaProperties;
use kraftd_storage::backup::archive;
use kraftd_storage::backup::rebuild::{NewLogDirectory, Quorum};
use kraftd_storage::formats::meta_properties::META_PROPERTIES_FILE;
use kraftd_storage::formats::origin_file::LogOrigin;
use kraftd_storage::fs::SyncCallSite;
use kraftd_storage::listing::PARTITION_DIR;
use tempfile::TempDir;

use super::tool::{self, Files, Tool, Verdict, examine, files, invariant};

pub(super) const FOLDER: &str = "/moves/new/node-1";
const BACKUP: &str = "/backup.tar.gz";

pub(super) fn identity(epoch: i32) -> MetaProperties {
    let directory = Uuid::from_u128(700 + epoch as u128);
    MetaProperties::new("cluster".to_owned(), NodeId(1), directory)
}

/// Writes the directory of a quorum that begins in this epoch.
pub(super) fn write_folder(root: &Path, epoch: i32) -> Verdict {
    let start = OffsetAndEpoch {
        offset: Offset(100 * i64::from(epoch)),
        epoch: Epoch(epoch),
    };
    let content = NewLogDirectory {
        snapshot_id: start,
        time: Timestamp(1),
        quorum: &Quorum::default(),
        origin: Some(LogOrigin {
            initial_snapshot_id: start,
            source_position: start,
            is_source_behind: false,
        }),
        emit_records: &|sink| sink(Record::from(NoOpRecord::default()).at(0)),
    };
    content
        .write(root, &identity(epoch))
        .map_err(|fault| fault.to_string())
}

struct Folder {
    /// What a run without a cut writes.
    log: Files,
}

impl Folder {
    fn new() -> Self {
        let (disk, root) = (Memory::new(), Path::new(FOLDER));
        let _mounted = disk.mount();
        write_folder(root, 1).unwrap();
        Self {
            log: files(&disk, &root.join(PARTITION_DIR)),
        }
    }
}

impl Tool for Folder {
    const IS_REPEATABLE: bool = false;
    const RANDOM_CUTS: usize = 100;

    fn disk(&self) -> Memory {
        Memory::new()
    }

    fn run(&self, _: &Memory) -> Verdict {
        write_folder(Path::new(FOLDER), 1)
    }

    fn is_safe(&self, disk: &Memory) -> Verdict {
        let marker = disk.content(&Path::new(FOLDER).join(META_PROPERTIES_FILE));
        marker.map_or(Ok(()), |_| self.is_done(disk))
    }

    fn is_done(&self, disk: &Memory) -> Verdict {
        let (_mounted, root) = (disk.mount(), Path::new(FOLDER));
        let found = MetaProperties::read(&root.join(META_PROPERTIES_FILE));
        invariant(
            found.ok().flatten() == Some(identity(1)),
            "the folder has no identity",
        )?;
        invariant(
            files(disk, &root.join(PARTITION_DIR)) == self.log,
            "the folder is incomplete",
        )
    }
}

/// `tar` reads the source from the real file system, and unpacks there.
struct Archive {
    source: TempDir,
}

impl Archive {
    fn new() -> Self {
        let source = tempfile::tempdir().unwrap();
        fs::write(source.path().join("member"), "metadata").unwrap();
        Self { source }
    }
}

impl Tool for Archive {
    const IS_REPEATABLE: bool = false;
    const RANDOM_CUTS: usize = 100;

    fn disk(&self) -> Memory {
        Memory::new()
    }

    fn run(&self, _: &Memory) -> Verdict {
        let packed = archive::pack(self.source.path(), Path::new(BACKUP), |_| Ok(()));
        packed.map_err(|error| format!("{error:#}"))
    }

    fn is_safe(&self, disk: &Memory) -> Verdict {
        disk.content(Path::new(BACKUP))
            .map_or(Ok(()), |_| self.is_done(disk))
    }

    fn is_done(&self, disk: &Memory) -> Verdict {
        let _mounted = disk.mount();
        let member = archive::with_unpacked(BACKUP, |dir| {
            anyhow::Ok(fs::read(dir.path.join("member")).unwrap_or_default())
        });
        invariant(
            member.is_ok_and(|bytes| bytes == b"metadata"),
            "the backup is incomplete",
        )
    }
}

pub(super) fn needed_syncs() -> Vec<SyncCallSite> {
    [
        tool::needed_syncs(&Folder::new()),
        tool::needed_syncs(&Archive::new()),
    ]
    .concat()
}

#[test]
fn folder_with_an_identity_is_complete() {
    examine(&Folder::new(), None).unwrap();
}

#[test]
fn backup_with_its_name_is_complete() {
    examine(&Archive::new(), None).unwrap();
}
