//! The unsecured token that a JAAS entry describes with `unsecuredLogin...` options.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kraftd_core::types::Timestamp;
use serde_json::{Map, Value, json};

use super::error::JaasOptionError;
use super::message;

const OPTION_PREFIX: &str = "unsecuredLogin";
const LIFETIME_SECONDS: i64 = 3600;

/// Creates tokens without a signature.
#[derive(Debug)]
pub struct UnsecuredIssuer {
    /// All claims except the times.
    claims: Map<String, Value>,
    pub(super) principal_claim: String,
    lifetime_seconds: i64,
}

impl UnsecuredIssuer {
    /// Builds the content of a token from the options of a JAAS entry.
    ///
    /// # Errors
    /// The option that is missing or invalid, with its rule.
    pub(super) fn new(options: &BTreeMap<String, String>) -> Result<Self, JaasOptionError> {
        let mut claims = Map::new();
        for (key, text) in options {
            let Some((kind, name)) = key
                .strip_prefix(OPTION_PREFIX)
                .and_then(|rest| rest.split_once('_'))
            else {
                continue;
            };
            let value = match kind {
                "StringClaim" => json!(text),
                "NumberClaim" => match text.trim().parse::<f64>() {
                    Ok(number) if number.is_finite() => json!(number),
                    _ => return Err(JaasOptionError::NotNumber(key.clone())),
                },
                "ListClaim" => parse_list_claim(text),
                _ => continue,
            };
            if name == "exp" || name == "iat" {
                return Err(JaasOptionError::ReservedClaim(key.clone()));
            }
            if !name.is_empty() {
                claims.insert(name.to_owned(), value);
            }
        }

        let option = |name: &str| options.get(&format!("{OPTION_PREFIX}{name}"));
        let claim = option("PrincipalClaimName").map(|name| name.trim());
        let claim = claim.filter(|name| !name.is_empty()).unwrap_or("sub");
        let name = claims.get(claim).and_then(Value::as_str);
        if name.is_none_or(|name| name.trim().is_empty()) {
            let claim = claim.to_owned();
            return Err(JaasOptionError::NoPrincipal { claim });
        }

        let lifetime = option("LifetimeSeconds").map(|text| text.parse::<i64>());
        let lifetime_seconds = match lifetime {
            None => LIFETIME_SECONDS,
            Some(Ok(seconds @ 1..=0xffff_ffff)) => seconds,
            Some(_) => return Err(JaasOptionError::InvalidLifetime),
        };
        Ok(Self {
            principal_claim: claim.to_owned(),
            lifetime_seconds,
            claims,
        })
    }

    /// A new token, valid from `now`.
    #[must_use]
    pub fn token(&self, now: Timestamp) -> String {
        let mut claims = self.claims.clone();
        let now = now.0 as f64 / 1000.0;
        claims.insert("iat".to_owned(), json!(now));
        claims.insert("exp".to_owned(), json!(now + self.lifetime_seconds as f64));
        let header = URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#);
        let claims = URL_SAFE_NO_PAD.encode(Value::Object(claims).to_string());
        format!("{header}.{claims}.")
    }
}

/// A list of texts; its first character separates them.
fn parse_list_claim(text: &str) -> Value {
    let mut rest = text.chars();
    match rest.next() {
        Some(separator) if !rest.as_str().is_empty() => {
            json!(rest.as_str().split(separator).collect::<Vec<_>>())
        }
        _ => json!([]),
    }
}

/// The extensions in the options with `prefix`.
///
/// # Errors
/// If one is invalid.
pub(super) fn extensions(
    options: &BTreeMap<String, String>,
    prefix: &str,
) -> Result<BTreeMap<String, String>, JaasOptionError> {
    let mut found = BTreeMap::new();
    for (key, value) in options {
        let Some(name) = key.strip_prefix(prefix) else {
            continue;
        };
        if !message::is_key(name) || name == "auth" || !message::is_value(value) {
            return Err(JaasOptionError::InvalidExtension(key.clone()));
        }
        found.insert(name.to_owned(), value.clone());
    }
    Ok(found)
}
