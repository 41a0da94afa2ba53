//! ASN.1 values in DER. Each function reads all of its input, or returns `None`.

use std::fmt::Write as _;

pub(crate) const BOOLEAN: u8 = 0x01;
pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BITS: u8 = 0x03;
pub(crate) const OCTETS: u8 = 0x04;
pub(crate) const OID: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;

const CONSTRUCTED: u8 = 0x20;
const NULL: [u8; 2] = [0x05, 0];

/// The deepest nesting of values that is accepted. No keystore has deeper ones.
const DEPTH_MAX: usize = 16;

/// The longest object identifier that is accepted. Those of certificate templates, the longest in
/// use, have about 40 bytes.
const OID_BYTES_MAX: usize = 128;

/// One ASN.1 value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Value<'a> {
    pub(crate) tag: u8,
    pub(crate) content: &'a [u8],
    /// The whole encoding of the value, with its tag and length.
    pub(crate) raw: &'a [u8],
}

/// Splits a value into its tag, its length and the following bytes. The length is `None` in BER's
/// indefinite form.
fn split_header(bytes: &[u8]) -> Option<(u8, Option<usize>, &[u8])> {
    let (&[tag, first], rest) = bytes.split_first_chunk()?;
    match first {
        // Tag 0 only ends a value of indefinite length, and tags of several bytes are not
        // supported.
        _ if tag == 0 || tag & 0x1f == 0x1f => None,
        ..0x80 => Some((tag, Some(first.into()), rest)),
        0x80 => Some((tag, None, rest)),
        0x81..=0x84 => {
            let (length, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            let length = length
                .iter()
                .fold(0, |sum, byte| sum << 8 | usize::from(*byte));
            Some((tag, Some(length), rest))
        }
        _ => None,
    }
}

impl<'a> Value<'a> {
    /// The value that `bytes` consist of.
    pub(crate) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (value, rest) = Self::split(bytes)?;
        rest.is_empty().then_some(value)
    }

    /// The first value and the following bytes.
    pub(crate) fn split(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (tag, length, after) = split_header(bytes)?;
        let (content, rest) = after.split_at_checked(length?)?;
        // DER allows only the shortest encoding of a length.
        let is_shortest = bytes[1] < 0x80 || (content.len() >= 0x80 && bytes[2] != 0);
        let raw = &bytes[..bytes.len() - rest.len()];
        is_shortest.then_some((Self { tag, content, raw }, rest))
    }

    /// The content, if the value has this tag.
    pub(crate) fn of(self, tag: u8) -> Option<&'a [u8]> {
        (self.tag == tag).then_some(self.content)
    }

    /// The values in a value with this tag.
    pub(crate) fn items(self, tag: u8) -> Option<Vec<Self>> {
        let mut items = Vec::new();
        let mut rest = self.of(tag)?;
        while !rest.is_empty() {
            let (item, after) = Self::split(rest)?;
            items.push(item);
            rest = after;
        }
        Some(items)
    }

    /// The values inside a value with this tag, if there are exactly `N` of them.
    pub(crate) fn fields<const N: usize>(self, tag: u8) -> Option<[Self; N]> {
        self.items(tag)?.try_into().ok()
    }

    /// The fields of a sequence in which each is optional, by their tags in order.
    pub(crate) fn optional<const N: usize>(self, tags: [u8; N]) -> Option<[Option<Self>; N]> {
        by_tags(&self.items(SEQUENCE)?, tags)
    }

    /// Reads each of the values in a value with this tag.
    pub(crate) fn each<T>(self, tag: u8, read: impl FnMut(Self) -> Option<T>) -> Option<Vec<T>> {
        self.items(tag)?.into_iter().map(read).collect()
    }

    /// An object identifier, as in `2.5.4.3`.
    pub(crate) fn oid(self) -> Option<String> {
        oid_text(self.of(OID)?)
    }

    /// The content as a number from 0 to `i32::MAX`, whatever the tag.
    pub(crate) fn count(self) -> Option<u32> {
        // A set top bit means a negative number.
        if *self.content.first()? >= 0x80 {
            return None;
        }
        let add = |sum: i32, byte: &u8| Some(sum.checked_mul(256)? | i32::from(*byte));
        self.content.iter().try_fold(0, add)?.try_into().ok()
    }

    /// An INTEGER from 0 to `i32::MAX`.
    pub(crate) fn number(self) -> Option<u32> {
        self.of(INTEGER)?;
        self.count()
    }

    pub(crate) fn boolean(self) -> Option<bool> {
        match self.of(BOOLEAN)? {
            [byte] => Some(*byte != 0),
            _ => None,
        }
    }

    /// The first eight bits of the content as a bit string, whatever the tag.
    pub(crate) fn flags(self) -> Option<u8> {
        match *self.content {
            [0] => Some(0),
            [unused @ ..8, only] => Some(only >> unused << unused),
            [..8, first, ..] => Some(first),
            _ => None,
        }
    }

    /// The identifier and the parameters of an algorithm. NULL counts as no parameters.
    pub(crate) fn algorithm(self) -> Option<(String, Option<Self>)> {
        match self.items(SEQUENCE)?[..] {
            [id] => Some((id.oid()?, None)),
            [id, parameters] if parameters.raw == NULL => Some((id.oid()?, None)),
            [id, parameters] => Some((id.oid()?, Some(parameters))),
            _ => None,
        }
    }
}

/// Assigns each of `values` to one of `tags`, in order.
pub(crate) fn by_tags<'a, const N: usize>(
    values: &[Value<'a>],
    tags: [u8; N],
) -> Option<[Option<Value<'a>>; N]> {
    let mut values = values.iter().copied().peekable();
    let found = tags.map(|tag| values.next_if(|value| value.tag == tag));
    values.next().is_none().then_some(found)
}

/// The content of an object identifier as text. Its numbers have up to 128 bits, as UUIDs do.
pub(crate) fn oid_text(content: &[u8]) -> Option<String> {
    if *content.last()? >= 0x80 || content.len() > OID_BYTES_MAX {
        return None;
    }

    let mut text = String::new();
    for digits in content.split_inclusive(|byte| *byte < 0x80) {
        // DER forbids a leading zero digit.
        if digits[0] == 0x80 {
            return None;
        }
        let add = |sum: u128, byte: &u8| Some(sum.checked_mul(128)? | u128::from(byte & 0x7f));
        let number = digits.iter().try_fold(0, add)?;

        // An object identifier encodes its first two components in one number, as `40 * a + b`.
        if text.is_empty() {
            let top = (number / 40).min(2);
            write!(text, "{top}.{}", number - 40 * top).ok()?;
        } else {
            write!(text, ".{number}").ok()?;
        }
    }
    Some(text)
}

/// Converts the value at the start of `bytes` from BER, which some tools write in stores.
pub(crate) fn from_ber(mut bytes: &[u8]) -> Option<Vec<u8>> {
    ber_to_der(&mut bytes, DEPTH_MAX)
}

fn ber_to_der(bytes: &mut &[u8], depth: usize) -> Option<Vec<u8>> {
    let (tag, length, after) = split_header(bytes)?;
    let (mut inner, rest) = after.split_at_checked(length.unwrap_or(after.len()))?;
    *bytes = rest;
    if tag & CONSTRUCTED == 0 {
        return length.map(|_| wrap(tag, inner));
    }

    let depth = depth.checked_sub(1)?;
    let mut content = Vec::new();
    loop {
        match (length, inner) {
            (Some(_), []) => break,
            (None, [0, 0, rest @ ..]) => {
                *bytes = rest;
                break;
            }
            _ => content.extend(ber_to_der(&mut inner, depth)?),
        }
    }

    let whole = wrap(tag, &content);
    if tag == OCTETS | CONSTRUCTED {
        Some(wrap(OCTETS, &string_bytes(Value::parse(&whole)?)?))
    } else {
        Some(whole)
    }
}

/// The bytes of a string with any tag, which BER may split into pieces.
pub(crate) fn string_bytes(value: Value<'_>) -> Option<Vec<u8>> {
    match value.tag & CONSTRUCTED {
        0 => Some(value.content.to_vec()),
        _ => Some(value.each(value.tag, |piece| piece.of(OCTETS))?.concat()),
    }
}

/// A value with its tag and length.
pub(crate) fn wrap(tag: u8, content: &[u8]) -> Vec<u8> {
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
        let pieces = [0x30, 0x80, 0x24, 0x80, 4, 1, 7, 4, 0x81, 1, 8, 0, 0, 0, 0];
        assert_eq!(from_ber(&pieces).unwrap(), [0x30, 4, 4, 2, 7, 8]);
        assert_eq!(from_ber(&pieces[..13]), None);
        let nested = |depth| [[0x30, 0x80].repeat(depth), [0, 0].repeat(depth)].concat();
        assert!(from_ber(&nested(DEPTH_MAX)).is_some());
        assert_eq!(from_ber(&nested(DEPTH_MAX + 1)), None);
        assert_eq!(from_ber(&nested(100_000)), None);
    }

    #[test]
    fn lengths_take_the_fewest_bytes() {
        for (length, start) in [(0, &[4, 0][..]), (127, &[4, 127]), (256, &[4, 0x82, 1, 0])] {
            let bytes = wrap(4, &vec![7; length]);
            assert!(bytes.starts_with(start));
            assert_eq!(Value::parse(&bytes).unwrap().content.len(), length);
        }
        let padded = [&[4, 0x82, 0, 128][..], &[7; 128]].concat();
        for other in [
            &[4, 0x81, 1, 7][..],
            &[0x30, 0x80, 0, 0],
            &[4, 0, 0],
            &padded,
        ] {
            assert_eq!(Value::parse(other), None, "{other:?}");
        }
    }

    #[test]
    fn identifier_has_one_encoding() {
        assert_eq!(oid_text(&[0x55, 4, 3]).unwrap(), "2.5.4.3");
        assert_eq!(oid_text(&[0x88, 0x37, 0x81, 0]).unwrap(), "2.999.128");
        let wraps_around = [&[0x55, 4, 0x84][..], &[0x80; 17], &[3]].concat();
        for other in [
            &[][..],
            &[0x55, 4, 0x80, 3],
            &[0x55, 4, 3, 0x81],
            &wraps_around,
        ] {
            assert_eq!(oid_text(other), None, "{other:?}");
        }
    }
}
