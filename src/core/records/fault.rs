//! Faults of encoding and decoding.

/// Why a record cannot be decoded or encoded. Such records must not be skipped: a replica that
/// ignores an unknown record has a wrong image (KIP-631, "Record format versions").
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordFault {
    /// A control record's key is not `version 0, type`, in four bytes.
    #[error("malformed control record key")]
    BadControlKey,
    /// The count of elements is larger than the remaining bytes allow.
    #[error("count {0} is larger than the remaining bytes")]
    CountTooLarge(u32),
    /// A field is not in the version, and its value is not the default.
    #[error("{structure} version {version} has no field {field}, which has a non-default value")]
    FieldNotInVersion {
        /// The name of the record or structure.
        structure: &'static str,
        /// The name of the field.
        field: &'static str,
        /// The requested version.
        version: i16,
    },
    /// A string that is not UTF-8.
    #[error("a string is not UTF-8")]
    InvalidUtf8,
    /// Bytes after the end of the value or of a tagged field.
    #[error("{0} bytes left over")]
    LeftOver(usize),
    /// A null in a field that cannot be null.
    #[error("null in a field that cannot be null")]
    NullNotAllowed,
    /// A tag that is not larger than the one before it.
    #[error("tag {0} is out of order")]
    TagNotAscending(u32),
    /// A tag that the structure does not have at this version.
    #[error("tag {0} is not valid at this version")]
    TagNotInVersion(u32),
    /// A duplicate tag.
    #[error("tag {0} cannot be written")]
    TagNotWritable(u32),
    /// A value that is too long for its length field: over 2 GiB.
    #[error("{0} is too long for the format")]
    TooLong(usize),
    /// The bytes end inside a field.
    #[error("the bytes end inside a field")]
    Truncated,
    /// A frame version other than 1.
    #[error("unknown frame version {0}")]
    UnknownFrame(u32),
    /// No record has this api key.
    #[error("unknown metadata record type {0}")]
    UnknownType(u32),
    /// The record exists, but not at this version.
    #[error("{structure} has no version {version}")]
    UnknownVersion {
        /// The record's name.
        structure: &'static str,
        /// The version found.
        version: u32,
    },
    /// A variable-length integer of more than 32 bits.
    #[error("a variable-length integer exceeds 32 bits")]
    VarintTooLong,
}
