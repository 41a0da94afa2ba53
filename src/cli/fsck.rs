//! `kraftd fsck DIR [--json]`: verifies a metadata directory without changing it.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;

use anyhow::Context as _;
use kraftd_core::types::format::EXAMPLES_MAX;
use kraftd_core::types::report::Volume;
use kraftd_core::types::{OneLine, counted};
use kraftd_diagnosis::Check;
use kraftd_diagnosis::checks::full_volume;
use kraftd_storage::strays;
use kraftd_storage::verify::metadata::Metadata;
use kraftd_storage::verify::{self, CheckedCheckpoint, Finding, FindingKind, Report, Severity};
use serde_json::{Value, json};

use crate::inspection::source::origin::Origin;

/// Exit code without findings. Notes are not findings.
pub const SOUND: u8 = 0;
/// Exit code with findings, including a torn tail.
pub const EXIT_FINDINGS: u8 = 2;

/// Verifies the directory at `path` and prints the findings. Returns the exit code.
///
/// # Errors
/// The directory cannot be read, or the findings cannot be printed.
pub fn fsck(
    path: &Path,
    as_json: bool,
    progress: &mut dyn FnMut(u64, u64),
    out: &mut dyn Write,
) -> anyhow::Result<u8> {
    super::path::reject_stdio(path)?;
    let origin = Origin::Files(path.into());
    let mut report =
        origin.read(|files| anyhow::Ok(verify::verify::<Metadata>(files, progress)?))?;
    report.path = path.to_path_buf();
    report.findings.extend(stray_partition_notes(path)?);
    let volume = super::path::volume_of_log_directory(path);
    report
        .findings
        .extend(volume.and_then(|volume| full_volume_note(path, volume)));

    let printed = if as_json {
        writeln!(out, "{}", report_json(&report))
    } else {
        print(&report, out)
    };
    printed.context("the findings cannot be printed")?;

    Ok(match report.verdict() {
        Severity::Note => SOUND,
        _ => EXIT_FINDINGS,
    })
}

/// Lists stray partition folders. They are only notes: a topic that was deleted while its broker
/// was down leaves such folders too.
fn stray_partition_notes(path: &Path) -> anyhow::Result<Vec<Finding>> {
    let found = strays::list(path)?;
    if found.is_empty() {
        return Ok(Vec::new());
    }

    // An error in loading the metadata is ignored here, because the other findings report it.
    let past = Origin::Files(path.into()).load(None, &mut |_, _| ()).ok();
    let complete = past.filter(|past| !past.lacks_records);
    let image = complete.as_ref().map(|past| &past.image);
    let findings =
        kraftd_diagnosis::checks::strays::findings(&found, image, EXAMPLES_MAX).into_iter();
    Ok(findings.map(|finding| note(path, &finding)).collect())
}

/// Reports a full volume. That is only a note: the verdict and the exit code are about the files.
fn full_volume_note(path: &Path, volume: Volume) -> Option<Finding> {
    full_volume::full_volume_finding(volume).map(|finding| note(path, &finding))
}

fn note(path: &Path, finding: &kraftd_diagnosis::Finding) -> Finding {
    let what = format!("{} {}", finding.text, finding.advice);
    Finding::note(finding.check.name(), path, what).with_advice(finding.advice.to_string())
}

const fn severity_name(severity: Severity) -> &'static str {
    match severity {
        Severity::Note => "note",
        Severity::Torn => "torn",
        Severity::Wrong => "wrong",
        Severity::Rot => "rot",
    }
}

/// The verdict and what it means.
fn verdict(report: &Report) -> (&'static str, &'static str) {
    let mut checks = report.findings.iter().map(|finding| finding.check);
    let is_full = checks.any(|check| check == Check::DiskFilling.name());

    match report.verdict() {
        Severity::Note if is_full => ("sound", "the files are intact, but their volume is full"),
        Severity::Note => ("sound", "nothing is wrong"),
        Severity::Torn => (
            "torn",
            "a crash interrupted writes, and the node repairs the files at its next start; nothing \
             that was acknowledged is lost",
        ),
        Severity::Wrong if report.only_needs_newer_release() => (
            "newer",
            "the checksums are valid, but only a newer kraftd release can check the records",
        ),
        Severity::Wrong => (
            "wrong",
            "files are missing, invalid or contradict each other",
        ),
        Severity::Rot => (
            "rot",
            "the metadata log or a checkpoint is corrupt or has missing bytes: do not start a Java \
             broker or controller on this directory, because Kafka may remove valid records after \
             the damage",
        ),
    }
}

fn print(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    let mut sorted: Vec<&Finding> = report.findings.iter().collect();
    sorted.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    let mut advised = BTreeSet::new();
    for finding in sorted {
        let label = if finding.kind == FindingKind::NewerRelease {
            "newer"
        } else {
            severity_name(finding.severity)
        };
        write!(out, "{label:<5} ")?;
        // Many findings may have the same advice, so each advice is printed once.
        let is_new = finding.severity > Severity::Note && advised.insert(&finding.advice);
        if is_new {
            writeln!(out, "{}", OneLine(&finding.message()))?;
        } else {
            writeln!(out, "{}", OneLine(&finding.what))?;
        }
    }

    if report.omitted_findings > 0 {
        let omitted = report.omitted_findings;
        writeln!(out, "      and {omitted} more that are not listed")?;
    }

    let log = &report.log;
    let newest = match report.checkpoints.last() {
        Some(checkpoint) => format!(", newest {}", checkpoint.id),
        None => String::new(),
    };
    writeln!(
        out,
        "{}: log {} to {} ({}, {}), {}{newest}{}",
        OneLine(&report.path.to_string_lossy()),
        log.start,
        log.end,
        counted(log.segments, "segment"),
        counted(log.records, "record"),
        counted(report.checkpoints.len(), "checkpoint"),
        if report.in_use { ", in use" } else { "" },
    )?;

    let findings = report.findings.iter();
    let findings = findings.filter(|finding| finding.severity > Severity::Note);
    let findings = findings.count() as u64 + report.omitted_findings;
    let (verdict, meaning) = verdict(report);
    writeln!(
        out,
        "{}: {verdict}, {}: {meaning}",
        OneLine(&report.path.to_string_lossy()),
        counted(findings, "finding"),
    )
}

fn report_json(report: &Report) -> Value {
    let (notes, findings): (Vec<&Finding>, _) = report
        .findings
        .iter()
        .partition(|finding| finding.severity == Severity::Note);
    let rows = |findings: Vec<&Finding>| findings.into_iter().map(finding_json).collect::<Vec<_>>();

    let log = &report.log;
    json!({
        "path": report.path.display().to_string(),
        "verdict": verdict(report).0,
        "inUse": report.in_use,
        "log": {
            "startOffset": log.start.0,
            "endOffset": log.end.0,
            "epoch": log.epoch.map(|epoch| epoch.0),
            "segments": log.segments,
            "bytes": log.bytes,
            "batches": log.batches,
            "records": log.records,
        },
        "checkpoints": report.checkpoints.iter().map(checkpoint_json).collect::<Vec<_>>(),
        "findings": rows(findings),
        "notes": rows(notes),
        "leftOut": report.omitted_findings,
    })
}

fn finding_json(finding: &Finding) -> Value {
    json!({
        "severity": severity_name(finding.severity),
        "check": finding.check,
        "file": finding.path.display().to_string(),
        "position": finding.position,
        "offset": finding.offset.map(|offset| offset.0),
        "what": finding.what,
        "advice": finding.advice,
    })
}

fn checkpoint_json(checked: &CheckedCheckpoint) -> Value {
    json!({
        "file": checked.path.display().to_string(),
        "endOffset": checked.id.offset.0,
        "epoch": checked.id.epoch.0,
        "bytes": checked.bytes,
        "records": checked.records,
        "sound": checked.is_intact,
        "equalsLog": checked.matches_log_state,
    })
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    const LOG: &str = "00000000000000000000.log";

    fn copy() -> TempDir {
        let dir = tempfile::tempdir().unwrap();
        let from = "fixtures/4.4.0/lived/dynamic-stopped/__cluster_metadata-0";
        for entry in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(from)).unwrap() {
            let path = entry.unwrap().path();
            std::fs::copy(&path, dir.path().join(path.file_name().unwrap())).unwrap();
        }
        dir
    }

    /// Exit code and output.
    fn run(dir: &TempDir, as_json: bool) -> (u8, String) {
        let mut out = Vec::new();
        let mut read = (0, 0);
        let mut progress = |total, done| read = (total, done);
        let code = fsck(dir.path(), as_json, &mut progress, &mut out).unwrap();
        let (total, done) = read;
        assert!(done > 0 && done <= total, "{done} of {total} bytes");
        (code, String::from_utf8(out).unwrap())
    }

    /// A copy with a flipped bit in the second batch of the log.
    fn damaged() -> TempDir {
        let dir = copy();
        let log = dir.path().join(LOG);
        let mut bytes = std::fs::read(&log).unwrap();
        bytes[250] ^= 1;
        std::fs::write(&log, bytes).unwrap();
        dir
    }

    #[test]
    fn valid_directory_returns_0_and_summary() {
        let (code, text) = run(&copy(), false);
        assert_eq!(code, SOUND, "{text}");
        assert!(
            text.contains(": log 0 to 326 (1 segment, 326 records), 5 checkpoints, newest 261-2")
        );
        assert!(
            text.ends_with(": sound, 0 findings: nothing is wrong\n"),
            "{text}"
        );
    }

    #[test]
    fn full_volume_is_a_note_that_the_last_line_repeats() {
        let volume = Volume {
            total: 40_000_000,
            free: 0,
        };
        let mut report = Report::default();
        report
            .findings
            .extend(full_volume_note(Path::new("data"), volume));
        assert_eq!(report.verdict(), Severity::Note);
        assert_eq!(report_json(&report)["notes"][0]["check"], "disk-filling");

        let mut out = Vec::new();
        print(&report, &mut out).unwrap();
        let text = String::from_utf8(out).unwrap();
        assert!(text.contains("100 % full"), "{text}");
        let summary = "sound, 0 findings: the files are intact, but their volume is full\n";
        assert!(text.ends_with(summary), "{text}");
    }

    #[test]
    fn only_a_log_directory_has_a_volume() {
        use crate::cli::path::volume_of_log_directory;

        let dir = copy();
        assert_eq!(volume_of_log_directory(dir.path()), None);
        assert_eq!(volume_of_log_directory(&dir.path().join(LOG)), None);

        std::fs::write(dir.path().join("meta.properties"), "").unwrap();
        assert!(volume_of_log_directory(dir.path()).is_some_and(|volume| volume.total > 0));
    }

    #[test]
    fn finding_returns_2_and_names_place_and_advice() {
        let (code, text) = run(&damaged(), false);
        assert_eq!(code, EXIT_FINDINGS);
        let first = text.lines().next().unwrap();
        assert!(first.starts_with("rot   "), "{text}");
        for word in [LOG, "byte 174", "offset 3", "restore"] {
            assert!(first.contains(word), "{word}: {text}");
        }
        assert!(text.contains(": rot, 1 finding: "), "{text}");
    }

    #[test]
    fn json_has_verdict_and_every_part_of_a_finding() {
        let (code, text) = run(&damaged(), true);
        assert_eq!(code, EXIT_FINDINGS);
        let document: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(document["verdict"], "rot");
        assert_eq!(document["inUse"], false);
        assert_eq!(document["log"]["endOffset"], 326);
        assert_eq!(document["checkpoints"][4]["endOffset"], 261);
        assert_eq!(document["checkpoints"][4]["sound"], true);
        let finding = &document["findings"][0];
        assert_eq!(finding["severity"], "rot");
        assert_eq!(
            (&finding["position"], &finding["offset"]),
            (&json!(174), &json!(3))
        );
        assert_eq!(finding["check"], "batch");
        assert!(document["notes"][0]["what"].is_string());
    }

    #[test]
    fn file_text_is_escaped_and_advice_is_printed_once() {
        let finding = |name: &str| {
            let what = format!("{name} has the cluster.id '{}'.", "\u{1b}[2J\n");
            let mut finding = Finding::note("meta-properties", Path::new(name), what);
            finding.severity = Severity::Wrong;
            finding.with_advice("Put it back.")
        };
        let mut report = Report::default();
        report.findings = vec![finding("a"), finding("b")];
        let mut out = Vec::new();
        print(&report, &mut out).unwrap();
        let text = String::from_utf8(out).unwrap();
        assert_eq!(text.matches("Put it back.").count(), 1, "{text}");
        assert_eq!(text.matches("'\\u{1b}[2J\\n'").count(), 2, "{text}");
        assert_eq!(text.lines().count(), 4, "{text}");
    }

    /// The errors of a start end with the advice, which `fsck` must not repeat.
    #[test]
    fn advice_for_invalid_file_is_printed_once() {
        for (name, bytes, advice) in [
            ("quorum-state", &b"{"[..], "votes again"),
            (
                "quorum-state",
                b"{\"data_version\":99}",
                "start the release that wrote it",
            ),
            ("kraftd-commit", &[0; 1024], "delete this file"),
            ("partition.metadata", b"version: 0", "delete it"),
        ] {
            let dir = copy();
            std::fs::write(dir.path().join(name), bytes).unwrap();
            let (code, text) = run(&dir, false);
            assert_eq!(code, EXIT_FINDINGS, "{text}");
            let about = |line: &&str| line.starts_with("wrong ") && line.contains(name);
            let line = text.lines().find(about).unwrap();
            assert_eq!(line.matches(advice).count(), 1, "{line}");
        }
    }

    #[test]
    fn path_without_metadata_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(LOG);
        std::fs::write(&file, b"").unwrap();
        let empty = dir.path().join("empty");
        std::fs::create_dir(&empty).unwrap();
        for (path, words) in [
            (empty, "contains no __cluster_metadata-0"),
            (dir.path().join("missing"), "Failed to open"),
            (file, "is a file"),
        ] {
            let sentence = fsck(&path, false, &mut |_, _| (), &mut Vec::new())
                .unwrap_err()
                .to_string();
            assert!(sentence.contains(path.to_str().unwrap()), "{sentence}");
            assert!(sentence.contains(words), "{sentence}");
        }
    }
}
