//! The first OAUTHBEARER token of a command, without which it cannot connect.

use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use tracing::field::Field;
use tracing::instrument::WithSubscriber as _;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};

use crate::auth::oauth::TokenSource;
use crate::net::oauth::follow_tokens;

/// Requests a token unless there is one, with the retries of `sasl.login.retry.*`.
///
/// # Errors
/// The error of the identity provider, or that `limit` has passed.
pub(super) async fn fetch(tokens: Arc<TokenSource>, limit: Duration) -> Result<(), String> {
    let late = |_| {
        format!(
            "sasl.oauthbearer.token.endpoint.url gave none within {} ms (default.api.timeout.ms)",
            limit.as_millis()
        )
    };
    let fetched = tokio::time::timeout(limit, renew(&tokens)).await;
    let fetched = fetched.map_err(late).flatten();
    fetched.map_err(|reason| format!("Cannot get an OAUTHBEARER token: {reason}"))
}

/// Runs the renewal until its first result. It reports a failure only as a warning.
async fn renew(tokens: &Arc<TokenSource>) -> Result<(), String> {
    let warning = Arc::new(OnceLock::new());
    let log = tracing_subscriber::registry().with(FirstWarning(Arc::clone(&warning)));
    let mut renewal = pin!(follow_tokens(Arc::clone(tokens)).with_subscriber(log));
    poll_fn(|context| {
        if tokens.refresh_at().is_none() {
            let _ = renewal.as_mut().poll(context);
        }
        match (tokens.refresh_at(), warning.get()) {
            (Some(_), _) => Poll::Ready(Ok(())),
            (None, Some(line)) => {
                let reason = line.split_once(": ").map_or(&**line, |(_, reason)| reason);
                Poll::Ready(Err(reason.to_owned()))
            }
            (None, None) => Poll::Pending,
        }
    })
    .await
}

struct FirstWarning(Arc<OnceLock<String>>);

impl<S: Subscriber> Layer<S> for FirstWarning {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() == Level::WARN {
            event.record(&mut |_: &Field, message: &dyn fmt::Debug| {
                self.0.get_or_init(|| format!("{message:?}"));
            });
        }
    }
}
