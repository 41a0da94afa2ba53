//! Validation of responses of other controllers, above all of fetched records.
//!
//! A leader cuts the fetched records at the size limit, so an incomplete batch at the end is
//! normal. Any other error is corruption on the network or on the leader's disk. The batches before
//! the error are accepted, and the rest is dropped with a warning and fetched again.

use bytes::Bytes;

use super::interface::PeerAnswer;
use crate::disk;
use crate::raft::{CallFault, FetchResponse, FetchedBatch, PeerResponse, Response};
use crate::records::batch::{Batch, HEADER_BYTES, PeekResult, peek};
use crate::types::Epoch;

/// Checks the response of another controller, and splits fetched records into batches.
///
/// # Errors
/// Fails if a Fetch response has records but no valid batch. Raft treats that as a failed fetch: it
/// backs off, and the voters eventually replace a leader that sends only invalid batches.
pub fn validate(answer: PeerAnswer) -> Result<PeerResponse, CallFault> {
    Ok(match answer {
        // An empty Fetch response becomes an empty list of batches. But if it reports a diverging
        // epoch or a snapshot, the next arm passes it on unchanged.
        PeerAnswer::Raft(Response::Fetch(mut response))
            if !response.records.is_empty()
                || response.diverging.or(response.snapshot).is_none() =>
        {
            let records = std::mem::take(&mut response.records);
            let batches = valid_batches(&response, records)?;
            PeerResponse::Fetch { response, batches }
        }
        PeerAnswer::Raft(response) => PeerResponse::Response(response),
        PeerAnswer::Versions(kraft_versions) => PeerResponse::Versions { kraft_versions },
        PeerAnswer::NotAController => PeerResponse::NoController,
        // Raft sends no registration requests, so it cannot get this response.
        PeerAnswer::Registered(..) => return Err(CallFault::Garbage),
    })
}

/// The valid batches at the front of `records`. Logs why the rest is dropped, and fails if no batch
/// is valid.
fn valid_batches(response: &FetchResponse, records: Bytes) -> Result<Vec<FetchedBatch>, CallFault> {
    let (batches, error) = split_batches(records, response.hint.epoch);
    if let Some(error) = error {
        let leader = response.hint.leader.map(|id| id.0);
        tracing::warn!(leader, "Dropped fetched records: {error}");
        if batches.is_empty() {
            return Err(CallFault::Garbage);
        }
    }
    Ok(batches)
}

/// Returns the valid batches at the front of `records`, and an error message if an invalid batch
/// follows them. A batch with an epoch above `leader_epoch` is invalid. Only control records are
/// decoded.
fn split_batches(mut records: Bytes, leader_epoch: Epoch) -> (Vec<FetchedBatch>, Option<String>) {
    let size = records.len();
    let mut batches: Vec<FetchedBatch> = Vec::new();
    loop {
        let rest = records.clone();
        match next_batch(&mut records, batches.last(), leader_epoch) {
            Ok(Some(batch)) => batches.push(batch),
            Ok(None) => return (batches, None),
            Err(why) => {
                let error = format!(
                    "invalid batch at byte {} of {size}: {why}; its header is {}",
                    size - rest.len(),
                    hex(rest.get(..HEADER_BYTES).unwrap_or(&rest))
                );
                return (batches, Some(error));
            }
        }
    }
}

/// Takes the next batch from `records` and checks it against `previous`. Returns `None` at the end,
/// or at an incomplete batch that follows others.
fn next_batch(
    records: &mut Bytes,
    previous: Option<&FetchedBatch>,
    leader_epoch: Epoch,
) -> Result<Option<FetchedBatch>, String> {
    if let PeekResult::Partial { bytes_needed } = peek(records) {
        // A leader sends at least one whole batch, however large.
        return match previous {
            None if !records.is_empty() => Err(format!(
                "it has at least {bytes_needed} bytes, but only {} were received",
                records.len()
            )),
            _ => Ok(None),
        };
    }

    let batch = Batch::take_from(records).map_err(|error| error.to_string())?;
    let Some(batch) = batch else {
        return Ok(None);
    };
    batch.verify_crc().map_err(|error| error.to_string())?;

    // The checksum covers neither the offset nor the epoch, so they are checked separately.
    let base_offset = batch.base_offset();
    let epoch = batch.epoch();
    if let Some(previous) = previous {
        if base_offset != previous.end {
            return Err(format!(
                "it begins at offset {base_offset}, but the previous one ends at {}",
                previous.end
            ));
        }
        if epoch < previous.epoch {
            return Err(format!(
                "its epoch {epoch} follows epoch {}",
                previous.epoch
            ));
        }
    }
    if epoch > leader_epoch {
        return Err(format!(
            "its epoch {epoch} is newer than the leader's, {leader_epoch}"
        ));
    }

    let control = if batch.is_control() {
        disk::control::fetched(&batch)
            .map_err(|(offset, why)| format!("the control record at offset {offset}: {why}"))?
    } else {
        Vec::new()
    };
    Ok(Some(FetchedBatch {
        first: base_offset,
        end: batch.end_offset(),
        epoch,
        time: batch.max_timestamp(),
        control,
        bytes: batch.into_bytes(),
    }))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::{ControlRecord, LeaderHint, RaftError};
    use crate::records::batch::BatchBuilder;
    use crate::types::{NodeId, Offset, Timestamp};

    /// Written by a Kafka 4.4.0 controller.
    const LOG: &[u8] = include_bytes!(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../fixtures/4.4.0/lived/dynamic-killed/__cluster_metadata-0/00000000000000000000.log"
    ));
    const LEADER_EPOCH: Epoch = Epoch(i32::MAX);

    fn valid(bytes: &[u8]) -> Vec<FetchedBatch> {
        let (batches, error) = split_batches(Bytes::copy_from_slice(bytes), LEADER_EPOCH);
        assert_eq!(error, None);
        batches
    }

    fn joined(batches: &[FetchedBatch]) -> Vec<u8> {
        batches.iter().flat_map(|it| it.bytes.to_vec()).collect()
    }

    fn data(first: i64, epoch: i32) -> Vec<u8> {
        let mut builder = BatchBuilder::data(Offset(first), Epoch(epoch), Timestamp(1));
        builder.push(None, Some(b"a"));
        builder.push(None, Some(b"b"));
        builder.build().bytes().to_vec()
    }

    #[test]
    fn log_of_a_kafka_leader_is_accepted_with_control_records() {
        let batches = valid(LOG);
        assert_eq!(joined(&batches), LOG);
        let first = &batches[0];
        assert_eq!(
            (first.first, first.end),
            (Offset(0), Offset(first.control.len() as i64))
        );
        let (at, change) = &first.control[0];
        assert_eq!(*at, Offset(0));
        let ControlRecord::LeaderChange { leader, .. } = change else {
            panic!("no leader change");
        };
        assert!(*leader >= NodeId(0));
        assert!(batches.len() > 5);
    }

    #[test]
    fn incomplete_last_batch_is_ignored() {
        let whole = valid(LOG);
        let first = whole[0].bytes.len();
        for cut in first..LOG.len().min(first + 3_000) {
            let (batches, error) = split_batches(Bytes::copy_from_slice(&LOG[..cut]), LEADER_EPOCH);
            assert_eq!(error, None, "cut at {cut}");
            let bytes = joined(&batches);
            assert!(LOG.starts_with(&bytes) && bytes.len() <= cut);
        }
        assert!(split_batches(Bytes::new(), LEADER_EPOCH).1.is_none());
    }

    #[test]
    fn incomplete_only_batch_is_invalid() {
        let first = valid(LOG)[0].bytes.len();
        for cut in [1, 12, 60, 61, first - 1] {
            let (batches, error) = split_batches(Bytes::copy_from_slice(&LOG[..cut]), LEADER_EPOCH);
            assert!(batches.is_empty());
            assert!(error.is_some(), "cut at {cut}");
        }
    }

    /// Every changed bit is detected, except in the offset and the epoch of the first batch, which
    /// raft compares with its log.
    #[test]
    fn batches_before_a_flipped_bit_are_accepted() {
        let whole = valid(LOG);
        let mut start = 0;
        for (at, batch) in whole.iter().enumerate().take(6) {
            for byte in 0..batch.bytes.len() {
                let mut bytes = LOG.to_vec();
                bytes[start + byte] ^= 1 << (byte % 8);
                let (batches, error) = split_batches(Bytes::from(bytes), whole[at].epoch);
                let accepted = batches.len();
                if at == 0 && (byte < 8 || (12..16).contains(&byte)) {
                    continue;
                }
                let length = (8..12).contains(&byte);
                assert!(
                    accepted == at,
                    "byte {byte} of batch {at}: {accepted} accepted"
                );
                assert!(error.is_some() || length, "byte {byte} of batch {at}");
            }
            start += batch.bytes.len();
        }
    }

    #[test]
    fn fault_contains_position_reason_and_header() {
        let mut bytes = data(0, 1);
        let first = bytes.len();
        bytes.extend(data(2, 1));
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        let (batches, error) = split_batches(Bytes::from(bytes.clone()), Epoch(1));
        assert_eq!(batches.len(), 1);
        let why = error.unwrap();
        assert!(
            why.starts_with(&format!(
                "invalid batch at byte {first} of {}:",
                bytes.len()
            )),
            "{why}"
        );
        assert!(why.contains("checksum"), "{why}");
        assert!(why.contains("its header is 0000000000000002"), "{why}");
        assert!(
            why.ends_with(&hex(&bytes[first..first + HEADER_BYTES])),
            "{why}"
        );
    }

    #[test]
    fn gaps_overlaps_and_decreasing_epochs_are_invalid() {
        for (second, why) in [
            (data(3, 2), "begins at offset 3"),
            (data(1, 2), "begins at offset 1"),
            (data(2, 1), "epoch 1 follows epoch 2"),
            (data(2, 4), "newer than the leader's"),
        ] {
            let mut bytes = data(0, 2);
            bytes.extend(second);
            let (batches, error) = split_batches(Bytes::from(bytes), Epoch(3));
            assert_eq!(batches.len(), 1);
            assert!(
                error.as_ref().is_some_and(|it| it.contains(why)),
                "{error:?}"
            );
        }
    }

    #[test]
    fn batches_before_an_invalid_control_record_are_accepted() {
        let mut builder = BatchBuilder::control(Offset(2), Epoch(1), Timestamp(1));
        builder.push(Some(&[0, 0, 0, 1]), Some(&[0, 0]));
        let mut bytes = data(0, 1);
        bytes.extend_from_slice(builder.build().bytes());
        let (batches, error) = split_batches(Bytes::from(bytes), LEADER_EPOCH);
        assert_eq!(batches.len(), 1);
        assert!(error.unwrap().contains("control record at offset 2"));
    }

    #[test]
    fn random_bytes_are_invalid() {
        let mut rng = crate::types::SplitMix::new(7);
        for _ in 0..2_000 {
            let len = rng.below(200) as usize;
            let bytes: Vec<u8> = (0..len).map(|_| rng.next_u64() as u8).collect();
            let (batches, _) = split_batches(Bytes::from(bytes), LEADER_EPOCH);
            assert!(batches.is_empty());
        }
    }
    /// Otherwise a leader with a damaged log would count as alive, and get the next fetch at once.
    #[test]
    fn response_without_any_valid_batch_is_invalid() {
        let response = FetchResponse {
            error: RaftError::None,
            hint: LeaderHint::default(),
            high_watermark: 3,
            log_start: Offset::ZERO,
            diverging: None,
            snapshot: None,
            records: Bytes::new(),
            leader: Default::default(),
        };
        for (records, is_valid) in [(Bytes::from_static(&[0; 80]), false), (Bytes::new(), true)] {
            let response = FetchResponse {
                records,
                ..response.clone()
            };
            let result = validate(PeerAnswer::Raft(Response::Fetch(response)));
            assert_eq!(result.is_ok(), is_valid, "{result:?}");
        }
    }
}
