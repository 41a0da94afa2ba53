//! The parts of a node's local status that concern conflicting metadata logs.

use kraftd_core::raft::LocalStatus;
use kraftd_core::records::rpc;
use kraftd_core::types::conflict::{HaltScope, HistoryConflict, Member, Registration};
use kraftd_core::types::{Epoch, NodeId, Timestamp};

pub(super) fn encode(view: &LocalStatus) -> Vec<rpc::ViewedSplit> {
    let topics = view.topics.and_then(|count| count.try_into().ok());
    Vec::from_iter(view.conflict.map(|split| rpc::ViewedSplit {
        epoch: split.epoch.0,
        found_ms: split.found.0,
        first: split.sides[0].0,
        second: split.sides[1].0,
        kept: split.kept.unwrap_or(NodeId::NONE).0,
        topics: topics.unwrap_or(-1),
        reach: match split.halt_scope {
            HaltScope::Quorum => 0,
            HaltScope::Voter => 1,
            HaltScope::Undecided => 2,
        },
        birth_ms: view.epoch_start_time.map_or(0, |birth| birth.0),
        ..Default::default()
    }))
}

pub(super) fn decode(split: &rpc::ViewedSplit) -> HistoryConflict {
    HistoryConflict {
        kept: (split.kept >= 0).then_some(NodeId(split.kept)),
        halt_scope: match split.reach {
            0 => HaltScope::Quorum,
            1 => HaltScope::Voter,
            _ => HaltScope::Undecided,
        },
        epoch: Epoch(split.epoch),
        found: Timestamp(split.found_ms),
        sides: [split.first, split.second].map(NodeId),
    }
}

pub(super) fn decode_epoch_start_time(split: &rpc::ViewedSplit) -> Option<Timestamp> {
    (split.birth_ms != 0).then_some(Timestamp(split.birth_ms))
}

pub(super) fn encode_members(view: &LocalStatus) -> Vec<rpc::ViewedMember> {
    let members = view.members.iter().flatten();
    Vec::from_iter(members.map(|member| rpc::ViewedMember {
        id: member.registration.broker.0,
        incarnation_id: member.registration.incarnation,
        is_heard: member.is_heard,
        ..Default::default()
    }))
}

pub(super) fn decode_members(view: &rpc::LocalStatus) -> Option<Vec<Member>> {
    let members = view.members.iter().map(|member| Member {
        registration: Registration {
            broker: NodeId(member.id),
            incarnation: member.incarnation_id,
        },
        is_heard: member.is_heard,
    });
    view.has_members.then(|| members.collect())
}
