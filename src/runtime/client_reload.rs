//! Reloads the file in `kraftd.broker.client.config` while the node runs.

use std::path::Path;
use std::sync::Arc;

use kraftd_config::client::ClientConfig;
use kraftd_config::keys::BROKER_CLIENT_CONFIG;
use kraftd_config::{Finding, Scope};
use kraftd_core::types::OneLine;
use kraftd_network::client::PeerSettings;
use kraftd_security::transport::{Tls, Urgency, wall_clock};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::client::Client;
use super::logins::broker_client;
use super::security::{INTERVALS_PER_REMOTE_READ, RELOAD_INTERVAL};

/// Why a changed client config does not replace the one in use.
#[derive(Debug, thiserror::Error)]
enum ReloadError {
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "))]
    Invalid(Vec<Finding>),
    /// These changes cannot be applied at runtime: the protocol selects the brokers' listener, and
    /// the node has decided at its start, by whether it has credentials, if the status page needs a
    /// token.
    #[error("another security.protocol, or a first keystore, needs a restart")]
    NeedsRestart,
    #[error("the certificate in its keystore has expired")]
    ExpiredCertificate,
    #[error("{0:#}")]
    Failed(anyhow::Error),
}

/// Keeps the credentials of `client` current until the process ends, and returns the settings whose
/// new connections use them. `on_reload` runs after each reload of its file. Must be called inside
/// a tokio runtime.
pub(super) fn keep_current(
    mut client: Client,
    on_reload: impl Fn() + Send + 'static,
) -> PeerSettings {
    let settings = client.settings.clone();
    if let Some(file) = client.reloaded_file.take() {
        tokio::spawn(watch_config_file(file, client, on_reload));
    } else {
        client.secured.keep_current(&client.config).detach_all();
    }
    settings
}

async fn watch_config_file(file: String, mut client: Client, on_reload: impl Fn()) {
    let in_use = client.settings.outgoing.clone();
    let mut _renewals = client.secured.keep_current(&client.config);
    let mut last_warning = None;

    loop {
        let is_remote = client.config.provided.is_remote();
        sleep(
            RELOAD_INTERVAL
                * if is_remote {
                    INTERVALS_PER_REMOTE_READ
                } else {
                    1
                },
        )
        .await;

        match load_if_changed(&file, &client).await {
            Ok(None) => last_warning = None,
            Ok(Some(successor)) => {
                client = successor;
                in_use.replace(client.settings.outgoing.current());
                // Dropping the old tasks ends the reload of the old keystores and tokens.
                _renewals = client.secured.keep_current(&client.config);
                last_warning = None;
                on_reload();
                tracing::info!("Reloaded the client config {}", OneLine(&file));
            }
            // The next round tries again, because the file may name a keystore that does not exist
            // yet.
            Err(why) => {
                let warning = Some(why.to_string());
                if warning != last_warning {
                    tracing::warn!(
                        "Cannot use the changed {BROKER_CLIENT_CONFIG}, so the old credentials \
                         stay in use: {}",
                        OneLine(&why.to_string())
                    );
                }
                last_warning = warning;
            }
        }
    }
}

/// Loads the client that `file` describes now; `None` if that is still `current`.
async fn load_if_changed(file: &str, current: &Client) -> Result<Option<Client>, ReloadError> {
    let path = file.to_owned();
    let configs = Arc::clone(&current.security_configs);
    let loaded = spawn_blocking(move || has_changed(&path, &configs).then(|| broker_client(&path)));
    let successor = match loaded.await {
        Ok(None) => return Ok(None),
        Ok(Some((Some(successor), _))) => successor,
        Ok(Some((None, findings))) => return Err(ReloadError::Invalid(findings)),
        Err(panic) => return Err(ReloadError::Failed(panic.into())),
    };

    let gains_credentials = successor.has_credentials() && !current.has_credentials();
    if successor.settings.protocol() != current.settings.protocol() || gains_credentials {
        return Err(ReloadError::NeedsRestart);
    }

    let outgoing = successor.settings.outgoing.current();
    let expiry = outgoing.tls.as_ref().and_then(Tls::expiry);
    if expiry.is_some_and(|expiry| expiry.urgency(wall_clock()) == Urgency::Expired) {
        return Err(ReloadError::ExpiredCertificate);
    }

    let token = successor.await_token().await;
    token.map_err(|failure| ReloadError::Failed(failure.into()))?;
    Ok(Some(successor))
}

/// Whether the TLS and SASL configs in `file` differ from those in use. It compares the resolved
/// values, because a config provider can change a password without a change of the file.
fn has_changed(file: &str, in_use: &Scope) -> bool {
    let read = ClientConfig::for_brokers(Path::new(file));
    !read.is_ok_and(|config| config.security.has_same_configs(in_use))
}
