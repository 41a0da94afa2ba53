//! Advice on the protections that only a kraftd controller has: demotion, partition limits,
//! replaced disks, crash detection and replica comparisons.

use kraftd_core::controller::configs::own;
use kraftd_core::controller::levels::metadata_version;
use kraftd_core::controller::partitions::rules::ElectionRules;
use kraftd_core::controller::protections::{self, BrokerList, ProtectionPolicy};
use kraftd_core::image::Broker;
use kraftd_core::keys::{
    AUDIT_RECORDS, BROKER_CLIENT_CONFIG, BROKER_CLIENT_LISTENER, BROKER_PARTITIONS_MAX, COMPARE_MS,
    CRASH_DETECTION, DEMOTED, PARTITIONS_MAX, PROTECTED_TOPICS, SICK_ACTION, TRUSTED_DISKS,
};
use kraftd_core::types::format::{examples, form, list, number};
use kraftd_core::types::{BrokerNote, NodeId, NoteKind, quote};

use super::table::Check;
use crate::facts::counts::BrokerLoad;
use crate::facts::settings::ControllerSettings;
use crate::facts::subject::Subject;
use crate::finding::Finding;
use crate::remedies::Action;
use crate::remedies::candidates::is_leader_candidate;

/// `partition-limit` is reported once usage reaches this percentage of a configured limit.
const LIMIT_WARN_PERCENT: usize = 90;

impl<'a> Subject<'a> {
    /// Returns the configs of kraftd's protections, such as demotion and partition limits, as the
    /// active controller applies them.
    pub(crate) fn protection_policy(&self) -> ProtectionPolicy<'a> {
        ProtectionPolicy::resolve(self.image(), self.quorum())
    }

    /// The rules by which the active controller elects partition leaders.
    pub(crate) fn election_rules(&self) -> ElectionRules<'a> {
        self.quorum().election_rules(self.image())
    }

    /// Returns the dynamic value of a protection config, or else the active controller's static
    /// value. An empty value counts as unset.
    fn protection_config(&self, key: &str) -> Option<&'a str> {
        self.protection_policy()
            .value(key)
            .filter(|text| !text.is_empty())
    }

    /// Returns the notes of this `kind`. A note is an observation about one broker, made by the
    /// active controller or by this process.
    pub(crate) fn notes(
        &self,
        kind: NoteKind,
    ) -> impl Iterator<Item = &'a BrokerNote> + Clone + use<'a> {
        self.quorum()
            .broker_notes
            .iter()
            .filter(move |note| note.kind() == kind)
    }

    /// The brokers that are neither fenced nor shutting down, in the order of their ids.
    pub(super) fn active_brokers(&self) -> impl Iterator<Item = &'a Broker> + use<'a> {
        let brokers = self.image().brokers().values();
        brokers
            .map(|broker| &**broker)
            .filter(|broker| broker.is_active())
    }

    /// The number of partitions that broker `id` leads.
    pub(super) fn leader_count(&self, id: NodeId) -> usize {
        let load = self.counts.brokers.get(&id);
        load.map_or(0, |load| load.leader_count)
    }

    /// The static config of the active controller, if it is known.
    pub(super) fn active_controller_configs(&self) -> Option<&'a ControllerSettings> {
        self.facts.controller_settings.get(&self.quorum().leader?)
    }

    /// Whether the controller is configured to move leadership off sick brokers.
    pub(crate) fn has_sick_broker_failover(&self) -> bool {
        self.protection_policy().sick_action() == protections::SickBrokerAction::Failover
    }

    pub fn demoted_brokers(&self) -> BrokerList<'a> {
        self.protection_policy().demoted()
    }
}

pub(crate) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let finding_builders = [
        replaced_disks_finding,
        missing_directory_ids_finding,
        trusted_disks_finding,
        demoted_brokers_finding,
        unused_patterns_finding,
        partition_limit_finding,
        replica_limit_finding,
        ignored_by_java_finding,
        crash_detection_finding,
        crate::protections::finding,
        super::first_acl::finding,
    ];
    let findings = finding_builders.map(|build_finding| build_finding(subject));
    findings
        .into_iter()
        .flatten()
        .chain(query_failure_findings(subject))
}

/// Sets the finding's remedy to a command that deletes the config `key`, if that config is set
/// dynamically.
fn with_config_removal(subject: &Subject<'_>, key: &str, finding: Finding) -> Finding {
    let is_dynamic = own::stored_default(subject.image(), key).is_some();
    finding.suggesting(is_dynamic.then(|| Action::delete_default(subject.image(), key)))
}

/// Reports the brokers whose replica would be elected leader of an offline partition if it were not
/// on a new disk.
fn replaced_disks_finding(subject: &Subject<'_>) -> Option<Finding> {
    let image = subject.image();
    let has_replica_kept_from_leading = |id: &NodeId| {
        image.partitions_without_leader().any(|partition| {
            // A reassignment can leave a former replica among the eligible ones.
            partition.state.replicas().contains(&id.0)
                && is_leader_candidate(partition.state, id.0)
                && !image.has_online_replica(partition.state, id.0)
        })
    };
    let new_disk_brokers = subject.notes(NoteKind::NewDisk).map(|note| note.broker);
    let brokers = Vec::from_iter(new_disk_brokers.filter(has_replica_kept_from_leading));

    let statement = "a new disk. The replicas on it are not elected, because an empty leader \
                     would make the other replicas truncate their messages.";

    let comparisons = subject
        .notes(NoteKind::ComparedOnHold)
        .filter(|note| brokers.contains(&note.broker));
    let examples = Vec::from_iter(comparisons.map(|note| format!("One example is {}.", note.note)));

    let step = "Bring the old disk back, or elect another replica with `kraftd elect`.";
    let mut finding = Finding::for_brokers(Check::DiskReplaced, brokers, statement, step)?
        .with_warning("Do not enable unclean elections: the empty replica could become leader.");
    finding.advice.add_evidence(examples.join(" "));
    finding.advice.add_note(
        "If the new disk is a copy of the old one, or you keep both, see \
         docs/guide/emergencies.md#a-disk-was-replaced.",
    );
    Some(finding)
}

/// Reports brokers on which the controller may not recognize a replaced disk, because some replicas
/// have no directory id. Such a replica is kept from leading only if all of its broker's registered
/// directories are replaced.
fn missing_directory_ids_finding(subject: &Subject<'_>) -> Option<Finding> {
    let image = subject.image();
    let quorum = subject.quorum();
    let is_led_by_kraftd = !quorum.java_voters.contains(&quorum.leader?);
    if !is_led_by_kraftd
        || image.brokers().len() <= 1
        || subject.protection_policy().is_off_by_opt_out(TRUSTED_DISKS)
    {
        return None;
    }

    let unprotected_brokers = image.brokers().values().filter(|broker| {
        let load = subject.counts.brokers.get(&broker.id);
        broker.directories.len() != 1
            && load.is_some_and(BrokerLoad::has_replicas_without_directory)
    });
    let brokers = Vec::from_iter(unprotected_brokers.map(|broker| broker.id));

    let statement = "replicas without a directory id, so a replica on an empty disk could become \
                     leader and erase the other replicas.";
    let advice = if metadata_version(image).directory_assignment() {
        "Restart these brokers, one at a time: a broker reports its directories when it starts."
    } else {
        "Upgrade metadata.version to 3.7-IV2 or newer."
    };
    Finding::for_brokers(Check::DiskHoldBlind, brokers, statement, advice)
}

fn trusted_disks_finding(subject: &Subject<'_>) -> Option<Finding> {
    // Remind the operator to remove the config only if it is dynamic and the protections are on.
    // Otherwise, trusting new disks is taken to be a permanent choice.
    let policy = subject.protection_policy();
    let value = policy
        .dynamic(TRUSTED_DISKS)
        .filter(|list| !list.is_empty() && policy.protections_enabled())?;

    let text = format!(
        "A replica on an empty disk may become leader and erase the other replicas, because of \
         {TRUSTED_DISKS}={}.",
        quote(value)
    );
    let advice = "Once the replicas on the copied disks lead their partitions, remove the config:";
    let finding = Finding::new(Check::DisksTrusted, text, advice);
    Some(with_config_removal(subject, TRUSTED_DISKS, finding))
}

fn demoted_brokers_finding(subject: &Subject<'_>) -> Option<Finding> {
    let brokers = Vec::from_iter(subject.demoted_brokers().ids().map(NodeId));
    let leader_counts = brokers.iter().map(|id| subject.leader_count(*id));
    let statement = match leader_counts.sum::<usize>() {
        0 => "been demoted.".to_owned(),
        remaining_leaders => format!(
            "been demoted, but {} of the partition leaders are still there.",
            number(remaining_leaders)
        ),
    };
    let advice = format!(
        "A partition without another in-sync replica keeps its leader. To end the demotion, remove \
         the config {DEMOTED}."
    );

    let finding = Finding::for_brokers(Check::BrokerDemoted, brokers, &statement, advice)?;
    Some(with_config_removal(subject, DEMOTED, finding))
}

/// Reports the patterns of protected topics that match no topic. A pattern such as `prod-*` is
/// valid, but does not protect the topic `prod-orders`.
fn unused_patterns_finding(subject: &Subject<'_>) -> Option<Finding> {
    let configured_patterns = subject.protection_config(PROTECTED_TOPICS)?;
    let patterns = subject
        .counts
        .topic_pattern_cache
        .unmatched_patterns(subject.image(), configured_patterns);

    let quoted_patterns = Vec::from_iter(patterns.iter().map(|pattern| quote(pattern)));
    let unused_patterns = examples(&quoted_patterns, patterns.len());
    let text = format!("No topic matches this part of {PROTECTED_TOPICS}: {unused_patterns}.");
    let advice = "Use comma-separated regular expressions that match whole topic names, as in \
        prod-.*,orders.";
    (!patterns.is_empty()).then(|| Finding::new(Check::ProtectionUnused, text, advice))
}

/// Reports that `count` is near or above the limit in the config `key`. `usage` describes the count
/// for the user, and begins the finding's text.
fn near_limit_finding(
    subject: &Subject<'_>,
    key: &str,
    count: usize,
    usage: String,
) -> Option<Finding> {
    let limit: usize = subject.protection_config(key)?.parse().ok()?;
    let text = format!("{usage}; {key} is {}.", number(limit));
    let advice = "The controller refuses partitions beyond the limit. Delete topics, add brokers, \
         or raise the limit.";
    (count * 100 >= limit.saturating_mul(LIMIT_WARN_PERCENT))
        .then(|| Finding::new(Check::PartitionLimit, text, advice))
}

fn partition_limit_finding(subject: &Subject<'_>) -> Option<Finding> {
    let count = subject.image().partition_count();
    let usage = format!("The cluster has {} partitions", number(count));
    near_limit_finding(subject, PARTITIONS_MAX, count, usage)
}

/// Reports the broker with the most replicas if it is near the per-broker partition limit.
fn replica_limit_finding(subject: &Subject<'_>) -> Option<Finding> {
    let loads = subject.counts.brokers.iter();
    let (count, id) = loads.map(|(id, load)| (load.replica_count(), *id)).max()?;

    let usage = format!("Broker {id} has {} replicas", number(count));
    let finding = near_limit_finding(subject, BROKER_PARTITIONS_MAX, count, usage)?;
    Some(finding.about_brokers(vec![id]))
}

/// Reports the configured protections that a Java voter would ignore as the active controller.
fn ignored_by_java_finding(subject: &Subject<'_>) -> Option<Finding> {
    let keys = Vec::from_iter(
        own::LEADER_ENFORCED_CONFIGS
            .into_iter()
            .filter(|key| match *key {
                AUDIT_RECORDS => subject.protection_policy().has_audit_records(),
                SICK_ACTION => subject.has_sick_broker_failover(),
                _ => subject.protection_config(key).is_some(),
            }),
    );
    let java_voters = &subject.quorum().java_voters;

    let text = format!(
        "{} {} {} the Java controller, which ignores {}.",
        form(java_voters.len(), "Voter", "Voters"),
        list(java_voters),
        form(java_voters.len(), "runs", "run"),
        list(&keys)
    );
    let advice = "These configs take effect only while the active controller is kraftd.";
    (!keys.is_empty() && !java_voters.is_empty())
        .then(|| Finding::new(Check::IgnoredByJava, text, advice))
}

/// Returns two texts for the user: why the controller cannot query a broker, and the fix. `detail`
/// is the text of the controller's note about that broker.
fn query_failure_and_fix(kind: NoteKind, detail: &str) -> (String, String) {
    // An ACL for unauthenticated clients would apply to everyone, so credentials come first.
    let access_advice = || {
        format!(
            "Give the controllers their own credentials through {BROKER_CLIENT_CONFIG}, and add \
             only the ACLs that `kraftd protections` prints for that principal"
        )
    };

    match kind {
        NoteKind::NoListener if detail.is_empty() => (
            "no PLAINTEXT listener".to_owned(),
            format!("Set {BROKER_CLIENT_LISTENER} and {BROKER_CLIENT_CONFIG} on the controllers"),
        ),
        NoteKind::NoListener => (
            format!("no listener {detail}"),
            format!("Set {BROKER_CLIENT_LISTENER} to a listener that all brokers have"),
        ),
        NoteKind::QueryRejected => (
            format!("rejected the controller ({detail})"),
            format!(
                "Unless the broker's certificate is invalid, correct the credentials in the \
                 {BROKER_CLIENT_CONFIG} file"
            ),
        ),
        NoteKind::QueryDenied => (
            format!("denied the controller access to the topic {detail}"),
            access_advice(),
        ),
        NoteKind::Unidentified => (
            "denied the request with which the controller verifies the id of a broker older than \
             Kafka 4.4"
                .to_owned(),
            access_advice(),
        ),
        NoteKind::QueryThrottled => (
            "throttled the controller's queries during an election".to_owned(),
            "Give the controller's principal, or the client id `kraftd`, a higher quota for \
             consumer_byte_rate and request_percentage"
                .to_owned(),
        ),
        _ => (
            format!("not responded to the controller ({detail})"),
            format!(
                "Open that port, correct the broker's advertised.listeners, or name another \
                 listener in {BROKER_CLIENT_LISTENER}"
            ),
        ),
    }
}

/// Reports the brokers that the controller cannot query for a replica comparison: one finding for
/// each kind of failure, with the details of its first broker.
fn query_failure_findings(subject: &Subject<'_>) -> Vec<Finding> {
    use NoteKind::*;

    if subject.protection_policy().compare_ms() == 0 {
        return Vec::new();
    }

    let finding_for_kind = |kind| {
        let first_note = subject.notes(kind).next()?.note.to_string();
        let (cause, fix) = query_failure_and_fix(kind, &first_note);

        // Without a partition that has several replicas, there is nothing to compare.
        let mut partitions = subject.image().partitions();
        if !partitions.any(|partition| partition.state.replicas().len() > 1) {
            return None;
        }

        let brokers = Vec::from_iter(subject.notes(kind).map(|note| note.broker));
        let statement = format!(
            "{cause}, so an election after a crash can erase messages of the most complete replica."
        );
        let advice = format!(
            "{fix}; see docs/protection-rules.md#access-to-the-brokers. A controller reads \
             kraftd.broker.client.* and the client config only at startup. {COMPARE_MS}=0 turns \
             these queries off."
        );
        Finding::for_brokers(Check::ComparisonBlind, brokers, &statement, advice)
    };

    let kinds = [
        NoListener,
        QueryRejected,
        QueryDenied,
        Unidentified,
        QueryThrottled,
        QueryFailed,
    ];
    kinds.into_iter().filter_map(finding_for_kind).collect()
}

/// Reports the brokers whose crash the controller cannot detect, because it reaches none of their
/// listeners.
fn crash_detection_finding(subject: &Subject<'_>) -> Option<Finding> {
    let notes = subject.notes(NoteKind::Unwatched);
    let brokers = Vec::from_iter(notes.clone().map(|note| note.broker));
    let addresses = examples(&Vec::from_iter(notes.map(|note| &note.note)), brokers.len());
    let statement = format!(
        "no listener that the controller can reach ({addresses}), so a crash is noticed only after \
         the session timeout."
    );
    let advice = format!(
        "Let the controllers connect to one advertised listener of each broker, or set \
         {CRASH_DETECTION}=false."
    );
    Finding::for_brokers(Check::CrashDetectionBlind, brokers, &statement, advice)
}
