//! Converts control records between their wire form and that of `raft`.

use crate::raft::{ControlRecord, VoterNode};
use crate::records::RecordFault;
use crate::records::batch::Batch;
use crate::records::control::{
    self as wire, KRaftVersion, KRaftVersionFeature, KRaftVoter, KRaftVoters, LeaderChange,
    LeaderChangeVoter, VoterEndpoint,
};
use crate::types::{NodeId, Offset, ReplicaKey};

/// The most control records in one batch. Nodes write three. A small compressed batch could contain
/// millions, which would be in memory together.
const BATCH_RECORDS_MAX: u32 = 1000;

/// The types up to this one end transactions of producers, and never occur in a metadata log.
const TRANSACTION_MARKER_MAX: u32 = 1;

/// An offset and what is wrong with its record.
type Blame = (Offset, String);

pub fn decode(batch: &Batch) -> Result<Vec<(Offset, wire::ControlRecord)>, Blame> {
    if batch.count() > BATCH_RECORDS_MAX {
        let why = format!("there are {} in one batch", batch.count());
        return Err((batch.base_offset(), why));
    }
    let mut found = Vec::new();
    for record in batch.records() {
        let record = record.map_err(|fault| (batch.base_offset(), fault.to_string()))?;
        match wire::ControlRecord::decode(record.key.as_ref(), record.value.as_ref()) {
            Ok(control) => found.push((record.offset, control)),
            // A record of a later release. One that changes the quorum needs a new kraft.version.
            Err(RecordFault::UnknownType(id)) if id > TRANSACTION_MARKER_MAX => {}
            Err(fault) => return Err((record.offset, fault.to_string())),
        }
    }
    Ok(found)
}

/// The records of a control batch from another node, with their offsets, without the header and
/// footer of a snapshot.
///
/// # Errors
/// The offset of the record that cannot be read, and why.
pub fn fetched(batch: &Batch) -> Result<Vec<(Offset, ControlRecord)>, Blame> {
    let records = decode(batch)?.into_iter();
    let known = |(offset, record)| from_wire(record).map(|record| (offset, record));
    Ok(records.filter_map(known).collect())
}

/// The wire form of a record. All have version 0, as in every release up to 4.4 (a leader change
/// has no directory ids, even with kraft.version 1).
pub fn to_wire(record: &ControlRecord) -> wire::ControlRecord {
    match record {
        ControlRecord::LeaderChange {
            leader,
            voters,
            granting,
        } => wire::ControlRecord::LeaderChange(LeaderChange {
            leader_id: leader.0,
            voters: voters_of(voters),
            granting_voters: voters_of(granting),
            ..LeaderChange::default()
        }),
        ControlRecord::KraftVersion(level) => wire::ControlRecord::KRaftVersion(KRaftVersion {
            k_raft_version: level.cast_signed(),
            ..KRaftVersion::default()
        }),
        ControlRecord::Voters(voters) => wire::ControlRecord::KRaftVoters(KRaftVoters {
            voters: voters.iter().map(voter_of).collect(),
            ..KRaftVoters::default()
        }),
    }
}

fn voters_of(ids: &[NodeId]) -> Vec<LeaderChangeVoter> {
    let voter = |id: &NodeId| LeaderChangeVoter {
        voter_id: id.0,
        ..LeaderChangeVoter::default()
    };
    ids.iter().map(voter).collect()
}

fn voter_of(voter: &VoterNode) -> KRaftVoter {
    let endpoint = |(name, host, port): &(String, String, u16)| VoterEndpoint {
        name: name.clone(),
        host: host.clone(),
        port: *port,
        ..VoterEndpoint::default()
    };
    KRaftVoter {
        voter_id: voter.key.id.0,
        voter_directory_id: voter.key.directory,
        endpoints: voter.endpoints.iter().map(endpoint).collect(),
        k_raft_version_feature: KRaftVersionFeature {
            min_supported_version: voter.kraft_versions.0.cast_signed(),
            max_supported_version: voter.kraft_versions.1.cast_signed(),
            ..KRaftVersionFeature::default()
        },
        ..KRaftVoter::default()
    }
}

/// The record for `raft`; `None` for the header and footer of a snapshot.
pub fn from_wire(record: wire::ControlRecord) -> Option<ControlRecord> {
    let ids =
        |voters: &[LeaderChangeVoter]| voters.iter().map(|voter| NodeId(voter.voter_id)).collect();
    Some(match record {
        wire::ControlRecord::LeaderChange(change) => ControlRecord::LeaderChange {
            leader: NodeId(change.leader_id),
            voters: ids(&change.voters),
            granting: ids(&change.granting_voters),
        },
        wire::ControlRecord::KRaftVersion(version) => {
            ControlRecord::KraftVersion(u16::try_from(version.k_raft_version).unwrap_or(0))
        }
        wire::ControlRecord::KRaftVoters(voters) => {
            ControlRecord::Voters(voters.voters.into_iter().map(voter).collect())
        }
        wire::ControlRecord::SnapshotHeader(_) | wire::ControlRecord::SnapshotFooter(_) => {
            return None;
        }
    })
}

fn voter(voter: KRaftVoter) -> VoterNode {
    let versions = &voter.k_raft_version_feature;
    let level = |level: i16| u16::try_from(level).unwrap_or(0);
    VoterNode {
        key: ReplicaKey {
            id: NodeId(voter.voter_id),
            directory: voter.voter_directory_id,
        },
        kraft_versions: (
            level(versions.min_supported_version),
            level(versions.max_supported_version),
        ),
        endpoints: voter
            .endpoints
            .into_iter()
            .map(|endpoint| (endpoint.name, endpoint.host, endpoint.port))
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::batch::BatchBuilder;
    use crate::types::{Epoch, Timestamp, Uuid};

    #[test]
    fn written_records_are_read_back() {
        let voter = VoterNode {
            key: ReplicaKey {
                id: NodeId(3),
                directory: Uuid::from_u128(9),
            },
            endpoints: vec![("CONTROLLER".to_owned(), "host".to_owned(), 9093)],
            kraft_versions: (0, 1),
        };
        let records = [
            ControlRecord::LeaderChange {
                leader: NodeId(3),
                voters: vec![NodeId(3), NodeId(4)],
                granting: vec![NodeId(3)],
            },
            ControlRecord::KraftVersion(1),
            ControlRecord::Voters(vec![voter]),
        ];
        for record in records {
            assert_eq!(from_wire(to_wire(&record)), Some(record));
        }
    }

    #[test]
    fn record_of_unknown_type_is_skipped() {
        let mut builder = BatchBuilder::control(Offset(5), Epoch(1), Timestamp(1));
        builder.push(Some(&[0, 0, 0, 99]), Some(&[0, 7, 0]));
        let known = ControlRecord::KraftVersion(1);
        builder.push_control(&to_wire(&known)).unwrap();
        assert_eq!(fetched(&builder.build()), Ok(vec![(Offset(6), known)]));
    }
}
