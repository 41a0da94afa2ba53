//! The first records of a new active controller.

use super::View;
use super::features::default_min_isr_record;
use crate::image::ZkMigration;
use crate::records::{
    AbortTransactionRecord, BeginTransactionRecord, EndTransactionRecord, Record, VersionedRecord,
};
use crate::types::Offset;
use crate::types::features::{ELR_VERSION, METADATA_VERSION, MetadataVersion};

/// Why this controller must not become active.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ActivationError {
    #[error(
        "the log has an open metadata transaction at offset {offset}, but metadata.version {level} \
         does not support transactions"
    )]
    UnsupportedTransaction {
        offset: Offset,
        level: MetadataVersion,
    },
    #[error("the log is empty and the bootstrap records have an unknown metadata.version {level}")]
    UnknownBootstrapLevel { level: i16 },
}

/// Returns the first records of a new active controller, and whether they must be in one batch. For
/// an empty log, these are the bootstrap records, in a metadata transaction (KIP-868) if the
/// metadata.version supports transactions. For any other log, the only record is the abort of a
/// transaction that a former leader left open, if there is one.
///
/// # Errors
/// The reason why this controller must not lead: the log has an open transaction although its
/// metadata.version supports none, or the bootstrap records have no known metadata.version.
pub(crate) fn activation_records(
    view: &View<'_>,
    bootstrap: &[VersionedRecord],
) -> Result<(Vec<VersionedRecord>, bool), ActivationError> {
    if view.image.zk_migration() != ZkMigration::Done {
        tracing::warn!(
            "The migration from ZooKeeper was not finalized with Kafka 3.9: this controller \
             neither reads nor writes ZooKeeper, and brokers in ZooKeeper mode cannot register"
        );
    }

    // Ignore the records of an open transaction, because it is aborted below. An incomplete
    // bootstrap then counts as an empty log, and is written again.
    let finalized_level = view
        .image
        .without_open_transaction()
        .features()
        .metadata_version();
    let level = match finalized_level {
        Some(level) => level,
        None => bootstrap_metadata_version(bootstrap)?,
    };

    let mut records = Vec::new();
    if let Some(offset) = view.image.open_transaction() {
        if !level.supports_transactions() {
            return Err(ActivationError::UnsupportedTransaction { offset, level });
        }
        tracing::info!("Aborting the open metadata transaction at offset {offset}");
        let abort = AbortTransactionRecord {
            reason: Some("Controller failover".to_owned()),
            ..AbortTransactionRecord::default()
        };
        records.push(Record::AbortTransaction(abort).at(0));
    }
    if finalized_level.is_some() {
        return Ok((records, true));
    }

    let count = bootstrap.len();
    tracing::info!("Writing {count} bootstrap records, metadata.version={level}");
    let in_transaction = level.supports_transactions();
    if in_transaction {
        let begin = BeginTransactionRecord {
            name: Some("Bootstrap records".to_owned()),
            ..BeginTransactionRecord::default()
        };
        records.push(Record::BeginTransaction(begin).at(0));
    }

    records.extend_from_slice(bootstrap);
    // Eligible leader replicas need the same `min.insync.replicas` on all nodes (KIP-966).
    if bootstrap_feature_level(bootstrap, ELR_VERSION) > 0 {
        records.push(default_min_isr_record(view));
    }

    if in_transaction {
        records.push(Record::EndTransaction(EndTransactionRecord::default()).at(0));
    }
    Ok((records, !in_transaction))
}

/// The level of the feature `name` in the bootstrap records, or 0 if they have none. If they have
/// several, the last one counts.
fn bootstrap_feature_level(bootstrap: &[VersionedRecord], name: &str) -> i16 {
    bootstrap
        .iter()
        .rev()
        .find_map(|versioned| match &versioned.record {
            Record::FeatureLevel(record) if record.name == name => Some(record.feature_level),
            _ => None,
        })
        .unwrap_or(0)
}

fn bootstrap_metadata_version(
    bootstrap: &[VersionedRecord],
) -> Result<MetadataVersion, ActivationError> {
    let level = bootstrap_feature_level(bootstrap, METADATA_VERSION);
    MetadataVersion::from_level(level).ok_or(ActivationError::UnknownBootstrapLevel { level })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::tests::World;
    use crate::records::{FeatureLevelRecord, ZkMigrationStateRecord};

    fn feature(name: &str, level: i16) -> VersionedRecord {
        let record = FeatureLevelRecord {
            name: name.into(),
            feature_level: level,
            ..FeatureLevelRecord::default()
        };
        Record::FeatureLevel(record).at(0)
    }

    /// The names of the records, and whether they must be in one batch.
    fn written(world: &mut World, bootstrap: &[VersionedRecord]) -> (Vec<&'static str>, bool) {
        let (records, atomic) = world
            .rule(|view, _| activation_records(view, bootstrap))
            .unwrap();
        let names = records.iter().map(|it| it.record.record_type().name);
        (names.collect(), atomic)
    }

    fn begin() -> VersionedRecord {
        Record::BeginTransaction(BeginTransactionRecord::default()).at(0)
    }

    #[test]
    fn bootstrap_is_written_in_a_transaction() {
        let bootstrap = [feature(METADATA_VERSION, 21), feature("group.version", 1)];
        let (names, atomic) = written(&mut World::empty(), &bootstrap);
        assert_eq!(
            names,
            [
                "BEGIN_TRANSACTION_RECORD",
                "FEATURE_LEVEL_RECORD",
                "FEATURE_LEVEL_RECORD",
                "END_TRANSACTION_RECORD"
            ]
        );
        assert!(!atomic, "a transaction may take several batches");
    }

    #[test]
    fn bootstrap_is_one_batch_below_3_6_iv1() {
        let bootstrap = [feature(METADATA_VERSION, 12)];
        let (names, atomic) = written(&mut World::empty(), &bootstrap);
        assert_eq!(names, ["FEATURE_LEVEL_RECORD"]);
        assert!(atomic);
    }

    #[test]
    fn bootstrap_with_elr_sets_min_isr_from_the_file() {
        let bootstrap = [feature(METADATA_VERSION, 33), feature(ELR_VERSION, 1)];
        for (file, value) in [(None, "1"), (Some("2"), "2")] {
            let mut world = World::empty();
            if let Some(file) = file {
                let configs = &mut world.settings.static_configs;
                configs.insert("min.insync.replicas".into(), file.into());
            }
            let records = world.rule(|view, _| activation_records(view, &bootstrap));
            let (records, _) = records.unwrap();
            match &records[records.len() - 2].record {
                Record::Config(config) => {
                    assert_eq!((config.resource_type, &*config.resource_name), (4, ""));
                    assert_eq!(config.name, "min.insync.replicas");
                    assert_eq!(config.value.as_deref(), Some(value));
                }
                other => panic!("not expected: {other:?}"),
            }
        }
    }

    #[test]
    fn incomplete_bootstrap_is_aborted_and_written_again() {
        let bootstrap = [feature(METADATA_VERSION, 33)];
        let mut world = World::empty();
        world.replay(&begin());
        world.replay(&bootstrap[0]);
        // The level in the open transaction is ignored.
        let (records, atomic) = world
            .rule(|view, _| activation_records(view, &bootstrap))
            .unwrap();
        let names: Vec<_> = records
            .iter()
            .map(|it| it.record.record_type().name)
            .collect();
        assert_eq!(
            names,
            [
                "ABORT_TRANSACTION_RECORD",
                "BEGIN_TRANSACTION_RECORD",
                "FEATURE_LEVEL_RECORD",
                "END_TRANSACTION_RECORD"
            ]
        );
        assert!(!atomic);
        for record in &records {
            world.replay(record);
        }
        assert_eq!(world.image.open_transaction(), None);
        assert_eq!(world.image.features().level(METADATA_VERSION), 33);
    }

    #[test]
    fn open_transaction_of_a_former_leader_is_aborted() {
        let mut world = World::at_level(33);
        assert_eq!(written(&mut world, &[]), (Vec::new(), true));
        world.replay(&begin());
        let (records, _) = world.rule(|view, _| activation_records(view, &[])).unwrap();
        match &records[..] {
            [only] => match &only.record {
                Record::AbortTransaction(abort) => {
                    assert_eq!(abort.reason.as_deref(), Some("Controller failover"));
                }
                other => panic!("not expected: {other:?}"),
            },
            other => panic!("not expected: {other:?}"),
        }
    }

    #[test]
    fn activation_succeeds_in_any_zookeeper_migration_state() {
        for state in 0..=3 {
            let mut world = World::at_level(20);
            let record = ZkMigrationStateRecord {
                zk_migration_state: state,
                ..ZkMigrationStateRecord::default()
            };
            world.replay(&Record::ZkMigrationState(record).at(0));
            let records = world.rule(|view, _| activation_records(view, &[]));
            assert_eq!(records, Ok((Vec::new(), true)), "state {state}");
        }
    }

    #[test]
    fn activation_fails_without_a_known_metadata_version() {
        for bootstrap in [vec![], vec![feature(METADATA_VERSION, 6)]] {
            let records = World::empty().rule(|view, _| activation_records(view, &bootstrap));
            let message = records.unwrap_err().to_string();
            assert!(message.contains("metadata.version"));
        }
    }
}
