//! Client quotas (KIP-546).

use super::store::ordered::OrderedMap;
use super::store::small::SmallMap;
use crate::records::{ClientQuotaRecord, EntityData};

/// The entity of a quota: a name for each entity type (`user`, `client-id`, `ip`). `None` stands
/// for the default entity of the type.
pub type QuotaEntity = SmallMap<String, Option<String>>;

impl From<&ClientQuotaRecord> for QuotaEntity {
    fn from(record: &ClientQuotaRecord) -> Self {
        let parts = record.entity.iter();
        Self::from_iter(parts.map(|part| (part.entity_type.clone(), part.entity_name.clone())))
    }
}

/// The quotas of one entity, by key such as `producer_byte_rate`.
pub type QuotaValues = SmallMap<String, f64>;

/// The values of an entity without quotas.
pub(super) const NO_VALUES: &QuotaValues = &SmallMap::new();

/// The record that sets a quota, or removes it if `value` is `None`.
#[must_use]
pub fn quota_record(entity: &QuotaEntity, key: &str, value: Option<f64>) -> ClientQuotaRecord {
    let parts = entity.iter().map(|(kind, name)| EntityData {
        entity_type: kind.clone(),
        entity_name: name.clone(),
        ..EntityData::default()
    });
    ClientQuotaRecord {
        entity: parts.collect(),
        key: key.to_owned(),
        value: value.unwrap_or_default(),
        remove: value.is_none(),
        ..ClientQuotaRecord::default()
    }
}

/// Whether two quota values have the same bits, so that NaN equals itself.
pub(super) fn same_value(a: &f64, b: &f64) -> bool {
    a.to_bits() == b.to_bits()
}

/// Whether two entities have the same quota keys, with bitwise equal values.
pub(super) fn same_values(a: &QuotaValues, b: &QuotaValues) -> bool {
    a.len() == b.len()
        && a.iter()
            .zip(b.iter())
            .all(|((key, value), (other_key, other_value))| {
                key == other_key && same_value(value, other_value)
            })
}

/// Whether two maps have the same entities, with bitwise equal quotas.
pub(super) fn same_quotas(
    a: &OrderedMap<QuotaEntity, QuotaValues>,
    b: &OrderedMap<QuotaEntity, QuotaValues>,
) -> bool {
    let is_same_entry = |((entity, values), (other_entity, other_values))| {
        entity == other_entity && same_values(values, other_values)
    };
    a.is_same(b) || (a.len() == b.len() && a.iter().zip(b.iter()).all(is_same_entry))
}
