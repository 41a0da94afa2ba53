//! Parses a point in the log as people type it, and as kraftd prints it: an offset, a time or an
//! age. The commands, the API and the page all use this parser.
//!
//! A written time is a period, such as a whole second. Which of its milliseconds is meant depends
//! on the question, so there is one function for each question.

use std::sync::LazyLock;

use jiff::civil::{Date, Time};
use jiff::tz::{self, TimeZone};
use jiff::{Span, SpanRelativeTo};
use kraftd_core::types::format::number;
use kraftd_core::types::{Offset, Timestamp};
use kraftd_security::transport::wall_clock;
use regex::{Captures, Regex};

use super::past::{At, Target};

/// Numbers from here on are milliseconds since 1970 (this one is in 2001). No log has so many
/// records.
const TIMESTAMP_MS_MIN: i64 = 1_000_000_000_000;
/// The start of the year 10000, in milliseconds since 1970.
const YEAR_10000_MS: i64 = 253_402_300_800_000;

const SECOND_MS: i64 = 1_000;
const MINUTE_MS: i64 = 60 * SECOND_MS;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;

/// How far a time may be in the future. It may come from a machine whose clock is ahead.
const CLOCK_SKEW_MS: i64 = 10 * SECOND_MS;

/// A date, a time of day, or both, in lower case.
static CALENDAR_TIME: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?x) ^
        (?: (?<date> \d{4}-?\d\d-?\d\d | today | yesterday )
          | (?: [a-z]{3} \s+ )? (?<month_and_day> [a-z]{3} \s+ \d\d? ) \b )?
        (?: (?: t | ,? \s* )
            (?<hour> \d\d? )
            (?: :? (?<minute> \d\d ) (?: :? (?<second> \d\d ) (?<fraction> [.,] \d{1,9} )? )? )?
            \s* (?<half> am | pm )?
            \s* (?: z | (?: utc | gmt )? (?<zone_hours> [+-] \d\d? ) :? (?<zone_minutes> \d\d )?
                        (?: \[ [^\]]+ \] )? )? )??
        \s* (?<utc> utc | gmt )?
        (?: \s+ (?<year> \d{4} ) )? $";
    Regex::new(pattern).expect("the pattern is valid")
});

/// The time of a line in a server log, with or without its brackets.
static LOG_TIME: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"^\[?(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d{3})\]?$";
    Regex::new(pattern).expect("the pattern is valid")
});

/// Why a text is no point in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParsePointError {
    #[error("offsets begin at 0")]
    Negative,
    #[error("too large for an offset or a time")]
    TooLarge,
    #[error(
        "neither an offset nor a time such as 2026-01-31T12:00:00Z, 2026-01-31 or 12:00, nor an \
         age such as 90s, 5m, 1h or 2d"
    )]
    UnknownFormat,
    #[error(
        "read as {}, which is in the future; it is now {}. Without a date, a time is \
         today's; without a zone such as +02:00, it is UTC",
        dated(*time),
        dated(*now)
    )]
    Future { time: Timestamp, now: Timestamp },
}

/// A time with its date and its zone, for a message that says how a text was read.
pub fn dated(time: Timestamp) -> String {
    match jiff::Timestamp::from_millisecond(time.0) {
        Ok(moment) => moment.strftime("%F %T UTC").to_string(),
        Err(_) => time.0.to_string(),
    }
}

/// Parses the point of a state. kraftd prints the time of an event as a second, so the state at
/// that second includes the event. A minute or a date means its start.
pub fn parse_at(text: &str) -> Result<At, ParsePointError> {
    if is_now(text) {
        return Ok(At::NEWEST);
    }
    parse_with(text, |period| match period.length_ms {
        ..=SECOND_MS => period.last_ms(),
        _ => period.first_ms,
    })
}

/// Parses the inclusive start of a span of changes.
pub fn parse_since(text: &str) -> Result<At, ParsePointError> {
    parse_with(text, |period| period.first_ms)
}

/// Parses the inclusive end of a span of changes, so that `--until 2026-01-31` includes that day.
pub fn parse_until(text: &str) -> Result<At, ParsePointError> {
    if is_now(text) {
        return Ok(At::NEWEST);
    }
    parse_with(text, Period::last_ms)
}

/// Parses the state from which changes are wanted. They include all changes of a printed second.
/// An offset or a millisecond names the last change that a program has seen, so they follow it.
pub fn parse_from(text: &str) -> Result<At, ParsePointError> {
    parse_with(text, |period| match period.length_ms {
        1 => period.first_ms,
        _ => period.first_ms - 1,
    })
}

/// Parses a point like [`parse_from`], and -1 for the point before the first record.
pub fn parse_after(text: &str) -> Result<At, ParsePointError> {
    match text {
        "-1" => Ok(At(Target::Offset(Offset(-1)))),
        _ => parse_from(text),
    }
}

/// Whether the text is "now". That selects the newest state without reading the local clock, which
/// may be behind.
fn is_now(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("now")
}

/// Parses `text`. For a time, `select_ms` selects the millisecond of its period.
fn parse_with(text: &str, select_ms: fn(Period) -> i64) -> Result<At, ParsePointError> {
    Ok(At(match parse(text, wall_clock(), TimeZone::system)? {
        Point::Offset(offset) => Target::Offset(offset),
        Point::Time(period) => Target::Time(Timestamp(select_ms(period))),
    }))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Point {
    Offset(Offset),
    Time(Period),
}

/// The milliseconds that a written time stands for, such as the 60,000 of `21:55`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Period {
    first_ms: i64,
    length_ms: i64,
}

impl Period {
    const fn exact(ms: i64) -> Self {
        Self {
            first_ms: ms,
            length_ms: 1,
        }
    }

    const fn last_ms(self) -> i64 {
        self.first_ms + self.length_ms - 1
    }
}

fn parse(
    text: &str,
    now: Timestamp,
    local_zone: fn() -> TimeZone,
) -> Result<Point, ParsePointError> {
    let text = text.trim().to_ascii_lowercase();
    // In "5 min ago (2026-01-31T12:00:00.250Z)", the second form is the exact one.
    let exact_form = text.strip_suffix(')').and_then(|all| all.rsplit_once('('));
    let text = exact_form.map_or(text.as_str(), |(_, exact)| exact);

    let period = match parse_number(text) {
        Some(..0) => return Err(ParsePointError::Negative),
        Some(YEAR_10000_MS..) => return Err(ParsePointError::TooLarge),
        Some(ms @ TIMESTAMP_MS_MIN..) => Some(Period::exact(ms)),
        Some(offset) => return Ok(Point::Offset(Offset(offset))),
        None => match LOG_TIME.captures(text) {
            // As in Kafka, a server log has local times, and does not name their zone.
            Some(logged) => parse_calendar_time(&logged[1], now, local_zone()),
            None => parse_calendar_time(text, now, TimeZone::UTC),
        },
    };
    let period = period.or_else(|| parse_age(text, now));
    let period = period.ok_or(ParsePointError::UnknownFormat)?;

    if period.first_ms > now.0 + CLOCK_SKEW_MS {
        let time = Timestamp(period.first_ms);
        return Err(ParsePointError::Future { time, now });
    }
    Ok(Point::Time(period))
}

/// Parses `1510`, `1,510`, `offset 1,510` or `1769860800000 ms`.
fn parse_number(text: &str) -> Option<i64> {
    // A smaller number of milliseconds is an age.
    if let Some(digits) = text.strip_suffix(" ms") {
        return digits.parse().ok().filter(|ms| *ms >= TIMESTAMP_MS_MIN);
    }

    let text = text.strip_prefix("offset ").unwrap_or(text);
    let value = text.replace(',', "").parse::<i64>().ok()?;
    (!text.contains(',') || number(value) == text).then_some(value)
}

/// Parses an age such as `90s`, `-5m`, `4 min 12 s ago` or `now`.
fn parse_age(text: &str, now: Timestamp) -> Option<Period> {
    if is_now(text) {
        return Some(Period::exact(now.0));
    }
    // jiff would also read `+5m`, and an invalid time of day such as `25:00:00`, as a duration.
    if text.contains(['+', ':']) {
        return None;
    }

    let age = text.parse::<Span>().ok()?.abs();
    let age = age.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    let age_ms = i64::try_from(age.as_millis()).ok()?;
    Some(Period::exact((now.0 - age_ms).max(0)))
}

/// Parses a date, a time of day, or both. They are in `default_zone` unless the text has a zone.
fn parse_calendar_time(text: &str, now: Timestamp, default_zone: TimeZone) -> Option<Period> {
    let fields = CALENDAR_TIME.captures(text)?;
    let has = |name| fields.name(name).is_some();
    let has_date = has("date") || has("month_and_day");
    // Without a colon, the incomplete date `2027-01` would be 20:27 in the zone -01.
    let has_time_of_day = text.contains(':') || has("half");
    if !(has_date || has_time_of_day) || (has("year") && !has("month_and_day")) {
        return None;
    }

    let zone = if has("zone_hours") {
        fixed_zone(&fields)?
    } else {
        default_zone
    };
    let now_in_zone = zone.to_datetime(jiff::Timestamp::from_millisecond(now.0).ok()?);
    let date = date_of(&fields, now_in_zone.date())?;
    let (time, length_ms) = time_of_day(&fields)?;
    let start = zone.to_timestamp(date.to_datetime(time)).ok()?;
    let mut first_ms = start.as_millisecond();

    // kraftd omits only today's date, but 23:50 is yesterday's at 00:10. A time that is a few hours
    // ahead is most likely a local one, so it must not lead to yesterday's state.
    if !has_date && first_ms > now.0 + DAY_MS / 2 {
        first_ms -= DAY_MS;
    }
    Some(Period {
        first_ms,
        length_ms,
    })
}

/// The zone of an offset from UTC, such as `+2` or `-03:30`.
fn fixed_zone(fields: &Captures<'_>) -> Option<TimeZone> {
    let hours = &fields["zone_hours"];
    let minutes = fields.name("zone_minutes");
    let minutes: i32 = minutes.map_or("0", |digits| digits.as_str()).parse().ok()?;
    let distance = (hours.parse::<i32>().ok()?.abs() * 60 + minutes) * 60;

    let sign = if hours.starts_with('-') { -1 } else { 1 };
    let offset = tz::Offset::from_seconds(sign * distance).ok()?;
    Some(TimeZone::fixed(offset))
}

fn date_of(fields: &Captures<'_>, today: Date) -> Option<Date> {
    if let Some(month_and_day) = fields.name("month_and_day") {
        let in_year = |year: i16| {
            let text = format!("{} {year}", month_and_day.as_str());
            Date::strptime("%b %d %Y", text).ok()
        };
        if let Some(year) = fields.name("year") {
            return in_year(year.as_str().parse().ok()?);
        }

        // The axis of the timeline has no years. In January, its `Dec 31` is last year's.
        let of_this_year = in_year(today.year()).filter(|date| date.month() <= today.month());
        return of_this_year.or_else(|| in_year(today.year() - 1));
    }

    match fields.name("date").map(|date| date.as_str()) {
        None | Some("today") => Some(today),
        Some("yesterday") => today.yesterday().ok(),
        Some(date) => date.parse().ok(),
    }
}

/// The time of day, and the milliseconds of the smallest unit that is written.
fn time_of_day(fields: &Captures<'_>) -> Option<(Time, i64)> {
    let field = |name| fields.name(name).map(|found| found.as_str());
    let value = |name| field(name).unwrap_or("0").parse::<i8>().ok();

    let hour = match (value("hour")?, field("half")) {
        (hour, None) => hour,
        (hour @ 1..=12, Some("am")) => hour % 12,
        (hour @ 1..=12, Some(_)) => hour % 12 + 12,
        _ => return None,
    };
    let fraction = field("fraction").map_or("", |text| &text[1..]);
    let nanosecond = format!("{fraction:0<9}").parse().ok()?;
    let time = Time::new(hour, value("minute")?, value("second")?, nanosecond).ok()?;

    let units = [
        ("fraction", 1),
        ("second", SECOND_MS),
        ("minute", MINUTE_MS),
        ("hour", HOUR_MS),
    ];
    let smallest = units.into_iter().find(|(name, _)| field(name).is_some());
    Some((time, smallest.map_or(DAY_MS, |(_, ms)| ms)))
}

#[cfg(test)]
mod tests {
    use kraftd_core::types::format::{clock, duration};

    use super::*;
    use crate::inspection::tree::iso_time;

    /// 2026-01-31T12:00:00Z, a Saturday.
    const NOON: i64 = 1_769_860_800_000;

    fn parse_at_time(text: &str, now: i64) -> Result<Point, ParsePointError> {
        parse(text, Timestamp(now), || TimeZone::fixed(tz::offset(1)))
    }

    fn period(first_ms: i64, length_ms: i64) -> Point {
        Point::Time(Period {
            first_ms,
            length_ms,
        })
    }

    #[test]
    fn typed_forms_are_read() {
        let hours = |count: i64| count * HOUR_MS;
        // The text, its age at noon, and its length.
        for (text, age_ms, length_ms) in [
            ("2026-01-31T12:00:00Z", 0, SECOND_MS),
            ("20260131T120000Z", 0, SECOND_MS),
            ("2026-01-31T13:00+01:00[Europe/Berlin]", 0, MINUTE_MS),
            ("2026-01-31 08:30:00 -0330", 0, SECOND_MS),
            ("2026-01-31T11:59:59.750123Z", 250, 1),
            ("2026-01-31 9:00", hours(3), MINUTE_MS),
            ("2026-01-31T11", hours(1), HOUR_MS),
            ("2026-01-31", hours(12), DAY_MS),
            ("2026-01-31 UTC", hours(12), DAY_MS),
            ("[2026-01-31 12:59:59,750]", 250, 1),
            ("2026-01-31 12:59:59,750", 250, 1),
            ("Sat Jan 31 11:00:00 UTC 2026", hours(1), SECOND_MS),
            ("Jan 30", hours(36), DAY_MS),
            ("Jan 30 2026", hours(36), DAY_MS),
            ("Dec 31 12:00", 31 * DAY_MS, MINUTE_MS),
            ("Yesterday 13:00", hours(23), MINUTE_MS),
            ("today", hours(12), DAY_MS),
            (" 9:05 ", 175 * MINUTE_MS, MINUTE_MS),
            ("11:00 utc", hours(1), MINUTE_MS),
            ("13:00 UTC+2", hours(1), MINUTE_MS),
            ("12am", hours(12), HOUR_MS),
            ("1:00 PM +02:00", hours(1), MINUTE_MS),
            ("NOW", 0, 1),
            ("90s", 90_000, 1),
            ("-5m", 300_000, 1),
            ("1h30m", 90 * MINUTE_MS, 1),
            ("2 days ago", hours(48), 1),
            ("1769860800000", 0, 1),
            ("2026-01-31T12:00:00.000Z (1769860800000 ms)", 0, 1),
        ] {
            let expected = period(NOON - age_ms, length_ms);
            assert_eq!(parse_at_time(text, NOON), Ok(expected), "{text}");
        }

        for text in ["1510", "1,510", "21:40:02 UTC (offset 1,510)"] {
            assert_eq!(parse_at_time(text, NOON), Ok(Point::Offset(Offset(1_510))));
        }
    }

    #[test]
    fn other_texts_are_rejected() {
        let texts = "|x|12.5|2026-13-01|2027-01|1,5|h|1y|+5m|25:00:00|13pm|9:00 2020|9:00 CET|\
                     9:00+99|٩:٠٠|9:00:00.٥|()|999999999999999d";
        for text in texts.split('|') {
            let parsed = parse_at_time(text, NOON);
            assert_eq!(parsed, Err(ParsePointError::UnknownFormat), "{text}");
        }
    }

    #[test]
    fn printed_times_are_read() {
        let now = Timestamp(NOON + 11 * HOUR_MS);
        for age_ms in [0, 252_000, 20 * HOUR_MS, 7 * DAY_MS] {
            let time = Timestamp(now.0 - age_ms);
            let age = format!("{} ago", duration(age_ms.unsigned_abs()));
            for (text, length_ms) in [
                (clock(time, now), SECOND_MS),
                (dated(time), SECOND_MS),
                (iso_time(time), 1),
                (format!("1 min ago ({})", iso_time(time)), 1),
                (age, 1),
            ] {
                let expected = period(time.0, length_ms);
                assert_eq!(parse_at_time(&text, now.0), Ok(expected), "{text}");
            }
        }
    }

    #[test]
    fn time_without_a_date_crosses_midnight_but_is_not_yesterdays_if_it_is_ahead() {
        let midnight = NOON + 12 * HOUR_MS;
        let before_midnight = period(midnight - 10 * MINUTE_MS, MINUTE_MS);
        assert_eq!(parse_at_time("23:50", midnight + 1), Ok(before_midnight));
        assert!(parse_at_time("12:00:05", NOON).is_ok(), "clocks differ");

        for (text, read_as) in [
            ("12:05", "2026-01-31 12:05:00 UTC"),
            ("21:00", "2026-01-31 21:00:00 UTC"),
            ("2200-01-01", "2200-01-01 00:00:00 UTC"),
        ] {
            let message = parse_at_time(text, NOON).unwrap_err().to_string();
            let start = format!("read as {read_as}, which is in the future");
            assert!(message.starts_with(&start), "{message}");
        }
    }

    #[test]
    fn question_selects_the_millisecond() {
        for (text, after_noon_ms) in [
            ("2026-01-31 12:00:00.000Z", [0, 0, 0, 0]),
            ("2026-01-31 12:00:00", [999, 0, 999, -1]),
            ("2026-01-31 12:00", [0, 0, 59_999, -1]),
        ] {
            let parsed = [parse_at, parse_since, parse_until, parse_from].map(|parse| parse(text));
            let expected = after_noon_ms.map(|ms| Ok(At(Target::Time(Timestamp(NOON + ms)))));
            assert_eq!(parsed, expected, "{text}");
        }
    }
}
