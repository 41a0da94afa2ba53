//! Kafka's rules for a reload of the keystore or truststore: which names a listener must keep.

use kraftd_core::types::quote;

use super::load::TlsContext;
use crate::pki::normalize_name;
use kraftd_config::Scope;
use kraftd_config::report::Problem;

/// Checks that a reload changes the keystore and the truststore only as Kafka allows.
///
/// # Errors
/// The first rule that the change from `old` to `new` violates.
pub(super) fn check(scope: &Scope, old: &TlsContext, new: &TlsContext) -> Result<(), Problem> {
    const KEYSTORE: &str = "ssl.keystore.location";
    const TRUSTSTORE: &str = "ssl.truststore.location";

    let before = &old.entries;
    let after = &new.entries;
    if before.is_empty() != after.is_empty() {
        let rule = "must not be added or removed while kraftd is running";
        return Err(Problem::error(KEYSTORE, rule, "restart kraftd"));
    }
    if new.has_trust_store && !old.has_trust_store {
        let rule = "must not be added while kraftd is running";
        return Err(Problem::error(TRUSTSTORE, rule, "restart kraftd"));
    }

    let allows_subjects = scope.boolean("ssl.allow.dn.changes");
    let allows_names = scope.boolean("ssl.allow.san.changes");
    if before.len() != after.len() && !(allows_subjects && allows_names) {
        let rule = format!("has {} entries instead of {}", after.len(), before.len());
        let fix = "keep the same number of keystore entries, or restart kraftd";
        return Err(Problem::error(KEYSTORE, rule, fix));
    }

    for (before, after) in before.iter().zip(after) {
        if !allows_subjects && normalize_name(&before.subject) != normalize_name(&after.subject) {
            let before = quote(&before.subject);
            let after = quote(&after.subject);
            let rule = format!("has a certificate of \"{after}\" instead of \"{before}\"");
            let fix = "keep the certificate's DN, set ssl.allow.dn.changes=true, or restart kraftd";
            return Err(Problem::error(KEYSTORE, rule, fix));
        }

        let mut names = before.alternative.iter();
        let missing = names.find(|name| !after.alternative.contains(name));
        if !allows_names && let Some(missing) = missing {
            let subject = quote(&after.subject);
            let missing = quote(missing);
            let rule = format!("has a certificate of \"{subject}\" without the name {missing}");
            let fix = "keep that name in subjectAltName, set ssl.allow.san.changes=true, or \
                restart kraftd";
            return Err(Problem::error(KEYSTORE, rule, fix));
        }
    }
    Ok(())
}
