//! Responses of other nodes in the scripted runs of `scenarios.rs`.
//!
//! ```text
//! > answer 3 vote granted | answer 3 begin | answer 3 end        to request c3
//! > answer 3 fetch hwm=31 batches=30..31@3,31..33@4 voters=32:1+2+4.d44
//! > answer 3 fetch diverging=3@25 | answer 3 fetch snapshot=4@100
//! > answer 3 piece id=4@100 size=250 position=0 bytes=100
//! > answer 3 versions | answer 3 closed | silent | unsupported | garbage
//! ```
//!
//! The leader is given by `leader=2 epoch=5` (`leader=-` for none), errors by `error=FENCED` or
//! `top=CLUSTER`.

use bytes::Bytes;
use kraftd_core::raft::{
    CallFault, ControlRecord, FetchResponse, FetchSnapshotResponse, FetchedBatch, LeaderHint,
    PeerResponse, RaftError, Response, SimpleResponse, SnapshotSlice, VoteResponse,
};
use kraftd_core::types::{Epoch, ErrorCode, NodeId, Offset};

use super::args::{Args, end, endpoints, key, number, voter};
use super::voters;

/// Parses the outcome of a request.
pub(crate) fn outcome(kind: &str, args: &Args) -> Result<PeerResponse, CallFault> {
    Ok(match kind {
        "vote" => PeerResponse::Response(Response::Vote(VoteResponse {
            error: error(args),
            hint: hint(args),
            granted: args.text("granted").is_some(),
            local_status: None,
        })),
        "begin" => PeerResponse::Response(Response::BeginQuorumEpoch(simple(args))),
        "end" => PeerResponse::Response(Response::EndQuorumEpoch(simple(args))),
        "fetch" => PeerResponse::Fetch {
            response: FetchResponse {
                error: error(args),
                hint: hint(args),
                high_watermark: args.number("hwm", -1),
                log_start: Offset(args.number("start", 0)),
                diverging: args.text("diverging").map(end),
                snapshot: args.text("snapshot").map(end),
                records: Bytes::new(),
                leader: Default::default(),
            },
            batches: batches(args),
        },
        "piece" => PeerResponse::Response(Response::FetchSnapshot(FetchSnapshotResponse {
            error: error(args),
            hint: hint(args),
            id: end(args.text("id").expect("id=EPOCH@OFFSET")),

            slice: Some(SnapshotSlice {
                size: args.number("size", 0),
                position: args.number("position", 0),
                bytes: Bytes::from(vec![0; args.number("bytes", 0)]),
            }),
        })),
        "versions" => PeerResponse::Versions {
            kraft_versions: Some((0, 1)),
        },
        "closed" => return Err(CallFault::Closed),
        "silent" => return Err(CallFault::Silent),
        "unsupported" => return Err(CallFault::Unsupported),
        "garbage" => return Err(CallFault::Garbage),
        other => voters::outcome(other, error(args), hint(args))
            .unwrap_or_else(|| panic!("unknown response {other}")),
    })
}

fn simple(args: &Args) -> SimpleResponse {
    SimpleResponse::new(error(args), hint(args))
}

fn error(args: &Args) -> RaftError {
    match (args.text("error"), args.text("top")) {
        (Some(name), _) => RaftError::Partition(code(name)),
        (None, Some(name)) => RaftError::Top(code(name)),
        (None, None) => RaftError::None,
    }
}

fn code(name: &str) -> ErrorCode {
    match name {
        "NOT_LEADER" => ErrorCode::NotLeaderOrFollower,
        "FENCED" => ErrorCode::FencedLeaderEpoch,
        "UNKNOWN_EPOCH" => ErrorCode::UnknownLeaderEpoch,
        "VOTER_KEY" => ErrorCode::InvalidVoterKey,
        "NO_SNAPSHOT" => ErrorCode::SnapshotNotFound,
        "CLUSTER" => ErrorCode::InconsistentClusterId,
        "BUSY" => ErrorCode::BrokerNotAvailable,
        "TIMED_OUT" => ErrorCode::RequestTimedOut,
        unknown => panic!("unknown error {unknown}"),
    }
}

fn hint(args: &Args) -> LeaderHint {
    let leader = match args.text("leader").unwrap_or("2") {
        "-" => None,
        id => Some(NodeId(number(id))),
    };
    LeaderHint {
        leader,
        epoch: Epoch(args.number("epoch", 1)),
        endpoint: leader.and_then(|id| {
            let (_, host, port) = endpoints(id).pop()?;
            Some((host, port))
        }),
    }
}

/// `FIRST..END@EPOCH`, and `voters=OFFSET:ID+ID` for a voter set in one of them.
fn batches(args: &Args) -> Vec<FetchedBatch> {
    let set = args.text("voters").map(|text| {
        let (offset, ids) = text.split_once(':').expect("OFFSET:ID+ID");
        let nodes = ids.split('+').map(|id| voter(key(id))).collect();
        (Offset(number(offset)), ControlRecord::Voters(nodes))
    });
    let texts = args.list("batches").into_iter();
    texts
        .map(|text| {
            let (range, epoch) = text.split_once('@').expect("FIRST..END@EPOCH");
            let (first, end) = range.split_once("..").expect("FIRST..END");
            let (first, end) = (Offset(number(first)), Offset(number(end)));
            let here = set.iter().filter(|(at, _)| (first..end).contains(at));
            FetchedBatch {
                time: kraftd_core::types::Timestamp(0),
                first,
                end,
                epoch: Epoch(number(epoch)),
                control: here.cloned().collect(),
                bytes: Bytes::from_static(b"records"),
            }
        })
        .collect()
}
