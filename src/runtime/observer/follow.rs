//! `observe --follow`: prints each metadata change, and saves the position so that the next start
//! resumes there.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context as _, anyhow, bail};
use kraftd_core::types::{Offset, Timestamp};
use tokio::sync::{oneshot, watch};

use crate::inspection::history::feed::Event;
use crate::inspection::source::events::{self, Span};
use crate::inspection::source::live::Live;
use crate::inspection::source::past::{self, At, Target};
use crate::runtime::feed::FeedReader;

/// The file with the first offset whose events are not printed yet.
const POSITION_FILE: &str = "kraftd-follow";
const PRINT_ERROR: &str = "Cannot print the changes or save their offset";

/// Prints committed changes to stdout.
#[derive(Clone, Debug)]
pub struct Follow {
    after: Option<Offset>,
    /// Only events after this time are printed.
    after_time: Option<Timestamp>,
    show_secrets: bool,
    state: Arc<Mutex<FollowState>>,
}

#[derive(Debug)]
struct FollowState {
    /// The first offset whose events are not printed yet. It is kept in memory, so that it survives
    /// a deletion of the directory.
    position: Option<Offset>,
    error: Option<io::Error>,
}

/// Deletes the `--follow` position that a run with `--source` has saved in `dir`. Fails if there is
/// one and `--from` gives no new position: that run may have printed records that were never
/// committed. An observer of the quorum would replace those records, and neither retract their
/// lines nor print the new ones.
pub(super) fn delete_source_position(dir: &Path, follow: Option<&Follow>) -> anyhow::Result<()> {
    let path = dir.join(POSITION_FILE);
    let shown = path.display();
    if !path.exists() {
        return Ok(());
    }
    if follow.is_none_or(|follow| follow.after.is_none() && follow.after_time.is_none()) {
        bail!(
            "{shown} has an offset from a run with --source, which may have printed changes that \
             were never committed: pass --follow and --from with an earlier offset, or another \
             --dir"
        );
    }

    fs::remove_file(&path).with_context(|| format!("Cannot delete {shown}"))
}

impl Follow {
    /// Printing begins after the offset or time `after`. Without it, printing resumes where the
    /// last run on the directory ended, or else begins now.
    pub fn new(after: Option<At>, show_secrets: bool) -> Self {
        let (after, after_time) = match after.unwrap_or(At::NEWEST).0 {
            Target::Newest => (None, None),
            Target::Offset(offset) => (Some(offset), None),
            Target::Time(time) => (None, Some(time)),
        };
        let state = FollowState {
            position: after.map(Offset::next),
            error: None,
        };
        Self {
            after,
            after_time,
            show_secrets,
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Starts the thread that prints; see [`FeedReader::spawn`]. The log in `dir` is committed at
    /// least below `committed`.
    pub(super) fn start(
        &self,
        dir: &Path,
        live: &Arc<Live>,
        committed: Offset,
        stop: watch::Receiver<()>,
    ) -> anyhow::Result<oneshot::Receiver<()>> {
        let path = dir.join(POSITION_FILE);
        let failed = || format!("Cannot use {}", path.display());
        let file = File::options()
            .create(true)
            .write(true)
            .truncate(false)
            .open(&path)
            .with_context(failed)?;
        let bytes = fs::read(&path).with_context(failed)?;
        let text = String::from_utf8_lossy(&bytes);
        let saved = text.trim().parse().ok().map(Offset);

        let at_time = |time| past::offset_at(live.dir(), time).map_or(Offset::ZERO, Offset::next);
        let known = self.lock().position;
        let position = known.or_else(|| self.after_time.map(at_time)).or(saved);
        if position.is_none() && !text.is_empty() {
            let shown = path.display();
            bail!("{shown} has no offset: pass --from, or delete the file");
        }

        // Remember the position now, because the source can replace records before the reader has
        // saved one.
        self.lock().position = position;
        let mut reader = FeedReader::new(live, position, self.show_secrets);
        reader.read_ahead(committed)?;

        let follow = self.clone();
        let mut has_begun = false;
        reader.spawn(stop.clone(), move |events, next| {
            if let Err(error) = follow.print(&events, next, &file, &stop) {
                follow.lock().error = Some(error);
                return ControlFlow::Break(());
            }
            if !std::mem::replace(&mut has_begun, true) {
                let after = position.unwrap_or(next).prev();
                tracing::info!("Printing the changes after offset {after}");
            }
            ControlFlow::Continue(())
        })
    }

    /// Prints `events`, and saves the position after the lines of each offset. So a crash between
    /// the two repeats these lines and loses none.
    fn print(
        &self,
        events: &[Event],
        next: Offset,
        file: &File,
        stop: &watch::Receiver<()>,
    ) -> io::Result<()> {
        let save = |position: Offset| {
            self.lock().position = Some(position);
            file.write_all_at(format!("{:020}\n", position.0).as_bytes(), 0)
        };

        let mut out = io::BufWriter::new(io::stdout());
        for group in events.chunk_by(|a, b| a.offset == b.offset) {
            if stop.has_changed().is_err() {
                return Ok(());
            }
            let is_wanted = |event: &&Event| Some(event.time) > self.after_time;
            for event in group.iter().filter(is_wanted) {
                writeln!(out, "{}", event.line())?;
            }
            out.flush()?;
            save(group[0].offset.next())?;
        }
        save(next)
    }

    /// Prints the lines from offset `first` on again, the newest first, marked as taken back. The
    /// printing has ended, and the log in `dir` still has their records.
    pub(super) fn print_retractions(&self, dir: &Path, first: Offset) -> anyhow::Result<()> {
        let Some(position) = self.lock().position.filter(|next| *next > first) else {
            return Ok(());
        };

        let begin = self.after.map_or(first, |after| first.max(after.next()));
        let span = Span {
            since: Some(At(Target::Offset(begin))),
            until: Some(At(Target::Offset(position.prev()))),
            ..Span::default()
        };
        let mut events = Vec::new();
        let mut sink = |more| {
            events.extend(more);
            ControlFlow::Continue(())
        };
        events::read(dir, span, &mut sink, &mut |_, _| ())?;

        let mut out = io::stdout().lock();
        let newest_first = events.iter().rev();
        let mut lines = newest_first.filter_map(|event: &Event| event.line().strip_suffix('}'));
        let printed = lines.try_for_each(|line| writeln!(out, "{line},\"takenBack\":true}}"));
        let saved =
            printed.and_then(|()| fs::write(dir.join(POSITION_FILE), format!("{:020}\n", first.0)));
        self.lock().position = Some(first);
        saved.context(PRINT_ERROR)
    }

    /// Rejects a `--from` offset that is not below `end`, the end of the cluster's committed log.
    pub(super) fn check_start(&self, end: Offset) -> anyhow::Result<()> {
        match self.after {
            Some(after) if after >= end => Err(anyhow!(
                "--from is {after}, but the last committed offset is {}",
                end.prev()
            )),
            _ => Ok(()),
        }
    }

    /// Why the printing ended by itself. A closed pipe (`| head`) is not an error.
    pub(super) fn outcome(&self) -> anyhow::Result<()> {
        match &self.lock().error {
            Some(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            Some(error) => bail!("{PRINT_ERROR}: {error}"),
            None => bail!("Stopped: the feed panicked, which is a bug"),
        }
    }

    fn lock(&self) -> MutexGuard<'_, FollowState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
