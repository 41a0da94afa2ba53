//! kraftd's tagged field in Raft messages. Java ignores unknown tags (KIP-482). A DescribeQuorum or
//! Vote request with [`TAG`] gets the node's local status under the same tag. A Vote response can
//! also carry the status unasked, as when the voter cannot prove that the candidate has all
//! committed records. In the response to BeginQuorumEpoch, the tag alone means that the follower
//! replicates, and in Fetch that it does not want to lead. The response to Fetch has a
//! [`LeaderNote`] there.

use std::collections::BTreeMap;

use bytes::Bytes;
use kraftd_core::raft::{
    LeaderHint, LeaderNote, LocalStatus, LossSeverity, ProvenLoss, RoleName, VoterView,
};
use kraftd_core::records::rpc;
use kraftd_core::records::wire::{Reader, Wire as _};
use kraftd_core::types::{BrokerNote, Epoch, NodeId, NoteKind, Offset, Timestamp, Uuid};

use super::{conflict, notes, offset_and_epoch, replica_key, report};

/// The tag of kraftd's tagged field: "kr" in ASCII. Kafka numbers its tags from 0.
const TAG: i32 = 0x6b72;
/// The largest encoded status. It is enough for 200 voters with the longest host names, with all
/// notes and refusals.
const STATUS_BYTES_MAX: usize = 128 * 1024;
/// kraftd's messages grow only by tagged fields, so they have one version.
const VERSION: i16 = 0;

/// Tagged fields that have kraftd's tag with an empty value.
pub(super) fn empty_tag() -> BTreeMap<i32, Bytes> {
    [(TAG, Bytes::new())].into()
}

pub(super) fn has_tag(fields: &BTreeMap<i32, Bytes>) -> bool {
    fields.contains_key(&TAG)
}

/// The tagged fields that carry a local status in a response.
pub(super) fn to_fields(view: Option<&LocalStatus>) -> BTreeMap<i32, Bytes> {
    BTreeMap::from_iter(view.and_then(encode).map(|bytes| (TAG, bytes)))
}

/// The local status in the tagged fields of a response.
pub(super) fn from_fields(fields: &BTreeMap<i32, Bytes>) -> Option<Box<LocalStatus>> {
    decode(fields.get(&TAG)?).map(Box::new)
}

/// The tagged fields that carry the leader's note in a Fetch response; none for an empty note.
pub(super) fn note_to_fields(note: &LeaderNote) -> BTreeMap<i32, Bytes> {
    let held_replicas = note.proven_losses.iter().map(|proof| rpc::HeldReplica {
        id: proof.replica.id.0,
        directory_id: proof.replica.directory,
        log_end: proof.log_end.offset.0,
        last_epoch: proof.log_end.epoch.0,
        committed: proof.committed.0,
        shared_end: proof.shared_end.0,
        ..Default::default()
    });
    let message = rpc::LeaderNote {
        stays: note.wants_to_stay,
        birth_ms: note.epoch_start_time.map_or(-1, |time| time.0),
        held_replicas: held_replicas.collect(),
        dormant_nodes: note.dormant_nodes.iter().map(|id| id.0).collect(),
        ..Default::default()
    };

    let mut out = Vec::new();
    if *note != LeaderNote::default() && message.put(&mut out, VERSION).is_ok() {
        [(TAG, out.into())].into()
    } else {
        BTreeMap::new()
    }
}

pub(super) fn note_from_fields(fields: &BTreeMap<i32, Bytes>) -> LeaderNote {
    let take = |bytes: &Bytes| rpc::LeaderNote::take(&mut Reader::new(bytes), VERSION).ok();
    let Some(message) = fields.get(&TAG).and_then(take) else {
        return LeaderNote::default();
    };

    let mut note = LeaderNote {
        wants_to_stay: message.stays,
        epoch_start_time: (message.birth_ms >= 0).then_some(Timestamp(message.birth_ms)),
        ..LeaderNote::default()
    };

    // The usual response has no held replicas, and must not allocate for them.
    if !message.held_replicas.is_empty() {
        let held_replicas = message.held_replicas.iter().take(ProvenLoss::COUNT_MAX);
        note.proven_losses = held_replicas.map(proven_loss).collect();

        let dormant_ids = message.dormant_nodes.iter().take(ProvenLoss::COUNT_MAX);
        note.dormant_nodes = dormant_ids.copied().map(NodeId).collect();
    }
    note
}

const fn proven_loss(held: &rpc::HeldReplica) -> ProvenLoss {
    ProvenLoss {
        replica: replica_key(held.id, held.directory_id),
        log_end: offset_and_epoch(held.log_end, held.last_epoch),
        committed: Offset(held.committed),
        shared_end: Offset(held.shared_end),
    }
}

fn encode(view: &LocalStatus) -> Option<Bytes> {
    let node = |id: NodeId, directory_id, endpoint: &Option<_>, silent_ms: Option<i64>| {
        let (host, port) = endpoint.clone().unwrap_or_default();
        rpc::ViewedNode {
            id: id.0,
            directory_id,
            host,
            port,
            silent_ms: silent_ms.unwrap_or(-1),
            ..Default::default()
        }
    };
    let voters = view.voters.iter().map(|voter| {
        let key = voter.key;
        node(key.id, key.directory, &voter.endpoint, voter.silent_ms)
    });

    // The notes about delayed shutdowns have a field of their own.
    let is_hold = |noted: &&BrokerNote| noted.kind() == NoteKind::Delayed;
    let holds = view.notes.iter().filter(is_hold);
    let holds = holds.map(|noted| rpc::HeldBroker {
        id: noted.broker.0,
        sentence: notes::encode(&noted.note),
        ..Default::default()
    });
    let others = view.notes.iter().filter(|noted| !is_hold(noted));
    let others = others.map(|noted| rpc::NotedBroker {
        id: noted.broker.0,
        kind: noted.kind() as i8,
        sentence: notes::encode(&noted.note),
        ..Default::default()
    });

    let leader = view.hint.leader.unwrap_or(NodeId::NONE);
    let mut message = rpc::LocalStatus {
        cluster_id: view.cluster_id.clone(),
        node: node(view.key.id, view.key.directory, &None, None),
        role: view.role.to_string(),
        is_recovering: view.is_recovering,
        epoch: view.hint.epoch.0,
        leader: node(leader, Uuid::nil(), &view.hint.endpoint, None),
        high_watermark: view.high_watermark,
        log_start_offset: view.log_start.unwrap_or_default().0,
        log_end_offset: view.log_end,
        last_epoch: view.last_epoch.0,
        mark: view.loss_severity as i8,
        is_unproven: view.is_unproven,
        stamp: view.log_incarnation,
        splits: conflict::encode(view),
        has_members: view.members.is_some(),
        members: conflict::encode_members(view),
        readings: view.readings.clone(),
        wall_ms: view.wall.0,
        voters: voters.collect(),
        holds: holds.collect(),
        notes: others.collect(),
        disk_overdue_ms: view.disk_overdue_ms.unwrap_or(0).cast_signed(),
        ..report::encode(view.report.clone())
    };

    let mut out = Vec::new();
    message.put(&mut out, VERSION).ok()?;

    // A reader would drop the whole status if it is too large, so it goes without the readings.
    if out.len() > STATUS_BYTES_MAX {
        message.readings = Bytes::new();
        out = Vec::new();
        message.put(&mut out, VERSION).ok()?;
    }
    Some(out.into())
}

/// Decodes a local status. Returns `None` if the bytes are invalid: another product may use the
/// same tag.
pub(super) fn decode(bytes: &[u8]) -> Option<LocalStatus> {
    let mut reader = Reader::new(bytes.get(..STATUS_BYTES_MAX).unwrap_or(bytes));
    let message = rpc::LocalStatus::take(&mut reader, VERSION).ok()?;
    let report = report::decode(&message);
    let members = conflict::decode_members(&message);

    let node = |viewed: rpc::ViewedNode| VoterView {
        key: replica_key(viewed.id, viewed.directory_id),
        endpoint: (!viewed.host.is_empty()).then_some((viewed.host, viewed.port)),
        silent_ms: (viewed.silent_ms >= 0).then_some(viewed.silent_ms),
    };
    let leader = node(message.leader);

    let note = |id, kind, sentence| {
        Some(BrokerNote {
            broker: NodeId(id),
            note: notes::decode(kind, sentence)?,
        })
    };
    let holds = message.holds.into_iter();
    let holds = holds.filter_map(|hold| note(hold.id, NoteKind::Delayed, hold.sentence));
    let others = message.notes.into_iter().filter_map(|other| {
        let kind = NoteKind::of(other.kind).filter(|kind| *kind != NoteKind::Delayed)?;
        note(other.id, kind, other.sentence)
    });

    let split = message.splits.first();
    let overdue_ms = message.disk_overdue_ms;
    Some(LocalStatus {
        report,
        readings: message.readings,
        conflict: split.map(conflict::decode),
        epoch_start_time: split.and_then(conflict::decode_epoch_start_time),
        members,
        topics: split.and_then(|split| split.topics.try_into().ok()),
        cluster_id: message.cluster_id,
        key: node(message.node).key,
        role: RoleName::parse(&message.role),
        is_recovering: message.is_recovering,
        hint: LeaderHint {
            leader: Some(leader.key.id).filter(|id| id.0 >= 0),
            epoch: Epoch(message.epoch),
            endpoint: leader.endpoint,
        },
        high_watermark: message.high_watermark,
        log_start: Some(Offset(message.log_start_offset)).filter(|start| start.0 > 0),
        log_end: message.log_end_offset,
        last_epoch: Epoch(message.last_epoch),
        loss_severity: match message.mark {
            0 => LossSeverity::None,
            1 => LossSeverity::Vote,
            2 => LossSeverity::Copy,
            _ => LossSeverity::Lost,
        },
        is_unproven: message.is_unproven,
        log_incarnation: message.stamp,
        wall: Timestamp(message.wall_ms),
        voters: message.voters.into_iter().map(node).collect(),
        notes: holds.chain(others).collect(),
        disk_overdue_ms: (overdue_ms > 0).then_some(overdue_ms.unsigned_abs()),
    })
}

#[cfg(test)]
pub(super) mod tests {
    use kraftd_core::types::SplitMix;

    use super::*;

    pub(crate) fn random_view(seed: u64) -> Vec<u8> {
        let mut bytes = Vec::new();
        let message = rpc::LocalStatus::arbitrary(&mut SplitMix::new(seed), VERSION);
        message.put(&mut bytes, VERSION).unwrap();
        bytes
    }

    #[test]
    fn view_is_read_back_unless_truncated() {
        for seed in 0..50 {
            let bytes = random_view(seed);
            let view = decode(&bytes).unwrap();
            assert_eq!(decode(&encode(&view).unwrap()), Some(view));
            assert_eq!(decode(&bytes[..bytes.len() - 1]), None);
        }
    }
}
