//! Checks that the nodes agree on the static configs that must match, and that no other process
//! uses a voter's node id.

use std::collections::BTreeMap;

use kraftd_core::keys::MIN_ISR;
use kraftd_core::types::NodeId;
use kraftd_core::types::format::{examples, form};
use kraftd_core::types::quote;

use super::table::Check;
use crate::facts::cluster::ClusterFacts;
use crate::facts::settings::{AUTHORIZER, SHARED_CONFIGS};
use crate::facts::subject::Subject;
use crate::facts::subject::brokers_have;
use crate::finding::Finding;
use crate::wording::noun_with_names;

/// Node ids, grouped by role.
#[derive(Default)]
pub struct NodeIdsByRole {
    pub brokers: Vec<NodeId>,
    pub controllers: Vec<NodeId>,
}

/// The nodes that are known to have an authorizer or, if `has_authorizer` is false, to have none.
pub fn nodes_by_authorizer_presence(facts: &ClusterFacts, has_authorizer: bool) -> NodeIdsByRole {
    let brokers = facts
        .brokers
        .iter()
        .filter(|(_, broker)| broker.has_authorizer == Some(has_authorizer));
    let controllers = facts.controller_settings.iter().filter(|(_, settings)| {
        settings
            .get(AUTHORIZER)
            .is_some_and(|class| !class.is_empty())
            == has_authorizer
    });
    NodeIdsByRole {
        brokers: brokers.map(|(id, _)| *id).collect(),
        controllers: controllers.map(|(id, _)| *id).collect(),
    }
}

pub(crate) fn findings(subject: &Subject<'_>) -> Vec<Finding> {
    let min_isr_config = (
        MIN_ISR,
        "A topic without an override uses its leader's value; kraftd assumes the highest.",
    );
    let compared_configs = SHARED_CONFIGS.into_iter().chain([min_isr_config]);
    let difference_findings = compared_configs
        .filter_map(|(key, consequence)| config_difference_finding(subject, key, consequence));
    authorizer_finding(subject)
        .into_iter()
        .chain(difference_findings)
        .collect()
}

/// Reports nodes that disagree on whether the cluster has an authorizer.
fn authorizer_finding(subject: &Subject<'_>) -> Option<Finding> {
    let nodes_without_authorizer = nodes_by_authorizer_presence(subject.facts, false);
    let nodes_with_authorizer = nodes_by_authorizer_presence(subject.facts, true);
    let has_acls = !subject.image().acls().by_id().is_empty();

    // If only a minority of the brokers has an authorizer in a cluster without ACLs, that minority
    // is the likely mistake. Metadata that was collected from the brokers, and not from the
    // metadata log, may omit existing ACLs.
    let broker_view = subject.facts.source.broker_view();
    let is_known_without_acls = !has_acls && broker_view.is_none_or(|view| view.knows_acls);
    let is_minority =
        (1..nodes_without_authorizer.brokers.len()).contains(&nodes_with_authorizer.brokers.len());
    if is_known_without_acls && nodes_with_authorizer.controllers.is_empty() && is_minority {
        return Some(unexpected_authorizer_finding(
            &nodes_with_authorizer.brokers,
        ));
    }

    if !nodes_with_authorizer.brokers.is_empty() || !nodes_with_authorizer.controllers.is_empty() {
        return missing_authorizer_finding(
            &nodes_without_authorizer.brokers,
            &nodes_without_authorizer.controllers,
        );
    }

    // No node is known to have an authorizer. If the brokers' configs are unknown, the existence of
    // ACLs suggests that the brokers have an authorizer.
    if !has_acls || !nodes_without_authorizer.brokers.is_empty() {
        return None;
    }
    let text = format!(
        "The cluster has ACLs, but controller {} has no authorizer.",
        nodes_without_authorizer.controllers.first()?
    );
    let advice = "Check that the brokers have an authorizer, or pass --bootstrap-server so that \
        kraftd checks it.";
    Some(Finding::new(Check::SettingDiffers, text, advice))
}

/// Reports that the nodes have different values for the config `key`. `consequence` describes the
/// effect of such a difference, and becomes the first sentence of the advice.
fn config_difference_finding(
    subject: &Subject<'_>,
    key: &str,
    consequence: &str,
) -> Option<Finding> {
    let controllers = subject.facts.controller_settings.iter();
    let controllers = controllers
        .map(|(id, settings)| ("controller", *id, settings.get(key).map(String::as_str)));
    let brokers = subject.facts.broker_settings(subject.image());
    let brokers = brokers.map(|(id, settings)| ("broker", id, settings.get(key)));

    let mut nodes_by_value = BTreeMap::<&str, Vec<String>>::new();
    for (role, id, value) in controllers.chain(brokers) {
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            nodes_by_value
                .entry(value)
                .or_default()
                .push(format!("{role} {id}"));
        }
    }
    if nodes_by_value.len() <= 1 {
        return None;
    }

    let value_descriptions = nodes_by_value
        .iter()
        .map(|(value, nodes)| format!("{} at {}", quote(value), examples(nodes, nodes.len())));
    let text = format!(
        "The nodes have different values for {key}: {}.",
        Vec::from_iter(value_descriptions).join("; ")
    );
    let advice = format!(
        "{consequence} Set the same value in server.properties on all nodes, and restart the \
         changed nodes one at a time."
    );
    Some(Finding::new(Check::SettingDiffers, text, advice))
}

/// The finding for the few brokers that have an authorizer in a cluster without ACLs. Copying their
/// config to the other nodes would lock the clients out everywhere.
fn unexpected_authorizer_finding(brokers: &[NodeId]) -> Finding {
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
        ..Finding::new(Check::AuthorizerMissing, text, advice)
    }
}

/// Reports the nodes without an authorizer, in a cluster in which other nodes have one.
fn missing_authorizer_finding(brokers: &[NodeId], controllers: &[NodeId]) -> Option<Finding> {
    let text = match (controllers.len(), brokers) {
        (0, []) => return None,
        (0, _) => format!(
            "{} no authorizer, unlike other nodes, so any user can read and write on such a \
             broker.",
            brokers_have(brokers)
        ),
        (total, _) => format!(
            "{} {} no authorizer, unlike other nodes. While such a controller is active, any user \
             can delete topics, and no ACL can change.",
            noun_with_names("Controller", controllers),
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
        ..Finding::new(Check::AuthorizerMissing, text, advice)
    })
}
