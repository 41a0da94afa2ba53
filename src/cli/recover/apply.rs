//! `kraftd apply`: installs on one node the folder that `move` or `recover` has written for it.
//!
//! All checks come before the first change. The command can be repeated, also after an
//! interruption.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, bail};
use clap::Args;
use kraftd_config::HostPort;
use kraftd_config::moved::{AUTHORIZER, NodeFile, ROLES, SERVERS, VOTERS};
use kraftd_core::types::format::list;
use kraftd_core::types::{NodeId, OneLine};
use kraftd_storage::MetaProperties;
use kraftd_storage::backup::files::Owner;
use kraftd_storage::backup::replace::Replacement;
use kraftd_storage::backup::staged::NewConfigFile;
use kraftd_storage::formats::meta_properties::META_PROPERTIES_FILE;
use kraftd_storage::formats::origin_file::LogOrigin;
use kraftd_storage::fs::lock;
use kraftd_storage::listing::PARTITION_DIR;
use rustix::process::geteuid;

use super::folder::{NodeFolder, is_log_untouched};
use super::risks::{self, Risk};
use super::running::{NewQuorum, RunningNodeSearch};
use super::{drill, ports};
use crate::cli::{past, path, report, timeout, verified};
use crate::inspection::source::origin::Origin;
use crate::inspection::source::past::ReplayedImage;
use crate::runtime::check_authorizer;

/// Arguments of `apply`.
#[derive(Debug, Args)]
pub(in crate::cli) struct ApplyArgs {
    /// The directory that `move` or `recover` wrote for this node, such as NEW_DIR/node-11.
    #[arg(value_name = "FOLDER", value_parser = path::parser())]
    folder: PathBuf,
    /// The node's server.properties. A server.properties in FOLDER replaces this file.
    #[arg(value_name = "FILE", value_parser = path::parser())]
    config: PathBuf,
    /// Continue even if FOLDER lacks newer metadata changes. The command warns of them.
    #[arg(long)]
    accept_loss: bool,
    /// Continue although this open port cannot be identified, because it is no broker or old voter.
    /// May be repeated.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address)]
    ignore_port: Vec<HostPort>,
}

fn parse_address(text: &str) -> anyhow::Result<HostPort> {
    HostPort::parse(text).context("write HOST:PORT, as the refusal of this command prints it")
}

/// The node on which the folder is installed: its current log directory, and the
/// `server.properties` that it will have afterwards.
struct TargetNode<'a> {
    id: NodeId,
    /// The folder's `server.properties`, or else the node's current one.
    config: &'a NodeFile,
    /// The node's metadata log directory.
    dir: PathBuf,
    /// The `meta.properties` in that directory, or `None` if the directory is not formatted.
    meta_properties: Option<MetaProperties>,
    /// The metadata in the node's current log, or `None` if that log is missing or unreadable.
    current_metadata: Option<ReplayedImage>,
}

pub(in crate::cli) fn run(args: &ApplyArgs) -> anyhow::Result<ExitCode> {
    let folder = NodeFolder::read(&args.folder)?;
    let current_config = args.config.exists().then(|| NodeFile::read(&args.config));
    let current_config = current_config.transpose()?.map(NodeFile::resolved);
    let node = TargetNode::read(&folder, current_config.as_ref(), &args.config)?;

    if folder.is_drill() {
        drill::check_node(node.config)?;
    } else {
        node.check_config(&folder)?;
        node.check_identity(&folder)?;
    }
    let owner = node.required_file_owner()?;

    let is_in_use = node.dir.exists() && lock::is_held(&node.dir)?;
    let has_new_log = node.has_log_from(&folder);

    // Decide whether to replace `server.properties`. If an earlier `kraftd apply` has installed the
    // log, the operator may have edited the file since then. In that case compare only the roles
    // and the quorum's addresses, so that other edits stay.
    let quorum_config_keys = [ROLES, VOTERS, SERVERS];
    let is_up_to_date = |new: &NodeFile, old: &NodeFile| {
        if has_new_log {
            quorum_config_keys
                .iter()
                .all(|key| old.get(key) == new.get(key))
        } else {
            old.bytes() == new.bytes()
        }
    };
    let new_config = folder.config.as_ref().filter(|new| {
        !current_config
            .as_ref()
            .is_some_and(|old| is_up_to_date(new, old))
    });

    // A repeated run succeeds even after the node has started, if nothing is left to change.
    let id = node.id;
    if is_in_use && has_new_log && new_config.is_none() {
        let line = format!(
            "Node {id} is already running with the metadata log from this folder. Nothing was \
             changed."
        );
        return Ok(report::print_lines(|out| writeln!(out, "{line}")));
    }
    if is_in_use {
        bail!("{} is in use: stop node {id} first", node.dir.display());
    }
    // A drill replaces no real log, and must not contact the real nodes that its config lists.
    if !has_new_log && !folder.is_drill() {
        let mut risks = node.metadata_risks(&folder);
        let ignored_ports = &args.ignore_port;
        risks.extend(node.running_node_risks(&folder, current_config.as_ref(), ignored_ports)?);
        risks::refuse_or_warn(risks, args.accept_loss)?;
    }

    let config_to_write = new_config.map(|new| NewConfigFile {
        bytes: new.bytes(),
        has_new_secret: current_config
            .as_ref()
            .is_some_and(|old| new.adds_secret_to(old)),
    });
    timeout::disable();
    let mut lines = node.write(&folder, &args.config, config_to_write, owner)?;

    let reverted_keys = new_config
        .zip(current_config.as_ref())
        .map(|(new, old)| new.reverts(old));
    if let Some(keys) = reverted_keys.filter(|keys| !keys.is_empty()) {
        lines.push(format!(
            "Warning: the old server.properties had different values for {}. Check these configs \
             before you start the node.",
            list(keys)
        ));
    }
    if node.meta_properties.is_none()
        && owner.is_some_and(|owner| owner.user == 0)
        && geteuid().is_root()
    {
        lines.push(
            "The new files belong to root: chown them to the user that runs the node.".into(),
        );
    }
    lines.push(if folder.is_drill() {
        "Start the drill with this config. The cluster can keep running.".to_owned()
    } else {
        format!("Start node {id} once every new folder has been applied.")
    });
    let text = String::from_iter(lines.iter().map(|line| format!("{}\n", OneLine(line))));
    Ok(report::print_text(0, &text))
}

impl<'a> TargetNode<'a> {
    /// Finds the node's log directory and reads it. Rejects a `server.properties` that does not
    /// belong to the folder's node.
    fn read(
        folder: &'a NodeFolder<'_>,
        current_config: Option<&'a NodeFile>,
        path: &Path,
    ) -> anyhow::Result<Self> {
        let config_name = path.display();
        let file = folder.config.as_ref().or(current_config).with_context(|| {
            format!("{config_name} does not exist: pass the node's server.properties")
        })?;
        let id = file.id()?;
        if let Some(other_id) = current_config
            .map(NodeFile::id)
            .transpose()?
            .filter(|other_id| *other_id != id)
        {
            bail!(
                "{config_name} is the config of node {other_id}, but the folder is for node {id}: \
                 pass the FOLDER and the server.properties of the same node. If {config_name} is a \
                 leftover that no node uses, move it away, and this command writes a new one"
            );
        }

        let dir = file.directories().into_iter().next().unwrap_or_default();
        if !dir.is_absolute() && !dir.exists() || dir.to_string_lossy().contains("${") {
            bail!(
                "cannot resolve the log directory {} of node {id}: run this command in the node's \
                 working directory, and with its environment variables",
                dir.display()
            );
        }

        // A broker keeps its partitions, so its log directories must stay the same.
        let is_same_broker =
            |old: &NodeFile| old.is_broker() && old.directories() == file.directories();
        if file.is_broker() && !current_config.is_some_and(is_same_broker) {
            bail!(
                "{config_name} is not the current config of broker {id}, whose log directory is \
                 {}: pass the server.properties that this broker starts with",
                dir.display()
            );
        }

        let mut parents = dir.ancestors().skip(1);
        if let Some(outer_dir) = parents.find(|path| path.join(META_PROPERTIES_FILE).exists()) {
            let inner_name = dir.display();
            let outer_name = outer_dir.display();
            bail!(
                "{inner_name} lies inside the log directory {outer_name}: choose another metadata \
                 log directory for this node"
            );
        }

        let identity = MetaProperties::read(&dir.join(META_PROPERTIES_FILE))?;

        // An unreadable log only causes a note, because a damaged log may be the reason for the
        // recovery.
        let load_metadata = || past::load(&Origin::Files(dir.clone()), None);
        let load_result = dir.join(PARTITION_DIR).exists().then(load_metadata);
        let past = load_result.transpose().unwrap_or_else(|why| {
            report::note(&format!(
                "cannot read the node's current metadata log to compare it with the new one: {why}"
            ));
            None
        });
        Ok(Self {
            id,
            config: file,
            dir,
            meta_properties: identity,
            current_metadata: past,
        })
    }

    /// Checks that `server.properties` gives the node the role and the voters of the new quorum.
    fn check_config(&self, folder: &NodeFolder<'_>) -> anyhow::Result<()> {
        let id = self.id;
        let config_name = self.config.path.display();
        let voter_ids = Vec::from_iter(folder.quorum.voters.iter().map(|voter| voter.key.id));
        let is_voter = folder.voter_key(id).is_some();
        if is_voter != self.config.is_controller() {
            let action = if is_voter { "add" } else { "remove" };
            bail!(
                "the new voters are {}, and {config_name} is the config of node {id}: pass another \
                 server.properties, or {action} the controller role in {ROLES}",
                list(voter_ids)
            );
        }
        if is_voter && folder.meta_properties.node_id != Some(id) {
            let folder_name = folder.path.display();
            bail!(
                "{folder_name} is not the folder of voter {id}: pass the directory that `kraftd \
                 move` or `kraftd recover` wrote for this node"
            );
        }

        let static_voter_ids = Vec::from_iter(self.config.static_voters().into_keys());
        // A value with a config provider's `${...}` variable is not resolved here, so it cannot be
        // compared with the new voters.
        let has_variable = self
            .config
            .get(VOTERS)
            .is_some_and(|text| text.contains("${"));
        if folder.quorum.is_static() && static_voter_ids != voter_ids && !has_variable {
            bail!(
                "list the new voters {} in {VOTERS} of {config_name} first",
                list(voter_ids)
            );
        }

        if is_voter
            && let Some(warning) =
                check_authorizer(&folder.metadata.image, self.config.get(AUTHORIZER))?
        {
            report::note(&format!("warning: {warning}"));
        }
        Ok(())
    }

    /// Checks that the log directory belongs to this node and this cluster.
    fn check_identity(&self, folder: &NodeFolder<'_>) -> anyhow::Result<()> {
        let id = self.id;
        let dir = self.dir.display();
        let Some(identity) = &self.meta_properties else {
            // The directory is not formatted, which is fine only for a controller. If the folder's
            // `server.properties` also makes the node a broker, its existing directory is needed,
            // because a broker must keep its partitions.
            if self.config.is_controller() && (folder.config.is_none() || !self.config.is_broker())
            {
                return Ok(());
            }
            bail!(
                "{dir} has no {META_PROPERTIES_FILE}: run this command on the machine of broker \
                 {id}, with its disks"
            );
        };
        if identity.node_id != Some(id) || identity.cluster_id != folder.meta_properties.cluster_id
        {
            bail!(
                "{dir} belongs to another node or cluster: its {META_PROPERTIES_FILE} must have \
                 node.id={id} and the same cluster.id as the meta.properties in the FOLDER \
                 argument. Compare the two files, and give this node a directory of its own"
            );
        }

        // A broker keeps its directory id, so a dynamic voter set must list it with that id.
        let is_directory_id_listed = folder.quorum.is_static()
            || folder
                .voter_key(id)
                .is_none_or(|key| identity.directory_id == Some(key.directory));
        if self.config.is_broker() && !is_directory_id_listed {
            bail!(
                "broker {id} must keep the directory id of {dir}, but the new voter set has a \
                 different directory id for this broker. Run `kraftd move` again, and include the \
                 brokers' log directories. If you used `kraftd recover`, choose a voter that is \
                 not a broker"
            );
        }
        Ok(())
    }

    /// Returns the user who must own the new files, so that the node can read them. Only root can
    /// write files for another user.
    fn required_file_owner(&self) -> anyhow::Result<Option<Owner>> {
        let log_dir = self.dir.join(PARTITION_DIR);
        let owner = Owner::of(&log_dir);
        let current_user = geteuid();
        match owner.filter(|owner| log_dir.exists() && owner.user != current_user.as_raw()) {
            Some(other_owner) if !current_user.is_root() => bail!(
                "{} belongs to the user {}: run this command as that user, or as root",
                self.dir.display(),
                other_owner.user
            ),
            _ => Ok(owner),
        }
    }

    /// Whether the node's log is the folder's log, or continues it.
    ///
    /// There is one exception, in a static quorum: the node is now only a broker, but its log shows
    /// it as a registered controller. The node may then have been started with its old
    /// `server.properties`, and have led a separate quorum on that log.
    fn has_log_from(&self, folder: &NodeFolder<'_>) -> bool {
        let may_have_forked = |past: &ReplayedImage| {
            let was_controller = past.image.controllers().contains_key(&self.id);
            was_controller && folder.quorum.is_static() && !self.config.is_controller()
        };
        LogOrigin::read(&self.dir.join(PARTITION_DIR))
            .is_ok_and(|origin| origin == Some(folder.log_origin))
            && !self.current_metadata.as_ref().is_some_and(may_have_forked)
    }

    /// The metadata that is lost by replacing the node's log.
    fn metadata_risks(&self, folder: &NodeFolder<'_>) -> Vec<Risk> {
        let mut risks = Vec::new();
        if let Some(past) = &self.current_metadata
            && let Some(lost_metadata) = folder.describe_missing(&self.dir, past)
        {
            risks.push(Risk::NewerLog {
                node: self.id,
                dir: self.dir.clone(),
                lost: lost_metadata,
            });
        }
        // `recover --compare` has noted in the folder that a newer copy exists.
        if folder.log_origin.is_source_behind {
            risks.push(Risk::NewerCopy);
        }
        risks
    }

    /// The old voters and the brokers that are or may be running.
    fn running_node_risks(
        &self,
        folder: &NodeFolder<'_>,
        current_config: Option<&NodeFile>,
        ignored_ports: &[HostPort],
    ) -> anyhow::Result<Vec<Risk>> {
        let listeners = self.config.controller_listeners();
        let listener = listeners.first().map(String::as_str);

        let mut images = vec![&folder.metadata.image];
        let mut controllers = ports::of_controllers(&folder.quorum.voters, images[0], listener);
        controllers.extend(ports::of_config(self.config));

        // Only the node's current files name the voters that the new quorum lacks. And a folder
        // that comes from a backup lacks the brokers that have joined or moved since.
        controllers.extend(current_config.into_iter().flat_map(ports::of_config));
        if let Some(past) = &self.current_metadata {
            let old_quorum = verified::read_quorum(&Origin::Files(self.dir.clone()), past);
            let old_voters = old_quorum.map(|quorum| quorum.voters).unwrap_or_default();
            controllers.extend(ports::of_controllers(&old_voters, &past.image, listener));
            images.push(&past.image);
        }

        // The last entry for an address counts, so an id replaces `NodeId::NONE`.
        controllers.sort();
        let controller_ports = controllers.into_iter().map(|(id, address)| (address, id));

        let cluster_id = folder.meta_properties.cluster_id.as_deref();
        let search = RunningNodeSearch {
            config: self.config,
            new_quorum: NewQuorum {
                cluster_id: verified::cluster_id(cluster_id, None)?,
                initial_snapshot_id: folder.log_origin.initial_snapshot_id,
            },
            controller_ports: controller_ports.collect(),
            broker_ports: ports::broker_listeners(&images),
            ignored_ports,
        };
        search.run()
    }

    /// Replaces the node's log, `meta.properties` and `server.properties` as far as necessary.
    /// Returns the lines that tell the operator what was changed.
    fn write(
        &self,
        folder: &NodeFolder<'_>,
        config: &Path,
        file: Option<NewConfigFile>,
        owner: Option<Owner>,
    ) -> anyhow::Result<Vec<String>> {
        let config_path = config
            .canonicalize()
            .or_else(|_| std::path::absolute(config));
        let config_path = config_path.with_context(|| config.display().to_string())?;

        let new_log_dir = folder.path.join(PARTITION_DIR);
        let has_new_log = self.has_log_from(folder);
        let has_run_on_new_log = has_new_log
            && !self
                .current_metadata
                .as_ref()
                .is_some_and(|past| is_log_untouched(past, folder.log_origin));
        // Partitions refer to a broker's directory by its id, so a broker keeps its
        // `meta.properties`.
        let keeps_identity =
            self.meta_properties.is_some() && (self.config.is_broker() || has_run_on_new_log);
        let replacement = Replacement {
            root: &self.dir,
            config_path: &config_path,
            owner,
            new_log_dir: (!has_new_log).then_some(&new_log_dir),
            // A Kafka 3.9 broker that was started with its old `server.properties` has held
            // elections, and would then ignore every leader of an earlier epoch. So delete its
            // stored vote, which is safe because it is not a voter.
            deletes_quorum_state: has_new_log && !self.config.is_controller(),
            new_meta_properties: (!keeps_identity).then_some(&folder.meta_properties),
            new_config: file,
        };
        let saved_paths = replacement.write()?;

        let dir = self.dir.display();
        let config_name = config_path.display();
        let mut lines = vec![if has_new_log {
            format!("{dir} has the new log already.")
        } else {
            format!("{dir} has the new log.")
        }];
        let saved_logs = list(saved_paths.logs.iter().map(|path| path.display()));
        match saved_paths.logs.len() {
            0 => {}
            1 => lines.push(format!("The old log is in {saved_logs}.")),
            _ => lines.push(format!(
                "The old log and the leftovers of an interrupted run are in {saved_logs}."
            )),
        }
        if replacement.new_config.is_some() {
            let mut line = format!("{config_name} has the new config.");
            if let Some(old) = saved_paths.config_copy {
                line += &format!(" The old one is saved as {}.", old.display());
            }
            lines.push(line);
        }
        Ok(lines)
    }
}
