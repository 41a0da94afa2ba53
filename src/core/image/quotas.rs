//! Client quotas (KIP-546).

use std::collections::BTreeMap;

use super::store::ordered::OrderedMap;
use crate::records::{ClientQuotaRecord, EntityData};

/// The entity of a quota: type (`user`, `client-id`, `ip`) -> name, with `None` for the default
/// entity of the type.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

/// Quota key -> value.
pub type QuotaValues = BTreeMap<String, f64>;

/// The values of an entity without quotas.
pub(super) const NO_VALUES: &QuotaValues = &BTreeMap::new();

/// The record that sets a quota, or removes it for `None`.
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

/// Whether both have the same bits, so that NaN equals itself.
pub(super) fn same_value(a: &f64, b: &f64) -> bool {
    a.to_bits() == b.to_bits()
}

/// [`same_value`] for every key.
pub(super) fn same_values(a: &QuotaValues, b: &QuotaValues) -> bool {
    a.len() == b.len()
        && a.iter()
            .zip(b)
            .all(|((key, value), (other, wanted))| key == other && same_value(value, wanted))
}

/// [`same_values`] for every entity.
pub(super) fn same(
    a: &OrderedMap<QuotaEntity, QuotaValues>,
    b: &OrderedMap<QuotaEntity, QuotaValues>,
) -> bool {
    let same = |((entity, values), (other, wanted))| entity == other && same_values(values, wanted);
    a.is_same(b) || (a.len() == b.len() && a.iter().zip(b.iter()).all(same))
}
