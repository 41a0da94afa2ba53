//! Loads keys and tokens for [`crate::auth::oauth`]: from files, from an identity provider over
//! HTTP, or created by this node.

mod failures;
mod file;
mod keys;
#[cfg(test)]
mod tests;
mod tokens;

pub use keys::{follow_keys, load_keys};
use kraftd_core::types::quote;
pub use tokens::{follow_tokens, load_token, renew};

use super::http::{self, BYTES_MAX};
use crate::auth::finding;
use crate::auth::oauth::{HttpUrl, Trust};
use kraftd_config::{Finding, FindingKind, Scope, Severity};

const JAAS_CONFIG: &str = "sasl.jaas.config";

/// An error in the config `key`. `value` must contain no secret.
fn config_error(scope: &Scope, key: &str, value: &str, rule: &str, fix: &str) -> Finding {
    let key = quote(&scope.name_of(key));
    finding(Severity::Error, key, Some(quote(value)), rule, fix)
}

/// Checks that the truststore in the options `ssl...` of a JAAS entry is readable.
fn check_truststore(scope: &Scope, url: &HttpUrl, trust: &Trust) -> Vec<Finding> {
    let Err(reason) = http::load_tls(url, trust) else {
        return Vec::new();
    };

    let rule = format!("has invalid options for TLS: {reason}");
    let fix = "correct the JAAS options that start with 'ssl.'; if they set no truststore, correct \
               -Djavax.net.ssl.trustStore";
    vec![Finding {
        kind: FindingKind::Tls,
        ..config_error(scope, JAAS_CONFIG, "[hidden]", &rule, fix)
    }]
}
