//! The metadata and its history, for the commands that answer questions.

use super::past::{self, At, Past};
use super::remote::Origin;
use crate::advice::Timeline;
use crate::observe::timeline;
use crate::types::{Failure, Offset};

/// The image at `at` with its provenance, and the timeline that ends there. The timeline is empty
/// if the log does not reach that offset.
pub(super) fn load(origin: &Origin, at: Option<At>) -> Result<(Past, Timeline), Failure> {
    origin.read(|path| {
        let (until, is_files) = match origin {
            Origin::Cluster { committed, .. } => (committed.next(), false),
            Origin::Files(_) => (Offset(i64::MAX), true),
        };
        // Both read the log at the same time. Its end is known only afterwards.
        let (past, guess) = std::thread::scope(|scope| {
            let read = || at.is_none().then(|| timeline::read(path, until).ok())?;
            let reader = std::thread::Builder::new().spawn_scoped(scope, read);
            let past = match is_files {
                true => past::load(path, at.unwrap_or(At::NEWEST)),
                false => origin.load(at),
            };
            (past, reader.ok().and_then(|it| it.join().ok()?))
        });
        let past = past?;
        let end = past.provenance.offset.next();
        let timeline = match guess {
            Some(timeline) if timeline.end() == end => timeline,
            _ => timeline::read(path, end)?,
        };
        let is_whole = timeline.end() == end;
        Ok((
            past,
            if is_whole {
                timeline
            } else {
                Timeline::default()
            },
        ))
    })
}
