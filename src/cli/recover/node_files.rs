//! The `server.properties` that `kraftd move` reads, checks and writes.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};
use kraftd_config::Finding;
use kraftd_config::moved::{self, AUTHORIZER, Checked, Derived, Files, NodeFile, Override, Target};
use kraftd_core::raft::VoterNode;
use kraftd_core::types::format::list;
use kraftd_core::types::{NodeId, OneLine};
use kraftd_storage::MetaProperties;
use kraftd_storage::backup::files::{copy_log, create_private_dirs, write_private};
use kraftd_storage::backup::rebuild::Quorum;
use kraftd_storage::formats::meta_properties::META_PROPERTIES_FILE;
use kraftd_storage::listing::PARTITION_DIR;

use super::content::{NewQuorumPlan, voter_ids};
use super::copies::LogCopy;
use super::folder::CONFIG_FILE_NAME;
use super::ports;
use crate::cli::report;
use crate::runtime;

/// Reads the files of `--config`, by node id. Rejects two files with the same id.
pub(super) fn read(paths: &[PathBuf]) -> anyhow::Result<Files> {
    let mut files = Files::new();
    for path in paths {
        if path.is_dir() {
            let name = path.display();
            bail!(
                "{name} is a directory, but --config takes files: pass the log directories before \
                 --config"
            );
        }

        let file = NodeFile::read(path)?;
        let id = file.id()?;
        if let Some(previous_file) = files
            .insert(id, file)
            .filter(|previous_file| previous_file.path != *path)
        {
            let first_path = previous_file.path.display();
            let second_path = path.display();
            bail!("{first_path} and {second_path} both have node.id={id}");
        }
    }
    Ok(files)
}

/// The current quorum, as far as the `server.properties` files show it.
pub(super) fn current_quorum(files: &Files) -> Quorum {
    let mut voters = BTreeMap::new();
    let mut is_static = false;
    for (id, file) in files.iter().filter(|(_, file)| file.is_controller()) {
        let mut listeners = file.controller_listeners().into_iter();
        let listener = listeners.next().unwrap_or_default();

        // A controller's file gives its own address. In a static quorum, it also lists all other
        // voters.
        let static_voters = file.static_voters();
        is_static |= !static_voters.is_empty();
        let static_voters = static_voters
            .into_iter()
            .map(|(id, address)| (id, Some(address)));
        for (id, address) in static_voters.chain([(*id, file.controller_address())]) {
            let mut voter = VoterNode::without_address(id);
            voter
                .endpoints
                .extend(address.map(|address| (listener.clone(), address.host, address.port)));
            voters.insert(id, voter);
        }
    }

    Quorum {
        kraft_version: u16::from(!is_static),
        voters: voters.into_values().collect(),
        ..Quorum::default()
    }
}

/// The new `server.properties` of all nodes that have a role after the move, with the results of
/// their checks.
pub(super) struct NewConfigFiles<'a> {
    old_files: &'a Files,
    nodes: Vec<Derived<'a>>,
    /// The warnings about each node's file, and the errors that may exist only on this machine,
    /// such as a missing keystore.
    findings: BTreeMap<NodeId, Vec<Finding>>,
}

impl<'a> NewConfigFiles<'a> {
    /// Derives the new files for a plan, and checks them against the plan's metadata.
    pub(super) fn of_plan(
        old_files: &'a Files,
        plan: &NewQuorumPlan,
        overrides: &[Override],
    ) -> anyhow::Result<Self> {
        let image = &plan.kept_metadata.image;
        let old_voter_ids = voter_ids(&plan.old_quorum);
        let new_voter_ids = voter_ids(&plan.new_quorum);

        // A new voter's config is derived from an old voter's file, and also from its own file if
        // it is a broker. So check that those files were passed.
        let mut brokers_without_file = Vec::from_iter(image.brokers().keys().copied());
        brokers_without_file.retain(|id| !old_files.get(id).is_some_and(NodeFile::is_broker));
        let is_new_voter = |id: &&NodeId| new_voter_ids.contains(id);
        if let Some(id) = brokers_without_file.iter().find(is_new_voter) {
            bail!("voter {id} is a broker: also pass its server.properties with --config");
        }
        let mut files = old_files.iter();
        if !files.any(|(id, file)| file.is_controller() && old_voter_ids.contains(id)) {
            bail!(
                "no file in --config belongs to an old voter: pass the current server.properties \
                 of all nodes"
            );
        }

        let new_files = Self::derive(old_files, &plan.new_quorum, overrides)?;
        let nodes = new_files.nodes.iter();
        for node in nodes.filter(|node| node.file.is_controller()) {
            let warning = runtime::check_authorizer(image, node.file.get(AUTHORIZER))
                .map_err(|why| anyhow!("node {}: {why:#}. Use --override for that", node.id))?;
            if let Some(warning) = warning {
                report::note(&format!("warning: node {}: {warning}", node.id));
            }
        }
        if !brokers_without_file.is_empty() {
            report::note(&format!(
                "warning: --config lacks the server.properties of these brokers, so they get no \
                 folder under --to: {}. If the brokers still exist, repeat this command with their \
                 server.properties in --config",
                list(brokers_without_file)
            ));
        }
        Ok(new_files)
    }

    /// Derives the new files from the old ones, and runs on each file the checks that its node
    /// would run at startup.
    pub(super) fn derive(
        old_files: &'a Files,
        new_quorum: &Quorum,
        overrides: &[Override],
    ) -> anyhow::Result<Self> {
        let current_voters = current_quorum(old_files).voters;
        // Use each voter's address in the new quorum. If it has none there, it keeps its address
        // from the current files.
        let mut voters = BTreeMap::new();
        for id in new_quorum.voters.iter().map(|voter| voter.key.id) {
            let mut addresses =
                ports::of_voters(&new_quorum.voters).chain(ports::of_voters(&current_voters));
            let (_, address) = addresses.find(|(owner, _)| *owner == id).with_context(|| {
                format!("voter {id} has no known address: write {id}@HOST:PORT in --voters")
            })?;
            voters.insert(id, address);
        }

        let target = Target {
            voters,
            is_static: new_quorum.is_static(),
            overrides,
        };
        let nodes = moved::derive(old_files, &target)?;

        let mut findings = BTreeMap::new();
        for node in &nodes {
            let node_findings =
                match moved::check(node).map_err(|errors| invalid_config_error(node, &errors))? {
                    Checked::Controller(config, mut warnings) => {
                        let errors = runtime::secure(&config).err().unwrap_or_default();
                        warnings.extend(errors.into_iter().filter(Finding::refuses));
                        warnings
                    }
                    Checked::Other(findings) => findings,
                };
            findings.insert(node.id, node_findings);
        }
        moved::check_apart(&nodes)?;
        Ok(Self {
            old_files,
            nodes,
            findings,
        })
    }

    /// The ids of the nodes that get a new file.
    pub(super) fn ids(&self) -> BTreeSet<NodeId> {
        BTreeSet::from_iter(self.nodes.iter().map(|node| node.id))
    }

    /// Writes each node's new file into its folder. The files can hold secrets, so only the owner
    /// can read them.
    pub(super) fn write(&self, plan: &NewQuorumPlan, root: &Path) -> anyhow::Result<()> {
        for node in &self.nodes {
            let dir = plan.directory_in(root, node.id);
            create_private_dirs(&dir, None)?;

            // Write a temporary file and rename it, so that `kraftd apply` never finds a partial
            // file.
            let file = dir.join(CONFIG_FILE_NAME);
            let draft = file.with_added_extension("part");
            write_private(&draft, &node.file.bytes(), || Ok(()))?;
            std::fs::rename(draft, &file)
                .with_context(|| format!("cannot write {}", file.display()))?;
        }
        Ok(())
    }

    /// Gives each node that is only a broker a copy of the new log. With an empty log, the node
    /// could form an empty cluster if it were started with its old `server.properties`.
    pub(super) fn copy_logs(
        &self,
        plan: &NewQuorumPlan,
        root: &Path,
        copies: &[LogCopy<'_>],
    ) -> anyhow::Result<()> {
        let voters = &plan.new_quorum.voters;
        let first_voter = voters.first().context("the quorum has no voter")?;
        let new_log_dir = plan
            .directory_in(root, first_voter.key.id)
            .join(PARTITION_DIR);
        for node in self.nodes.iter().filter(|node| !node.file.is_controller()) {
            let dir = plan.directory_in(root, node.id);
            copy_log(&new_log_dir, &dir.join(PARTITION_DIR), None)?;

            // The broker keeps its directory id, if its directory was passed.
            let own_copy = copies.iter().find(|copy| copy.owner.id == node.id);
            let directory_id = own_copy.map(|copy| copy.owner.directory);
            let identity = MetaProperties {
                version: 1,
                cluster_id: Some(plan.cluster_id.clone()),
                node_id: Some(node.id),
                directory_id: directory_id.filter(|id| !id.is_nil()),
            };
            identity.write(&dir.join(META_PROPERTIES_FILE))?;
        }
        Ok(())
    }

    /// Prints what changes in each node's file, and the findings of the checks.
    pub(super) fn print(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut omitted_controller_keys = BTreeSet::new();
        for node in &self.nodes {
            let voter_file = node.voter.filter(|voter| voter.path != node.base.path);
            let source_files = [Some(node.base), voter_file].into_iter().flatten();
            let paths = Vec::from_iter(source_files.map(|file| file.path.display().to_string()));
            let paths = paths.join(" and ");
            writeln!(out, "Node {}, from {}:", node.id, OneLine(&paths))?;

            for change in node.changes() {
                writeln!(out, "  {}", OneLine(&change))?;
            }
            match node.dropped() {
                keys if !node.file.is_broker() => omitted_controller_keys.extend(keys),
                keys if keys.is_empty() => {}
                keys => writeln!(out, "  omitted configs: {}", OneLine(&list(keys)))?,
            }

            for finding in &self.findings[&node.id] {
                let kind = if finding.refuses() {
                    "fails on this machine"
                } else {
                    "warning"
                };
                writeln!(out, "  {kind}: {}", OneLine(&finding.to_string()))?;
            }
            if node.file.is_broker() && node.file.is_controller() {
                writeln!(
                    out,
                    "  This is a combined node, which needs Apache Kafka: kraftd cannot run a \
                     broker."
                )?;
            }
        }

        if !omitted_controller_keys.is_empty() {
            let keys = OneLine(&list(omitted_controller_keys)).to_string();
            writeln!(
                out,
                "\nThe controllers inherit all other configs, except: {keys}"
            )?;
        }

        let differences = moved::differences(self.old_files);
        if !differences.is_empty() {
            writeln!(
                out,
                "\nThese configs differ between the old voters. Each new voter takes the value \
                 from the server.properties listed for it above:"
            )?;
        }
        differences
            .iter()
            .try_for_each(|line| writeln!(out, "  {}", OneLine(line)))
    }

    /// The closing message for the operator, which says whether the nodes can start with the new
    /// files.
    pub(super) fn verdict(&self) -> String {
        let mut voters_without_file = voter_ids(&current_quorum(self.old_files));
        voters_without_file.retain(|id| !self.old_files.contains_key(id));

        let failing_nodes = self
            .findings
            .iter()
            .filter(|(_, findings)| findings.iter().any(Finding::refuses));
        let failing_node_ids = Vec::from_iter(failing_nodes.map(|(id, _)| id));
        let has_warnings = self.findings.values().any(|findings| !findings.is_empty());

        if !failing_node_ids.is_empty() {
            format!(
                "It is unknown whether these nodes can start: {}. Each needs its keystores and the \
                 other files that its config refers to. Run --dry-run on each node's machine, with \
                 the user and the KAFKA_OPTS of that node's service.",
                list(failing_node_ids)
            )
        } else if !voters_without_file.is_empty() {
            format!(
                "--config lacks the server.properties of these voters: {}.",
                list(voters_without_file)
            )
        } else if has_warnings {
            "The new configs have no errors on this machine, but read the warnings.".to_owned()
        } else {
            "The new configs pass all checks on this machine.".to_owned()
        }
    }
}

/// The error for a node whose new file has errors that would prevent its start.
fn invalid_config_error(node: &Derived<'_>, errors: &[Finding]) -> anyhow::Error {
    let lines = String::from_iter(errors.iter().map(|finding| format!("\n  {finding}")));
    anyhow!(
        "node {} could not start with the config derived from {}. Edit the server.properties that \
         you passed, or change only the new voter's config with --override KEY=VALUE or --unset \
         KEY:{lines}",
        node.id,
        node.base.path.display()
    )
}
