//! The credentials with which brokers and voters are connected, and whether they would still pass.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use kraftd_core::image::{Image, ScramCredential};
use kraftd_core::types::credentials::{
    Credential, CredentialReport, CredentialState, CredentialUse,
};
use kraftd_core::types::{NodeId, quote};
use rustls::pki_types::UnixTime;

use super::security::Security;
use crate::lock;
use kraftd_security::auth::ScramAuthentication;
use kraftd_security::transport::ClientCertificate;

/// The share of the credentials in a node's status, which a reader drops as a whole if it is too
/// large. It is enough for 10,000 brokers of one CA, or 500 with a self-signed certificate each.
const REPORTED_BYTES_MAX: usize = 48 * 1024;

/// What a node uses a connection for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkKind {
    Heartbeats = 0,
    Fetches = 1,
}

/// What the client of one connection has authenticated with.
pub(crate) struct Presented {
    pub(crate) kind: LinkKind,
    pub(crate) listener: Arc<str>,
    pub(crate) certificate: Option<Arc<ClientCertificate>>,
    pub(crate) scram: Option<Arc<ScramAuthentication>>,
}

/// The authentications on each node's heartbeat and fetch connections, the oldest first. An entry
/// ends with its connection.
#[derive(Clone, Default)]
pub struct NodeAuthentications(Arc<Mutex<BTreeMap<NodeId, Vec<Weak<Presented>>>>>);

impl NodeAuthentications {
    pub(crate) fn add(&self, node: NodeId, presented: &Arc<Presented>) {
        let mut nodes = lock(&self.0);
        let authentications = nodes.entry(node).or_default();
        authentications.push(Arc::downgrade(presented));
    }

    /// The authentications of the open connections, the newest of each node first. Forgets the
    /// others.
    fn open(&self) -> Vec<(NodeId, Vec<Arc<Presented>>)> {
        let mut nodes = lock(&self.0);
        nodes.retain(|_, authentications| {
            authentications.retain(|presented| presented.strong_count() > 0);
            !authentications.is_empty()
        });

        Vec::from_iter(nodes.iter().map(|(node, authentications)| {
            let newest_first = authentications.iter().rev();
            (*node, newest_first.filter_map(Weak::upgrade).collect())
        }))
    }
}

/// Tests the credentials in use against the current truststores and SCRAM credentials.
pub struct CredentialReview {
    node_id: NodeId,
    security: Security,
    authentications: NodeAuthentications,
    /// The SCRAM credential with which this node's password was last compared, and whether it
    /// matched. The comparison takes milliseconds.
    last_comparison: Option<(ScramCredential, bool)>,
}

impl CredentialReview {
    #[must_use]
    pub const fn new(
        node_id: NodeId,
        security: Security,
        authentications: NodeAuthentications,
    ) -> Self {
        Self {
            node_id,
            security,
            authentications,
            last_comparison: None,
        }
    }

    /// Reviews this node's credentials and those of the connected nodes. SCRAM is left out without
    /// a `current_image`. This checks signatures, so it must run on a blocking thread.
    pub fn report(&mut self, current_image: Option<&Image>) -> CredentialReport {
        let now = UnixTime::now();
        let mut users = BTreeMap::<Credential, Vec<NodeId>>::new();
        for credential in self.own_credentials(current_image, now) {
            users.entry(credential).or_default().push(self.node_id);
        }

        // Another process can claim this node's id, but its credentials are not this node's.
        let connected = self.authentications.open().into_iter();
        for (node, authentications) in connected.filter(|(node, _)| *node != self.node_id) {
            for credential in self.of_connections(&authentications, current_image, now) {
                let nodes = users.entry(credential).or_default();
                if nodes.last() != Some(&node) {
                    nodes.push(node);
                }
            }
        }

        let listeners = self.security.tls();
        let truststores = listeners.filter_map(|(name, tls)| tls.truststore_digest(name));
        CredentialReport {
            in_use: most_important(users, self.node_id),
            truststores: truststores.collect(),
        }
    }

    /// The credentials with which this node would connect to another controller now.
    fn own_credentials(&mut self, image: Option<&Image>, now: UnixTime) -> Vec<Credential> {
        let listener = &self.security.outgoing_listener;
        let outgoing = &self.security.outgoing;
        let tls = outgoing.tls.as_ref();
        let mut credentials = Vec::from_iter(tls.and_then(|tls| tls.own_credential(listener, now)));

        if let (Some(login), Some(image)) = (&outgoing.login, image)
            && let Some((mechanism, user)) = login.scram_user()
        {
            let stored = image.scram().get(&(user.to_owned(), mechanism.id()));
            let last_comparison = self.last_comparison.take();
            self.last_comparison = stored.map(|stored| match last_comparison {
                Some((compared, matches)) if compared == *stored => (compared, matches),
                _ => (stored.clone(), login.has_password_of(stored)),
            });

            let state = match self.last_comparison {
                Some((_, true)) => CredentialState::PasswordAccepted,
                Some((_, false)) => CredentialState::PasswordWrong,
                None => CredentialState::UserRemoved,
            };
            credentials.push(scram_credential(listener, user, state));
        }
        credentials
    }

    /// The credentials of one node, whose newest authentication comes first.
    fn of_connections(
        &self,
        authentications: &[Arc<Presented>],
        image: Option<&Image>,
        now: UnixTime,
    ) -> Vec<Credential> {
        let mut credentials = Vec::new();

        // A broker can reload the keystore of one kind of connection and keep that of the other.
        // Older connections of a kind may be left over from a host that has crashed.
        for kind in [LinkKind::Heartbeats, LinkKind::Fetches] {
            let newest = authentications.iter().find(|other| other.kind == kind);
            if let Some(presented) = newest
                && let Some(certificate) = &presented.certificate
                && let Some(tls) = self.security.of(&presented.listener).tls
            {
                credentials.extend(tls.revalidate_client(&presented.listener, certificate, now));
            }
        }

        // A process has one password, so its newest authentication speaks for all its connections.
        if let (Some(presented), Some(image)) = (authentications.first(), image)
            && let Some(proven) = &presented.scram
        {
            let key = (proven.user.clone(), proven.mechanism.id());
            let state = match image.scram().get(&key) {
                Some(stored) if *stored == proven.credential => CredentialState::PasswordAccepted,
                Some(_) => CredentialState::PasswordChanged,
                None => CredentialState::UserRemoved,
            };
            // With a user for each broker, the accepted ones would only fill the report.
            if !state.is_accepted() {
                credentials.push(scram_credential(&presented.listener, &proven.user, state));
            }
        }
        credentials
    }
}

/// The entries that fit a report: those of this node first, and then those with a fault.
fn most_important(users: BTreeMap<Credential, Vec<NodeId>>, own_id: NodeId) -> Vec<CredentialUse> {
    let entries = users.into_iter();
    let mut entries =
        Vec::from_iter(entries.map(|(credential, nodes)| CredentialUse { nodes, credential }));
    entries.sort_by_key(|entry| {
        let is_own = entry.nodes.first() == Some(&own_id);
        (!is_own, entry.credential.state.is_accepted())
    });

    let mut bytes = 0;
    entries.retain(|CredentialUse { nodes, credential }| {
        bytes += size_of_val(&nodes[..]) + size_of_val(&credential.authorities[..]);
        bytes += credential.listener.len() + credential.name.len();
        bytes <= REPORTED_BYTES_MAX
    });
    entries
}

fn scram_credential(listener: &str, user: &str, state: CredentialState) -> Credential {
    Credential {
        listener: listener.to_owned(),
        name: quote(user),
        state,
        authorities: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_report_keeps_the_own_credentials_and_the_faults() {
        let entry = |id: i32, state| {
            let credential = scram_credential("CONTROLLER", &format!("user-{id}"), state);
            (credential, vec![NodeId(id)])
        };
        let accepted = (0..10_000).map(|id| entry(id, CredentialState::PasswordAccepted));
        let users = accepted.chain([entry(10_000, CredentialState::UserRemoved)]);

        let reported = most_important(users.collect(), NodeId(9_999));
        assert!((1_000..5_000).contains(&reported.len()));
        assert_eq!(reported[0].nodes, [NodeId(9_999)]);
        assert_eq!(reported[1].nodes, [NodeId(10_000)]);
    }
}
