//! The limit on wrong passwords. It counts for each pair of an address and a user, so a stranger
//! locks out neither that user elsewhere nor other users behind the same proxy.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use hyper::StatusCode;
use tokio::time::Instant;

use super::response::Error;

/// The number of wrong passwords that need no backoff between them.
const FREE_ATTEMPTS: u32 = 10;
/// One wrong password is forgotten in this time.
const FORGET_TIME: Duration = Duration::from_secs(60);
/// The maximum number of pairs of an address and a user. Beyond it, the pair with the fewest wrong
/// passwords is forgotten.
const PAIRS_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct Guesses {
    hasher: RandomState,
    /// When all wrong passwords of each pair are forgotten.
    cleared: Mutex<HashMap<u64, Instant>>,
}

impl Guesses {
    /// The key for an address and a user. It ignores the lower half of an IPv6 address, because one
    /// host can use all addresses of its /64 network.
    pub(super) fn pair(&self, address: IpAddr, user: &str) -> u64 {
        match address.to_canonical() {
            IpAddr::V4(ip) => self.hasher.hash_one((ip, user)),
            IpAddr::V6(ip) => self.hasher.hash_one((ip.to_bits() >> 64, user)),
        }
    }

    /// Fails if the pair has no attempt left.
    pub(super) fn admit(&self, pair: u64, now: Instant) -> Result<(), Error> {
        let cleared = self.cleared.lock().unwrap_or_else(PoisonError::into_inner);
        let latest = now + FORGET_TIME * (FREE_ATTEMPTS - 1);
        if cleared.get(&pair).is_none_or(|time| *time <= latest) {
            return Ok(());
        }
        let message = "Too many wrong passwords for this user from your address: wait a minute.";
        Err(Error::new(StatusCode::TOO_MANY_REQUESTS, message))
    }

    /// Counts a wrong password.
    pub(super) fn count(&self, pair: u64, now: Instant) {
        let mut cleared = self.cleared.lock().unwrap_or_else(PoisonError::into_inner);
        let time = cleared.remove(&pair).map_or(now, |known| known.max(now));
        if cleared.len() >= PAIRS_MAX
            && let Some((&least, _)) = cleared.iter().min_by_key(|(_, time)| *time)
        {
            cleared.remove(&least);
        }
        cleared.insert(pair, time + FORGET_TIME);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_hits_one_pair_outlasts_other_names_and_ends() {
        let (guesses, now) = (Guesses::default(), Instant::now());
        let pair = |address: &str, user: &str| guesses.pair(address.parse().unwrap(), user);
        (0..FREE_ATTEMPTS).for_each(|_| guesses.count(pair("2001:db8::1", "ann"), now));
        (0..=PAIRS_MAX).for_each(|it| guesses.count(pair("2001:db8::1", &it.to_string()), now));
        assert_eq!(guesses.cleared.lock().unwrap().len(), PAIRS_MAX);
        for (address, user, time, is_admitted) in [
            ("2001:db8::2", "ann", now, false),
            ("2001:db8:1::1", "ann", now, true),
            ("2001:db8::1", "bob", now, true),
            ("2001:db8::1", "ann", now + FORGET_TIME, true),
        ] {
            assert_eq!(
                guesses.admit(pair(address, user), time).is_ok(),
                is_admitted
            );
        }
    }
}
