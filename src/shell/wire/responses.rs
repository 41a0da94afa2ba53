//! Encodes the core's responses.

use bytes::BytesMut;
use kafka_protocol::protocol::Encodable;
use kraftd_core::controller::Reply;
use kraftd_core::node::Answer;
use kraftd_core::raft::Response;
use kraftd_core::records::rpc::Message;

use super::raft::responses as raft;
use super::raft::voters;

/// Appends the body of a response. Errors are bugs: the response does not fit the version.
pub(crate) fn encode(answer: Answer, version: i16, out: &mut BytesMut) -> anyhow::Result<()> {
    match answer {
        Answer::Raft(response) => encode_raft(response, version, out),
        Answer::Controller(Ok(reply)) => encode_reply(reply, version, out),
        Answer::Controller(Err(error)) => anyhow::bail!("a rejection has no body: {error:?}"),
    }
}

fn encode_raft(response: Response, version: i16, out: &mut BytesMut) -> anyhow::Result<()> {
    match response {
        Response::Vote(it) => raft::vote(&it, version).encode(out, version),
        Response::BeginQuorumEpoch(it) => {
            raft::begin_quorum_epoch(&it, version).encode(out, version)
        }
        Response::EndQuorumEpoch(it) => raft::end_quorum_epoch(&it, version).encode(out, version),
        Response::Fetch(it) => raft::fetch(&it, version).encode(out, version),
        Response::FetchSnapshot(it) => raft::fetch_snapshot(&it, version).encode(out, version),
        Response::DescribeQuorum(it) => raft::describe_quorum(&it, version).encode(out, version),
        Response::AddVoter(it) => voters::add_response(&it).encode(out, version),
        Response::RemoveVoter(it) => voters::remove_response(&it).encode(out, version),
        Response::UpdateVoter(it) => voters::update_response(&it).encode(out, version),
    }
}

fn encode_reply(reply: Reply, version: i16, out: &mut BytesMut) -> anyhow::Result<()> {
    macro_rules! encode {
        ($($api:ident)*) => {
            match reply {
                $(Reply::$api(reply) => reply.encode(out, version),)*
                Reply::UnregisterController(reply) => {
                    let mut body = Vec::new();
                    Message::encode(&reply, &mut body, version)?;
                    out.extend_from_slice(&body);
                    Ok(())
                }
            }
        };
    }
    encode!(
        AllocateProducerIds AlterClientQuotas AlterConfigs AlterPartition
        AlterPartitionReassignments AlterUserScramCredentials AssignReplicasToDirs BrokerHeartbeat
        BrokerRegistration ControllerRegistration CreateAcls CreateDelegationToken CreatePartitions
        CreateTopics DeleteAcls DeleteTopics ElectLeaders ExpireDelegationToken
        IncrementalAlterConfigs ListPartitionReassignments RenewDelegationToken UnregisterBroker
        UpdateFeatures
    )
}
