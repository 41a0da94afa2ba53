//! `--verify`: checks checksums, offsets, epochs, counts and every record.

use std::io::{self, Write};
use std::path::Path;

use kraftd_core::records::batch::Batch;
use kraftd_core::records::text::text;
use kraftd_core::types::{OneLine, counted};
use kraftd_storage::StorageFault;
use kraftd_storage::reader::{Damage, DamageKind, Item, MetadataFile, Source};
use serde_json::json;

use super::print::damage_name;
use super::read::{DecodedRecord, decode};

/// Counters and findings of one file.
#[derive(Debug, Default)]
struct FileReport {
    batches: u64,
    records: u64,
    findings: Vec<(&'static str, String)>,
    /// The number of findings beyond [`FINDINGS_MAX`].
    left_out: u64,
}

/// The maximum number of listed findings in a file. Further ones are only counted.
const FINDINGS_MAX: usize = 100;

impl FileReport {
    fn add(&mut self, kind: &'static str, sentence: String) {
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push((kind, sentence));
        } else {
            self.left_out += 1;
        }
    }

    fn check_item(&mut self, file: &MetadataFile, item: Result<Item, StorageFault>) {
        match item {
            Ok(Item::Batch { position, batch }) => self.check_batch(file, position, &batch),
            Ok(Item::Damage(damage)) if is_being_written(file, &damage) => {}
            Ok(Item::Damage(damage)) => self.add(damage_name(damage.kind), damage.description),
            Err(fault) => self.add("io", fault.to_string()),
        }
    }

    fn check_batch(&mut self, file: &MetadataFile, position: u64, batch: &Batch) {
        self.batches += 1;
        let at = |what: &str| {
            format!(
                "{}: the batch at byte {position} (offset {}): {what}",
                file.path.display(),
                batch.base_offset()
            )
        };

        for record in batch.records() {
            let record = match record {
                Ok(record) => record,
                Err(fault) => return self.add("batch", at(&fault.to_string())),
            };
            self.records += 1;
            if let DecodedRecord::Unknown(reason) = decode(batch, &record) {
                let what = format!("record at offset {}: {reason}", record.offset);
                self.add("record", at(&what));
            }
        }
    }
}

/// Whether the damage is a torn tail of a file that has changed its size: a process is writing to
/// it.
fn is_being_written(file: &MetadataFile, damage: &Damage) -> bool {
    damage.kind == DamageKind::TornTail
        && std::fs::metadata(&file.path).is_ok_and(|now| now.len() != file.bytes)
}

/// Prints a verdict for each file. Returns true without findings.
pub(super) fn verify(sources: &[Source], json: bool, out: &mut dyn Write) -> io::Result<bool> {
    let mut is_intact = true;
    for source in sources {
        for file in source.bootstrap.iter().chain(&source.checkpoints) {
            let mut verdict = FileReport::default();
            for item in source.walk(file) {
                verdict.check_item(file, item);
            }
            is_intact &= print(&file.path, &verdict, json, out)?;
        }

        // The segments are read as one log, to find gaps between them.
        let segments = &source.segments;
        let mut verdicts = Vec::from_iter(segments.iter().map(|_| FileReport::default()));
        let mut at = 0;
        for item in source.walk_log() {
            let path = match &item {
                Ok((file, _)) => &file.path,
                Err(fault) => &fault.path,
            };
            // Items come in the order of the segments.
            let distance = segments[at..].iter().position(|file| file.path == *path);
            at += distance.unwrap_or(0);
            match item {
                Ok((file, item)) => verdicts[at].check_item(file, Ok(item)),
                Err(fault) => verdicts[at].add("io", fault.to_string()),
            }
        }

        for (file, verdict) in segments.iter().zip(&verdicts) {
            is_intact &= print(&file.path, verdict, json, out)?;
        }
    }
    Ok(is_intact)
}

fn print(path: &Path, verdict: &FileReport, json: bool, out: &mut dyn Write) -> io::Result<bool> {
    let is_intact = verdict.findings.is_empty();
    let findings = verdict.findings.iter();
    if json {
        let findings = findings.map(|(kind, sentence)| json!({"kind": kind, "sentence": sentence}));
        let document = json!({
            "file": path.display().to_string(),
            "batches": verdict.batches,
            "records": verdict.records,
            "findings": findings.collect::<Vec<_>>(),
            "leftOut": verdict.left_out,
        });
        writeln!(out, "{}", text(&document))?;
        return Ok(is_intact);
    }

    for (kind, sentence) in findings {
        writeln!(out, "{kind}: {}", OneLine(sentence))?;
    }
    let result = if is_intact { "sound" } else { "not sound" };
    writeln!(
        out,
        "{}: {result}, {}, {}, {}",
        OneLine(&path.to_string_lossy()),
        counted(verdict.batches, "batch"),
        counted(verdict.records, "record"),
        counted(verdict.findings.len() as u64 + verdict.left_out, "finding")
    )?;
    Ok(is_intact)
}
