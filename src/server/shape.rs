//! Checks the bytes of a message against a static table before `kafka-protocol` decodes them.
//!
//! `kafka-protocol` reserves memory for the counts in a message, so nine bytes can make it reserve
//! hundreds of gigabytes, which aborts the process. The check allocates nothing and reads each byte
//! once. In a valid body
//!
//! * every count is at most what the following bytes can hold, and the sum of all counts is at most
//!   [`ELEMENTS_MAX`];
//! * every string, byte field and tagged field is inside the body, and a known tagged field has
//!   exactly its announced size;
//! * no bytes follow the last field.

use bytes::Bytes;

mod first;

/// Elements of all arrays and unknown tagged fields of a message. An element of one byte may need a
/// few hundred bytes when decoded, so the frame limit alone does not limit memory. The largest
/// valid request is an AlterPartition of a broker that leads 200,000 partitions (800,000 elements).
pub(crate) const ELEMENTS_MAX: usize = 1 << 20;
/// Estimated memory of an unknown tagged field.
const UNKNOWN_FIELD_BYTES: usize = 96;
/// The longest string in all versions, as in Java.
pub(crate) const STRING_BYTES_MAX: usize = 0x7fff;

/// One field of a message, as the protocol defines it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Field {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    /// The first and the last version with the field.
    pub(crate) since: i16,
    pub(crate) until: i16,
    pub(crate) nullable: bool,
    /// The tag of a tagged field.
    pub(crate) tag: Option<u32>,
}

/// The type of a value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Bool,
    Int8,
    Int16,
    Uint16,
    Int32,
    /// A partition number for which the response has an item of its own; four bytes.
    Partition,
    Int64,
    Uuid,
    /// The decoder checks that it is UTF-8.
    Str,
    Bytes,
    Array(&'static Self),
    /// Fields in order and, in flexible versions, tagged fields.
    Struct(&'static [Field]),
}

impl Kind {
    /// Arrays of numbers are not limited: lists of brokers are short in valid requests, and an
    /// element costs only its own bytes.
    const fn is_number(self) -> bool {
        matches!(
            self,
            Self::Bool | Self::Int8 | Self::Int16 | Self::Uint16 | Self::Int32 | Self::Int64
        )
    }

    /// The memory of a decoded value without the elements of its arrays. Strings stay in the frame.
    const fn memory_bytes(self) -> usize {
        match self {
            Self::Bool | Self::Int8 => 1,
            Self::Int16 | Self::Uint16 => 2,
            Self::Int32 => 4,
            Self::Int64 => 8,
            // Mostly for the item in the response.
            Self::Partition => 128,
            Self::Uuid => 16,
            Self::Str | Self::Bytes => 32,
            Self::Array(_) => 24,
            Self::Struct(fields) => {
                // The map of unknown tagged fields, then the fields of all versions.
                let (mut sum, mut at) = (24, 0);
                while at < fields.len() {
                    sum += fields[at].kind.memory_bytes();
                    at += 1;
                }
                sum.next_multiple_of(8)
            }
        }
    }
}

/// The size of a body, counted before it is decoded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Size {
    /// Elements of all arrays, and unknown tagged fields.
    pub(crate) elements: usize,
    /// Elements that are not plain numbers: topics, partitions, resources, keys, names.
    pub(crate) items: usize,
    /// The memory of the decoded elements.
    pub(crate) decoded_bytes: usize,
}

/// A body that passed the check, or an empty one. Decoders accept nothing else.
#[derive(Clone, Debug, Default)]
pub(crate) struct CheckedBody {
    bytes: Bytes,
    size: Size,
}

impl CheckedBody {
    pub(crate) fn into_bytes(self) -> Bytes {
        self.bytes
    }

    pub(crate) const fn size(&self) -> Size {
        self.size
    }
}

/// The fields of a message in all its versions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    /// The first version with compact lengths and tagged fields.
    pub(crate) flexible_from: i16,
    pub(crate) fields: &'static [Field],
}

impl Shape {
    /// [`Self::flexible_from`] of a message without a flexible version.
    pub(crate) const NEVER_FLEXIBLE: i16 = i16::MAX;
}

/// A field of every version that is neither nullable nor tagged.
pub(crate) const fn field(name: &'static str, kind: Kind) -> Field {
    Field {
        name,
        kind,
        since: 0,
        until: i16::MAX,
        nullable: false,
        tag: None,
    }
}

impl Field {
    pub(crate) const fn since(mut self, version: i16) -> Self {
        self.since = version;
        self
    }

    /// The last version with the field.
    pub(crate) const fn until(mut self, version: i16) -> Self {
        self.until = version;
        self
    }

    pub(crate) const fn nullable(mut self) -> Self {
        self.nullable = true;
        self
    }

    pub(crate) const fn tagged(mut self, tag: u32) -> Self {
        self.tag = Some(tag);
        self
    }

    pub(crate) const fn exists_in(&self, version: i16) -> bool {
        self.since <= version && version <= self.until
    }
}

/// Why bytes do not have a shape.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShapeFault {
    /// A length is negative, null for a field that is not nullable, or above [`STRING_BYTES_MAX`].
    BadLength,
    /// Bytes follow the last field.
    LeftOver,
    NotUtf8,
    /// A tagged field does not have its announced size.
    TagSize,
    /// More elements than [`ELEMENTS_MAX`], or more items than the caller accepts.
    TooManyElements,
    /// A value or a count reaches beyond the end.
    Truncated,
    /// A variable-length number of more than 32 bits.
    Varint,
}

impl std::fmt::Display for ShapeFault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::BadLength => "a length is negative, null, or too large for a string",
            Self::LeftOver => "bytes follow the last field",
            Self::NotUtf8 => "a string is not UTF-8",
            Self::TagSize => "a tagged field does not have its announced size",
            Self::TooManyElements => "too many elements",
            Self::Truncated => "a value reaches beyond the end of the message",
            Self::Varint => "a variable-length number is too long",
        })
    }
}

impl std::error::Error for ShapeFault {}

/// A fault with its field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ShapeError {
    pub(crate) fault: ShapeFault,
    /// Empty before the first field.
    pub(crate) field: &'static str,
}

impl std::fmt::Display for ShapeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (at field '{}')", self.fault, self.field)
    }
}

impl std::error::Error for ShapeError {}

/// A reading position in unchecked bytes.
#[derive(Debug)]
pub(crate) struct Cursor<'a> {
    bytes: &'a [u8],
    position: usize,
    size: Size,
    items_max: usize,
    field: &'static str,
}

impl<'a> Cursor<'a> {
    pub(crate) const fn new(bytes: &'a [u8]) -> Self {
        Self {
            bytes,
            position: 0,
            size: Size {
                elements: 0,
                items: 0,
                decoded_bytes: 0,
            },
            items_max: usize::MAX,
            field: "",
        }
    }

    pub(crate) const fn position(&self) -> usize {
        self.position
    }

    const fn remaining(&self) -> usize {
        self.bytes.len() - self.position
    }

    pub(crate) fn take(&mut self, length: usize) -> Result<&'a [u8], ShapeFault> {
        if length > self.remaining() {
            return Err(ShapeFault::Truncated);
        }
        let taken = &self.bytes[self.position..self.position + length];
        self.position += length;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], ShapeFault> {
        let bytes = self.take(N)?.first_chunk::<N>();
        bytes.copied().ok_or(ShapeFault::Truncated)
    }

    pub(crate) fn int16(&mut self) -> Result<i16, ShapeFault> {
        self.array().map(i16::from_be_bytes)
    }

    pub(crate) fn int32(&mut self) -> Result<i32, ShapeFault> {
        self.array().map(i32::from_be_bytes)
    }

    fn varint(&mut self) -> Result<u32, ShapeFault> {
        let mut value = 0_u32;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array()?;
            let bits = u32::from(byte & 0x7f);
            if shift == 28 && bits > 0x0f {
                return Err(ShapeFault::Varint);
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(ShapeFault::Varint)
    }

    /// Bytes in the flexible encoding; `None` for null.
    pub(crate) fn compact_bytes(&mut self) -> Result<Option<&'a [u8]>, ShapeFault> {
        match self.varint()?.checked_sub(1) {
            Some(length) => self.take(length as usize).map(Some),
            None => Ok(None),
        }
    }

    /// A string in the flexible encoding; `None` for null.
    pub(crate) fn compact_string(&mut self) -> Result<Option<String>, ShapeFault> {
        let text = self.compact_bytes()?.map(std::str::from_utf8).transpose();
        Ok(text.map_err(|_| ShapeFault::NotUtf8)?.map(str::to_owned))
    }

    /// Counts `count` elements of `bytes` memory each.
    fn count(&mut self, count: usize, bytes: usize, are_items: bool) -> Result<(), ShapeFault> {
        let size = &mut self.size;
        size.elements = size.elements.saturating_add(count);
        let bytes = count.saturating_mul(bytes);
        size.decoded_bytes = size.decoded_bytes.saturating_add(bytes);
        if are_items {
            size.items = size.items.saturating_add(count);
        }
        if size.elements > ELEMENTS_MAX || size.items > self.items_max {
            return Err(ShapeFault::TooManyElements);
        }
        Ok(())
    }

    /// Skips tagged fields, all of which are unknown.
    pub(crate) fn skip_tagged_fields(&mut self) -> Result<(), ShapeFault> {
        let walk = Walk {
            version: 0,
            flexible: true,
        };
        walk.tagged_fields(self, &[])
    }
}

impl Shape {
    /// Checks a whole body and returns its size.
    pub(crate) fn check(&self, body: &[u8], version: i16) -> Result<Size, ShapeError> {
        self.check_items(body, version, usize::MAX)
    }

    /// Checks a whole body for the decoder. With more than `items_max` items the check ends with
    /// [`ShapeFault::TooManyElements`] as soon as the counts exceed it; the rest may be invalid.
    pub(crate) fn check_body(
        &self,
        body: &Bytes,
        version: i16,
        items_max: usize,
    ) -> Result<CheckedBody, ShapeError> {
        let size = self.check_items(body, version, items_max)?;
        let bytes = body.clone();
        Ok(CheckedBody { bytes, size })
    }

    fn check_items(&self, body: &[u8], version: i16, items_max: usize) -> Result<Size, ShapeError> {
        let mut cursor = Cursor::new(body);
        cursor.items_max = items_max;
        let fault = match self.walk(version).fields(&mut cursor, self.fields) {
            Err(fault) => fault,
            Ok(()) if cursor.remaining() > 0 => ShapeFault::LeftOver,
            Ok(()) => return Ok(cursor.size),
        };
        Err(ShapeError {
            fault,
            field: cursor.field,
        })
    }

    const fn walk(&self, version: i16) -> Walk {
        Walk {
            version,
            flexible: version >= self.flexible_from,
        }
    }
}

/// Reads values of one version.
#[derive(Clone, Copy, Debug)]
struct Walk {
    version: i16,
    flexible: bool,
}

impl Walk {
    fn fields(self, cursor: &mut Cursor<'_>, fields: &[Field]) -> Result<(), ShapeFault> {
        for field in fields {
            if field.exists_in(self.version) && field.tag.is_none() {
                cursor.field = field.name;
                self.value(cursor, field.kind, field.nullable)?;
            }
        }
        if self.flexible {
            self.tagged_fields(cursor, fields)?;
        }
        Ok(())
    }

    fn tagged_fields(self, cursor: &mut Cursor<'_>, fields: &[Field]) -> Result<(), ShapeFault> {
        let count = cursor.varint()? as usize;
        // A tagged field is at least its tag and its size.
        if count > cursor.remaining() / 2 {
            return Err(ShapeFault::Truncated);
        }
        cursor.count(count, UNKNOWN_FIELD_BYTES, false)?;
        for _ in 0..count {
            let tag = cursor.varint()?;
            let size = cursor.varint()? as usize;
            let start = cursor.position();
            if size > cursor.remaining() {
                return Err(ShapeFault::Truncated);
            }
            let known = fields
                .iter()
                .find(|field| field.tag == Some(tag) && field.exists_in(self.version));
            let Some(field) = known else {
                cursor.take(size)?;
                continue;
            };
            cursor.field = field.name;
            self.value(cursor, field.kind, field.nullable)?;
            if cursor.position() - start != size {
                return Err(ShapeFault::TagSize);
            }
        }
        Ok(())
    }

    fn value(self, cursor: &mut Cursor<'_>, kind: Kind, null: bool) -> Result<(), ShapeFault> {
        match kind {
            Kind::Struct(fields) => self.fields(cursor, fields),
            Kind::Str | Kind::Bytes => self.bytes(cursor, kind, null).map(|_| ()),
            Kind::Array(element) => {
                let Some(count) = self.length(cursor, kind, null)? else {
                    return Ok(());
                };
                if count > cursor.remaining() / self.bytes_min(*element) {
                    return Err(ShapeFault::Truncated);
                }
                cursor.count(count, element.memory_bytes(), !element.is_number())?;
                for _ in 0..count {
                    self.value(cursor, *element, false)?;
                }
                Ok(())
            }
            number => cursor.take(self.bytes_min(number)).map(|_| ()),
        }
    }

    /// The bytes of a string or byte field, empty for null.
    fn bytes<'a>(
        self,
        cursor: &mut Cursor<'a>,
        kind: Kind,
        null: bool,
    ) -> Result<&'a [u8], ShapeFault> {
        match self.length(cursor, kind, null)? {
            Some(length) if matches!(kind, Kind::Str) && length > STRING_BYTES_MAX => {
                Err(ShapeFault::BadLength)
            }
            Some(length) => cursor.take(length),
            None => Ok(&[]),
        }
    }

    /// A length or count; `None` for null.
    fn length(
        self,
        cursor: &mut Cursor<'_>,
        kind: Kind,
        null: bool,
    ) -> Result<Option<usize>, ShapeFault> {
        let length = if self.flexible {
            i64::from(cursor.varint()?) - 1
        } else if matches!(kind, Kind::Str) {
            i64::from(cursor.int16()?)
        } else {
            i64::from(cursor.int32()?)
        };
        match usize::try_from(length) {
            Ok(length) => Ok(Some(length)),
            Err(_) if length == -1 && null => Ok(None),
            Err(_) => Err(ShapeFault::BadLength),
        }
    }

    /// The shortest encoding of a value, at least 1.
    fn bytes_min(self, kind: Kind) -> usize {
        match kind {
            Kind::Bool | Kind::Int8 => 1,
            Kind::Int16 | Kind::Uint16 => 2,
            Kind::Int32 | Kind::Partition => 4,
            Kind::Int64 => 8,
            Kind::Uuid => 16,
            Kind::Str | Kind::Bytes | Kind::Array(_) if self.flexible => 1,
            Kind::Str => 2,
            Kind::Bytes | Kind::Array(_) => 4,
            Kind::Struct(fields) => {
                let fields = fields
                    .iter()
                    .filter(|field| field.exists_in(self.version) && field.tag.is_none())
                    .map(|field| self.bytes_min(field.kind))
                    .sum::<usize>();
                (fields + usize::from(self.flexible)).max(1)
            }
        }
    }
}

#[cfg(test)]
#[path = "shape_tests.rs"]
pub(crate) mod tests;
