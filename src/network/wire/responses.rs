//! Encodes the core's responses.

use std::cell::RefCell;

use anyhow::Context as _;
use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::Encodable;
use kraftd_core::controller::Reply;
use kraftd_core::node::Answer;
use kraftd_core::raft::{FetchResponse, Response};
use kraftd_core::records::wire::put_uvarint;

use super::raft::responses as raft;
use super::raft::voters;

/// A response to a fetch, with its body.
struct CachedFetchResponse {
    response: FetchResponse,
    version: i16,
    body: Vec<u8>,
}

thread_local! {
    /// The last two encoded fetch responses. A commit sends the same response to all brokers, and
    /// during an upgrade they use two versions. Large records are never part of an encoding.
    static FETCH_RESPONSE_CACHE: RefCell<[Option<CachedFetchResponse>; 2]> =
        const { RefCell::new([None, None]) };
}

/// Appends the body of a response. Errors are bugs: the response does not fit the version.
pub(crate) fn encode(answer: Answer, version: i16, out: &mut BytesMut) -> anyhow::Result<()> {
    match answer {
        Answer::Raft(response) => encode_raft(response, version, out),
        Answer::Controller(Ok(reply)) => encode_reply(reply, version, out),
        Answer::Controller(Err(error)) => anyhow::bail!("a rejection has no body: {error:?}"),
        Answer::Download(download) => anyhow::bail!("a download is not opened: {download:?}"),
    }
}

/// Appends the body of a Fetch or FetchSnapshot response up to its records or snapshot bytes, which
/// are `payload_bytes` long. Returns the rest of the body, which follows them.
pub(crate) fn encode_around_payload(
    mut response: Response,
    payload_bytes: usize,
    version: i16,
    out: &mut BytesMut,
) -> anyhow::Result<Bytes> {
    // The codec knows where the payload belongs: two bodies with payloads of different lengths
    // first differ in the byte that has the length.
    let mut body_with = |payload: &'static [u8]| {
        *response.payload_mut().context("it has no payload")? = payload.into();
        let mut body = BytesMut::new();
        encode_raft(response.clone(), version, &mut body).map(|()| body.freeze())
    };
    let without = body_with(&[])?;
    let with_one_byte = body_with(&[0])?;
    let place = std::iter::zip(&without, &with_one_byte).position(|(a, b)| a != b);
    let place = place.context("its payload is not encoded")?;

    // Each version that can name the metadata partition has compact lengths.
    let mut length = Vec::new();
    put_uvarint(&mut length, u32::try_from(payload_bytes + 1)?);
    out.extend_from_slice(&without[..place]);
    out.extend_from_slice(&length);
    Ok(without.slice(place + 1..))
}

fn encode_raft(response: Response, version: i16, out: &mut BytesMut) -> anyhow::Result<()> {
    match response {
        Response::Vote(vote) => raft::vote(&vote, version).encode(out, version),
        Response::BeginQuorumEpoch(epoch) | Response::EndQuorumEpoch(epoch) => {
            raft::quorum_epoch(&epoch, version).encode(out, version)
        }
        Response::Fetch(fetched) => encode_fetch(fetched, version, out),
        Response::FetchSnapshot(part) => raft::fetch_snapshot(&part, version).encode(out, version),
        Response::DescribeQuorum(quorum) => {
            raft::describe_quorum(&quorum, version).encode(out, version)
        }
        Response::AddVoter(change) | Response::RemoveVoter(change) => {
            voters::change_response(&change).encode(out, version)
        }
        Response::UpdateVoter(update) => voters::update_response(&update).encode(out, version),
    }
}

fn encode_fetch(
    mut response: FetchResponse,
    version: i16,
    out: &mut BytesMut,
) -> anyhow::Result<()> {
    FETCH_RESPONSE_CACHE.with_borrow_mut(|newest_first| {
        let mut known = newest_first.iter().flatten();
        if let Some(same) = known.find(|old| old.version == version && old.response == response) {
            out.extend_from_slice(&same.body);
            return Ok(());
        }

        let start = out.len();
        raft::fetch(&response, version).encode(out, version)?;

        // The records may be a part of a much larger buffer, which the cache must not keep alive.
        response.records = response.records.to_vec().into();
        newest_first.swap(0, 1);
        newest_first[0] = Some(CachedFetchResponse {
            response,
            version,
            body: out[start..].to_vec(),
        });
        Ok(())
    })
}

fn encode_reply(reply: Reply, version: i16, out: &mut BytesMut) -> anyhow::Result<()> {
    macro_rules! encode {
        ($($api:ident)*) => {
            match reply {
                $(Reply::$api(reply) => reply.encode(out, version),)*
            }
        };
    }
    encode!(
        AllocateProducerIds AlterClientQuotas AlterConfigs AlterPartition
        AlterPartitionReassignments AlterUserScramCredentials AssignReplicasToDirs BrokerHeartbeat
        BrokerRegistration ControllerRegistration CreateAcls CreateDelegationToken CreatePartitions
        CreateTopics DeleteAcls DeleteTopics ElectLeaders ExpireDelegationToken
        IncrementalAlterConfigs ListPartitionReassignments RenewDelegationToken UnregisterBroker
        UnregisterController UpdateFeatures
    )
}

#[cfg(test)]
mod tests {
    use kraftd_core::raft::{LeaderHint, LeaderNote, RaftError};
    use kraftd_core::types::Offset;

    use super::*;

    #[test]
    fn shared_encoding_equals_the_own_one_of_each_fetch() {
        let fetched = |high_watermark, records: &'static [u8]| FetchResponse {
            error: RaftError::None,
            hint: LeaderHint::default(),
            high_watermark,
            log_start: Offset(0),
            diverging: None,
            snapshot: None,
            records: records.into(),
            leader: LeaderNote::default(),
        };
        for (response, version) in [
            (fetched(7, b"a"), 17),
            (fetched(7, b"a"), 17),
            (fetched(7, b"a"), 12),
            (fetched(7, b"a"), 17),
            (fetched(7, b"b"), 17),
            (fetched(8, b"b"), 17),
            (fetched(7, b"a"), 12),
        ] {
            let [mut own, mut shared] = [(); 2].map(|()| BytesMut::from(&b"header"[..]));
            let message = raft::fetch(&response, version);
            message.encode(&mut own, version).unwrap();
            encode_fetch(response, version, &mut shared).unwrap();
            assert_eq!(shared, own);
        }
    }
}
