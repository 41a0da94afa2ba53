//! The text that a user searches for, and the one rule by which it matches a row.
//!
//! Each table names the [`Values`] of a row: as they are stored, and as the page shows them. A row
//! matches if one value contains the term, or if its values have each word of the term, as in
//! `orders retention`. The letter case never matters.

use std::collections::BTreeSet;
use std::fmt::{Display, Write as _};

use kraftd_core::types::Uuid;
use kraftd_core::types::format::number;
use kraftd_core::types::ids::base64url;

use crate::inspection::history::change::config_time;

/// The character between two values. Text that is copied from a table has it between the cells.
pub(crate) const SEPARATOR: char = '\t';
/// A term finds an id from this length on. A shorter one would occur in many ids by chance.
const ID_CHARS_MIN: usize = 8;
/// In a search term of several words, a word needs this length to match a part of a value.
const PARTIAL_WORD_CHARS_MIN: usize = 3;
/// The values of most rows fit into this many bytes.
const USUAL_ROW_BYTES: usize = 256;

/// How well a row matches. The best comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    /// The name equals the term, including its letter case: Kafka's names are case-sensitive.
    NameAsTyped,
    Name,
    StartOfName,
    PartOfName,
    OtherValue,
}

impl Rank {
    pub(crate) fn is_whole_name(self) -> bool {
        self <= Self::Name
    }
}

/// The text of the search or of a filter. An empty term matches every row.
pub(crate) struct Term {
    typed: String,
    folded: String,
    /// Each word or copied cell of `folded`. One that must be a whole value has two separators.
    words: BTreeSet<String>,
}

/// A form that is the same for all letter cases of a text. One conversion is not enough: `ß` has
/// the upper case `SS`, but `ẞ` is upper case already.
fn fold_case(text: &str) -> String {
    text.to_lowercase().to_uppercase()
}

/// The text that a row's values must contain to have `word`. A number or a very short word would
/// occur in many values by chance, so it must be a whole value.
fn pattern_of(word: &str) -> String {
    let is_number = !word.contains(char::is_alphabetic);
    if is_number || word.chars().count() < PARTIAL_WORD_CHARS_MIN {
        format!("{SEPARATOR}{word}{SEPARATOR}")
    } else {
        word.to_owned()
    }
}

impl Term {
    pub(super) fn new(typed: &str) -> Self {
        let typed = typed.trim().to_owned();
        let folded = fold_case(&typed);

        // A copied cell can have spaces of its own.
        let has_cells = folded.contains(SEPARATOR);
        let words = folded.split(if has_cells { SEPARATOR } else { ' ' });
        // A properties file may have `key = value`.
        let words = words
            .map(str::trim)
            .filter(|word| !["", "="].contains(word));

        Self {
            words: words.map(pattern_of).collect(),
            typed,
            folded,
        }
    }

    pub(crate) fn as_typed(&self) -> &str {
        &self.typed
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.typed.is_empty()
    }

    pub(crate) fn starts_with(&self, prefix: &str) -> bool {
        self.folded.starts_with(&fold_case(prefix))
    }

    /// How well the row matches whose values `describe` adds; `None` if it does not. Without a
    /// term, all rows have the same rank, and `describe` is not called.
    pub(crate) fn rank(&self, describe: impl FnOnce(&mut Values<'_>)) -> Option<Rank> {
        if self.is_empty() {
            return Some(Rank::OtherValue);
        }

        let mut values = Values {
            term: self,
            folded: String::with_capacity(USUAL_ROW_BYTES),
            rank: Rank::OtherValue,
        };
        values.folded.push(SEPARATOR);
        describe(&mut values);

        let has = |text: &String| values.folded.contains(text.as_str());
        let has_each_word = || self.words.len() > 1 && self.words.iter().all(has);
        (has(&self.folded) || has_each_word()).then_some(values.rank)
    }

    /// Whether the row matches whose values `describe` adds.
    pub(crate) fn finds(&self, describe: impl FnOnce(&mut Values<'_>)) -> bool {
        self.rank(describe).is_some()
    }

    pub(crate) fn is_in(&self, value: &str) -> bool {
        self.finds(|values| values.add(value))
    }

    /// The items that match, the best first.
    pub(crate) fn select<T>(
        &self,
        items: impl IntoIterator<Item = T>,
        describe: impl Fn(&T, &mut Values<'_>),
    ) -> Vec<T> {
        best_first(items, |item| self.rank(|values| describe(item, values)))
    }
}

/// The items that have a rank, the best first. Items of the same rank keep their order.
pub(crate) fn best_first<T>(
    items: impl IntoIterator<Item = T>,
    mut rank_of: impl FnMut(&T) -> Option<Rank>,
) -> Vec<T> {
    let with_rank = |item| Some((rank_of(&item)?, item));
    let mut found = Vec::from_iter(items.into_iter().filter_map(with_rank));
    found.sort_by_key(|(rank, _)| *rank);
    found.into_iter().map(|(_, item)| item).collect()
}

/// The values of one row.
pub(crate) struct Values<'a> {
    term: &'a Term,
    /// The values so far, each between two separators.
    folded: String,
    /// The best rank of the names so far.
    rank: Rank,
}

impl Values<'_> {
    /// Adds a value that tells the row from others, and so decides its rank.
    pub(crate) fn name(&mut self, name: impl Display) {
        let start = self.write(name);
        let is_as_typed = self.folded[start..] == self.term.typed;
        self.fold_case_from(start);

        let name = &self.folded[start..];
        let term = self.term.folded.as_str();
        let rank = match name.strip_prefix(term) {
            Some("") if is_as_typed => Rank::NameAsTyped,
            Some("") => Rank::Name,
            Some(_) => Rank::StartOfName,
            None if name.contains(term) => Rank::PartOfName,
            None => Rank::OtherValue,
        };
        self.rank = self.rank.min(rank);
        self.folded.push(SEPARATOR);
    }

    pub(crate) fn add(&mut self, value: impl Display) {
        // Further values cannot improve the rank of a row whose name has matched.
        if self.rank == Rank::OtherValue {
            let start = self.write(value);
            self.fold_case_from(start);
            self.folded.push(SEPARATOR);
        }
    }

    /// Adds each value of a list, or the value of an `Option`.
    pub(crate) fn add_all(&mut self, values: impl IntoIterator<Item = impl Display>) {
        for value in values {
            self.add(value);
        }
    }

    /// Adds a whole number, with and without thousands separators.
    pub(crate) fn number(&mut self, value: impl Display) {
        self.add(&value);
        self.add(number(value));
    }

    pub(crate) fn id(&mut self, id: Uuid) {
        if self.term.typed.len() >= ID_CHARS_MIN {
            self.add(base64url(id));
        }
    }

    /// Adds a config in each form that a command takes or the page shows.
    pub(crate) fn config(&mut self, key: &str, value: &str) {
        self.add_all([key, value]);
        self.add(format_args!("{key}={value}"));
        if let Some(time) = config_time(key, value) {
            self.add(format_args!("{key}={time}"));
            self.add(format_args!("{value} ({time})"));
        }
    }

    /// Appends a value as it is, and returns where it starts.
    fn write(&mut self, value: impl Display) -> usize {
        let start = self.folded.len();
        write!(self.folded, "{value}").expect("a string takes any text");
        start
    }

    fn fold_case_from(&mut self, start: usize) {
        // A search can read millions of values. Nearly all are ASCII, which needs no copy.
        if self.folded[start..].is_ascii() {
            self.folded[start..].make_ascii_uppercase();
        } else {
            let value = self.folded.split_off(start);
            self.folded += &fold_case(&value);
        }
    }
}
