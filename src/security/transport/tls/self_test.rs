//! Whether a node with the same configs would accept this node's certificate. Controllers connect
//! to each other in both directions, and open connections hide a certificate that cannot work.

use rustls::pki_types::UnixTime;

use super::host;
use super::load::TlsContext;
use super::own::LocalKey;
use super::words::{self, PeerRole};
use kraftd_config::Severity;
use kraftd_config::report::Problem;

const REPLACE_FIX: &str = "replace such certificates of all controllers, brokers and tools before \
                       you switch to kraftd, even if the JVM accepts them";

/// Tests whether a controller with the same TLS configs would accept this node's certificate.
#[derive(Clone, Debug)]
pub struct SelfTest {
    /// The host to which other controllers connect, if the config names it.
    pub host: Option<String>,
    /// Whether there are other controllers. Without them a failure is only a note.
    pub has_peers: bool,
}

impl SelfTest {
    /// Runs the self-test at startup. Its findings never prevent the start, because the other
    /// controllers may have different truststores.
    pub(super) fn findings(&self, loaded: &TlsContext, now: UnixTime) -> Vec<Problem> {
        // Skip the test if a certificate is expired or not valid yet: that has a warning of its
        // own.
        let is_valid = |key: &LocalKey| key.starts <= now && now <= key.ends;
        if !loaded.keys.0.iter().all(is_valid) {
            return Vec::new();
        }

        let failed = self.run(loaded, now).into_iter().find_map(Result::err);
        Vec::from_iter(failed.map(|problem| Problem {
            // A certificate that only kraftd rejects (`Unsupported`) causes a warning even without
            // peers, because kraftd's commands reject it too.
            severity: if self.has_peers || problem.severity == Severity::Unsupported {
                Severity::Warning
            } else {
                Severity::Note
            },
            ..problem
        }))
    }

    /// Checks that a reloaded keystore and truststore pass every check that those in use pass.
    ///
    /// # Errors
    /// `new` fails a check that `old` passes. A check that both fail does not apply to this
    /// cluster, or cannot get worse.
    pub(super) fn check_no_regression(
        &self,
        old: &TlsContext,
        new: &TlsContext,
        now: UnixTime,
    ) -> Result<(), Problem> {
        let mut pairs = self.run(old, now).into_iter().zip(self.run(new, now));
        pairs.try_for_each(|(old, new)| if old.is_ok() { new } else { Ok(()) })
    }

    /// The results of four checks: the chain and the host name as a server, and the chain and the
    /// principal as a client. A check that does not apply passes.
    fn run(&self, loaded: &TlsContext, now: UnixTime) -> [Result<(), Problem>; 4] {
        // A server sends its first key, a client one that the server trusts.
        let Some(first) = loaded.keys.0.first() else {
            return [Ok(()), Ok(()), Ok(()), Ok(())];
        };

        let as_client = |key: &LocalKey| check_chain(loaded, key, PeerRole::Client, None, now);
        let client = loaded.keys.0.iter().find(|key| as_client(key).is_ok());
        let client = loaded.checks_clients.then_some(client.unwrap_or(first));
        let host = if loaded.checks_host {
            self.host.as_deref()
        } else {
            None
        };

        [
            check_chain(loaded, first, PeerRole::Server, host, now),
            host.map_or(Ok(()), |host| check_host(loaded, first, host)),
            client.map_or(Ok(()), as_client),
            client.map_or(Ok(()), |key| check_principal(loaded, key)),
        ]
    }
}

fn rejection_problem(
    loaded: &TlsContext,
    key: &LocalKey,
    role: PeerRole,
    why: &str,
    fix: &str,
) -> Problem {
    let rule = key.rule(why);
    let peer = words::role_name(role);
    let rule =
        format!("{rule}, so controllers with the same TLS configs reject this node as a {peer}");
    Problem::error(loaded.keys_setting, rule, fix)
}

fn check_chain(
    loaded: &TlsContext,
    key: &LocalKey,
    role: PeerRole,
    host: Option<&str>,
    now: UnixTime,
) -> Result<(), Problem> {
    let Some((own, others)) = key.certified.cert.split_first() else {
        return Ok(());
    };

    let fix = "use a valid certificate for serverAuth and clientAuth with its whole chain, and add \
               its CA to the truststores first";
    let verdict = loaded
        .trust
        .validate_chain(own, others, now, role, host)
        .map(drop);
    verdict.map_err(|rejection| {
        if rejection.is_stricter {
            Problem {
                severity: Severity::Unsupported,
                ..rejection_problem(loaded, key, role, &rejection.why, REPLACE_FIX)
            }
        } else {
            rejection_problem(loaded, key, role, &rejection.why, fix)
        }
    })
}

fn check_host(loaded: &TlsContext, key: &LocalKey, host: &str) -> Result<(), Problem> {
    let certificate = key.certificate();
    let verdict = certificate.map_or(Ok(()), |certificate| host::check(&certificate, host));
    let fix = "add the host to subjectAltName, or use another host";
    verdict.map_err(|mismatch| {
        rejection_problem(loaded, key, PeerRole::Server, &mismatch.to_string(), fix)
    })
}

fn check_principal(loaded: &TlsContext, key: &LocalKey) -> Result<(), Problem> {
    let both = loaded.principals.as_ref().zip(key.certificate());
    if both.is_none_or(|(principals, certificate)| principals.map(&certificate.subject).is_some()) {
        return Ok(());
    }
    let why = "matches no rule of ssl.principal.mapping.rules";
    let fix = "add a rule, or DEFAULT at the end";
    Err(rejection_problem(loaded, key, PeerRole::Client, why, fix))
}
