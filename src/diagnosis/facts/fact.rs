//! A fact that can be missing. An empty list could not tell "nothing is wrong" from "not asked".

use std::cmp::Ordering;

use kraftd_common::reason::Reason;

/// A measured value, or the reason why all or some of it is missing.
#[derive(Clone, Debug, PartialEq)]
pub enum Fact<T> {
    Known(T),
    /// The value is correct but incomplete, for this reason.
    Partial(T, Reason),
    Missing(Reason),
}

impl<T> Default for Fact<T> {
    fn default() -> Self {
        Self::Missing(Reason::NotAsked)
    }
}

impl<T> From<Result<T, Reason>> for Fact<T> {
    fn from(result: Result<T, Reason>) -> Self {
        result.map_or_else(Self::Missing, Self::Known)
    }
}

impl<T> Fact<T> {
    /// A known fact, or a partial one if there is a `gap`.
    pub fn new(value: T, gap: Option<Reason>) -> Self {
        match gap {
            Some(reason) => Self::Partial(value, reason),
            None => Self::Known(value),
        }
    }

    pub const fn value(&self) -> Option<&T> {
        match self {
            Self::Known(value) | Self::Partial(value, _) => Some(value),
            Self::Missing(_) => None,
        }
    }

    pub fn map<U>(&self, change: impl FnOnce(&T) -> U) -> Fact<U> {
        match self {
            Self::Known(value) => Fact::Known(change(value)),
            Self::Partial(value, reason) => Fact::Partial(change(value), reason.clone()),
            Self::Missing(reason) => Fact::Missing(reason.clone()),
        }
    }

    /// Why the value or a part of it is missing.
    pub const fn gap(&self) -> Option<&Reason> {
        match self {
            Self::Partial(_, reason) | Self::Missing(reason) => Some(reason),
            Self::Known(_) => None,
        }
    }

    /// Replaces this fact with `other` if `other` is more complete. Resets `other` in either case.
    pub(super) fn take_if_better(&mut self, other: &mut Self) {
        self.replace_if_better(std::mem::take(other));
    }

    /// Replaces this fact with `other` if `other` is more complete.
    pub fn replace_if_better(&mut self, other: Self) {
        let completeness = |fact: &Self| match fact {
            Self::Missing(Reason::NotAsked) => 0,
            Self::Missing(_) => 1,
            Self::Partial(..) => 2,
            Self::Known(_) => 3,
        };
        if completeness(&other) > completeness(self) {
            *self = other;
        }
    }
}

impl<T> Fact<Vec<T>> {
    /// Keeps the longer list, or the more complete one of two equally long lists. This suits items
    /// that only a long measurement finds, where an empty list does not refute the other one.
    pub(super) fn take_if_longer(&mut self, other: &mut Self) {
        let length = |fact: &Self| fact.value().map_or(0, Vec::len);
        match length(other).cmp(&length(self)) {
            Ordering::Greater => *self = std::mem::take(other),
            Ordering::Equal => self.take_if_better(other),
            Ordering::Less => {}
        }
    }
}
