//! The commands of the disk, on real files.

use super::*;

#[test]
fn writes_complete_in_order_and_survive_restart() {
    let running = fresh();
    running.save_state();
    for offset in 0..100 {
        running.append(offset);
    }
    running.save_commit(100);
    assert!(matches!(
        running.next(),
        Completion::QuorumStateSaved(Token(1000))
    ));
    for offset in 0..100 {
        let completion = running.next();
        assert!(matches!(completion, Completion::Appended(Token(at)) if at == offset));
    }
    let dir = running.close().unwrap();
    assert!(!dir.path().join(".lock").exists());
    let again = start(dir.path());
    assert_eq!(again.recovered.log_end, Offset(100));
    assert_eq!(again.recovered.commit.unwrap().offset, Offset(100));
    let state = again.recovered.quorum_state.as_ref();
    assert_eq!(state.map(|state| state.epoch), Some(Epoch(1)));
    again.close();
}

#[test]
fn read_sees_completed_appends() {
    let running = fresh();
    running.append(0);
    running.append(1);
    assert!(matches!(running.next(), Completion::Appended(Token(0))));
    assert!(matches!(running.next(), Completion::Appended(Token(1))));
    running.disk.submit(Command::Read {
        token: Token(7),
        from: Offset(1),
        until: Offset(2),
        max_bytes: 1000,
    });
    running.disk.submit(Command::ReadSnapshot {
        token: Token(8),
        id: OffsetAndEpoch::BOOTSTRAP,
        position: 0,
        max_bytes: 1000,
    });
    let Completion::Read { token, batches } = running.next() else {
        panic!("not a read");
    };
    assert_eq!((token, batches), (Token(7), batch(1, 1, 50).into_bytes()));
    let completion = running.next();
    assert!(matches!(
        completion,
        Completion::SnapshotRead {
            chunk: SnapshotChunk::NotFound,
            ..
        }
    ));
    running.close();
}

#[test]
fn commit_mark_is_never_ahead_of_log() {
    let running = fresh();
    running.append(0);
    running.save_state();
    running.save_commit(5);
    for offset in 1..4 {
        running.append(offset);
    }
    let dir = running.close().unwrap();
    let again = start(dir.path());
    assert_eq!(again.recovered.log_end, Offset(4));
    assert_eq!(again.recovered.commit, None);
    again.append(4);
    again.save_commit(5);
    let dir2 = again.close();
    assert!(dir2.is_none());
    assert_eq!(
        start(dir.path()).recovered.commit.unwrap().offset,
        Offset(5)
    );
}

#[test]
fn truncation_below_commit_mark_fails() {
    let running = fresh();
    for offset in 0..4 {
        running.append(offset);
    }
    running.save_commit(3);
    let cut = |end| Command::Truncate {
        token: Token(9),
        end: Offset(end),
    };
    running.disk.submit(cut(3));
    running.disk.submit(cut(2));
    for _ in 0..4 {
        assert!(matches!(running.next(), Completion::Appended(_)));
    }
    let cut = running.next();
    let Completion::Truncated { removed_bytes, .. } = cut else {
        panic!("must be truncated: {cut:?}");
    };
    assert!(removed_bytes > 0);
    let Completion::Failed(sentence) = running.next() else {
        panic!("must fail");
    };
    assert!(
        sentence.contains("offset 3 is known to be committed"),
        "{sentence}"
    );
    running.append(3);
    assert!(
        running.completions.recv().is_err(),
        "nothing follows a failure"
    );
}

#[test]
fn failed_write_is_reported_once_and_ends_the_disk() {
    let running = fresh();
    // A directory in place of the temporary file.
    let dir = running
        ._dir
        .as_ref()
        .unwrap()
        .path()
        .join("__cluster_metadata-0");
    std::fs::create_dir(dir.join("quorum-state.tmp")).unwrap();
    running.save_state();
    running.save_state();
    let Completion::Failed(sentence) = running.next() else {
        panic!("must fail");
    };
    assert!(sentence.contains("quorum-state.tmp"), "{sentence}");
    assert!(running.completions.recv().is_err());
}

#[test]
fn epoch_file_is_written_for_java() {
    let running = fresh();
    running.append(0);
    running.save_state();
    let dir = running.close().unwrap();
    let path = dir
        .path()
        .join("__cluster_metadata-0")
        .join(EPOCH_CHECKPOINT_FILE);
    assert_eq!(std::fs::read(path).unwrap(), b"0\n1\n1 0\n");
}

#[test]
fn close_cancels_snapshot_before_releasing_lock() {
    let dir = tempfile::tempdir().unwrap();
    let running = start(dir.path());
    let (end, ended) = mpsc::channel();
    let (began, start_signal) = mpsc::channel();
    running
        .disk
        .submit(order(State::Waits(Mutex::new(ended), began)));
    start_signal.recv().unwrap();
    running.disk.submit(Command::Close);
    assert!(DirLock::acquire(dir.path()).is_err());
    end.send(()).unwrap();
    let last = running.completions.iter().last();
    assert!(matches!(last, Some(Completion::Closed)), "{last:?}");
    drop(DirLock::acquire(dir.path()).unwrap());
    let names = crate::listing::sorted_names(&options(dir.path()).dir).unwrap();
    assert!(
        names.iter().all(|name| !name.ends_with(".part")),
        "{names:?}"
    );
}

/// The disk thread waits for the first snapshot before it begins the second one.
#[test]
fn read_does_not_wait_for_the_disk_thread() {
    let running = fresh();
    running.append(0);
    assert!(matches!(running.next(), Completion::Appended(Token(0))));
    let (began, start_signal) = mpsc::channel();
    let write_snapshot = || {
        let (end, ended) = mpsc::channel();
        let state = State::Waits(Mutex::new(ended), began.clone());
        running.disk.submit(order(state));
        end
    };
    let first = write_snapshot();
    start_signal.recv().unwrap();
    let ends = [first, write_snapshot()];
    running.append(1);
    running.disk.submit(Command::Read {
        token: Token(7),
        from: Offset(0),
        until: Offset(1),
        max_bytes: 1000,
    });
    assert!(matches!(running.next(), Completion::Read { batches, .. } if !batches.is_empty()));
    ends.iter().for_each(|end| end.send(()).unwrap());
    while !matches!(running.next(), Completion::SnapshotWritten { .. }) {}
}

#[test]
fn snapshot_does_not_delay_appends_and_reads() {
    let running = fresh();
    running.append(0);
    assert!(matches!(running.next(), Completion::Appended(Token(0))));
    let (end, ended) = mpsc::channel();
    let (began, start_signal) = mpsc::channel();
    running
        .disk
        .submit(order(State::Waits(Mutex::new(ended), began)));
    start_signal.recv().unwrap();
    for offset in 1..20 {
        running.append(offset);
        let appended = running.next();
        assert!(matches!(appended, Completion::Appended(Token(at)) if at == offset as u64));
    }
    running.save_state();
    let saved = running.next();
    assert!(matches!(saved, Completion::QuorumStateSaved(Token(1000))));
    running.disk.submit(Command::Read {
        token: Token(7),
        from: Offset(0),
        until: Offset(20),
        max_bytes: 10_000,
    });
    assert!(matches!(running.next(), Completion::Read { token, .. } if token == Token(7)));
    end.send(()).unwrap();
    let written = running.next();
    assert!(
        matches!(written, Completion::SnapshotWritten { .. }),
        "{written:?}"
    );
    running.close();
}

#[test]
fn panic_in_snapshot_thread_ends_the_disk() {
    let running = fresh();
    running.disk.submit(order(State::Panics));
    let last = running.completions.iter().last();
    assert!(matches!(last, Some(Completion::Failed(_))), "{last:?}");
}

#[test]
fn unreadable_snapshot_does_not_end_the_disk() {
    let running = fresh();
    let dir = options(running._dir.as_ref().unwrap().path()).dir;
    let read = |offset| {
        running.disk.submit(Command::ReadSnapshot {
            token: Token(7),
            id: OffsetAndEpoch {
                offset: Offset(offset),
                epoch: Epoch(1),
            },
            position: 0,
            max_bytes: 100,
        });
        match running.next() {
            Completion::SnapshotRead { chunk, .. } => chunk,
            other => panic!("{other:?}"),
        }
    };
    // A link to itself cannot be read, not even by root.
    let name = "00000000000000000005-0000000001.checkpoint";
    std::os::unix::fs::symlink(dir.join(name), dir.join(name)).unwrap();
    match read(5) {
        SnapshotChunk::Failed(sentence) => assert!(sentence.contains(name), "{sentence}"),
        other => panic!("{other:?}"),
    }
    assert!(matches!(read(6), SnapshotChunk::NotFound));
    running.append(0);
    assert!(matches!(running.next(), Completion::Appended(_)));
}

#[test]
fn retired_snapshots_are_deleted_after_delay() {
    let dir = tempfile::tempdir().unwrap();
    let mut running = start_with(dir.path(), |options| options.snapshot_delete_delay_ms = 1);
    running.append(0);
    running.append(1);
    for _ in 0..2 {
        assert!(matches!(running.next(), Completion::Appended(_)));
    }
    written(&running, 1);
    written(&running, 2);
    let newest = OffsetAndEpoch {
        offset: Offset(2),
        epoch: Epoch(1),
    };
    let old = OffsetAndEpoch {
        offset: Offset(1),
        epoch: Epoch(1),
    };
    running.disk.submit(Command::MoveLogStart {
        token: Token(70),
        to: newest,
    });
    assert!(matches!(
        running.next(),
        Completion::LogStartMoved {
            token: Token(70),
            removed_bytes: 0
        }
    ));
    for (id, found) in [(old, false), (newest, true)] {
        running.disk.submit(Command::ReadSnapshot {
            token: Token(71),
            id,
            position: 0,
            max_bytes: 10,
        });
        match running.next() {
            Completion::SnapshotRead { chunk, .. } => {
                assert_eq!(matches!(chunk, SnapshotChunk::Bytes { .. }), found);
            }
            other => panic!("{other:?}"),
        }
    }
    let partition = dir.path().join("__cluster_metadata-0");
    let retired = partition.join("00000000000000000001-0000000001.checkpoint.deleted");
    while retired.exists() {
        std::thread::yield_now();
    }
    running._dir = None;
    running.close();
}

/// A fetched snapshot is checked when it is complete, and the log restarts there (KIP-630).
#[test]
fn fetched_snapshot_is_checked_and_log_restarts() {
    let source = fresh();
    for offset in [0, 1] {
        source.append(offset);
        source.next();
    }
    written(&source, 2);
    let at = OffsetAndEpoch {
        offset: Offset(2),
        epoch: Epoch(1),
    };
    let dir = source._dir.as_ref().unwrap().path();
    let good = std::fs::read(snapshot::path(&options(dir).dir, at)).unwrap();

    let running = fresh();
    running.save_state();
    running.next();
    let partition = options(running._dir.as_ref().unwrap().path()).dir;
    let give = |part| running.disk.submit(Command::ReceiveSnapshot(part));
    // A flipped bit, a missing part and too many bytes leave no file.
    let mut bad = good.clone();
    bad[70] ^= 1;
    parts(&bad, at, 50).into_iter().for_each(give);
    let assert_rejected = |words: &str| match received(&running).unwrap_err() {
        ReceiveError::Invalid(sentence) => assert!(sentence.contains(words), "{sentence}"),
        other => panic!("{other:?}"),
    };
    assert_rejected("is damaged at byte 0");
    give(parts(&good, at, 50).remove(1));
    assert_rejected("but 0 bytes were received");
    let mut long = parts(&good, at, 50).remove(0);
    long.size = 10;
    give(long);
    assert_rejected("announced with 10 bytes");
    assert!(!has_snapshots(&partition));

    for part in parts(&good, at, 50) {
        let end = part.position + part.bytes.len() as u64;
        let last = end == part.size;
        give(part);
        if !last {
            assert_eq!(kept(&running), end);
        }
    }
    let stored = received(&running).unwrap();
    assert_eq!((stored.id, stored.bytes), (at, good.len() as u64));
    assert_eq!(std::fs::read(snapshot::path(&partition, at)).unwrap(), good);
    running.disk.submit(Command::RestartLog {
        token: Token(3),
        at,
    });
    assert!(matches!(
        running.next(),
        Completion::LogRestarted { token: Token(3) }
    ));
    running.append(2);
    assert!(matches!(running.next(), Completion::Appended(_)));
    let dir = running.close().unwrap();
    let again = start(dir.path());
    assert_eq!(again.recovered.log_start, Offset(2));
    assert_eq!(again.recovered.log_end, Offset(3));
    assert_eq!(again.recovered.snapshots, [at]);
    again.close();
    source.close();
}

#[test]
fn restart_below_commit_mark_fails() {
    let running = fresh();
    running.save_state();
    for offset in 0..5 {
        running.append(offset);
    }
    running.save_commit(5);
    for _ in 0..6 {
        running.next();
    }
    let at = OffsetAndEpoch {
        offset: Offset(3),
        epoch: Epoch(9),
    };
    let token = Token(3);
    running.disk.submit(Command::RestartLog { token, at });
    match running.next() {
        Completion::Failed(sentence) => assert!(sentence.contains("offset 5"), "{sentence}"),
        other => panic!("{other:?}"),
    }
}
