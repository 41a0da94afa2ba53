//! The iteration order of Java's `HashMap`. kraftd reproduces it where Java's order is visible: in
//! which of several errors is reported, and in the order of records.

use indexmap::IndexMap;

/// `String.hashCode` of Java: over UTF-16 code units.
pub fn string_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0, |hash: i32, unit| {
        hash.wrapping_mul(31).wrapping_add(i32::from(unit))
    })
}

/// The entries in the iteration order of a `HashMap` into which they were inserted in their current
/// order. (Java orders eight or more colliding keys of large maps differently; this function does
/// not.)
#[must_use]
pub fn as_hashed<K: AsRef<str>, V>(entries: IndexMap<K, V>) -> IndexMap<K, V> {
    as_hashed_in(16, entries)
}

/// [`as_hashed`] for a map that was created with this capacity.
#[must_use]
pub fn as_hashed_in<K: AsRef<str>, V>(
    capacity: usize,
    mut entries: IndexMap<K, V>,
) -> IndexMap<K, V> {
    // Java doubles the buckets when they are more than three quarters full.
    let mut buckets = capacity.next_power_of_two();
    while entries.len() > buckets * 3 / 4 {
        buckets *= 2;
    }
    entries.sort_by_cached_key(|key, _| {
        let hash = string_hash(key.as_ref()).cast_unsigned();
        (hash ^ (hash >> 16)) as usize & (buckets - 1)
    });
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sorted<K: AsRef<str> + Eq + std::hash::Hash>(keys: impl IntoIterator<Item = K>) -> Vec<K> {
        let entries = keys.into_iter().map(|key| (key, ())).collect();
        as_hashed(entries).into_keys().collect()
    }

    /// Compared with the output of `jshell`.
    #[test]
    fn strings_hashed_and_ordered_like_java() {
        assert_eq!(string_hash(""), 0);
        assert_eq!(string_hash("metadata.version"), 1_098_778_905);
        assert_eq!(string_hash("\u{1f600}"), 1_772_899);
        assert_eq!(string_hash("\u{1f600}x"), 54_959_989);
        let names = [
            "metadata.version",
            "kraft.version",
            "transaction.version",
            "group.version",
            "eligible.leader.replicas.version",
            "share.version",
            "streams.version",
        ];
        let expected = [
            "group.version",
            "kraft.version",
            "metadata.version",
            "share.version",
            "streams.version",
            "transaction.version",
            "eligible.leader.replicas.version",
        ];
        assert_eq!(sorted(names), expected);
        let numbers = sorted((0..20).map(|n| format!("topic-{n}")));
        let numbers: Vec<&str> = numbers.iter().map(|name| &name["topic-".len()..]).collect();
        let expected = "6 7 8 9 0 1 2 3 10 4 11 5 12 13 14 15 16 17 18 19";
        assert_eq!(numbers.join(" "), expected);
    }
}
