//! Collects the facts for a command: from the controllers and their log, or else from the brokers.

use kraftd_core::image::Image;
use kraftd_core::types::{Failure, FailureKind};
use kraftd_diagnosis::checks::quorum::lacks_leader;
use kraftd_diagnosis::checks::source::of_obstacle;
use kraftd_diagnosis::facts::source::Source;
use kraftd_diagnosis::facts::source::SourceKind;
use kraftd_diagnosis::{ClusterFacts, Timeline};
use kraftd_shell::storage::strays;

use super::broker_session::BrokerSession;
use super::past::Past;
use super::quorum;
use super::remote::{RemoteArgs, SourceArgs};
use super::watch::{self, Extent};
use crate::observer::metadata::Provenance;

#[derive(Default)]
pub(super) struct Collected {
    pub(super) facts: ClusterFacts,
    pub(super) image: Image,
    pub(super) timeline: Timeline,
    /// `None` without the log.
    pub(super) provenance: Option<Provenance>,
    pub(super) cluster_id: Option<String>,
}

/// The metadata, the answers of the controllers, and a watch of the brokers.
pub(super) fn everything(source: &SourceArgs) -> Result<Collected, Failure> {
    let mut all = without_watch(source)?;
    let has_log = match all.facts.source.kind {
        SourceKind::Log => true,
        SourceKind::Brokers(_) => false,
        SourceKind::Files { .. } | SourceKind::Nothing => return Ok(all),
    };
    let extent = Extent {
        sick_brokers: has_log,
        log_ends: true,
        disks: true,
        entrances: true,
    };
    let watched = watch::watch(&source.fetch.remote, &all.facts, &all.image, extent)?;
    if watched.took_long && has_log {
        drop(all);
        super::progress::restart();
        all = without_watch(source)?;
    }
    watched.add_to(&mut all.facts, &all.image);
    Ok(all)
}

fn without_watch(source: &SourceArgs) -> Result<Collected, Failure> {
    let remote = &source.fetch.remote;
    let mut all = match quorum::facts(remote) {
        Err(failure) => without_log(remote, quorum::facts_of(remote, Vec::new()), Some(failure)),
        Ok(facts) if lacks_leader(&facts) => without_log(remote, facts, None),
        Ok(facts) => match source.load(true) {
            Ok(past) => with_log(source, facts, past),
            // The wait for the log has outdated the answers of the controllers.
            Err(failure)
                if failure.kind == FailureKind::Unreachable && facts.quorum.leader.is_some() =>
            {
                without_log(remote, quorum::facts(remote)?, Some(failure))
            }
            Err(failure) => without_log(remote, facts, Some(failure)),
        },
    }?;
    if let Some(failure) = remote.broker_failure() {
        all.facts.source.broker_failure = Some(failure.clone());
    }
    all.cluster_id = all
        .facts
        .controllers()
        .cluster_id
        .map(str::to_owned)
        .or(all.cluster_id);
    Ok(all)
}

fn with_log(
    source: &SourceArgs,
    mut facts: ClusterFacts,
    past: Past,
) -> Result<Collected, Failure> {
    facts.source.lacks_records = past.lacks_records;
    facts.source.unknown_level = past.unknown_level;
    if let Some(path) = source.path() {
        facts.source.kind = SourceKind::Files {
            end: past.provenance.applied(),
            strays: strays::list(path)?,
        };
    }
    Ok(Collected {
        facts,
        image: past.image,
        timeline: past.timeline,
        provenance: Some(past.provenance),
        cluster_id: past.cluster,
    })
}

/// Takes what a broker tells. Without an `obstacle`, no leader responds.
fn without_log(
    remote: &RemoteArgs,
    facts: ClusterFacts,
    mut obstacle: Option<Failure>,
) -> Result<Collected, Failure> {
    if let Some(failure) = obstacle.take_if(|failure| of_obstacle(failure).is_none()) {
        return Err(failure);
    }
    let mut all = Collected {
        facts,
        ..Collected::default()
    };
    all.facts.source.kind = SourceKind::Nothing;
    let view = BrokerSession::read(remote).transpose();
    all.facts.source.broker_failure = view.as_ref().and_then(|read| read.as_ref().err().cloned());
    if let Some(Ok(view)) = view {
        if let Some(forwarded) = view
            .limits
            .leader()
            .filter(|_| all.facts.quorum.leader.is_none())
        {
            let direct = quorum::findings(&all.facts).pop();
            obstacle = obstacle.or_else(|| Some(FailureKind::Unreachable.with(direct?.text)));
            all.facts = quorum::facts_of(remote, vec![forwarded]);
        }
        (all.image, all.facts.source) = (view.image, Source::of_brokers(view.limits));
        all.cluster_id = Some(view.cluster_id);
    }
    all.facts.source.obstacle = obstacle;
    Ok(all)
}
