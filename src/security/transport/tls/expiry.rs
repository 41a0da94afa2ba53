//! When the expiry of a certificate deserves a warning. A lifetime of one day is as normal as one
//! of a year, so each threshold also depends on the certificate's lifetime.

use kraftd_common::certificate::{Handshake, Validity};
use kraftd_core::types::Timestamp;
use rustls::pki_types::{CertificateDer, UnixTime};

use crate::pki::Certificate;
use crate::transport::wall_clock;

const DAY_MS: i64 = 86_400_000;

/// How soon a certificate expires, from the least urgent to the most urgent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    #[default]
    None,
    /// Renewal is due. Tools renew a certificate earlier, when a quarter or more of its lifetime is
    /// left.
    Due,
    Overdue,
    Imminent,
    Expired,
}

/// Rows of an urgency, a number of days and a divisor n. The urgency begins that many days before
/// the expiry, but not before the last nth of the lifetime.
const URGENCY_THRESHOLDS: [(Urgency, i64, i64); 4] = [
    (Urgency::Expired, 0, 1),
    (Urgency::Imminent, 1, 20),
    (Urgency::Overdue, 7, 10),
    (Urgency::Due, 30, 5),
];

/// The certificate of a chain that expires first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expiry {
    /// The subject of the first certificate of the chain.
    pub subject: String,
    pub end: Timestamp,
    pub lifetime_ms: i64,
}

impl Expiry {
    pub(super) fn new(subject: String, starts: UnixTime, ends: UnixTime) -> Self {
        let ms = |time: UnixTime| {
            let seconds = i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
            seconds.saturating_mul(1_000)
        };
        Self {
            subject,
            end: Timestamp(ms(ends)),
            lifetime_ms: (ms(ends) - ms(starts)).max(0),
        }
    }

    /// Judges how long the accepted chain of a peer stays valid. An intermediate certificate can
    /// expire first.
    pub fn judge(chain: &[CertificateDer<'_>]) -> Option<Handshake> {
        let now = wall_clock();
        let certificates = chain.iter().filter_map(|der| Certificate::parse(der).ok());
        let expiries = certificates.map(|link| Self::new(String::new(), link.starts, link.ends));
        let used = expiries
            .enumerate()
            .filter(|(position, expiry)| *position == 0 || expiry.end > now);
        let (_, first) = used.min_by_key(|(_, expiry)| expiry.end)?;

        Some(Handshake {
            validity: if first.is_overdue(now) {
                Validity::Ends { at: first.end }
            } else {
                Validity::Lasts
            },
            left_ms: first.end.0.saturating_sub(now.0).max(0).unsigned_abs(),
        })
    }

    /// Whether the certificate is so close to its expiry that its renewal is overdue.
    #[must_use]
    pub fn is_overdue(&self, now: Timestamp) -> bool {
        self.urgency(now) >= Urgency::Overdue
    }

    #[must_use]
    pub fn urgency(&self, now: Timestamp) -> Urgency {
        let left_ms = self.end.0.saturating_sub(now.0);
        let reached = URGENCY_THRESHOLDS
            .into_iter()
            .find(|(_, days, nth)| left_ms <= (days * DAY_MS).min(self.lifetime_ms / nth));
        reached.map_or(Urgency::None, |(urgency, ..)| urgency)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urgency_depends_on_the_lifetime() {
        const HOUR_MS: i64 = DAY_MS / 24;
        for (days, hours_left, expected) in [
            (1, 24, Urgency::None),
            (1, 6, Urgency::None),
            (1, 4, Urgency::Due),
            (1, 2, Urgency::Overdue),
            (1, 1, Urgency::Imminent),
            (1, 0, Urgency::Expired),
            (90, 29 * 24, Urgency::None),
            (90, 18 * 24, Urgency::Due),
            (90, 7 * 24, Urgency::Overdue),
            (3_650, 31 * 24, Urgency::None),
            (3_650, 30 * 24, Urgency::Due),
            (3_650, 24, Urgency::Imminent),
            (3_650, -1, Urgency::Expired),
        ] {
            let expiry = Expiry {
                end: Timestamp(hours_left * HOUR_MS),
                lifetime_ms: days * DAY_MS,
                ..Expiry::default()
            };
            let urgency = expiry.urgency(Timestamp(0));
            assert_eq!(urgency, expected, "{hours_left} h of {days} d");
        }
    }
}
