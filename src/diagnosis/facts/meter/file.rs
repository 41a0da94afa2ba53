//! The settings of one registration of a broker: read at its start, and after each dynamic change.
//! For a fenced broker, the same query shows whether its process still runs.

use kraftd_core::image::{ConfigMap, ConfigResource, Image};
use kraftd_core::records::readings::Settings;
use kraftd_core::types::layers::Layers;
use kraftd_core::types::reason::Reason;
use kraftd_core::types::{Instant, NodeId};

use crate::facts::fact::Fact;
use crate::facts::settings::{self, controllers};

/// A broker gets this time to apply a change, or to end after its fencing.
const SETTLE_MS: u64 = 2_000;
/// The pause after an answer grows up to this time, because a broker can apply a change late.
const PAUSE_MS_MAX: u64 = 3_600_000;
const LINE_BYTES_MAX: usize = 500;

#[derive(Default)]
pub(super) struct File {
    pub(super) settings: Fact<Settings>,
    /// See [`crate::facts::broker::BrokerFacts::cut_off`].
    pub(super) cut_off: Option<String>,
    /// The defaults of all brokers, and the broker's own values.
    dynamic: [Option<ConfigMap>; 2],
    next: Instant,
    pause_ms: u64,
}

fn dynamic(image: &Image, id: NodeId) -> [Option<ConfigMap>; 2] {
    [ConfigResource::all_brokers(), ConfigResource::broker(id)]
        .map(|owner| image.config(&owner).cloned())
}

impl File {
    /// A broker `is_settled` unless its state has just changed.
    pub(super) fn new(image: &Image, id: NodeId, is_settled: bool, now: Instant) -> Self {
        Self {
            dynamic: dynamic(image, id),
            next: now.plus_ms(if is_settled { 0 } else { SETTLE_MS }),
            pause_ms: PAUSE_MS_MAX,
            ..Self::default()
        }
    }

    /// A dynamic change outdates the last answer.
    pub(super) fn follow(&mut self, image: &Image, id: NodeId, now: Instant) {
        let present = dynamic(image, id);
        if present != self.dynamic {
            (self.dynamic, self.pause_ms) = (present, SETTLE_MS);
            self.next = self.next.min(now.plus_ms(SETTLE_MS));
        }
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.next <= now
    }

    pub(super) fn read_by(&mut self, time: Instant) {
        self.next = self.next.min(time);
    }

    pub(super) fn retry_by(&mut self, time: Instant) {
        if self.settings.gap().is_some() {
            self.read_by(time);
        }
    }

    pub(super) fn learn(
        &mut self,
        result: Result<Layers, Reason>,
        is_fenced: bool,
        retry_ms: u64,
        now: Instant,
    ) {
        let has_answered = matches!(result, Ok(_) | Err(Reason::Denied(_)));
        let line = result.as_ref().ok().and_then(controllers);
        let line = line.filter(|line| line.value.len() <= LINE_BYTES_MAX);
        let line = line.map(|line| format!("{}={}", line.key, line.value));
        self.cut_off = (is_fenced && has_answered).then(|| line.unwrap_or_default());
        self.pause_ms = (self.pause_ms * 8).min(PAUSE_MS_MAX);
        self.next = now.plus_ms(match has_answered {
            _ if is_fenced => SETTLE_MS,
            true => self.pause_ms,
            false => retry_ms,
        });
        // The file of a running process does not change, so a failure keeps the last answer.
        if has_answered || self.settings.value().is_none() {
            self.settings = result
                .map(|described| settings::of_broker(&described))
                .into();
        }
    }
}
