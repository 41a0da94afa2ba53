//! The settings of the Kafka cluster in a run, which the seed selects.

use kraftd_core::controller::Settings;
use kraftd_core::controller::security::authorize::AuthorizerRules;
use kraftd_core::records::{FeatureLevelRecord, Record, VersionedRecord};
use kraftd_core::types::SplitMix;
use kraftd_core::types::features::{ELR_VERSION, METADATA_VERSION};

use crate::chance::{Span, pick, rate};

pub(crate) const CLUSTER: &str = "simulated";

/// The metadata.version from which the voters can change.
pub(crate) const DYNAMIC_LEVEL: i16 = 21;
/// The metadata.version from which eligible leader replicas can be enabled.
const ELR_LEVEL: i16 = 23;
pub(crate) const NEWEST_LEVEL: i16 = 33;

#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    /// The first metadata.version.
    pub level: i16,
    pub has_elr: bool,
    pub brokers: usize,
    pub session_ms: u64,
    /// How often a broker replicates, produces and sends what is due.
    pub tick_ms: Span,
    /// Partition changes in one step of the controller.
    pub slice: usize,
    /// The time between two rounds of periodic elections.
    pub election_ms: u64,
    /// Mean times in milliseconds between faults of brokers, requests of the administrator and
    /// random requests; 0: none.
    pub broker_fault: u64,
    pub administration: u64,
    pub random_request: u64,
    /// One bit for each kind of administration that occurs.
    pub tasks: u64,
}

impl Cluster {
    pub(crate) fn draw(rng: &mut SplitMix, is_dynamic: bool, has_brokers: bool) -> Self {
        let level = pick(rng, &[7, 14, 19, 21, 25, 33, 33, 33, 33, 33]);
        let level = level.max(if is_dynamic { DYNAMIC_LEVEL } else { 0 });
        let often = if has_brokers { 1_000 } else { 0 };
        Self {
            level,
            has_elr: level >= ELR_LEVEL && rng.below(6) > 0,
            brokers: if has_brokers {
                pick(rng, &[2, 3, 3, 4])
            } else {
                0
            },
            session_ms: pick(rng, &[800, 1_500]),
            tick_ms: Span(20, pick(rng, &[120, 200])),
            slice: pick(rng, &[1, 2, 2_000]),
            election_ms: pick(rng, &[300, 3_000]),
            broker_fault: rate(rng, often, 600),
            administration: rate(rng, often, 300),
            random_request: rate(rng, often / 4, 25),
            tasks: rng.next_u64(),
        }
    }

    /// The records of `format`.
    pub(crate) fn bootstrap(&self) -> Vec<VersionedRecord> {
        let elr = self.has_elr.then_some((ELR_VERSION, 1));
        let levels = [(METADATA_VERSION, self.level)].into_iter().chain(elr);
        let record = |(name, feature_level): (&str, i16)| FeatureLevelRecord {
            name: name.to_owned(),
            feature_level,
            ..FeatureLevelRecord::default()
        };
        levels.map(|it| Record::from(record(it)).at(0)).collect()
    }

    /// The settings of all controllers, without node id and voters.
    pub(crate) fn settings(&self) -> Settings {
        let secret = ("delegation.token.secret.key".into(), "secret".into());
        let sweep = (
            "delegation.token.expiry.check.interval.ms".into(),
            "2000".into(),
        );
        Settings {
            cluster_id: CLUSTER.to_owned(),
            session_timeout_ms: self.session_ms,
            heartbeat_interval_ms: self.session_ms / 4,
            rebalance_interval_ms: Some(self.election_ms),
            unclean_election_interval_ms: self.election_ms * 2 / 3,
            authorizer: Some(AuthorizerRules {
                super_users: ["User:ANONYMOUS".to_owned()].into(),
                allow_everyone_if_no_acl_found: true,
            }),
            changes_per_step: self.slice,
            wait_for_sync: (self.tasks >> 20 & 3 == 0).then_some((0, 4_000)),
            ..Settings::read([secret, sweep].into())
        }
    }
}
