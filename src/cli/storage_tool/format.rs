//! `kraftd format`: formats the log directories of a node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{anyhow, bail};
use kraftd_config::access::explain;
use kraftd_config::{Config, Role};
use kraftd_core::records::{Record, VersionedRecord};
use kraftd_core::types::format::list;
use kraftd_core::types::ids::{base64url, is_reserved};
use kraftd_core::types::{MetadataVersion, NodeId, Uuid};
use kraftd_security::transport::wall_clock;
use kraftd_storage::directory::{PARTITION_DIR, random_id};
use kraftd_storage::fault::StorageFault;
use kraftd_storage::format::{self, FirstSnapshot};
use kraftd_storage::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use kraftd_storage::recovery::presence;
use rustix::fs::{Access, access};

use super::features::FeatureLevels;
use super::voters::{self, Voter};
use super::{FormatArgs, info, print, report, restore, scram};

/// 4.3-IV0, the highest level of the releases that read their first records only from
/// `bootstrap.checkpoint`. Like Kafka 4.4, this command writes them to the snapshot 0-0.
const LAST_WITH_BOOTSTRAP_FILE: MetadataVersion = MetadataVersion(30);

/// Formats the directories that are not formatted yet.
pub(crate) fn format(args: &FormatArgs) -> anyhow::Result<ExitCode> {
    let config = args.config.load(&[])?;
    let mut output = String::new();
    let warnings = run(args, &config, &mut output);

    // After an error, the output shows which directories were formatted before it.
    let code = print(&output);
    for warning in warnings? {
        report::eprint_plain(&format!("Warning: {warning}"));
    }
    Ok(code)
}

/// Formats for a start of kraftd: without the output and the warnings.
pub(crate) fn format_silently(args: &FormatArgs, overrides: &[String]) -> anyhow::Result<()> {
    run(args, &args.config.load(overrides)?, &mut String::new()).map(drop)
}

/// All that `format` will write. It is computed and validated before the first write.
struct FormatPlan {
    levels: FeatureLevels,
    records: Vec<VersionedRecord>,
    voters: Option<BTreeMap<NodeId, Voter>>,
    /// The id of the metadata log directory.
    metadata_directory: Uuid,
}

/// Formats the directories, and appends the text for stdout to `output`. Returns the warnings.
fn run(args: &FormatArgs, config: &Config, output: &mut String) -> anyhow::Result<Vec<String>> {
    let plan = plan(args, config)?;
    let Some(mut todo) = unformatted_dirs(args, config, output)? else {
        *output += "All of the log directories are already formatted.\n";
        warn_of_ignored_options(args, config);
        return Ok(Vec::new());
    };

    presence::check_placement(&config.metadata_log_dir, &config.log_dirs)
        .map_err(|fault| anyhow!("{fault} No directory was changed."))?;
    todo.iter()
        .try_for_each(|dir| check_creatable(dir, config))?;
    if todo.contains(&config.metadata_log_dir)
        && let Some(line) = restore_meta_properties(args, config)?
    {
        *output += &line;
        todo.retain(|dir| *dir != config.metadata_log_dir);
    }

    let mut warnings = Vec::new();
    if !todo.contains(&config.metadata_log_dir) {
        warn_of_ignored_options(args, config);
    } else if config.roles.contains(&Role::Controller) {
        warnings.extend(port_mismatch_warning(&plan, config));
        warnings.extend(older_java_warning(&plan));
    }
    if !todo.is_empty() {
        *output += &format!("Bootstrap metadata: {}\n", describe_bootstrap(&plan));
    }
    for dir in todo {
        *output += &formatting_message(&dir, config, &plan);
        format_dir(&dir, args, config, &plan)?;
    }
    Ok(warnings)
}

/// Warns if this voter's port differs from that in its config. As in Kafka, that is no error: a
/// proxy or NAT can map one port to the other.
fn port_mismatch_warning(plan: &FormatPlan, config: &Config) -> Option<String> {
    let id = config.node_id;
    let recorded = plan.voters.as_ref()?.get(&id)?.port;
    let own = config.advertised_listeners.first()?.port;
    (recorded != own).then(|| {
        format!(
            "--initial-controllers gives node {id} the port {recorded}, but its controller \
             listener has {own}. The other voters will connect to {recorded}. If that port is \
             wrong, format all voters again before their first start."
        )
    })
}

/// Warns that an older Java controller would not read the bootstrap records. A `metadata.version`
/// that its release supports suggests that it can use the directory.
fn older_java_warning(plan: &FormatPlan) -> Option<String> {
    let text = "a Java controller older than Kafka 4.4 would not read the initial feature levels \
                and SCRAM users from this directory. For such a controller, format with the \
                kafka-storage.sh of its own release.";
    (plan.levels.metadata_version <= LAST_WITH_BOOTSTRAP_FILE).then(|| text.to_owned())
}

/// Warns of options that shape only a new metadata directory, and were not applied. Kafka's tool
/// drops them silently.
fn warn_of_ignored_options(args: &FormatArgs, config: &Config) {
    let quorum = &args.quorum;
    let options = [
        ("--add-scram", !args.add_scram.is_empty()),
        ("--release-version", args.release_version.is_some()),
        ("--feature", !args.feature.is_empty()),
        ("--standalone", quorum.standalone),
        (
            "--initial-controllers",
            quorum.initial_controllers.is_some(),
        ),
        ("--no-initial-controllers", quorum.no_initial_controllers),
    ];

    let given = options.into_iter().filter(|(_, is_given)| *is_given);
    let names = list(given.map(|(name, _)| name));
    if !names.is_empty() {
        report::eprint_plain(&format!(
            "Not applied: {names}. {} is already formatted, and keeps its SCRAM users, features \
             and voters.",
            config.metadata_log_dir.display()
        ));
    }
}

/// Checks that this process can write to `dir`, or create it.
fn check_creatable(dir: &Path, config: &Config) -> anyhow::Result<()> {
    let partition = (dir == config.metadata_log_dir).then(|| dir.join(PARTITION_DIR));
    for path in [dir].into_iter().chain(partition.as_deref()) {
        let nearest = path
            .ancestors()
            .find(|above| above.symlink_metadata().is_ok());
        let nearest = nearest.unwrap_or_else(|| Path::new("."));

        let why = match access(nearest, Access::WRITE_OK | Access::EXEC_OK) {
            _ if !nearest.is_dir() => format!("{} is not a directory", nearest.display()),
            Err(error) => format!("{error}; {}", explain(nearest)),
            Ok(()) => continue,
        };
        let dir = dir.display();
        bail!("Unable to format {dir}: {why}. No directory was changed.");
    }
    Ok(())
}

/// Writes only `meta.properties` if the metadata directory has a log, and returns the output line.
/// New bootstrap records could change the voters or the kind of the quorum.
fn restore_meta_properties(
    args: &FormatArgs,
    config: &Config,
) -> Result<Option<String>, StorageFault> {
    let Some(log) = restore::find_log(&config.metadata_log_dir, args)? else {
        return Ok(None);
    };
    let (id, origin) = match restore::voter_directory_id(&log, config.node_id)? {
        Some(id) => (id, "from the voters record"),
        None => (random_id(), "new"),
    };

    let path = config.metadata_log_dir.join(META_PROPERTIES_FILE);
    MetaProperties::new(args.cluster_id.clone(), config.node_id, id).write(&path)?;

    let path = path.display();
    let id = base64url(id);
    Ok(Some(format!(
        "Restored {path} with directory.id={id} ({origin}). The metadata is unchanged.\n"
    )))
}

fn plan(args: &FormatArgs, config: &Config) -> anyhow::Result<FormatPlan> {
    let quorum = &args.quorum;
    let controller = config.roles.contains(&Role::Controller);
    let static_voters = !config.quorum.voters.is_empty();
    let names_voters = quorum.standalone || quorum.initial_controllers.is_some();
    let dynamic_flag = names_voters || quorum.no_initial_controllers;

    if quorum.standalone && !controller {
        bail!("You can only use --standalone on a controller.");
    }
    if controller && static_voters && names_voters {
        bail!(
            "You cannot specify controller.quorum.voters and format the node with \
             --initial-controllers or --standalone. If you want to use dynamic quorum, \
             please remove controller.quorum.voters and specify \
             controller.quorum.bootstrap.servers instead."
        );
    }
    if controller && !static_voters && !dynamic_flag {
        bail!(
            "Because controller.quorum.voters is not set on this controller, you must \
             specify one of the following: --standalone, --initial-controllers, or \
             --no-initial-controllers."
        );
    }

    let levels = FeatureLevels::of(
        args.release_version.as_deref(),
        &args.feature,
        config.unstable_features,
        dynamic_flag && !static_voters,
    )?;
    let mut records = levels.records();
    for credential in &args.add_scram {
        records.push(scram::record(credential)?);
    }
    if !args.add_scram.is_empty() && !levels.metadata_version.supports_scram() {
        bail!("SCRAM is only supported in metadata.version 3.5-IV2 or later.");
    }

    let mut plan = FormatPlan {
        levels,
        records,
        voters: None,
        metadata_directory: random_id(),
    };
    if quorum.standalone {
        let voter = voters::standalone(config, plan.metadata_directory)?;
        plan.voters = Some(BTreeMap::from([(config.node_id, voter)]));
    } else if let Some(text) = &quorum.initial_controllers {
        let voters = voters::parse(text)?;
        if let Some(own) = voters.get(&config.node_id) {
            plan.metadata_directory = own.directory;
        }
        plan.voters = Some(voters);
    }
    Ok(plan)
}

/// The directories to format; `None` if all are formatted.
fn unformatted_dirs(
    args: &FormatArgs,
    config: &Config,
    output: &mut String,
) -> anyhow::Result<Option<Vec<PathBuf>>> {
    let mut todo = Vec::new();
    let mut formatted = 0;
    for dir in info::directories(config) {
        let path = dir.join(META_PROPERTIES_FILE);
        match MetaProperties::read(&path) {
            Ok(None) if dir.exists() && !dir.is_dir() => *output += &unreadable_dir_message(&dir),
            Ok(None) => todo.push(dir),
            Ok(Some(_)) if !args.ignore_formatted => {
                // The first line is Kafka's, which scripts compare.
                let waived = restore::ignore_formatted_warning(&config.metadata_log_dir, args);
                let second_line = waived.map_or_else(String::new, |text| format!("\n{text}"));
                bail!(
                    "Log directory {} is already formatted. Use --ignore-formatted to ignore this \
                     directory and format the others.{second_line}",
                    dir.display()
                );
            }
            Ok(Some(meta)) => {
                check_identity(&dir, &path, &meta, args, config)?;
                formatted += 1;
            }
            Err(fault) => {
                *output += &unreadable_dir_message(&dir);
                report::eprint_plain(&fault.to_string());
            }
        }
    }

    match (todo.is_empty(), formatted) {
        (false, _) => Ok(Some(todo)),
        (true, 0) => bail!("No available log directories to format."),
        (true, _) => Ok(None),
    }
}

fn unreadable_dir_message(dir: &Path) -> String {
    format!(
        "I/O error trying to read log directory {}. Ignoring...\n",
        dir.display()
    )
}

/// Checks that a formatted directory belongs to the same node.
fn check_identity(
    dir: &Path,
    path: &Path,
    meta: &MetaProperties,
    args: &FormatArgs,
    config: &Config,
) -> anyhow::Result<()> {
    // Check for a ZooKeeper-mode directory, except in this node's other log directories: those have
    // no metadata log even after a finished migration.
    if dir == config.metadata_log_dir || meta.node_id != Some(config.node_id) {
        presence::check_not_of_zookeeper(dir)?;
    }

    if let Some(found) = &meta.cluster_id
        && *found != args.cluster_id
    {
        bail!(
            "Invalid cluster.id in: {}. Expected {}, but read {found}",
            path.display(),
            args.cluster_id
        );
    }

    if let Some(found) = meta.node_id.filter(|id| *id != config.node_id) {
        bail!(
            "Stored node id {found} doesn't match previous node id {} in {}. If you moved your \
             data, make sure your configured node id matches. If you intend to create a new node, \
             you should remove all data in your data directories.",
            config.node_id,
            path.display()
        );
    }

    if let Some(found) = meta.directory_id.filter(|id| is_reserved(*id)) {
        bail!(
            "Invalid reserved directory ID {} found in {}",
            base64url(found),
            dir.display()
        );
    }
    Ok(())
}

/// The output line about a directory before it is formatted.
fn formatting_message(dir: &Path, config: &Config, plan: &FormatPlan) -> String {
    let is_listed_voter = plan
        .voters
        .as_ref()
        .map(|voters| voters.contains_key(&config.node_id));
    let kind = match is_listed_voter {
        _ if *dir != config.metadata_log_dir => "data directory",
        Some(true) => "dynamic metadata voter directory",
        Some(false) => "dynamic metadata directory",
        None => "metadata directory",
    };

    let level = plan.levels.metadata_version.name();
    format!(
        "Formatting {kind} {} with metadata.version {level}.\n",
        dir.display()
    )
}

fn format_dir(
    dir: &Path,
    args: &FormatArgs,
    config: &Config,
    plan: &FormatPlan,
) -> anyhow::Result<()> {
    let is_metadata_dir = *dir == config.metadata_log_dir;
    let id = if is_metadata_dir {
        plan.metadata_directory
    } else {
        random_id()
    };

    let listener = config.controller_listener_names.first();
    let control = if plan.levels.is_dynamic {
        voters::control_records(plan.voters.as_ref(), listener.map_or("", String::as_str))
    } else {
        Vec::new()
    };
    let has_snapshot = is_metadata_dir && config.roles.contains(&Role::Controller);
    let snapshot = has_snapshot.then(|| FirstSnapshot {
        time: wall_clock(),
        control_records: &control,
        records: &plan.records,
    });

    let identity = MetaProperties::new(args.cluster_id.clone(), config.node_id, id);
    Ok(format::write(dir, &identity, snapshot)?)
}

/// The bootstrap records in Java's format, which scripts may parse.
fn describe_bootstrap(plan: &FormatPlan) -> String {
    let records = plan.records.iter().map(|versioned| {
        let record = describe_record(&versioned.record);
        let version = versioned.version;
        format!("ApiMessageAndVersion({record} at version {version})")
    });
    format!(
        "BootstrapMetadata(records=[{}], metadataVersionLevel={}, source=format command)",
        list(records),
        plan.levels.metadata_version.level()
    )
}

/// A record as Kafka's tool prints it, but without the SCRAM keys: this output often ends in a log.
fn describe_record(record: &Record) -> String {
    match record {
        Record::FeatureLevel(record) => format!(
            "FeatureLevelRecord(name='{}', featureLevel={})",
            record.name, record.feature_level
        ),
        Record::UserScramCredential(record) => format!(
            "UserScramCredentialRecord(name='{}', mechanism={}, salt=[hidden], \
             storedKey=[hidden], serverKey=[hidden], iterations={})",
            record.name, record.mechanism, record.iterations
        ),
        other => other.record_type().name.to_owned(),
    }
}
