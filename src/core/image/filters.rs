//! Bloom filters that tell which topics and partitions may involve a broker. A scan for one broker
//! uses them to skip most topics and partitions without reading their replica lists.

use std::ops::Range;

use super::store::table::Table;

/// A Bloom filter of broker ids: it contains every added broker, and possibly others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BrokerFilter<const WORDS: usize>([u32; WORDS]);

impl<const WORDS: usize> BrokerFilter<WORDS> {
    pub(super) const EMPTY: Self = Self([0; WORDS]);

    /// The two filter bits that stand for a broker id, each as the index of a word and a bit mask.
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

/// One Bloom filter of broker ids for each topic, indexed by the topic's slot. The filters are
/// contiguous in memory, so a search through them is fast.
#[derive(Clone, Debug, Default)]
pub(super) struct TopicFilters(Table<TopicBrokerFilter>);

impl TopicFilters {
    pub(super) fn get(&self, slot: usize) -> TopicBrokerFilter {
        self.0
            .get(slot)
            .copied()
            .unwrap_or(TopicBrokerFilter::EMPTY)
    }

    /// Sets the filter of a topic slot. The slot must exist already, or be the next slot to append.
    pub(super) fn set(&mut self, slot: usize, new_filter: TopicBrokerFilter) {
        match self.0.get_mut(slot) {
            Some(filter) => *filter = new_filter,
            None => {
                let appended_slot = self.0.push(new_filter);
                assert_eq!(appended_slot, slot, "an earlier slot has no filter");
            }
        }
    }

    /// Adds brokers to the filter of a topic slot. If the filter already contains them, nothing is
    /// written, so memory that is shared with other images is not copied.
    pub(super) fn add(&mut self, slot: usize, ids: &[i32]) {
        let old_filter = self.get(slot);
        let mut new_filter = old_filter;
        ids.iter().for_each(|id| new_filter.add(*id));
        if new_filter != old_filter {
            self.set(slot, new_filter);
        }
    }

    /// Returns the first of `slots` whose filter may contain the broker `id`, and advances `slots`
    /// past it.
    pub(super) fn next_slot_with_broker(&self, slots: &mut Range<usize>, id: i32) -> Option<usize> {
        while slots.start < slots.end {
            let filters = self.0.chunk_tail_from(slots.start)?;
            let position = filters.iter().position(|filter| filter.may_contain(id));
            slots.start += position.unwrap_or(filters.len());
            if position.is_some() {
                return slots.next();
            }
        }
        None
    }
}
