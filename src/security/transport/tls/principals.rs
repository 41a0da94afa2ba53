//! The principal of a client with a certificate.

use kraftd_core::types::quote;

use super::error::AcceptError;
use super::outdated::WarnedSubjects;
use super::rules::Rules;
use super::settings::SUBJECT_FORMAT_CONFIG;
use crate::pki::{Certificate, Name, SubjectFormat};

pub(super) const CHECK_ACLS_FIX: &str =
    "check that ACLs, super.users and mapping rules use the subject as kraftd writes it";

pub(super) struct PrincipalMapper {
    rules: Rules,
    naming: SubjectFormat,
    warnings: WarnedSubjects,
}

impl PrincipalMapper {
    pub(super) fn new(rules: Rules, naming: SubjectFormat) -> Self {
        Self {
            rules,
            naming,
            warnings: WarnedSubjects::default(),
        }
    }

    /// The principal's name for a subject; `None` if no mapping rule matches.
    pub(super) fn map(&self, subject: &Name<'_>) -> Option<String> {
        self.rules.apply(&subject.text(self.naming))
    }

    /// The name of the principal of a verified certificate.
    pub(super) fn client_principal(&self, certificate: &[u8]) -> Result<String, AcceptError> {
        let certificate = Certificate::parse(certificate);
        let subject = certificate
            .map_err(|cause| AcceptError::ClientCertificate { cause })?
            .subject;

        if let Some(difference) = jdk_difference(&subject, self.naming)
            && self.warnings.is_first(&subject)
        {
            tracing::warn!("A client's certificate has {difference}; {CHECK_ACLS_FIX}");
        }

        self.map(&subject)
            .ok_or_else(|| AcceptError::NoMappingRule {
                subject: subject.text(self.naming),
            })
    }
}

/// Describes a subject whose text depends on the JDK.
pub(super) fn jdk_difference(subject: &Name<'_>, naming: SubjectFormat) -> Option<String> {
    let (jdk, other_jdk, other) = match naming {
        SubjectFormat::Jdk17 => (17, 25, SubjectFormat::Jdk25),
        SubjectFormat::Jdk25 => (25, 17, SubjectFormat::Jdk17),
    };
    let used = subject.text(naming);
    let other = subject.text(other);
    (used != other).then(|| {
        format!(
            "a subject that is \"{}\" for kraftd and JDK {jdk}, but \"{}\" for JDK {other_jdk} and \
             with {SUBJECT_FORMAT_CONFIG}=jdk{other_jdk}",
            quote(&used),
            quote(&other)
        )
    })
}
