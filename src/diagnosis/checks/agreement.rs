//! What must agree between the files of all nodes, and the ids that must differ.

use std::collections::BTreeMap;

use kraftd_core::controller::configs::min_isr::KEY as MIN_ISR;
use kraftd_core::types::format::{examples, form};
use kraftd_core::types::ids::base64url;
use kraftd_core::types::quote;

use super::table::Check;
use crate::facts::cluster::ClusterFacts;
use crate::facts::quorum::Member;
use crate::facts::settings::{AUTHORIZER, SHARED};
use crate::facts::subject::Subject;
use crate::facts::subject::brokers_have;
use crate::finding::{Finding, Severity};

/// A running replica fetches at least every 500 ms.
const FETCH_MS_MAX: u64 = 1_500;

/// Nodes by their role.
#[derive(Default)]
pub struct Nodes {
    pub brokers: Vec<i32>,
    pub controllers: Vec<i32>,
}

/// The nodes that are known to have an authorizer, or with `false` to have none.
pub fn with_authorizer(facts: &ClusterFacts, wanted: bool) -> Nodes {
    let brokers = facts
        .brokers
        .iter()
        .filter(|(_, broker)| broker.has_authorizer == Some(wanted));
    let controllers = facts.controller_settings.iter().filter(|(_, settings)| {
        settings
            .get(AUTHORIZER)
            .is_some_and(|class| !class.is_empty())
            == wanted
    });
    Nodes {
        brokers: brokers.map(|(id, _)| *id).collect(),
        controllers: controllers.map(|(id, _)| *id).collect(),
    }
}

pub(crate) fn findings(subject: &Subject<'_>) -> Vec<Finding> {
    let min_isr = (
        MIN_ISR,
        "A topic without an override uses its leader's value; kraftd assumes the highest.",
    );
    let keys = SHARED.into_iter().chain([min_isr]);
    let differing = keys.filter_map(|(key, result)| difference(subject, key, result));
    authorizer(subject).into_iter().chain(differing).collect()
}

fn authorizer(subject: &Subject<'_>) -> Option<Finding> {
    let [open, guarded] = [false, true].map(|wanted| with_authorizer(subject.facts, wanted));
    let source = subject.facts.source.broker_view();
    let has_no_acl =
        subject.image().acls().by_id().is_empty() && source.is_none_or(|view| view.knows_acls);
    if has_no_acl
        && guarded.controllers.is_empty()
        && (1..open.brokers.len()).contains(&guarded.brokers.len())
    {
        return Some(stray_authorizer(&guarded.brokers));
    }
    if !guarded.brokers.is_empty() || !guarded.controllers.is_empty() {
        return missing_authorizer(&open.brokers, &open.controllers);
    }
    let is_doubtful = open.brokers.is_empty() && !subject.image().acls().by_id().is_empty();
    let text = format!(
        "The cluster has ACLs, but controller {} has no authorizer.",
        open.controllers.first().filter(|_| is_doubtful)?
    );
    let advice = "Check that the brokers have an authorizer, or pass --bootstrap-server so that \
        kraftd checks it.";
    Some(Finding::advice(Check::SettingDiffers, text, advice))
}

fn difference(subject: &Subject<'_>, key: &str, result: &str) -> Option<Finding> {
    let mut groups = BTreeMap::<&str, Vec<String>>::new();
    let controllers = subject.facts.controller_settings.iter();
    let controllers = controllers
        .map(|(id, settings)| ("controller", *id, settings.get(key).map(String::as_str)));
    let brokers = subject.facts.broker_settings(subject.image());
    for (noun, id, value) in
        controllers.chain(brokers.map(|(id, settings)| ("broker", id, settings.get(key))))
    {
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            groups
                .entry(value)
                .or_default()
                .push(format!("{noun} {id}"));
        }
    }
    let parts = groups
        .iter()
        .map(|(value, nodes)| format!("{} at {}", quote(value), examples(nodes, nodes.len())));
    let text = format!(
        "The nodes have different values for {key}: {}.",
        Vec::from_iter(parts).join("; ")
    );
    let advice = format!(
        "{result} Set the same value in server.properties on all nodes, and restart the changed \
         nodes one at a time."
    );
    (groups.len() > 1).then(|| Finding::advice(Check::SettingDiffers, text, &advice))
}

/// Without ACLs, a copy of these brokers' lines would lock the clients out everywhere.
fn stray_authorizer(brokers: &[i32]) -> Finding {
    let text = format!(
        "{} an authorizer, unlike most brokers. The cluster has no ACL, so such a broker may deny \
         all clients.",
        brokers_have(brokers)
    );
    let advice = format!(
        "If the cluster is not meant to use ACLs, remove {AUTHORIZER} from these brokers and \
         restart them. Otherwise set that config on the controllers, and add the clients' ACLs \
         before you change the other brokers."
    );
    Finding {
        brokers: brokers.to_vec(),
        ..Finding::new(Check::AuthorizerMissing, Severity::Degraded, text, advice)
    }
}

/// For nodes without an authorizer, in a cluster in which others have one.
fn missing_authorizer(brokers: &[i32], controllers: &[i32]) -> Option<Finding> {
    let text = match (controllers.len(), brokers) {
        (0, []) => return None,
        (0, _) => format!(
            "{} no authorizer, unlike other nodes, so any user can read and write on such a \
             broker.",
            brokers_have(brokers)
        ),
        (total, _) => format!(
            "{} {} {} no authorizer, unlike other nodes. While such a controller is active, any \
             user can delete topics, and no ACL can change.",
            form(total, "Controller", "Controllers"),
            examples(controllers, total),
            form(total, "has", "have")
        ),
    };
    let advice = format!(
        "Copy {AUTHORIZER}, super.users and allow.everyone.if.no.acl.found from the other nodes, \
         and restart the changed ones one at a time. The principals of all nodes need \
         CLUSTER_ACTION, or an entry in super.users. kraftd supports only Kafka's \
         StandardAuthorizer; any other class needs Java controllers."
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
    let advice = "Keep the voter running. Brokers and controllers need different ids: replace the \
                  other process with one that has an unused id. If that process is a broker, \
                  reassign its replicas first.";
    Some(Finding {
        controller: Some(id.0),
        ..Finding::new(Check::SharedId, Severity::Degraded, text, advice)
    })
}
