//! The mark of a restore drill, which is the beginning of its cluster id.
//!
//! The cluster id is in every directory, backup and response, so no copy of a drill loses the mark.

use kraftd_core::types::Uuid;
use kraftd_core::types::ids::base64url;

/// No random id begins with this text, and no operator chooses it for a real cluster.
const ID_PREFIX: &str = "kraftd-drill-";
/// The length of a UUID in Kafka's notation.
const ID_CHARS: usize = 22;

/// The cluster id of a new drill. It is a valid UUID, which ends like `random`.
pub fn drill_id(random: Uuid) -> String {
    format!("{ID_PREFIX}{}", &base64url(random)[ID_PREFIX.len()..])
}

/// Whether `kraftd recover --drill` has made this cluster id.
pub fn is_drill_id(cluster_id: &str) -> bool {
    cluster_id.starts_with(ID_PREFIX) && cluster_id.len() == ID_CHARS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_generated_id_marks_a_drill() {
        assert!(is_drill_id(&drill_id(Uuid::from_u128(u128::MAX))));
        for chosen_id in ["drill", "kraftd-drill-1", "AAECAwQFBgcICQoLDA0ODw"] {
            assert!(!is_drill_id(chosen_id), "{chosen_id}");
        }
    }
}
