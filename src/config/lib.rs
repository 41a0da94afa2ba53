//! The configuration: reads a `server.properties` file and overrides into a valid [`Config`], or
//! reports every [`Finding`] at once.
//!
//! A config that asks for something that kraftd does not support refuses the start: to ignore it
//! would silently change what the operator configured. An unknown config is a warning. Valid
//! configs that only brokers read make one note, because brokers and controllers often share a
//! file.
//!
//! Steps: `source` reads the properties with their origins, `providers` replaces `${...}`,
//! `values` reads each key by the table in [`keys`], `checks` and the files beside it compare
//! several keys, `assembly` fills the [`Config`], `redaction` removes the secrets of broken lines
//! from the findings. [`client`] has the config of a client.

// `println!` panics if stdout is closed or full; only `cli` prints, and handles these errors.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod access;
mod assembly;
mod authorizer;
mod checks;
pub mod client;
mod drill;
pub mod exporter;
mod exposure;
mod finding;
pub mod jaas;
pub mod java_pattern;
pub mod jvm;
mod kafka_3;
mod limits;
mod lines;
mod listeners;
pub mod log4j;
mod model;
pub mod moved;
mod names;
mod origin;
mod overridden;
pub mod own_host;
mod pairs;
mod policies;
mod prefixes;
mod properties;
mod provided;
pub mod providers;
mod redaction;
pub mod report;
mod review;
mod scope;
mod secret_names;
mod slips;
mod source;
mod suggestion;
mod unknown;
mod unresolved;
mod unused;
mod values;
pub mod voters;
pub mod yaml;

use std::collections::BTreeMap;
use std::path::Path;

pub use finding::{
    Finding, FindingKind, InvalidConfig, Severity, add_further, hide_url_credentials,
};
pub use kraftd_core::keys;
pub use limits::{blocks_all, overrides as per_ip_overrides};
pub use lines::{FileError, Line, read_lines, without_keys};
pub use listeners::ListError;
pub use model::{
    Authorizer, Config, Endpoint, Exporter, HostPort, Listener, MetadataLog, Quorum, Role, Secret,
    SecurityProtocol, Snapshots, Sockets,
};
use names::ROLES;
pub use origin::{Override, PropertyOrigin, PropertyOrigins};
pub use properties::{InvalidEscape, Malformed, ReadError, read_text, unescape};
pub use provided::Provided;
use providers::Environment;
pub use redaction::Redaction;
pub use review::Purpose;
pub use scope::Scope;
pub use slips::DIRECTORY_KEYS;
use source::Source;

/// A config that has passed all checks, with the warnings and notes about it.
#[derive(Debug)]
pub struct Loaded {
    /// The valid configuration.
    pub config: Config,
    /// Warnings in the order of the checks.
    pub warnings: Vec<Finding>,
    /// Findings of [`Severity::Note`].
    pub notes: Vec<Finding>,
}

/// The result of the checks of the properties, which further checks can add to.
#[derive(Debug)]
pub struct CheckedConfig {
    /// The config, with defaults in place of invalid values. `None` if the file is unreadable or a
    /// broker's.
    pub config: Option<Config>,
    /// The findings, in the order of the checks.
    pub findings: Vec<Finding>,
    origins: PropertyOrigins,
    redaction: Redaction,
}

impl CheckedConfig {
    fn refused(finding: Finding, origins: PropertyOrigins, redaction: Redaction) -> Self {
        Self {
            config: None,
            findings: vec![finding],
            origins,
            redaction,
        }
    }

    /// Ends the checks: drops the findings that only follow from a failed config provider, adds to
    /// the others where their property is set, and hides secrets from malformed lines. No finding
    /// may be printed before this call.
    ///
    /// # Errors
    ///
    /// All findings, warnings included, when at least one of them refuses.
    pub fn finish(self) -> Result<Loaded, Vec<Finding>> {
        let mut findings = self.findings;
        if let Some(config) = &self.config {
            unresolved::drop_consequences(&mut findings, config);
        }
        self.origins.locate(&mut findings);
        self.redaction.apply(&mut findings);

        let is_refused = findings.iter().any(Finding::refuses);
        let config = match self.config {
            Some(config) if !is_refused => config,
            _ => return Err(findings),
        };

        let is_note = |finding: &Finding| finding.severity == Severity::Note;
        let (notes, warnings) = findings.into_iter().partition(is_note);
        Ok(Loaded {
            config,
            warnings,
            notes,
        })
    }
}

/// Reads the file at `path` with `overrides` (each `key=value`) over it, to run a controller.
///
/// # Errors
///
/// All findings, warnings included, when at least one of them refuses.
pub fn load(path: &Path, overrides: &[String]) -> Result<Loaded, Vec<Finding>> {
    load_for(Purpose::Start, path, overrides)
}

/// Reads and checks the file at `path` with `overrides` over it. `purpose` decides whether configs
/// that kraftd does not support are errors.
///
/// # Errors
///
/// All findings, warnings included, when at least one of them refuses.
pub fn load_for(
    purpose: Purpose,
    path: &Path,
    overrides: &[String],
) -> Result<Loaded, Vec<Finding>> {
    review(purpose, path, &Override::parse(overrides, None)).finish()
}

/// Checks the properties of the file at `path`, with `overrides` over it.
#[must_use]
pub fn review(purpose: Purpose, path: &Path, overrides: &[Override]) -> CheckedConfig {
    let mut source = match Source::read(Some(path), overrides) {
        Ok(source) => source,
        Err(finding) => {
            return CheckedConfig::refused(
                finding,
                PropertyOrigins::default(),
                Redaction::default(),
            );
        }
    };
    let broken_line = source.broken_line.take();
    let mut reviewed = review_source(purpose, source, Environment::of_process());

    if let Some(warning) = broken_line {
        // An unknown key may be the rest of the broken value, such as a password.
        reviewed.findings.retain(|finding| {
            let is_known = finding.value.is_some() || keys::find_prefixed(&finding.key).is_some();
            is_known || finding.severity != Severity::Warning
        });
        reviewed.findings.insert(0, warning);
    }
    reviewed
}

/// Reads the values of any properties file, also that of a client or a broker. It applies
/// `overrides` and the config providers, and validates nothing else.
///
/// # Errors
///
/// The file cannot be read, or a provider fails.
pub fn read_texts(
    path: Option<&Path>,
    overrides: &[String],
) -> Result<(BTreeMap<String, String>, Provided), Vec<Finding>> {
    let source = Source::read(path, &Override::parse(overrides, None));
    let source = source.map_err(|finding| vec![finding])?;
    let source = source.resolve(Vec::new())?;

    let provided = Provided::of(&source.pairs);
    let texts = source.pairs.into_iter();
    let texts = texts.map(|(key, entry)| (key, entry.text));
    Ok((texts.collect(), provided))
}

/// Checks properties that are in memory, and builds the config of a controller from them.
///
/// # Errors
///
/// All findings, warnings included, when at least one of them refuses.
pub fn of_texts(texts: BTreeMap<String, String>) -> Result<Loaded, Vec<Finding>> {
    let source = Source::of_pairs(texts.into_iter().collect(), &[]);
    review_source(Purpose::Start, source, Environment::of_process()).finish()
}

/// Reads `process.roles` from a `server.properties`, even if its other configs are invalid.
///
/// # Errors
/// Why the file cannot be read.
pub fn read_roles(path: &Path, overrides: &[String]) -> Result<Vec<String>, Finding> {
    let mut pairs = Source::read(Some(path), &Override::parse(overrides, None))?.pairs;
    pairs.retain(|key, _| key == ROLES || key.starts_with(providers::PROVIDERS));
    providers::resolve(&mut pairs, Environment::of_process());

    let roles = pairs.get(ROLES).map_or("", |entry| &entry.text);
    Ok(keys::split_list(roles))
}

fn review_source(
    purpose: Purpose,
    mut source: Source,
    environment: Environment<'_>,
) -> CheckedConfig {
    let origins = std::mem::take(&mut source.origins);
    let redaction = std::mem::take(&mut source.redaction);
    let joined_secrets = std::mem::take(&mut source.joined_secrets);
    let mut findings = providers::resolve(&mut source.pairs, environment);

    let drill_note = match purpose {
        Purpose::Start => drill::isolate(&mut source.pairs, &origins),
        Purpose::Storage => None,
    };
    let values = read_values(source, &mut findings);

    if purpose == Purpose::Start
        && let Some(finding) = checks::refuse_broker_config(&values)
    {
        // Report only that this is a broker's config: further findings would distract from that.
        return CheckedConfig::refused(finding, origins, redaction);
    }

    let mut unused_names = values.check_names(&mut findings);
    let mut facts = review::ConfigChecker::run(purpose, &values, &mut findings);
    unused_names.append(&mut facts.unused);
    findings.extend(unused::note(unused_names, &redaction));

    let is_java = jvm::command_line().is_some();
    let mut exporter = None;
    match drill_note {
        // A restore drill serves no metrics, because the exporter's port is the real controller's.
        Some(note) => findings.push(note),
        None => exporter = exporter::find(&values, jvm::options(), is_java, &mut findings),
    }
    values.provided().hide(&mut findings);

    if purpose == Purpose::Storage {
        for finding in &mut findings {
            if finding.severity == Severity::Unsupported {
                finding.severity = Severity::Warning;
            }
        }
    }

    // A value that was cut before a joined secret stays an error for `format` too, which would
    // otherwise create a directory with an unintended name.
    findings.splice(..0, joined_secrets);

    let config = Config {
        redaction: redaction.clone(),
        jaas_file: jaas::File::read(jvm::options()),
        exporter,
        ..assembly::build_config(&values, facts)
    };
    CheckedConfig {
        config: Some(config),
        findings,
        origins,
        redaction,
    }
}

fn read_values(source: Source, findings: &mut Vec<Finding>) -> values::Values {
    let mut pairs = source.pairs;
    findings.extend(kafka_3::drop_empty_values(&mut pairs));
    let values = values::Values::read(pairs, findings);
    values.check_required(findings);

    for key in source.duplicates {
        let rule = "is set more than once; the last value is used";
        let fix = "remove the other lines";
        findings.push(values.finding(Severity::Warning, &key, rule, fix));
    }
    values
}

#[cfg(test)]
mod manual;
#[cfg(test)]
mod tests;
