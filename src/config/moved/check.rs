//! The checks of derived files. They may run on another machine than the node.

use std::collections::BTreeSet;

use super::derive::Derived;
use super::file::NodeFile;
use super::names::LISTENERS;
use crate::config::providers::Environment;
use crate::config::{Config, Finding, Purpose, assemble};

const HTTP: &str = "kraftd.http.listener";

/// What this machine can say about a file without errors.
pub enum Checked {
    /// Java reads the file.
    Broker,
    Controller(Box<Config>),
    /// These findings come from `${...}`, and so may not exist on the node's machine.
    Unresolved(Vec<Finding>),
}

/// # Errors
/// The findings that prevent a start on any machine.
pub fn check(derived: &Derived<'_>) -> Result<Checked, Vec<Finding>> {
    let file = &derived.file;
    let load = |purpose, file: &NodeFile| {
        let pairs = Vec::from_iter(file.texts());
        let loaded = assemble(purpose, pairs, &[], Environment::of_process());
        loaded.map_err(|findings| Vec::from_iter(findings.into_iter().filter(Finding::refuses)))
    };
    let (purpose, known) = match file.is_broker() {
        // The broker runs with its present file, whatever the rules of another release say.
        true => (Purpose::Storage, load(Purpose::Storage, derived.base).err()),
        false => (Purpose::Start, None),
    };
    let mut findings = match load(purpose, file) {
        Ok(_) if file.is_broker() => return Ok(Checked::Broker),
        Ok(loaded) => return Ok(Checked::Controller(Box::new(loaded.config))),
        Err(findings) => findings,
    };
    findings.retain(|finding| !known.iter().flatten().any(|old| old.key == finding.key));
    let (unresolved, errors): (Vec<_>, Vec<_>) = findings.into_iter().partition(|finding| {
        let has_reference = file
            .get(&finding.key)
            .is_some_and(|text| text.contains("${"));
        has_reference || finding.key.ends_with(".param.allowed.paths")
    });
    match (errors.is_empty(), file.is_broker()) {
        (false, _) => Err(errors),
        (true, true) => Ok(Checked::Broker),
        (true, false) => Ok(Checked::Unresolved(unresolved)),
    }
}

/// Two nodes on one machine must share no directory and no port.
///
/// # Errors
/// The first two that do.
pub fn check_apart(all: &[Derived<'_>]) -> Result<(), String> {
    for voter in all.iter().filter(|node| node.file.is_controller()) {
        let (hosts, own) = (voter.file.hosts(), claims(&voter.file));
        for other in all.iter().filter(|other| other.id != voter.id) {
            let host = other
                .file
                .hosts()
                .into_iter()
                .find(|host| hosts.contains(host));
            if let (Some(host), Some(claim)) = (host, own.intersection(&claims(&other.file)).next())
            {
                return Err(format!(
                    "nodes {} and {} would both use {claim} on {host}: give node {0} another port \
                     in --voters, or another value with --override {0}:KEY=VALUE",
                    voter.id, other.id
                ));
            }
        }
    }
    Ok(())
}

fn claims(file: &NodeFile) -> BTreeSet<String> {
    let directories = file.directories().into_iter();
    let directories =
        directories.map(|dir| format!("{} (log.dirs)", dir.components().as_path().display()));
    // Java ignores the key for HTTP.
    let http = file.get(HTTP).filter(|_| !file.is_broker());
    let http = http.and_then(|address| Some(address.rsplit_once(':')?.1.to_owned()));
    let ports = file
        .endpoints(LISTENERS)
        .into_iter()
        .map(|endpoint| endpoint.port);
    let ports = ports.chain(http).filter(|port| port != "0");
    let all = directories.chain(ports.map(|port| format!("port {port}")));
    BTreeSet::from_iter(all.filter(|claim| !claim.contains("${")))
}
