//! Signed tokens, with the rules of Kafka's `OAuthBearerValidatorCallbackHandler`.

use kraftd_core::types::Timestamp;
use serde_json::Value;

use super::claims::{self, Claims, Jwt};
use super::error::{ClaimProblem, TokenError};
use super::keys::KeySet;
use crate::auth::Login;
use kraftd_config::Severity;
use kraftd_config::report::Report;

const AUDIENCE_CONFIG: &str = "sasl.oauthbearer.expected.audience";
const ISSUER_CONFIG: &str = "sasl.oauthbearer.expected.issuer";

/// The rules for signed tokens.
#[derive(Debug)]
pub(super) struct Rules {
    /// The accepted audiences. One of them is sufficient; an empty list accepts every token.
    audiences: Vec<String>,
    issuer: Option<String>,
    clock_skew_seconds: i64,
    principal_claim: String,
}

impl Rules {
    /// Reads the configs and adds findings to `report`.
    pub(super) fn new(report: &mut Report<'_>) -> Self {
        let scope = report.scope;
        let rules = Self {
            audiences: scope.list(AUDIENCE_CONFIG),
            issuer: non_blank_config(report, ISSUER_CONFIG),
            clock_skew_seconds: scope
                .number("sasl.oauthbearer.clock.skew.seconds")
                .unwrap_or_default(),
            principal_claim: claim_name(report, "sasl.oauthbearer.sub.claim.name"),
        };
        // Scopes have no effect in Kafka, so kraftd only checks that this config is not blank.
        claim_name(report, "sasl.oauthbearer.scope.claim.name");

        if rules.audiences.is_empty() {
            let opt_out = "sasl.oauthbearer.allow.unverified.audience";
            report_unverified(report, AUDIENCE_CONFIG, opt_out, "for any audience");
        }
        if rules.issuer.is_none() {
            let opt_out = "sasl.oauthbearer.allow.unverified.issuer";
            report_unverified(report, ISSUER_CONFIG, opt_out, "from any issuer");
        }
        rules
    }

    /// Checks a signed token against these rules.
    ///
    /// # Errors
    /// The reason why the token is rejected, without any part that would help to use it.
    pub(super) fn check(
        &self,
        token: &str,
        keys: &KeySet,
        now: Timestamp,
    ) -> Result<Login, TokenError> {
        let jwt = Jwt::parse(token)?;
        // `crit` lists extensions that the validator must support; kraftd supports none.
        let is_empty = |list: &Value| list.as_array().is_some_and(Vec::is_empty);
        if !jwt.header.get("crit").is_none_or(is_empty) {
            return Err(TokenError::CriticalHeader);
        }
        keys.verify(&jwt)?;

        let claims = &jwt.claims;
        let expires = self.check_times(claims, now)?;
        self.check_issuer(claims)?;
        self.check_audience(claims)?;
        // These two claims are optional, but must be strings.
        claims::text(claims, "jti")?;
        claims::text(claims, "sub")?;

        let name = claims::subject(claims, &self.principal_claim)?;
        Ok(Login::of_user(name, Some(expires)))
    }

    fn check_times(&self, claims: &Claims, now: Timestamp) -> Result<Timestamp, TokenError> {
        let required = |name: &str| {
            let seconds = claims::seconds(claims, name)?;
            seconds.ok_or_else(|| TokenError::claim(name, ClaimProblem::Missing))
        };
        let expires = required("exp")?;
        let issued = required("iat")?;

        let now = now.0.div_euclid(1000);
        if now - self.clock_skew_seconds >= expires {
            return Err(TokenError::Expired);
        }
        if expires < issued {
            return Err(TokenError::ExpiresBeforeIssued);
        }

        if let Some(starts) = claims::number(claims, "nbf")? {
            // `nbf` may be before 1970: some libraries write their zero time.
            let starts = starts.as_f64().map_or(i64::MAX, |seconds| seconds as i64);
            if now + self.clock_skew_seconds < starts {
                return Err(TokenError::NotYetValid);
            }
            if expires < starts {
                return Err(TokenError::ExpiresBeforeValid);
            }
        }
        Ok(Timestamp(expires * 1000))
    }

    fn check_issuer(&self, claims: &Claims) -> Result<(), TokenError> {
        let issuer = claims::text(claims, "iss")?;
        match (&self.issuer, issuer) {
            (Some(expected), Some(issuer)) if expected != issuer => Err(TokenError::WrongIssuer {
                issuer: issuer.to_owned(),
                expected: expected.clone(),
            }),
            (Some(_), None) => Err(TokenError::NoIssuer),
            _ => Ok(()),
        }
    }

    fn check_audience(&self, claims: &Claims) -> Result<(), TokenError> {
        let audiences = match claims.get("aud") {
            None | Some(Value::Null) => &[],
            Some(Value::Array(audiences)) => audiences.as_slice(),
            Some(one) => std::slice::from_ref(one),
        };
        let texts: Option<Vec<&str>> = audiences.iter().map(Value::as_str).collect();
        let texts = texts.ok_or_else(|| TokenError::claim("aud", ClaimProblem::ElementNotText))?;

        let mut expected = self.audiences.iter();
        if self.audiences.is_empty() || expected.any(|audience| texts.contains(&audience.as_str()))
        {
            return Ok(());
        }
        let audiences = texts.into_iter().map(str::to_owned).collect();
        Err(TokenError::WrongAudience { audiences })
    }
}

/// Reports that `key` is not set, so that a claim is not verified. This is an error unless the
/// config `opt_out` allows it.
fn report_unverified(report: &mut Report<'_>, key: &str, opt_out: &str, accepted: &str) {
    if report.scope.boolean(opt_out) {
        let rule = format!("is not set, so tokens are accepted {accepted}");
        report.add_shown(Severity::Warning, key, &rule, "set it");
    } else {
        let rule = "is required to check signed tokens";
        let fix = format!("set it, or set {opt_out}=true to accept tokens {accepted}");
        report.add_shown(Severity::Error, key, rule, &fix);
    }
}

fn non_blank_config(report: &Report<'_>, key: &str) -> Option<String> {
    let text = report.scope.text(key)?;
    let text = text.trim();
    (!text.is_empty()).then(|| text.to_owned())
}

/// The name of a claim, which must not be blank.
pub(super) fn claim_name(report: &mut Report<'_>, key: &str) -> String {
    non_blank_config(report, key).unwrap_or_else(|| {
        let fix = "set it to a claim name, or remove it";
        report.add_shown(Severity::Error, key, "must not be blank", fix);
        String::new()
    })
}
