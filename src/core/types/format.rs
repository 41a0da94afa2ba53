//! Numbers and times for people.

use super::plural::counted;
use super::time::Timestamp;

/// Units of time with their milliseconds.
pub const UNITS: [(u64, &str); 4] = [
    (86_400_000, "d"),
    (3_600_000, "h"),
    (60_000, "min"),
    (1_000, "s"),
];

/// The most names in one sentence, and the most commands in one finding.
pub const EXAMPLES_MAX: usize = 5;

/// A whole number with thousands separators.
pub fn number(value: impl ToString) -> String {
    let mut text = value.to_string();
    let first = usize::from(text.starts_with('-')) + 1;
    for at in (first..text.len().saturating_sub(2)).rev().step_by(3) {
        text.insert(at, ',');
    }
    text
}

/// Like Java's `Double.toString`: plain from 0.001 to 10,000,000, else with one digit before the
/// point.
pub(crate) fn java_double(number: f64) -> String {
    if number.is_nan() {
        return "NaN".to_owned();
    }
    if number.is_infinite() {
        let sign = if number < 0.0 { "-" } else { "" };
        return format!("{sign}Infinity");
    }

    let size = number.abs();
    if size == 0.0 || (1e-3..1e7).contains(&size) {
        return format!("{number:?}");
    }

    let shown = format!("{number:E}");
    match shown.split_once('E') {
        Some((digits, exponent)) if !digits.contains('.') => format!("{digits}.0E{exponent}"),
        _ => shown,
    }
}

/// A [`number`] with its noun.
pub fn count(value: impl ToString, noun: &str) -> String {
    counted(number(value), noun)
}

/// A size with about three digits.
pub fn bytes(value: i64) -> String {
    let units = [(1e12, "TB"), (1e9, "GB"), (1e6, "MB"), (1e3, "kB")];
    match units.into_iter().find(|(size, _)| value as f64 >= *size) {
        Some((size, unit)) => {
            let scaled = value as f64 / size;
            format!("{scaled:.*} {unit}", usize::from(scaled < 100.0))
        }
        None => count(value, "byte"),
    }
}

/// A duration in its two largest units.
pub fn duration(ms: u64) -> String {
    let Some(at) = UNITS.iter().position(|(size, _)| ms >= *size) else {
        return format!("{ms} ms");
    };
    let (size, unit) = UNITS[at];
    match UNITS.get(at + 1).filter(|(small, _)| ms % size >= *small) {
        Some((small, name)) => format!("{} {unit} {} {name}", ms / size, ms % size / small),
        None => format!("{} {unit}", ms / size),
    }
}

/// A duration in one unit, for the column of a table.
pub fn span(ms: u64) -> String {
    match ms {
        ..2_000 => format!("{ms} ms"),
        2_000..120_000 => format!("{} s", ms / 1_000),
        120_000..7_200_000 => format!("{} min", ms / 60_000),
        _ => format!("{} h", ms / 3_600_000),
    }
}

/// A configured time in a larger unit, if that is exact.
pub fn as_duration(key: &str, value: &str) -> Option<String> {
    if !key.ends_with(".ms") {
        return None;
    }

    let ms: u64 = value.parse().ok()?;
    let mut units = UNITS.iter();
    let (size, unit) = units.find(|(size, _)| ms > 0 && ms.is_multiple_of(*size))?;
    Some(format!("{} {unit}", number(ms / size)))
}

/// Milliseconds since `time`; 0 if another node's clock is ahead.
pub fn age_ms(time: Timestamp, now: Timestamp) -> u64 {
    now.0.saturating_sub(time.0).try_into().unwrap_or(0)
}

/// A time in UTC, with its date unless that is today.
pub fn clock(time: Timestamp, now: Timestamp) -> String {
    let is_today = time.0 / 86_400_000 == now.0 / 86_400_000;
    let format = if is_today { "%T UTC" } else { "%F %T UTC" };
    match jiff::Timestamp::from_millisecond(time.0) {
        Ok(moment) => moment.strftime(format).to_string(),
        Err(_) => time.0.to_string(),
    }
}

/// Values separated by commas.
pub fn list(values: impl IntoIterator<Item = impl ToString>) -> String {
    let mut text = String::new();
    for (at, value) in values.into_iter().enumerate() {
        text += if at > 0 { ", " } else { "" };
        text += &value.to_string();
    }
    text
}

/// The first of `total` names: `a, b, c, d, e and 7 more`.
pub fn examples(names: &[impl ToString], total: usize) -> String {
    let shown = &names[..names.len().min(EXAMPLES_MAX)];
    let text = list(shown.iter().map(ToString::to_string));
    match total.saturating_sub(shown.len()) {
        0 => text,
        more => format!("{text} and {} more", number(more)),
    }
}

/// The form of a word that fits a number.
pub const fn form<'a>(count: usize, one: &'a str, several: &'a str) -> &'a str {
    if count == 1 { one } else { several }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_grouped_and_durations_have_two_units() {
        let numbers = [0, 999, -100, -1_000, 48_210, 1_000_000].map(number);
        assert_eq!(numbers.join(" "), "0 999 -100 -1,000 48,210 1,000,000");
        let durations = [999, 1_999, 252_000, 604_800_000].map(duration);
        assert_eq!(list(durations), "999 ms, 1 s, 4 min 12 s, 7 d");
    }
}
