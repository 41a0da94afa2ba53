//! Gets the report of the quorum's leader, which is its DescribeQuorum response, through a broker.
//!
//! Without a leader, the broker queues such a request for a minute. So a broker gets no second
//! request while the first is unanswered.

use std::collections::BTreeMap;
use std::time::Duration;

use kraftd_common::backoff::Backoff;
use kraftd_core::raft::DescribeQuorumResponse;
use kraftd_core::types::{ErrorCode, HostPort};
use kraftd_network::client::peer::{Connection, PeerError};
use kraftd_network::client::{PeerSettings, QueryPanic};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

/// How long to wait for a report, which is longer than a broker keeps the request.
const REPORT_TIMEOUT: Duration = Duration::from_secs(70);

type Query = JoinHandle<Result<(Connection, DescribeQuorumResponse), PeerError>>;

#[derive(Default)]
pub(super) struct Reports {
    idle: Option<(HostPort, Connection)>,
    unanswered: BTreeMap<HostPort, Query>,
    /// After a denial, no request is sent until this time, because the controller logs each denial.
    denied_until: Option<Instant>,
    pause: Backoff,
}

impl Reports {
    /// Returns a report that the leader has made after this call began. The outer error is that of
    /// the connection.
    pub(super) async fn next(
        &mut self,
        settings: &PeerSettings,
        broker: &HostPort,
    ) -> Result<Result<DescribeQuorumResponse, ErrorCode>, PeerError> {
        if self.denied_until > Some(Instant::now()) {
            return Ok(Err(ErrorCode::ClusterAuthorizationFailed));
        }
        self.unanswered.retain(|_, query| !query.is_finished());
        if self.unanswered.contains_key(broker) {
            return Ok(Err(ErrorCode::RequestTimedOut));
        }

        let mut connection = match self.idle.take() {
            Some((address, open)) if address == *broker && open.is_reusable() => open,
            _ => Connection::open(settings, broker)
                .await?
                .with_timeout(REPORT_TIMEOUT),
        };
        if !connection.can_describe_quorum() {
            self.idle = Some((broker.clone(), connection));
            return Ok(Err(ErrorCode::UnsupportedVersion));
        }

        // The request outlives the timeout in a task, which shows when the broker has answered.
        let mut query: Query = tokio::spawn(async move {
            let response = connection.describe_quorum().await?;
            Ok((connection, response))
        });
        let Ok(ended) = timeout(settings.request_timeout, &mut query).await else {
            self.unanswered.insert(broker.clone(), query);
            return Ok(Err(ErrorCode::RequestTimedOut));
        };
        let (connection, response) = ended.map_err(|_| QueryPanic)??;
        self.idle = Some((broker.clone(), connection));

        let code = response.error.code();
        if code == ErrorCode::ClusterAuthorizationFailed {
            let pause = Duration::from_millis(self.pause.next_ms(true));
            self.denied_until = Some(Instant::now() + pause);
        }
        match code {
            ErrorCode::None => Ok(Ok(response)),
            _ => Ok(Err(code)),
        }
    }
}
