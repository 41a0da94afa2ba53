//! The configs whose old value can cost messages, or that Kafka's tool cannot set now.

use kraftd_core::controller::configs::own::PLACEHOLDER_BROKER;
use kraftd_core::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use kraftd_core::controller::partitions::stop::is_true;
use kraftd_core::image::{Broker, ConfigResource, Image, configs};
use kraftd_core::keys::{AUDIT_RECORDS, COMPARE_MS, MIN_ISR, PROTECTIONS, TRUSTED_DISKS};
use kraftd_core::types::NodeId;
use kraftd_diagnosis::remedies::inheritance::{ConfigEdit, ReportedDefaults};
use kraftd_diagnosis::remedies::{Action, LOWER_MIN_ISR_WARNING, MayLose};

use super::step::Step;
use crate::inspection::history::change::Change;

const UNKNOWN_DEFAULT_NOTE: &str = "A broker's default for this config is unknown. To read it, \
    kraftd needs --bootstrap-server, and that broker must run and have applied its dynamic \
    configs. Until you decide, brokers keep deleting by the present value.";

/// Adds notes on the risks of a step. A command that can cost messages becomes a comment, and one
/// that Kafka's tool cannot run is removed.
pub(super) fn mark_risks(now: &Image, defaults: &ReportedDefaults, step: &mut Step<'_>) {
    let may_end_audit =
        |edit: ConfigEdit<'_>| edit.key == AUDIT_RECORDS && !edit.value.is_some_and(is_true);
    if step.config_edit().is_some_and(may_end_audit) {
        step.require_consent("Undoing this change can turn the audit records off.");
    }

    let (Change::Config(change), [remedy]) = (&step.event.change, &mut step.remedies[..]) else {
        return;
    };

    if let Action::SetConfig(_, key, value) = &remedy.action
        && let Some(effect) = lost_protection(key, value)
    {
        remedy.may_lose = MayLose::Messages;
        let note =
            format!("Undoing this change {effect}. To accept that, uncomment the command below.");
        step.notes.push(note);
    }
    // The value in server.properties, which then applies, may turn the protection off.
    if let Action::DeleteConfigs(_, keys) = &remedy.action
        && keys.iter().any(|key| key == PROTECTIONS)
        && change.values.after.as_deref().is_some_and(is_true)
    {
        remedy.may_lose = MayLose::Messages;
        let note = "Undoing this change turns the protections off if the controllers' \
                    server.properties does. To accept that, uncomment the command below.";
        step.notes.push(note.to_owned());
    }
    if let Action::SetConfig(target, ..) | Action::DeleteConfigs(target, _) = &remedy.action
        && *target == *PLACEHOLDER_BROKER
    {
        let note = "Set CONTROLLERS to HOST:PORT of a controller; for TLS or SASL, set \
                    CONTROLLER_CONFIG to a client config file. The active controller must be \
                    kraftd.";
        return step.notes.push(note.to_owned());
    }

    let resource = &change.resource;
    let old = change.values.before.as_deref();
    let present = now.config(resource).and_then(|all| all.get(&change.key));
    let key = match resource.kind {
        // A topic that the script creates is empty.
        configs::TOPIC if now.topic_by_name(&resource.name).is_some() => &*change.key,
        configs::BROKER => &*change.key,
        _ => return,
    };
    // `kafka-configs.sh` sends the request to the broker itself, so that broker must be running.
    if let (configs::BROKER, Ok(id)) = (resource.kind, resource.name.parse())
        && !now.broker(NodeId(id)).is_some_and(Broker::is_active)
    {
        step.remedies.clear();
        return step.notes.push(format!(
            "Not undone: node {id} is not a running broker, so kafka-configs.sh needs \
             --bootstrap-controller."
        ));
    }

    let edit = ConfigEdit {
        resource,
        key,
        value: old,
    };
    if lowers_min_isr(now, edit, present) {
        let harm = format!("Undoing this change can lower {MIN_ISR}. {LOWER_MIN_ISR_WARNING}");
        return step.require_consent(&harm);
    }
    if delays_flush(edit, present) {
        return step.require_consent("Undoing this change can make the brokers fsync less often.");
    }

    let effect = defaults.effect_of(now, edit);
    let risk = if key == UNCLEAN_ELECTION_CONFIG && enables_unclean_elections(now, edit, present) {
        "lose acknowledged messages in an unclean election"
    } else if effect.may_erase() {
        if effect.depends_on_unreported_default() {
            step.notes.push(UNKNOWN_DEFAULT_NOTE.to_owned());
        }
        "delete messages"
    } else {
        return;
    };

    remedy.may_lose = MayLose::Messages;
    let unless = old.map_or(", depending on the brokers' default", |_| "");
    step.notes.push(format!(
        "Undoing this change can {risk}{unless}. To accept that, uncomment the command below."
    ));
}

/// What this value of one of kraftd's configs does, if it turns a protection of messages off.
fn lost_protection(key: &str, value: &str) -> Option<&'static str> {
    match key {
        TRUSTED_DISKS => {
            Some("lets a broker with an empty disk become leader, which erases the other replicas")
        }
        PROTECTIONS if !is_true(value) => Some("turns the protections off"),
        COMPARE_MS if value.trim() == "0" => {
            Some("lets the controller elect leaders without comparing the replicas' logs")
        }
        _ => None,
    }
}

/// The cluster-wide value that applies while the edited resource has none.
fn cluster_default<'a>(now: &'a Image, edit: ConfigEdit<'_>) -> Option<&'a str> {
    let cluster = ConfigResource::all_brokers();
    if *edit.resource == cluster {
        return None;
    }
    now.config(&cluster)?.get(edit.key)
}

fn enables_unclean_elections(now: &Image, edit: ConfigEdit<'_>, present: Option<&str>) -> bool {
    // Without a cluster-wide default, the controllers' static config applies. It is unknown here.
    let inherits_unclean =
        edit.resource.kind != configs::TOPIC || cluster_default(now, edit).is_none_or(is_true);
    !present.is_some_and(is_true) && edit.value.map_or(inherits_unclean, is_true)
}

/// Whether the edit can raise the number of messages or the time between two fsyncs. Kafka's
/// defaults set no limit.
fn delays_flush(edit: ConfigEdit<'_>, present: Option<&str>) -> bool {
    const FLUSH_CONFIGS: [&str; 4] = [
        "flush.messages",
        "flush.ms",
        "log.flush.interval.messages",
        "log.flush.interval.ms",
    ];

    let limit = |value: Option<&str>| {
        let number = value.and_then(|text| text.trim().parse::<i64>().ok());
        number.unwrap_or(i64::MAX)
    };
    FLUSH_CONFIGS.contains(&edit.key) && limit(edit.value) > limit(present)
}

/// Whether the edit can lower `min.insync.replicas`. Without a dynamic default, the brokers' static
/// configs can have any value.
fn lowers_min_isr(now: &Image, edit: ConfigEdit<'_>, present: Option<&str>) -> bool {
    if edit.key != MIN_ISR {
        return false;
    }

    let minimum = |value: Option<&str>| {
        let text = value.or_else(|| cluster_default(now, edit))?;
        text.trim().parse::<u32>().ok()
    };
    minimum(edit.value).unwrap_or(1) < minimum(present).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use kraftd_diagnosis::remedies::retention::may_erase;

    use super::*;

    #[test]
    fn only_a_value_that_ends_a_protection_needs_consent() {
        for (key, value, ends_one) in [
            (PROTECTIONS, "false", true),
            (PROTECTIONS, "true", false),
            (COMPARE_MS, "0", true),
            (COMPARE_MS, "60000", false),
        ] {
            assert_eq!(
                lost_protection(key, value).is_some(),
                ends_one,
                "{key}={value}"
            );
        }
    }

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
            ("log.cleaner.delete.retention.ms", "2000", "1000", true),
            ("min.compaction.lag.ms", "1000", "2000", false),
            ("max.compaction.lag.ms", "2000", "1000", true),
            ("segment.ms", "2000", "1000", false),
        ] {
            let [now, then] = [present, old].map(|it| Some(it).filter(|it| !it.is_empty()));
            assert_eq!(
                may_erase(key, now, then),
                is_risky,
                "{key}: {present} to {old}"
            );
        }
    }

    #[test]
    fn unclean_elections_are_a_risk_unless_they_are_enabled_already() {
        let enables = |present, value| {
            let edit = ConfigEdit {
                resource: &ConfigResource::topic("a"),
                key: UNCLEAN_ELECTION_CONFIG,
                value,
            };
            enables_unclean_elections(&Image::empty(), edit, Some(present))
        };

        assert!(enables("false", Some("true")));
        assert!(enables("false", None));
        assert!(!enables("true", None));
        assert!(!enables("true", Some("false")));
    }
}
