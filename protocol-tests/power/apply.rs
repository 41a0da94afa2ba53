//! `kraftd apply` replaces a live log. After any cut, the node has one whole log and a file that
//! fits it, the old ones still exist, and a second run finishes the work.

use std::path::{Path, PathBuf};

use kraftd_harness::memory_fs::Memory;
use kraftd_storage::MetaProperties;
use kraftd_storage::backup::replace::Replacement;
use kraftd_storage::backup::staged::NewConfigFile;
use kraftd_storage::formats::meta_properties::META_PROPERTIES_FILE;
use kraftd_storage::formats::origin_file::LogOrigin;
use kraftd_storage::formats::quorum_state::QUORUM_STATE_FILE;
use kraftd_storage::fs::SyncCallSite;
use kraftd_storage::listing::PARTITION_DIR;

use super::backup::{FOLDER, identity, write_folder};
use super::state::{ROOT, open, partition};
use super::tool::{self, Files, Tool, Verdict, examine, files, invariant};

const CONFIG_DIR: &str = "/config";
const CONFIG: &str = "/config/server.properties";
const OLD_FILE: &[u8] = b"old voters";
const NEW_FILE: &[u8] = b"new voters";
const OLD_EPOCH: i32 = 3;
const NEW_EPOCH: i32 = 9;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Node {
    /// It has neither a directory nor a file.
    NewVoter,
    Voter,
    /// Its two logs cannot change places in one step.
    VoterOnNfs,
    /// It keeps its identity, and a second run removes its vote.
    Broker,
}

const NODES: [Node; 4] = [Node::NewVoter, Node::Voter, Node::VoterOnNfs, Node::Broker];

struct Apply {
    node: Node,
    before: Memory,
    old_log: Files,
    new_log: Files,
}

impl Apply {
    fn new(node: Node) -> Self {
        let before = Memory::new();
        let _mounted = before.mount();
        write_folder(Path::new(FOLDER), NEW_EPOCH).unwrap();
        if node != Node::NewVoter {
            write_folder(Path::new(ROOT), OLD_EPOCH).unwrap();
            before.create_dir(Path::new(CONFIG_DIR));
            before.overwrite(Path::new(CONFIG), OLD_FILE);
        }
        if node == Node::VoterOnNfs {
            before.forbid_exchanges();
        }
        before.write_back();
        Self {
            node,
            old_log: files(&before, &partition()),
            new_log: files(&before, &Path::new(FOLDER).join(PARTITION_DIR)),
            before,
        }
    }

    fn is_new(&self, log: &Files) -> bool {
        let may_lack = |name: &Path| self.node == Node::Broker && name == QUORUM_STATE_FILE;
        self.new_log
            .iter()
            .all(|(name, bytes)| match log.get(name) {
                Some(found) => found == bytes,
                None => may_lack(name),
            })
    }

    fn keeps_old_log(&self, disk: &Memory, parent: &Path) -> bool {
        let mut places = disk.names(parent).into_iter();
        self.old_log.is_empty() || places.any(|dir| files(disk, &dir) == self.old_log)
    }
}

fn has_new_identity(disk: &Memory) -> Result<bool, String> {
    let _mounted = disk.mount();
    let found = MetaProperties::read(&Path::new(ROOT).join(META_PROPERTIES_FILE));
    Ok(found.map_err(|fault| fault.to_string())? == Some(identity(NEW_EPOCH)))
}

fn has_new_file(disk: &Memory) -> bool {
    disk.content(Path::new(CONFIG)).as_deref() == Some(NEW_FILE)
}

impl Tool for Apply {
    const IS_REPEATABLE: bool = true;
    // Each is followed by a second run.
    const RANDOM_CUTS: usize = 8;

    fn disk(&self) -> Memory {
        self.before.fork()
    }

    fn run(&self, disk: &Memory) -> Verdict {
        let (log, identity) = (Path::new(FOLDER).join(PARTITION_DIR), identity(NEW_EPOCH));
        let has_log = LogOrigin::read(&partition()).ok() == LogOrigin::read(&log).ok();
        let replacement = Replacement {
            root: Path::new(ROOT),
            config_path: Path::new(CONFIG),
            owner: None,
            new_log_dir: (!has_log).then_some(&log),
            deletes_quorum_state: has_log && self.node == Node::Broker,
            new_meta_properties: (self.node != Node::Broker).then_some(&identity),
            new_config: (!has_new_file(disk)).then(|| NewConfigFile {
                bytes: NEW_FILE.to_vec(),
                has_new_secret: false,
            }),
        };
        replacement
            .write()
            .map(drop)
            .map_err(|fault| fault.to_string())
    }

    fn is_safe(&self, disk: &Memory) -> Verdict {
        let log = files(disk, &partition());
        if !self.is_new(&log) {
            let is_between = self.node == Node::VoterOnNfs && log.is_empty();
            invariant(
                log == self.old_log || is_between,
                "the node has no whole log",
            )?;
            invariant(!has_new_identity(disk)?, "the identity precedes its log")?;
            invariant(!has_new_file(disk), "the file precedes its log")?;
        }
        let places = [Path::new(ROOT), &partition()];
        invariant(
            places.iter().any(|dir| self.keeps_old_log(disk, dir)),
            "the old log is lost",
        )?;
        let (old, now) = (
            self.before.content(Path::new(CONFIG)),
            disk.content(Path::new(CONFIG)),
        );
        invariant(
            now == old || has_new_file(disk),
            "the node has no whole file",
        )?;
        let mut beside = files(disk, Path::new(CONFIG_DIR)).into_values();
        invariant(
            old.is_none() || beside.any(|bytes| bytes == OLD_FILE),
            "the old file is lost",
        )
    }

    fn is_done(&self, disk: &Memory) -> Verdict {
        invariant(has_new_file(disk), "the file is not the new one")?;
        invariant(
            has_new_identity(disk)? == (self.node != Node::Broker),
            "the identity is wrong",
        )?;
        invariant(
            self.keeps_old_log(disk, &partition()),
            "the old log is not in its place",
        )?;
        let mut folders = disk.names(Path::new(ROOT));
        folders.retain(|path| disk.content(path).is_none());
        invariant(folders == [partition()], "a further log is left")?;
        let is_temporary = |path: &PathBuf| path.to_string_lossy().contains(".kraftd-");
        invariant(
            !disk.names(Path::new(CONFIG_DIR)).iter().any(is_temporary),
            "a temporary file is left",
        )?;
        let started = open(&disk.fork())
            .map_err(|fault| fault.to_string())?
            .recovered;
        let mut epochs = started.snapshots.iter().map(|id| id.epoch.0);
        invariant(
            epochs.next() == Some(NEW_EPOCH),
            "a start finds another log",
        )
    }
}

pub(super) fn needed_syncs() -> Vec<SyncCallSite> {
    NODES
        .map(|node| tool::needed_syncs(&Apply::new(node)))
        .concat()
}

#[test]
fn node_keeps_a_whole_log_and_a_second_run_finishes() {
    for node in NODES {
        examine(&Apply::new(node), None)
            .unwrap_or_else(|violation| panic!("{node:?}: {violation}"));
    }
}
