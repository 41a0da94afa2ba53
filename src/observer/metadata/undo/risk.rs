//! The settings whose old value can cost messages, or that Kafka's tool cannot set now.

use kraftd_core::controller::configs::own::APART;
use kraftd_core::controller::partitions::election::UNCLEAN;
use kraftd_core::controller::partitions::stop::{allows_unclean, is_true};
use kraftd_core::image::{Image, configs};
use kraftd_core::keys::TRUSTED_DISKS;
use kraftd_core::types::NodeId;
use kraftd_diagnosis::remedies::{Action, MayLose};

use super::step::Step;
use crate::observer::metadata::change::Change;

/// Adds the note, and turns the command into a comment or removes it.
pub(super) fn mark(now: &Image, step: &mut Step<'_>) {
    let (Change::Config(change), [remedy]) = (&step.event.change, &mut step.remedies[..]) else {
        return;
    };
    if matches!(&remedy.action, Action::SetConfig(_, key, _) if key == TRUSTED_DISKS) {
        remedy.may_lose = MayLose::Messages;
        let note = "That lets an empty disk lead, and erase the other replicas. To accept that, \
                    remove the # below.";
        step.notes.push(note.to_owned());
    }
    if let Action::SetConfig(target, ..) | Action::DeleteConfigs(target, _) = &remedy.action
        && *target == *APART
    {
        let note = "Set CONTROLLERS to HOST:PORT of a controller; for TLS or SASL, set \
                    CONTROLLER_CONFIG to a client's file. kraftd must lead.";
        return step.notes.push(note.to_owned());
    }
    let (resource, old) = (&change.resource, change.values.before.as_deref());
    let present = now.config(resource).and_then(|it| it.get(&change.key));
    let key = match resource.kind {
        // A topic that the script creates is empty.
        configs::TOPIC if now.topic_by_name(&resource.name).is_some() => &*change.key,
        configs::BROKER => change.key.strip_prefix("log.").unwrap_or(&change.key),
        _ => return,
    };
    // The tool sends the request to that broker, and waits for it.
    if let (configs::BROKER, Ok(id)) = (resource.kind, resource.name.parse())
        && !now.broker(NodeId(id)).is_some_and(|it| it.is_active())
    {
        step.remedies.clear();
        return step.notes.push(format!(
            "Not undone: node {id} is no running broker, so kafka-configs.sh needs \
             --bootstrap-controller."
        ));
    }
    let inherits_unclean = resource.kind == configs::TOPIC && allows_unclean(now)(None);
    if let Some(risk) = risk(key, present, old, inherits_unclean) {
        remedy.may_lose = MayLose::Messages;
        let unless = old.map_or(", depending on the brokers' default", |_| "");
        (step.notes).push(format!(
            "That can {risk}{unless}. To accept that, remove the # below."
        ));
    }
}

/// `None` as a value is a default, which is in the brokers' files.
fn risk(
    key: &str,
    present: Option<&str>,
    old: Option<&str>,
    inherits_unclean: bool,
) -> Option<&'static str> {
    // -1 is no limit; -2 is the limit of another key.
    let limit = |text: Option<&str>| match text?.trim().parse::<i64>().ok()? {
        -1 => Some(i64::MAX),
        other => Some(other).filter(|it| *it >= 0),
    };
    let deletes = match key.strip_prefix("cleaner.").unwrap_or(key) {
        UNCLEAN => {
            let risk = "lose acknowledged messages in an unclean election";
            return old.map_or(inherits_unclean, is_true).then_some(risk);
        }
        "retention.ms"
        | "retention.bytes"
        | "delete.retention.ms"
        | "min.compaction.lag.ms"
        | "max.compaction.lag.ms" => {
            limit(old).is_none_or(|old| old < limit(present).unwrap_or(i64::MAX))
        }
        "cleanup.policy" => {
            let has = |text: &str, policy: &str| text.split(',').any(|it| it.trim() == policy);
            let is_new = |it| !present.is_some_and(|text| has(text, it));
            let applies = |it| old.is_none_or(|text| has(text, it));
            (["delete", "compact"].into_iter()).any(|it| applies(it) && is_new(it))
        }
        "remote.storage.enable" => present.is_some_and(is_true),
        "remote.log.delete.on.disable" => old.is_some_and(is_true),
        _ => false,
    };
    deletes.then_some("delete messages")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_value_is_risky_unless_it_is_known_to_keep_as_much() {
        // The key, its present and its old value, and whether the old one is risky.
        for (key, present, old, is_risky) in [
            ("retention.ms", "1000", "2000", false),
            ("retention.ms", "2000", "1000", true),
            ("retention.ms", "-1", "1000", true),
            ("retention.ms", "1000", "", true),
            ("retention.bytes", "", "1000", true),
            ("retention.bytes", "", "-1", false),
            ("cleanup.policy", "compact", "", true),
            ("cleanup.policy", "delete", "compact", true),
            ("cleanup.policy", "compact, delete", "compact", false),
            ("cleanup.policy", "compact,delete", "", false),
            ("remote.storage.enable", "true", "", true),
            ("remote.storage.enable", "false", "true", false),
            (UNCLEAN, "false", "true", true),
            (UNCLEAN, "true", "", false),
            ("cleaner.delete.retention.ms", "2000", "1000", true),
            ("min.compaction.lag.ms", "1000", "2000", false),
            ("max.compaction.lag.ms", "2000", "1000", true),
            ("segment.ms", "2000", "1000", false),
        ] {
            let [now, then] = [present, old].map(|it| Some(it).filter(|it| !it.is_empty()));
            let found = risk(key, now, then, false);
            assert_eq!(found.is_some(), is_risky, "{key}: {present} to {old}");
        }
        assert!(risk(UNCLEAN, Some("false"), None, true).is_some());
    }
}
