//! Texts as values, with the types and rules of Java's `ConfigDef`.

use std::collections::BTreeSet;
use std::fmt;

use super::row::{Key, Kind, Rule};
use crate::types::format::java_double;
use crate::types::{ApiError, ErrorCode};

/// A value that has the type of its key.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A value of [`Kind::Boolean`].
    Boolean(bool),
    /// A value of one of the three integer types.
    Number(i64),
    /// A value of [`Kind::Double`].
    Double(f64),
    /// A value of [`Kind::List`].
    List(Vec<String>),
    /// A value of one of the textual types.
    Text(String),
}

/// Formats the value as Java writes it after reading it.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Boolean(value) => value.fmt(f),
            Self::Number(number) => number.fmt(f),
            Self::Double(number) => f.write_str(&java_double(*number)),
            Self::List(entries) => f.write_str(&entries.join(",")),
            Self::Text(text) => f.write_str(text),
        }
    }
}

/// Why a text is not a valid value of a config: Kafka's messages for `INVALID_CONFIG`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    #[error("Invalid value {value} for configuration {key}: {rule}")]
    Invalid {
        key: &'static str,
        /// The value, or the invalid entry of a list.
        value: String,
        /// The violated rule, in the words of Java's validator.
        rule: String,
    },
    #[error("Configuration '{key}' values must not be empty.")]
    EmptyEntry { key: &'static str },
}

impl From<ValueError> for ApiError {
    fn from(error: ValueError) -> Self {
        Self::new(ErrorCode::InvalidConfig, error.to_string())
    }
}

impl Key {
    /// Reads a text as a valid value of the key.
    pub fn read(&self, text: &str) -> Result<Value, ValueError> {
        let Some(mut value) = parse(self.kind, text) else {
            return Err(self.invalid(text, &type_rule(self.kind)));
        };

        if let Value::List(entries) = &mut value {
            self.check_entries(entries)?;
        }
        match violation(self, &value) {
            Some(reason) => Err(self.invalid(&value.to_string(), &reason)),
            None => Ok(value),
        }
    }

    /// Checks the entries of a list one by one, as Kafka reports the first error, and removes
    /// duplicates.
    fn check_entries(&self, entries: &mut Vec<String>) -> Result<(), ValueError> {
        let name = self.name;

        // Kafka validates this list as a whole, and keeps its duplicates and empty entries.
        if self.rule == Rule::ThrottledReplicas {
            if entries.iter().all(|entry| is_replica(entry)) || entries.concat() == "*" {
                return Ok(());
            }
            let reason = format!(
                "{name} must be the literal '*' or a list of replicas in the following format: \
                 [partitionId]:[brokerId],[partitionId]:[brokerId],..."
            );
            return Err(self.invalid(&format!("[{}]", entries.join(", ")), &reason));
        }

        let mut seen = BTreeSet::new();
        entries.retain(|entry| seen.insert(entry.clone()));

        for entry in entries {
            if entry.is_empty() {
                return Err(ValueError::EmptyEntry { key: name });
            }
            if let Rule::OneOf(allowed) | Rule::SomeOf(allowed) = self.rule
                && let Some(reason) = not_one_of(entry, allowed)
            {
                return Err(self.invalid(entry, &reason));
            }

            let is_id = entry.parse::<i32>().is_ok_and(|id| id >= 0);
            let is_valid = match self.rule {
                Rule::BrokerIds => is_id,
                Rule::BrokerIdsOrAll => is_id || entry == "*",
                Rule::Patterns => super::pattern::whole(entry).is_ok(),
                _ => true,
            };
            if !is_valid {
                return Err(self.invalid(entry, &format!("must be {}", self.valid_values())));
            }
        }
        Ok(())
    }

    /// The value of the key where it is not set.
    #[must_use]
    pub fn default_value(&self) -> Option<Value> {
        self.default.and_then(|text| parse(self.kind, text))
    }

    /// The value of a checked configuration, in which an invalid text counts as not set.
    #[must_use]
    pub fn value_or_default(&self, text: Option<&str>) -> Option<Value> {
        let value = text.and_then(|text| self.read(text).ok());
        value.or_else(|| self.default_value())
    }

    fn invalid(&self, value: &str, rule: &str) -> ValueError {
        ValueError::Invalid {
            key: self.name,
            value: value.to_owned(),
            rule: rule.to_owned(),
        }
    }

    /// What the invalid `text` should have been: the end of a sentence with "must be". A range
    /// would not explain what is wrong with `9s` or `1,000`.
    #[must_use]
    pub fn expected_instead_of(&self, text: &str) -> String {
        let text = trim(text);
        let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
        let is_whole = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
        if is_whole || self.kind.range().is_none() {
            return self.valid_values();
        }

        match self.name.rsplit('.').next().unwrap_or_default() {
            "ms" => "a whole number of milliseconds, in digits only".to_owned(),
            unit @ ("seconds" | "minutes" | "hours" | "bytes") => {
                format!("a whole number of {unit}, in digits only")
            }
            _ => "a whole number, in digits only".to_owned(),
        }
    }

    /// What a valid value is: the end of a sentence with "must be".
    #[must_use]
    pub fn valid_values(&self) -> String {
        let whole = |least: i64, most: i64| match (least, most) {
            (i64::MIN, i64::MAX) => "a whole number".to_owned(),
            (least, i64::MAX) => format!("at least {least}"),
            (least, most) => format!("from {least} to {most}"),
        };

        match (self.rule, self.kind.range()) {
            (Rule::GzipLevel, _) => "from 1 to 9, or -1".to_owned(),
            (Rule::AtLeast(least), Some((_, most))) => whole(least, most),
            (Rule::Between(least, most), _) => whole(least, most),
            (_, Some((least, most))) => whole(least, most),
            (Rule::Fraction(most), _) => format!("from 0 to {most}"),
            (Rule::OneOf(texts) | Rule::SomeOf(texts), _) if self.kind == Kind::List => {
                format!("a list of {}", texts.join(", "))
            }
            (Rule::OneOf(texts) | Rule::OneOfAnyCase(texts), _) => {
                format!("one of {}", texts.join(", "))
            }
            (Rule::NotEmpty, _) if self.kind == Kind::List => {
                "a list with at least one entry and no empty one".to_owned()
            }
            (Rule::BrokerIds, _) => "a list of broker ids".to_owned(),
            (Rule::BrokerIdsOrAll, _) => "a list of broker ids, or *".to_owned(),
            (Rule::Patterns, _) => "a list of regular expressions, such as orders.*".to_owned(),
            (Rule::NotEmpty, _) => "a non-empty string".to_owned(),
            _ => match self.kind {
                Kind::Boolean => "true or false".to_owned(),
                Kind::Double => "a number".to_owned(),
                Kind::List => "a list without empty entries".to_owned(),
                _ => "a text".to_owned(),
            },
        }
    }
}

/// The reason in Kafka's message for an invalid value. The entries of a list were checked before.
fn violation(key: &Key, value: &Value) -> Option<String> {
    match (key.rule, value) {
        (Rule::OneOf(allowed), Value::Text(text)) => not_one_of(text, allowed),
        (Rule::OneOfAnyCase(allowed), Value::Text(text)) => {
            let is_known = allowed.iter().any(|one| one.eq_ignore_ascii_case(text));
            (!is_known).then(|| format!("String must be one of: {}", allowed.join(", ")))
        }
        (Rule::NotEmpty | Rule::SomeOf(_), Value::List(entries)) if entries.is_empty() => {
            Some("must have at least one entry".to_owned())
        }
        (Rule::NotEmpty, Value::Text(text)) if text.is_empty() => {
            Some("String must be non-empty".to_owned())
        }
        (Rule::OffsetReset, Value::Text(text)) if !is_offset_reset(text) => Some(format!(
            "Invalid value `{text}` for configuration {}. The value must be either 'earliest', \
             'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'.",
            key.name
        )),
        (Rule::FormatVersion, Value::Text(text)) if !super::former::is_format_version(text) => {
            Some(format!("Version {text} is not a valid version"))
        }

        (rule, Value::Number(number)) => out_of_range(rule, *number),
        // NaN passes, as in Java.
        (Rule::Fraction(_), Value::Double(number)) if *number < 0.0 => {
            Some("Value must be at least 0".to_owned())
        }
        (Rule::Fraction(most), Value::Double(number)) if *number > most => {
            Some(format!("Value must be no more than {most}"))
        }
        _ => None,
    }
}

fn not_one_of(text: &str, allowed: &[&str]) -> Option<String> {
    let is_known = allowed.contains(&text);
    (!is_known).then(|| format!("String must be one of: {}", allowed.join(", ")))
}

fn out_of_range(rule: Rule, number: i64) -> Option<String> {
    match rule {
        Rule::AtLeast(least) | Rule::Between(least, _) if number < least => {
            Some(format!("Value must be at least {least}"))
        }
        Rule::Between(_, most) if number > most => {
            Some(format!("Value must be no more than {most}"))
        }
        Rule::GzipLevel if number != -1 && !(1..=9).contains(&number) => {
            Some("Value must be between 1 and 9 or equal to -1".to_owned())
        }
        _ => None,
    }
}

/// Whether `text` is `partition:broker`, or empty.
fn is_replica(text: &str) -> bool {
    let is_number = |id: &str| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_digit());
    let pair = text.split_once(':');
    text.is_empty() || pair.is_some_and(|(left, right)| is_number(left) && is_number(right))
}

/// Removes what Java's `String.trim` removes: every character up to the blank.
#[must_use]
pub fn trim(text: &str) -> &str {
    text.trim_matches(|letter: char| letter <= ' ')
}

/// The entries between commas, trimmed. An empty text has none.
#[must_use]
pub fn split_list(text: &str) -> Vec<String> {
    let text = trim(text);
    if text.is_empty() {
        return Vec::new();
    }
    let blank = |letter: char| letter.is_ascii_whitespace() || letter == '\x0b';
    let entries = text.split(',');
    entries
        .map(|entry| entry.trim_matches(blank).to_owned())
        .collect()
}

fn parse(kind: Kind, text: &str) -> Option<Value> {
    let trimmed = trim(text);
    match kind {
        Kind::Boolean if trimmed.eq_ignore_ascii_case("true") => Some(Value::Boolean(true)),
        Kind::Boolean if trimmed.eq_ignore_ascii_case("false") => Some(Value::Boolean(false)),
        Kind::Boolean => None,
        Kind::Short | Kind::Int | Kind::Long => {
            let (least, most) = kind.range().unwrap_or_default();
            let number = trimmed.parse::<i64>().ok();
            let number = number.filter(|number| (least..=most).contains(number));
            number.map(Value::Number)
        }
        Kind::Double => parse_double(trimmed).map(Value::Double),
        Kind::List => Some(Value::List(split_list(text))),
        Kind::String | Kind::Class | Kind::Password => Some(Value::Text(trimmed.to_owned())),
    }
}

/// Java's message for a text that [`parse`] rejects.
fn type_rule(kind: Kind) -> String {
    if kind == Kind::Boolean {
        return "Expected value to be either true or false".to_owned();
    }
    let type_name = format!("{kind:?}").to_uppercase();
    format!("Not a number of type {type_name}")
}

/// Like Java's `Double.parseDouble`: `NaN` and `Infinity` only in this spelling, and a letter of
/// the type may follow.
fn parse_double(text: &str) -> Option<f64> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    if unsigned == "NaN" || unsigned == "Infinity" {
        return text.parse().ok();
    }

    let number = text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text);
    let is_plain = |byte: u8| byte.is_ascii_digit() || b"+-.eE".contains(&byte);
    number.bytes().all(is_plain).then(|| number.parse().ok())?
}

fn is_offset_reset(text: &str) -> bool {
    let duration = text.strip_prefix("by_duration:").map(duration_nanos);
    matches!(text, "latest" | "earliest") || duration.flatten().is_some_and(|nanos| nanos >= 0)
}

/// Reads an ISO 8601 duration of days, hours, minutes and seconds, as Java's `Duration.parse`.
fn duration_nanos(text: &str) -> Option<i128> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let rest = unsigned.strip_prefix(['P', 'p'])?;
    let (days, time) = match rest.split_once(['T', 't']) {
        Some((_, "")) => return None,
        Some(parts) => parts,
        None => (rest, ""),
    };
    if days.is_empty() && time.is_empty() {
        return None;
    }

    let mut nanos: i128 = 0;
    for (mut text, mut units) in [(days, "D"), (time, "HMS")] {
        while !text.is_empty() {
            let end = text.find(|letter: char| letter.is_ascii_alphabetic())?;
            let unit = text[end..].chars().next()?.to_ascii_uppercase();
            let at = units.find(unit)?;
            units = &units[at + 1..];
            nanos += part_nanos(&text[..end], unit)?;
            text = &text[end + 1..];
        }
    }
    Some(if text.starts_with('-') { -nanos } else { nanos })
}

fn part_nanos(number: &str, unit: char) -> Option<i128> {
    let seconds: i128 = match unit {
        'D' => 86_400,
        'H' => 3_600,
        'M' => 60,
        _ => 1,
    };

    let (whole, fraction) = match number.split_once('.') {
        Some((whole, fraction)) if unit == 'S' && fraction.len() <= 9 => (whole, fraction),
        Some(_) => return None,
        None => (number, ""),
    };
    if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    let fraction: i128 = format!("{fraction:0<9}").parse().ok()?;
    let nanos = i128::from(whole.parse::<i64>().ok()?) * seconds * 1_000_000_000;
    let sign = if whole.starts_with('-') { -1 } else { 1 };
    Some(nanos + sign * fraction)
}
