//! Finds the nodes whose credentials may no longer pass, by combining the controllers' reports.
//!
//! Every broker and voter is connected to the leader, so the leader knows their credentials. Each
//! kraftd voter knows its own truststore. It also knows better than the leader what it would
//! present itself, because it reloads its keystore, and can compare its password with the SCRAM
//! credential.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::types::NodeId;
use kraftd_core::types::credentials::{
    Credential, CredentialReport, CredentialState, TruststoreDigest,
};

use super::members::Quorum;

/// What is wrong with a node's credentials.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CredentialFault {
    /// The truststores of these voters reject the certificate.
    Untrusted(BTreeSet<NodeId>),
    Expired,
    UserRemoved,
    PasswordWrong,
    /// The SCRAM credential has changed, but the password may be the same.
    PasswordChanged,
}

/// One fault of one node's credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OutdatedCredential<'a> {
    pub(crate) node: NodeId,
    pub(crate) credential: &'a Credential,
    pub(crate) fault: CredentialFault,
}

impl CredentialFault {
    /// Whether `voter` may reject a new connection with these credentials.
    pub(crate) fn applies_at(&self, voter: NodeId) -> bool {
        match self {
            Self::Untrusted(voters) => voters.contains(&voter),
            _ => true,
        }
    }
}

/// The reports of the kraftd voters about credentials.
pub(crate) struct VoterCredentials<'a> {
    reports: BTreeMap<NodeId, &'a CredentialReport>,
    leader: Option<NodeId>,
    voters: BTreeSet<NodeId>,
    /// The registered brokers. Other fetchers, such as observers, cause no outage.
    brokers: BTreeSet<NodeId>,
}

impl<'a> VoterCredentials<'a> {
    pub(crate) fn of(quorum: &Quorum<'a>) -> Self {
        let voters = BTreeSet::from_iter(quorum.voters.iter().map(|voter| voter.key.id));
        let statuses = quorum.local_statuses();
        let reports = statuses
            .filter(|status| voters.contains(&status.key.id))
            .map(|status| (status.key.id, &*status.report.credentials));

        let leader = quorum.leader().and_then(|view| view.local_status.as_ref());
        let brokers = leader.and_then(|status| status.report.brokers.as_ref());
        Self {
            reports: reports.collect(),
            leader: leader.map(|status| status.key.id),
            brokers: brokers.into_iter().flatten().copied().collect(),
            voters,
        }
    }

    pub(crate) fn is_voter(&self, node: NodeId) -> bool {
        self.voters.contains(&node)
    }

    pub(crate) fn is_broker(&self, node: NodeId) -> bool {
        self.brokers.contains(&node)
    }

    /// The faults of all brokers and voters.
    pub(crate) fn outdated(&self) -> Vec<OutdatedCredential<'a>> {
        let faults = self.in_use().filter_map(|(node, credential)| {
            Some(OutdatedCredential {
                node,
                credential,
                fault: self.fault(node, credential)?,
            })
        });
        faults.collect()
    }

    /// The credentials of each broker and voter, from the controller that knows them best.
    fn in_use(&self) -> impl Iterator<Item = (NodeId, &'a Credential)> {
        let listed_by = |reporter: NodeId| {
            let report = self.reports.get(&reporter).copied();
            let in_use = report.into_iter().flat_map(|report| &report.in_use);
            in_use.flat_map(|used| used.nodes.iter().map(|node| (*node, &used.credential)))
        };

        let voters = self.reports.keys();
        let own = Vec::from_iter(
            voters.flat_map(|voter| listed_by(*voter).filter(move |(node, _)| node == voter)),
        );
        let self_reporting = BTreeSet::from_iter(own.iter().map(|(node, _)| *node));

        let connected = self.leader.into_iter().flat_map(listed_by);
        let connected = connected.filter(move |(node, _)| {
            !self_reporting.contains(node) && (self.is_voter(*node) || self.is_broker(*node))
        });
        own.into_iter().chain(connected)
    }

    fn fault(&self, node: NodeId, credential: &Credential) -> Option<CredentialFault> {
        let is_rejected_by_leader = match credential.state {
            CredentialState::CertificateAccepted => false,
            CredentialState::CertificateRejected => true,
            CredentialState::CertificateExpired => return Some(CredentialFault::Expired),
            CredentialState::PasswordAccepted => return None,
            CredentialState::UserRemoved => return Some(CredentialFault::UserRemoved),
            CredentialState::PasswordChanged => return Some(CredentialFault::PasswordChanged),
            CredentialState::PasswordWrong => return Some(CredentialFault::PasswordWrong),
        };

        // A voter is also a server, whose certificate the others check in any case.
        let lacks_authority = |truststore: &TruststoreDigest| {
            (truststore.checks_clients || self.is_voter(node)) && !truststore.trusts(credential)
        };
        let other_voters = self.voters.iter().copied().filter(|voter| *voter != node);
        let mut rejecting_voters = BTreeSet::from_iter(other_voters.filter(|voter| {
            let truststore = self.truststore(*voter, &credential.listener);
            truststore.is_some_and(lacks_authority)
        }));
        if is_rejected_by_leader {
            rejecting_voters.extend(self.leader);
        }
        (!rejecting_voters.is_empty()).then_some(CredentialFault::Untrusted(rejecting_voters))
    }

    /// The truststore of a voter's listener; `None` if the voter has not reported it.
    pub(crate) fn truststore(&self, voter: NodeId, listener: &str) -> Option<&'a TruststoreDigest> {
        let mut truststores = self.reports.get(&voter)?.truststores.iter();
        truststores.find(|truststore| truststore.listener == listener)
    }

    /// Whether a broker is known to use a client certificate that the truststore of `voter` cannot
    /// be compared with.
    pub(crate) fn cannot_check_brokers_at(&self, voter: NodeId) -> bool {
        self.in_use().any(|(node, credential)| {
            self.is_broker(node)
                && !credential.authorities.is_empty()
                && self.truststore(voter, &credential.listener).is_none()
        })
    }

    /// Whether outdated credentials explain why voter `from` cannot connect to voter `to`.
    pub(crate) fn explains_broken_link(&self, from: NodeId, to: NodeId) -> bool {
        self.outdated().iter().any(|outdated| {
            let is_certificate = !outdated.credential.authorities.is_empty();
            let rejects_client = outdated.node == from && outdated.fault.applies_at(to);
            let rejects_server =
                outdated.node == to && is_certificate && outdated.fault.applies_at(from);
            rejects_client || rejects_server
        })
    }
}
