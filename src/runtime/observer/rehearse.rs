//! `observe --rehearse`: rehearses the observer's log on a thread of its own, while it grows.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use kraftd_core::controller::Settings;
use kraftd_core::controller::rehearsal::Rehearsal;
use kraftd_core::node::PublishedState;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::inspection::source::follower::{LogFollower, Read};
use crate::inspection::source::live::Live;
use crate::inspection::source::rehearsal::{self, silently};
use crate::runtime::thread;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the thread of the rehearsal, which runs until the sender of `stop` is dropped. Must be
/// called inside a tokio runtime.
pub(super) fn spawn(
    live: Arc<Live>,
    settings: Settings,
    mut stop: watch::Receiver<()>,
) -> anyhow::Result<()> {
    let runtime = Handle::current();
    let run = move || {
        let mut running: Option<LiveRehearsal> = None;
        while stop.has_changed().is_ok() {
            let published = live.published();
            let log = running.as_ref().map(|running| &running.log);
            if let Some(start) = log.and_then(|log| log.passed_by(&published)) {
                running = None;
                tracing::warn!(
                    "The log before offset {start} was deleted; restarting the rehearsal"
                );
            }

            let stepped = match &mut running {
                _ if !published.is_current => Ok(()),
                Some(running) => running.catch_up(&published),
                None => {
                    LiveRehearsal::new(&live, &published, &settings).map(|new| running = Some(new))
                }
            };
            drop(published);
            if let Err(why) = stepped {
                live.set_rehearsed(None);
                return tracing::warn!("The rehearsal has ended: {why:#}");
            }

            if let Some(running) = &mut running {
                running.log_findings();
                live.set_rehearsed(Some(running.rehearsal.report.counts));
            }
            let _ = runtime.block_on(async { timeout(POLL_INTERVAL, stop.changed()).await });
        }
    };

    thread::spawn("kraftd-rehearse", run).context("Cannot start a thread for the rehearsal")
}

struct LiveRehearsal {
    rehearsal: Rehearsal,
    log: LogFollower,
}

impl LiveRehearsal {
    fn new(live: &Live, published: &PublishedState, settings: &Settings) -> anyhow::Result<Self> {
        let read = |last| rehearsal::read(live.dir(), last, settings, &mut |_, _| ());
        // The node may publish records before they are in its files.
        let (rehearsal, past) = read(Some(published.end.prev())).or_else(|_| read(None))?;
        let log = LogFollower::new(live.dir(), past.provenance.offset.next(), published);
        Ok(Self { rehearsal, log })
    }

    /// Logs the differences and the unexplained changes since the last call.
    fn log_findings(&mut self) {
        let report = &mut self.rehearsal.report;
        for difference in report.differences.drain(..) {
            if difference.known_reason.is_none() {
                let lines = rehearsal::lines(&difference).join(";");
                tracing::warn!("kraftd would have decided differently at {lines}");
            }
        }
        for offset in report.unexplained_offsets.drain(..) {
            tracing::warn!(
                "The rehearsal cannot tell which request caused the partition change at offset \
                 {offset}"
            );
        }
    }

    fn catch_up(&mut self, published: &PublishedState) -> anyhow::Result<()> {
        while let Read::Batches(batches) = self.log.read(published)? {
            let apply = |batch| self.rehearsal.apply(batch);
            silently(|| batches.iter().try_for_each(apply))?;
        }
        Ok(())
    }
}
