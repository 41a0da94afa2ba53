//! The server side of GSSAPI.

use std::sync::Arc;

use kraftd_core::types::{Timestamp, quote};
use libgssapi::context::{SecurityContext as _, ServerCtx};
use libgssapi::credential::CredUsage;

use super::client::run_blocking;
use super::error::GssapiError;
use super::names::Rules;
use super::{
    KerberosIdentity, NO_SECURITY_LAYER, acquire_credentials, default_realm, display_name,
};
use crate::auth::jaas::{Entry, jaas_finding};
use crate::auth::{AuthError, Login, SaslServerError, ServerExchange, ServerStep, finding};
use kraftd_config::{Finding, Scope, Severity};

const RULES_CONFIG: &str = "sasl.kerberos.principal.to.local.rules";

/// The server side of GSSAPI on one listener.
#[derive(Debug)]
pub(in crate::auth) struct Acceptor {
    principal: String,
    rules: Rules,
}

impl Acceptor {
    /// Reads the configs; `scope` is that of the mechanism GSSAPI.
    ///
    /// # Errors
    /// All findings.
    pub(in crate::auth) fn new(scope: &Scope, entry: &Entry) -> Result<Arc<Self>, Vec<Finding>> {
        let principal = KerberosIdentity::new(scope, entry)?.principal;
        if let Err(error) = acquire_credentials(&principal, CredUsage::Accept) {
            let name = quote(&principal);
            let rule = format!("names a keytab without a key for its principal '{name}': {error}");
            let fix = "add the key to the keytab, or correct the option principal";
            return Err(vec![jaas_finding(scope, Severity::Error, &rule, fix)]);
        }

        let refuse = |rule: String, fix: &str| {
            let key = scope.name_of(RULES_CONFIG);
            let value = scope.set(RULES_CONFIG).map(|text| quote(&text.0));
            vec![finding(Severity::Error, key, value, &rule, fix)]
        };
        let realm = default_realm()
            .map_err(|error| refuse(error.to_string(), "set default_realm in krb5.conf"))?;
        let fix = "write DEFAULT or RULE:[n:format](regex)s/a/b/";
        let rules = Rules::parse(&scope.list(RULES_CONFIG), &realm);
        let rules = rules.map_err(|error| refuse(error.to_string(), fix))?;
        Ok(Arc::new(Self { principal, rules }))
    }

    /// Starts a SASL exchange with a client.
    pub(in crate::auth) fn start(self: &Arc<Self>) -> Box<dyn ServerExchange> {
        Box::new(Exchange {
            acceptor: Arc::clone(self),
            state: State::Start,
        })
    }
}

struct Exchange {
    acceptor: Arc<Acceptor>,
    state: State,
}

enum State {
    Start,
    /// The Kerberos exchange continues.
    Tickets(ServerCtx),
    /// The client must send an empty token for the choice of layers.
    Established(ServerCtx),
    /// The client chooses a layer.
    Choice(ServerCtx),
    Over,
}

impl ServerExchange for Exchange {
    fn step(&mut self, token: &[u8], _: Timestamp) -> Result<ServerStep, AuthError> {
        let result = match std::mem::replace(&mut self.state, State::Over) {
            State::Start => {
                run_blocking(|| acquire_credentials(&self.acceptor.principal, CredUsage::Accept))
                    .and_then(|keys| self.accept(ServerCtx::new(Some(keys)), token))
            }
            State::Tickets(context) => self.accept(context, token),
            State::Established(context) if token.is_empty() => self.offer_security_layers(context),
            State::Established(_) => Err(GssapiError::ExpectedEmptyToken),
            State::Choice(context) => self.finish(context, token),
            State::Over => Err(GssapiError::ExchangeOver),
        };
        // Clients receive Java's generic message.
        result.map_err(|error| AuthError::from(SaslServerError::Gssapi(error)))
    }
}

impl Exchange {
    fn accept(&mut self, mut context: ServerCtx, token: &[u8]) -> Result<ServerStep, GssapiError> {
        let answer = run_blocking(|| context.step(token, None))?;
        match answer {
            None => self.offer_security_layers(context),
            Some(answer) => {
                self.state = if context.is_complete() {
                    State::Established(context)
                } else {
                    State::Tickets(context)
                };
                Ok(ServerStep::Challenge(answer.to_vec()))
            }
        }
    }

    fn offer_security_layers(&mut self, mut context: ServerCtx) -> Result<ServerStep, GssapiError> {
        // Java also offers messages of 64 KiB, which is irrelevant without a layer.
        let offer = context.wrap(false, &[NO_SECURITY_LAYER, 1, 0, 0])?;
        self.state = State::Choice(context);
        Ok(ServerStep::Challenge(offer.to_vec()))
    }

    fn finish(&self, mut context: ServerCtx, token: &[u8]) -> Result<ServerStep, GssapiError> {
        let choice = context.unwrap(token)?;
        // An authorization id may follow. It is ignored, as in Kafka.
        let Some(([layers, ..], _)) = choice.split_first_chunk::<4>() else {
            return Err(GssapiError::LayerChoiceTooShort);
        };
        if layers & NO_SECURITY_LAYER == 0 {
            return Err(GssapiError::ClientRequiresLayer);
        }

        let name = context.source_name()?;
        let name = display_name(&name)?;
        let short = self.acceptor.rules.apply(&name);
        let short = short.ok_or(GssapiError::NoMappingRule { principal: name })?;
        Ok(ServerStep::Done(Vec::new(), Login::of_user(short, None)))
    }
}
