//! The principal of a client with a certificate.

use kraftd_core::types::quote;

use super::error::AcceptError;
use super::outdated::Warnings;
use super::rules::Rules;
use super::settings::NAMING;
use crate::pki::{Certificate, Name, Naming};

pub(super) const CHECK_ACLS: &str =
    "check that ACLs, super.users and mapping rules use the subject as kraftd writes it";

pub(super) struct Principals {
    rules: Rules,
    naming: Naming,
    warnings: Warnings,
}

impl Principals {
    pub(super) fn new(rules: Rules, naming: Naming) -> Self {
        Self {
            rules,
            naming,
            warnings: Warnings::default(),
        }
    }

    /// The principal's name for a subject; `None` if no mapping rule matches.
    pub(super) fn map(&self, subject: &Name<'_>) -> Option<String> {
        self.rules.apply(&subject.text(self.naming))
    }

    /// The name of the principal of a verified certificate.
    pub(super) fn of_client(&self, certificate: &[u8]) -> Result<String, AcceptError> {
        let certificate = Certificate::parse(certificate);
        let subject = certificate
            .map_err(|cause| AcceptError::ClientCertificate { cause })?
            .subject;

        if let Some(difference) = difference(&subject, self.naming)
            && self.warnings.is_first(&subject)
        {
            tracing::warn!("A client's certificate has {difference}; {CHECK_ACLS}");
        }

        self.map(&subject)
            .ok_or_else(|| AcceptError::NoMappingRule {
                subject: subject.text(self.naming),
            })
    }
}

/// Describes a subject whose text depends on the JDK.
pub(super) fn difference(subject: &Name<'_>, naming: Naming) -> Option<String> {
    let (jdk, other_jdk, other) = match naming {
        Naming::Jdk17 => (17, 25, Naming::Jdk25),
        Naming::Jdk25 => (25, 17, Naming::Jdk17),
    };
    let used = subject.text(naming);
    let other = subject.text(other);
    (used != other).then(|| {
        format!(
            "a subject that is \"{}\" for kraftd and JDK {jdk}, but \"{}\" for JDK {other_jdk} and \
             with {NAMING}=jdk{other_jdk}",
            quote(&used),
            quote(&other)
        )
    })
}
