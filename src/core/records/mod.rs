//! The encoding of the metadata log and its snapshots.
//!
//! [`metadata`] declares every record in the notation of `schema`; `frame` adds type and
//! version. The input is untrusted: decoding returns a value or a typed fault and never panics, and
//! a count in the input reserves no memory.

pub mod audit;
pub mod batch;
pub mod comparison;
pub mod control;
pub(crate) mod fault;
pub(crate) mod frame;
pub mod metadata;
pub mod rescue;
mod routine_change;
pub mod rpc;
pub(crate) mod schema;
mod tagged;
pub mod text;
pub mod wire;

pub use control::ControlRecord;
pub use fault::RecordFault;
pub use frame::{DecodeError, VersionedRecord};
pub use metadata::*;
pub use routine_change::RoutineChange;

#[cfg(test)]
pub(crate) mod testing {
    //! Helpers for tests.

    /// Decodes hexadecimal digits and ignores all other characters.
    pub(crate) fn hex(text: &str) -> Vec<u8> {
        let digits: Vec<u32> = text.chars().filter_map(|c| c.to_digit(16)).collect();
        digits
            .chunks(2)
            .map(|pair| (pair[0] * 16 + pair[1]) as u8)
            .collect()
    }
}
