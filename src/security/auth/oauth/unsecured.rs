//! Kafka's default validator: tokens without a signature (`alg: none`), which every client can
//! create for every user. Only for tests.

use std::collections::BTreeMap;

use kraftd_core::types::Timestamp;
use serde_json::Value;

use super::claims::{self, Claims, Jwt};
use super::error::{ClaimProblem, JaasOptionError, TokenError};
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
    /// Reads the rules from the options of a JAAS entry.
    ///
    /// # Errors
    /// The invalid option and its rule.
    pub(super) fn new(options: &BTreeMap<String, String>) -> Result<Self, JaasOptionError> {
        let option = |name: &str| {
            let value = options.get(&format!("unsecuredValidator{name}"));
            value
                .map(|text| text.trim())
                .filter(|text| !text.is_empty())
        };
        let clock_skew_ms = match option("AllowableClockSkewMs").map(str::parse::<i32>) {
            None => 0,
            Some(Ok(ms)) if ms >= 0 => ms.unsigned_abs(),
            Some(_) => return Err(JaasOptionError::InvalidClockSkew),
        };
        let scopes = option("RequiredScope").unwrap_or_default();
        Ok(Self {
            principal_claim: option("PrincipalClaimName").unwrap_or("sub").to_owned(),
            scope_claim: option("ScopeClaimName").unwrap_or("scope").to_owned(),
            required_scope: scopes.split_whitespace().map(str::to_owned).collect(),
            clock_skew_ms,
        })
    }

    pub(super) fn check(&self, token: &str, now: Timestamp) -> Result<Login, TokenError> {
        let jwt = Jwt::parse(token)?;
        if jwt.header.get("alg").and_then(Value::as_str) != Some("none") {
            return Err(TokenError::UnexpectedAlgorithm);
        }
        if !jwt.signature.is_empty() {
            return Err(TokenError::UnexpectedSignature);
        }

        let claim = &self.principal_claim;
        let name = claims::text(&jwt.claims, claim)?.unwrap_or_default();
        if name.trim().is_empty() {
            return Err(TokenError::claim(claim, ClaimProblem::Blank));
        }
        let expires_at = self.check_times(&jwt.claims, now)?;
        self.check_scope(&jwt.claims)?;
        Ok(Login::of_user(name.to_owned(), Some(expires_at)))
    }

    /// Checks the times of a token, and returns its expiry. `nbf` is ignored, as in Kafka.
    fn check_times(&self, claims: &Claims, now: Timestamp) -> Result<Timestamp, TokenError> {
        let ms = |name| -> Result<Option<f64>, TokenError> {
            let seconds = claims::number(claims, name)?.and_then(serde_json::Number::as_f64);
            Ok(seconds.map(|seconds| seconds * 1000.0))
        };
        let expires = ms("exp")?.ok_or_else(|| TokenError::claim("exp", ClaimProblem::Missing))?;

        let now = now.0 as f64;
        let skew = f64::from(self.clock_skew_ms);
        if now - skew >= expires {
            return Err(TokenError::Expired);
        }
        if let Some(issued) = ms("iat")? {
            if issued > now + skew {
                return Err(TokenError::IssuedInFuture);
            }
            if expires <= issued {
                return Err(TokenError::ExpiresBeforeIssued);
            }
        }
        Ok(Timestamp(expires.round() as i64))
    }

    fn check_scope(&self, claims: &Claims) -> Result<(), TokenError> {
        let claim = &self.scope_claim;
        let scopes = match claims.get(claim) {
            None | Some(Value::Null) => &[],
            Some(Value::Array(scopes)) => scopes.as_slice(),
            Some(text @ Value::String(_)) => std::slice::from_ref(text),
            Some(_) => return Err(TokenError::claim(claim, ClaimProblem::NotTextOrList)),
        };
        let scopes: Vec<&str> = scopes
            .iter()
            .filter_map(|scope| scope.as_str().map(str::trim))
            .collect();

        let mut required = self.required_scope.iter();
        if required.all(|scope| scopes.contains(&scope.as_str())) {
            return Ok(());
        }
        Err(TokenError::InsufficientScope {
            required: self.required_scope.clone(),
        })
    }
}
