//! Where the client configs of this command came from, so that messages name the right place.

use std::sync::{Arc, OnceLock};

use kraftd_common::FailureKind;
use kraftd_config::client::{ConfigSource, NamedBy};

use super::profile;

static SOURCES: OnceLock<ConfigSources> = OnceLock::new();

/// The sources of the values of `--command-config` and `--broker-config`.
#[derive(Clone, Debug, Default)]
pub(super) struct ConfigSources {
    pub(super) command_config: Option<Arc<ConfigSource>>,
    pub(super) broker_config: Option<Arc<ConfigSource>>,
}

pub(super) fn set_sources(sources: ConfigSources) {
    SOURCES.get_or_init(|| sources);
}

pub(super) fn sources() -> ConfigSources {
    SOURCES.get().cloned().unwrap_or_default()
}

/// What to say about the client configs at the end of a command, given the kind of its error. Each
/// node that rejects a client config has a message of its own, but this advice is needed only once.
pub(super) fn closing_advice(failure: Option<FailureKind>) -> Option<String> {
    let sources = sources();
    let all = Vec::from_iter(sources.command_config.iter().chain(&sources.broker_config));
    let rejected = Vec::from_iter(all.iter().filter(|source| source.is_rejected()));

    // Permissions belong to a principal, so after a denial, name the client config that has its
    // credentials.
    let is_denied = matches!(failure, Some(FailureKind::Denied | FailureKind::Hidden));
    if is_denied && rejected.is_empty() && !all.is_empty() {
        let names = Vec::from_iter(all.iter().map(ToString::to_string));
        return Some(format!("The command has used {}.", names.join(" and ")));
    }

    let name = rejected.iter().find_map(|source| match &source.named_by {
        NamedBy::Profile(name) => Some(name),
        NamedBy::Flag(_) | NamedBy::Variable(_) => None,
    })?;
    let files = Vec::from_iter(rejected.iter().map(|source| source.file.as_path()));
    profile::renewal::save_again_advice(name, &files)
}
