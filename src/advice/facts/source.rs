//! Where the metadata of a diagnosis comes from.

use crate::advice::health::Applied;
use crate::controller::configs::min_isr::KEY as MIN_ISR;
use crate::image::Image;
use crate::types::format::{clock, count, number};
use crate::types::stray::Stray;
use crate::types::{ErrorCode, Failure, HostPort, Timestamp};

#[derive(Clone, Debug, Default)]
pub struct Source {
    pub kind: SourceKind,
    /// Why the log of the running cluster could not be read.
    pub obstacle: Option<Failure>,
    pub lacks_records: bool,
    /// A feature level that this release does not know, as a clause.
    pub unknown_level: Option<String>,
    /// Why no broker at the addresses that the user has named could be queried.
    pub broker_failure: Option<Failure>,
}

#[derive(Clone, Debug, Default)]
pub enum SourceKind {
    /// The metadata log of a running cluster.
    #[default]
    Log,
    /// A directory or a backup, which shows nothing of the present.
    Files {
        end: Applied,
        strays: Vec<Stray>,
    },
    Brokers(BrokerView),
    /// The image is empty.
    Nothing,
}

/// The limits of an image that consists of what a broker tells its clients.
#[derive(Clone, Debug, Default)]
pub struct BrokerView {
    pub address: HostPort,
    /// The broker has passed on a report of the quorum's leader.
    pub has_leader: bool,
    /// Why reassignments are unknown.
    pub refusal: Option<ErrorCode>,
    pub topics_without_settings: usize,
}

impl Source {
    pub const fn broker_view(&self) -> Option<&BrokerView> {
        match &self.kind {
            SourceKind::Brokers(view) => Some(view),
            _ => None,
        }
    }

    pub const fn has_metadata(&self) -> bool {
        !matches!(self.kind, SourceKind::Nothing)
    }
}

/// `The files end at 21:55:10 UTC (offset 7)`
pub fn files_end(end: Applied, now: Timestamp) -> String {
    match end.time.0 > 0 {
        true => format!(
            "The files end at {} (offset {})",
            clock(end.time, now),
            number(end.offset)
        ),
        false => "The files have no time".to_owned(),
    }
}

impl BrokerView {
    /// Where the view comes from.
    pub fn origin(&self, image: &Image) -> String {
        format!(
            "This answer has only what the broker at {} tells this user: {}. Topics on which the \
             user lacks DESCRIBE are missing.",
            self.address,
            count(image.topic_count(), "topic")
        )
    }

    /// What a client can know, but this one does not: sentences with the cause.
    pub fn gaps(&self) -> Vec<String> {
        let what = match self.has_leader {
            true => "Running reassignments",
            false => "The quorum and running reassignments",
        };
        let moves = self.refusal.map(|code| match code {
            ErrorCode::ClusterAuthorizationFailed => {
                format!("{what} are unknown: the user lacks DESCRIBE on the cluster.")
            }
            _ => format!(
                "{what} are unknown: no active controller answers the broker ({code}). So the \
                 broker may show dead brokers as running."
            ),
        });
        let quorum = (!self.has_leader && moves.is_none())
            .then(|| "The quorum is unknown: the broker got no report from a leader.".to_owned());
        let settings = (self.topics_without_settings > 0).then(|| {
            format!(
                "The user lacks DESCRIBE_CONFIGS on {}, so a partition may be below its \
                 {MIN_ISR} unnoticed.",
                count(self.topics_without_settings, "topic")
            )
        });
        let target = self.refusal.is_some().then(|| {
            "A replica that is not in sync may be the target of a reassignment.".to_owned()
        });
        [moves, target, quorum, settings]
            .into_iter()
            .flatten()
            .collect()
    }
}
