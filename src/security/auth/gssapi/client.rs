//! The client side of GSSAPI.

use kraftd_core::types::Host;
use libgssapi::context::{ClientCtx, CtxFlags, SecurityContext as _};
use libgssapi::credential::CredUsage;
use libgssapi::name::Name;
use libgssapi::oid::{GSS_MECH_KRB5, GSS_NT_HOSTBASED_SERVICE};
use tokio::runtime::{Handle, RuntimeFlavor};

use super::error::GssapiError;
use super::{KerberosIdentity, NO_SECURITY_LAYER, acquire_credentials};
use crate::auth::jaas::Entry;
use crate::auth::{ClientExchange, SaslClientError};
use kraftd_config::{Finding, Scope};

/// The client side of GSSAPI with its principal and service name.
pub(in crate::auth) struct Initiator(KerberosIdentity);

impl Initiator {
    /// Reads the configs; `scope` is that of the mechanism GSSAPI.
    ///
    /// # Errors
    /// All findings.
    pub(in crate::auth) fn new(scope: &Scope, entry: &Entry) -> Result<Self, Vec<Finding>> {
        KerberosIdentity::new(scope, entry).map(Self)
    }

    /// Starts a SASL exchange with the server at `host`.
    pub(in crate::auth) fn start(&self, host: &str) -> Box<dyn ClientExchange> {
        let host = Host::new(host).bare();
        Box::new(Exchange::Start {
            principal: self.0.principal.clone(),
            service: format!("{}@{host}", self.0.service),
        })
    }
}

enum Exchange {
    Start {
        principal: String,
        service: String,
    },
    Tickets(ClientCtx),
    /// The next message is the server's offer of security layers.
    Offer(ClientCtx),
    /// The client has chosen no security layer, and the server's last message must be empty.
    Last,
    Over,
}

impl ClientExchange for Exchange {
    fn step(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, SaslClientError> {
        self.advance(challenge).map_err(SaslClientError::Gssapi)
    }
}

impl Exchange {
    fn advance(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, GssapiError> {
        match std::mem::replace(self, Self::Over) {
            Self::Start { principal, service } => {
                let context = run_blocking(|| new_client_context(&principal, &service))?;
                self.step_context(context, None)
            }
            Self::Tickets(context) => self.step_context(context, Some(challenge)),
            Self::Offer(mut context) => {
                let offer = context.unwrap(challenge)?;
                if offer.len() != 4 || offer[0] & NO_SECURITY_LAYER == 0 {
                    return Err(GssapiError::ServerRequiresLayer);
                }
                let choice = context.wrap(false, &[NO_SECURITY_LAYER, 0, 0, 0])?;
                *self = Self::Last;
                Ok(Some(choice.to_vec()))
            }
            Self::Last if challenge.is_empty() => Ok(None),
            Self::Last => Err(GssapiError::TokenAfterEnd),
            Self::Over => Err(GssapiError::ExchangeOver),
        }
    }

    fn step_context(
        &mut self,
        mut context: ClientCtx,
        challenge: Option<&[u8]>,
    ) -> Result<Option<Vec<u8>>, GssapiError> {
        let token = run_blocking(|| context.step(challenge, None))?;
        *self = if context.is_complete() {
            Self::Offer(context)
        } else {
            Self::Tickets(context)
        };
        Ok(Some(token.map(|bytes| bytes.to_vec()).unwrap_or_default()))
    }
}

fn new_client_context(principal: &str, service: &str) -> Result<ClientCtx, GssapiError> {
    let tickets = acquire_credentials(principal, CredUsage::Initiate)?;
    let target = Name::new(service.as_bytes(), Some(GSS_NT_HOSTBASED_SERVICE))?;
    // As in Java: the server signs its offer of layers, which authenticates it.
    let flags = CtxFlags::GSS_C_INTEG_FLAG;
    Ok(ClientCtx::new(
        Some(tickets),
        target,
        flags,
        Some(GSS_MECH_KRB5),
    ))
}

/// Runs work that may wait for the Kerberos server without blocking other tasks.
#[expect(
    clippy::disallowed_methods,
    reason = "the context of a login belongs to its task, and logins are rare"
)]
pub(super) fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}
