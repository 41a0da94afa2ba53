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
use crate::auth::oauth::{HttpUrl, Trust};
use crate::config::{Finding, FindingKind, Scope, Severity};

const JAAS: &str = "sasl.jaas.config";

/// Checks that the trust store in the options `ssl...` of a JAAS entry is readable.
fn check_trust(scope: &Scope, url: &HttpUrl, trust: &Trust) -> Vec<Finding> {
    let refusal = http::load_tls(url, trust).err().map(|reason| Finding {
        severity: Severity::Error,
        kind: FindingKind::Tls,
        origin: None,
        key: quote(&scope.name_of(JAAS)),
        value: Some("[hidden]".to_owned()),
        rule: format!("has invalid options for TLS: {reason}"),
        fix: "correct the JAAS options that start with 'ssl.'; if they set no truststore, correct \
            -Djavax.net.ssl.trustStore"
            .to_owned(),
    });
    Vec::from_iter(refusal)
}
