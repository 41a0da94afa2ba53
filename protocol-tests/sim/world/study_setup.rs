//! The settings of the scripts in `studies.rs`.

use crate::chance::Span;
use crate::cluster::NEWEST_LEVEL;
use crate::config::{Config, DEFAULT_TIMERS, Setup};
use crate::studies::Study;

impl Study {
    /// The voters can change, a fetch gets one batch, and a message or a write takes a millisecond.
    pub(crate) fn prepare(self, config: &mut Config) {
        (_, config.voters, config.observers, _) = self.row();
        let setup = Setup {
            timers: DEFAULT_TIMERS,
            auto_join: false,
            ..config.setups[0]
        };
        config.setups = vec![setup; config.nodes()];
        (config.listed, config.unknown_name) = (config.nodes(), false);
        (config.network.delay, config.disk) = (Span(1, 1), Span(1, 1));
        (config.fetch_bytes, config.retry_backoff_ms) = (1, 100);
        config.snapshots.bytes_between_snapshots = u64::MAX;
        config.kraft_version = 1;
        (config.cluster.level, config.cluster.has_elr) = (NEWEST_LEVEL, true);
        if self == Self::Download {
            (config.snapshots.bytes_between_snapshots, config.piece_bytes) = (2_000, 500);
            config.snapshots.retention.bytes_max = Some(0);
        }
        if let Self::Brokers(level, slice) = self {
            let cluster = &mut config.cluster;
            (cluster.level, cluster.has_elr, cluster.slice) = (level, level >= 23, slice);
            (cluster.session_ms, cluster.election_ms) =
                (800, [300, 3_000][usize::from(level > 25)]);
            config.kraft_version = 0;
            config.snapshots.bytes_between_snapshots = 20_000;
        }
    }
}
