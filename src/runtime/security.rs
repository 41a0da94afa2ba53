//! TLS and SASL settings: loads them, reloads changed certificates without a restart, and warns
//! before certificates expire.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use kraftd_config::{Config, Finding, Provided, Scope};
use kraftd_core::controller::security::tokens::TokenSecret;
use kraftd_core::image::{ConfigResource, Image};
use kraftd_core::node::PublishedState;
use kraftd_core::types::{NodeId, OneLine, Timestamp};
use kraftd_network::server::security::{self, Security};
use kraftd_security::auth::SaslCredentials;
use kraftd_security::transport::{self, Tls, Urgency, oauth};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use super::credentials;
use crate::inspection::http;

/// How often the keystores, truststores and dynamic configs are checked for changes.
pub(super) const RELOAD_INTERVAL: Duration = Duration::from_secs(5);
/// Config providers that query the Kubernetes API server are read only once in this many reload
/// intervals.
pub(super) const INTERVALS_PER_REMOTE_READ: u32 = 6;

/// The loaded TLS and SASL state of a process, and the metadata that authentication uses.
#[derive(Debug)]
pub(super) struct SecurityContext {
    pub(super) published: Arc<ArcSwap<PublishedState>>,
    pub(super) security: Security,
    pub(super) http: Option<http::Settings>,
}

/// Reads the keystores, JAAS entries and files that `config` names. Also returns warnings.
///
/// # Errors
/// All findings, if at least one prevents the start.
pub(super) fn secure(config: &Config) -> Result<(SecurityContext, Vec<Finding>), Vec<Finding>> {
    let published = Arc::new(ArcSwap::from_pointee(PublishedState::empty()));
    let secret = config.token_secret.as_ref();
    let secret = secret.and_then(|secret| TokenSecret::new(&secret.0));
    let credentials = credentials::credentials(Arc::clone(&published), secret);

    let (security, http, mut warnings) = match (
        security::load(config, &credentials),
        http::Settings::load(config),
    ) {
        (Ok((security, first)), Ok((http, second))) => (security, http, [first, second].concat()),
        (Ok((_, first)) | Err(first), Ok((_, second)) | Err(second)) => {
            let mut findings = [first, second].concat();
            config.provided.hide(&mut findings);
            return Err(findings);
        }
    };

    config.provided.hide(&mut warnings);
    let secured = SecurityContext {
        published,
        security,
        http,
    };
    Ok((secured, warnings))
}

/// Loads the SASL credentials of a process without listeners. Warnings are dropped: they concern
/// only the server side of its JAAS entry.
pub(super) fn client_login(scope: &Scope) -> Result<Arc<SaslCredentials>, Vec<Finding>> {
    let (login, _) = SaslCredentials::new(scope)?;
    let scope = scope.for_mechanism(login.mechanism());
    let tokens = login.oauth().into_iter();
    let findings = Vec::from_iter(tokens.flat_map(|tokens| oauth::load_token(&scope, tokens)));

    if findings.iter().any(Finding::refuses) {
        return Err(findings);
    }
    Ok(Arc::new(login))
}

impl SecurityContext {
    /// The listeners with TLS, also that of HTTP.
    pub(super) fn tls(&self) -> Vec<(String, Tls)> {
        let https = self.http.as_ref().and_then(http::Settings::tls);
        let https = https.map(|tls| (http::LISTENER, tls));
        let all = self.security.tls().chain(https);
        Vec::from_iter(all.map(|(name, tls)| (name.to_owned(), tls.clone())))
    }

    /// Keeps certificates, OAUTHBEARER keys and tokens current, until the returned tasks are
    /// dropped. Must be called inside a tokio runtime.
    #[must_use]
    pub(super) fn keep_current(&self, config: &Config) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        let now = transport::wall_clock();

        // A process without listeners watches the certificate of its outgoing connections.
        let outgoing = if config.listeners.is_empty() {
            self.security.outgoing.tls.as_ref()
        } else {
            None
        };
        let name = config.controller_listener_names.first().map(String::as_str);
        let all = self.security.tls().chain(name.zip(outgoing));
        let https = self.http.as_ref().and_then(http::Settings::tls);
        let all = all.chain(https.map(|tls| (http::LISTENER, tls)));

        let listeners = all.map(|(name, tls)| ListenerCertificate {
            scope: config.scope(name),
            listener: name.to_owned(),
            // The startup checks have already warned about the certificates of listeners, but not
            // about that of outgoing connections.
            warned: outgoing.map_or_else(|| expiry_urgency(tls, now), |_| Urgency::None),
            tls: tls.clone(),
        });
        let listeners: Vec<_> = listeners.collect();
        if !listeners.is_empty() {
            let published = Arc::clone(&self.published);
            let provided = config.provided.clone();
            tasks.spawn(watch_certificates(
                listeners,
                provided,
                published,
                config.node_id,
            ));
        }

        for validator in self.security.validators() {
            tasks.spawn(oauth::follow_keys(validator));
        }
        if let Some(tokens) = self.security.tokens() {
            tasks.spawn(oauth::follow_tokens(tokens));
        }
        tasks
    }
}

/// The certificate of one listener.
struct ListenerCertificate {
    listener: String,
    scope: Scope,
    tls: Tls,
    /// The urgency of the last warning.
    warned: Urgency,
}

/// The config values that come from config providers, and the state of their reload.
struct ConfigProviderValues {
    provided: Provided,
    /// Whether the last reload has failed. Consecutive failures are logged only once.
    is_failing: bool,
    periods: u32,
}

impl ConfigProviderValues {
    fn refresh(&mut self) {
        self.periods = (self.periods + 1) % INTERVALS_PER_REMOTE_READ;
        if self.provided.is_remote() && self.periods != 0 {
            return;
        }

        let read = self.provided.read_tls();
        if let Err(finding) = &read
            && !self.is_failing
        {
            let reason = finding.to_string();
            let reason = OneLine(&reason);
            tracing::warn!("Cannot reload the certificates, so the old ones stay in use: {reason}");
        }

        self.is_failing = read.is_err();
        if let Ok(values) = read {
            self.provided = values;
        }
    }
}

/// Reloads changed certificates and warns of their expiry, until the process ends.
async fn watch_certificates(
    mut all: Vec<ListenerCertificate>,
    provided: Provided,
    published: Arc<ArcSwap<PublishedState>>,
    node: NodeId,
) {
    let mut period = interval(RELOAD_INTERVAL);
    period.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut values = ConfigProviderValues {
        provided,
        is_failing: false,
        periods: 0,
    };

    loop {
        period.tick().await;
        let published = Arc::clone(&published);
        // Files may be on a slow disk, and opening a keystore takes some milliseconds.
        let checked = tokio::task::spawn_blocking(move || {
            values.refresh();
            let dynamic = dynamic_listener_configs(published.load().quorum_auth_image(), node);
            for watched in &mut all {
                watched.reload(&values.provided, &dynamic);
                watched.warn_of_expiry(transport::wall_clock());
            }
            (all, values)
        });
        match checked.await {
            Ok(back) => (all, values) = back,
            Err(error) => {
                tracing::error!("Certificates are no longer reloaded, which is a bug: {error}");
                return;
            }
        }
    }
}

impl ListenerCertificate {
    fn reload(&mut self, provided: &Provided, dynamic: &[(String, String)]) {
        let changes = provided.texts().chain(dynamic.iter().cloned());
        let listener = &self.listener;
        match self.tls.reload(&self.scope.with(changes)) {
            Ok(false) => {}
            Ok(true) => {
                let stores = self.tls.describe_stores();
                let stores = OneLine(&stores);
                tracing::info!("Reloaded the certificates of listener {listener}: {stores}");
                self.warned = Urgency::None;
            }
            Err(error) => tracing::warn!(
                "Cannot use the changed certificates of listener {listener}, so it keeps the old \
                 ones: {}",
                OneLine(&provided.hide_in(&error.to_string()))
            ),
        }
    }

    fn warn_of_expiry(&mut self, now: Timestamp) {
        let urgency = expiry_urgency(&self.tls, now);
        if urgency > self.warned
            && let Some(expiry) = self.tls.expiry()
        {
            let listener = &self.listener;
            let subject = OneLine(&expiry.subject);
            let minutes = (expiry.end.0 - now.0) / 60_000;
            let days = minutes / 1_440;
            let hours = minutes / 60 % 24;
            let minutes = minutes % 60;

            match urgency {
                Urgency::Expired => tracing::error!(
                    "The certificate of listener {listener} ({subject}) has expired: other nodes \
                     and clients reject it; replace it, no restart is needed"
                ),
                _ => tracing::warn!(
                    "The certificate of listener {listener} ({subject}) expires in {days} d \
                     {hours} h {minutes} min; replace it, no restart is needed"
                ),
            }
        }

        self.warned = urgency;
    }
}

fn expiry_urgency(tls: &Tls, now: Timestamp) -> Urgency {
    let expiry = tls.expiry();
    expiry.map_or(Urgency::None, |expiry| expiry.urgency(now))
}

/// The dynamic listener configs of this node. As in the Java controller, those for all nodes have
/// no effect.
fn dynamic_listener_configs(image: &Image, node: NodeId) -> Vec<(String, String)> {
    let config = image.config(&ConfigResource::broker(node));
    let pairs = config.into_iter().flat_map(|config| config.iter());
    pairs
        .filter(|(key, _)| key.starts_with("listener.name."))
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}
