//! Recorded rescues and comparisons, in the commands that read a log.

use std::path::{Path, PathBuf};

use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::records::comparison::{Comparison, Doubt};
use kraftd_core::records::rescue::Rescue;
use kraftd_core::types::proof::Proof;
use kraftd_harness::fixture::{batches, metadata_records};
use kraftd_test_support::fixtures;

use crate::setup::program::output;

const ENDS: &str = "the log of broker 2 ends at offset 100 in epoch 0, and the log of broker 1, \
    which Kafka would elect, ends at offset 50 in epoch 0";

fn log() -> PathBuf {
    fixtures().join("kraftd/rescue-v1/00000000000000000000.log")
}

#[test]
fn recorded_rescue_record_of_version_1_is_read_and_written_alike() {
    let records = metadata_records(&log());
    let mut pairs = records.iter().zip(&records[1..]);
    let found = pairs.find_map(|((_, own), (_, next))| Some((Rescue::of(&own.record)?, own, next)));
    let (rescue, own, next) = found.unwrap();
    assert_eq!((rescue.proof, rescue.is_unclean), (Proof::Contains, false));
    assert_eq!(
        (rescue.ends().as_str(), &rescue.record()),
        (ENDS, &own.record)
    );
    assert_eq!(next.record.name(), "PARTITION_CHANGE_RECORD");
}

#[test]
fn history_and_status_show_both_ends_and_no_unclean_election() {
    for command in [&["history"][..], &["status", "--all"]] {
        let text = output(&[command, &[log().to_str().unwrap()]].concat()).out;
        assert!(text.contains("more complete"), "{text}");
        assert!(text.contains(ENDS), "{text}");
        assert!(!text.contains("unclean"), "{text}");
    }
}

#[test]
fn rehearsal_checks_the_proof_again() {
    let rehearse = |path: &Path| output(&["rehearse", path.to_str().unwrap()]).code;
    assert_eq!(rehearse(&log()), Some(0));
    let mut bytes = Vec::new();
    for batch in batches(&log()) {
        let mut copy =
            BatchBuilder::data(batch.base_offset(), batch.epoch(), batch.max_timestamp());
        if batch.is_control() {
            bytes.extend(batch.into_bytes());
            continue;
        }
        for (_, written) in batch.metadata_records() {
            let mut written = written.unwrap();
            if let Some(mut rescue) = Rescue::of(&written.record) {
                rescue.choice.log.end = 200;
                written.record = rescue.record();
            }
            copy.push_record(&written).unwrap();
        }
        bytes.extend(copy.build().into_bytes());
    }
    let dir = tempfile::tempdir().unwrap();
    let forged = dir.path().join("00000000000000000000.log");
    std::fs::write(&forged, bytes).unwrap();
    assert_eq!(rehearse(&forged), Some(2));
}

/// `orders` was rescued, and `__transaction_state` had no proof.
fn half_rescued_log() -> PathBuf {
    fixtures().join("kraftd/comparison-v1/00000000000000000000.log")
}

#[test]
fn recorded_comparison_record_of_version_1_is_read_and_written_alike() {
    let mut endings = Vec::new();
    for (_, written) in metadata_records(&half_rescued_log()) {
        if let Some(ended) = Comparison::of(&written.record) {
            let rescue = Rescue::of(&written.record);
            assert_eq!(ended.record(rescue.as_ref()), written.record);
            endings.push((ended.doubt(), rescue.is_some()));
        }
    }
    endings.sort_unstable();
    assert_eq!(endings, [(None, true), (Some(Doubt::NoProof), false)]);
}

#[test]
fn half_a_rescue_stands_above_the_advice_and_in_the_history() {
    let log = half_rescued_log();
    let run = |command| output(&[command, log.to_str().unwrap()]);
    let status = run("status").out;
    let (above, advice) = status.split_once("\nAdvice\n").unwrap();
    assert!(
        above.contains("could not be proven more complete: __transaction_state-0. [possible-loss]"),
        "{status}"
    );
    assert!(above.contains("#free-hanging-transactions"), "{status}");
    assert!(advice.contains("[recent-rescue]"), "{status}");
    let history = run("history").out;
    assert!(
        history.contains("a possible loss")
            && history.contains("could not be proven more complete"),
        "{history}"
    );
    assert_eq!(run("rehearse").code, Some(0));
}
