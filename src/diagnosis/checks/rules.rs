//! Advice on the rules that only a kraftd controller has: demotion, limits, disks, crashes and
//! comparisons.

use kraftd_core::controller::configs::own;
use kraftd_core::controller::levels::metadata_version;
use kraftd_core::controller::partitions::rules::Rules;
use kraftd_core::controller::safeguards::{self, BrokerList, SafeguardPolicy};
use kraftd_core::image::FoundPartition;
use kraftd_core::keys::{
    BROKER_CLIENT_CONFIG, BROKER_CLIENT_LISTENER, BROKER_PARTITIONS_MAX, COMPARE_MS,
    CRASH_DETECTION, DEMOTED, PARTITIONS_MAX, PROTECTED_TOPICS, SICK_ACTION, TRUSTED_DISKS,
};
use kraftd_core::types::format::{examples, form, list, number};
use kraftd_core::types::{BrokerNote, NoteKind, quote};

use super::table::Check;
use crate::facts::counts::Load;
use crate::facts::subject::{Subject, brokers_have};
use crate::finding::{Finding, Severity};
use crate::remedies::Action;

/// From this share of a limit on, there is a warning.
const NEAR_PERCENT: usize = 90;

impl<'a> Subject<'a> {
    pub(crate) fn policy(&self) -> SafeguardPolicy<'a> {
        SafeguardPolicy::resolve(self.image(), self.quorum())
    }

    pub(crate) fn rules(&self) -> Rules<'a> {
        self.quorum().rules(self.image())
    }

    /// A dynamic value, or else that in the file of the leader.
    fn setting(&self, key: &str) -> Option<&'a str> {
        self.policy().value(key).filter(|text| !text.is_empty())
    }

    pub(crate) fn notes(
        &self,
        kind: NoteKind,
    ) -> impl Iterator<Item = &'a BrokerNote> + Clone + use<'a> {
        self.quorum()
            .notes
            .iter()
            .filter(move |it| it.kind() == kind)
    }

    pub(crate) fn has_failover(&self) -> bool {
        self.policy().sick_action() == safeguards::SickBrokerAction::Failover
    }

    pub fn demoted(&self) -> BrokerList<'a> {
        self.policy().demoted()
    }
}

pub(crate) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    let found = [
        new_disks,
        unknown_disks,
        trusted_disks,
        demoted,
        unused_patterns,
        partitions,
        replicas,
        ignored,
        unwatched,
        crate::protections::finding,
        super::first_acl::finding,
    ]
    .map(|it| it(subject));
    found.into_iter().flatten().chain(unqueried(subject))
}

/// With the command that removes a dynamic value.
fn reminder(subject: &Subject<'_>, key: &str, finding: Finding) -> Finding {
    let removal = Action::DeleteConfigs(own::place(subject.image(), key), vec![key.to_owned()]);
    let is_dynamic = own::stored(subject.image(), key).is_some();
    Finding {
        remedies: Vec::from_iter(is_dynamic.then(|| removal.into())),
        ..finding
    }
}

fn new_disks(subject: &Subject<'_>) -> Option<Finding> {
    let waits = |id: &i32| {
        let mut offline = subject.image().partitions_without_leader();
        offline.any(
            |FoundPartition {
                 state: partition, ..
             }| {
                let candidates = [partition.isr(), partition.elr(), partition.last_known_elr()];
                // A reassignment can leave a former replica among the eligible ones.
                partition.replicas().contains(id)
                    && candidates.iter().any(|it| it.contains(id))
                    && !subject.image().has_online_replica(partition, *id)
            },
        )
    };
    let brokers = Vec::from_iter(
        subject
            .notes(NoteKind::NewDisk)
            .map(|it| it.broker.0)
            .filter(waits),
    );
    let who = (!brokers.is_empty()).then(|| brokers_have(&brokers))?;
    let text = format!(
        "{who} a new disk. The replicas on it are not elected, because an empty leader would make \
         the other replicas truncate their messages."
    );
    let compared = subject.notes(NoteKind::ComparedOnHold);
    let numbers = compared.filter(|it| brokers.contains(&it.broker.0));
    let numbers = String::from_iter(numbers.map(|it| format!("One example is {}. ", it.note)));
    let advice = format!(
        "{numbers}Bring the old disk back, or elect another replica with `kraftd elect`. Do not \
         enable unclean elections: the empty replica could become leader. If the new disk is a \
         copy of the old one, or you keep both, see docs/guide/emergencies.md#a-disk-was-replaced."
    );
    Some(Finding {
        brokers,
        ..Finding::new(Check::DiskReplaced, Severity::Degraded, text, advice)
    })
}

/// A replica without a directory id is held only if its broker replaces all registered directories.
fn unknown_disks(subject: &Subject<'_>) -> Option<Finding> {
    let (image, quorum) = (subject.image(), subject.quorum());
    quorum
        .leader
        .filter(|it| !quorum.java_voters.contains(it) && image.brokers().len() > 1)
        .filter(|_| !subject.policy().is_off_by_opt_out(TRUSTED_DISKS))?;
    let blind = image.brokers().values().filter(|it| {
        let load = subject.counts.brokers.get(&it.id.0);
        it.directories.len() != 1 && load.is_some_and(Load::has_replicas_without_directory)
    });
    let brokers = Vec::from_iter(blind.map(|it| it.id.0));
    let who = (!brokers.is_empty()).then(|| brokers_have(&brokers))?;
    let text = format!(
        "{who} replicas without a directory id, so a replica on an empty disk could become leader \
         and erase the other replicas."
    );
    let advice = match metadata_version(image).directory_assignment() {
        true => {
            "Restart these brokers, one at a time: a broker reports its directories when it starts."
        }
        false => "Upgrade metadata.version to 3.7-IV2 or newer.",
    };
    Some(Finding {
        brokers,
        ..Finding::advice(Check::DiskHoldBlind, text, advice)
    })
}

fn trusted_disks(subject: &Subject<'_>) -> Option<Finding> {
    // A value in the file is a lasting choice, and so is one without the protections.
    let policy = subject.policy();
    let value = policy
        .dynamic(TRUSTED_DISKS)
        .filter(|list| !list.is_empty() && policy.protections_enabled())?;
    let text = format!(
        "A replica on an empty disk may become leader and erase the other replicas, because of \
         {TRUSTED_DISKS}={}.",
        quote(value)
    );
    let advice = "Once the replicas on the copied disks lead their partitions, remove the config:";
    Some(reminder(
        subject,
        TRUSTED_DISKS,
        Finding::advice(Check::DisksTrusted, text, advice),
    ))
}

fn demoted(subject: &Subject<'_>) -> Option<Finding> {
    let brokers = Vec::from_iter(subject.demoted().ids());
    let who = (!brokers.is_empty()).then(|| brokers_have(&brokers))?;
    let led = brokers
        .iter()
        .filter_map(|id| subject.counts.brokers.get(id))
        .map(|it| it.leaders);
    let text = match led.sum::<usize>() {
        0 => format!("{who} been demoted."),
        left => format!(
            "{who} been demoted, but {} of the partition leaders are still there.",
            number(left)
        ),
    };
    let advice = format!(
        "A partition without another in-sync replica keeps its leader. To end the demotion, remove \
         the config {DEMOTED}."
    );
    Some(reminder(
        subject,
        DEMOTED,
        Finding {
            brokers,
            ..Finding::advice(Check::BrokerDemoted, text, &advice)
        },
    ))
}

/// A pattern such as `prod-*` is valid, but protects no topic `prod-orders`.
fn unused_patterns(subject: &Subject<'_>) -> Option<Finding> {
    let setting = subject.setting(PROTECTED_TOPICS)?;
    let patterns = subject.counts.matches.unused(subject.image(), setting);
    let unused = examples(
        &Vec::from_iter(patterns.iter().map(|it| quote(it))),
        patterns.len(),
    );
    let text = format!("No topic matches this part of {PROTECTED_TOPICS}: {unused}.");
    let advice = "Use comma-separated regular expressions that match whole topic names, as in \
        prod-.*,orders.";
    (!patterns.is_empty()).then(|| Finding::advice(Check::ProtectionUnused, text, advice))
}

fn near_limit(subject: &Subject<'_>, key: &str, count: usize, what: String) -> Option<Finding> {
    let max: usize = subject.setting(key)?.parse().ok()?;
    let text = format!("{what}; {key} is {}.", number(max));
    let advice = "The controller refuses partitions beyond the limit. Delete topics, add brokers, \
         or raise the limit.";
    (count * 100 >= max.saturating_mul(NEAR_PERCENT))
        .then(|| Finding::advice(Check::PartitionLimit, text, advice))
}

fn partitions(subject: &Subject<'_>) -> Option<Finding> {
    let count = subject.image().partition_count();
    near_limit(
        subject,
        PARTITIONS_MAX,
        count,
        format!("The cluster has {} partitions", number(count)),
    )
}

fn replicas(subject: &Subject<'_>) -> Option<Finding> {
    let (count, id) = subject
        .counts
        .brokers
        .iter()
        .map(|(id, it)| (Load::replicas(it), *id))
        .max()?;
    let finding = near_limit(
        subject,
        BROKER_PARTITIONS_MAX,
        count,
        format!("Broker {id} has {} replicas", number(count)),
    )?;
    Some(Finding {
        brokers: vec![id],
        ..finding
    })
}

fn ignored(subject: &Subject<'_>) -> Option<Finding> {
    let keys = Vec::from_iter(
        own::RULES
            .into_iter()
            .filter(|key| subject.setting(key).is_some())
            .filter(|key| *key != SICK_ACTION || subject.has_failover()),
    );
    let java = &subject.quorum().java_voters;
    let text = format!(
        "{} {} {} the Java controller, which ignores {}.",
        form(java.len(), "Voter", "Voters"),
        list(java),
        form(java.len(), "runs", "run"),
        list(&keys)
    );
    let advice = "These configs take effect only while the active controller is kraftd.";
    (!keys.is_empty() && !java.is_empty())
        .then(|| Finding::advice(Check::IgnoredByJava, text, advice))
}

/// Why the controller cannot query a broker, and the cure. `detail` is the sentence of the note.
fn obstacle(kind: NoteKind, detail: &str) -> (String, String) {
    // A right for clients without a login would be a right for everyone.
    let allow = || {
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
            allow(),
        ),
        NoteKind::Unidentified => (
            "denied the request with which the controller verifies the id of a broker older than \
             Kafka 4.4"
                .to_owned(),
            allow(),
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

/// One finding for each kind of obstacle, with the details of its first broker.
fn unqueried(subject: &Subject<'_>) -> Vec<Finding> {
    use NoteKind::*;
    if subject.policy().compare_ms() == 0 {
        return Vec::new();
    }
    let finding = |kind| {
        let (cause, cure) = obstacle(kind, &subject.notes(kind).next()?.note.to_string());
        subject
            .image()
            .partitions()
            .find(|it| it.state.replicas().len() > 1)?;
        let brokers = Vec::from_iter(subject.notes(kind).map(|it| it.broker.0));
        let text = format!(
            "{} {cause}, so an election after a crash can erase messages of the most complete \
             replica.",
            brokers_have(&brokers)
        );
        let advice = format!(
            "{cure}; see docs/protection-rules.md#access-to-the-brokers. A controller reads \
             kraftd.broker.client.* and the client config only at startup. {COMPARE_MS}=0 turns \
             these queries off."
        );
        Some(Finding {
            brokers,
            ..Finding::advice(Check::ComparisonBlind, text, &advice)
        })
    };
    let kinds = [
        NoListener,
        QueryRejected,
        QueryDenied,
        Unidentified,
        QueryThrottled,
        QueryFailed,
    ];
    kinds.into_iter().filter_map(finding).collect()
}

fn unwatched(subject: &Subject<'_>) -> Option<Finding> {
    let notes = subject.notes(NoteKind::Unwatched);
    let brokers = Vec::from_iter(notes.clone().map(|it| it.broker.0));
    let who = (!brokers.is_empty()).then(|| brokers_have(&brokers))?;
    let addresses = examples(&Vec::from_iter(notes.map(|it| &it.note)), brokers.len());
    let text = format!(
        "{who} no listener that the controller can reach ({addresses}), so a crash is noticed only \
         after the session timeout."
    );
    let advice = format!(
        "Let the controllers connect to one advertised listener of each broker, or set \
         {CRASH_DETECTION}=false."
    );
    Some(Finding {
        brokers,
        ..Finding::advice(Check::CrashDetectionBlind, text, &advice)
    })
}
