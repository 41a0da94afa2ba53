//! Refuses the file of a controller that must still migrate a cluster from ZooKeeper.
//!
//! kraftd copies nothing from ZooKeeper. It would lead a cluster without topics, and a broker that
//! restarts in KRaft mode would then drop all of its partitions.

use kraftd_config::{Config, Finding, FindingKind, Severity};
use kraftd_core::controller::partitions::stop::is_true;
use kraftd_core::image::ZkMigration;
use kraftd_core::types::Offset;

use crate::inspection::source::origin::Origin;

const MIGRATION_ENABLE_CONFIG: &str = "zookeeper.metadata.migration.enable";

/// The finding that refuses the start; `None` if the config asks for no migration, or if the log
/// shows that none is left to do.
pub(super) fn check_zk_migration(config: &Config) -> Option<Finding> {
    let value = config.originals.get(MIGRATION_ENABLE_CONFIG)?;
    if !is_true(&value.0) {
        return None;
    }

    let log = Origin::Files(config.metadata_log_dir.clone())
        .load(None, &mut |_, _| ())
        .ok();
    let log = log.filter(|log| {
        // A log with only the records of `format` or of an election has no cluster metadata yet.
        log.provenance.offset >= Offset::ZERO && log.image.features().metadata_version().is_some()
    });
    let state = match log.map(|log| log.image.zk_migration()) {
        Some(ZkMigration::Done) => return None,
        Some(ZkMigration::Waiting | ZkMigration::Running) => "has an unfinished migration",
        None => "is empty or unreadable",
    };

    Some(Finding {
        severity: Severity::Unsupported,
        kind: FindingKind::Value,
        origin: None,
        key: MIGRATION_ENABLE_CONFIG.to_owned(),
        value: Some("true".to_owned()),
        rule: format!("kraftd cannot migrate from ZooKeeper, and this node's metadata log {state}"),
        fix: "finish the migration with the Java controller of Kafka 3.9, and remove \
             zookeeper.metadata.migration.enable only after the migration has finished"
            .to_owned(),
    })
}
