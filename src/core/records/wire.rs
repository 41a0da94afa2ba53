//! The value types of Kafka's message format: their binary encoding and JSON form.
//!
//! Records use only the *flexible* encoding (KIP-482). It has unsigned variable-length counts (0
//! for null, n + 1 for n), and a section of tagged fields after each structure.

use base64::Engine as _;
use bytes::Bytes;
use serde_json::Value;
use uuid::Uuid;

use super::fault::RecordFault;
use crate::types::format::java_double;
use crate::types::{SplitMix, ids};

/// A cursor over untrusted bytes.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Starts at the first byte.
    #[must_use]
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// The number of remaining bytes.
    #[must_use]
    pub const fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// The next `count` bytes.
    ///
    /// # Errors
    /// [`RecordFault::Truncated`] when fewer are left.
    pub const fn bytes(&mut self, count: usize) -> Result<&'a [u8], RecordFault> {
        let Some((head, tail)) = self.rest.split_at_checked(count) else {
            return Err(RecordFault::Truncated);
        };
        self.rest = tail;
        Ok(head)
    }

    #[inline(always)]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], RecordFault> {
        let Some((head, tail)) = self.rest.split_first_chunk::<N>() else {
            return Err(RecordFault::Truncated);
        };
        self.rest = tail;
        Ok(*head)
    }

    /// An unsigned variable-length integer: seven bits a byte, lowest first.
    ///
    /// # Errors
    /// If the bytes end or the number has more than 32 bits.
    #[inline(always)]
    pub fn uvarint(&mut self) -> Result<u32, RecordFault> {
        // Most numbers are small.
        match self.rest.split_first() {
            Some((&byte, rest)) if byte < 0x80 => {
                self.rest = rest;
                Ok(u32::from(byte))
            }
            _ => self.long_uvarint(),
        }
    }

    #[cold]
    fn long_uvarint(&mut self) -> Result<u32, RecordFault> {
        let mut value = 0_u32;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array()?;
            let bits = u32::from(byte & 0x7f);
            if shift == 28 && byte > 0x0f {
                return Err(RecordFault::VarintTooLong);
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(RecordFault::VarintTooLong)
    }

    /// Checks that no bytes remain.
    ///
    /// # Errors
    /// [`RecordFault::LeftOver`].
    pub const fn finish(&self) -> Result<(), RecordFault> {
        match self.rest.len() {
            0 => Ok(()),
            count => Err(RecordFault::LeftOver(count)),
        }
    }
}

/// Appends an unsigned variable-length integer.
#[inline]
pub fn put_uvarint(out: &mut Vec<u8>, mut value: u32) {
    while value >= 0x80 {
        out.push((value & 0x7f) as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// A type of fields.
pub trait Wire: Sized {
    /// The minimal size of a value, for the check of counts.
    const BYTES_MIN: usize = 1;

    /// Appends the value.
    ///
    /// # Errors
    /// If the version does not support the value.
    fn put(&self, out: &mut Vec<u8>, version: i16) -> Result<(), RecordFault>;

    /// Reads a value.
    ///
    /// # Errors
    /// If the bytes are invalid.
    fn take(input: &mut Reader<'_>, version: i16) -> Result<Self, RecordFault>;

    /// Like [`Self::take`], but overwrites `self`, and reuses the memory of its lists and texts.
    ///
    /// # Errors
    /// If the bytes are invalid. `self` is then partly overwritten.
    #[inline(always)]
    fn take_into(&mut self, input: &mut Reader<'_>, version: i16) -> Result<(), RecordFault> {
        *self = Self::take(input, version)?;
        Ok(())
    }

    /// The JSON form that Kafka's tools print.
    fn json(&self, version: i16) -> Value;

    /// A random value for tests. Fields that are not in the version have their default.
    fn arbitrary(rng: &mut SplitMix, version: i16) -> Self;

    /// Whether the value or a part of it has tagged fields of a newer release.
    #[inline]
    fn has_unknown_tags(&self) -> bool {
        false
    }
}

macro_rules! number {
    ($($ty:ty),*) => {$(
        impl Wire for $ty {
            const BYTES_MIN: usize = size_of::<Self>();

            #[inline]
            fn put(&self, out: &mut Vec<u8>, _: i16) -> Result<(), RecordFault> {
                out.extend_from_slice(&self.to_be_bytes());
                Ok(())
            }

            #[inline(always)]
            fn take(input: &mut Reader<'_>, _: i16) -> Result<Self, RecordFault> {
                input.array().map(Self::from_be_bytes)
            }

            fn json(&self, _: i16) -> Value {
                Value::from(*self)
            }

            fn arbitrary(rng: &mut SplitMix, _: i16) -> Self {
                // Includes limits and defaults.
                match rng.below(8) {
                    0 => 0,
                    1 => 1,
                    2 => Self::MAX,
                    3 => Self::MIN,
                    4 => (0 as Self).wrapping_sub(1),
                    _ => rng.next_u64() as Self,
                }
            }
        }
    )*};
}

number!(i8, i16, u16, i32, i64);

impl Wire for bool {
    #[inline]
    fn put(&self, out: &mut Vec<u8>, _: i16) -> Result<(), RecordFault> {
        out.push(u8::from(*self));
        Ok(())
    }

    #[inline(always)]
    fn take(input: &mut Reader<'_>, _: i16) -> Result<Self, RecordFault> {
        input.array().map(|[byte]| byte != 0)
    }

    fn json(&self, _: i16) -> Value {
        Value::Bool(*self)
    }

    fn arbitrary(rng: &mut SplitMix, _: i16) -> Self {
        rng.below(2) == 1
    }
}

impl Wire for f64 {
    const BYTES_MIN: usize = 8;

    #[inline]
    fn put(&self, out: &mut Vec<u8>, _: i16) -> Result<(), RecordFault> {
        out.extend_from_slice(&self.to_be_bytes());
        Ok(())
    }

    fn take(input: &mut Reader<'_>, _: i16) -> Result<Self, RecordFault> {
        input.array().map(Self::from_be_bytes)
    }

    fn json(&self, _: i16) -> Value {
        // JSON has no NaN and no infinity; Java's tools print their names as strings.
        let number = serde_json::Number::from_f64(*self);
        number.map_or_else(|| java_double(*self).into(), Value::Number)
    }

    fn arbitrary(rng: &mut SplitMix, _: i16) -> Self {
        match rng.below(4) {
            0 => 0.0,
            1 => -1.5,
            2 => Self::INFINITY,
            // 53 bits convert without loss.
            _ => (rng.next_u64() >> 11) as Self / 1024.0,
        }
    }
}

impl Wire for Uuid {
    const BYTES_MIN: usize = 16;

    #[inline]
    fn put(&self, out: &mut Vec<u8>, _: i16) -> Result<(), RecordFault> {
        out.extend_from_slice(self.as_bytes());
        Ok(())
    }

    #[inline(always)]
    fn take(input: &mut Reader<'_>, _: i16) -> Result<Self, RecordFault> {
        input.array().map(Self::from_bytes)
    }

    fn json(&self, _: i16) -> Value {
        Value::String(ids::base64url(*self))
    }

    fn arbitrary(rng: &mut SplitMix, _: i16) -> Self {
        match rng.below(4) {
            0 => Self::nil(),
            1 => ids::DIR_UNASSIGNED,
            _ => rng.uuid(),
        }
    }
}

/// A type with a length or count before its items; it can also be null.
pub trait Counted: Default {
    /// The number of bytes or elements.
    fn count(&self) -> usize;

    /// Appends the items.
    ///
    /// # Errors
    /// If the version does not support the value.
    fn put_items(&self, out: &mut Vec<u8>, version: i16) -> Result<(), RecordFault>;

    /// Reads the items, in place of the present ones.
    ///
    /// # Errors
    /// If the bytes are invalid.
    fn take_items(
        &mut self,
        count: usize,
        input: &mut Reader<'_>,
        version: i16,
    ) -> Result<(), RecordFault>;

    /// The JSON form of a value that is not null.
    fn json_items(&self, version: i16) -> Value;

    /// A random value that is not null.
    fn arbitrary_items(rng: &mut SplitMix, version: i16) -> Self;

    /// See [`Wire::has_unknown_tags`].
    #[inline]
    fn items_have_unknown_tags(&self) -> bool {
        false
    }
}

#[inline]
fn put_counted<T: Counted>(
    value: Option<&T>,
    out: &mut Vec<u8>,
    version: i16,
) -> Result<(), RecordFault> {
    let count = value.map(T::count);
    let too_long = RecordFault::TooLong(count.unwrap_or(0));
    let coded = count.map_or(Some(0), |n| n.checked_add(1));
    let coded = coded.filter(|&n| n <= i32::MAX as usize).ok_or(too_long)?;
    put_uvarint(out, coded as u32);

    value.map_or(Ok(()), |value| value.put_items(out, version))
}

/// Reads a count; `None` for null.
#[inline(always)]
fn take_count(input: &mut Reader<'_>) -> Result<Option<usize>, RecordFault> {
    let count = input.uvarint()?.checked_sub(1);
    Ok(count.map(|count| count as usize))
}

/// Implements [`Wire::take`] for a type that implements [`Wire::take_into`] itself.
#[inline(always)]
pub(crate) fn take_new<T: Wire + Default>(
    input: &mut Reader<'_>,
    version: i16,
) -> Result<T, RecordFault> {
    let mut value = T::default();
    value.take_into(input, version)?;
    Ok(value)
}

impl<T: Counted> Wire for T {
    #[inline]
    fn put(&self, out: &mut Vec<u8>, version: i16) -> Result<(), RecordFault> {
        put_counted(Some(self), out, version)
    }

    #[inline(always)]
    fn take(input: &mut Reader<'_>, version: i16) -> Result<Self, RecordFault> {
        take_new(input, version)
    }

    #[inline(always)]
    fn take_into(&mut self, input: &mut Reader<'_>, version: i16) -> Result<(), RecordFault> {
        match take_count(input)? {
            Some(count) => self.take_items(count, input, version),
            None => Err(RecordFault::NullNotAllowed),
        }
    }

    fn json(&self, version: i16) -> Value {
        self.json_items(version)
    }

    fn arbitrary(rng: &mut SplitMix, version: i16) -> Self {
        Self::arbitrary_items(rng, version)
    }

    #[inline]
    fn has_unknown_tags(&self) -> bool {
        self.items_have_unknown_tags()
    }
}

impl<T: Counted> Wire for Option<T> {
    #[inline]
    fn put(&self, out: &mut Vec<u8>, version: i16) -> Result<(), RecordFault> {
        put_counted(self.as_ref(), out, version)
    }

    #[inline(always)]
    fn take(input: &mut Reader<'_>, version: i16) -> Result<Self, RecordFault> {
        let Some(count) = take_count(input)? else {
            return Ok(None);
        };
        let mut value = T::default();
        value.take_items(count, input, version)?;
        Ok(Some(value))
    }

    fn json(&self, version: i16) -> Value {
        self.as_ref()
            .map_or(Value::Null, |value| value.json_items(version))
    }

    fn arbitrary(rng: &mut SplitMix, version: i16) -> Self {
        (rng.below(3) != 0).then(|| T::arbitrary_items(rng, version))
    }

    #[inline]
    fn has_unknown_tags(&self) -> bool {
        self.as_ref().is_some_and(T::items_have_unknown_tags)
    }
}

impl Counted for String {
    fn count(&self) -> usize {
        self.len()
    }

    #[inline]
    fn put_items(&self, out: &mut Vec<u8>, _: i16) -> Result<(), RecordFault> {
        out.extend_from_slice(self.as_bytes());
        Ok(())
    }

    fn take_items(
        &mut self,
        count: usize,
        input: &mut Reader<'_>,
        _: i16,
    ) -> Result<(), RecordFault> {
        let bytes = input.bytes(count)?;
        let text = std::str::from_utf8(bytes).map_err(|_| RecordFault::InvalidUtf8)?;
        text.clone_into(self);
        Ok(())
    }

    fn json_items(&self, _: i16) -> Value {
        Value::String(self.clone())
    }

    fn arbitrary_items(rng: &mut SplitMix, _: i16) -> Self {
        // Some texts are long enough for a length of two bytes.
        let letters = ['a', 'Z', '-', '"', '\\', '\u{1b}', 'é', '漢', '\u{1f980}'];
        let count = if rng.below(16) == 0 {
            140
        } else {
            rng.below(9)
        };
        (0..count)
            .map(|_| letters[rng.below(letters.len() as u64) as usize])
            .collect()
    }
}

impl Counted for Bytes {
    fn count(&self) -> usize {
        self.len()
    }

    #[inline]
    fn put_items(&self, out: &mut Vec<u8>, _: i16) -> Result<(), RecordFault> {
        out.extend_from_slice(self);
        Ok(())
    }

    fn take_items(
        &mut self,
        count: usize,
        input: &mut Reader<'_>,
        _: i16,
    ) -> Result<(), RecordFault> {
        *self = Self::copy_from_slice(input.bytes(count)?);
        Ok(())
    }

    fn json_items(&self, _: i16) -> Value {
        Value::String(base64::engine::general_purpose::STANDARD.encode(self))
    }

    fn arbitrary_items(rng: &mut SplitMix, _: i16) -> Self {
        let count = rng.below(20);
        (0..count).map(|_| rng.next_u64() as u8).collect()
    }
}

/// The largest initial capacity of a list, so that a wrong count does not allocate memory.
const ELEMENTS_AT_ONCE: usize = 1024;

// These methods are inlined, because a call that passes a `Result` through memory costs more than
// reading or writing a field.
impl<T: Wire> Counted for Vec<T> {
    fn count(&self) -> usize {
        self.len()
    }

    #[inline]
    fn items_have_unknown_tags(&self) -> bool {
        self.iter().any(T::has_unknown_tags)
    }

    #[inline]
    fn put_items(&self, out: &mut Vec<u8>, version: i16) -> Result<(), RecordFault> {
        for item in self {
            item.put(out, version)?;
        }
        Ok(())
    }

    #[inline(always)]
    fn take_items(
        &mut self,
        count: usize,
        input: &mut Reader<'_>,
        version: i16,
    ) -> Result<(), RecordFault> {
        if count > input.remaining() / T::BYTES_MIN {
            return Err(RecordFault::CountTooLarge(count as u32));
        }

        let capacity = count.min(ELEMENTS_AT_ONCE);
        if self.capacity() < capacity {
            *self = Self::with_capacity(capacity);
        }
        self.clear();
        for _ in 0..count {
            self.push(T::take(input, version)?);
        }
        Ok(())
    }

    fn json_items(&self, version: i16) -> Value {
        self.iter().map(|item| item.json(version)).collect()
    }

    fn arbitrary_items(rng: &mut SplitMix, version: i16) -> Self {
        let count = rng.below(5);
        (0..count).map(|_| T::arbitrary(rng, version)).collect()
    }
}
