//! Signals to this process.

use anyhow::Context as _;
use tokio::signal::unix::{Signal, SignalKind, signal};

const SIGNAL_SETUP_ERROR: &str = "Cannot receive signals";

/// The signals that the process handles. It listens for them before the node starts.
pub(super) struct Signals {
    pub(super) stop: StopSignals,
    /// SIGUSR1, which requests a snapshot.
    pub(super) snapshot: Signal,
}

/// SIGINT, SIGTERM and SIGHUP.
pub(super) struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
    /// SIGHUP; `None` under `nohup`.
    hangup: Option<Signal>,
}

impl Signals {
    /// Installs the signal handlers. Must be called inside a tokio runtime.
    pub(super) fn listen() -> anyhow::Result<Self> {
        let listen = |kind| signal(kind).context(SIGNAL_SETUP_ERROR);
        let hangup = SignalKind::hangup();
        // As with the Java controller, `nohup` keeps its effect.
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let hangup = if is_ignored(&status, hangup) {
            None
        } else {
            Some(listen(hangup)?)
        };

        // Ignore SIGQUIT under the name `java`: a JVM takes it as a request for a thread dump,
        // which `jstack` and `jcmd` send too. tokio keeps the handler after the drop.
        if kraftd_config::jvm::command_line().is_some() {
            drop(listen(SignalKind::quit())?);
        }

        Ok(Self {
            stop: StopSignals {
                interrupt: listen(SignalKind::interrupt())?,
                terminate: listen(SignalKind::terminate())?,
                hangup,
            },
            snapshot: listen(SignalKind::user_defined1())?,
        })
    }
}

/// How urgent a signal to stop is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StopRequest {
    /// SIGTERM, which a supervisor may be sending to the brokers too.
    Terminate,
    AtOnce,
}

impl StopSignals {
    /// Returns after a signal to stop.
    pub(super) async fn received(&mut self) -> StopRequest {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.interrupt.recv() => StopRequest::AtOnce,
            _ = self.terminate.recv() => StopRequest::Terminate,
            _ = hangup => StopRequest::AtOnce,
        }
    }

    /// Returns after a signal that shortens a stop. A repeated SIGTERM does not: systemd sends its
    /// own as soon as `ExecStop=kafka-server-stop.sh` has sent one.
    pub(super) async fn received_urgent(&mut self) {
        while self.received().await != StopRequest::AtOnce {}
    }
}

/// Lets a signal to stop end the process with exit code 1, after `clean_up`. Once a node has run,
/// these signals no longer have their default effect.
pub fn exit_on_stop(clean_up: impl FnOnce() + Send + 'static) -> anyhow::Result<()> {
    let runtime = super::thread::new_runtime().context(SIGNAL_SETUP_ERROR)?;
    let mut signals = runtime.block_on(async { Signals::listen() })?;

    let wait = move || {
        runtime.block_on(signals.stop.received());
        clean_up();
        super::stderr::exit(1);
    };
    let spawned = std::thread::Builder::new().spawn(wait);
    spawned.map(drop).context(SIGNAL_SETUP_ERROR)
}

/// Whether the process was started with a signal ignored. In `status`, see proc(5), `SigIgn` is a
/// hexadecimal mask whose lowest bit is signal 1.
fn is_ignored(status: &str, kind: SignalKind) -> bool {
    let mask = status
        .lines()
        .find_map(|line| line.strip_prefix("SigIgn:"))
        .and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask >> (kind.as_raw_value() - 1) & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_signals_are_read_from_their_mask() {
        let ignored = |mask: &str, kind| is_ignored(&format!("Name:\tkraftd\n{mask}\n"), kind);
        assert!(ignored("SigIgn:\t0000000000001001", SignalKind::hangup()));
        assert!(!ignored("SigIgn:\t0000000000001000", SignalKind::hangup()));
        assert!(ignored(
            "SigIgn:\t0000000000000002",
            SignalKind::interrupt()
        ));
        assert!(!ignored("SigCgt:\t0000000000000001", SignalKind::hangup()));
    }
}
