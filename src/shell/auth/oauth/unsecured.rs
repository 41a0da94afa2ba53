//! Kafka's default validator: tokens without a signature (`alg: none`), which every client can
//! create for every user. Only for tests.

use std::collections::BTreeMap;

use kraftd_core::types::{Principal, Timestamp};
use serde_json::Value;

use super::claims::{self, Claims, Jwt};
use super::message::Refusal;
use crate::auth::Login;

/// The options `unsecuredValidator...` of a JAAS entry.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Rules {
    principal_claim: String,
    scope_claim: String,
    required_scope: Vec<String>,
    clock_skew_ms: u32,
}

impl Rules {
    /// # Errors
    /// The invalid option and its rule.
    pub(super) fn new(options: &BTreeMap<String, String>) -> Result<Self, String> {
        let option = |name: &str| {
            let value = options.get(&format!("unsecuredValidator{name}"));
            value.map(|it| it.trim()).filter(|it| !it.is_empty())
        };
        let clock_skew_ms = match option("AllowableClockSkewMs").map(str::parse::<i32>) {
            None => 0,
            Some(Ok(ms)) if ms >= 0 => ms.unsigned_abs(),
            Some(_) => {
                return Err(
                    "unsecuredValidatorAllowableClockSkewMs is not a number from 0 to \
                            2147483647"
                        .to_owned(),
                );
            }
        };
        let scopes = option("RequiredScope").unwrap_or_default();
        Ok(Self {
            principal_claim: option("PrincipalClaimName").unwrap_or("sub").to_owned(),
            scope_claim: option("ScopeClaimName").unwrap_or("scope").to_owned(),
            required_scope: scopes.split_whitespace().map(str::to_owned).collect(),
            clock_skew_ms,
        })
    }

    pub(super) fn check(&self, token: &str, now: Timestamp) -> Result<Login, Refusal> {
        let jwt = Jwt::parse(token)?;
        if jwt.header.get("alg").and_then(Value::as_str) != Some("none") {
            return Err("the token's algorithm is not 'none'".to_owned().into());
        }
        if !jwt.signature.is_empty() {
            return Err("the token has a signature".to_owned().into());
        }
        let name = claims::text(&jwt.claims, &self.principal_claim)?.unwrap_or_default();
        if name.trim().is_empty() {
            let claim = &self.principal_claim;
            return Err(format!("the claim '{claim}' is missing or blank").into());
        }
        let expires_at = self.check_times(&jwt.claims, now)?;
        self.check_scope(&jwt.claims)?;
        let principal = Principal {
            name: name.to_owned(),
            ..Principal::default()
        };
        Ok(Login {
            principal,
            expires_at: Some(expires_at),
        })
    }

    /// `nbf` is ignored, as in Kafka.
    fn check_times(&self, claims: &Claims, now: Timestamp) -> Result<Timestamp, String> {
        let ms = |name| {
            let number = claims::number(claims, name)?;
            Ok::<_, String>(
                number
                    .and_then(serde_json::Number::as_f64)
                    .map(|it| it * 1000.0),
            )
        };
        let expires = ms("exp")?.ok_or("the claim 'exp' is missing")?;
        let (now, skew) = (now.0 as f64, f64::from(self.clock_skew_ms));
        if now - skew >= expires {
            return Err("the token has expired".to_owned());
        }
        if let Some(issued) = ms("iat")? {
            if issued > now + skew {
                return Err("the token was issued in the future; check the clocks".to_owned());
            }
            if expires <= issued {
                return Err("the token expires before it was issued".to_owned());
            }
        }
        Ok(Timestamp(expires.round() as i64))
    }

    fn check_scope(&self, claims: &Claims) -> Result<(), Refusal> {
        let scopes = match claims.get(&self.scope_claim) {
            None | Some(Value::Null) => &[],
            Some(Value::Array(scopes)) => scopes.as_slice(),
            Some(text @ Value::String(_)) => std::slice::from_ref(text),
            Some(_) => {
                let claim = &self.scope_claim;
                return Err(format!("the claim '{claim}' is neither a text nor a list").into());
            }
        };
        let scopes: Vec<&str> = scopes
            .iter()
            .filter_map(|it| it.as_str().map(str::trim))
            .collect();
        let mut required = self.required_scope.iter();
        if required.all(|it| scopes.contains(&it.as_str())) {
            return Ok(());
        }
        Err(Refusal {
            reason: "the token lacks a required scope".to_owned(),
            required_scope: Some(self.required_scope.join(", ")),
        })
    }
}
