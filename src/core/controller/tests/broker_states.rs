//! Each state that a broker can have, for the tests of rules that range over all brokers.
//!
//! Such a test loops over [`BrokerState::ALL`], and gives its expectation in a `match` where it
//! can. A new state then does not compile until each rule has a row for it.

use super::{World, dir, partition};
use crate::keys::{BROKER, DEMOTED, SICK_ACTION, SICK_BROKERS};
use crate::types::{ErrorCode, NodeId, Uuid};

/// The broker whose state varies.
pub(in crate::controller) const SUBJECT: i32 = 3;
/// The brokers that stay healthy.
pub(in crate::controller) const OTHERS: [i32; 3] = [2, 4, 5];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller) enum BrokerState {
    Active,
    /// Active, but its last heartbeat is more than half a session old.
    Late,
    /// Active, but without a heartbeat since the controller's failover.
    NeverHeard,
    /// Active, but another process has tried to register with its id since its last heartbeat.
    Contested,
    /// In a controlled shutdown that this controller has granted.
    ShuttingDown,
    /// In a controlled shutdown that only the metadata shows, after a failover.
    InheritedShutdown,
    /// Fenced, with heartbeats.
    Starting,
    /// Fenced, and without a heartbeat since the controller's failover.
    Down,
    Unregistered,
    /// Active, and in `kraftd.sick.brokers`.
    Quarantined,
    /// Active, and in `kraftd.demoted.brokers`.
    Demoted,
    /// Active, with all its log directories cordoned.
    Cordoned,
    /// Active, but without the log directory that [`partition`] gives its replicas.
    FailedDisk,
}

impl BrokerState {
    pub(in crate::controller) const ALL: [Self; 13] = [
        Self::Active,
        Self::Late,
        Self::NeverHeard,
        Self::Contested,
        Self::ShuttingDown,
        Self::InheritedShutdown,
        Self::Starting,
        Self::Down,
        Self::Unregistered,
        Self::Quarantined,
        Self::Demoted,
        Self::Cordoned,
        Self::FailedDisk,
    ];

    /// Whether Kafka would let the broker lead a [`partition`].
    pub(in crate::controller) const fn may_lead(self) -> bool {
        match self {
            Self::Active | Self::Late | Self::NeverHeard | Self::Contested => true,
            Self::Quarantined | Self::Demoted | Self::Cordoned => true,
            Self::ShuttingDown | Self::InheritedShutdown | Self::Starting | Self::Down => false,
            Self::Unregistered | Self::FailedDisk => false,
        }
    }
}

/// The log directories of the subject.
pub(super) fn subject_directories() -> Vec<Uuid> {
    vec![dir(SUBJECT), dir(10 + SUBJECT)]
}

/// Four active brokers that keep up with the metadata, and no topic.
pub(in crate::controller) fn cluster() -> World {
    let mut world = World::with_brokers(&OTHERS);
    world.broker(SUBJECT, &subject_directories());
    world.reset_soft();
    world.catch_up(&[SUBJECT]);
    world.catch_up(&OTHERS);
    world
}

/// The same, with the subject in this state.
pub(in crate::controller) fn cluster_with(state: BrokerState) -> World {
    let mut world = cluster();
    world.put_subject_in(state);
    world
}

impl World {
    /// Uses the requests that lead to the state in a real cluster, so that the metadata and the
    /// soft state agree.
    pub(in crate::controller) fn put_subject_in(&mut self, state: BrokerState) {
        let id = SUBJECT.to_string();
        match state {
            BrokerState::Active => {}
            BrokerState::Late => {
                self.pass_until(self.now_ms + self.settings.session_timeout_ms / 2 + 1);
            }
            BrokerState::NeverHeard => self.fail_over(&OTHERS),
            BrokerState::Contested => {
                let refusal = self.register(SUBJECT, 0xbad, -1).unwrap_err();
                assert_eq!(refusal.code, ErrorCode::DuplicateBrokerRegistration);
            }
            BrokerState::ShuttingDown => self.begin_shutdown(SUBJECT),
            BrokerState::InheritedShutdown => {
                self.begin_shutdown(SUBJECT);
                self.fail_over(&OTHERS);
            }
            BrokerState::Starting => {
                self.beat(SUBJECT, |request| request.want_fence = true)
                    .unwrap();
            }
            BrokerState::Down => {
                self.beat(SUBJECT, |request| request.want_fence = true)
                    .unwrap();
                self.fail_over(&OTHERS);
            }
            BrokerState::Unregistered => self.unregister(SUBJECT),
            BrokerState::Quarantined => {
                self.config(BROKER, "", SICK_ACTION, "failover");
                self.config(BROKER, "", SICK_BROKERS, &id);
            }
            BrokerState::Demoted => self.alter_default(DEMOTED, Some(&id)),
            BrokerState::Cordoned => {
                let all = Some(subject_directories());
                self.beat(SUBJECT, |request| request.cordoned_log_dirs = all)
                    .unwrap();
            }
            BrokerState::FailedDisk => {
                let failed = vec![dir(SUBJECT)];
                self.beat(SUBJECT, |request| request.offline_log_dirs = failed)
                    .unwrap();
            }
        }
        self.catch_up(&OTHERS);
    }

    /// Sends the two heartbeats after which a broker counts as keeping up with the metadata.
    pub(in crate::controller) fn catch_up(&mut self, ids: &[i32]) {
        self.beats(ids);
        self.beats(ids);
    }

    /// Changes to a controller that has probed the brokers' ports as a standby, and from which
    /// `fetchers` have fetched already.
    pub(in crate::controller) fn fail_over(&mut self, fetchers: &[i32]) {
        let prober = std::mem::take(self.soft.protections.port_prober());
        let fetchers = Vec::from_iter(fetchers.iter().copied().map(NodeId));
        self.reset_soft();
        self.rule(|view, soft| {
            soft.protections
                .take_over(prober, &fetchers, view.now.instant)
        });
    }

    /// Begins a controlled shutdown. A broker that leads nothing would be fenced at once, so it
    /// gets a topic for that moment.
    pub(super) fn begin_shutdown(&mut self, id: i32) {
        let topic = Uuid::from_u128(0x7f);
        self.topic("led", topic, vec![partition(&[id], &[id], id)]);
        self.beat(id, |request| request.want_shut_down = true)
            .unwrap();
        self.remove_topic(topic);
    }
}
