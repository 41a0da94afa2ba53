//! What `state` and `fsck` say about a directory whose node has recorded a loss.

use std::fs;
use std::path::Path;

use kraftd_core::raft::{Loss, QuorumState};
use kraftd_core::types::{Epoch, Offset};
use kraftd_storage::formats::vote_file::{VOTE_FILE, VoteFile};
use kraftd_storage::listing::PARTITION_DIR;
use kraftd_storage::recovery::recorded_loss::RecordedLoss;
use kraftd_storage::verify::metadata::Metadata;
use kraftd_storage::verify::{Severity, verify};
use tempfile::TempDir;

use crate::inspection::source::past::{self, At, ReplayedImage};
use crate::inspection::source::point::parse_at;

const FIXTURE: &str = "fixtures/4.4.0/lived/dynamic-stopped";

fn copy(from: &Path, to: &Path) {
    for folder in ["", PARTITION_DIR] {
        fs::create_dir_all(to.join(folder)).unwrap();
        let entries = fs::read_dir(from.join(folder)).unwrap().map(Result::unwrap);
        for file in entries.filter(|entry| entry.path().is_file()) {
            fs::copy(file.path(), to.join(folder).join(file.file_name())).unwrap();
        }
    }
}

fn marked(loss: Option<Loss>) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    copy(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join(FIXTURE),
        dir.path(),
    );
    let state = QuorumState {
        loss,
        ..QuorumState::default()
    };
    VoteFile::create(&dir.path().join(PARTITION_DIR), &state).unwrap();
    dir
}

fn load(dir: &Path, at: At) -> ReplayedImage {
    past::load(dir, at, &mut |_, _| ()).unwrap()
}

#[test]
fn each_mark_is_reported_once_also_in_a_copy() {
    for (loss, lacks) in [
        (None, false),
        (Some(Loss::Vote), false),
        (Some(Loss::Copied), false),
        (Some(Loss::Records(Epoch(9), Offset(999))), true),
        (Some(Loss::Records(Epoch(9), Loss::END_UNKNOWN)), true),
        (Some(Loss::VoteAndRecords), true),
        (Some(Loss::Empty), true),
    ] {
        let (original, copied) = (marked(loss), tempfile::tempdir().unwrap());
        copy(original.path(), copied.path());
        for (dir, count) in [(original, usize::from(loss.is_some())), (copied, 1)] {
            for path in [dir.path(), &dir.path().join(PARTITION_DIR)] {
                let past = load(path, At::NEWEST);
                let notes = past.notes.iter().filter(|it| it.contains(VOTE_FILE));
                assert_eq!(
                    (notes.count(), past.lacks_records),
                    (count, lacks),
                    "{loss:?}"
                );
                let report = verify::<Metadata>(path, &mut |_, _| ()).unwrap();
                let found = report.findings.iter().filter(|it| it.check == "vote-copy");
                let is_rot = report.verdict() == Severity::Rot;
                assert_eq!((found.count(), is_rot), (count, lacks), "{report:?}");
            }
        }
    }
}

#[test]
fn state_at_an_offset_lacks_nothing() {
    let dir = marked(Some(Loss::VoteAndRecords));
    assert!(!load(dir.path(), parse_at("5").unwrap()).lacks_records);
}

#[test]
fn empty_node_of_a_new_cluster_has_no_loss() {
    let dir = marked(Some(Loss::Empty));
    let loss = RecordedLoss::read(&dir.path().join(PARTITION_DIR), false);
    assert!(loss.unwrap().is_none());
}

#[test]
fn damaged_file_is_reported_as_unknown_loss() {
    let dir = marked(None);
    let path = dir.path().join(PARTITION_DIR).join(VOTE_FILE);
    fs::write(path, [1; 2_000]).unwrap();
    let notes = load(dir.path(), At::NEWEST).notes.join(" ");
    assert!(notes.contains("unknown whether"), "{notes}");
}
