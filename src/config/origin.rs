//! Where a property is set: in a line of a file, in an environment variable or by a flag.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use kraftd_core::types::{OneLine, quote};

/// The place at which an operator corrects a property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PropertyOrigin {
    /// A properties file, also that of a profile.
    File {
        path: PathBuf,
        /// The first line of the property, from 1. `None` stands for the whole file.
        line: Option<usize>,
    },
    /// An environment variable, by its name.
    Variable(String),
    /// `--override KEY=VALUE`.
    Override,
    /// A flag that takes only the value, such as `--http`.
    Flag(&'static str),
}

impl fmt::Display for PropertyOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, line } => {
                write!(f, "{}", OneLine(&path.to_string_lossy()))?;
                line.map_or(Ok(()), |line| write!(f, ", line {line}"))
            }
            Self::Variable(name) => f.write_str(name),
            Self::Override => f.write_str("--override"),
            Self::Flag(flag) => f.write_str(flag),
        }
    }
}

/// A property that replaces the one in the file. It has no `Debug`, since it can be a password.
#[derive(Clone)]
pub struct Override {
    pub key: String,
    pub value: String,
    /// Where the override was given; `None` if the caller does not know that.
    pub origin: Option<PropertyOrigin>,
}

impl Override {
    #[must_use]
    pub fn new(key: &str, value: &str, origin: PropertyOrigin) -> Self {
        Self {
            key: key.to_owned(),
            value: value.to_owned(),
            origin: Some(origin),
        }
    }

    /// Parses the arguments of `--override`.
    #[must_use]
    pub fn of_arguments(arguments: &[String]) -> Vec<Self> {
        Self::parse(arguments, Some(&PropertyOrigin::Override))
    }

    /// Parses `KEY=VALUE` arguments. As in Java, a missing value is an empty one.
    pub(crate) fn parse(arguments: &[String], origin: Option<&PropertyOrigin>) -> Vec<Self> {
        let arguments = arguments.iter().filter(|argument| !argument.is_empty());
        let pairs = arguments.map(|text| text.split_once('=').unwrap_or((text, "")));
        Vec::from_iter(pairs.map(|(key, value)| Self {
            key: key.to_owned(),
            value: value.to_owned(),
            origin: origin.cloned(),
        }))
    }
}

/// The origin of each property that is set, by its name as findings show it.
#[derive(Clone, Debug, Default)]
pub struct PropertyOrigins(BTreeMap<String, PropertyOrigin>);

impl PropertyOrigins {
    /// Records the origin of a property. A later origin replaces an earlier one, as its value does.
    pub(crate) fn set(&mut self, key: &str, origin: Option<PropertyOrigin>) {
        match origin {
            Some(origin) => self.0.insert(quote(key), origin),
            None => self.0.remove(&quote(key)),
        };
    }

    pub(crate) fn get(&self, shown_key: &str) -> Option<&PropertyOrigin> {
        self.0.get(shown_key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overrides_split_at_the_first_equals_sign() {
        let given = ["a=b=c", "d", "", "=e"].map(str::to_owned);
        let overrides = Override::of_arguments(&given);
        let pairs = Vec::from_iter(overrides.iter().map(|one| (&*one.key, &*one.value)));
        assert_eq!(pairs, [("a", "b=c"), ("d", ""), ("", "e")]);
    }
}
