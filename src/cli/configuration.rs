//! Loads the configuration for `start` and `check-config`: the file first, then the key stores and
//! other files that it names.

use std::path::Path;

use kraftd_config::{CheckedConfig, Finding, Loaded, Override, Purpose};

use super::migration;
use crate::runtime::{self, NodeCredentials};

/// Reads the file at `path`, applies `overrides` and runs all checks.
///
/// # Errors
/// All findings, including warnings, if one of them prevents the start.
pub(super) fn load(
    path: &Path,
    overrides: &[Override],
) -> Result<(Loaded, NodeCredentials), Vec<Finding>> {
    let (reviewed, logins) = review(path, overrides);
    let loaded = reviewed.finish()?;
    let logins = logins.expect("credentials that cannot be loaded have a refusal");
    Ok((loaded, logins))
}

/// Runs all checks of the config. An error does not end them, so that one run reports all findings.
pub(super) fn review(
    path: &Path,
    overrides: &[Override],
) -> (CheckedConfig, Option<NodeCredentials>) {
    let mut reviewed = kraftd_config::review(Purpose::Start, path, overrides);
    let Some(config) = &reviewed.config else {
        return (reviewed, None);
    };

    if let Some(refusal) = migration::check_zk_migration(config) {
        // The Java controller still needs the properties that these warnings would remove.
        let findings = &mut reviewed.findings;
        findings.retain(|finding| finding.refuses() || !finding.key.starts_with("zookeeper."));
        findings.push(refusal);
    }

    #[cfg(feature = "gssapi")]
    restart_with_keytab(kraftd_security::auth::gssapi::environment(config));
    let (logins, further) = match runtime::secure(config) {
        Ok((logins, warnings)) => (Some(logins), warnings),
        Err(findings) => (None, findings),
    };
    kraftd_config::add_further(&mut reviewed.findings, further);
    (reviewed, logins)
}

/// Restarts this program with the environment variables by which the Kerberos library finds its
/// keytab. Returns if they are set already. If the restart fails, the check of the listener reports
/// the missing variables.
#[cfg(feature = "gssapi")]
pub(super) fn restart_with_keytab(wanted: Vec<(&str, String)>) {
    use std::os::unix::process::CommandExt as _;

    let is_set =
        |(name, value): &(&str, String)| std::env::var(name).is_ok_and(|set| set == *value);
    if wanted.iter().all(is_set) {
        return;
    }
    if let Ok(program) = std::env::current_exe() {
        let mut again = std::process::Command::new(program);
        // Keep the program's name: under the name `java`, kraftd reads its arguments differently.
        let mut words = std::env::args_os();
        again.arg0(words.next().unwrap_or_default());
        again.args(words).envs(wanted);
        let error = again.exec();
        tracing::warn!(
            "Cannot restart kraftd with the environment variables that Kerberos needs to find the \
             keytab: {error}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_of_keys_and_files_reported_together() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.properties");
        let text = "process.roles=controller\nnode.id=1\nlog.dirs=/data\n\
            controller.listener.names=CONTROLLER\nlisteners=CONTROLLER://localhost:9093\n\
            controller.quorum.bootstrap.servers=localhost:9093\nno.such.key=1\n\
            listener.security.protocol.map=CONTROLLER:SSL\n";
        std::fs::write(&path, text).unwrap();
        let findings = load(&path, &[]).unwrap_err();
        let keys: Vec<_> = findings.iter().map(|it| it.key.as_str()).collect();
        assert_eq!(
            keys,
            [
                "no.such.key",
                "listener.name.controller.ssl.keystore.location"
            ]
        );
    }
}
