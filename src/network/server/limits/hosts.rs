//! Host names in client quotas and in connection limits. A quota may be set for a name that
//! resolves to an address, so the listener resolves names before the controller decides.

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use kraftd_core::controller;
use kraftd_core::controller::configs::quotas::AlterClientQuotas;
use kraftd_core::types::{Host, quote};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};

use crate::server::core::Request;
use crate::wire::hosts::{Form, names};

/// The time limit for resolving all host names of a request.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(10);
/// The time limit for resolving all host names of `max.connections.per.ip.overrides`. These lookups
/// delay the start.
const LIMITS_TIME_MAX: Duration = Duration::from_secs(5);
/// The most concurrent lookups. Each blocks a thread until the resolver gives up.
const LOOKUPS_MAX: usize = 4;

static LOOKUPS: Semaphore = Semaphore::const_new(LOOKUPS_MAX);

fn quotas(request: &mut Request) -> Option<&mut AlterClientQuotas> {
    match request {
        Request::Controller {
            request: controller::Request::AlterClientQuotas(quotas),
            ..
        } => Some(quotas),
        _ => None,
    }
}

/// Whether [`resolve_quotas`] has something to do.
pub(crate) fn has_names(request: &mut Request) -> bool {
    quotas(request).is_some_and(|quotas| !names(&quotas.body, Form::Name).is_empty())
}

/// Looks up the names in quotas and adds the unknown ones to the request. False on a timeout.
pub(crate) async fn resolve_quotas(request: &mut Request) -> bool {
    let Some(quotas) = quotas(request) else {
        return true;
    };

    let lookups = async {
        for name in names(&quotas.body, Form::Name) {
            let addresses = lookup(name.clone()).await.unwrap_or_default();
            if addresses.is_empty() {
                quotas.unknown_hosts.insert(name);
            }
        }
    };
    timeout(REQUEST_TIME_MAX, lookups).await.is_ok()
}

async fn lookup(name: String) -> io::Result<Vec<IpAddr>> {
    let permit = LOOKUPS.acquire().await.map_err(io::Error::other)?;
    // In a task of its own, which returns the permit when the resolver's thread is free again, even
    // if the result is no longer needed.
    let lookup = tokio::spawn(async move {
        let _permit = permit;
        let found = tokio::net::lookup_host((name.as_str(), 0)).await?;
        Ok(found.map(|found| found.ip().to_canonical()).collect())
    });
    lookup.await?
}

/// Resolves the hosts of `max.connections.per.ip.overrides`. For several entries of one address the
/// last one counts. Unresolved names are ignored with a warning.
pub(crate) async fn resolve_limits(overrides: &[(String, u32)]) -> HashMap<IpAddr, u32> {
    resolve_limits_by(overrides, LIMITS_TIME_MAX, lookup).await
}

async fn resolve_limits_by<F>(
    overrides: &[(String, u32)],
    time_max: Duration,
    lookup: impl Fn(String) -> F,
) -> HashMap<IpAddr, u32>
where
    F: Future<Output = io::Result<Vec<IpAddr>>> + Send + 'static,
{
    let deadline = Instant::now() + time_max;
    // All at once, so that a name without an answer does not delay the others.
    let lookups = overrides.iter().map(|(host, max)| {
        let address = Host::new(host).address();
        let lookup = address.ok_or_else(|| tokio::spawn(lookup(host.clone())));
        (host, *max, lookup)
    });
    let lookups: Vec<_> = lookups.collect();

    let mut limits = HashMap::new();
    for (host, max, lookup) in lookups {
        let found = match lookup {
            Ok(address) => Ok(vec![address]),
            Err(mut task) => match timeout_at(deadline, &mut task).await {
                Ok(found) => found.map_err(io::Error::other).flatten(),
                Err(_) => {
                    task.abort();
                    Err(io::ErrorKind::TimedOut.into())
                }
            },
        };
        match found {
            Ok(found) => limits.extend(found.into_iter().map(|ip| (ip, max))),
            Err(error) => tracing::warn!(
                "max.connections.per.ip.overrides: the limit of {} has no effect ({error}): \
                 correct the name or use an IP address",
                quote(host)
            ),
        }
    }
    limits
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As Java 17's `InetAddress.getByName` does it.

    #[tokio::test]
    async fn names_are_looked_up() {
        for (name, is_known) in [("localhost", true), ("not a host", false), ("a\0b", false)] {
            let found = lookup(name.to_owned()).await;
            assert_eq!(found.is_ok_and(|it| !it.is_empty()), is_known, "{name}");
        }
    }

    #[tokio::test]
    async fn limits_apply_although_a_name_has_no_answer() {
        let overrides = [
            ("hangs", 1),
            ("unknown", 2),
            ("two", 3),
            ("10.0.0.2", 4),
            ("::ffff:10.0.0.3", 5),
        ];
        let overrides = overrides.map(|(host, max)| (host.to_owned(), max));
        let lookup = |name: String| async move {
            match name.as_str() {
                "hangs" => std::future::pending().await,
                "two" => Ok([1, 2].map(|last| IpAddr::from([10, 0, 0, last])).to_vec()),
                _ => Err(io::Error::other("no such name")),
            }
        };
        let found = resolve_limits_by(&overrides, Duration::from_millis(50), lookup).await;
        let expected = [(1, 3), (2, 4), (3, 5)];
        let expected = expected.map(|(last, max)| (IpAddr::from([10, 0, 0, last]), max));
        assert_eq!(found, HashMap::from(expected));
    }
}
