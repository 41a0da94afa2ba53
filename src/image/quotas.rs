//! Client quotas (KIP-546).

use std::collections::BTreeMap;

use super::ordered::OrderedMap;

/// The entity of a quota: type (`user`, `client-id`, `ip`) -> name, with `None` for the default
/// entity of the type.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

/// Quota key -> value.
pub type QuotaValues = BTreeMap<String, f64>;

/// The values of an entity without quotas.
pub(super) const NO_VALUES: &QuotaValues = &BTreeMap::new();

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
    let same = |((whom, values), (other, wanted))| whom == other && same_values(values, wanted);
    a.is_same(b) || (a.len() == b.len() && a.iter().zip(b.iter()).all(same))
}
