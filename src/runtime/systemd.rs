//! Notifications to systemd, see sd_notify(3).

use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;
use std::{env, io};

use kraftd_core::node::Status;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::inspection::source::live::Live;

/// The interval between two notifications. It is enough for a `WatchdogSec` of 2 or more.
const NOTIFY_INTERVAL: Duration = Duration::from_millis(500);

/// Reports the node until `stop` closes, if systemd started it. The node counts as started without
/// a quorum, or else the first voter would block its own start.
pub(super) async fn notify(live: Arc<Live>, mut stop: watch::Receiver<()>) {
    let Ok(name) = env::var("NOTIFY_SOCKET") else {
        return;
    };
    let (socket, address) = match open(&name) {
        Ok(opened) => opened,
        Err(error) => return tracing::warn!("Cannot notify systemd at {name}: {error}"),
    };

    let mut reported = None;
    loop {
        // Notify only if the status is new. The core thread renews it, so a blocked core thread
        // triggers systemd's watchdog.
        let status = live.status();
        if reported != Some(status.at) {
            let text = message(&status, reported.is_none());
            match socket.send_to_addr(text.as_bytes(), &address) {
                Ok(_) => reported = Some(status.at),
                Err(error) => tracing::debug!("Cannot notify systemd at {name}: {error}"),
            }
        }
        if timeout(NOTIFY_INTERVAL, stop.changed()).await.is_ok() {
            return;
        }
    }
}

/// Opens the notification socket. It is not connected, so that it outlasts a restart of systemd.
fn open(name: &str) -> io::Result<(UnixDatagram, SocketAddr)> {
    let address = match name.strip_prefix('@') {
        #[cfg(target_os = "linux")]
        Some(name) => <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name),
        _ => SocketAddr::from_pathname(name),
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    Ok((socket, address?))
}

fn message(status: &Status, is_first: bool) -> String {
    let ready = if is_first { "READY=1\n" } else { "" };
    let leader = status.leader.map(|id| id.to_string());
    let leader = leader.as_deref().unwrap_or("none");
    format!(
        "{ready}WATCHDOG=1\nSTATUS=role={} epoch={} leader={leader}\n",
        status.role, status.epoch
    )
}
