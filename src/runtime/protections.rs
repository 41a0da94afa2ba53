//! Each controller tests its access to the brokers, also as a standby, and publishes which
//! protections it would have as the leader.
//!
//! One test of one broker is a [`Trial`]. A full trial checks all that the protections need. A
//! short trial checks only the permissions that the ACLs leave in doubt.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kraftd_common::Failure;
use kraftd_config::Config;
use kraftd_config::keys::BROKER_CLIENT_LISTENER;
use kraftd_core::controller::Settings;
use kraftd_core::controller::protections::{ProtectionPolicy, SickBrokerAction};
use kraftd_core::image::{Broker, Image, ScanPosition};
use kraftd_core::types::protection::{ProtectionStatus, Sample, Trial};
use kraftd_core::types::{BrokerEpoch, NodeId, Offset};
use kraftd_diagnosis::protections::exemption::CrashDetectionExemption;
use kraftd_diagnosis::protections::judge::{ProtectionEvidence, brokers_without_directory_ids};
use kraftd_diagnosis::protections::permissions::{PATTERNS_PER_TRIAL_MAX, full_trial_sample};
use kraftd_diagnosis::protections::unverified_permissions::AccessDoubts;
use kraftd_network::client::PeerSettings;
use kraftd_network::client::brokers::{AccessTester, BrokerClient};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::logins::Logins;
use super::parts;
use crate::inspection::source::live::Live;

/// How often the controller starts the access tests that are due, and publishes its protections.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of trials that run at the same time.
const PARALLEL_TRIALS_MAX: usize = 16;
/// The backoff after a failed trial. After this time, the metadata shows a broker that had crashed.
const RETRY_BACKOFF: Duration = Duration::from_secs(15);
/// The usual interval between two full trials of a broker. It is long because a broker logs each
/// refusal. A change of the ACLs or of the users ends it early.
const FULL_TRIAL_INTERVAL: Duration = Duration::from_secs(300);
/// The time that a broker gets to apply a change of the metadata, such as a new ACL.
const METADATA_APPLY_DELAY: Duration = Duration::from_secs(3);

fn access_tester(
    policy: ProtectionPolicy<'_>,
    login: &PeerSettings,
    cluster_id: &str,
) -> AccessTester {
    AccessTester {
        client: BrokerClient {
            settings: login.clone(),
            cluster_id: cluster_id.to_owned(),
            listener: policy.value(BROKER_CLIENT_LISTENER).map(str::to_owned),
        },
        probes_ports: policy.detects_crashes(),
        sends_queries: policy.sends_queries(),
        reads_disks: policy.sick_action() != SickBrokerAction::Off,
    }
}

fn sasl_user(login: &PeerSettings) -> Option<String> {
    let outgoing = login.outgoing.current();
    outgoing.login.as_ref()?.user().map(str::to_owned)
}

/// Returns the future that tests this controller's access to one broker. It holds no image, because
/// the test can take long.
fn test_broker_access(
    tester: &AccessTester,
    broker: &Arc<Broker>,
    sample: Sample,
    earlier: Option<&Trial>,
) -> impl Future<Output = (Arc<Broker>, Trial)> + use<> {
    let broker = Arc::clone(broker);
    let has_hung = earlier.is_some_and(|last| last.has_hung);
    let tester = AccessTester {
        reads_disks: tester.reads_disks && !has_hung,
        ..tester.clone()
    };

    async move {
        let mut trial = Box::pin(tester.run(&broker, &sample)).await;
        trial.has_hung |= has_hung;
        (broker, trial)
    }
}

/// Selects what a full trial of `broker` queries. `offset` is the last offset of the image.
fn full_sample(
    tester: &AccessTester,
    image: &Image,
    offset: Offset,
    broker: &Broker,
    earlier: Option<&Trial>,
) -> Sample {
    let none = BTreeSet::new();
    let passed = earlier.map_or(&none, |last| &last.passed);
    let user = sasl_user(&tester.client.settings);
    full_trial_sample(image, offset, broker, user.as_deref(), passed)
}

/// Stores `trial` as the broker's result, and merges the earlier result into it: the credentials
/// and ACLs that have passed, and `denied_to_checks` unless this trial has tested that again.
fn store_result(results: &mut BTreeMap<NodeId, Trial>, broker: &Broker, mut trial: Trial) {
    if let Some(mut earlier) = results.remove(&broker.id) {
        earlier.passed.extend(trial.passed);
        trial.passed = earlier.passed;
        trial.denied_to_checks = trial.denied_to_checks.or(earlier.denied_to_checks);
    }
    results.insert(broker.id, trial);
}

/// The protections that a controller with this config would have, tested from this machine.
///
/// # Errors
/// Why no OAUTHBEARER token for the brokers could be obtained.
pub async fn try_file(
    config: &Config,
    logins: Logins,
    image: &Image,
    offset: Offset,
    cluster_id: &str,
) -> Result<Vec<ProtectionStatus>, Failure> {
    if let Some(client) = &logins.brokers {
        client.start().await?;
    }
    let brokers = logins.brokers;
    let login = brokers.map_or_else(PeerSettings::for_brokers, |client| client.settings);

    let settings = parts::settings(config, cluster_id);
    let policy = ProtectionPolicy::resolve(image, &settings);
    let mut trials = BTreeMap::new();
    let active = Vec::from_iter(image.brokers().values().filter(|broker| broker.is_active()));
    let user = sasl_user(&login);
    let doubts = &AccessDoubts::of(image, user.as_deref());
    let mut left_before = usize::MAX;
    let tester = access_tester(policy, &login, cluster_id);

    // One trial reads a limited number of topics, so the trials repeat as long as they reduce the
    // number of untested permissions.
    while let left @ 1.. = doubts.untested_access(&trials).count()
        && left < left_before
        && trials.values().all(|trial| trial.obstacle.is_none())
    {
        left_before = left;
        for group in active.chunks(PARALLEL_TRIALS_MAX) {
            let running = JoinSet::from_iter(group.iter().map(|broker| {
                let earlier = trials.get(&broker.id);
                let sample = full_sample(&tester, image, offset, broker, earlier);
                test_broker_access(&tester, broker, sample, earlier)
            }));
            for (broker, trial) in running.join_all().await {
                store_result(&mut trials, &broker, trial);
            }
        }
    }

    let without_ids = &brokers_without_directory_ids(|| image.clone());
    Ok(ProtectionEvidence {
        policy,
        user: user.as_deref(),
        authorizer: settings.authorizer.as_ref(),
        trials: &trials,
        doubts,
        brokers_without_directory_ids: without_ids,
        exemption: CrashDetectionExemption::find(|| image.clone(), &settings).as_ref(),
    }
    .standings())
}

/// Returns a function that tells whether a later image has other ACLs or other SCRAM users.
pub(super) fn rights_of(image: &Image) -> impl Fn(&Image) -> bool + use<> {
    let acls = image.acls().by_id().clone();
    let users = image.scram().clone();
    move |later| !acls.is_same(later.acls().by_id()) || !users.is_same(later.scram())
}

/// When we last checked all of our permissions on a broker, and when to check again.
struct BrokerTestSchedule {
    epoch: BrokerEpoch,
    at: Instant,
    pause: Duration,
    lacks_topic: bool,
    /// The last trial has failed in a way that a crash of the broker could explain.
    has_failed: bool,
    /// The last trial was inconclusive: it has failed, or has read nothing.
    is_inconclusive: bool,
    /// The number of consecutive trials that the broker has refused.
    refusals: u32,
    /// When a short trial is due. It tests only the permissions that the ACLs leave unclear.
    short_trial_at: Option<Instant>,
    /// The running trial is a short one.
    is_short: bool,
}

#[derive(Default)]
struct BrokerAccessTests {
    attempts: BTreeMap<NodeId, BrokerTestSchedule>,
    results: BTreeMap<NodeId, Trial>,
    doubts: AccessDoubts,
    running: JoinSet<(Arc<Broker>, Trial)>,
    /// More permissions need a test than the last trials could cover.
    has_backlog: bool,
}

impl BrokerAccessTests {
    fn forget_stopped_brokers(&mut self, image: &Image) {
        self.attempts.retain(|id, attempt| {
            let broker = image.broker(*id);
            broker.is_some_and(|broker| broker.is_active() && broker.epoch == attempt.epoch)
        });

        let before = self.results.len();
        self.results.retain(|id, _| self.attempts.contains_key(id));
        if self.results.len() < before {
            self.doubts.reset_to_trials(&self.results);
        }
    }

    /// Starts the trials that are due. `offset` is the last offset of the image.
    fn start(&mut self, tester: &AccessTester, image: &Image, offset: Offset) {
        let mut taken = BTreeSet::new();
        for broker in image.brokers().values() {
            if self.running.len() == PARALLEL_TRIALS_MAX {
                break;
            }

            let is_full = self.is_due(image, broker);
            let earlier = self.results.get(&broker.id);
            let mut is_short = false;
            if let Some(last) = self.attempts.get_mut(&broker.id) {
                is_short = !is_full && last.short_trial_at.is_some_and(|at| at <= Instant::now());
                last.is_short = is_short;
            }

            let doubts = &mut self.doubts;
            let sample = if is_full {
                full_sample(tester, image, offset, broker, earlier)
            } else if is_short {
                doubts.short_trial_sample(
                    image,
                    offset,
                    broker,
                    sasl_user(&tester.client.settings).as_deref(),
                    &mut taken,
                )
            } else {
                continue;
            };
            self.running
                .spawn(test_broker_access(tester, broker, sample, earlier));
        }

        self.has_backlog = taken.len() >= PATTERNS_PER_TRIAL_MAX;
    }

    /// Waits for the next round, and takes the results. With a backlog, that round begins as soon
    /// as the running trials have ended.
    async fn wait(&mut self) {
        let end = Instant::now() + ROUND_INTERVAL;
        while self.has_backlog
            && let Ok(Some(Ok((broker, trial)))) = timeout_at(end, self.running.join_next()).await
        {
            self.record_result(&broker, trial);
            if self.running.is_empty() {
                return;
            }
        }

        sleep_until(end).await;
        while let Some(Ok((broker, trial))) = self.running.try_join_next() {
            self.record_result(&broker, trial);
        }
    }

    /// Whether a full trial of this broker is due.
    fn is_due(&self, image: &Image, broker: &Broker) -> bool {
        broker.is_active()
            && self.attempts.get(&broker.id).is_none_or(|last| {
                let age = last.at.elapsed();
                let led = || image.partitions_with_leader_from(broker.id, ScanPosition::default());
                age >= last.pause
                    || last.lacks_topic && age >= METADATA_APPLY_DELAY && led().next().is_some()
            })
    }

    /// Records the result of a trial. A failure that a crash could explain counts only when it
    /// repeats.
    fn record_result(&mut self, broker: &Broker, mut trial: Trial) {
        let is_inconclusive =
            trial.may_be_passing() || trial.has_read == Some(false) && trial.obstacle.is_none();
        let last = self.attempts.get(&broker.id);
        let before = last.map_or(0, |last| last.refusals);
        let is_refused = trial.obstacle.is_some() || trial.denies_cluster();

        let mut attempt = BrokerTestSchedule {
            short_trial_at: None,
            is_short: false,
            refusals: if is_refused { before + 1 } else { 0 },
            epoch: broker.epoch,
            at: Instant::now(),
            pause: if is_inconclusive {
                RETRY_BACKOFF
            } else {
                FULL_TRIAL_INTERVAL
            },
            has_failed: trial.may_be_passing(),
            is_inconclusive,
            lacks_topic: trial.lacks_topic,
        };

        // A short trial does not postpone the next full one.
        if let Some(last) = last
            && last.is_short
            && !is_inconclusive
            && trial.obstacle.is_none()
        {
            (attempt.at, attempt.pause) = (last.at, last.pause);
        }

        let last = self.attempts.insert(broker.id, attempt);
        if !trial.may_be_passing() || last.is_some_and(|last| last.is_inconclusive) {
            self.doubts.record_trial(&mut trial);
            store_result(&mut self.results, broker, trial);
        }
    }

    /// Schedules a short trial of each broker at which an unclear permission can be tested, unless
    /// the broker's last trial has failed.
    fn schedule_short_trials(&mut self, image: &Image) {
        let mut wanted = BTreeSet::new();
        for example in self.doubts.untested_access(&self.results) {
            match example.and_then(|name| image.topic_by_name(name)) {
                Some(topic) => wanted.extend(topic.partitions().map(|(_, state)| state.leader())),
                None => wanted.extend(self.results.keys().map(|id| id.0)),
            }
        }

        for (id, attempt) in &mut self.attempts {
            // A failed trial must wait for its whole backoff, because `record_result` trusts a
            // failure that repeats.
            if let Some(last) = self.results.get(id)
                && wanted.contains(&id.0)
                && last.obstacle.is_none()
                && !attempt.has_failed
            {
                // A broker applies the ACLs a moment after it reports their offset.
                let wait = if !last.is_complete {
                    METADATA_APPLY_DELAY
                } else if self.has_backlog {
                    Duration::ZERO
                } else {
                    ROUND_INTERVAL
                };
                attempt
                    .short_trial_at
                    .get_or_insert_with(|| Instant::now() + wait);
            }
        }
    }

    /// Brings the next trial of each broker forward: to within a minute, or sooner if the broker
    /// has refused only a few trials.
    fn shorten_intervals(&mut self) {
        for attempt in self.attempts.values_mut() {
            let soon = match attempt.refusals {
                // The broker needs a moment to apply the change.
                count @ 1..=4 => attempt.at.elapsed() + count * METADATA_APPLY_DELAY,
                _ => 4 * RETRY_BACKOFF,
            };
            attempt.pause = attempt.pause.min(soon);
        }
    }
}

/// The last result of a search that reads all partitions, and so must not run in each round.
#[derive(Default)]
struct CachedSearch<T> {
    found: T,
    next: Option<Instant>,
}

impl<T> CachedSearch<T> {
    /// Returns the result, after a new search if one is due. `interval` gets the duration of that
    /// search, and returns the time from its start to the next one.
    fn renew(&mut self, search: impl FnOnce() -> T, interval: fn(Duration) -> Duration) -> &T {
        let start = Instant::now();
        if self.next.is_none_or(|next| next <= start) {
            self.found = search();
            self.next = Some(start + interval(start.elapsed()));
        }
        &self.found
    }
}

/// Tests the access to the brokers and publishes the protections, until the node ends. A slow
/// broker delays further trials, but not the publishing.
pub(super) async fn keep_trying(live: Weak<Live>, settings: &Settings, login: &PeerSettings) {
    let mut trials = BrokerAccessTests::default();
    let mut rights = None;
    let mut switches = None;
    let mut credentials = login.outgoing.watch();
    let mut directories = CachedSearch::default();
    let mut is_outdated = false;
    let mut exempt = CachedSearch::default();

    loop {
        trials.wait().await;
        let Some(live) = live.upgrade() else { return };
        if !live.published().is_current {
            continue;
        }

        // Run the slow searches over all partitions first, because the rest of the round holds on
        // to one image.
        let current_image = || live.published().image.clone();
        let find_without_ids = || brokers_without_directory_ids(current_image);
        let without_ids = directories.renew(find_without_ids, |took| took + 4 * RETRY_BACKOFF);
        // The search for exempt brokers takes about a thousandth of a core.
        let find_exempt = || CrashDetectionExemption::find(current_image, settings);
        let exemption = exempt.renew(find_exempt, |took| (1_000 * took).min(4 * RETRY_BACKOFF));

        let published = live.published();
        let image = &published.image;
        let policy = ProtectionPolicy::resolve(image, settings);
        let tester = access_tester(policy, login, &settings.cluster_id);
        let wanted = [
            tester.probes_ports,
            tester.sends_queries,
            tester.reads_disks,
        ];
        let user = sasl_user(login);
        // Results that were found with other configs or credentials do not count.
        let is_reloaded = credentials.take_change();
        if switches.replace(wanted) != Some(wanted) || is_reloaded {
            trials = BrokerAccessTests::default();
        }

        let before = rights.replace(rights_of(image));
        let has_other_rights = before.is_some_and(|have_changed| have_changed(image));
        let has_other_doubts = trials
            .doubts
            .update(image, user.as_deref(), &mut trials.results);
        is_outdated |= has_other_doubts || has_other_rights;
        if is_outdated {
            trials.shorten_intervals();
            // Trials that are still running began before the change, so the next round shortens the
            // intervals again.
            is_outdated = !trials.running.is_empty();
        }

        trials.forget_stopped_brokers(image);
        trials.schedule_short_trials(image);
        let evidence = ProtectionEvidence {
            policy,
            user: user.as_deref(),
            authorizer: settings.authorizer.as_ref(),
            trials: &trials.results,
            doubts: &trials.doubts,
            brokers_without_directory_ids: without_ids,
            exemption: exemption.as_ref(),
        };
        live.set_protections(evidence.standings(), image);

        if trials.running.is_empty() && live.activity().allows_search(Instant::now()) {
            trials.start(&tester, image, Offset(published.end.0 - 1));
        }
    }
}

#[cfg(test)]
mod tests {
    use kraftd_core::types::Uuid;

    use super::*;

    const ID: i32 = 11;

    fn record_result(trials: &mut BrokerAccessTests, is_short: bool, trial: Trial) {
        let broker = Broker {
            id: NodeId(ID),
            epoch: BrokerEpoch(5),
            incarnation: Uuid::nil(),
            endpoints: Vec::new(),
            features: BTreeMap::new(),
            rack: None,
            fenced: false,
            in_controlled_shutdown: false,
            is_migrating: false,
            directories: Vec::new(),
            cordoned_directories: None,
        };
        if let Some(last) = trials.attempts.get_mut(&NodeId(ID)) {
            last.is_short = is_short;
        }
        trials.record_result(&broker, trial);
    }

    fn with_port(is_open: bool) -> Trial {
        Trial {
            has_open_port: Some(is_open),
            ..Trial::default()
        }
    }

    #[test]
    fn short_trial_without_a_right_on_the_cluster_does_not_postpone_the_whole_one() {
        let denied = || Trial {
            shows_disks: Some(false),
            ..Trial::default()
        };
        let mut trials = BrokerAccessTests::default();
        record_result(&mut trials, false, denied());
        trials.shorten_intervals();
        let schedule = |trials: &BrokerAccessTests| {
            (
                trials.attempts[&NodeId(ID)].at,
                trials.attempts[&NodeId(ID)].pause,
            )
        };
        let before = schedule(&trials);
        record_result(&mut trials, true, denied());
        assert_eq!(schedule(&trials), before);
    }

    #[test]
    fn closed_port_after_a_short_success_counts_only_when_it_repeats() {
        let mut trials = BrokerAccessTests::default();
        record_result(&mut trials, false, with_port(false));
        record_result(&mut trials, true, with_port(true));
        record_result(&mut trials, false, with_port(false));
        assert_eq!(trials.results[&NodeId(ID)].has_open_port, Some(true));
        record_result(&mut trials, false, with_port(false));
        assert_eq!(trials.results[&NodeId(ID)].has_open_port, Some(false));
    }
}
