//! Recorded requests with a few changed bytes never cause a panic, and cost no more than their
//! bytes.

use kraftd_core::types::SplitMix;

use super::*;
use crate::server::closing::Closing;

/// Changed copies of each recorded request.
const COPIES: u64 = 200;
/// The longest requests of each kind are changed.
const OF_ONE_KIND: usize = 3;

/// Requests by API, version, and API in the envelope.
fn samples() -> BTreeMap<(i16, i16, i16), Vec<Bytes>> {
    let mut samples: BTreeMap<_, Vec<Bytes>> = BTreeMap::new();
    each(|_, frame, to| {
        if to.is_none() {
            let (key, mut body) = request(&frame.bytes);
            let inner = (key == ApiKey::Envelope)
                .then(|| EnvelopeRequest::decode(&mut body, 0).unwrap().request_data)
                .map_or(-1, |inner| request(&inner).0 as i16);
            let kind = (key as i16, frame.version, inner);
            samples.entry(kind).or_default().push(frame.bytes.clone());
        }
    });
    for kind in samples.values_mut() {
        kind.sort_by_key(|bytes| std::cmp::Reverse(bytes.len()));
        kind.truncate(OF_ONE_KIND);
    }
    samples
}

/// A frame with one to four changes: truncated, extended, flipped bits, or false counts. The first
/// `kept` bytes mostly stay, so that the API is still known.
pub(super) fn changed(frame: &Bytes, kept: u64, draw: &mut SplitMix) -> Vec<u8> {
    let mut bytes = frame.to_vec();
    for _ in 0..=draw.below(4) {
        let from = if draw.below(16) == 0 { 0 } else { kept };
        let end = bytes.len() as u64;
        if end <= from {
            return bytes;
        }
        let at = (from + draw.below(end - from)) as usize;
        match draw.below(8) {
            0 => bytes.truncate(at),
            1 => bytes.insert(at, draw.below(256) as u8),
            2 => {
                bytes.remove(at);
            }
            3 => bytes[at] ^= 1 << draw.below(8),
            4 => bytes[at] = [0, 1, 0x7f, 0x80, 0xff][draw.below(5) as usize],
            5 => fill(&mut bytes[at..], &[0xff, 0xff, 0xff, 0xff, 0x07]),
            6 => fill(&mut bytes[at..], &0x7fff_fff0_u32.to_be_bytes()),
            _ => fill(&mut bytes[at..], &(-1_i32).to_be_bytes()),
        }
    }
    bytes
}

fn fill(bytes: &mut [u8], with: &[u8]) {
    let length = bytes.len().min(with.len());
    bytes[..length].copy_from_slice(&with[..length]);
}

#[test]
fn changed_requests_are_accepted_or_rejected_within_their_cost() {
    let (mut accepted, mut rejected) = (0, 0);
    let samples = samples();
    let mut at = harness(recorded_image());
    for (kind, frames) in &samples {
        for (index, frame) in frames.iter().enumerate() {
            for copy in 0..COPIES {
                let seed = (copy << 8) + index as u64;
                let bytes = Bytes::from(changed(frame, 8, &mut SplitMix::new(seed)));
                let _at = Place(format!("{kind:?}, seed {seed}: {bytes:02x?}"));
                let Ok(cost) = at.cost(&bytes) else {
                    rejected += 1;
                    continue;
                };
                assert!(cost.bytes <= bytes.len() * 257, "{cost:?}");
                match at.start(bytes) {
                    Ok(_) => accepted += 1,
                    Err(Closing::InvalidInput(_)) => rejected += 1,
                    Err(other) => panic!("{other:?}"),
                }
                at.core.requests.lock().unwrap().clear();
            }
        }
    }
    assert!(samples.len() >= 20, "{:?}", samples.keys());
    assert!(
        accepted > 1000 && rejected > 1000,
        "{accepted} accepted, {rejected} rejected"
    );
}
