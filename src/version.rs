//! Names the build.

/// The commit of this build.
pub const COMMIT: &str = env!("KRAFTD_COMMIT");
/// The release with its commit.
pub const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("KRAFTD_COMMIT"), ")");
