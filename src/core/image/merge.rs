//! Compares two sorted maps.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::store::ordered::OrderedMap;

/// The entries that only one map has or for which `same` is false, in order of keys.
pub(super) fn merge<'a, K: Ord, V>(
    before: &'a BTreeMap<K, V>,
    after: &'a BTreeMap<K, V>,
    same: impl Fn(&V, &V) -> bool,
) -> impl Iterator<Item = Change<&'a K, &'a V>> {
    merge_sorted(before.iter(), after.iter(), move |a, b| same(a, b))
}

/// [`merge`] that skips shared memory.
pub(super) fn merge_unshared<'a, K: Ord, V>(
    before: &'a OrderedMap<K, V>,
    after: &'a OrderedMap<K, V>,
    same: impl Fn(&V, &V) -> bool,
) -> impl Iterator<Item = Change<&'a K, &'a V>> {
    let apart = (before.unshared(after), after.unshared(before));
    merge_sorted(apart.0, apart.1, move |a, b| same(a, b))
}

/// The entries that only one side has or for which `same` is false. Both sides must be sorted.
pub(super) fn merge_sorted<K: Ord, V>(
    before: impl Iterator<Item = (K, V)>,
    after: impl Iterator<Item = (K, V)>,
    same: impl Fn(&V, &V) -> bool,
) -> impl Iterator<Item = Change<K, V>> {
    let mut before = before.peekable();
    let mut after = after.peekable();
    std::iter::from_fn(move || {
        loop {
            let order = match (before.peek(), after.peek()) {
                (None, None) => return None,
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some((old, _)), Some((new, _))) => old.cmp(new),
            };
            let (key, old, new) = match order {
                Ordering::Less => before.next().map(|(key, old)| (key, Some(old), None))?,
                Ordering::Greater => after.next().map(|(key, new)| (key, None, Some(new)))?,
                Ordering::Equal => {
                    let ((key, old), (_, new)) = (before.next()?, after.next()?);
                    if same(&old, &new) {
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
    pub(super) fn map_key<L>(self, key: impl FnOnce(K) -> L) -> Change<L, V> {
        Change {
            key: key(self.key),
            before: self.before,
            after: self.after,
        }
    }

    pub(super) fn map_values<W>(self, value: impl Fn(V) -> W) -> Change<K, W> {
        Change {
            key: self.key,
            before: self.before.map(&value),
            after: self.after.map(&value),
        }
    }
}
