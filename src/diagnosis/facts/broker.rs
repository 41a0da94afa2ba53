//! What only a broker itself can tell. This process has measured it, or the leader has.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use kraftd_core::records::readings::{Disk, Progress, Settings, Slowness, Stall};
use kraftd_core::types::certificate::{EXPIRED, Handshake, Validity};
use kraftd_core::types::reason::{CallStep, Reason};

use super::fact::Fact;
use super::settings::AUTHORIZER;

/// After a watch of this length, the rules for slow and stuck followers have their evidence.
pub const WATCH_MS: u64 = 14_000;

/// A shorter watch can have only one level of each disk.
const RATE_MS: u64 = 2_000;

/// By id.
pub type Brokers = BTreeMap<i32, BrokerFacts>;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct BrokerFacts {
    /// The volumes, the most urgent first. A report leaves out calm ones, except the fullest.
    pub disks: Fact<Vec<Disk>>,
    /// The number of its log directories, with those that have failed.
    pub directories: Option<usize>,
    /// A new connection from this process, at the listener that the user has named.
    pub entrance: Fact<()>,
    /// At the listener that the source of these facts uses.
    pub certificate: Fact<Validity>,
    /// The partitions of `__consumer_offsets` that the broker leads, but does not serve.
    pub coordinators: Fact<Vec<Stall>>,
    /// The partitions that the broker leads, and that a transaction blocks.
    pub transactions: Fact<Vec<Stall>>,
    pub replication: Fact<Replication>,
    pub settings: Fact<Settings>,
    /// A denied query shows an authorizer, too.
    pub has_authorizer: Option<bool>,
    /// Set if the broker answers although it is fenced: the line of its file that names the
    /// controllers, or an empty text.
    pub cut_off: Option<String>,
    /// The volumes that were about to be full in the broker's last answer.
    pub filled: Vec<Disk>,
    /// For how long the source of these facts has measured.
    pub watched_ms: u64,
}

/// How a broker copies from its leaders.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Replication {
    pub slowness: Option<Slowness>,
    /// Of its lagging replicas, and of those that reassignments add.
    pub progress: Vec<Progress>,
}

impl BrokerFacts {
    pub fn with_settings(settings: Fact<Settings>) -> Self {
        let is_denied = matches!(settings, Fact::Missing(Reason::Denied(_)));
        let class = settings.value().and_then(|known| known.get(AUTHORIZER));
        Self {
            has_authorizer: is_denied
                .then_some(true)
                .or_else(|| class.map(|name| !name.is_empty())),
            settings,
            ..Self::default()
        }
    }

    /// Adds the result of a new connection. An expired certificate has a check of its own.
    pub fn add_handshake(&mut self, result: Result<Handshake, Reason>, is_at_entrance: bool) {
        let validity = match result {
            Err(Reason::Failed(call))
                if call.step == CallStep::Tls && call.error.contains(EXPIRED) =>
            {
                Ok(Validity::Ended)
            }
            result => result.map(|seen| seen.validity),
        };
        if is_at_entrance {
            self.entrance = validity.clone().map(drop).into();
        }
        self.certificate = validity.into();
    }

    /// Whether a further watch would not show more of the replication.
    pub const fn is_replication_measured(&self) -> bool {
        self.watched_ms >= WATCH_MS && self.replication.gap().is_none()
    }

    /// Adds the leader's report to the facts of this process. This process has the newer levels of
    /// the disks, and the leader mostly has the longer history.
    pub(super) fn add_reported(&mut self, reported: Self) {
        if let (Fact::Known(own), Some(theirs)) = (&mut self.disks, reported.disks.value())
            && self.watched_ms < reported.watched_ms
        {
            own.iter_mut()
                .for_each(|disk| add_history(disk, theirs, self.watched_ms > RATE_MS));
        }
        match reported.is_replication_measured() {
            true => self.replication = reported.replication,
            false => self.replication.improve(reported.replication),
        }
        self.settings.improve(reported.settings);
        if reported.certificate.value() > self.certificate.value() {
            self.certificate = Fact::default();
        }
        self.certificate.improve(reported.certificate);
        for (own, theirs) in [
            (&mut self.coordinators, reported.coordinators),
            (&mut self.transactions, reported.transactions),
        ] {
            // A stall needs a long watch, so an empty list does not refute the other one.
            match theirs
                .value()
                .map_or(0, Vec::len)
                .cmp(&own.value().map_or(0, Vec::len))
            {
                Ordering::Greater => *own = theirs,
                Ordering::Equal => own.improve(theirs),
                Ordering::Less => {}
            }
        }
        self.entrance.improve(reported.entrance);
        self.directories = self.directories.or(reported.directories);
        self.disks.improve(reported.disks);
        self.has_authorizer = self.has_authorizer.or(reported.has_authorizer);
        self.cut_off = self.cut_off.take().or(reported.cut_off);
        if self.filled.is_empty() {
            self.filled = reported.filled;
        }
        self.watched_ms = self.watched_ms.max(reported.watched_ms);
    }
}

fn add_history(disk: &mut Disk, reported: &[Disk], has_rate: bool) {
    let Some(known) = reported.iter().find(|known| known.paths == disk.paths) else {
        return;
    };
    disk.lasting_rate = known.lasting_rate;
    // The mean of a minute is better, unless the growth has just begun or ended.
    if !has_rate
        || known.rate == 0 && !known.topics.is_empty()
        || (known.rate / 2..known.rate.saturating_mul(3) / 2).contains(&disk.rate)
    {
        disk.rate = known.rate;
    }
    if disk.topics.is_empty() {
        disk.topics.clone_from(&known.topics);
    }
}
