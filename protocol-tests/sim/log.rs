//! The trace of a run: a hash of all events, and the text on request.

use std::fmt;
use std::hash::Hasher;

/// Hash (FNV-1a) of all events, to compare two runs without their text.
pub(crate) struct Trace {
    hash: u64,
    print: bool,
    events: u64,
}

impl Trace {
    pub(crate) fn new(print: bool) -> Self {
        Self {
            hash: 0xcbf2_9ce4_8422_2325,
            print,
            events: 0,
        }
    }

    /// Text is slow, so it is optional.
    pub(crate) fn has_text(&self) -> bool {
        self.print
    }

    pub(crate) fn line(&self, time: u64, node: &str, what: fmt::Arguments<'_>) {
        if self.print {
            println!("{time:>7} {node:<10} {what}");
        }
    }

    /// Adds an event of node `node` to the hash.
    pub(crate) fn note(&mut self, time: u64, node: usize, numbers: &[u64]) {
        self.events += 1;
        self.write_u64(time);
        self.write_u64(node as u64);
        numbers.iter().for_each(|number| self.write_u64(*number));
    }

    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    pub(crate) fn events(&self) -> u64 {
        self.events
    }
}

impl Hasher for Trace {
    fn finish(&self) -> u64 {
        self.hash
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.hash = (self.hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    fn write_u64(&mut self, word: u64) {
        self.hash = (self.hash ^ word)
            .wrapping_mul(0x0100_0000_01b3)
            .rotate_left(23);
    }
}

/// The number of each event of interest.
pub(crate) type Counts = std::collections::BTreeMap<&'static str, u64>;
