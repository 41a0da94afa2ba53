//! ASN.1 values: reads BER, of which DER is a special case, and writes DER.

use x509_parser::asn1_rs::{Any, FromBer as _, Tag};

/// Deeper values are in no store.
const DEPTH_MAX: usize = 16;

/// The values that follow each other in `bytes`.
pub(super) fn items(mut bytes: &[u8]) -> Option<Vec<Any<'_>>> {
    let mut items = Vec::new();
    while !bytes.is_empty() {
        let (rest, item) = Any::from_ber(bytes).ok()?;
        items.push(item);
        bytes = rest;
    }
    Some(items)
}

/// The fields of the sequence at the start of `bytes`.
pub(super) fn fields(bytes: &[u8]) -> Option<Vec<Any<'_>>> {
    let (_, sequence) = Any::from_ber(bytes).ok()?;
    items(Some(sequence).filter(|it| it.tag() == Tag::Sequence)?.data)
}

/// The bytes of a string, which BER may split into pieces.
pub(super) fn octets(value: &Any<'_>) -> Option<Vec<u8>> {
    if !value.header.constructed() {
        return Some(value.data.to_vec());
    }
    let pieces = items(value.data)?.into_iter();
    let pieces = pieces.map(|it| (!it.header.constructed()).then_some(it.data));
    Some(pieces.collect::<Option<Vec<_>>>()?.concat())
}

/// The value with the lengths and strings of DER.
pub(super) fn definite(value: &Any<'_>) -> Option<Vec<u8>> {
    rewrite(value, DEPTH_MAX)
}

fn rewrite(value: &Any<'_>, depth: usize) -> Option<Vec<u8>> {
    match tag(value) {
        0x24 => Some(wrap(0x04, &octets(value)?)),
        tag if value.header.constructed() => {
            let (depth, items) = (depth.checked_sub(1)?, items(value.data)?);
            let items = items.iter().map(|it| rewrite(it, depth));
            Some(wrap(tag, &items.collect::<Option<Vec<_>>>()?.concat()))
        }
        tag => Some(wrap(tag, value.data)),
    }
}

/// The first byte of a value.
pub(super) fn tag(value: &Any<'_>) -> u8 {
    let class = (value.class() as u8) << 6;
    let constructed = u8::from(value.header.constructed()) << 5;
    class | constructed | u8::try_from(value.tag().0).unwrap_or_default()
}

/// A value with its tag and length.
pub(super) fn wrap(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let first = length.iter().position(|byte| *byte != 0);
    let length = &length[first.unwrap_or(length.len() - 1)..];
    let mut out = vec![tag];
    match length {
        [short] if *short < 0x80 => {}
        long => out.push(0x80 | u8::try_from(long.len()).unwrap_or_default()),
    }
    out.extend_from_slice(length);
    out.extend_from_slice(content);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_lengths_and_pieces_become_der_up_to_a_depth() {
        let der = |bytes: &[u8]| definite(&items(bytes)?[0]);
        let pieces = [0x30, 0x80, 0x24, 0x80, 4, 1, 7, 4, 0x81, 1, 8, 0, 0, 0, 0];
        assert_eq!(der(&pieces).unwrap(), [0x30, 4, 4, 2, 7, 8]);
        let nested = |depth| [[0x30, 0x80].repeat(depth), [0, 0].repeat(depth)].concat();
        assert!(der(&nested(DEPTH_MAX)).is_some());
        assert_eq!(der(&nested(DEPTH_MAX + 1)), None);
        assert_eq!(der(&nested(100_000)), None);
    }

    #[test]
    fn lengths_take_the_fewest_bytes() {
        assert_eq!(wrap(4, &[]), [4, 0]);
        assert_eq!(wrap(4, &[7; 127])[..3], [4, 127, 7]);
        assert_eq!(wrap(4, &[7; 128])[..4], [4, 0x81, 128, 7]);
        assert_eq!(wrap(4, &[7; 256])[..5], [4, 0x82, 1, 0, 7]);
    }
}
