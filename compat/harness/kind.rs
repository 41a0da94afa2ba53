//! The implementations of a node, and their tools for formatting.

use std::fmt;
use std::path::Path;
use std::process::Command;

use super::driver::Driver;
use super::java::{kraftd_path, release, release_version_option};
use super::process::run;

/// The cluster id of every scenario.
pub(crate) const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qg";

/// A release of Kafka, by the name of its jars' folder.
pub(crate) type Release = &'static str;

/// A node's implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Kraftd,
    Java(Release),
}

impl Kind {
    /// kraftd, or Java's controller with `COMPAT_CONTROLLER=java`, which tests the scenarios
    /// themselves.
    pub(crate) fn under_test() -> Self {
        match std::env::var("COMPAT_CONTROLLER").as_deref() {
            Ok("java") => Self::Java(release()),
            Ok(other) => panic!("COMPAT_CONTROLLER={other}: only `java` is known"),
            Err(_) => Self::Kraftd,
        }
    }

    /// Formats the directories of a configuration with the storage tool of this kind.
    #[track_caller]
    pub(crate) fn format(self, config: &Path, more: &[&str]) {
        let config = config.display().to_string();
        let args = [&["format", "-c", &config, "-t", CLUSTER_ID], more].concat();
        if let Self::Java(release) = self {
            Driver::start_on(release, "").job(&[&["storage"], &args[..]].concat());
        } else {
            let has_level = more.contains(&"-r") || more.contains(&"--release-version");
            let level = if has_level {
                None
            } else {
                release_version_option()
            };
            let ended = run(kraftd().args(args).args(level));
            assert_eq!(ended.code, Some(0), "format of {config}: {ended:?}");
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kraftd => write!(f, "kraftd"),
            Self::Java(release) => write!(f, "Java {release}"),
        }
    }
}

/// A broker logs this when the controller has granted its shutdown.
pub(crate) const SHUTDOWN_GRANTED: &str = "The controller has asked us to exit controlled shutdown";

/// The binary under test.
pub(crate) fn kraftd() -> Command {
    Command::new(kraftd_path())
}
