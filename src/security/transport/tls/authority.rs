//! The ids by which reports name a CA.

use kraftd_core::types::credentials::AuthorityId;
use sha2::{Digest as _, Sha256};

use crate::pki::{Certificate, Name};

/// The id of the CA with the subject and the public key of `certificate`.
pub(super) fn key_id(certificate: &Certificate<'_>) -> AuthorityId {
    hash(&certificate.subject, certificate.key.raw)
}

/// The id of every CA with this subject, whatever its key is.
pub(super) fn name_id(subject: &Name<'_>) -> AuthorityId {
    hash(subject, &[])
}

fn hash(subject: &Name<'_>, key: &[u8]) -> AuthorityId {
    let digest = Sha256::new()
        .chain_update(subject.canonical.join(","))
        .chain_update(key)
        .finalize();
    let first_bytes = digest.first_chunk().copied().unwrap_or_default();
    AuthorityId(i64::from_be_bytes(first_bytes))
}
