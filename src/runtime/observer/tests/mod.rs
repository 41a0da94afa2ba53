//! The copy of an observer and the other readers of files get the same bad record.

use std::fmt::Display;
use std::ops::ControlFlow;
use std::path::Path;

use kraftd_core::controller::Settings;
use kraftd_core::image::replayer::SkippedRecords;
use kraftd_core::image::{Image, ReplayFault};
use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::records::{Record, RemoveAccessControlEntryRecord, UserScramCredentialRecord};
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch, Timestamp, Uuid};
use kraftd_storage::reader::log_path;
use kraftd_storage::snapshot::SnapshotWriter;
use kraftd_storage::verify::State as _;
use kraftd_storage::verify::metadata::Metadata;

use super::mirror::{Mirror, MirrorSource};
use crate::inspection::history::change::Change;
use crate::inspection::source::events::{self, Span};
use crate::inspection::source::past::{self, At};
use crate::inspection::source::rehearsal;
use crate::runtime::{credentials, snapshot};

const ACL: Uuid = Uuid::from_u128(77);
const ID: OffsetAndEpoch = OffsetAndEpoch {
    offset: Offset(2),
    epoch: Epoch(1),
};

/// The removal of an unknown ACL, and a valid record.
fn records() -> [Record; 2] {
    let bad = RemoveAccessControlEntryRecord {
        id: ACL,
        ..Default::default()
    };
    let valid = UserScramCredentialRecord {
        name: "ann".to_owned(),
        mechanism: 1,
        iterations: 4_096,
        ..Default::default()
    };
    [bad.into(), valid.into()]
}

/// Writes the records as a log and as a snapshot.
fn write(log: &Path, checkpoint: &Path) {
    let time = Timestamp(1);
    let mut batch = BatchBuilder::data(Offset::ZERO, ID.epoch, time);
    let mut writer = SnapshotWriter::create(checkpoint, ID, time, time, &[]).unwrap();
    for record in records().map(|it| it.at(0)) {
        batch.push_record(&record).unwrap();
        writer.push(&record).unwrap();
    }
    writer.finish().unwrap();
    let batch = batch.build();
    std::fs::write(log_path(log, Offset::ZERO), batch.bytes()).unwrap();
}

fn stops<T>(result: Result<T, impl Display>) -> String {
    format!("{:#}", result.err().expect("the reader stops"))
}

fn skips(incomplete: Option<SkippedRecords>) -> String {
    format!("skips {}", incomplete.unwrap().reasons.concat())
}

fn history(dir: &Path) -> String {
    let mut events = Vec::new();
    let mut sink = |more: Vec<_>| {
        events.extend(more);
        ControlFlow::Continue(())
    };
    let read = events::read(dir, Span::default(), &mut sink, &mut |_, _| ());
    match events.first().map(|it| &it.change) {
        Some(Change::Unknown(why)) => format!("1 of {} events: {why}", events.len()),
        _ => stops(read),
    }
}

fn rehearse(dir: &Path) -> String {
    let read = rehearsal::read(dir, None, &Settings::default(), &mut |_, _| ());
    match read {
        Ok((mut rehearsal, _)) => stops(rehearsal.finish()),
        Err(failure) => failure.text,
    }
}

fn copy(dir: &Path) -> String {
    let source = MirrorSource::identify(dir, Some("cluster")).unwrap();
    let mirror = Mirror::open(source, dir, Mirror::ALL, Default::default());
    skips(mirror.unwrap().skipped_records().cloned())
}

#[test]
fn each_reader_stops_at_a_bad_record_or_skips_it() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (log, checkpoint) = (dirs[0].path(), dirs[1].path());
    write(log, checkpoint);
    let [bad, _] = records();
    let load = |skips| snapshot::load(checkpoint, ID, skips).map(|it| it.1);
    let state = stops(past::load(log, At::NEWEST, &mut |_, _| ()));
    let fsck = stops(Metadata::default().replay(&bad, Offset::ZERO));
    let logins = credentials::local_auth_image(log, (&Image::empty(), Offset::ZERO), &[]).unwrap();
    let logins = format!("{} user", logins.scram().keys().count());
    for (found, expected) in [
        (stops(load(false)), "record 1 of the snapshot, in the batch"),
        (
            skips(load(true).unwrap()),
            "skips record 1 of the snapshot: WHY",
        ),
        (logins, "1 user"),
        (copy(log), "skips NAME: WHY"),
        (state, "NAME at offset 0: WHY; `kraftd fsck`"),
        (history(checkpoint), "that ends at offset 2: NAME: WHY."),
        (history(log), "1 of 2 events: NAME: WHY"),
        (fsck, "WHY"),
        (rehearse(log), "NAME at offset 0: WHY"),
        (rehearse(checkpoint), "NAME: WHY."),
    ] {
        let found = found.replace(&ReplayFault::UnknownAcl(ACL).to_string(), "WHY");
        let found = found.replace(bad.name(), "NAME");
        assert!(found.contains(expected), "{found} lacks {expected}");
    }
}
