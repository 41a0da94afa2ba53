//! The variables in a log4j config, such as `${sys:kafka.logs.dir}`.

use std::cell::Cell;
use std::collections::BTreeMap;

use crate::jvm::Options;

/// The most expansions in one text. Variables can refer to each other, also in a circle.
const EXPANSIONS_MAX: usize = 32;
const TEXT_BYTES_MAX: usize = 8_192;
/// The most bytes that all expansions of one config may produce. Kafka's own needs about 1,000.
const TOTAL_BYTES_MAX: usize = 4 << 20;

/// The values that the variables of one config can have.
pub(super) struct Variables<'a> {
    options: &'a Options,
    /// The variables that the config itself defines.
    defined: BTreeMap<String, String>,
    produced_bytes: Cell<usize>,
}

impl<'a> Variables<'a> {
    pub(super) const fn new(options: &'a Options, defined: BTreeMap<String, String>) -> Self {
        Self {
            options,
            defined,
            produced_bytes: Cell::new(0),
        }
    }

    /// The text with its variables replaced. As in log4j 2, a text stays as it is written if one of
    /// its variables has no value.
    pub(super) fn expand(&self, text: &str) -> String {
        let text = text.trim();
        self.replace_all(text).unwrap_or_else(|| text.to_owned())
    }

    /// Replaces each `${...}`, the innermost first.
    fn replace_all(&self, text: &str) -> Option<String> {
        let mut text = text.to_owned();
        for _ in 0..EXPANSIONS_MAX {
            let Some(start) = text.rfind("${") else {
                return Some(text);
            };
            if self.produced_bytes.get() > TOTAL_BYTES_MAX {
                return None;
            }

            let (variable, rest) = text[start + 2..].split_once('}')?;
            let value = self.value_of(variable)?;
            text = format!("{}{value}{rest}", &text[..start]);

            self.produced_bytes.update(|bytes| bytes + text.len());
            if text.len() > TEXT_BYTES_MAX {
                return None;
            }
        }
        None
    }

    /// The value of `NAME`, `sys:NAME` or `env:NAME`, each with an optional `:-DEFAULT`.
    fn value_of(&self, variable: &str) -> Option<String> {
        let (name, default) = match variable.split_once(":-") {
            Some((name, default)) => (name, Some(default.to_owned())),
            None => (variable, None),
        };

        let (lookup, name) = name.split_once(':').unwrap_or(("sys", name));
        let outside = match lookup {
            "sys" => self.options.system_property(name),
            "env" => std::env::var(name).ok(),
            _ => None,
        };
        outside
            .or_else(|| self.defined.get(name).cloned())
            .or(default)
    }
}
