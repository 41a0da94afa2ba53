//! The process's limit of open files: every connection and every file of the log needs one.

use std::io;

use rustix::io::Errno;

/// Descriptors reserved for the disk: a log write that fails for lack of one stops the process.
const RESERVED: u64 = 512;
const RAISE: &str = "raise that limit (ulimit -n, or LimitNOFILE= of the service)";

/// How many files the process may open (`RLIMIT_NOFILE`); `None` for no limit.
#[derive(Clone, Copy, Debug)]
pub struct OpenFiles(pub Option<u64>);

impl OpenFiles {
    /// How many connections may be open.
    pub(crate) fn connections_max(self) -> u32 {
        let max = |files: u64| files.saturating_sub(RESERVED).max(files / 2).max(1);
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
                "; all processes of this machine have too many files open: raise fs.file-max"
                    .to_owned()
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
        for (files, connections) in [
            (None, u32::MAX),
            (Some(u64::MAX), u32::MAX),
            (Some(1_048_576), 1_048_064),
            (Some(1_024), 512),
            (Some(256), 128),
            (Some(0), 1),
        ] {
            assert_eq!(OpenFiles(files).connections_max(), connections);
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
