//! Checks the bytes of a message against a static table before `kafka-protocol` decodes them.
//!
//! `kafka-protocol` reserves memory for the counts in a message, up to one element for each
//! remaining byte. So a large frame can make it reserve gigabytes, which aborts the process. The
//! check allocates nothing and reads each byte once. In a valid body
//!
//! * every count is at most what the following bytes can hold, and the sum of all counts is at most
//!   [`ELEMENTS_MAX`];
//! * every string, byte field and tagged field is inside the body, and a known tagged field has
//!   exactly its announced size;
//! * no bytes follow the last field.

use bytes::Bytes;
use kraftd_core::records::RecordFault;
use kraftd_core::records::wire::{Reader, Wire as _};

mod first;

/// The most array elements and unknown tagged fields in one message. An element of one byte may
/// need a few hundred bytes when decoded, so the frame limit alone does not limit memory. The
/// largest valid request is an AlterPartition of a broker that leads 200,000 partitions (800,000
/// elements).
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
    /// A string. The decoder checks that it is UTF-8.
    Str,
    Bytes,
    Array(&'static Self),
    /// Fields in order and, in flexible versions, tagged fields.
    Struct(&'static [Field]),
}

impl Kind {
    /// Whether this is a plain number. Arrays of numbers are not limited: lists of brokers are
    /// short in valid requests, and an element costs only its own bytes.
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
            // The number has four bytes; the rest is for the partition's item in the response.
            Self::Partition => 128,
            Self::Uuid => 16,
            Self::Str | Self::Bytes => 32,
            Self::Array(_) => 24,
            Self::Struct(fields) => {
                // The map of unknown tagged fields, then the fields of all versions.
                let mut sum = 24;
                let mut at = 0;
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ShapeFault {
    /// A length is negative, null for a field that is not nullable, or above [`STRING_BYTES_MAX`].
    #[error("a length is negative, null, or too large for a string")]
    BadLength,
    /// Bytes follow the last field.
    #[error("bytes follow the last field")]
    LeftOver,
    #[error("a string is not UTF-8")]
    NotUtf8,
    /// A tagged field does not have its announced size.
    #[error("a tagged field does not have its announced size")]
    TagSize,
    /// More elements than [`ELEMENTS_MAX`], or more items than the caller accepts.
    #[error("too many elements")]
    TooManyElements,
    /// A value or a count reaches beyond the end.
    #[error("a value reaches beyond the end of the message")]
    Truncated,
    /// A variable-length number of more than 32 bits.
    #[error("a variable-length number is too long")]
    Varint,
}

impl From<RecordFault> for ShapeFault {
    /// Converts the fault of a [`Reader`], which has only these two for bytes and numbers.
    fn from(fault: RecordFault) -> Self {
        match fault {
            RecordFault::VarintTooLong => Self::Varint,
            _ => Self::Truncated,
        }
    }
}

/// A fault with its field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{fault} (at field '{field}')")]
pub(crate) struct ShapeError {
    pub(crate) fault: ShapeFault,
    /// The name of the field with the fault; empty before the first field.
    pub(crate) field: &'static str,
}

/// A reading position in unchecked bytes.
#[derive(Debug)]
pub(crate) struct Cursor<'a> {
    bytes: &'a [u8],
    rest: Reader<'a>,
    size: Size,
    items_max: usize,
    field: &'static str,
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self {
            bytes,
            rest: Reader::new(bytes),
            size: Size::default(),
            items_max: usize::MAX,
            field: "",
        }
    }

    pub(crate) const fn position(&self) -> usize {
        self.bytes.len() - self.rest.remaining()
    }

    pub(crate) fn take(&mut self, length: usize) -> Result<&'a [u8], ShapeFault> {
        Ok(self.rest.bytes(length)?)
    }

    pub(crate) fn int16(&mut self) -> Result<i16, ShapeFault> {
        Ok(i16::take(&mut self.rest, 0)?)
    }

    pub(crate) fn int32(&mut self) -> Result<i32, ShapeFault> {
        Ok(i32::take(&mut self.rest, 0)?)
    }

    /// Bytes in the flexible encoding; `None` for null.
    pub(crate) fn compact_bytes(&mut self) -> Result<Option<&'a [u8]>, ShapeFault> {
        match self.rest.uvarint()?.checked_sub(1) {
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
            Ok(()) if cursor.rest.remaining() > 0 => ShapeFault::LeftOver,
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
        let count = cursor.rest.uvarint()? as usize;
        // A tagged field is at least its tag and its size.
        if count > cursor.rest.remaining() / 2 {
            return Err(ShapeFault::Truncated);
        }
        cursor.count(count, UNKNOWN_FIELD_BYTES, false)?;

        for _ in 0..count {
            let tag = cursor.rest.uvarint()?;
            let size = cursor.rest.uvarint()? as usize;
            let start = cursor.position();
            if size > cursor.rest.remaining() {
                return Err(ShapeFault::Truncated);
            }

            // The decoder keeps an unknown field as bytes, and reads a known one by its type.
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

    fn value(self, cursor: &mut Cursor<'_>, kind: Kind, nullable: bool) -> Result<(), ShapeFault> {
        match kind {
            Kind::Struct(fields) => self.fields(cursor, fields),
            Kind::Str | Kind::Bytes => self.bytes(cursor, kind, nullable).map(|_| ()),
            Kind::Array(element) => {
                let Some(count @ 1..) = self.length(cursor, kind, nullable)? else {
                    return Ok(());
                };

                // A single element shows by itself whether it is truncated.
                if count > 1 && count > cursor.rest.remaining() / self.bytes_min(*element) {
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
        nullable: bool,
    ) -> Result<&'a [u8], ShapeFault> {
        match self.length(cursor, kind, nullable)? {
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
        nullable: bool,
    ) -> Result<Option<usize>, ShapeFault> {
        let length = if self.flexible {
            i64::from(cursor.rest.uvarint()?) - 1
        } else if matches!(kind, Kind::Str) {
            i64::from(cursor.int16()?)
        } else {
            i64::from(cursor.int32()?)
        };

        match usize::try_from(length) {
            Ok(length) => Ok(Some(length)),
            Err(_) if length == -1 && nullable => Ok(None),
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
pub(crate) mod tests {
    use bytes::{Bytes, BytesMut};
    use kafka_protocol::messages as m;
    use kafka_protocol::protocol::{Decodable, Encodable};
    use kraftd_core::types::SplitMix;
    use proptest::prelude::*;

    use super::*;
    use crate::wire::shapes;

    fn check(shape: &Shape, body: &[u8], version: i16) -> Result<usize, ShapeFault> {
        let size = shape.check(body, version);
        size.map(|size| size.elements).map_err(|error| error.fault)
    }

    /// Writes random valid bytes of a shape.
    pub(crate) struct Writer {
        draw: SplitMix,
        bytes: Vec<u8>,
        version: i16,
        flexible: bool,
        /// The count to claim for the first list of items.
        claims: Option<u32>,
    }

    impl Writer {
        pub(crate) fn body(shape: &Shape, version: i16, seed: u64) -> Vec<u8> {
            let mut writer = Self::new(shape, version, seed);
            writer.fields(shape.fields);
            writer.bytes
        }

        fn new(shape: &Shape, version: i16, seed: u64) -> Self {
            Self {
                draw: SplitMix::new(seed),
                bytes: Vec::new(),
                version,
                flexible: version >= shape.flexible_from,
                claims: None,
            }
        }

        /// A body whose first list claims `items` items: one valid one, and enough bytes for the
        /// others. `None` for a message without such a list.
        pub(crate) fn of_items(shape: &Shape, version: i16, items: u32) -> Option<Vec<u8>> {
            let mut writer = Self::new(shape, version, 1);
            writer.claims = Some(items);
            writer.fields(shape.fields);
            writer.claims.is_none().then_some(writer.bytes)
        }

        fn varint(&mut self, mut value: u32) {
            while value >= 0x80 {
                self.bytes.push(value as u8 | 0x80);
                value >>= 7;
            }
            self.bytes.push(value as u8);
        }

        fn fields(&mut self, fields: &[Field]) {
            for field in fields {
                if field.exists_in(self.version) && field.tag.is_none() {
                    self.value(field.kind, field.nullable);
                }
            }
            if !self.flexible {
                return;
            }

            let mut tagged: Vec<(u32, Vec<u8>)> = Vec::new();
            for field in fields {
                if let Some(tag) = field.tag
                    && field.exists_in(self.version)
                    && self.draw.below(3) > 0
                {
                    let outer = std::mem::take(&mut self.bytes);
                    self.value(field.kind, field.nullable);
                    tagged.push((tag, std::mem::replace(&mut self.bytes, outer)));
                }
            }
            if self.draw.below(4) == 0 {
                tagged.push((900, vec![7; self.draw.below(200) as usize]));
            }

            self.varint(tagged.len() as u32);
            for (tag, bytes) in tagged {
                self.varint(tag);
                self.varint(bytes.len() as u32);
                self.bytes.extend(bytes);
            }
        }

        fn value(&mut self, kind: Kind, nullable: bool) {
            let fixed = match kind {
                Kind::Bool => {
                    self.bytes.push(self.draw.below(2) as u8);
                    return;
                }
                Kind::Int8 => 1,
                Kind::Int16 | Kind::Uint16 => 2,
                Kind::Int32 | Kind::Partition => 4,
                Kind::Int64 => 8,
                Kind::Uuid => 16,
                Kind::Struct(fields) => return self.fields(fields),
                Kind::Str | Kind::Bytes | Kind::Array(_) => 0,
            };

            for _ in 0..fixed {
                self.bytes.push(self.draw.next_u64() as u8);
            }
            if fixed > 0 {
                return;
            }

            if let Kind::Array(element) = kind
                && !element.is_number()
                && let Some(items) = self.claims.take()
            {
                if self.flexible {
                    self.varint(items + 1);
                } else {
                    self.bytes.extend(items.to_be_bytes());
                }
                self.value(*element, false);
                self.bytes.resize(self.bytes.len() + items as usize * 64, 0);
                return;
            }

            let null = nullable && self.draw.below(3) == 0;
            let count = if null { -1 } else { self.draw.below(4) as i32 };
            if self.flexible {
                self.varint((count + 1) as u32);
            } else if matches!(kind, Kind::Str) {
                self.bytes.extend((count as i16).to_be_bytes());
            } else {
                self.bytes.extend(count.to_be_bytes());
            }

            for _ in 0..count.max(0) {
                match kind {
                    Kind::Array(element) => self.value(*element, false),
                    _ => self.bytes.push(b'a' + self.draw.below(26) as u8),
                }
            }
        }
    }

    /// `kafka-protocol` decodes all random bytes of a shape, and the shape accepts what it encodes.
    fn agrees<M>(shape: &Shape, versions: std::ops::RangeInclusive<i16>, seed: u64)
    where
        M: Decodable + Encodable + std::fmt::Debug + Default,
    {
        for version in versions {
            let drawn = Bytes::from(Writer::body(shape, version, seed));
            assert!(shape.check(&drawn, version).is_ok(), "v{version} {drawn:?}");
            let mut rest = drawn.clone();
            let message = M::decode(&mut rest, version).unwrap();
            assert!(rest.is_empty(), "v{version}: {} bytes left", rest.len());

            let mut written = BytesMut::new();
            message.encode(&mut written, version).unwrap();
            assert!(shape.check(&written, version).is_ok(), "v{version}");
            let again = M::decode(&mut written, version).unwrap();
            // As text, because a quota may be NaN.
            assert_eq!(format!("{again:?}"), format!("{message:?}"), "v{version}");

            let mut plain = BytesMut::new();
            M::default().encode(&mut plain, version).unwrap();
            assert!(
                shape.check(&plain, version).is_ok(),
                "default of v{version}"
            );
        }
    }

    /// All messages with their shapes and the versions that `kafka-protocol` knows.
    macro_rules! every_message {
        ($then:ident($($argument:expr),*)) => {
            $then::<m::FetchRequest>(&shapes::FETCH, 4..=18, $($argument),*);
            $then::<m::ApiVersionsRequest>(&shapes::API_VERSIONS, 0..=5, $($argument),*);
            $then::<m::CreateTopicsRequest>(&shapes::CREATE_TOPICS, 2..=7, $($argument),*);
            $then::<m::DeleteTopicsRequest>(&shapes::DELETE_TOPICS, 1..=6, $($argument),*);
            $then::<m::DescribeAclsRequest>(&shapes::DESCRIBE_ACLS, 1..=3, $($argument),*);
            $then::<m::CreateAclsRequest>(&shapes::CREATE_ACLS, 1..=3, $($argument),*);
            $then::<m::DeleteAclsRequest>(&shapes::DELETE_ACLS, 1..=3, $($argument),*);
            $then::<m::DescribeConfigsRequest>(&shapes::DESCRIBE_CONFIGS, 1..=4, $($argument),*);
            $then::<m::AlterConfigsRequest>(&shapes::ALTER_CONFIGS, 0..=2, $($argument),*);
            $then::<m::CreatePartitionsRequest>(&shapes::CREATE_PARTITIONS, 0..=3, $($argument),*);
            $then::<m::IncrementalAlterConfigsRequest>(
                &shapes::INCREMENTAL_ALTER_CONFIGS, 0..=1, $($argument),*);
            $then::<m::AlterClientQuotasRequest>(
                &shapes::ALTER_CLIENT_QUOTAS, 0..=1, $($argument),*);
            $then::<m::DescribeUserScramCredentialsRequest>(
                &shapes::DESCRIBE_USER_SCRAM_CREDENTIALS, 0..=0, $($argument),*);
            $then::<m::AlterUserScramCredentialsRequest>(
                &shapes::ALTER_USER_SCRAM_CREDENTIALS, 0..=0, $($argument),*);
            $then::<m::VoteRequest>(&shapes::VOTE, 0..=2, $($argument),*);
            $then::<m::BeginQuorumEpochRequest>(&shapes::BEGIN_QUORUM_EPOCH, 0..=1, $($argument),*);
            $then::<m::EndQuorumEpochRequest>(&shapes::END_QUORUM_EPOCH, 0..=1, $($argument),*);
            $then::<m::DescribeQuorumRequest>(&shapes::DESCRIBE_QUORUM, 0..=2, $($argument),*);
            $then::<m::AlterPartitionRequest>(&shapes::ALTER_PARTITION, 2..=3, $($argument),*);
            $then::<m::UpdateFeaturesRequest>(&shapes::UPDATE_FEATURES, 0..=2, $($argument),*);
            $then::<m::EnvelopeRequest>(&shapes::ENVELOPE, 0..=0, $($argument),*);
            $then::<m::FetchSnapshotRequest>(&shapes::FETCH_SNAPSHOT, 0..=1, $($argument),*);
            $then::<m::DescribeClusterRequest>(&shapes::DESCRIBE_CLUSTER, 0..=2, $($argument),*);
            $then::<m::BrokerRegistrationRequest>(
                &shapes::BROKER_REGISTRATION, 0..=4, $($argument),*
            );
            $then::<m::BrokerHeartbeatRequest>(&shapes::BROKER_HEARTBEAT, 0..=2, $($argument),*);
            $then::<m::SaslHandshakeRequest>(&shapes::SASL_HANDSHAKE, 0..=1, $($argument),*);
            $then::<m::SaslAuthenticateRequest>(&shapes::SASL_AUTHENTICATE, 0..=2, $($argument),*);
            $then::<m::UnregisterBrokerRequest>(&shapes::UNREGISTER_BROKER, 0..=0, $($argument),*);
            $then::<m::UnregisterControllerRequest>(
                &shapes::UNREGISTER_CONTROLLER, 0..=0, $($argument),*);
            $then::<m::AllocateProducerIdsRequest>(
                &shapes::ALLOCATE_PRODUCER_IDS, 0..=0, $($argument),*);
            $then::<m::ControllerRegistrationRequest>(
                &shapes::CONTROLLER_REGISTRATION, 0..=0, $($argument),*);
            $then::<m::AssignReplicasToDirsRequest>(
                &shapes::ASSIGN_REPLICAS_TO_DIRS, 0..=0, $($argument),*);
            $then::<m::AddRaftVoterRequest>(&shapes::ADD_RAFT_VOTER, 0..=1, $($argument),*);
            $then::<m::RemoveRaftVoterRequest>(&shapes::REMOVE_RAFT_VOTER, 0..=0, $($argument),*);
            $then::<m::UpdateRaftVoterRequest>(&shapes::UPDATE_RAFT_VOTER, 0..=0, $($argument),*);
            $then::<m::FetchResponse>(&shapes::FETCH_RESPONSE, 4..=18, $($argument),*);
            $then::<m::FetchSnapshotResponse>(
                &shapes::FETCH_SNAPSHOT_RESPONSE, 0..=1, $($argument),*
            );
            $then::<m::VoteResponse>(&shapes::VOTE_RESPONSE, 0..=2, $($argument),*);
            $then::<m::BeginQuorumEpochResponse>(
                &shapes::QUORUM_EPOCH_RESPONSE, 0..=1, $($argument),*);
            $then::<m::EndQuorumEpochResponse>(
                &shapes::QUORUM_EPOCH_RESPONSE, 0..=1, $($argument),*
            );
            $then::<m::ApiVersionsResponse>(&shapes::API_VERSIONS_RESPONSE, 0..=5, $($argument),*);
            $then::<m::AddRaftVoterResponse>(&shapes::ERROR_RESPONSE, 0..=0, $($argument),*);
            $then::<m::RemoveRaftVoterResponse>(&shapes::ERROR_RESPONSE, 0..=0, $($argument),*);
            $then::<m::ControllerRegistrationResponse>(
                &shapes::ERROR_RESPONSE, 0..=0, $($argument),*);
            $then::<m::UpdateRaftVoterResponse>(
                &shapes::UPDATE_VOTER_RESPONSE, 0..=0, $($argument),*
            );
            $then::<m::DescribeQuorumResponse>(
                &shapes::DESCRIBE_QUORUM_RESPONSE, 0..=2, $($argument),*);
            $then::<m::ElectLeadersResponse>(
                &shapes::ELECT_LEADERS_RESPONSE, 2..=2, $($argument),*);
            $then::<m::AlterPartitionReassignmentsResponse>(
                &shapes::REASSIGN_RESPONSE, 0..=0, $($argument),*);
            $then::<m::DescribeClusterResponse>(
                &shapes::DESCRIBE_CLUSTER_RESPONSE, 1..=1, $($argument),*);
            $then::<m::DescribeConfigsResponse>(
                &shapes::DESCRIBE_CONFIGS_RESPONSE, 4..=4, $($argument),*);
            $then::<m::ListOffsetsResponse>(&shapes::LIST_OFFSETS_RESPONSE, 7..=7, $($argument),*);
        };
    }

    /// Neither the check nor, after it, the decoder panics for random, changed or truncated bodies.
    fn survives<M: Decodable>(
        shape: &Shape,
        versions: std::ops::RangeInclusive<i16>,
        noise: &[u8],
        seed: u64,
    ) {
        for version in versions {
            let mut bent = Writer::body(shape, version, seed);
            let at = SplitMix::new(seed).below(bent.len().max(1) as u64) as usize;
            if let Some(byte) = bent.get_mut(at) {
                *byte = noise.first().copied().unwrap_or(0xff);
            }
            let cut = bent[..at].to_vec();
            for body in [noise.to_vec(), bent, cut] {
                if shape.check(&body, version).is_ok() {
                    let _ = M::decode(&mut Bytes::from(body), version);
                }
            }
        }
    }

    /// The first items of a random body are a valid body with at most one element in each array.
    fn has_first_items<M>(shape: &Shape, versions: std::ops::RangeInclusive<i16>, seed: u64)
    where
        M: Decodable + Encodable + std::fmt::Debug,
    {
        for version in versions {
            let drawn = Writer::body(shape, version, seed);
            let first = shape.first_items(&drawn, version).unwrap();
            assert!(first.len() <= drawn.len(), "v{version}");
            let size = shape.check(&first, version).unwrap();
            // At most one for each array in the table.
            assert!(size.elements <= 8, "v{version}: {size:?}");
            let mut rest = Bytes::from(first.clone());
            M::decode(&mut rest, version).unwrap();
            assert!(rest.is_empty(), "v{version}: {} bytes left", rest.len());
            assert_eq!(shape.first_items(&first, version), Ok(first), "v{version}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 128, ..kraftd_test_support::seeded_config() })]

        #[test]
        fn first_items_are_a_valid_body(seed: u64) {
            every_message!(has_first_items(seed));
        }

        #[test]
        fn kafka_protocol_agrees_with_the_shapes(seed: u64) {
            every_message!(agrees(seed));
        }

        #[test]
        fn checked_noise_does_not_break_the_decoder(
            noise in proptest::collection::vec(any::<u8>(), 0..64),
            seed: u64,
        ) {
            every_message!(survives(&noise, seed));
        }
    }

    #[test]
    fn invalid_bodies_are_rejected() {
        // CreateTopics with 2^32 - 2 topics, in nine bytes.
        let huge_topics = [0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0, 0, 0];
        let huge_fetch = [&[0; 17][..], &[0x7f, 0xff, 0xff, 0xff]].concat();
        // 100 keys of at least two bytes, and 101 bytes.
        let too_many_keys = [&[0, 0, 0, 1, 2, 0, 0, 0, 0, 0, 100][..], &[0; 101]].concat();
        // An empty OfflineLogDirs has one byte.
        let heartbeat = |tail: &[u8]| [&[0; 22][..], tail].concat();
        let null_cluster_id = [0; 37];

        for (shape, version, body, result) in [
            (
                &shapes::CREATE_TOPICS,
                7,
                &huge_topics[..],
                Err(ShapeFault::Truncated),
            ),
            (&shapes::FETCH, 4, &huge_fetch, Err(ShapeFault::Truncated)),
            (
                &shapes::DESCRIBE_CONFIGS,
                1,
                &too_many_keys,
                Err(ShapeFault::Truncated),
            ),
            (&shapes::DESCRIBE_CLUSTER, 0, &[0, 0], Ok(0)),
            (
                &shapes::DESCRIBE_CLUSTER,
                0,
                &[0, 0, 0],
                Err(ShapeFault::LeftOver),
            ),
            (
                &shapes::BROKER_HEARTBEAT,
                1,
                &heartbeat(&[1, 0, 1, 1]),
                Ok(1),
            ),
            (
                &shapes::BROKER_HEARTBEAT,
                1,
                &heartbeat(&[1, 0, 2, 1, 0]),
                Err(ShapeFault::TagSize),
            ),
            (
                &shapes::BROKER_REGISTRATION,
                0,
                &null_cluster_id,
                Err(ShapeFault::BadLength),
            ),
            // Numbers of six bytes and of 33 bits.
            (
                &shapes::CREATE_TOPICS,
                7,
                &[0xff, 0xff, 0xff, 0xff, 0xff, 1],
                Err(ShapeFault::Varint),
            ),
            (
                &shapes::CREATE_TOPICS,
                7,
                &[0xff, 0xff, 0xff, 0xff, 0x1f],
                Err(ShapeFault::Varint),
            ),
        ] {
            assert_eq!(check(shape, body, version), result, "{body:?}");
        }

        let error = shapes::CREATE_TOPICS.check(&[3, 3, b'a'], 7).unwrap_err();
        let text = "a value reaches beyond the end of the message (at field 'Topics')";
        assert_eq!(error.to_string(), text);
    }

    /// Five million empty names in five megabytes would need 160 MB when decoded.
    #[test]
    fn number_of_elements_is_limited() {
        let count = 5_000_000;
        let mut writer = Writer::new(&shapes::DELETE_TOPICS, 5, 1);
        writer.varint(count + 1);
        writer.bytes.resize(writer.bytes.len() + count as usize, 1);
        writer.bytes.extend([0; 5]);
        let result = check(&shapes::DELETE_TOPICS, &writer.bytes, 5);
        assert_eq!(result, Err(ShapeFault::TooManyElements));
    }

    #[test]
    fn length_of_strings_is_limited_in_flexible_versions() {
        static NAME: Shape = Shape {
            flexible_from: 1,
            fields: &[field("Name", Kind::Str)],
        };
        for (length, result) in [
            (STRING_BYTES_MAX, Ok(0)),
            (STRING_BYTES_MAX + 1, Err(ShapeFault::BadLength)),
        ] {
            let mut writer = Writer::new(&NAME, 1, 1);
            writer.varint(length as u32 + 1);
            writer.bytes.extend(vec![b'x'; length]);
            writer.bytes.push(0);
            assert_eq!(check(&NAME, &writer.bytes, 1), result);
        }
    }

    /// After a list with more items everything has a default.
    #[test]
    fn first_items_keep_the_fields_before_a_longer_list() {
        let topic = |name: &str, brokers: &[i32]| {
            let assignment = m::create_topics_request::CreatableReplicaAssignment::default()
                .with_broker_ids(brokers.iter().map(|id| m::BrokerId(*id)).collect());
            m::create_topics_request::CreatableTopic::default()
                .with_name(m::TopicName(name.to_owned().into()))
                .with_num_partitions(7)
                .with_assignments(vec![assignment; 1])
        };
        let bodies = [
            (vec![topic("a", &[1])], (vec![1], 77)),
            (vec![topic("a", &[1, 2])], (vec![1], 0)),
            (vec![topic("a", &[1]), topic("b", &[1])], (vec![1], 0)),
        ];

        for version in [4, 7] {
            for (topics, (brokers, timeout_ms)) in bodies.clone() {
                let request = m::CreateTopicsRequest::default()
                    .with_timeout_ms(77)
                    .with_topics(topics);
                let mut body = BytesMut::new();
                request.encode(&mut body, version).unwrap();
                let first = shapes::CREATE_TOPICS.first_items(&body, version).unwrap();
                let read =
                    m::CreateTopicsRequest::decode(&mut Bytes::from(first), version).unwrap();

                assert_eq!(read.timeout_ms, timeout_ms);
                assert_eq!(read.topics.len(), 1);
                let topic = &read.topics[0];
                assert_eq!((&*topic.name.0, topic.num_partitions), ("a", 7));
                let ids: Vec<i32> = topic.assignments[0]
                    .broker_ids
                    .iter()
                    .map(|id| id.0)
                    .collect();
                assert_eq!(ids, brokers);
            }
        }
    }

    /// The estimates agree with the decoder's types.
    #[test]
    fn estimated_memory_covers_the_decoded_types() {
        fn element(shape: &Shape) -> usize {
            let lists = shape.fields.iter().filter_map(|field| match field.kind {
                Kind::Array(element) => Some(element.memory_bytes()),
                _ => None,
            });
            lists.max().unwrap()
        }

        for (shape, size) in [
            (
                &shapes::CREATE_TOPICS,
                size_of::<m::create_topics_request::CreatableTopic>(),
            ),
            (
                &shapes::DESCRIBE_CONFIGS,
                size_of::<m::describe_configs_request::DescribeConfigsResource>(),
            ),
            (
                &shapes::CREATE_ACLS,
                size_of::<m::create_acls_request::AclCreation>(),
            ),
            (
                &shapes::DELETE_ACLS,
                size_of::<m::delete_acls_request::DeleteAclsFilter>(),
            ),
            (
                &shapes::ALTER_PARTITION,
                size_of::<m::alter_partition_request::TopicData>(),
            ),
            (
                &shapes::ALTER_USER_SCRAM_CREDENTIALS,
                size_of::<m::alter_user_scram_credentials_request::ScramCredentialUpsertion>(),
            ),
            (
                &shapes::DELETE_TOPICS,
                size_of::<m::delete_topics_request::DeleteTopicState>(),
            ),
        ] {
            let estimated = element(shape);
            assert!(
                size <= estimated && estimated <= 2 * size,
                "{size} {estimated}"
            );
        }
    }

    #[test]
    fn nesting_is_limited() {
        fn depth(kind: Kind) -> usize {
            match kind {
                Kind::Array(element) => depth(*element),
                Kind::Struct(fields) => 1 + fields.iter().map(|f| depth(f.kind)).max().unwrap_or(0),
                _ => 0,
            }
        }
        fn shallow<M: Default>(shape: &Shape, _: std::ops::RangeInclusive<i16>) {
            drop(M::default());
            assert!(depth(Kind::Struct(shape.fields)) <= 4);
        }
        every_message!(shallow());
    }
}
