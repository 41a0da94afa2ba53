//! The `quorum-state` file: the epoch, the leader and the vote. They must be durable before the
//! node reports them to other nodes.
//!
//! The file is one line of JSON without a line feed, with the fields in the order in which the Java
//! controller writes them (KIP-595; version 1 is KIP-853). Like that controller, kraftd reads the
//! fields in any order and ignores unknown ones.

use std::path::Path;

use kraftd_core::raft::QuorumState;
use kraftd_core::types::ids::{base64url, parse_base64url};
use kraftd_core::types::{Epoch, NodeId, ReplicaKey, Uuid};
use serde_json::{Map, Value, json};

use crate::fault::{FaultKind, Result, StorageFault};
use crate::fs::atomic;

/// The name of the file in the partition's directory.
pub const QUORUM_STATE_FILE: &str = "quorum-state";

/// The advice that ends a message about a missing or unreadable record of this node's vote.
pub(crate) const LOST_VOTE_ADVICE: &str =
    "kraftd can still start, and votes again as soon as that is safe.";

/// The highest known `data_version`.
const VERSION_MAX: i64 = 1;

/// The read limit for the file. A valid file has a few hundred bytes.
const BYTES_MAX: u64 = 1 << 20;

/// Reads the file; `None` if it does not exist.
///
/// # Errors
/// `Damaged` for invalid JSON and an empty file, `Unsupported` for a version above 1.
pub fn read(path: &Path) -> Result<Option<QuorumState>> {
    let Some(bytes) = atomic::read_small(path, BYTES_MAX)? else {
        return Ok(None);
    };
    if bytes.is_empty() {
        return Err(damaged_fault(path, "it is empty"));
    }

    let value: Value = serde_json::from_slice(&bytes)
        .map_err(|error| damaged_fault(path, &format!("it is not JSON ({error})")))?;
    let Value::Object(fields) = value else {
        return Err(damaged_fault(path, "it is not a JSON object"));
    };

    let version = i64_field(path, &fields, "data_version")?;
    if !(0..=VERSION_MAX).contains(&version) {
        let message = format!(
            "{} has data_version {version}, but this release supports 0 to {VERSION_MAX}",
            path.display()
        );
        let fault = StorageFault::new(FaultKind::Unsupported, path, message);
        return Err(fault.with_help("start the release that wrote it."));
    }
    decode(path, &fields, version).map(Some)
}

fn decode(path: &Path, fields: &Map<String, Value>, version: i64) -> Result<QuorumState> {
    let epoch = i32_field(path, fields, "leaderEpoch")?;
    if epoch < 0 {
        return Err(damaged_fault(path, "leaderEpoch is negative"));
    }
    if Epoch(epoch) >= Epoch::END {
        let problem = format!("leaderEpoch is {epoch}, after which no election is possible");
        return Err(damaged_fault(path, &problem));
    }

    let to_node_id = |id: i32| (id >= 0).then_some(NodeId(id));
    let leader = to_node_id(i32_field(path, fields, "leaderId")?);
    let voted_id = to_node_id(i32_field(path, fields, "votedId")?);
    let directory = match (version, fields.get("votedDirectoryId")) {
        (0, _) | (_, None) => Uuid::nil(),
        (_, Some(value)) => value
            .as_str()
            .and_then(parse_base64url)
            .ok_or_else(|| damaged_fault(path, "votedDirectoryId is not a directory id"))?,
    };

    // Only version 0 lists the voters. Since KIP-853 they are in the log.
    let mut voters = Vec::new();
    if let (0, Some(voter_list)) = (version, fields.get("currentVoters")) {
        let voter_list = match voter_list {
            Value::Null => &[],
            Value::Array(voter_list) => voter_list.as_slice(),
            _ => return Err(damaged_fault(path, "currentVoters is not a list")),
        };
        for voter in voter_list {
            let fields = voter
                .as_object()
                .ok_or_else(|| damaged_fault(path, "a voter is not a JSON object"))?;
            voters.push(NodeId(i32_field(path, fields, "voterId")?));
        }
    }

    Ok(QuorumState {
        epoch: Epoch(epoch),
        leader,
        voted: voted_id.map(|id| ReplicaKey { id, directory }),
        voters,
        kraft_version: u16::from(version == 1),
        loss: None,
        conflict: None,
        history_of: None,
        proven_losses: Default::default(),
    })
}

/// Replaces the file durably.
pub fn write(path: &Path, state: &QuorumState) -> Result<()> {
    atomic::replace(path, encode(state).as_bytes())
}

/// Encodes the state as JSON: in version 0 for a static quorum, otherwise in version 1.
pub(crate) fn encode(state: &QuorumState) -> String {
    let leader = state.leader.unwrap_or(NodeId::NONE).0;
    let voted_id = state.voted.map_or(NodeId::NONE, |key| key.id).0;

    let value = if state.kraft_version == 0 {
        let voters: Vec<Value> = state
            .voters
            .iter()
            .map(|voter| json!({ "voterId": voter.0 }))
            .collect();
        json!({
            "clusterId": "",
            "leaderId": leader,
            "leaderEpoch": state.epoch.0,
            "votedId": voted_id,
            "appliedOffset": 0,
            "currentVoters": voters,
            "data_version": 0,
        })
    } else {
        let directory = state.voted.map_or(Uuid::nil(), |key| key.directory);
        json!({
            "leaderId": leader,
            "leaderEpoch": state.epoch.0,
            "votedId": voted_id,
            "votedDirectoryId": base64url(directory),
            "data_version": 1,
        })
    };
    value.to_string()
}

/// Whether `text` is exactly what the Java controller or kraftd would write for the values in it.
/// `clusterId` may have any value, because Kafka filled it in before 3.9.
pub(crate) fn is_canonical(text: &[u8]) -> bool {
    let value = serde_json::from_slice::<Value>(text).ok();
    let value = value.filter(|value| value.to_string().as_bytes() == text);
    let Some(Value::Object(mut fields)) = value else {
        return false;
    };

    let version = fields.get("data_version").and_then(Value::as_i64);
    let Some(Ok(state)) = version.map(|version| decode(Path::new(""), &fields, version)) else {
        return false;
    };

    if let Some(id) = fields.get_mut("clusterId") {
        *id = json!("");
    }
    encode(&state) == Value::Object(fields).to_string().as_str()
}

/// The `clusterId` in a file of version 0, unless it is empty. The Java controller ignores it.
pub(crate) fn stored_cluster_id(text: &[u8]) -> Option<String> {
    let fields: Map<String, Value> = serde_json::from_slice(text).ok()?;
    let id = fields.get("clusterId")?.as_str()?;
    (!id.is_empty()).then(|| id.to_owned())
}

fn i64_field(path: &Path, fields: &Map<String, Value>, name: &str) -> Result<i64> {
    fields
        .get(name)
        .and_then(Value::as_i64)
        .ok_or_else(|| damaged_fault(path, &format!("{name} is missing or not a number")))
}

fn i32_field(path: &Path, fields: &Map<String, Value>, name: &str) -> Result<i32> {
    i32::try_from(i64_field(path, fields, name)?)
        .map_err(|_| damaged_fault(path, &format!("{name} is out of range")))
}

fn damaged_fault(path: &Path, problem: &str) -> StorageFault {
    let message = format!("{} cannot be read: {problem}", path.display());
    StorageFault::new(FaultKind::Damaged, path, message).with_help(LOST_VOTE_ADVICE)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_text(text: &str) -> Result<Option<QuorumState>> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(QUORUM_STATE_FILE);
        std::fs::write(&path, text).unwrap();
        read(&path)
    }

    #[test]
    fn version_0_is_read_and_written_like_java() {
        let text = concat!(
            r#"{"clusterId":"","leaderId":1,"leaderEpoch":1,"votedId":-1,"appliedOffset":0,"#,
            r#""currentVoters":[{"voterId":1}],"data_version":0}"#
        );
        let state = read_text(text).unwrap().unwrap();
        assert_eq!(state.leader, Some(NodeId(1)));
        assert_eq!(state.voters, [NodeId(1)]);
        assert_eq!(state.voted, None);
        assert_eq!(encode(&state), text);
    }

    #[test]
    fn version_1_is_read_and_written_like_java() {
        let text = concat!(
            r#"{"leaderId":13,"leaderEpoch":1,"votedId":13,"#,
            r#""votedDirectoryId":"fgxKAAAAAAAAAAAAAAAAAA","data_version":1}"#
        );
        let state = read_text(text).unwrap().unwrap();
        assert_eq!(state.voted.map(|key| key.id), Some(NodeId(13)));
        assert_eq!(encode(&state), text);
        let none = concat!(
            r#"{"leaderId":-1,"leaderEpoch":4,"votedId":-1,"#,
            r#""votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}"#
        );
        let state = read_text(none).unwrap().unwrap();
        assert_eq!((state.leader, state.voted), (None, None));
        assert_eq!(encode(&state), none);
    }

    #[test]
    fn written_state_is_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(QUORUM_STATE_FILE);
        assert!(read(&path).unwrap().is_none());
        let state = QuorumState {
            loss: None,
            conflict: None,
            history_of: None,
            proven_losses: Default::default(),
            epoch: Epoch(7),
            leader: None,
            voted: Some(ReplicaKey {
                id: NodeId(2),
                directory: Uuid::from_u128(500),
            }),
            voters: Vec::new(),
            kraft_version: 1,
        };
        write(&path, &state).unwrap();
        assert_eq!(read(&path).unwrap(), Some(state));
    }

    #[test]
    fn invalid_text_is_rejected_with_file_name() {
        for text in [
            "",
            "{",
            "[]",
            "{}",
            "\0\0\0\0",
            r#"{"leaderId":1,"leaderEpoch":1,"votedId":-1}"#,
            r#"{"leaderId":1,"leaderEpoch":-1,"votedId":-1,"data_version":1}"#,
            r#"{"leaderId":1,"leaderEpoch":2147483647,"votedId":-1,"data_version":1}"#,
            r#"{"leaderId":99999999999,"leaderEpoch":1,"votedId":-1,"data_version":1}"#,
            r#"{"leaderId":1,"leaderEpoch":1,"votedId":2,"votedDirectoryId":"x","data_version":1}"#,
            r#"{"leaderId":1,"leaderEpoch":1,"votedId":2,"currentVoters":[1],"data_version":0}"#,
        ] {
            let fault = read_text(text).unwrap_err();
            assert_eq!(fault.kind, FaultKind::Damaged, "{text}");
            assert!(fault.to_string().contains("quorum-state"), "{fault}");
        }
    }

    #[test]
    fn later_version_is_rejected() {
        let text = r#"{"leaderId":1,"leaderEpoch":1,"votedId":-1,"data_version":9}"#;
        let fault = read_text(text).unwrap_err();
        assert_eq!(fault.kind, FaultKind::Unsupported);
        assert!(fault.to_string().contains("data_version 9"), "{fault}");
    }
}
