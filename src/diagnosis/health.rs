//! The liveness and readiness of one node, and which voters it finds out of sync or unreachable.

use kraftd_core::node::{Connection, Reachability, Replica, SourceState, Status};
use kraftd_core::types::format::{age_ms, clock, count, duration};
use kraftd_core::types::silence::OUT_OF_SYNC_MS;
use kraftd_core::types::{self, Offset, Timestamp};

use super::facts::quorum::{Contact, MetadataReplica};

/// The node is not ready if its core thread has been blocked for this long.
const BLOCKED_NOT_READY_MS: u64 = 5_000;
/// The node is not live, and so should be restarted, if its core thread is blocked for this long.
const BLOCKED_NOT_LIVE_MS: u64 = 60_000;
/// An election that ends within this time does not affect readiness. This is the default fetch
/// timeout.
const ELECTION_GRACE_MS: u64 = 2_000;
/// The quorum counts as stalled if its leader has committed nothing for this long.
const STALLED_MS: u64 = 5_000;
/// The node lags if its metadata is older than this, while more than [`LAG_RECORDS`] records wait.
const LAG_MS: u64 = 10_000;
/// Up to this many records may wait to be applied without the node counting as lagging.
const LAG_RECORDS: i64 = 10;

/// The advice for a node whose write to disk is overdue.
pub const CHECK_DISK: &str = "Stop no other voter now. Check that disk.";

/// The sentence for a node whose disk has not completed a write for `ms` milliseconds.
pub fn slow_disk_sentence(node: impl std::fmt::Display, ms: u64) -> String {
    format!(
        "The disk of {node} has completed no write for {}.",
        duration(ms)
    )
}

/// The last record that a node has applied to its metadata image.
#[derive(Clone, Copy, Debug)]
pub struct LastApplied {
    pub offset: Offset,
    pub time: Timestamp,
}

/// Why a replica of the metadata log is not in sync, and since when.
#[derive(Debug)]
pub struct ReplicaFault {
    pub state: Contact,
    pub since: Timestamp,
    /// The last error of this node's connection to the replica, if there is one.
    pub error: Option<String>,
}

impl ReplicaFault {
    /// The fault of a connection that keeps failing, or `None` if it works.
    fn of_connection(connection: &Connection) -> Option<Self> {
        Some(Self {
            state: Contact::Unreachable,
            since: connection.failing_since?,
            error: connection.error.clone(),
        })
    }

    fn sentence(&self, subject: &str, address: &str, now: Timestamp) -> String {
        let since = clock(self.since, now);
        let age = duration(age_ms(self.since, now));
        let error = match &self.error {
            Some(error) => format!(": {error}"),
            None => String::new(),
        };
        format!(
            "{subject} ({address}) is {} since {since} ({age}){error}.",
            self.state.label()
        )
    }
}

/// The leader's own entry among the replicas, if this node has the leader's report of their
/// progress.
pub fn leader_progress(status: &Status) -> Option<&Replica> {
    let mut replicas = status.voters.iter().chain(&status.observers);
    replicas.find(|replica| Some(replica.id) == status.leader && replica.log_end.is_some())
}

/// A replica's lag and fetch times, as the leader has reported them.
pub fn member_from_report(status: &Status, replica: &Replica) -> MetadataReplica {
    let leader_end = leader_progress(status).and_then(|leader| leader.log_end);
    MetadataReplica::new(replica, leader_end, report_time(status))
}

/// When the leader made its report. This is by the leader's clock, like the other times in it.
pub fn report_time(status: &Status) -> Timestamp {
    leader_progress(status)
        .and_then(|leader| leader.last_fetch)
        .unwrap_or(status.at)
}

/// How long ago a replica last had all of the leader's log. `None` if that is unknown.
pub fn lag_ms(status: &Status, replica: &Replica) -> Option<u64> {
    let member = member_from_report(status, replica);
    match member.lag? {
        0 => Some(0),
        _ => member.caught_up_age_ms,
    }
}

/// Why a replica is not in sync. `None` if it is in sync, or if this node knows nothing about it.
pub fn replica_fault(status: &Status, replica: &Replica) -> Option<ReplicaFault> {
    let unreachable = replica
        .connection
        .as_ref()
        .and_then(ReplicaFault::of_connection);

    // Without a leader, nobody reports progress. Only this node's own connections show something.
    if status.leader.is_none() {
        return unreachable;
    }
    if leader_progress(status)? == replica {
        return status.leader_disk_overdue_ms.map(|ms| ReplicaFault {
            state: Contact::WaitingForDisk,
            since: Timestamp(status.at.0.saturating_sub_unsigned(ms)),
            error: None,
        });
    }

    // A replica that has never fetched from this leader is late since the leader's election.
    let fault_if_late = |state, last_time: Option<Timestamp>| {
        let (since, now) = match last_time {
            Some(time) => (time, report_time(status)),
            None => (status.leader_since, status.at),
        };
        (age_ms(since, now) > OUT_OF_SYNC_MS).then_some(ReplicaFault {
            state,
            since,
            error: None,
        })
    };
    match fault_if_late(Contact::NotFetching, replica.last_fetch) {
        Some(not_fetching) => Some(ReplicaFault {
            error: unreachable.and_then(|fault| fault.error),
            ..not_fetching
        }),
        None => fault_if_late(Contact::Lagging, replica.last_caught_up),
    }
}

/// The voters that are unreachable or out of sync, each with a sentence that says so.
pub fn missing_voters(status: &Status) -> impl Iterator<Item = (&Replica, String)> {
    status.voters.iter().filter_map(|voter| {
        let address = voter.address.as_deref().unwrap_or("no address");
        let subject = format!("Voter {}", voter.id);
        Some((
            voter,
            replica_fault(status, voter)?.sentence(&subject, address, status.at),
        ))
    })
}

/// While there is no leader: a sentence for each bootstrap server that does not respond, unless it
/// is one of the [`missing_voters`].
pub fn missing_bootstrap_servers(status: &Status) -> impl Iterator<Item = String> {
    let servers = status.bootstrap_servers.iter().filter(|(address, _)| {
        let mut voters = missing_voters(status);
        status.leader.is_none() && !voters.any(|(voter, _)| voter.address.as_ref() == Some(address))
    });
    servers.filter_map(|(address, connection)| {
        let fault = ReplicaFault::of_connection(connection)?;
        Some(fault.sentence("A bootstrap server", address, status.at))
    })
}

/// A sentence that says how many voters an election needs.
pub fn majority_sentence(status: &Status) -> String {
    match status.voters.len() {
        0 => "This node knows no voters yet.".to_owned(),
        voters => format!(
            "An election needs {} of {}.",
            types::majority(voters),
            count(voters, "voter")
        ),
    }
}

/// Whether the leader has committed records that this node has not fetched.
fn lacks_records(status: &Status) -> bool {
    status.high_watermark > Some(status.log_end)
}

/// For how long this node has seen no commit, or `None` if that is within the limit.
fn without_progress_ms(status: &Status) -> Option<u64> {
    let Some((progress_epoch, progress_time)) = status.last_progress else {
        return Some(status.uptime_ms);
    };

    // An election counts as lasting until its winner commits.
    let limit_ms = if progress_epoch == status.epoch {
        STALLED_MS
    } else {
        ELECTION_GRACE_MS
    };
    let idle_ms = age_ms(progress_time, status.at);
    (idle_ms > limit_ms).then_some(idle_ms)
}

/// Why the log directory that an observer follows may be behind the cluster. A leader writes a
/// record every 500 ms, so a current log keeps growing.
fn why_stale(source: &SourceState, now: Timestamp) -> Option<String> {
    let why = match (&source.error, source.idle_ms) {
        (Some(error), _) => format!(
            "The followed log directory cannot be copied: {}",
            error.trim_end_matches('.')
        ),
        (None, None) => {
            "The followed metadata log has not grown since this observer read it".to_owned()
        }
        (None, Some(idle_ms)) if idle_ms > STALLED_MS => {
            format!(
                "The followed metadata log has not grown for {}",
                duration(idle_ms)
            )
        }
        // A record from the future could hide any lag.
        (None, _) if source.newest_timestamp.0.abs_diff(now.0) > STALLED_MS => {
            "The followed metadata log lags, or a clock is wrong".to_owned()
        }
        (None, _) => return None,
    };

    Some(format!(
        "{why}; its newest record is from {}.",
        clock(source.newest_timestamp, now)
    ))
}

/// Why the quorum cannot commit, as far as this node can tell.
pub fn why_stalled(status: &Status) -> Option<String> {
    // An observer that follows a log directory knows nothing about the voters.
    if status.source.is_some() {
        return None;
    }

    let is_silent = |voter: &&Replica| {
        replica_fault(status, voter).is_some_and(|fault| fault.state == Contact::NotFetching)
    };
    let voters = status.voters.len();
    let fetching = voters - status.voters.iter().filter(is_silent).count();
    if voters > 0 && fetching < types::majority(voters) {
        return Some(format!(
            "The leader cannot commit: it needs {} of {}, and has {fetching}.",
            types::majority(voters),
            count(voters, "voter")
        ));
    }

    // An observer with broker access only does not follow the log. And a node that lacks committed
    // records is behind itself, which is not the quorum's fault.
    let idle_ms = without_progress_ms(status)?;
    if idle_ms <= ELECTION_GRACE_MS || status.brokers.is_some() || lacks_records(status) {
        return None;
    }
    Some(format!(
        "No leader has committed for {}.",
        duration(idle_ms)
    ))
}

/// Why other voters could not elect this voter, or get its vote.
fn why_unreachable(status: &Status) -> Option<String> {
    match &status.reachability {
        _ if !status.is_voter() => None,
        Reachability::Confirmed => None,
        Reachability::Unknown => {
            Some("No other voter has connected and authenticated to this node yet.".to_owned())
        }
        Reachability::Failed(reason) => {
            Some(format!("Other voters cannot reach this node: {reason}."))
        }
    }
}

fn why_blocked(status: &Status, now: Timestamp, limit_ms: u64) -> Option<String> {
    let blocked_ms = age_ms(status.at, now);
    (blocked_ms > limit_ms).then(|| {
        format!(
            "The core thread has been blocked for {}.",
            duration(blocked_ms)
        )
    })
}

/// Why the process should be restarted, or `None` if it is live.
pub fn why_not_live(status: &Status, now: Timestamp) -> Option<String> {
    why_blocked(status, now, BLOCKED_NOT_LIVE_MS)
}

/// Why the node does not take part in a working quorum, or `None` if it is ready. `applied` is the
/// last record in its metadata image.
pub fn why_not_ready(status: &Status, applied: LastApplied, now: Timestamp) -> Option<String> {
    if status.is_stopping {
        return Some("This node is stopping.".to_owned());
    }
    if let Some(reason) = why_blocked(status, now, BLOCKED_NOT_READY_MS) {
        return Some(reason);
    }

    // An observer that reads from the brokers or from a log directory only needs current data.
    if let Some(brokers) = &status.brokers {
        return brokers
            .staleness_reason
            .clone()
            .or_else(|| why_stalled(status));
    }
    if let Some(source) = &status.source {
        return why_stale(source, now);
    }

    if let Some(overdue_ms) = status.disk_overdue_ms {
        return Some(slow_disk_sentence("this node", overdue_ms));
    }
    if let Some(conflict) = status.conflict {
        return Some(format!("{conflict}. `kraftd quorum` shows what to do."));
    }

    // A rolling restart must wait for a recovering voter, because the quorum has one voter fewer
    // until then.
    let recovering = status
        .loss
        .map(|loss| format!("This node is recovering: {loss}."));
    let leaderless_ms = age_ms(status.leader_since, now);
    let has_progress = status.is_current && without_progress_ms(status).is_none();
    if status.leader.is_none() && (leaderless_ms > ELECTION_GRACE_MS || !has_progress) {
        let mut sentences = vec![format!("No leader for {}.", duration(leaderless_ms))];
        sentences.extend(missing_voters(status).map(|(_, sentence)| sentence));
        sentences.extend(missing_bootstrap_servers(status));
        sentences.push(majority_sentence(status));
        sentences.extend(recovering);
        return Some(sentences.join(" "));
    }

    if let Some(download) = status.download {
        let sentences = recovering
            .into_iter()
            .chain([format!("This node is catching up: {download}.")]);
        return Some(Vec::from_iter(sentences).join(" "));
    }
    if recovering.is_some() {
        return recovering;
    }
    if let Some(reason) = why_stalled(status) {
        return Some(reason);
    }

    // The node must also have applied what it knows of the log.
    let known_end = status
        .high_watermark
        .unwrap_or_default()
        .max(status.log_end);
    let waiting = known_end.0.saturating_sub(applied.offset.0 + 1).max(0);
    let lags = waiting > LAG_RECORDS && status.metadata_age_ms > LAG_MS;
    if lags || !has_progress {
        let waiting = count(waiting, "known record");
        return Some(format!("This node is catching up: {waiting} to apply."));
    }
    why_unreachable(status)
}

#[cfg(test)]
mod tests {
    use kraftd_core::types::{Epoch, NodeId};

    use super::*;

    const NOW: Timestamp = Timestamp(100_000);
    const NOTHING: LastApplied = LastApplied {
        offset: Offset(-1),
        time: Timestamp(-1),
    };

    /// A follower of node 1, whose clock is 50 s late. Voter 3 has these times.
    fn follower(fetched: i64, caught_up: i64) -> Status {
        let voter = |id, fetched, caught_up| Replica {
            id: NodeId(id),
            address: Some(format!("c{id}:9093")),
            log_end: Some(Offset(5)),
            last_fetch: Some(Timestamp(fetched)),
            last_caught_up: Some(Timestamp(caught_up)),
            ..Replica::default()
        };
        Status {
            at: NOW,
            uptime_ms: 100_000,
            metadata_age_ms: 100_000,
            is_current: true,
            last_progress: Some((Epoch(0), NOW)),
            leader: Some(NodeId(1)),
            voters: vec![voter(1, 50_000, 50_000), voter(3, fetched, caught_up)],
            ..Status::default()
        }
    }

    #[test]
    fn voters_are_judged_by_the_clock_of_the_leader() {
        let state = |it: Status| replica_fault(&it, &it.voters[1]).map(|it| it.state.label());
        assert_eq!(state(follower(49_000, 49_000)), None);
        assert_eq!(state(follower(49_000, 40_000)), Some("lagging"));
        assert_eq!(state(follower(40_000, 40_000)), Some("not fetching"));
    }

    /// Why a healthy follower is not ready after a change; empty if it is ready.
    fn reason(change: impl FnOnce(&mut Status)) -> String {
        let mut status = follower(50_000, 50_000);
        change(&mut status);
        assert_eq!(why_not_live(&status, NOW), None);
        why_not_ready(&status, NOTHING, NOW).unwrap_or_default()
    }

    #[test]
    fn leader_counts_only_while_it_commits() {
        let after = |ms: i64, epoch| {
            reason(|it| {
                it.epoch = Epoch(epoch);
                it.last_progress = Some((Epoch(0), Timestamp(NOW.0 - ms)));
            })
        };
        assert_eq!(after(4_000, 0), "");
        assert_eq!(after(6_000, 0), "No leader has committed for 6 s.");
        assert_eq!(after(1_000, 1), "");
        assert_eq!(after(3_000, 1), "No leader has committed for 3 s.");
        assert!(reason(|it| it.last_progress = None).starts_with("No leader has committed"));
        let just_started = reason(|it| (it.last_progress, it.uptime_ms) = (None, 0));
        assert!(just_started.contains("catching up"));
        let behind = reason(|it| (it.last_progress, it.high_watermark) = (None, Some(Offset(3))));
        assert!(behind.contains("catching up"));
        // Each leader that commits nothing starts the time without a leader anew.
        let between_leaders = reason(|it| {
            (it.leader, it.leader_since) = (None, NOW);
            it.last_progress = Some((Epoch(0), Timestamp(0)));
        });
        assert!(between_leaders.starts_with("No leader for"));
    }

    #[test]
    fn source_that_grows_is_stale_unless_its_records_are_new() {
        let is_stale = |age_ms: i64| {
            let source = SourceState {
                idle_ms: Some(0),
                newest_timestamp: Timestamp(NOW.0 - age_ms),
                error: None,
            };
            reason(|it| it.source = Some(source)).contains("lags, or a clock is wrong")
        };
        assert_eq!(
            [-6_000, -4_000, 4_000, 6_000].map(is_stale),
            [true, false, false, true]
        );
    }

    #[test]
    fn idle_leader_needs_fetches_of_a_majority() {
        let of_five = |silent| {
            reason(|it| {
                let others = (2..=5).map(|id| Replica {
                    id: NodeId(id),
                    last_fetch: Some(Timestamp(if id - 2 < silent { 0 } else { 50_000 })),
                    ..it.voters[0].clone()
                });
                it.voters = [it.voters[0].clone()].into_iter().chain(others).collect();
            })
        };
        assert_eq!(of_five(2), "");
        assert_eq!(
            of_five(3),
            "The leader cannot commit: it needs 3 of 5 voters, and has 2."
        );
    }

    #[test]
    fn only_a_voter_needs_evidence_that_others_reach_it() {
        let of = |id, found| reason(|it| (it.node_id, it.reachability) = (NodeId(id), found));
        assert_eq!(of(3, Reachability::Confirmed), "");
        assert!(of(3, Reachability::Unknown).starts_with("No other voter has connected"));
        assert!(of(3, Reachability::Failed("refused".to_owned())).ends_with(": refused."));
        assert_eq!(of(7, Reachability::Unknown), "");
    }

    #[test]
    fn readiness_survives_a_short_election_and_has_a_reason_otherwise() {
        assert_eq!(reason(|_| ()), "");
        assert_eq!(
            reason(|it| (it.leader, it.leader_since) = (None, Timestamp(99_000))),
            ""
        );
        assert!(reason(|it| it.leader = None).starts_with("No leader for 1 min 40 s."));
        assert!(
            reason(|it| it.loss = Some(kraftd_core::node::Loss::Vote)).contains("vote is lost")
        );
        assert_eq!(
            reason(|it| it.download = Some(kraftd_core::raft::DownloadProgress::Loading)),
            "This node is catching up: loading the leader's snapshot."
        );
        assert!(reason(|it| it.is_stopping = true).contains("stopping"));
        let disk = "The disk of this node has completed no write for 3 s.";
        assert_eq!(reason(|it| it.disk_overdue_ms = Some(3_000)), disk);
        assert!(reason(|it| it.is_current = false).contains("catching up"));
        assert!(reason(|it| it.high_watermark = Some(Offset(50))).contains("50 known records"));
        let fresh =
            |it: &mut Status| (it.high_watermark, it.metadata_age_ms) = (Some(Offset(50)), 0);
        assert_eq!(reason(fresh), "", "the timestamps of records do not count");
        assert!(reason(|it| it.at = Timestamp(90_000)).contains("blocked for 10 s"));
        assert!(why_not_live(&Status::default(), NOW).is_some());
    }
}
