//! The parameters of a URL.

use std::collections::BTreeMap;

use kraftd_core::types::quote;

use super::response::Error;

/// The maximum length of one value, which is enough for the name in a certificate. The page repeats
/// values in its links.
const VALUE_BYTES_MAX: usize = 2_048;

/// Parameters by name. An empty value, as forms send it, is not set.
#[derive(Clone, Debug, Default)]
pub(super) struct Query(BTreeMap<String, String>);

impl Query {
    /// Parses a query string of the API. Rejects names other than `known`: a misspelled `at` must
    /// not give a program the current state.
    pub(super) fn parse(text: Option<&str>, known: &[&str]) -> Result<Self, Error> {
        let mut pairs = form_urlencoded::parse(text.unwrap_or_default().as_bytes());
        if let Some((name, _)) = pairs.find(|(name, _)| !known.contains(&&**name)) {
            let name = quote(&name);
            let known = known.join(", ");
            let message = format!("Unknown parameter '{name}'; this route accepts [{known}].");
            return Err(Error::invalid(message));
        }
        Self::parse_known(text, known)
    }

    /// Parses a query string of the page. Ignores names other than `known`, because chats and mail
    /// programs add their own to a link, such as `utm_source`.
    pub(super) fn parse_known(text: Option<&str>, known: &[&str]) -> Result<Self, Error> {
        let mut query = Self::default();
        let pairs = form_urlencoded::parse(text.unwrap_or_default().as_bytes());
        for (name, value) in pairs.filter(|(name, _)| known.contains(&&**name)) {
            if value.len() > VALUE_BYTES_MAX {
                let message = format!("'{name}' is longer than {VALUE_BYTES_MAX} bytes.");
                return Err(Error::invalid(message));
            }

            query = query.with(&name, value);
        }
        Ok(query)
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The value of a parameter without the spaces around it, as `parse` reads it.
    pub(super) fn read<T, E: std::fmt::Display>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Error> {
        self.read_exact(name, |text| parse(text.trim()))
    }

    /// The value of a parameter that is `true` or `false`; `false` if it is missing.
    pub(super) fn flag(&self, name: &str) -> Result<bool, Error> {
        Ok(self.read(name, str::parse)?.unwrap_or(false))
    }

    /// Parses a parameter without trimming it, for a value in which each space counts, such as a
    /// principal.
    pub(super) fn read_exact<T, E: std::fmt::Display>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Error> {
        let value = self.get(name).map(parse).transpose();
        value.map_err(|reason| Error::invalid(format!("Invalid '{name}': {reason}.")))
    }

    /// A copy with one parameter set, or removed by an empty value.
    pub(super) fn with(&self, name: &str, value: impl ToString) -> Self {
        let mut copy = self.clone();
        copy.0.insert(name.to_owned(), value.to_string());
        copy.0.retain(|_, value| !value.is_empty());
        copy
    }

    /// Sets each of these parameters to its value in `source`.
    pub(super) fn with_values_of(self, source: &Self, names: &[&str]) -> Self {
        let copy =
            |query: Self, name: &&str| query.with(name, source.get(name).unwrap_or_default());
        names.iter().fold(self, copy)
    }

    /// The names and values in the order that links use, which starts with `view`.
    pub(super) fn pairs(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter().rev()
    }

    /// A relative link, so that it works behind a proxy that adds a path.
    pub(super) fn link(&self) -> String {
        let mut text = form_urlencoded::Serializer::new(String::new());
        format!("?{}", text.extend_pairs(self.pairs()).finish())
    }
}
