//! [`Fact`] holds a measurement that can be missing. It lets a check distinguish "measured, and
//! nothing is wrong" from "not measured", which an empty list could not.

use std::cmp::Ordering;

use kraftd_common::reason::Reason;
use serde::{Deserialize, Serialize};

/// A measured value, or the reason why all or some of it is missing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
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
    /// Wraps `value`. The fact is `Partial` if `gap` gives a reason why the value is incomplete,
    /// and `Known` otherwise.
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

    pub fn map<U>(&self, convert: impl FnOnce(&T) -> U) -> Fact<U> {
        match self {
            Self::Known(value) => Fact::Known(convert(value)),
            Self::Partial(value, reason) => Fact::Partial(convert(value), reason.clone()),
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

    pub(super) const fn gap_mut(&mut self) -> Option<&mut Reason> {
        match self {
            Self::Partial(_, reason) | Self::Missing(reason) => Some(reason),
            Self::Known(_) => None,
        }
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

impl<T: Ord> Fact<T> {
    /// Replaces this fact with `other` if `other` is more complete, or shows a worse state. `T`
    /// sorts the worst state last.
    pub(super) fn replace_if_worse(&mut self, other: Self) {
        if other.value() > self.value() {
            *self = other;
        } else {
            self.replace_if_better(other);
        }
    }
}

impl<T> Fact<Vec<T>> {
    /// Replaces this list with `other` if `other` is longer, or is equally long and more complete.
    /// This is for problems that only a long measurement finds: a shorter list may just come from a
    /// shorter measurement.
    pub(super) fn replace_if_longer(&mut self, other: Self) {
        let length = |fact: &Self| fact.value().map_or(0, Vec::len);
        match length(&other).cmp(&length(self)) {
            Ordering::Greater => *self = other,
            Ordering::Equal => self.replace_if_better(other),
            Ordering::Less => {}
        }
    }
}
