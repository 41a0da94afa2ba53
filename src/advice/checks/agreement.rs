//! What must agree between the files of all nodes, and the ids that must differ.

use std::collections::BTreeMap;

use super::table::Check;
use crate::advice::facts::quorum::Member;
use crate::advice::facts::subject::brokers_have;
use crate::advice::finding::{Finding, Severity};
use crate::image::Image;
use crate::types::format::{examples, form};
use crate::types::ids::base64url;
use crate::types::quote;

pub const AUTHORIZER: &str = "authorizer.class.name";

/// The keys that brokers and controllers both apply to one request, with the result of a mismatch.
/// Kafka hides `super.users`, `allow.everyone.if.no.acl.found` and the secret of the tokens.
pub const SHARED: [(&str, &str); 4] = [
    (
        AUTHORIZER,
        "Brokers and controllers can then decide differently on one user.",
    ),
    (
        "principal.builder.class",
        "A controller can then fail to read the user of a forwarded request.",
    ),
    (
        "remote.log.storage.system.enable",
        "The controller then judges the tiered storage of topics by the wrong value.",
    ),
    (
        "unstable.feature.versions.enable",
        "The nodes then support different feature levels.",
    ),
];

/// A running replica fetches at least every 500 ms.
const FETCH_MS_MAX: u64 = 1_500;

/// The values of [`SHARED`] at one node; empty if unset, and `None` if the node hides the key.
pub type Values = [Option<String>; SHARED.len()];

#[derive(Debug, Default)]
pub struct Files {
    pub brokers: BTreeMap<i32, Values>,
    pub controllers: BTreeMap<i32, Values>,
}

/// The nodes that check no ACL.
#[derive(Default)]
pub struct Open {
    pub brokers: Vec<i32>,
    pub controllers: Vec<i32>,
}

fn with_authorizer(nodes: &BTreeMap<i32, Values>, wanted: bool) -> Vec<i32> {
    let found = nodes
        .iter()
        .filter(|(_, [class, ..])| class.as_ref().is_some_and(|name| name.is_empty() != wanted));
    found.map(|(id, _)| *id).collect()
}

impl Files {
    pub fn without_authorizer(&self) -> Open {
        Open {
            brokers: with_authorizer(&self.brokers, false),
            controllers: with_authorizer(&self.controllers, false),
        }
    }

    fn authorizer(&self, image: &Image) -> Option<Finding> {
        let open = self.without_authorizer();
        let has_one = |nodes| !with_authorizer(nodes, true).is_empty();
        if has_one(&self.brokers) || has_one(&self.controllers) {
            return missing_authorizer(&open.brokers, &open.controllers);
        }
        let is_doubtful = open.brokers.is_empty() && !image.acls().by_id().is_empty();
        let text = format!(
            "The cluster has ACLs, but controller {} has no authorizer.",
            open.controllers.first().filter(|_| is_doubtful)?
        );
        let advice =
            "With --bootstrap-server, `kraftd status` checks whether the brokers have one.";
        Some(Finding::advice(Check::SettingDiffers, text, advice))
    }

    pub fn findings(&self, image: &Image) -> Vec<Finding> {
        let mut found = Vec::from_iter(self.authorizer(image));
        for (at, (key, result)) in SHARED.iter().enumerate() {
            let mut groups = BTreeMap::<&str, Vec<String>>::new();
            for (noun, nodes) in [("controller", &self.controllers), ("broker", &self.brokers)] {
                for (id, values) in nodes {
                    if let Some(value) = values[at].as_deref().filter(|value| !value.is_empty()) {
                        groups
                            .entry(value)
                            .or_default()
                            .push(format!("{noun} {id}"));
                    }
                }
            }
            if groups.len() > 1 {
                let parts = groups.iter().map(|(value, nodes)| {
                    format!("{} at {}", quote(value), examples(nodes, nodes.len()))
                });
                let text = format!(
                    "The nodes differ in {key}: {}.",
                    Vec::from_iter(parts).join("; ")
                );
                let advice = format!(
                    "{result} Put the same line into all files, and restart the changed nodes one \
                     at a time."
                );
                found.push(Finding::advice(Check::SettingDiffers, text, &advice));
            }
        }
        found
    }
}

/// For nodes without an authorizer, in a cluster in which others have one.
pub fn missing_authorizer(brokers: &[i32], controllers: &[i32]) -> Option<Finding> {
    let text = match (controllers.len(), brokers) {
        (0, []) => return None,
        (0, _) => format!(
            "{} no authorizer, unlike other nodes, so any user can read and write there.",
            brokers_have(brokers)
        ),
        (total, _) => format!(
            "{} {} {} no authorizer, unlike other nodes. While such a controller leads, any user \
             can delete topics, and no ACL can change.",
            form(total, "Controller", "Controllers"),
            examples(controllers, total),
            form(total, "has", "have")
        ),
    };
    let advice = format!(
        "Copy {AUTHORIZER}, super.users and allow.everyone.if.no.acl.found from the other nodes, \
         and restart the changed ones one at a time. The users of all nodes need CLUSTER_ACTION, \
         or an entry in super.users. kraftd has only Kafka's StandardAuthorizer; another class \
         needs Java's controllers."
    );
    Some(Finding {
        brokers: brokers.to_vec(),
        controller: controllers.first().copied(),
        ..Finding::new(Check::AuthorizerMissing, Severity::Degraded, text, advice)
    })
}

/// A voter fetches, and so does another process with its id.
pub fn shared_id(voter: &Member, observers: &[Member]) -> Option<Finding> {
    let fetches = |member: &Member| member.fetch_age_ms.is_some_and(|ms| ms <= FETCH_MS_MAX);
    let id = Some(voter.key.id).filter(|_| fetches(voter))?;
    let other = observers
        .iter()
        .find(|other| other.key.id == id && !voter.key.names(other.key) && fetches(other))?;
    let text = format!(
        "Two processes have node.id {id}: the voter, and a broker or another controller with \
         directory id {}.",
        base64url(other.key.directory)
    );
    let advice = "Keep the voter, which works. Brokers and controllers need different ids: \
                  replace the other process by one with a free id. If that process is a broker, \
                  move its replicas first.";
    Some(Finding {
        controller: Some(id.0),
        ..Finding::new(Check::SharedId, Severity::Degraded, text, advice)
    })
}
