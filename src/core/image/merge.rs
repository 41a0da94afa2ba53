//! Compares two sorted maps.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::store::ordered::OrderedMap;

/// The differences between two maps, in key order: the keys that only one map has, and the keys
/// whose two values fail `is_same`.
pub(super) fn diff_maps<'a, K: Ord, V>(
    before: &'a BTreeMap<K, V>,
    after: &'a BTreeMap<K, V>,
    is_same: impl Fn(&V, &V) -> bool,
) -> impl Iterator<Item = Change<&'a K, &'a V>> {
    diff_sorted_entries(before.iter(), after.iter(), move |a, b| is_same(a, b))
}

/// Like [`diff_maps`], but does not compare the chunks that both maps share.
pub(super) fn diff_unshared_chunks<'a, K: Ord, V>(
    before: &'a OrderedMap<K, V>,
    after: &'a OrderedMap<K, V>,
    is_same: impl Fn(&V, &V) -> bool,
) -> impl Iterator<Item = Change<&'a K, &'a V>> {
    diff_sorted_entries(
        before.unshared(after),
        after.unshared(before),
        move |a, b| is_same(a, b),
    )
}

/// The differences between two iterators that are sorted by key: the keys that only one iterator
/// has, and the keys whose two values fail `is_same`.
pub(super) fn diff_sorted_entries<K: Ord, V>(
    before: impl Iterator<Item = (K, V)>,
    after: impl Iterator<Item = (K, V)>,
    is_same: impl Fn(&V, &V) -> bool,
) -> impl Iterator<Item = Change<K, V>> {
    let mut before = before.peekable();
    let mut after = after.peekable();
    std::iter::from_fn(move || {
        loop {
            let key_order = match (before.peek(), after.peek()) {
                (None, None) => return None,
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some((old, _)), Some((new, _))) => old.cmp(new),
            };

            // The side with the smaller key has an entry that the other side lacks.
            let (key, old, new) = match key_order {
                Ordering::Less => before.next().map(|(key, old)| (key, Some(old), None))?,
                Ordering::Greater => after.next().map(|(key, new)| (key, None, Some(new)))?,
                Ordering::Equal => {
                    let (key, old) = before.next()?;
                    let (_, new) = after.next()?;
                    if is_same(&old, &new) {
                        continue;
                    }
                    (key, Some(old), Some(new))
                }
            };
            return Some(Change {
                key,
                before: old,
                after: new,
            });
        }
    })
}

/// An item that only one image has, or that differs between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change<K, V> {
    /// The key of the item.
    pub key: K,
    /// The value in the first image; `None` if it has no such item.
    pub before: Option<V>,
    /// The value in the second image; `None` if it has no such item.
    pub after: Option<V>,
}

impl<K, V> Change<K, V> {
    pub(super) fn map_key<L>(self, convert_key: impl FnOnce(K) -> L) -> Change<L, V> {
        Change {
            key: convert_key(self.key),
            before: self.before,
            after: self.after,
        }
    }

    pub(super) fn map_values<W>(self, convert_value: impl Fn(V) -> W) -> Change<K, W> {
        Change {
            key: self.key,
            before: self.before.map(&convert_value),
            after: self.after.map(&convert_value),
        }
    }
}
