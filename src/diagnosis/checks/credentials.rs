//! Reports the outage that a rotation has prepared: nodes that are still connected, but whose
//! credentials may fail when they next connect.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::types::NodeId;
use kraftd_core::types::format::form;

use super::table::Check;
use crate::facts::credentials::{CredentialFault, OutdatedCredential, VoterCredentials};
use crate::finding::Finding;
use crate::wording::noun_with_names;

/// One finding for each fault, with all brokers that have it.
pub(crate) fn broker_findings(credentials: &VoterCredentials<'_>) -> Vec<Finding> {
    let mut outdated = credentials.outdated();
    // A combined node gets the finding of a voter.
    outdated.retain(|outdated| !credentials.is_voter(outdated.node));

    let groups = FaultGroup::all(&outdated).into_iter();
    Vec::from_iter(groups.map(|group| {
        let text = format!(
            "{} A failover of the controllers {} cut {} off.",
            group.statement("Broker"),
            group.modal_verb(),
            form(group.nodes.len(), "it", "them")
        );
        let brokers = group.nodes.iter().copied().collect();
        Finding::new(Check::CredentialsOutdated, text, group.fix("broker")).about_brokers(brokers)
    }))
}

/// One finding for each fault, with all voters that have it.
pub(crate) fn voter_findings(credentials: &VoterCredentials<'_>) -> Vec<Finding> {
    let mut outdated = credentials.outdated();
    outdated.retain(|outdated| credentials.is_voter(outdated.node));

    let groups = FaultGroup::all(&outdated).into_iter();
    Vec::from_iter(groups.map(|group| {
        let text = format!(
            "{} New connections between the voters {} fail.",
            group.statement("Voter"),
            group.modal_verb()
        );
        let mut finding = Finding::new(Check::CredentialsOutdated, text, group.fix("voter"));
        if let [only] = Vec::from_iter(&group.nodes)[..] {
            finding.controller = Some(*only);
        }
        finding
    }))
}

/// The nodes whose credentials have the same fault.
pub(crate) struct FaultGroup<'a> {
    pub(crate) nodes: BTreeSet<NodeId>,
    /// The issuer of the certificates, or the SCRAM user.
    name: &'a str,
    pub(crate) fault: &'a CredentialFault,
}

impl<'a> FaultGroup<'a> {
    /// Groups the faults. The certain ones come before a changed password.
    pub(crate) fn all(outdated: &'a [OutdatedCredential<'_>]) -> Vec<Self> {
        let mut groups = BTreeMap::<_, BTreeSet<NodeId>>::new();
        for one in outdated {
            let key = (&one.fault, one.credential.name.as_str());
            groups.entry(key).or_default().insert(one.node);
        }

        let groups = groups.into_iter();
        Vec::from_iter(groups.map(|((fault, name), nodes)| Self { nodes, name, fault }))
    }

    pub(crate) const fn modal_verb(&self) -> &'static str {
        match self.fault {
            CredentialFault::PasswordChanged => "may",
            _ => "can",
        }
    }

    /// Says what is wrong. `noun` is "Broker" or "Voter".
    pub(crate) fn statement(&self, noun: &str) -> String {
        let name = self.name;
        let nodes = noun_with_names(noun, &self.nodes);
        let verb = form(self.nodes.len(), "uses", "use");
        match self.fault {
            CredentialFault::Untrusted(voters) => format!(
                "{nodes} {verb} a certificate from the CA '{name}', which the truststore of {} \
                 rejects.",
                noun_with_names("voter", voters)
            ),
            CredentialFault::Expired => {
                format!("{nodes} {verb} a certificate from the CA '{name}' that has expired.")
            }
            CredentialFault::UserRemoved => {
                format!("{nodes} {verb} the SCRAM user '{name}', whose credentials are gone.")
            }
            CredentialFault::PasswordWrong => format!(
                "{nodes} {verb} a password that no longer matches the SCRAM credentials of user \
                 '{name}'."
            ),
            CredentialFault::PasswordChanged => format!(
                "{nodes} {verb} the SCRAM user '{name}', whose password has been set again since \
                 the last authentication."
            ),
        }
    }

    /// Says how to mend it. `noun` is "broker" or "voter".
    pub(crate) fn fix(&self, noun: &str) -> String {
        const GUIDE: &str = "docs/guide/rotation.md";

        let nodes = noun_with_names(noun, &self.nodes);
        let is_voter = noun == "voter";
        let restart = match self.nodes.len() {
            1 => "restart it",
            _ if is_voter => "restart them one at a time, the leader last",
            _ => "restart them one at a time",
        };

        // Brokers keep their connections and their old keystore for the controllers until they
        // restart, whereas kraftd reloads its keystore.
        let apply_certificate = if is_voter {
            "kraftd reloads it; a Java controller needs a restart.".to_owned()
        } else {
            format!("Then {restart}: a reload with kafka-configs.sh is not enough.")
        };

        // A rolling restart can stall, because the other brokers may be unable to open the
        // connection on which they report that a replica is in sync again. Adding a CA again avoids
        // that. A password cannot be restored first, because only brokers accept that request, and
        // they may be unable to forward it.
        let way_out = if is_voter || self.nodes.len() == 1 {
            String::new()
        } else {
            format!(
                " If a restarted broker stays out of the ISRs, see \
                 {GUIDE}#restore-the-password-of-the-brokers."
            )
        };

        match self.fault {
            CredentialFault::Untrusted(voters) => format!(
                "Add that CA to the truststore of {}. To retire the CA, first give {nodes} a \
                 certificate from another one. {apply_certificate} See {GUIDE}#change-the-ca.",
                noun_with_names("voter", voters)
            ),
            CredentialFault::Expired => {
                format!("Renew the certificate of {nodes}. {apply_certificate}")
            }
            CredentialFault::UserRemoved
            | CredentialFault::PasswordWrong
            | CredentialFault::PasswordChanged => format!(
                "Put a user and a password that are valid now into sasl.jaas.config of {nodes}, \
                 and {restart}.{way_out}"
            ),
        }
    }
}
