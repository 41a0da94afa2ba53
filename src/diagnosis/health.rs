//! Whether one node is live and ready, and which voters are out of sync or unreachable from that
//! node's point of view.

use kraftd_core::node::{Connection, FollowedFilesState, Reachability, Replica, Status};
use kraftd_core::types::format::{age_ms, clock, count, duration};
use kraftd_core::types::silence::OUT_OF_SYNC_MS;
use kraftd_core::types::{self, Offset, Timestamp};

use super::facts::quorum::{Contact, MetadataReplica};

/// The node is not ready if its core thread has been blocked for this long.
const BLOCKED_NOT_READY_MS: u64 = 5_000;
/// The node is not live, and so should be restarted, if its core thread is blocked for this long.
const BLOCKED_NOT_LIVE_MS: u64 = 60_000;
/// An election that ends within this time does not affect readiness. The value equals the default
/// of `controller.quorum.fetch.timeout.ms`.
const ELECTION_GRACE_MS: u64 = 2_000;
/// The quorum counts as stalled if its leader has committed nothing for this long.
const STALLED_AFTER_MS: u64 = 5_000;
/// The node counts as lagging if its metadata is older than this, and more than
/// [`UNAPPLIED_RECORDS_MAX`] records wait to be applied.
const LAGGING_AFTER_MS: u64 = 10_000;
/// Up to this many records may wait to be applied without the node counting as lagging.
const UNAPPLIED_RECORDS_MAX: i64 = 10;

/// The advice for a node whose write to disk is overdue.
pub const CHECK_DISK_ADVICE: &str = "Stop no other voter now. Check that disk.";

/// The message for a node whose disk has not completed a write for `overdue_ms`.
pub fn slow_disk_sentence(node: impl std::fmt::Display, overdue_ms: u64) -> String {
    format!(
        "The disk of {node} has completed no write for {}.",
        duration(overdue_ms)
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
    /// The fault that a replica is unreachable, if this connection to it keeps failing. `None` if
    /// the connection works.
    fn of_connection(connection: &Connection) -> Option<Self> {
        Some(Self {
            state: Contact::Unreachable,
            since: connection.failing_since?,
            error: connection.error.clone(),
        })
    }

    fn sentence(&self, replica_name: &str, address: &str, now: Timestamp) -> String {
        let since = clock(self.since, now);
        let age = duration(age_ms(self.since, now));
        let error = match &self.error {
            Some(error) => format!(": {error}"),
            None => String::new(),
        };
        format!(
            "{replica_name} ({address}) is {} since {since} ({age}){error}.",
            self.state.label()
        )
    }
}

/// The leader's own entry in its report of the replicas' progress. `None` if this node has no such
/// report.
pub fn leader_progress(status: &Status) -> Option<&Replica> {
    let mut replicas = status.voters.iter().chain(&status.observers);
    replicas.find(|replica| Some(replica.id) == status.leader && replica.log_end.is_some())
}

/// A replica's lag and fetch times, as the leader has reported them.
pub fn reported_progress(status: &Status, replica: &Replica) -> MetadataReplica {
    let leader_log_end = leader_progress(status).and_then(|leader| leader.log_end);
    MetadataReplica::new(replica, leader_log_end, report_time(status))
}

/// When the leader made its report of the replicas' progress. Like the other times in that report,
/// this time is by the leader's clock.
pub fn report_time(status: &Status) -> Timestamp {
    leader_progress(status)
        .and_then(|leader| leader.last_fetch)
        .unwrap_or(status.at)
}

/// How long ago a replica last had all of the leader's log. `None` if that is unknown.
pub fn lag_ms(status: &Status, replica: &Replica) -> Option<u64> {
    let progress = reported_progress(status, replica);
    match progress.lag? {
        0 => Some(0),
        _ => progress.caught_up_age_ms,
    }
}

/// Why a replica is not in sync. `None` if it is in sync, or if this node knows nothing about it.
pub fn replica_fault(status: &Status, replica: &Replica) -> Option<ReplicaFault> {
    let connection_fault = replica
        .connection
        .as_ref()
        .and_then(ReplicaFault::of_connection);

    // Without a leader, there is no report of the replicas' progress. Only this node's own
    // connection to the replica can show a fault.
    if status.leader.is_none() {
        return connection_fault;
    }
    if leader_progress(status)? == replica {
        return status
            .leader_disk_overdue_ms
            .map(|overdue_ms| ReplicaFault {
                state: Contact::WaitingForDisk,
                since: Timestamp(status.at.0.saturating_sub_unsigned(overdue_ms)),
                error: None,
            });
    }

    // For a replica that has never fetched from this leader, the delay counts from the leader's
    // election.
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
        Some(fetch_fault) => Some(ReplicaFault {
            error: connection_fault.and_then(|fault| fault.error),
            ..fetch_fault
        }),
        None => fault_if_late(Contact::Lagging, replica.last_caught_up),
    }
}

/// The voters that are unreachable or out of sync, each with a message that describes its fault.
pub fn missing_voters(status: &Status) -> impl Iterator<Item = (&Replica, String)> {
    status.voters.iter().filter_map(|voter| {
        let address = voter.address.as_deref().unwrap_or("no address");
        let voter_name = format!("Voter {}", voter.id);
        Some((
            voter,
            replica_fault(status, voter)?.sentence(&voter_name, address, status.at),
        ))
    })
}

/// A message for each bootstrap server that does not respond, unless [`missing_voters`] already
/// reports that address. There are no messages while the quorum has a leader.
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

/// The message that tells the user how many voters an election needs.
pub fn majority_sentence(status: &Status) -> String {
    match status.voters.len() {
        0 => "This node knows no voters yet.".to_owned(),
        voter_count => format!(
            "An election needs {} of {}.",
            types::majority(voter_count),
            count(voter_count, "voter")
        ),
    }
}

/// Whether the leader has committed records that this node has not fetched.
fn lacks_records(status: &Status) -> bool {
    status.high_watermark > Some(status.log_end)
}

/// For how long this node has seen no commit. `None` if that time is still normal: at most
/// [`STALLED_AFTER_MS`], or [`ELECTION_GRACE_MS`] after a change of the epoch.
fn time_without_commit_ms(status: &Status) -> Option<u64> {
    let Some((progress_epoch, progress_time)) = status.last_progress else {
        return Some(status.uptime_ms);
    };

    // If the last commit was in an earlier epoch, an election is still under way: it ends only when
    // the new leader commits.
    let limit_ms = if progress_epoch == status.epoch {
        STALLED_AFTER_MS
    } else {
        ELECTION_GRACE_MS
    };
    let idle_ms = age_ms(progress_time, status.at);
    (idle_ms > limit_ms).then_some(idle_ms)
}

/// Why the log directory that an observer follows may be behind the cluster. A leader writes a
/// record every 500 ms, so a current log keeps growing.
fn why_stale(source: &FollowedFilesState, now: Timestamp) -> Option<String> {
    let why = match (&source.error, source.idle_ms) {
        (Some(error), _) => format!(
            "The followed log directory cannot be copied: {}",
            error.trim_end_matches('.')
        ),
        (None, None) => {
            "The followed metadata log has not grown since this observer read it".to_owned()
        }
        (None, Some(idle_ms)) if idle_ms > STALLED_AFTER_MS => {
            format!(
                "The followed metadata log has not grown for {}",
                duration(idle_ms)
            )
        }
        // A timestamp in the future also counts, because a clock that is ahead could hide any lag.
        (None, _) if source.newest_timestamp.0.abs_diff(now.0) > STALLED_AFTER_MS => {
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
    if status.followed_files.is_some() {
        return None;
    }

    let is_silent = |voter: &&Replica| {
        replica_fault(status, voter).is_some_and(|fault| fault.state == Contact::NotFetching)
    };
    let voter_count = status.voters.len();
    let fetching_count = voter_count - status.voters.iter().filter(is_silent).count();
    if voter_count > 0 && fetching_count < types::majority(voter_count) {
        return Some(format!(
            "The leader cannot commit: it needs {} of {}, and has {fetching_count}.",
            types::majority(voter_count),
            count(voter_count, "voter")
        ));
    }

    // Two cases say nothing about the quorum. An observer with broker access only sees no commits
    // at all. And if this node has not fetched all committed records, it is this node that is
    // behind.
    let idle_ms = time_without_commit_ms(status)?;
    if idle_ms <= ELECTION_GRACE_MS || status.broker_access_state.is_some() || lacks_records(status)
    {
        return None;
    }
    Some(format!(
        "No leader has committed for {}.",
        duration(idle_ms)
    ))
}

/// Why the other voters may be unable to connect to this voter, which they must do to ask for its
/// vote. `None` if they can connect, or if this node is no voter.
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
    if let Some(brokers) = &status.broker_access_state {
        return brokers
            .staleness_reason
            .clone()
            .or_else(|| why_stalled(status));
    }
    if let Some(source) = &status.followed_files {
        return why_stale(source, now);
    }

    if let Some(overdue_ms) = status.disk_overdue_ms {
        return Some(slow_disk_sentence("this node", overdue_ms));
    }
    if let Some(conflict) = status.conflict {
        return Some(format!("{conflict}. `kraftd quorum` shows what to do."));
    }

    // A recovering voter is not ready, so that a rolling restart waits for it. The quorum has one
    // voter fewer until the recovery ends.
    let recovery_message = status
        .loss
        .map(|loss| format!("This node is recovering: {loss}."));
    let leaderless_ms = age_ms(status.leader_since, now);
    let has_progress = status.is_current && time_without_commit_ms(status).is_none();
    if status.leader.is_none() && (leaderless_ms > ELECTION_GRACE_MS || !has_progress) {
        let mut sentences = vec![format!("No leader for {}.", duration(leaderless_ms))];
        sentences.extend(missing_voters(status).map(|(_, sentence)| sentence));
        sentences.extend(missing_bootstrap_servers(status));
        sentences.push(majority_sentence(status));
        sentences.extend(recovery_message);
        return Some(sentences.join(" "));
    }

    if let Some(download) = status.download {
        let sentences = recovery_message
            .into_iter()
            .chain([format!("This node is catching up: {download}.")]);
        return Some(Vec::from_iter(sentences).join(" "));
    }
    if recovery_message.is_some() {
        return recovery_message;
    }
    if let Some(reason) = why_stalled(status) {
        return Some(reason);
    }

    // The node must also have applied nearly all the records that it knows to exist.
    let known_log_end = status
        .high_watermark
        .unwrap_or_default()
        .max(status.log_end);
    let unapplied_count = known_log_end.0.saturating_sub(applied.offset.0 + 1).max(0);
    let is_lagging =
        unapplied_count > UNAPPLIED_RECORDS_MAX && status.metadata_age_ms > LAGGING_AFTER_MS;
    if is_lagging || !has_progress {
        let records = count(unapplied_count, "known record");
        return Some(format!("This node is catching up: {records} to apply."));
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
            let source = FollowedFilesState {
                idle_ms: Some(0),
                newest_timestamp: Timestamp(NOW.0 - age_ms),
                error: None,
            };
            reason(|it| it.followed_files = Some(source)).contains("lags, or a clock is wrong")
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
