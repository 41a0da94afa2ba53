//! Each controller tests its access to the brokers, also as a standby, and publishes which
//! protections it would have as the leader.
//!
//! One test of one broker is an [`AccessTest`]. A full access test checks all that the protections
//! need. A short access test checks only the permissions that the ACLs leave in doubt.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kraftd_common::Failure;
use kraftd_config::Config;
use kraftd_config::keys::BROKER_CLIENT_LISTENER;
use kraftd_core::controller::Settings;
use kraftd_core::controller::protections::{ProtectionPolicy, SickBrokerAction};
use kraftd_core::image::{Broker, Image, ScanPosition};
use kraftd_core::types::protection::{AccessTest, ProtectionStatus, Sample};
use kraftd_core::types::{BrokerEpoch, NodeId, Offset};
use kraftd_diagnosis::protections::exemption::CrashDetectionExemption;
use kraftd_diagnosis::protections::judge::{ProtectionEvidence, brokers_without_directory_ids};
use kraftd_diagnosis::protections::permissions::{PATTERNS_PER_TEST_MAX, full_test_sample};
use kraftd_diagnosis::protections::unverified_permissions::AccessDoubts;
use kraftd_network::client::PeerSettings;
use kraftd_network::client::brokers::{AccessTester, BrokerClient};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::logins::NodeCredentials;
use super::parts;
use crate::inspection::source::live::Live;

/// How often the controller starts the access tests that are due, and publishes its protections.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of access tests that run at the same time.
const PARALLEL_TESTS_MAX: usize = 16;
/// The backoff after a failed access test. After this time, the metadata shows a broker that had
/// crashed.
const RETRY_BACKOFF: Duration = Duration::from_secs(15);
/// The usual interval between two full access tests of a broker. It is long because a broker logs
/// each refusal. A change of the ACLs or of the users ends it early.
const FULL_TEST_INTERVAL: Duration = Duration::from_secs(300);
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
    earlier: Option<&AccessTest>,
) -> impl Future<Output = (Arc<Broker>, AccessTest)> + use<> {
    let broker = Arc::clone(broker);
    let has_hung = earlier.is_some_and(|last| last.has_hung);
    let tester = AccessTester {
        reads_disks: tester.reads_disks && !has_hung,
        ..tester.clone()
    };

    async move {
        let mut access_test = Box::pin(tester.run(&broker, &sample)).await;
        access_test.has_hung |= has_hung;
        (broker, access_test)
    }
}

/// Selects what a full access test of `broker` queries. `offset` is the last offset of the image.
fn full_sample(
    tester: &AccessTester,
    image: &Image,
    offset: Offset,
    broker: &Broker,
    earlier: Option<&AccessTest>,
) -> Sample {
    let none = BTreeSet::new();
    let passed = earlier.map_or(&none, |last| &last.passed);
    let user = sasl_user(&tester.client.settings);
    full_test_sample(image, offset, broker, user.as_deref(), passed)
}

/// Stores `access_test` as the broker's result, and merges the earlier result into it: the
/// credentials and ACLs that have passed, and `denied_to_checks` unless this access test has tested
/// that again.
fn store_result(
    results: &mut BTreeMap<NodeId, AccessTest>,
    broker: &Broker,
    mut access_test: AccessTest,
) {
    if let Some(mut earlier) = results.remove(&broker.id) {
        earlier.passed.extend(access_test.passed);
        access_test.passed = earlier.passed;
        access_test.denied_to_checks = access_test.denied_to_checks.or(earlier.denied_to_checks);
    }
    results.insert(broker.id, access_test);
}

/// The protections that a controller with this config would have, tested from this machine.
///
/// # Errors
/// Why no OAUTHBEARER token for the brokers could be obtained.
pub async fn protections_for_config(
    config: &Config,
    logins: NodeCredentials,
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
    let mut access_tests = BTreeMap::new();
    let active = Vec::from_iter(image.brokers().values().filter(|broker| broker.is_active()));
    let user = sasl_user(&login);
    let doubts = &AccessDoubts::of(image, user.as_deref());
    let mut left_before = usize::MAX;
    let tester = access_tester(policy, &login, cluster_id);

    // One access test reads a limited number of topics, so the access tests repeat as long as they
    // reduce the number of untested permissions.
    while let left @ 1.. = doubts.untested_access(&access_tests).count()
        && left < left_before
        && access_tests
            .values()
            .all(|access_test| access_test.obstacle.is_none())
    {
        left_before = left;
        for group in active.chunks(PARALLEL_TESTS_MAX) {
            let running = JoinSet::from_iter(group.iter().map(|broker| {
                let earlier = access_tests.get(&broker.id);
                let sample = full_sample(&tester, image, offset, broker, earlier);
                test_broker_access(&tester, broker, sample, earlier)
            }));
            for (broker, access_test) in running.join_all().await {
                store_result(&mut access_tests, &broker, access_test);
            }
        }
    }

    let without_ids = &brokers_without_directory_ids(|| image.clone());
    Ok(ProtectionEvidence {
        policy,
        user: user.as_deref(),
        authorizer: settings.authorizer.as_ref(),
        access_tests: &access_tests,
        doubts,
        brokers_without_directory_ids: without_ids,
        exemption: CrashDetectionExemption::find(|| image.clone(), &settings).as_ref(),
    }
    .statuses())
}

/// Returns a function that tells whether a later image has other ACLs or other SCRAM users.
pub(super) fn acl_change_detector(image: &Image) -> impl Fn(&Image) -> bool + use<> {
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
    /// The last access test has failed in a way that a crash of the broker could explain.
    has_failed: bool,
    /// The last access test was inconclusive: it has failed, or has read nothing.
    is_inconclusive: bool,
    /// The number of consecutive access tests that the broker has refused.
    refusals: u32,
    /// When a short access test is due. It tests only the permissions that the ACLs leave unclear.
    short_test_at: Option<Instant>,
    /// The running access test is a short one.
    is_short: bool,
}

#[derive(Default)]
struct BrokerAccessTests {
    attempts: BTreeMap<NodeId, BrokerTestSchedule>,
    results: BTreeMap<NodeId, AccessTest>,
    doubts: AccessDoubts,
    running: JoinSet<(Arc<Broker>, AccessTest)>,
    /// More permissions need a test than the last access tests could cover.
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
            self.doubts.reset_to_tests(&self.results);
        }
    }

    /// Starts the access tests that are due. `offset` is the last offset of the image.
    fn start(&mut self, tester: &AccessTester, image: &Image, offset: Offset) {
        let mut taken = BTreeSet::new();
        for broker in image.brokers().values() {
            if self.running.len() == PARALLEL_TESTS_MAX {
                break;
            }

            let is_full = self.is_due(image, broker);
            let earlier = self.results.get(&broker.id);
            let mut is_short = false;
            if let Some(last) = self.attempts.get_mut(&broker.id) {
                is_short = !is_full && last.short_test_at.is_some_and(|at| at <= Instant::now());
                last.is_short = is_short;
            }

            let doubts = &mut self.doubts;
            let sample = if is_full {
                full_sample(tester, image, offset, broker, earlier)
            } else if is_short {
                doubts.short_test_sample(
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

        self.has_backlog = taken.len() >= PATTERNS_PER_TEST_MAX;
    }

    /// Waits for the next round, and takes the results. With a backlog, that round begins as soon
    /// as the running access tests have ended.
    async fn wait(&mut self) {
        let end = Instant::now() + ROUND_INTERVAL;
        while self.has_backlog
            && let Ok(Some(Ok((broker, access_test)))) =
                timeout_at(end, self.running.join_next()).await
        {
            self.record_result(&broker, access_test);
            if self.running.is_empty() {
                return;
            }
        }

        sleep_until(end).await;
        while let Some(Ok((broker, access_test))) = self.running.try_join_next() {
            self.record_result(&broker, access_test);
        }
    }

    /// Whether a full access test of this broker is due.
    fn is_due(&self, image: &Image, broker: &Broker) -> bool {
        broker.is_active()
            && self.attempts.get(&broker.id).is_none_or(|last| {
                let age = last.at.elapsed();
                let led = || image.partitions_with_leader_from(broker.id, ScanPosition::default());
                age >= last.pause
                    || last.lacks_topic && age >= METADATA_APPLY_DELAY && led().next().is_some()
            })
    }

    /// Records the result of an access test. A failure that a crash could explain counts only when
    /// it repeats.
    fn record_result(&mut self, broker: &Broker, mut access_test: AccessTest) {
        let is_inconclusive = access_test.may_be_passing()
            || access_test.has_read == Some(false) && access_test.obstacle.is_none();
        let last = self.attempts.get(&broker.id);
        let before = last.map_or(0, |last| last.refusals);
        let is_refused = access_test.obstacle.is_some() || access_test.denies_cluster();

        let mut attempt = BrokerTestSchedule {
            short_test_at: None,
            is_short: false,
            refusals: if is_refused { before + 1 } else { 0 },
            epoch: broker.epoch,
            at: Instant::now(),
            pause: if is_inconclusive {
                RETRY_BACKOFF
            } else {
                FULL_TEST_INTERVAL
            },
            has_failed: access_test.may_be_passing(),
            is_inconclusive,
            lacks_topic: access_test.lacks_topic,
        };

        // A short access test does not postpone the next full one.
        if let Some(last) = last
            && last.is_short
            && !is_inconclusive
            && access_test.obstacle.is_none()
        {
            (attempt.at, attempt.pause) = (last.at, last.pause);
        }

        let last = self.attempts.insert(broker.id, attempt);
        if !access_test.may_be_passing() || last.is_some_and(|last| last.is_inconclusive) {
            self.doubts.record_test(&mut access_test);
            store_result(&mut self.results, broker, access_test);
        }
    }

    /// Schedules a short access test of each broker at which an unclear permission can be tested,
    /// unless the broker's last access test has failed.
    fn schedule_short_tests(&mut self, image: &Image) {
        let mut wanted = BTreeSet::new();
        for example in self.doubts.untested_access(&self.results) {
            match example.and_then(|name| image.topic_by_name(name)) {
                Some(topic) => wanted.extend(topic.partitions().map(|(_, state)| state.leader())),
                None => wanted.extend(self.results.keys().map(|id| id.0)),
            }
        }

        for (id, attempt) in &mut self.attempts {
            // A failed access test must wait for its whole backoff, because `record_result` trusts
            // a failure that repeats.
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
                    .short_test_at
                    .get_or_insert_with(|| Instant::now() + wait);
            }
        }
    }

    /// Brings the next access test of each broker forward: to within a minute, or sooner if the
    /// broker has refused only a few access tests.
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
/// broker delays further access tests, but not the publishing.
pub(super) async fn keep_testing_access(
    live: Weak<Live>,
    settings: &Settings,
    login: &PeerSettings,
) {
    let mut access_tests = BrokerAccessTests::default();
    let mut permissions = None;
    let mut switches = None;
    let mut credentials = login.outgoing.watch();
    let mut directories = CachedSearch::default();
    let mut is_outdated = false;
    let mut exempt = CachedSearch::default();

    loop {
        access_tests.wait().await;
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
            access_tests = BrokerAccessTests::default();
        }

        let before = permissions.replace(acl_change_detector(image));
        let has_other_permissions = before.is_some_and(|have_changed| have_changed(image));
        let has_other_doubts =
            access_tests
                .doubts
                .update(image, user.as_deref(), &mut access_tests.results);
        is_outdated |= has_other_doubts || has_other_permissions;
        if is_outdated {
            access_tests.shorten_intervals();
            // Trials that are still running began before the change, so the next round shortens the
            // intervals again.
            is_outdated = !access_tests.running.is_empty();
        }

        access_tests.forget_stopped_brokers(image);
        access_tests.schedule_short_tests(image);
        let evidence = ProtectionEvidence {
            policy,
            user: user.as_deref(),
            authorizer: settings.authorizer.as_ref(),
            access_tests: &access_tests.results,
            doubts: &access_tests.doubts,
            brokers_without_directory_ids: without_ids,
            exemption: exemption.as_ref(),
        };
        live.set_protections(evidence.statuses(), image);

        if access_tests.running.is_empty() && live.activity().allows_search(Instant::now()) {
            access_tests.start(&tester, image, Offset(published.end.0 - 1));
        }
    }
}

#[cfg(test)]
mod tests {
    use kraftd_core::types::Uuid;

    use super::*;

    const ID: i32 = 11;

    fn record_result(
        access_tests: &mut BrokerAccessTests,
        is_short: bool,
        access_test: AccessTest,
    ) {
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
        if let Some(last) = access_tests.attempts.get_mut(&NodeId(ID)) {
            last.is_short = is_short;
        }
        access_tests.record_result(&broker, access_test);
    }

    fn with_port(is_open: bool) -> AccessTest {
        AccessTest {
            has_open_port: Some(is_open),
            ..AccessTest::default()
        }
    }

    #[test]
    fn short_test_without_a_right_on_the_cluster_does_not_postpone_the_whole_one() {
        let denied = || AccessTest {
            shows_disks: Some(false),
            ..AccessTest::default()
        };
        let mut access_tests = BrokerAccessTests::default();
        record_result(&mut access_tests, false, denied());
        access_tests.shorten_intervals();
        let schedule = |access_tests: &BrokerAccessTests| {
            (
                access_tests.attempts[&NodeId(ID)].at,
                access_tests.attempts[&NodeId(ID)].pause,
            )
        };
        let before = schedule(&access_tests);
        record_result(&mut access_tests, true, denied());
        assert_eq!(schedule(&access_tests), before);
    }

    #[test]
    fn closed_port_after_a_short_success_counts_only_when_it_repeats() {
        let mut access_tests = BrokerAccessTests::default();
        record_result(&mut access_tests, false, with_port(false));
        record_result(&mut access_tests, true, with_port(true));
        record_result(&mut access_tests, false, with_port(false));
        assert_eq!(access_tests.results[&NodeId(ID)].has_open_port, Some(true));
        record_result(&mut access_tests, false, with_port(false));
        assert_eq!(access_tests.results[&NodeId(ID)].has_open_port, Some(false));
    }
}
