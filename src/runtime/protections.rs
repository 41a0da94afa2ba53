//! Each controller tries its access to the brokers, also as a standby, and publishes which
//! protections it would have as the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kraftd_core::controller::Settings;
use kraftd_core::controller::safeguards::{Action, Policy};
use kraftd_core::image::{Broker, Image, ScanPosition};
use kraftd_core::types::protection::{Standing, Trial};
use kraftd_core::types::{BrokerEpoch, NodeId, Offset};
use kraftd_diagnosis::protections::exemption::Exemption;
use kraftd_diagnosis::protections::judge::{Means, without_directory_ids};
use kraftd_diagnosis::protections::rights::{Doubts, doubts, sample, untried};
use kraftd_shell::config::Config;
use kraftd_shell::config::keys::BROKER_CLIENT_LISTENER;
use kraftd_shell::server::PeerSettings;
use kraftd_shell::server::brokers::Trier;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::logins::Logins;
use super::parts;
use crate::observer::metadata::live::Live;

const PAUSE: Duration = Duration::from_secs(1);
const PARALLEL: usize = 16;
/// After this time, the metadata shows a broker that had crashed.
const RETRY: Duration = Duration::from_secs(15);
/// A broker logs each refusal. A change of the ACLs or of the users ends this pause early.
const REPEAT: Duration = Duration::from_secs(300);
const RIGHTS_PAUSE: Duration = Duration::from_secs(3);

fn trier(policy: Policy<'_>, login: &PeerSettings, cluster_id: &str) -> Trier {
    Trier {
        settings: login.clone(),
        cluster_id: cluster_id.to_owned(),
        listener: policy.value(BROKER_CLIENT_LISTENER).map(str::to_owned),
        probes_ports: policy.detects_crashes(),
        sends_queries: policy.sends_queries(),
        reads_disks: policy.sick_action() != Action::Off,
    }
}

fn user(login: &PeerSettings) -> Option<&str> {
    login.security.outgoing.login.as_ref()?.user()
}

/// The trials keep no image, because they can take long. `offset` is the last one of the image.
fn start<'a>(
    trier: &Trier,
    image: &Image,
    offset: Offset,
    brokers: impl Iterator<Item = &'a Arc<Broker>>,
    earlier: &BTreeMap<i32, Trial>,
) -> JoinSet<(Arc<Broker>, Trial)> {
    JoinSet::from_iter(brokers.map(|broker| {
        let passed = earlier.get(&broker.id.0).map(|last| last.passed.clone());
        let passed = passed.unwrap_or_default();
        let sample = sample(image, offset, broker, user(&trier.settings), &passed);
        let (trier, broker) = (trier.clone(), Arc::clone(broker));
        let has_hung = earlier.get(&broker.id.0).is_some_and(|last| last.has_hung);
        let trier = Trier {
            reads_disks: trier.reads_disks && !has_hung,
            ..trier
        };
        async move {
            let mut trial = Box::pin(trier.run(&broker, &sample)).await;
            trial.has_hung |= has_hung;
            trial.passed.extend(passed);
            (broker, trial)
        }
    }))
}

/// The protections that a controller with this file would have, tried from this machine.
///
/// # Errors
/// Why the login has no token.
pub async fn try_file(
    config: &Config,
    logins: Logins,
    image: &Image,
    offset: Offset,
    cluster_id: &str,
) -> Result<Vec<Standing>, String> {
    if let Some(client) = &logins.brokers {
        client.start().await?;
    }
    let login = logins
        .brokers
        .map_or_else(PeerSettings::for_brokers, |client| client.settings);
    let settings = parts::settings(config, cluster_id);
    let (policy, mut trials) = (Policy::resolve(image, &settings), BTreeMap::new());
    let active = Vec::from_iter(image.brokers().values().filter(|broker| broker.is_active()));
    let (doubts, mut open) = (&doubts(image, user(&login)), usize::MAX);
    // One trial reads a limited number of topics.
    while let left @ 1.. = untried(doubts, &trials).count()
        && left < std::mem::replace(&mut open, left)
        && trials.values().all(|trial| trial.obstacle.is_none())
    {
        for some in active.chunks(PARALLEL) {
            let running = start(
                &trier(policy, &login, cluster_id),
                image,
                offset,
                some.iter().copied(),
                &trials,
            );
            let results = running.join_all().await.into_iter();
            trials.extend(results.map(|(broker, trial)| (broker.id.0, trial)));
        }
    }
    let without_ids = &without_directory_ids(image);
    Ok(Means {
        policy,
        user: user(&login),
        authorizer: settings.authorizer.as_ref(),
        trials: &trials,
        doubts,
        without_ids,
        exemption: Exemption::find(image, &settings).as_ref(),
    }
    .standings())
}

/// Tells whether a later image has other ACLs or other SCRAM users.
pub(super) fn rights_of(image: &Image) -> impl Fn(&Image) -> bool + use<> {
    let (acls, users) = (image.acls().by_id().clone(), image.scram().clone());
    move |later| !acls.is_same(later.acls().by_id()) || !users.is_same(later.scram())
}

/// When a broker was last tried.
struct Attempt {
    epoch: BrokerEpoch,
    at: Instant,
    pause: Duration,
    lacks_topic: bool,
    /// A crash could explain its result.
    has_failed: bool,
    /// The refused trials in a row.
    refusals: u32,
}

#[derive(Default)]
struct Trials {
    attempts: BTreeMap<i32, Attempt>,
    results: BTreeMap<i32, Trial>,
}

impl Trials {
    fn forget_stopped(&mut self, image: &Image) {
        self.attempts.retain(|id, attempt| {
            let broker = image.broker(NodeId(*id));
            broker.is_some_and(|broker| broker.is_active() && broker.epoch == attempt.epoch)
        });
        self.results.retain(|id, _| self.attempts.contains_key(id));
    }

    fn is_due(&self, image: &Image, broker: &Broker) -> bool {
        broker.is_active()
            && self.attempts.get(&broker.id.0).is_none_or(|last| {
                let age = last.at.elapsed();
                let led = || image.partitions_with_leader_from(broker.id, ScanPosition::default());
                age >= last.pause
                    || last.lacks_topic && age >= RIGHTS_PAUSE && led().next().is_some()
            })
    }

    /// A failure that a crash could explain counts only when it repeats.
    fn learn(&mut self, broker: &Broker, trial: Trial) {
        let is_open =
            trial.may_be_passing() || trial.has_read == Some(false) && trial.obstacle.is_none();
        let before = self
            .attempts
            .get(&broker.id.0)
            .map_or(0, |last| last.refusals);
        let is_refused = trial.obstacle.is_some() || trial.denies_cluster();
        let attempt = Attempt {
            refusals: if is_refused { before + 1 } else { 0 },
            epoch: broker.epoch,
            at: Instant::now(),
            pause: if is_open { RETRY } else { REPEAT },
            has_failed: trial.may_be_passing(),
            lacks_topic: trial.lacks_topic,
        };
        let last = self.attempts.insert(broker.id.0, attempt);
        if !trial.may_be_passing() || last.is_some_and(|last| last.pause == RETRY) {
            self.results.insert(broker.id.0, trial);
        }
    }

    /// The brokers that can end a doubt are tried soon, unless they have refused.
    fn pursue(&mut self, image: &Image, doubts: &Doubts) {
        let mut wanted = BTreeSet::new();
        for example in untried(doubts, &self.results) {
            match example.and_then(|name| image.topic_by_name(name)) {
                Some(topic) => wanted.extend(topic.partitions().map(|(_, state)| state.leader())),
                None => wanted.extend(self.results.keys()),
            }
        }
        for (id, attempt) in &mut self.attempts {
            let last = self.results.get(id).filter(|_| wanted.contains(id));
            // After a failure, `learn` relies on the whole pause.
            if let Some(last) = last.filter(|last| last.obstacle.is_none() && !attempt.has_failed) {
                // A broker applies the ACLs a moment after it reports their offset.
                let wait = if last.is_complete {
                    PAUSE
                } else {
                    RIGHTS_PAUSE
                };
                attempt.pause = attempt.pause.min(attempt.at.elapsed() + wait);
            }
        }
    }

    /// Each trial repeats within a minute, and one that was refused only a few times sooner.
    fn hurry(&mut self) {
        for attempt in self.attempts.values_mut() {
            let soon = match attempt.refusals {
                // The broker needs a moment to apply the change.
                count @ 1..=4 => attempt.at.elapsed() + count * RIGHTS_PAUSE,
                _ => 4 * RETRY,
            };
            attempt.pause = attempt.pause.min(soon);
        }
    }
}

/// The results of reading all topics and all partitions.
#[derive(Default)]
struct Scan {
    doubts: Doubts,
    without_ids: Vec<i32>,
    /// The sum of the topics' random ids.
    topics: u128,
    at: Option<Instant>,
}

impl Scan {
    /// Returns whether the doubts have changed.
    fn renew(&mut self, image: &Image, user: Option<&str>, has_other_rights: bool) -> bool {
        let is_old = self.at.is_none_or(|at| at.elapsed() > 4 * RETRY);
        if is_old {
            (self.without_ids, self.at) = (without_directory_ids(image), Some(Instant::now()));
        }
        // Without ACLs, all topics have the same terms.
        let count = if image.acls().by_id().is_empty() {
            1
        } else {
            usize::MAX
        };
        let ids = image
            .topics_unordered()
            .take(count)
            .map(|topic| topic.id().as_u128());
        let topics = ids.fold(0, u128::wrapping_add);
        if std::mem::replace(&mut self.topics, topics) == topics && !is_old && !has_other_rights {
            return false;
        }
        let old = std::mem::replace(&mut self.doubts, doubts(image, user));
        old.keys().ne(self.doubts.keys())
    }
}

/// The last search for exempt brokers.
#[derive(Default)]
struct ExemptionScan {
    found: Option<Exemption>,
    next: Option<Instant>,
}

impl ExemptionScan {
    /// The search repeats so rarely that it takes about a thousandth of a core.
    fn renewed(&mut self, image: &Image, settings: &Settings) -> Option<&Exemption> {
        let start = Instant::now();
        if self.next.is_none_or(|next| next <= start) {
            self.found = Exemption::find(image, settings);
            self.next = Some(start + (1_000 * start.elapsed()).min(4 * RETRY));
        }
        self.found.as_ref()
    }
}

/// Runs until the node ends. A slow broker delays further trials, but not the verdicts.
pub(super) async fn keep_trying(live: Weak<Live>, settings: &Settings, login: &PeerSettings) {
    let (mut trials, mut rights, mut switches) = (Trials::default(), None, None);
    let (mut scan, mut running) = (Scan::default(), JoinSet::<(Arc<Broker>, Trial)>::new());
    let (mut is_outdated, mut exempt) = (false, ExemptionScan::default());
    loop {
        sleep(PAUSE).await;
        let Some(live) = live.upgrade() else { return };
        let published = live.published();
        if !published.is_current {
            continue;
        }
        let (image, policy) = (
            &published.image,
            Policy::resolve(&published.image, settings),
        );
        let trier = trier(policy, login, &settings.cluster_id);
        let wanted = [trier.probes_ports, trier.sends_queries, trier.reads_disks];
        if switches.replace(wanted) != Some(wanted) {
            (trials, running) = (Trials::default(), JoinSet::new());
        }
        while let Some(Ok((broker, trial))) = running.try_join_next() {
            trials.learn(&broker, trial);
        }
        let before = rights.replace(rights_of(image));
        let has_other_rights = before.is_some_and(|have_changed| have_changed(image));
        is_outdated |= scan.renew(image, user(login), has_other_rights) || has_other_rights;
        if is_outdated {
            trials.hurry();
            for trial in trials.results.values_mut() {
                trial.passed.retain(|terms| scan.doubts.contains_key(terms));
            }
            // The running trials began before the change.
            is_outdated = !running.is_empty();
        }
        trials.forget_stopped(image);
        trials.pursue(image, &scan.doubts);
        let means = Means {
            policy,
            user: user(login),
            authorizer: settings.authorizer.as_ref(),
            trials: &trials.results,
            doubts: &scan.doubts,
            without_ids: &scan.without_ids,
            exemption: exempt.renewed(image, settings),
        };
        live.set_protections(means.standings(), image);
        let due = image
            .brokers()
            .values()
            .filter(|broker| trials.is_due(image, broker));
        let offset = Offset(published.end.0 - 1);
        if running.is_empty() {
            running = start(&trier, image, offset, due.take(PARALLEL), &trials.results);
        }
    }
}
