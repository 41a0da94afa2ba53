//! The process's limit of open files, and its one budget: the disk's share comes first, and HTTP,
//! outgoing connections and the listeners divide the rest.

use std::io;

use rustix::io::Errno;
use rustix::process::{Resource, getrlimit, setrlimit};

/// Descriptors reserved for the disk: a log write that fails for lack of one stops the process.
const RESERVED: u64 = 512;
/// The most HTTP connections, and also the most connections to other controllers.
const SMALL_SHARE_MAX: u32 = 128;
/// Operators set the level of this module with the logger `kraftd.server`.
const LOG_TARGET: &str = "kraftd::server::limits::open_files";
const RAISE: &str = "raise that limit (ulimit -n, or LimitNOFILE= in the systemd unit)";

/// How many files the process may open (`RLIMIT_NOFILE`); `None` for no limit.
#[derive(Clone, Copy, Debug)]
pub struct OpenFiles(pub Option<u64>);

impl OpenFiles {
    /// The limit of this process.
    #[must_use]
    pub fn current() -> Self {
        Self(getrlimit(Resource::Nofile).current)
    }

    /// Raises the soft limit to the hard one, as the JVM does.
    pub fn raise() -> Self {
        let mut limit = getrlimit(Resource::Nofile);
        if limit.current != limit.maximum {
            limit.current = limit.maximum;
            if let Err(error) = setrlimit(Resource::Nofile, limit) {
                tracing::warn!(target: LOG_TARGET, "Cannot raise the open file limit: {error}");
            }
        }
        Self::current()
    }

    /// How many connections the listeners may have open.
    pub(crate) fn connections_max(self) -> u32 {
        let others = self.http_max() + self.outgoing_max() + self.kept_max();
        self.sockets().saturating_sub(others).max(1)
    }

    /// How many connections HTTP may have open.
    pub fn http_max(self) -> u32 {
        (self.sockets() / 8).clamp(4, SMALL_SHARE_MAX)
    }

    /// How many connections to other controllers may be open. Five voters need up to ten, because
    /// they are bootstrap servers too.
    pub(crate) fn outgoing_max(self) -> u32 {
        (self.sockets() / 8).clamp(12, SMALL_SHARE_MAX)
    }

    /// How many idle connections to brokers may stay open; none under a tight limit. The poller has
    /// half of them.
    pub(crate) fn kept_max(self) -> u32 {
        (self.sockets().saturating_sub(512) / 8).min(2_048)
    }

    /// How many descriptors remain for sockets after the reserve for the disk.
    fn sockets(self) -> u32 {
        let max = |files: u64| files.saturating_sub(RESERVED).max(files / 2);
        let max = self.0.map(max).and_then(|max| u32::try_from(max).ok());
        max.unwrap_or(u32::MAX)
    }

    /// Why no more than [`Self::connections_max`] may be open, and what to do.
    pub(crate) fn describe_full(self) -> String {
        let files = self.0.unwrap_or(u64::MAX);
        format!("as many as the limit of {files} open files allows: {RAISE}")
    }

    /// What to do about an error of `accept`.
    pub(crate) fn advice(self, error: &io::Error) -> String {
        match error.raw_os_error().map(Errno::from_raw_os_error) {
            Some(Errno::MFILE) => {
                let files = self.0.unwrap_or(u64::MAX);
                format!("; this process may open {files} files: {RAISE}")
            }
            Some(Errno::NFILE) => {
                "; the system-wide open file limit is reached: raise fs.file-max".to_owned()
            }
            _ => String::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_files_for_the_disk() {
        let shares = |files| {
            let files = OpenFiles(files);
            [
                files.connections_max(),
                files.http_max(),
                files.outgoing_max() + files.kept_max(),
            ]
        };
        assert_eq!(shares(None), [u32::MAX - 2_304, 128, 2_176]);
        assert_eq!(shares(Some(u64::MAX)), shares(None));
        assert_eq!(shares(Some(1_024)), [384, 64, 64]);
        assert_eq!(shares(Some(0)), [1, 4, 12]);
        for files in 34..5_000 {
            let sockets = u64::from(shares(Some(files)).iter().sum::<u32>());
            assert!(files - sockets >= RESERVED.min(files / 2), "{files}");
        }
    }

    #[test]
    fn accept_errors_name_the_limit_to_raise() {
        for (errno, words) in [
            (Errno::MFILE, "may open 64 files: raise that limit"),
            (Errno::NFILE, "raise fs.file-max"),
            (Errno::CONNABORTED, ""),
        ] {
            let advice = OpenFiles(Some(64)).advice(&errno.into());
            assert!(advice.contains(words), "{errno:?}: {advice}");
            assert_eq!(advice.is_empty(), words.is_empty(), "{errno:?}");
        }
    }
}
