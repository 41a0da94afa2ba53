//! The report about a directory.

use super::*;

/// Only 3.9 can read these.
#[test]
fn dropped_metadata_versions_are_reported_by_level() {
    let old: Vec<String> = recorded();
    let old = old.iter().filter(|name| name.contains("/old-levels/"));
    let mut seen = 0;
    for name in old {
        let report = report(fixture(name).path());
        assert_eq!(report.verdict(), Severity::Wrong, "{name}");
        let text = shown(&report);
        assert!(
            text.contains("metadata.version at the unknown level 4"),
            "{text}"
        );
        assert_eq!(
            text.matches(" level ").count(),
            text.lines().count(),
            "{text}"
        );
        seen += 1;
    }
    assert!(seen > 0);
}

#[test]
fn java_directories_have_no_findings_and_stay_unchanged() {
    let mut checkpoints = 0;
    let readable = recorded().into_iter();
    let has_two_histories =
        |name: &str| ["kraftd/vote-v2", "kraftd/vote-v3", "kraftd/vote-v4"].contains(&name);
    for name in readable.filter(|it| !it.contains("/old-levels/") && !has_two_histories(it)) {
        let dir = fixture(&name);
        let before = contents(dir.path());
        let report = report(dir.path());
        assert_eq!(
            report.verdict(),
            Severity::Note,
            "{name}\n{}",
            shown(&report)
        );
        assert_eq!(
            contents(dir.path()),
            before,
            "{name}: something was written"
        );
        assert!(!report.in_use);
        // A cleaned log starts with its first checkpoint.
        let begin = report.log.start;
        let of_begin = |it: &&CheckedCheckpoint| begin > Offset::ZERO && it.id.offset >= begin;
        let first = report.checkpoints.iter().find(of_begin).map(|it| it.id);
        for checkpoint in &report.checkpoints {
            let path = checkpoint.path.display();
            assert!(checkpoint.is_intact, "{path}");
            let is_first = checkpoint.id.offset == Offset::ZERO || Some(checkpoint.id) == first;
            assert!(
                checkpoint.matches_log_state || is_first,
                "{path} is not the log's state"
            );
            checkpoints += usize::from(checkpoint.matches_log_state);
        }
        if let Ok(state) = fs::read(partition(dir.path()).join("quorum-state")) {
            assert!(!state.is_empty() && report.log.end > Offset::ZERO, "{name}");
        }
    }
    assert!(checkpoints >= 60, "only {checkpoints} compared with a log");
}

#[test]
fn directory_in_use_is_verified_without_its_lock() {
    let dir = fixture("4.4.0/lived/dynamic-stopped");
    let lock = lock::DirLock::acquire(dir.path()).unwrap();
    // An append in progress.
    change(&log_of(dir.path()), |bytes| {
        bytes.extend_from_slice(&[0, 0, 0, 0])
    });
    let live = report(dir.path());
    assert!(live.in_use);
    assert_eq!(live.verdict(), Severity::Note, "{}", shown(&live));
    assert!(shown(&live).contains("in use") || shown(&live).contains("is locked"));
    assert!(dir.path().join(".lock").exists());
    drop(lock);
    let stopped = report(dir.path());
    assert_eq!(stopped.verdict(), Severity::Torn, "{}", shown(&stopped));
}

/// Java can delete the checkpoint at which the list of epochs starts between the reads of the two.
#[test]
fn checkpoint_deleted_during_verification_is_no_finding() {
    let dir = fixture("4.4.0/full/cleaned");
    let oldest = "00000000000000000398-0000000001.checkpoint";
    fs::remove_file(partition(dir.path()).join(oldest)).unwrap();
    let stopped = report(dir.path());
    assert_eq!(stopped.verdict(), Severity::Wrong, "{}", shown(&stopped));
    let _lock = lock::DirLock::acquire(dir.path()).unwrap();
    let live = report(dir.path());
    assert_eq!(live.verdict(), Severity::Note, "{}", shown(&live));
}

#[test]
fn partition_directory_can_be_verified_alone() {
    let dir = fixture("4.4.0/lived/dynamic-stopped");
    let whole = report(dir.path());
    let inner = report(&partition(dir.path()));
    assert_eq!(
        (whole.log, inner.verdict()),
        (inner.log.clone(), Severity::Note)
    );
    let alone = tempfile::tempdir().unwrap();
    let copied = alone.path().join("copied");
    fs::rename(partition(dir.path()), &copied).unwrap();
    let copied = report(&copied);
    assert_eq!(copied.verdict(), Severity::Note);
    assert!(shown(&copied).contains("no meta.properties to compare with"));
    for nothing in [
        alone.path().join("x"),
        dir.path().join(META_PROPERTIES_FILE),
    ] {
        assert!(verify::<Metadata>(&nothing, &mut |_, _| ()).is_err());
    }
}

#[test]
fn kraftd_directory_is_valid_after_stop_and_crash() {
    let dir = fixture("4.4.0/lived/dynamic-killed");
    start(dir.path()).unwrap();
    let stopped = report(dir.path());
    assert_eq!(stopped.verdict(), Severity::Note, "{}", shown(&stopped));
    let copied = tempfile::tempdir().unwrap();
    let meanwhile = || {
        copy(dir.path(), copied.path());
        let running = report(dir.path());
        assert!(running.in_use);
        assert_eq!(running.verdict(), Severity::Note, "{}", shown(&running));
    };
    start_and(dir.path(), meanwhile).unwrap();
    let crashed = report(copied.path());
    assert_eq!(crashed.verdict(), Severity::Note, "{}", shown(&crashed));
}
