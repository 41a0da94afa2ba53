//! The server side of GSSAPI.

use std::sync::Arc;

use kraftd_core::types::{Principal, Timestamp, quote};
use libgssapi::context::{SecurityContext as _, ServerCtx};
use libgssapi::credential::CredUsage;

use super::client::wait_for;
use super::names::Rules;
use super::{Identity, NO_LAYER, acquire, default_realm, sentence, text};
use crate::auth::jaas::{Entry, hidden};
use crate::auth::{Login, LoginError, ServerExchange, ServerStep};
use crate::config::{Finding, Scope, Severity};

const RULES: &str = "sasl.kerberos.principal.to.local.rules";

/// The server side of GSSAPI on one listener.
#[derive(Debug)]
pub(in crate::auth) struct Acceptor {
    principal: String,
    rules: Rules,
}

impl Acceptor {
    /// Reads the settings; `scope` is that of the mechanism GSSAPI.
    ///
    /// # Errors
    /// All findings.
    pub(in crate::auth) fn new(scope: &Scope, entry: &Entry) -> Result<Arc<Self>, Vec<Finding>> {
        let principal = Identity::new(scope, entry)?.principal;
        if let Err(error) = acquire(&principal, CredUsage::Accept) {
            let (name, error) = (quote(&principal), sentence(&error));
            let rule = format!("names a keytab without a key for its principal '{name}': {error}");
            let fix = "add the key to the keytab, or correct the option principal";
            return Err(vec![hidden(scope, Severity::Error, &rule, fix)]);
        }
        let refuse = |rule: String, fix: &str| {
            vec![Finding {
                severity: Severity::Error,
                key: scope.name_of(RULES),
                value: scope.set(RULES).map(|text| quote(&text.0)),
                rule,
                fix: fix.to_owned(),
            }]
        };
        let realm =
            default_realm().map_err(|rule| refuse(rule, "set default_realm in krb5.conf"))?;
        let rules = Rules::parse(&scope.list(RULES), &realm)
            .map_err(|rule| refuse(rule, "write DEFAULT or RULE:[n:format](regex)s/a/b/"))?;
        Ok(Arc::new(Self { principal, rules }))
    }

    /// Starts a login.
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
    fn step(&mut self, token: &[u8], _: Timestamp) -> Result<ServerStep, LoginError> {
        let result = match std::mem::replace(&mut self.state, State::Over) {
            State::Start => wait_for(|| acquire(&self.acceptor.principal, CredUsage::Accept))
                .map_err(|error| sentence(&error))
                .and_then(|keys| self.accept(ServerCtx::new(Some(keys)), token)),
            State::Tickets(context) => self.accept(context, token),
            State::Established(context) if token.is_empty() => self.offer(context),
            State::Established(_) => Err("expected an empty token".to_owned()),
            State::Choice(context) => self.finish(context, token),
            State::Over => Err("the exchange is over".to_owned()),
        };
        // Clients receive Java's generic message.
        result.map_err(|reason| LoginError {
            message: None,
            reason,
        })
    }
}

impl Exchange {
    fn accept(&mut self, mut context: ServerCtx, token: &[u8]) -> Result<ServerStep, String> {
        let answer = wait_for(|| context.step(token, None)).map_err(|error| sentence(&error))?;
        match answer {
            None => self.offer(context),
            Some(answer) => {
                self.state = match context.is_complete() {
                    true => State::Established(context),
                    false => State::Tickets(context),
                };
                Ok(ServerStep::Challenge(answer.to_vec()))
            }
        }
    }

    fn offer(&mut self, mut context: ServerCtx) -> Result<ServerStep, String> {
        // Java also offers messages of 64 KiB, which is irrelevant without a layer.
        let offer = context.wrap(false, &[NO_LAYER, 1, 0, 0]);
        let offer = offer.map_err(|error| sentence(&error))?;
        self.state = State::Choice(context);
        Ok(ServerStep::Challenge(offer.to_vec()))
    }

    fn finish(&self, mut context: ServerCtx, token: &[u8]) -> Result<ServerStep, String> {
        let choice = context.unwrap(token).map_err(|error| sentence(&error))?;
        // An authorization id may follow. It is ignored, as in Kafka.
        let Some(([layers, ..], _)) = choice.split_first_chunk::<4>() else {
            return Err("the choice of a security layer is too short".to_owned());
        };
        if layers & NO_LAYER == 0 {
            return Err("the client requires a security layer".to_owned());
        }
        let name = context.source_name().map_err(|error| sentence(&error))?;
        let name = text(&name)?;
        let short = self.acceptor.rules.apply(&name);
        let short =
            short.ok_or_else(|| format!("no rule of {RULES} matches '{}'", quote(&name)))?;
        let login = Login {
            principal: Principal {
                name: short,
                ..Principal::default()
            },
            expires_at: None,
        };
        Ok(ServerStep::Done(Vec::new(), login))
    }
}
