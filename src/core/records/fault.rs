//! Faults of encoding and decoding.

use std::error::Error;
use std::fmt;

/// Why a record cannot be decoded or encoded. Such records must not be skipped: a replica that
/// ignores an unknown record has a wrong image (KIP-631, "Record format versions").
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordFault {
    /// A control record's key is not `version 0, type`, in four bytes.
    BadControlKey,
    /// The count of elements is larger than the remaining bytes allow.
    CountTooLarge(u32),
    /// A field is not in the version, and its value is not the default.
    FieldNotInVersion {
        /// The name of the record or structure.
        structure: &'static str,
        /// The name of the field.
        field: &'static str,
        /// The requested version.
        version: i16,
    },
    /// A string that is not UTF-8.
    InvalidUtf8,
    /// Bytes after the end of the value or of a tagged field.
    LeftOver(usize),
    /// A null in a field that cannot be null.
    NullNotAllowed,
    /// A tag that is not larger than the one before it.
    TagNotAscending(u32),
    /// A tag that the structure does not have at this version.
    TagNotInVersion(u32),
    /// A duplicate tag.
    TagNotWritable(u32),
    /// A value that is too long for its length field: over 2 GiB.
    TooLong(usize),
    /// The bytes end inside a field.
    Truncated,
    /// A frame version other than 1.
    UnknownFrame(u32),
    /// No record has this api key.
    UnknownType(u32),
    /// The record exists, but not at this version.
    UnknownVersion {
        /// The record's name.
        structure: &'static str,
        /// The version found.
        version: u32,
    },
    /// A variable-length integer of more than 32 bits.
    VarintTooLong,
}

impl fmt::Display for RecordFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BadControlKey => f.write_str("malformed control record key"),
            Self::CountTooLarge(count) => {
                write!(f, "count {count} is larger than the remaining bytes")
            }
            Self::FieldNotInVersion {
                structure,
                field,
                version,
            } => write!(
                f,
                "{structure} version {version} has no field {field}, which has a non-default value"
            ),
            Self::InvalidUtf8 => f.write_str("a string is not UTF-8"),
            Self::LeftOver(count) => write!(f, "{count} bytes left over"),
            Self::NullNotAllowed => f.write_str("null in a field that cannot be null"),
            Self::TagNotAscending(tag) => write!(f, "tag {tag} is out of order"),
            Self::TagNotInVersion(tag) => write!(f, "tag {tag} is not valid at this version"),
            Self::TagNotWritable(tag) => write!(f, "tag {tag} cannot be written"),
            Self::TooLong(length) => write!(f, "{length} is too long for the format"),
            Self::Truncated => f.write_str("the bytes end inside a field"),
            Self::UnknownFrame(version) => write!(f, "unknown frame version {version}"),
            Self::UnknownType(key) => write!(f, "unknown metadata record type {key}"),
            Self::UnknownVersion { structure, version } => {
                write!(f, "{structure} has no version {version}")
            }
            Self::VarintTooLong => f.write_str("a variable-length integer exceeds 32 bits"),
        }
    }
}

impl Error for RecordFault {}
