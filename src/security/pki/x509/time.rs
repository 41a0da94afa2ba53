//! The times of a certificate's validity.

use std::time::Duration;

use jiff::civil::DateTime;
use rustls::pki_types::UnixTime;

use crate::pki::der::Value;

const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;

/// Takes a number of two digits, if it is below `limit`.
fn take_two_digits(rest: &mut &[u8], limit: i8) -> Option<i8> {
    let [tens @ b'0'..=b'9', ones @ b'0'..=b'9', after @ ..] = *rest else {
        return None;
    };
    let number = ((tens - b'0') * 10 + (ones - b'0')).cast_signed();
    (number < limit).then(|| {
        *rest = after;
        number
    })
}

/// Reads a UTCTime or a GeneralizedTime. As in Java, the seconds are optional, and a fraction and
/// an offset are allowed. Times before 1970 become its start.
pub(super) fn read(value: Value<'_>) -> Option<UnixTime> {
    let rest = &mut &*value.content;
    let year = match (value.tag, i16::from(take_two_digits(rest, 100)?)) {
        (UTC_TIME, year @ ..50) => 2000 + year,
        (UTC_TIME, year) => 1900 + year,
        (GENERALIZED_TIME, century) => 100 * century + i16::from(take_two_digits(rest, 100)?),
        _ => return None,
    };
    let month = take_two_digits(rest, 13)?;
    let day = take_two_digits(rest, 32)?;

    let hour = take_two_digits(rest, 24)?;
    let minute = take_two_digits(rest, 60)?;
    let second = take_two_digits(rest, 60);
    if let (GENERALIZED_TIME, Some(_), [b'.', b'0'..=b'9', ..]) = (value.tag, second, *rest) {
        let digits = rest[1..].iter().take_while(|byte| byte.is_ascii_digit());
        *rest = &rest[1 + digits.count()..];
    }

    let offset = match *rest {
        b"Z" => 0,
        [sign @ (b'+' | b'-'), digits @ ..] if digits.len() == 4 => {
            *rest = digits;
            let minutes =
                60 * i64::from(take_two_digits(rest, 24)?) + i64::from(take_two_digits(rest, 60)?);
            minutes * if *sign == b'+' { 60 } else { -60 }
        }
        _ => return None,
    };

    let time = DateTime::new(year, month, day, hour, minute, second.unwrap_or(0), 0).ok()?;
    let since = time.duration_since(DateTime::constant(1970, 1, 1, 0, 0, 0, 0));
    let seconds = u64::try_from(since.as_secs() - offset).unwrap_or_default();
    Some(UnixTime::since_unix_epoch(Duration::from_secs(seconds)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pki::der::wrap;

    #[test]
    fn times_are_read_completely() {
        for (tag, text, expected) in [
            (UTC_TIME, "700102000001Z", Some(86_401)),
            (UTC_TIME, "7001020000Z", Some(86_400)),
            (UTC_TIME, "700102000000+0130", Some(81_000)),
            (UTC_TIME, "700102000000-0001", Some(86_460)),
            (UTC_TIME, "500101000000Z", Some(0)),
            (UTC_TIME, "491231235959Z", Some(2_524_607_999)),
            (GENERALIZED_TIME, "99991231235959Z", Some(253_402_300_799)),
            (GENERALIZED_TIME, "19700102000001.25Z", Some(86_401)),
            (GENERALIZED_TIME, "19700102000001.Z", None),
            (UTC_TIME, "700102000001.5Z", None),
            (UTC_TIME, "700230000000Z", None),
            (UTC_TIME, "700102000060Z", None),
            (UTC_TIME, "700102000000", None),
            (UTC_TIME, "700102000000ZZ", None),
        ] {
            let time = read(Value::parse(&wrap(tag, text.as_bytes())).unwrap());
            assert_eq!(time.map(|it| it.as_secs()), expected, "{text}");
        }
    }
}
