//! `kraftd move`: the planned move of a stopped quorum to other nodes. Unlike a recovery, it must
//! lose nothing, so it needs evidence that one copy has all committed records.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;

use super::plan::{Request, check_target, prepare};
use super::voters::VoterArgs;
use crate::cli::progress::phase;
use crate::cli::{network, path, report};
use crate::config::HostPort;
use crate::observe::iso_time;
use crate::observe::origin::Origin;
use crate::raft::VoterNode;
use crate::server::brokers::port_states;
use crate::storage::MetaProperties;
use crate::storage::formats::meta_properties::META_PROPERTIES_FILE;
use crate::storage::fs::lock;
use crate::storage::listing::Location;
use crate::tools::recovery::{Plan, recency};
use crate::types::format::{form, list};
use crate::types::{Failure, NodeId, Offset, PortState, ReplicaKey, majority};

/// Arguments of `move`.
#[derive(Debug, Args)]
pub(in crate::cli) struct MoveArgs {
    /// The metadata log directory of each stopped voter, or a copy of its meta.properties and its
    /// __cluster_metadata-0. The command takes the most complete one.
    #[arg(value_name = "DIR", required = true, value_parser = path::parser())]
    sources: Vec<PathBuf>,
    /// A new or empty directory. It becomes the log directory of a single voter; several voters get
    /// NEW_DIR/node-ID each.
    #[arg(long, value_name = "NEW_DIR", value_parser = path::parser())]
    to: PathBuf,
    #[command(flatten)]
    voters: VoterArgs,
    /// Print the steps and write nothing. The nodes may still run.
    #[arg(long)]
    dry_run: bool,
}

/// One of the directories that the user has named.
struct Named<'a> {
    path: &'a Path,
    owner: ReplicaKey,
    /// The last offset that its files show as committed.
    committed: Option<Offset>,
}

pub(in crate::cli) fn run(args: &MoveArgs) -> Result<ExitCode, Failure> {
    check_target(&args.to)?;
    let (mut copies, mut newest) = (Vec::new(), None);
    for source in &args.sources {
        let owner = owner(source, args.dry_run)?;
        let past = Origin::Files(source.clone()).load(None, &mut phase("Reading"))?;
        let committed = past.provenance.committed;
        copies.push(Named {
            path: source,
            owner,
            committed,
        });
        newest = newest.max(Some((recency(&past), source)));
    }
    let (_, source) = newest.ok_or("name a directory")?;
    let mut plan = prepare(&Request {
        source,
        original: source,
        to: &args.to,
        voters: &args.voters,
        from: None,
        compare: &args.sources,
        cluster_id: None,
        is_dry_run: args.dry_run,
    })?;
    check_complete(&plan, source, &copies)?;
    // They warn of uncommitted records, which the new quorum may commit as any new leader does.
    plan.kept.notes.clear();
    if !args.dry_run {
        let unknown = check_stopped(&plan)?;
        if !unknown.is_empty() {
            let ids = list(&unknown);
            report::note(&format!(
                "make sure that these nodes have stopped; no port shows it: {ids}"
            ));
        }
        plan.write(phase)?;
    }
    Ok(report::print(|out| print(&plan, source, args.dry_run, out)))
}

fn owner(source: &Path, may_run: bool) -> Result<ReplicaKey, String> {
    let (name, root) = (
        source.display(),
        Location::of(source).root.filter(|_| source.is_dir()),
    );
    if !may_run
        && root
            .as_ref()
            .is_some_and(|root| lock::is_held(root).unwrap_or(false))
    {
        return Err(format!(
            "{name} is in use: stop all nodes first; --dry-run works meanwhile"
        ));
    }
    let identity =
        root.and_then(|root| MetaProperties::read(&root.join(META_PROPERTIES_FILE)).ok()?);
    let key = identity.and_then(|identity| {
        let directory = identity.directory_id.unwrap_or_default();
        Some(ReplicaKey {
            id: identity.node_id?,
            directory,
        })
    });
    key.ok_or_else(|| format!("{name} is no log directory with a valid {META_PROPERTIES_FILE}"))
}

/// A committed record is on a majority of the voters, so the newest log of any majority has it.
fn check_complete(plan: &Plan, source: &Path, copies: &[Named<'_>]) -> Result<(), String> {
    if plan.kept.lacks_records {
        let notes = plan.kept.notes.join("; ");
        return Err(format!("{} lacks records: {notes}", source.display()));
    }
    let voters = &plan.old.voters;
    for copy in copies.iter().filter(|_| !voters.is_empty()) {
        let (name, source) = (copy.path.display(), source.display());
        if copy.committed > Some(plan.kept.provenance.offset) {
            return Err(format!(
                "{source} lacks committed records of {name}, so the two have different histories: \
                 compare them with `kraftd diff`"
            ));
        }
        if !voters.iter().any(|voter| voter.key.names(copy.owner)) {
            return Err(format!(
                "{name} is no voter in the quorum of {source}, which has the newest epoch: compare \
                 them with `kraftd diff`, and leave the wrong one out"
            ));
        }
    }
    let missing = voters
        .iter()
        .filter(|voter| !copies.iter().any(|copy| voter.key.names(copy.owner)));
    let missing = Vec::from_iter(missing.map(|voter| voter.key.id));
    match voters.len() - missing.len() >= majority(voters.len()) {
        true => Ok(()),
        false if voters.is_empty() => Err(format!("{} does not name its voters", source.display())),
        false => Err(format!(
            "{} may lack committed records of {} {}: also name the directories of all other \
             voters. If those are lost, use `kraftd recover`",
            source.display(),
            form(missing.len(), "voter", "voters"),
            list(missing)
        )),
    }
}

/// A running voter would commit more, and a running broker would delete what the copy lacks.
/// Returns the nodes of which no port has refused.
fn check_stopped(plan: &Plan) -> Result<BTreeSet<NodeId>, Failure> {
    let (image, voters) = (&plan.kept.image, &plan.old.voters);
    let brokers = image
        .brokers()
        .values()
        .map(|node| (node.id, &node.endpoints));
    let controllers = image
        .controllers()
        .values()
        .map(|node| (node.id, &node.endpoints));
    let registered = brokers.chain(controllers).flat_map(|(id, endpoints)| {
        endpoints
            .iter()
            .map(move |endpoint| (id, endpoint.host.clone(), endpoint.port))
    });
    let recorded = voters.iter().flat_map(|voter| {
        voter
            .endpoints
            .iter()
            .map(|(_, host, port)| (voter.key.id, host.clone(), *port))
    });
    let ports = registered
        .chain(recorded)
        .map(|(id, host, port)| (id, HostPort { host, port }));
    let mut unknown = BTreeSet::from_iter(voters.iter().map(|voter| voter.key.id));
    unknown.extend(image.brokers().keys());
    for (id, address, state) in network::block_on(port_states(ports.collect()))? {
        match state {
            PortState::Accepts => {
                return Err(format!(
                    "node {id} still listens at {address}: stop all nodes, and copy their \
                     directories again. If only a proxy listens there, use `kraftd recover`"
                )
                .into());
            }
            PortState::Refuses => unknown.retain(|other| *other != id),
            PortState::Unknown => {}
        }
    }
    Ok(unknown)
}

fn print(plan: &Plan, source: &Path, is_dry_run: bool, out: &mut dyn Write) -> io::Result<()> {
    writeln!(
        out,
        "Source:     {}, the most complete copy",
        source.display()
    )?;
    plan.print_facts(out)?;
    let time = iso_time(plan.kept.provenance.time);
    match is_dry_run {
        true => writeln!(
            out,
            "\nDry run: nothing was written. Stop all nodes, run this again, then:"
        ),
        false => writeln!(
            out,
            "\nWritten and verified. All metadata is kept if no node has run since {time}.\n\
             The offset and the epoch jump on purpose, so that no node mistakes an old log for the \
             new one. Next:"
        ),
    }?;
    (1..)
        .zip(steps(plan))
        .try_for_each(|(number, step)| writeln!(out, "{number}. {step}"))
}

fn steps(plan: &Plan) -> Vec<String> {
    let ids = |voters: &[VoterNode]| BTreeSet::from_iter(voters.iter().map(|voter| voter.key.id));
    let (old, new) = (ids(&plan.old.voters), ids(&plan.new.voters));
    let is_broker = |id: &NodeId| plan.kept.image.broker(*id).is_some();
    let on = |ids: Vec<NodeId>, what: &str| {
        let noun = form(ids.len(), "node", "nodes");
        (!ids.is_empty()).then(|| format!("On {noun} {}, {what}", list(&ids)))
    };
    let select = |ids: &BTreeSet<NodeId>, wants_brokers| {
        Vec::from_iter(
            ids.iter()
                .copied()
                .filter(|id| is_broker(id) == wants_brokers),
        )
    };
    let key = match plan.new.is_static() {
        true => "controller.quorum.voters",
        false => "controller.quorum.bootstrap.servers",
    };
    let steps = [
        Some(
            "Copy each new directory to its node, owned by the user that runs the node.".to_owned(),
        ),
        on(
            select(&new, false),
            "set process.roles=controller, and log.dirs to that directory.",
        ),
        on(
            select(&new, true),
            "set process.roles=broker,controller, add the controller listener, and set \
             metadata.log.dir to that directory. Keep log.dirs.",
        ),
        on(
            select(&(&old - &new), true),
            "set process.roles=broker, and remove the controller listener from listeners and \
             advertised.listeners.",
        ),
        on(
            select(&(&old | &new), true),
            "move the old folder __cluster_metadata-0 out of its log directory. Keep all other \
             files.",
        ),
        Some(format!(
            "In the files of all nodes, list only the new voters in {key}."
        )),
        Some(
            "Start the voters, then the other brokers. Never start an old voter's log again."
                .to_owned(),
        ),
    ];
    steps.into_iter().flatten().collect()
}
