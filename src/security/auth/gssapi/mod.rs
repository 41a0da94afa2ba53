//! GSSAPI (RFC 4752): authentication through the system's Kerberos library, without a security
//! layer; encryption needs TLS.
//!
//! The library reads only the keytab in an environment variable; [`environment`] returns the
//! variables that the process must have.

mod client;
mod error;
mod names;
mod server;

use std::path::Path;

pub(super) use client::Initiator;
pub use error::GssapiError;
use libgssapi::credential::{Cred, CredUsage};
use libgssapi::name::Name;
use libgssapi::oid::{GSS_MECH_KRB5, GSS_NT_KRB5_PRINCIPAL, GSS_NT_USER_NAME, OidSet};
pub(super) use server::Acceptor;

use super::finding;
use super::jaas::{self, Entry, jaas_finding};
use kraftd_config::{Config, Finding, Scope, Severity, jvm};

/// The name of the mechanism.
pub(super) const MECHANISM: &str = "GSSAPI";

/// The environment variables that name the keytab: one for servers, and one for clients.
const KEYTAB_VARIABLES: [&str; 2] = ["KRB5_KTNAME", "KRB5_CLIENT_KTNAME"];
const TICKET_CACHE_VARIABLE: &str = "KRB5CCNAME";
const SERVICE_NAME_CONFIG: &str = "sasl.kerberos.service.name";

/// The bit for "no security layer" in the first byte of the messages that negotiate a layer.
const NO_SECURITY_LAYER: u8 = 1;

/// The environment variables that the process needs for the GSSAPI listeners of `config`. The
/// program restarts itself if they differ.
#[must_use]
pub fn environment(config: &Config) -> Vec<(&'static str, String)> {
    let names = config.controller_listener_names.iter();
    environment_of(&Vec::from_iter(names.map(|name| config.scope(name))))
}

/// The environment variables that make the Kerberos library use the keytab of the first of `scopes`
/// whose JAAS entry names one. Empty if none does.
#[must_use]
pub fn environment_of(scopes: &[Scope]) -> Vec<(&'static str, String)> {
    let keytab = scopes.iter().find_map(|scope| {
        let scope = scope.for_mechanism(MECHANISM);
        keytab(&jaas::find(&scope, MECHANISM, jaas::KERBEROS_MODULE).ok()?)
    });
    let Some(keytab) = keytab else {
        return Vec::new();
    };

    let mut variables: Vec<_> = KEYTAB_VARIABLES.map(|name| (name, keytab.clone())).into();
    // The ticket cache is in the memory of this process.
    variables.push((TICKET_CACHE_VARIABLE, "MEMORY:kraftd".to_owned()));
    let file = jvm::options().property("java.security.krb5.conf");
    variables.extend(file.map(|path| ("KRB5_CONFIG", path.to_owned())));
    variables
}

/// The keytab of a JAAS entry as `FILE:PATH`, the form that the environment variables need.
fn keytab(entry: &Entry) -> Option<String> {
    let path = entry
        .options
        .get("keyTab")
        .filter(|path| !path.is_empty())?;
    Some(format!("FILE:{path}"))
}

/// The Kerberos names of this node, which the client side and the server side share.
struct KerberosIdentity {
    /// The Kerberos principal, as `NAME/HOST@REALM`.
    principal: String,
    /// The name of the Kafka service.
    service: String,
}

impl KerberosIdentity {
    fn new(scope: &Scope, entry: &Entry) -> Result<Self, Vec<Finding>> {
        let refuse = |rule: &str, fix: &str| vec![jaas_finding(scope, Severity::Error, rule, fix)];
        let option = |name: &str| entry.options.get(name).map_or("", |value| value.trim());
        let principal = option("principal");
        if principal.is_empty() {
            let fix = "add the option principal=\"kafka/HOST@REALM\"";
            return Err(refuse("has no principal", fix));
        }

        let Some(keytab) = keytab(entry) else {
            return Err(refuse("has no keytab", "add the option keyTab=\"FILE\""));
        };
        let path = Path::new(option("keyTab"));
        if let Err(error) = std::fs::File::open(path) {
            let rule = format!("names a keytab that cannot be read: {error}");
            return Err(refuse(&rule, "correct the option keyTab"));
        }

        let is_set = |name| std::env::var(name).is_ok_and(|value| value == keytab);
        if !KEYTAB_VARIABLES.into_iter().all(is_set) {
            let fix = format!(
                "use one keytab for all listeners, and start kraftd with the environment variables \
                 {}={keytab} and {}={keytab}",
                KEYTAB_VARIABLES[0], KEYTAB_VARIABLES[1]
            );
            let rule = "names a keytab that the Kerberos library does not read";
            return Err(refuse(rule, &fix));
        }

        let in_entry = option("serviceName");
        let configured = scope.text(SERVICE_NAME_CONFIG).unwrap_or_default();
        let service = match (in_entry, configured.as_str()) {
            ("", "") => {
                let key = scope.name_of(SERVICE_NAME_CONFIG);
                let rule = "is required for GSSAPI";
                let fix = "set it to the first part of the Kafka principals, usually kafka";
                return Err(vec![finding(Severity::Error, key, None, rule, fix)]);
            }
            ("", service) | (service, "") => service,
            (in_entry, configured) if in_entry == configured => in_entry,
            _ => {
                let rule = format!("has a serviceName that differs from {SERVICE_NAME_CONFIG}");
                return Err(refuse(&rule, "remove the option serviceName"));
            }
        };

        Ok(Self {
            principal: principal.to_owned(),
            service: service.to_owned(),
        })
    }
}

/// The keys or tickets of a principal.
fn acquire_credentials(principal: &str, usage: CredUsage) -> Result<Cred, GssapiError> {
    let name = Name::new(principal.as_bytes(), Some(GSS_NT_KRB5_PRINCIPAL))?;
    let mechanisms = OidSet::singleton(GSS_MECH_KRB5)?;
    Ok(Cred::acquire(Some(&name), None, usage, Some(&mechanisms))?)
}

/// The default realm of the Kerberos configuration.
fn default_realm() -> Result<String, GssapiError> {
    // The Kerberos library appends the default realm when it canonicalizes a name without one.
    let name = Name::new(b"x", Some(GSS_NT_USER_NAME))?;
    let name = display_name(&name.canonicalize(Some(GSS_MECH_KRB5))?)?;

    let (_, realm) = name.split_once('@').ok_or(GssapiError::NoDefaultRealm)?;
    Ok(realm.to_owned())
}

fn display_name(name: &Name) -> Result<String, GssapiError> {
    let text = name.display_name()?;
    String::from_utf8(text.to_vec()).map_err(|_| GssapiError::PrincipalNotUtf8)
}
