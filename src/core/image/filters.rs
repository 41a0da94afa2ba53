//! Which topics and rows may name a broker. With these filters, a scan reads neither most topics
//! nor the lists of most rows.

use std::ops::Range;

use super::store::table::Table;

/// A set of brokers that may contain others too (a Bloom filter).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BrokerBits<const WORDS: usize>([u32; WORDS]);

impl<const WORDS: usize> BrokerBits<WORDS> {
    pub(super) const EMPTY: Self = Self([0; WORDS]);

    /// Two bits, each with its word.
    #[inline]
    fn bits(id: i32) -> [(usize, u32); 2] {
        let id = id.cast_unsigned();
        let place = |it: u32| (it as usize / 32 % WORDS, 1 << (it % 32));
        [place(id), place(id.wrapping_mul(0x9e37_79b9) >> 24)]
    }

    #[inline]
    pub(super) fn add(&mut self, id: i32) {
        let [one, other] = Self::bits(id);
        self.0[one.0] |= one.1;
        self.0[other.0] |= other.1;
    }

    #[inline]
    pub(super) fn may_contain(&self, id: i32) -> bool {
        let [one, other] = Self::bits(id);
        (self.0[one.0] & one.1 != 0) & (self.0[other.0] & other.1 != 0)
    }
}

pub(super) type TopicBits = BrokerBits<8>;

/// A filter for the topic in each slot. They lie side by side, so a search reads little memory.
#[derive(Clone, Debug, Default)]
pub(super) struct Filters(Table<TopicBits>);

impl Filters {
    pub(super) fn get(&self, slot: usize) -> TopicBits {
        self.0.get(slot).copied().unwrap_or(TopicBits::EMPTY)
    }

    /// The slot is a known one, or the next one.
    pub(super) fn set(&mut self, slot: usize, bits: TopicBits) {
        match self.0.get_mut(slot) {
            Some(known) => *known = bits,
            None => _ = self.0.push(bits),
        }
    }

    /// Copies no shared memory if the filter has these brokers.
    pub(super) fn add(&mut self, slot: usize, ids: &[i32]) {
        let old = self.get(slot);
        let mut new = old;
        ids.iter().for_each(|id| new.add(*id));
        if new != old {
            self.set(slot, new);
        }
    }

    /// Takes slots from the front of `slots`, up to the first one that may have the broker.
    pub(super) fn next(&self, slots: &mut Range<usize>, id: i32) -> Option<usize> {
        while slots.start < slots.end {
            let run = self.0.run_from(slots.start)?;
            let found = run.iter().position(|it| it.may_contain(id));
            slots.start += found.unwrap_or(run.len());
            if found.is_some() {
                return slots.next();
            }
        }
        None
    }
}
