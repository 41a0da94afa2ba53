//! Which protections one controller has, by its settings and by its trials at the brokers.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::controller::levels::metadata_version;
use kraftd_core::controller::partitions::election::UNCLEAN;
use kraftd_core::controller::safeguards::{SafeguardPolicy, SickBrokerAction};
use kraftd_core::controller::security::authorize::{AuthorizerRules, Operation};
use kraftd_core::image::Image;
use kraftd_core::keys::{
    BROKER_CLIENT_CONFIG, BROKER_CLIENT_LISTENER, COMPARE_MS, CRASH_DETECTION, PROTECTED_TOPICS,
    PROTECTIONS, SHUTDOWN_GUARD, SICK_ACTION, TRUSTED_DISKS,
};
use kraftd_core::types::format::{examples, form};
use kraftd_core::types::ids::DIR_MIGRATING;
use kraftd_core::types::log_end::QueryFailure;
use kraftd_core::types::protection::{Force, Obstacle, Protection, Standing, Trial};
use kraftd_core::types::quote;

use super::doubts::Doubts;
use super::exemption::Exemption;
use super::rights::{self, Rights};
use crate::Check;
use crate::facts::meter::GROUP_PREFIX;
use crate::facts::subject;

/// The brokers with replicas whose disk the controller could not recognize. Reads all partitions.
pub fn without_directory_ids(image: &Image) -> Vec<i32> {
    let brokers = image.brokers().values();
    let several = brokers.filter(|broker| broker.directories.len() != 1);
    let mut open = Vec::from_iter(several.map(|broker| broker.id.0));
    let mut found = Vec::new();
    for partition in image
        .partitions()
        .take(if open.is_empty() { 0 } else { usize::MAX })
    {
        let (ids, places) = (partition.state.replicas(), partition.state.directories());
        for (id, _) in ids
            .iter()
            .zip(places.iter())
            .filter(|(_, place)| **place == DIR_MIGRATING)
        {
            found.extend(open.extract_if(.., |other| other == id));
        }
    }
    found.sort_unstable();
    found
}

const SAME_MODE: &str = "Give all voters the same release and the same kraftd.protections.enable: \
    see docs/guide/switch.md";

/// Why a protection is not on.
struct Lack {
    force: Force,
    reason: String,
    remedy: String,
}

/// What a protection that is on does not cover. It is advice, and changes no exit code.
#[derive(Default)]
struct Limit {
    reason: String,
    remedy: String,
}

type Checked = Result<(), Lack>;

fn lack(force: Force, reason: impl Into<String>, remedy: impl Into<String>) -> Checked {
    let (reason, remedy) = (reason.into(), remedy.into());
    Err(Lack {
        force,
        reason,
        remedy,
    })
}

/// What one controller knows.
pub struct Means<'a> {
    pub policy: SafeguardPolicy<'a>,
    /// Of the login at the brokers, if it has a name.
    pub user: Option<&'a str>,
    /// Those of this controller.
    pub authorizer: Option<&'a AuthorizerRules>,
    /// By broker. A broker without an entry was not tried yet.
    pub trials: &'a BTreeMap<i32, Trial>,
    pub doubts: &'a Doubts,
    /// The result of [`without_directory_ids`].
    pub without_ids: &'a [i32],
    pub exemption: Option<&'a Exemption>,
}

impl Means<'_> {
    pub fn standings(&self) -> Vec<Standing> {
        Vec::from_iter(Protection::ALL.map(|protection| self.standing(protection)))
    }

    fn standing(&self, protection: Protection) -> Standing {
        let standing = |force, reason, remedy| Standing {
            protection,
            force,
            reason,
            remedy,
        };

        match self.check(protection) {
            Ok(()) => {
                let limit = self.limit(protection).unwrap_or_default();
                standing(Force::On, limit.reason, limit.remedy)
            }
            Err(_) if self.is_declined(protection) => {
                let reason = format!("{PROTECTIONS}=false");
                standing(Force::Unused, reason, SAME_MODE.to_owned())
            }
            Err(lack) => standing(lack.force, lack.reason, lack.remedy),
        }
    }

    fn limit(&self, protection: Protection) -> Option<Limit> {
        match protection {
            Protection::CrashDetection => self.exemption.map(|exemption| Limit {
                reason: exemption.clause(),
                remedy: Exemption::CHOICE.to_owned(),
            }),
            // Each remedy ends with a command, so it has a line of its own.
            Protection::OutageReport => {
                let limits = [self.denied_topic_configs(), self.denied_probe_groups()];
                limits.into_iter().flatten().reduce(|first, second| Limit {
                    reason: format!("{}, and {}", first.reason, second.reason),
                    remedy: format!("{}\n{}", first.remedy, second.remedy),
                })
            }
            _ => None,
        }
    }

    fn denied_topic_configs(&self) -> Option<Limit> {
        let image = self.policy.image;
        let denials = self.trials().flat_map(|trial| &trial.denied_to_checks);
        let names = denials.flat_map(|denied| &denied.topics);
        let mut topics = BTreeSet::from_iter(names.map(String::as_str));

        // The trial can be a minute older than an ACL that the operator has added.
        topics.retain(|topic| {
            image.topic_by_name(topic).is_some()
                && !rights::may_describe_configs(image.acls(), self.user, topic)
        });
        if topics.is_empty() {
            return None;
        }

        let reason = format!(
            "the check {} lacks DESCRIBE_CONFIGS on the {} {}",
            Check::SettingDiverged,
            form(topics.len(), "topic", "topics"),
            examples(&Vec::from_iter(&topics), topics.len())
        );
        let remedy = self.allow(|rights| rights.for_topics(Operation::DescribeConfigs, &topics));
        Some(Limit { reason, remedy })
    }

    fn denied_probe_groups(&self) -> Option<Limit> {
        let mut denials = self.trials().flat_map(|trial| &trial.denied_to_checks);
        let group = denials.find_map(|denied| denied.group)?;
        if rights::may_describe_group(self.policy.image.acls(), self.user, group) {
            return None;
        }

        let reason = format!(
            "the check {} lacks DESCRIBE on the groups with the prefix {GROUP_PREFIX}",
            Check::CoordinatorFailed
        );
        let remedy = self.allow(|rights| rights.for_probe_groups());
        Some(Limit { reason, remedy })
    }

    /// With Java's elections, the operator expects only what a further key asks for.
    fn is_declined(&self, protection: Protection) -> bool {
        let policy = self.policy;
        let keys = [BROKER_CLIENT_CONFIG, BROKER_CLIENT_LISTENER];
        let has_login = keys.into_iter().any(|key| policy.value(key).is_some());
        let is_requested = match protection {
            Protection::BestCopy => policy.compare_ms() > 0,
            Protection::CrashDetection => policy.detects_crashes(),
            Protection::ReplacedDisks => policy.trusted_disks().0 == Some(""),
            Protection::SickReport | Protection::OutageReport => {
                has_login && policy.sends_queries() && policy.sick_action() != SickBrokerAction::Off
            }
            Protection::SickFailover | Protection::ShutdownGuard | Protection::ProtectedTopics => {
                true
            }
        };
        !policy.protections_enabled() && !is_requested
    }

    fn check(&self, protection: Protection) -> Checked {
        let policy = self.policy;
        let chosen = |is_set: bool, line: String| match is_set {
            true => Ok(()),
            false => lack(Force::Unused, "it is optional", format!("Set {line}.")),
        };
        match protection {
            Protection::BestCopy => {
                self.check_key(COMPARE_MS, policy.compare_ms() > 0)?;
                self.check_logs(true)
            }
            Protection::CrashDetection => self.check_ports(),
            Protection::ReplacedDisks => self.check_directories(),
            Protection::SickReport => self.check_watch(true),
            Protection::OutageReport => self.check_watch(false).and_then(|()| self.check_disks()),
            Protection::SickFailover => {
                let line = format!("{SICK_ACTION}=failover");
                chosen(policy.sick_action() == SickBrokerAction::Failover, line)?;
                self.check_watch(true)
            }
            Protection::ShutdownGuard => chosen(
                policy.shutdown_guard_ms() > 0,
                format!("{SHUTDOWN_GUARD}=120000"),
            ),
            Protection::ProtectedTopics => chosen(
                policy
                    .value(PROTECTED_TOPICS)
                    .is_some_and(|list| !list.is_empty()),
                format!("{PROTECTED_TOPICS} to patterns such as prod-.*"),
            ),
        }
    }

    /// Fails if the key has the value that turns a protection off.
    fn check_key(&self, key: &str, is_on: bool) -> Checked {
        let value = quote(self.policy.value(key).unwrap_or_default());
        let remedy = format!(
            "Remove {key} from server.properties, or with kafka-configs.sh if it \
            is a dynamic config."
        );
        match is_on {
            true => Ok(()),
            false => lack(Force::Off, format!("{key}={value}"), remedy),
        }
    }

    fn active(&self) -> impl Iterator<Item = i32> {
        let brokers = self.policy.image.brokers().values();
        brokers
            .filter(|broker| broker.is_active())
            .map(|broker| broker.id.0)
    }

    /// The running brokers whose trials have this result.
    fn brokers_with(&self, holds: impl Fn(&Trial) -> bool) -> Vec<i32> {
        Vec::from_iter(
            self.active()
                .filter(|id| self.trials.get(id).is_some_and(&holds)),
        )
    }

    fn check_tried(&self, has_result: impl Fn(&Trial) -> bool) -> Checked {
        let is_open = |id: &i32| !self.trials.get(id).is_some_and(&has_result);
        match Vec::from_iter(self.active().filter(is_open)).as_slice() {
            _ if self.active().next().is_none() => lack(Force::Unknown, "no broker is running", ""),
            [] => Ok(()),
            ids => lack(
                Force::Unknown,
                format!("{} not responded yet", brokers_have(ids)),
                "",
            ),
        }
    }

    fn check_ports(&self) -> Checked {
        self.check_key(CRASH_DETECTION, self.policy.detects_crashes())?;
        let closed = self.brokers_with(|trial| trial.has_open_port == Some(false));
        if !closed.is_empty() {
            let reason = format!(
                "{} no listener that the controller can reach",
                brokers_have(&closed)
            );
            return lack(
                Force::Off,
                reason,
                "Let the controller connect to one advertised listener of each broker.",
            );
        }
        self.check_tried(|trial| trial.has_open_port.is_some())
    }

    fn check_directories(&self) -> Checked {
        self.check_key(
            TRUSTED_DISKS,
            self.policy.trusted_disks().0.is_none_or(str::is_empty),
        )?;
        let unclean = self.policy.value(UNCLEAN);
        self.check_key(
            UNCLEAN,
            unclean.is_none_or(|text| !text.eq_ignore_ascii_case("true")),
        )?;
        if !metadata_version(self.policy.image).directory_assignment() {
            let remedy = "Upgrade metadata.version to 3.7-IV2 or newer.";
            return lack(Force::Off, "the metadata has no directory ids", remedy);
        }
        if self.without_ids.is_empty() {
            return Ok(());
        }
        let reason = format!(
            "{} replicas without a directory id",
            brokers_have(self.without_ids)
        );
        lack(Force::Off, reason, "Restart these brokers, one at a time.")
    }

    fn check_watch(&self, needs_read: bool) -> Checked {
        self.check_key(
            SICK_ACTION,
            self.policy.sick_action() != SickBrokerAction::Off,
        )?;
        self.check_logs(needs_read)
    }

    fn check_logs(&self, needs_read: bool) -> Checked {
        self.check_key(COMPARE_MS, self.policy.sends_queries())?;
        let obstacles = self.trials().filter_map(|trial| trial.obstacle.as_ref());
        let counts = |obstacle: &&Obstacle| needs_read || !matches!(obstacle, Obstacle::NoRead(_));
        if let Some(first) = { obstacles }.find(counts) {
            let kind = Some(std::mem::discriminant(first));
            let same = |trial: &Trial| trial.obstacle.as_ref().map(std::mem::discriminant) == kind;
            return self.explain(first, &brokers_have(&self.brokers_with(same)));
        }
        self.check_tried(|_| true)?;
        let has_answered = |trial: &Trial| trial.has_read == Some(true) || trial.obstacle.is_some();
        match self.brokers_with(has_answered).is_empty() {
            true => lack(
                Force::Unknown,
                "there is no topic with a leader on which to test the permissions",
                "Create a topic, or wait until one has a leader.",
            ),
            // Only READ is denied, which this protection does not need.
            false if self.trials().any(|trial| trial.obstacle.is_some()) => Ok(()),
            false => self.check_doubts(),
        }
    }

    fn check_doubts(&self) -> Checked {
        let what = match self.doubts.untried(self.trials).max() {
            None => return Ok(()),
            Some(None) => "its credentials".to_owned(),
            Some(Some(topic)) => format!("the topic {topic}"),
        };
        let reason = format!("the controller has not tested {what} with the current ACLs yet");
        let remedy = "Try again in a few seconds. Only a topic with a leader can be tested.";
        lack(Force::Unknown, reason, remedy)
    }

    fn check_disks(&self) -> Checked {
        let denying = self.brokers_with(Trial::denies_cluster);
        if !denying.is_empty() {
            let reason = format!(
                "{} denied the controller DESCRIBE or DESCRIBE_CONFIGS on the cluster",
                brokers_have(&denying)
            );
            return lack(
                Force::Off,
                reason,
                self.allow(|rights| rights.for_cluster()),
            );
        }
        self.check_tried(|trial| trial.shows_disks.is_some())
    }

    /// A right for clients without a login would be a right for everyone.
    fn allow(&self, remedy: impl FnOnce(&Rights<'_>) -> String) -> String {
        if self.policy.value(BROKER_CLIENT_CONFIG).is_none() {
            return login_remedy();
        }
        remedy(&Rights {
            acls: self.policy.image.acls(),
            user: self.user,
            is_closed: rights::is_closed(self.authorizer, self.trials()),
        })
    }

    /// Those of the running brokers.
    fn trials(&self) -> impl Iterator<Item = &Trial> {
        self.active().filter_map(|id| self.trials.get(&id))
    }

    /// `who` ends with "has" or "have".
    fn explain(&self, obstacle: &Obstacle, who: &str) -> Checked {
        let (what, remedy) = match (obstacle, self.policy.value(BROKER_CLIENT_LISTENER)) {
            (Obstacle::NoListener, None) => ("no PLAINTEXT listener".to_owned(), login_remedy()),
            (Obstacle::NoListener, Some(name)) => (
                format!(
                    "no listener {} with the security.protocol of the controller's client config",
                    quote(name)
                ),
                format!(
                    "Correct {BROKER_CLIENT_LISTENER}, or security.protocol in the \
                     {BROKER_CLIENT_CONFIG} file, and restart the controller."
                ),
            ),
            (Obstacle::Query(QueryFailure::Rejected(why)), _) => (
                format!("rejected the controller ({why})"),
                format!(
                    "Create the controller's user on the brokers. Or correct the \
                     {BROKER_CLIENT_CONFIG} file, and restart the controller."
                ),
            ),
            (Obstacle::Query(QueryFailure::BrokerCertificate(why)), _) => (
                format!("an invalid certificate ({why})"),
                "Give that listener of the broker a certificate that is valid now, and that has \
                 its advertised host name."
                    .to_owned(),
            ),
            (Obstacle::Query(QueryFailure::Unidentified), _) => (
                "denied the controller DESCRIBE_CONFIGS on the cluster".to_owned(),
                self.allow(|rights| rights.for_cluster()),
            ),
            (Obstacle::Query(QueryFailure::Failed(why)), _) => (
                format!("not responded to the controller ({why})"),
                format!("Open that port, or name another listener in {BROKER_CLIENT_LISTENER}."),
            ),
            (Obstacle::NoDescribe(_) | Obstacle::NoRead(_), _) => {
                let denied = self.trials().flat_map(Trial::denied_topics);
                let topics = BTreeSet::from_iter(denied.map(String::as_str));
                let names = examples(&Vec::from_iter(&topics), topics.len());
                let noun = form(topics.len(), "topic", "topics");
                (
                    format!("denied the controller READ on the {noun} {names}"),
                    self.allow(|rights| rights.for_topics(Operation::Read, &topics)),
                )
            }
        };
        lack(Force::Off, format!("{who} {what}"), remedy)
    }
}

fn login_remedy() -> String {
    format!(
        "Give the controller credentials for the brokers: set {BROKER_CLIENT_LISTENER} and \
         {BROKER_CLIENT_CONFIG} in its server.properties, and restart it. See \
         docs/guide/switch.md#create-credentials-for-the-controllers"
    )
}

/// Within a sentence.
fn brokers_have(ids: &[i32]) -> String {
    subject::brokers_have(ids).to_lowercase()
}
