//! Bytes that Java wrote, decoded and encoded again without a change.

use std::collections::BTreeSet;

use bytes::Bytes;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, BrokerHeartbeatRequest, BrokerHeartbeatResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable, Message as _};
use kraftd_core::records::batch::{Batch, BatchBuilder, Codec};
use kraftd_core::records::{ControlRecord, VersionedRecord};
use kraftd_harness::fixture::{Exchange, batches, exchanges, files};
use kraftd_test_support::fixtures;

/// Decodes every record of a batch and builds the batch again from them.
fn rebuild(batch: &Batch) -> Batch {
    let timestamp = batch.header().base_timestamp;
    let mut builder = if batch.is_control() {
        BatchBuilder::control(batch.base_offset(), batch.epoch(), timestamp)
    } else {
        BatchBuilder::data(batch.base_offset(), batch.epoch(), timestamp)
    };
    for raw in batch.records().map(Result::unwrap) {
        if batch.is_control() {
            let record = ControlRecord::decode(raw.key.as_ref(), raw.value.as_ref()).unwrap();
            builder.push_control(&record).unwrap();
        } else {
            assert_eq!(raw.key, None);
            let record = VersionedRecord::decode(&raw.value.unwrap()).unwrap();
            builder.push_record(&record).unwrap();
        }
    }
    builder.build()
}

#[test]
fn java_batches_encoded_again_byte_for_byte() {
    // The same batches without compression: kraftd writes none.
    let plain = batches(&fixtures().join("4.4.0/batches/none/00000000000000000000.log"));
    let (mut count, mut codecs) = (0, BTreeSet::new());
    for path in files(&fixtures()) {
        let name = path.to_str().unwrap().trim_end_matches(".deleted");
        if !name.ends_with(".log") && !name.ends_with(".checkpoint") {
            continue;
        }

        // A node that was restored and never started has a segment without a batch.
        if name.ends_with(".log") && path.metadata().unwrap().len() == 0 {
            continue;
        }

        let mut end = None;
        for batch in batches(&path) {
            let place = format!("{name}, offset {}", batch.base_offset());
            let codec = batch.header().codec;
            let expected = match codec {
                Codec::None => &batch,
                _ => {
                    let mut plain = plain.iter();
                    let same = plain.find(|it| it.base_offset() == batch.base_offset());
                    same.expect(&place)
                }
            };
            assert!(rebuild(&batch) == *expected, "{place}");
            assert_eq!(
                end.unwrap_or_else(|| batch.base_offset()),
                batch.base_offset(),
                "{place}"
            );
            end = Some(batch.end_offset());
            codecs.insert(codec.name());
        }
        assert!(end.is_some(), "{name} is empty");
        count += 1;
    }
    assert!(count >= 550, "{count} files");
    assert_eq!(codecs.len(), 5, "{codecs:?}");
}

/// Decodes a body, and encodes it again.
fn assert_same<M: Decodable + Encodable>(case: &str, version: i16, body: &[u8]) {
    let message = M::decode(&mut Bytes::copy_from_slice(body), version).expect(case);
    let mut again = Vec::new();
    message.encode(&mut again, version).expect(case);
    assert_eq!(again, body, "{case}");
}

fn exchanges_of(table: &str, api: &str) -> Vec<Exchange> {
    let mut found = exchanges(table);
    found.retain(|it| it.api == api);
    assert!(found.len() >= 10, "{api}");
    found
}

#[test]
fn recorded_requests_and_responses_encoded_again_byte_for_byte() {
    for it in exchanges_of("api-versions.tsv", "ApiVersions") {
        // Java responds to an unknown version with version 0.
        let is_known = it.version <= ApiVersionsRequest::VERSIONS.max;
        let response_version = if is_known { it.version } else { 0 };
        if is_known {
            assert_same::<ApiVersionsRequest>(&it.case, it.version, &it.request);
        } else {
            assert!(ApiVersionsRequest::decode(&mut it.request.clone(), it.version).is_err());
        }
        assert_same::<ApiVersionsResponse>(&it.case, response_version, &it.response);
    }
    for it in exchanges_of("broker-requests.tsv", "BrokerHeartbeat") {
        assert_same::<BrokerHeartbeatRequest>(&it.case, it.version, &it.request);
        assert_same::<BrokerHeartbeatResponse>(&it.case, it.version, &it.response);
    }
}
