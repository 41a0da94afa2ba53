//! Bloom filters that tell which topics and partitions may involve a broker. With them, a scan for
//! a broker skips most topics, and most partitions without reading their lists.

use std::ops::Range;

use super::store::table::Table;

/// A Bloom filter of broker ids: it contains every added broker, and possibly others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BrokerFilter<const WORDS: usize>([u32; WORDS]);

impl<const WORDS: usize> BrokerFilter<WORDS> {
    pub(super) const EMPTY: Self = Self([0; WORDS]);

    /// The two bits of a broker id, each as the index of a word and a mask.
    #[inline]
    fn bits(id: i32) -> [(usize, u32); 2] {
        let id = id.cast_unsigned();
        let word_and_mask = |bit: u32| (bit as usize / 32 % WORDS, 1 << (bit % 32));
        [
            word_and_mask(id),
            word_and_mask(id.wrapping_mul(0x9e37_79b9) >> 24),
        ]
    }

    #[inline]
    pub(super) fn add(&mut self, id: i32) {
        let [(first_word, first_mask), (second_word, second_mask)] = Self::bits(id);
        self.0[first_word] |= first_mask;
        self.0[second_word] |= second_mask;
    }

    #[inline]
    pub(super) fn may_contain(&self, id: i32) -> bool {
        let [(first_word, first_mask), (second_word, second_mask)] = Self::bits(id);
        (self.0[first_word] & first_mask != 0) & (self.0[second_word] & second_mask != 0)
    }
}

/// The filter for the brokers of a whole topic, with 256 bits.
pub(super) type TopicBrokerFilter = BrokerFilter<8>;

/// A filter for the topic in each slot. The filters are contiguous, so a search reads little
/// memory.
#[derive(Clone, Debug, Default)]
pub(super) struct TopicFilters(Table<TopicBrokerFilter>);

impl TopicFilters {
    pub(super) fn get(&self, slot: usize) -> TopicBrokerFilter {
        self.0
            .get(slot)
            .copied()
            .unwrap_or(TopicBrokerFilter::EMPTY)
    }

    /// Sets the filter of a slot, which must exist already or directly follow the last one.
    pub(super) fn set(&mut self, slot: usize, bits: TopicBrokerFilter) {
        match self.0.get_mut(slot) {
            Some(filter) => *filter = bits,
            None => _ = self.0.push(bits),
        }
    }

    /// Adds brokers to the filter of a slot. If it already has them, no shared memory is copied.
    pub(super) fn add(&mut self, slot: usize, ids: &[i32]) {
        let old = self.get(slot);
        let mut new = old;
        ids.iter().for_each(|id| new.add(*id));
        if new != old {
            self.set(slot, new);
        }
    }

    /// Returns the first of `slots` whose filter may contain the broker `id`, and advances `slots`
    /// past it.
    pub(super) fn next(&self, slots: &mut Range<usize>, id: i32) -> Option<usize> {
        while slots.start < slots.end {
            let filters = self.0.run_from(slots.start)?;
            let position = filters.iter().position(|filter| filter.may_contain(id));
            slots.start += position.unwrap_or(filters.len());
            if position.is_some() {
                return slots.next();
            }
        }
        None
    }
}
