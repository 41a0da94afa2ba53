//! Reads the configs of a broker after it has started, and after each dynamic config change. The
//! same query is sent to a fenced broker, to find out whether its process is still running.

use kraftd_common::layers::Question;
use kraftd_common::reason::{PortSymptom, Reason};
use kraftd_core::image::{BrokerPhase, ConfigMap};
use kraftd_core::types::Instant;

use super::job::{Outcome, Pace, Task};
use super::poll::{BrokerPoll, MeasuringWait, PollContext};
use crate::facts::broker::{BrokerFacts, MetadataProgress};
use crate::facts::fact::Fact;
use crate::facts::readings::Settings;
use crate::facts::settings::{self, AUTHORIZER, controller_address_config};

/// The time that a broker gets to apply a config change, or to exit after it was fenced.
const SETTLE_DELAY_MS: u64 = 2_000;
/// The interval between two queries grows up to this limit. The queries never stop, because a
/// broker may apply a config change late.
const INTERVAL_MS_MAX: u64 = 3_600_000;
/// The longest interval between two queries if this process cannot read the metadata log. It is
/// short because only a query then reveals a config change.
const INTERVAL_WITHOUT_LOG_MS: u64 = 60_000;
const PROPERTY_BYTES_MAX: usize = 500;

/// Reads the configs of one broker, and detects whether a fenced broker still responds.
#[derive(Default)]
pub(super) struct BrokerConfigPoll {
    pub(super) settings: Fact<Settings>,
    /// Set if the broker responds although it is fenced; see
    /// [`BrokerFacts::controllers_property_if_cut_off`].
    cut_off: Option<String>,
    /// The metadata offset in the last response of the fenced broker.
    metadata_offset: Option<i64>,
    metadata_progress: Option<MetadataProgress>,
    /// How the last connection to the port of the fenced broker has failed.
    port_symptom: Option<PortSymptom>,
    /// The dynamic configs at the last tick: the cluster-wide defaults, and the broker's own.
    /// `None` before the first tick.
    last_dynamic_configs: Option<[Option<ConfigMap>; 2]>,
    next_query_at: Instant,
    /// The interval between two queries after a dynamic config change. It grows with each query,
    /// and is `None` until the first change.
    interval_ms: Option<u64>,
}

impl BrokerFacts {
    pub fn with_settings(settings: Fact<Settings>) -> Self {
        let mut facts = Self::default();
        facts.set_settings(settings);
        facts
    }

    fn set_settings(&mut self, settings: Fact<Settings>) {
        // Only a broker with an authorizer can deny the query.
        self.has_authorizer = match &settings {
            Fact::Missing(Reason::Denied(_)) => Some(true),
            _ => {
                let class_name = settings.value().and_then(|configs| configs.get(AUTHORIZER));
                class_name.map(|name| !name.is_empty())
            }
        };
        self.settings = settings;
    }
}

impl BrokerConfigPoll {
    fn note_metadata_offset(&mut self, offset: i64) {
        let earlier_offset = self.metadata_offset.replace(offset);
        self.metadata_progress = earlier_offset.map(|earlier| MetadataProgress {
            offset,
            is_advancing: offset > earlier,
        });
    }
}

impl BrokerPoll for BrokerConfigPoll {
    fn poll_due_time(&mut self, context: &PollContext<'_>) -> Option<Instant> {
        // A change of a dynamic config makes the last response outdated.
        let current_configs = context.dynamic_configs();
        let last_configs = self.last_dynamic_configs.as_ref();
        if last_configs.is_some_and(|last| *last != current_configs) {
            self.interval_ms = Some(SETTLE_DELAY_MS);
            self.next_query_at = self.next_query_at.min(context.now.plus_ms(SETTLE_DELAY_MS));
        }
        self.last_dynamic_configs = Some(current_configs);

        // A command reads the configs of the active brokers before it starts the poller, so it
        // queries only fenced brokers here.
        let reads_active_broker = context.is_active() && context.options.pace == Pace::Steady;
        (reads_active_broker || context.phase == BrokerPhase::Fenced).then_some(self.next_query_at)
    }

    fn start_task(&mut self, _: &PollContext<'_>) -> Option<Task> {
        Some(Task::DescribeConfigs(Question::BROKER))
    }

    fn handle_outcome(&mut self, _: Task, outcome: Outcome, context: &PollContext<'_>) {
        let Outcome::Configs(result) = outcome else {
            return;
        };
        let is_fenced = context.phase == BrokerPhase::Fenced;
        match &result {
            Ok(description) if is_fenced => self.note_metadata_offset(description.offset),
            _ => (self.metadata_offset, self.metadata_progress) = (None, None),
        }

        let result = result.map(|description| description.broker);
        let has_answered = matches!(result, Ok(_) | Err(Reason::Denied(_)));

        self.cut_off = None;
        if is_fenced {
            self.port_symptom = result.as_ref().err().and_then(Reason::symptom);
            // Only a running process can reject this client.
            let is_rejected = matches!(&result, Err(Reason::Failed(call)) if call.is_rejection);
            if has_answered || is_rejected {
                let controllers_property = result
                    .as_ref()
                    .ok()
                    .and_then(controller_address_config)
                    .filter(|property| property.value.len() <= PROPERTY_BYTES_MAX)
                    .map(|property| format!("{}={}", property.key, property.value));
                self.cut_off = Some(controllers_property.unwrap_or_default());
            }
        }

        let max_interval_ms = if context.metadata_offset.is_some() {
            INTERVAL_MS_MAX
        } else {
            INTERVAL_WITHOUT_LOG_MS
        };
        self.interval_ms = self.interval_ms.map(|ms| (ms * 8).min(max_interval_ms));
        let delay_ms = if is_fenced {
            SETTLE_DELAY_MS
        } else if has_answered {
            self.interval_ms.unwrap_or(max_interval_ms)
        } else {
            context.query_interval_ms
        };
        self.next_query_at = context.now.plus_ms(delay_ms);

        // If the query has failed, keep the configs from the last response. They are still useful,
        // because the static config of a running process does not change.
        if has_answered || self.settings.value().is_none() {
            self.settings = result
                .map(|layers| settings::broker_settings_from(&layers))
                .into();
        }
    }

    fn add_to_facts(&self, facts: &mut BrokerFacts, _: &PollContext<'_>) {
        facts.set_settings(self.settings.clone());
        facts
            .controllers_property_if_cut_off
            .clone_from(&self.cut_off);
        facts.metadata_progress = self.metadata_progress;
        facts.port_symptom = self.port_symptom;
    }

    fn restart(&mut self, is_same_process: bool, context: &PollContext<'_>) {
        let old = std::mem::take(self);
        if is_same_process {
            self.settings = old.settings;
        }
        self.next_query_at = context.now.plus_ms(SETTLE_DELAY_MS);
    }

    fn retry_by(&mut self, time: Instant) {
        if self.settings.gap().is_some() {
            self.next_query_at = self.next_query_at.min(time);
        }
    }

    /// A command waits for the first query of a fenced broker to end, because only the way in which
    /// it fails distinguishes a frozen broker from an unreachable machine. If the broker responds,
    /// the command also waits for the second response, which shows whether it gets metadata.
    fn remaining_wait(&self, context: &PollContext<'_>) -> MeasuringWait {
        let is_unanswered = self.next_query_at == Instant(0);
        let has_one_response = self.metadata_offset.is_some() && self.metadata_progress.is_none();
        if context.options.measures_response_times
            && context.phase == BrokerPhase::Fenced
            && (is_unanswered || has_one_response)
        {
            MeasuringWait::Long
        } else {
            MeasuringWait::No
        }
    }
}
