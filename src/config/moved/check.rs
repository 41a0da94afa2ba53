//! The checks of the static configs that `kraftd move` derives. They may run on another machine
//! than the node.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use kraftd_core::keys::HTTP_LISTENER;

use super::derive::Derived;
use super::error::MoveError;
use super::file::NodeFile;
use crate::names::LISTENERS;
use crate::providers::Environment;
use crate::source::Source;
use crate::{Config, Finding, FindingKind, Purpose, Severity, review_source};

/// The result of checking a derived `server.properties` that has no definite error.
pub enum Checked {
    /// The file of a controller, with the warnings about the keys that the move has set.
    Controller(Box<Config>, Vec<Finding>),
    /// The findings that may not exist on the node's machine, such as those of a `${...}`.
    Other(Vec<Finding>),
}

/// Checks the new static config of a node, as far as this machine can.
///
/// # Errors
/// The findings that prevent a start on any machine.
pub fn check(derived: &Derived<'_>) -> Result<Checked, Vec<Finding>> {
    let file = &derived.file;
    let load = |purpose, file: &NodeFile| {
        let source = Source::of_lines(file.properties().cloned().collect(), &[]);
        let loaded = review_source(purpose, source, Environment::of_process()).finish();
        loaded.map_err(|findings| Vec::from_iter(findings.into_iter().filter(Finding::refuses)))
    };

    let (purpose, known) = if file.is_broker() {
        // The broker already runs with its present file, so errors that this file has too are
        // ignored: they come from the rules of another Kafka release.
        (Purpose::Storage, load(Purpose::Storage, derived.base).err())
    } else {
        (Purpose::Start, None)
    };

    let mut findings = match load(purpose, file) {
        Ok(_) if file.is_broker() => return Ok(Checked::Other(missing_files(derived))),
        Ok(mut loaded) => {
            let is_new = |key: &str| file.get(key) != derived.base.get(key);
            loaded.warnings.retain(|warning| is_new(&warning.key));
            let config = Box::new(loaded.config);
            return Ok(Checked::Controller(config, loaded.warnings));
        }
        Err(findings) => findings,
    };

    findings.retain(|finding| !known.iter().flatten().any(|old| old.key == finding.key));

    // A provider may work on the node's machine even if it fails on this one.
    let (unresolved, errors): (Vec<_>, Vec<_>) = findings.into_iter().partition(|finding| {
        let text = file.get(&finding.key).unwrap_or_default();
        text.contains("${") || finding.key.ends_with(".param.allowed.paths")
    });
    if !errors.is_empty() {
        Err(errors)
    } else if file.is_broker() {
        Ok(Checked::Other(missing_files(derived)))
    } else {
        Ok(Checked::Other(unresolved))
    }
}

/// The files that the controller's configs add to a broker's file, and that are missing here.
fn missing_files(derived: &Derived<'_>) -> Vec<Finding> {
    let Derived { file, base, .. } = derived;
    let keys = file.keys().filter(|key| key.ends_with("store.location"));
    let paths = keys.filter_map(|key| Some((key, file.get(key)?)));
    let missing =
        paths.filter(|(key, path)| base.get(key) != Some(path) && !Path::new(path).exists());
    let mut findings = Vec::from_iter(missing.map(|(key, path)| {
        let rule = "is a path from the controller's config, and does not exist on this machine";
        let fix = "copy it to the broker's machine";
        let finding = FindingKind::Tls.finding(Severity::Error, key, rule, fix);
        finding.showing(Some(path))
    }));

    let source = Source::of_lines(file.properties().cloned().collect(), &[]);
    source.redaction.apply(&mut findings);
    findings
}

/// Checks that no two nodes on one machine share a directory or a port.
///
/// # Errors
/// The first two that do.
pub fn check_apart(all: &[Derived<'_>]) -> Result<(), MoveError> {
    for voter in all.iter().filter(|node| node.file.is_controller()) {
        let hosts = voter.file.hosts();
        for other in all.iter().filter(|other| other.id != voter.id) {
            let mut other_hosts = other.file.hosts().into_iter();
            let Some(host) = other_hosts.find(|host| hosts.contains(host)) else {
                continue;
            };

            if let Some(dir) = shared_directory(&voter.file, &other.file) {
                return Err(MoveError::SharedDirectory {
                    host,
                    voter: voter.id,
                    other: other.id,
                    dir,
                });
            }
            if let Some(&port) = ports(&voter.file).intersection(&ports(&other.file)).next() {
                return Err(MoveError::SharedPort {
                    host,
                    voter: voter.id,
                    other: other.id,
                    port,
                });
            }
        }
    }
    Ok(())
}

/// A directory that both nodes use. Nested directories count too: a broker does not start with a
/// foreign folder in its log directory.
fn shared_directory(own: &NodeFile, other: &NodeFile) -> Option<PathBuf> {
    let theirs = other.directories();
    let is_shared = |dir: &PathBuf| {
        let overlaps = |their: &PathBuf| dir.starts_with(their) || their.starts_with(dir);
        theirs.iter().any(overlaps) && !dir.to_string_lossy().contains("${")
    };
    own.directories().into_iter().find(is_shared)
}

fn ports(file: &NodeFile) -> BTreeSet<u16> {
    // A broker ignores the config of kraftd's HTTP listener.
    let http = if file.is_broker() {
        None
    } else {
        file.get(HTTP_LISTENER)
    };
    let http = http.and_then(|address| address.rsplit(':').next()?.parse().ok());

    let endpoints = file.endpoints(LISTENERS).into_iter();
    let ports = endpoints.filter_map(|endpoint| endpoint.port.parse().ok());
    BTreeSet::from_iter(ports.chain(http).filter(|port| *port != 0))
}
