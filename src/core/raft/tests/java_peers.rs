//! What the checks of a starting node conclude from Java controllers, which report no status, and
//! from nodes that cannot be asked.

use super::recovery::hint;
use super::*;

const RESTORE: OffsetAndEpoch = OffsetAndEpoch {
    offset: Offset(9_000),
    epoch: Epoch(90),
};

/// What runs at the address of another controller.
#[derive(Clone, Copy, Debug)]
enum Other {
    Java(JavaController),
    /// It responds to each request with this top-level error.
    Refusing(ErrorCode),
    Failing(CallFault),
}

#[derive(Clone, Copy, Debug)]
struct JavaController {
    has_pre_vote: bool,
    epoch: i32,
    leader: Option<i32>,
    log_start: i64,
}

const DOWN: Other = Other::Failing(CallFault::Closed);
const DENYING: Other = Other::Refusing(ErrorCode::ClusterAuthorizationFailed);
const HALTED: Other = Other::Refusing(ErrorCode::BrokerNotAvailable);
const OTHER_CLUSTER: Other = Other::Refusing(ErrorCode::InconsistentClusterId);

const EMPTY_3_9: JavaController = JavaController {
    has_pre_vote: false,
    epoch: 0,
    leader: None,
    log_start: 0,
};
const EMPTY_4_4: JavaController = JavaController {
    has_pre_vote: true,
    ..EMPTY_3_9
};

impl JavaController {
    const fn with_log(self, epoch: i32, log_start: i64) -> Other {
        Other::Java(Self {
            epoch,
            log_start,
            ..self
        })
    }
}

impl Other {
    fn answer(self, request: &Request) -> Result<PeerResponse, CallFault> {
        let is_fetch = matches!(request, Request::Fetch(_));
        let (error, hint, log_start) = match self {
            Self::Failing(fault) => return Err(fault),
            Self::Refusing(code) => (RaftError::Top(code), LeaderHint::default(), 0),
            Self::Java(java) if !is_fetch && !java.has_pre_vote => {
                return Err(CallFault::Unsupported);
            }
            Self::Java(java) => {
                let error = match java.epoch {
                    0 if is_fetch => RaftError::NOT_LEADER,
                    0 => RaftError::None,
                    _ => RaftError::Partition(ErrorCode::FencedLeaderEpoch),
                };
                (error, hint(java.epoch, java.leader), java.log_start)
            }
        };

        if is_fetch {
            return Ok(PeerResponse::Fetch {
                response: FetchResponse::empty(error, hint, Offset(log_start)),
                batches: Vec::new(),
            });
        }
        Ok(PeerResponse::Response(Response::Vote(VoteResponse {
            error,
            hint,
            granted: error == RaftError::None,
            local_status: None,
        })))
    }
}

/// How the check of node 1 has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Waits,
    StartsElection,
    StopsProcess,
}

use Outcome::{StartsElection, StopsProcess, Waits};

/// Runs node 1 for up to a minute beside the nodes 2 and 3. A bootstrap server is node 2.
fn run_beside(mut rig: Rig, [two, three]: [Other; 2]) -> Outcome {
    while rig.now < 60_000 {
        let mut outputs = rig.drive(Input::WakeUp);
        while let Some(output) = outputs.pop() {
            let (call, to, request) = match output {
                Output::OtherRestore { .. } | Output::OtherQuorum { .. } => return StopsProcess,
                Output::Send {
                    call,
                    to,
                    request: PeerRequest::Raft(request),
                } => (call, to, request),
                _ => continue,
            };

            // The pre-vote of an empty voter is only a probe.
            if matches!(request, Request::Vote(_)) && rig.raft.loss().is_none() {
                return StartsElection;
            }

            let is_third = to.name == PeerName::Node(NodeId(3));
            let outcome = if is_third { three } else { two }.answer(&request);
            outputs.extend(rig.drive(Input::Answered { call, outcome }));
        }

        if rig.raft.is_leader() {
            return StartsElection;
        }
        rig.now += 50;
    }
    Waits
}

fn restored_voter() -> Rig {
    let boot = Boot {
        quorum_state: Some(QuorumState {
            epoch: RESTORE.epoch,
            ..QuorumState::default()
        }),
        log_start: RESTORE.offset,
        log_end: RESTORE.offset,
        snapshots: vec![RESTORE],
        is_unused: true,
        ..Boot::default()
    };
    Rig::new(&[1, 2, 3], boot)
}

#[test]
fn restored_voter_compares_the_log_start_and_the_epoch_of_java_voters() {
    for java in [EMPTY_3_9, EMPTY_4_4] {
        let empty = Other::Java(java);
        let old = java.with_log(3, 0);
        let same_restore = java.with_log(90, 9_000);
        let earlier_restore_after_elections = java.with_log(95, 8_000);

        for (others, expected) in [
            ([same_restore, DOWN], StartsElection),
            ([old, same_restore], StartsElection),
            ([empty, empty], StartsElection),
            ([empty, DOWN], Waits),
            ([old, DOWN], Waits),
            ([old, old], StopsProcess),
            ([earlier_restore_after_elections; 2], StopsProcess),
        ] {
            assert_eq!(run_beside(restored_voter(), others), expected, "{others:?}");
        }
    }
}

#[test]
fn restored_voter_waits_for_voters_that_cannot_be_asked() {
    use CallFault::{Closed, Garbage, Silent, Unsupported};

    let failing = [Closed, Silent, Unsupported, Garbage].map(Other::Failing);
    for other in failing.into_iter().chain([DENYING, HALTED, OTHER_CLUSTER]) {
        assert_eq!(run_beside(restored_voter(), [other; 2]), Waits, "{other:?}");
    }
}

#[test]
fn empty_majority_starts_a_new_cluster_only_if_the_third_voter_is_empty_or_down() {
    for (third, expected) in [
        (Other::Java(EMPTY_3_9), StartsElection),
        (DOWN, StartsElection),
        (OTHER_CLUSTER, StartsElection),
        (EMPTY_3_9.with_log(3, 0), Waits),
        (DENYING, Waits),
        (HALTED, Waits),
    ] {
        let boot = Boot {
            quorum_state: Some(QuorumState {
                loss: Some(Loss::Empty),
                ..QuorumState::default()
            }),
            recovery: Some(RecoveryOptions::default()),
            ..Boot::default()
        };
        let rig = Rig::new(&[1, 2, 3], boot);

        let others = [Other::Java(EMPTY_4_4), third];
        assert_eq!(run_beside(rig, others), expected, "{third:?}");
    }
}

#[test]
fn standalone_voter_finds_the_quorum_of_its_bootstrap_server() {
    let with_leader = |java| {
        Other::Java(JavaController {
            epoch: 3,
            leader: Some(2),
            ..java
        })
    };

    for (server, expected) in [
        (with_leader(EMPTY_3_9), StopsProcess),
        (with_leader(EMPTY_4_4), StopsProcess),
        (Other::Java(EMPTY_3_9), StartsElection),
        (Other::Failing(CallFault::Unsupported), StartsElection),
        (DOWN, StartsElection),
    ] {
        let local_voter = VoterNode {
            key: key(1),
            endpoints: endpoints(),
            kraft_versions: (0, 1),
        };
        let boot = Boot {
            control: vec![
                (Offset(-1), ControlRecord::KraftVersion(1)),
                (Offset(-1), ControlRecord::Voters(vec![local_voter])),
            ],
            ..Boot::default()
        };
        let config = RaftConfig {
            bootstrap: vec![("other".into(), 9_090)],
            ..config(&[])
        };
        let rig = Rig {
            raft: Raft::new(config, boot, Instant(0)),
            now: 0,
        };

        assert_eq!(run_beside(rig, [server; 2]), expected, "{server:?}");
    }
}
