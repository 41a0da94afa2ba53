//! Changes one value somewhere in DER. The lengths around it stay right, so a reader gets there.

use kraftd_core::types::SplitMix;

use crate::pki::{BITS, OCTETS, Value, wrap};
use crate::transport::tls::tests::draft::Der;

const TAGS: [u8; 30] = [
    0, 1, 2, 3, 4, 5, 6, 12, 18, 19, 20, 22, 23, 24, 26, 27, 28, 30, 0x24, 0x2c, 0x30, 0x31, 0x80,
    0x81, 0x82, 0x86, 0x87, 0xa0, 0xa1, 0xa4,
];
const BYTES: &[u8] = b"\0\x01\x02\x03\x7f\x80\xd8\xfc\xff \t\r*.-_,+=#@:/%[\\09AZaz";
const VALUES: [&[u8]; 9] = [
    &[5, 0],
    &[0, 0],
    &[0x30, 0],
    &[0x31, 0],
    &[0x82, 0],
    &[1, 1, 0],
    &[2, 1, 1],
    &[0x80, 1, 1],
    &[4],
];

pub(super) fn pick<T: Clone>(rng: &mut SplitMix, all: &[T]) -> T {
    all[rng.below(all.len() as u64) as usize].clone()
}

/// The bytes before the values in a value, and these. Extensions and keys have values in strings.
fn inner(value: Value<'_>) -> (&[u8], Vec<Value<'_>>) {
    let (start, content) = match (value.tag, value.content) {
        (BITS, [0, 0x30, ..]) => value.content.split_at(1),
        (tag, content) if tag & 0x20 != 0 || tag == OCTETS => (&[][..], content),
        _ => (&[][..], &[][..]),
    };
    let items = Value { content, ..value }.items(value.tag);
    (start, items.unwrap_or_default())
}

fn count(value: Value<'_>) -> u64 {
    1 + inner(value).1.into_iter().map(count).sum::<u64>()
}

pub(super) fn mutate(bytes: &[u8], rng: &mut SplitMix) -> Der {
    match Value::parse(bytes) {
        Some(value) => descend(value, rng.below(count(value)), rng),
        None => [bytes, pick(rng, &VALUES)].concat(),
    }
}

/// Changes the value with the number `at`, where `value` itself has 0.
fn descend(value: Value<'_>, mut at: u64, rng: &mut SplitMix) -> Der {
    if at == 0 {
        return change(value, rng);
    }
    let (start, items) = inner(value);
    let mut content = start.to_vec();
    for item in items {
        match (1..=count(item)).contains(&at) {
            true => content.extend(descend(item, at - 1, rng)),
            false => content.extend(item.raw),
        }
        at = at.saturating_sub(count(item));
    }
    wrap(value.tag, &content)
}

fn change(value: Value<'_>, rng: &mut SplitMix) -> Der {
    let Value { tag, content, raw } = value;
    let (start, mut items) = inner(value);
    let (mut bytes, length) = (content.to_vec(), (content.len() as u16).to_be_bytes());
    let at = rng.below(content.len().max(1) as u64) as usize;
    match rng.below(20) {
        0 | 1 => return Vec::new(),
        2 => return raw.repeat(2),
        3 => return [pick(rng, &VALUES), raw].concat(),
        4 => return [raw, pick(rng, &VALUES)].concat(),
        5 | 6 => return wrap(pick(rng, &TAGS), content),
        7 => return wrap(tag ^ 1 << rng.below(8), content),
        8 => return [&[tag, 0x82], &length[..], content].concat(),
        9 => return [&[tag, 0x80], content, &[0, 0]].concat(),
        10 => return wrap(tag | 0x20, raw),
        11 => bytes.clear(),
        12 | 13 if items.len() > 1 => {
            rng.shuffle(&mut items);
            bytes = [
                start,
                &Vec::from_iter(items.iter().map(|it| it.raw)).concat(),
            ]
            .concat();
        }
        12 => bytes.truncate(at),
        13 => bytes.push(pick(rng, BYTES)),
        14 => bytes.insert(0, pick(rng, BYTES)),
        15..=17 if !bytes.is_empty() => bytes[at] = pick(rng, BYTES),
        18 if !bytes.is_empty() => bytes[at] ^= 1 << rng.below(8),
        _ => bytes.insert(at, pick(rng, BYTES)),
    }
    wrap(tag, &bytes)
}
