//! Resolves the effective values of the protections' `kraftd.*` configs. The controller and the
//! diagnostic commands both use this code, so they come to the same result.

use super::HeldBrokers;
use crate::controller::configs::topic::Layers;
use crate::controller::configs::unclean::UncleanElections;
use crate::controller::configs::{own, parse_dynamic_number};
use crate::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use crate::controller::settings::DEFAULT_LOG_COMPARISON_MS;
use crate::controller::{Settings, View};
use crate::image::Image;
use crate::keys::{
    self, AUDIT_RECORDS, COMPARE_MS, CRASH_DETECTION, DEMOTED, DISK_WARN, PRODUCERS_WARN,
    PROTECTIONS, SHUTDOWN_GUARD, SICK_ACTION, SICK_BROKERS, TRUSTED_DISKS,
};
use crate::types::NodeId;

/// The static config (`server.properties`) of the active controller. That controller reads it
/// directly, and other processes use the values that it has reported.
pub trait StaticConfigSource {
    /// The node id of the active controller, if known. Dynamic configs for this id apply to it.
    fn node(&self) -> Option<NodeId>;

    fn value(&self, key: &str) -> Option<&str>;

    /// How long an election waits for a log comparison if `kraftd.election.compare.ms` is not set.
    fn compare_ms(&self) -> u64 {
        DEFAULT_LOG_COMPARISON_MS
    }

    /// Whether the static config turns `kraftd.audit.records` on.
    fn pins_audit_records(&self) -> bool {
        self.value(AUDIT_RECORDS).is_some_and(is_true)
    }
}

impl StaticConfigSource for Settings {
    fn node(&self) -> Option<NodeId> {
        Some(self.node_id)
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.static_configs.get(key).map(String::as_str)
    }

    fn compare_ms(&self) -> u64 {
        self.log_comparison_ms
    }

    fn pins_audit_records(&self) -> bool {
        self.has_audit_records
    }
}

/// Reads a boolean config. It trims what Java's `String.trim` does, like our validation.
pub(in crate::controller) fn is_true(value: &str) -> bool {
    keys::trim(value).eq_ignore_ascii_case("true")
}

/// The effective configs of the protections. Each method looks its config up when it is called,
/// because a request such as a heartbeat needs only a few of them.
#[derive(Clone, Copy)]
pub struct ProtectionPolicy<'a> {
    pub image: &'a Image,
    static_config: &'a dyn StaticConfigSource,
    /// Only the active controller knows these.
    pub held_brokers: HeldBrokers<'a>,
}

impl<'a> ProtectionPolicy<'a> {
    /// The policy that results from the dynamic configs in `image` and from `static_config`.
    pub fn resolve(image: &'a Image, static_config: &'a dyn StaticConfigSource) -> Self {
        Self {
            image,
            static_config,
            held_brokers: HeldBrokers::default(),
        }
    }

    /// The effective protection configs for the metadata and the static config in `view`.
    pub fn of(view: &View<'a>) -> Self {
        Self {
            held_brokers: HeldBrokers::of(view),
            ..Self::resolve(view.image, view.settings)
        }
    }

    /// The effective value of config `key`: a valid dynamic value, or else the static one.
    pub fn value(self, key: &str) -> Option<&'a str> {
        self.dynamic(key)
            .or_else(|| self.static_config.value(key).map(str::trim))
    }

    /// The dynamic value of config `key` in the metadata, for this controller or for the cluster.
    pub fn dynamic(self, key: &str) -> Option<&'a str> {
        let mut values = Layers::of_broker(self.image, self.static_config.node()).lookup(key);
        values.next().map(|(_, text)| text.trim())
    }

    fn number(self, key: &str) -> Option<i64> {
        parse_dynamic_number(key, self.value(key)?)
    }

    fn boolean(self, key: &str) -> Option<bool> {
        self.value(key).map(is_true)
    }

    /// The effective `kraftd.audit.records`. Unlike other configs, a static `true` wins, so that no
    /// administrator of the cluster can change it unrecorded.
    pub fn has_audit_records(self) -> bool {
        self.static_config.pins_audit_records() || self.dynamic(AUDIT_RECORDS).is_some_and(is_true)
    }

    /// The value of `kraftd.protections.enable`: whether the protections that change a leader, an
    /// ISR or a fencing are on by default. The config of an individual protection overrides it.
    pub fn protections_enabled(self) -> bool {
        self.boolean(PROTECTIONS).unwrap_or(true)
    }

    /// Whether the protection with the config `key` is off only because that config is not set, and
    /// `kraftd.protections.enable` is false.
    pub fn is_off_by_opt_out(self, key: &str) -> bool {
        !self.protections_enabled() && self.value(key).is_none()
    }

    /// The names and values of the explicitly set configs that make elections differ from those of
    /// the Java controller.
    pub fn configs_departing_from_kafka(self) -> impl Iterator<Item = (&'static str, &'a str)> {
        let configs = [
            (COMPARE_MS, self.compare_ms() > 0),
            (CRASH_DETECTION, self.detects_crashes()),
            (TRUSTED_DISKS, self.holds_replaced_disks()),
            (
                SICK_ACTION,
                self.sick_action() == SickBrokerAction::Failover,
            ),
            (SHUTDOWN_GUARD, self.shutdown_guard_ms() > 0),
            (DEMOTED, self.demoted().ids().next().is_some()),
        ];

        let active = configs.into_iter().filter(|(_, is_on)| *is_on);
        active.filter_map(move |(key, _)| Some((key, self.value(key)?)))
    }

    /// The brokers in `kraftd.demoted.brokers`, which lead only if no healthy replica can.
    pub fn demoted(self) -> BrokerList<'a> {
        BrokerList(self.value(DEMOTED))
    }

    /// The brokers that the controller has put in quarantine as sick. `kraftd.sick.brokers` exists
    /// only as a dynamic config.
    pub fn sick_brokers(image: &'a Image) -> BrokerList<'a> {
        BrokerList(own::stored_default(image, SICK_BROKERS))
    }

    pub fn sick_action(self) -> SickBrokerAction {
        SickBrokerAction::of(self.value(SICK_ACTION))
    }

    /// The brokers in `kraftd.trusted.disk.brokers`, whose replicas may lead from a new disk at
    /// once, as in Kafka.
    pub fn trusted_disks(self) -> BrokerList<'a> {
        if self.is_off_by_opt_out(TRUSTED_DISKS) {
            BrokerList(Some("*"))
        } else {
            BrokerList(self.value(TRUSTED_DISKS))
        }
    }

    /// Whether replicas on a replaced disk can be kept from leading, that is, not all brokers'
    /// disks are trusted.
    pub fn holds_replaced_disks(self) -> bool {
        !self.trusted_disks().is_wildcard()
    }

    /// How long an election waits for the answers in a log comparison; 0 turns comparisons off.
    pub fn compare_ms(self) -> u64 {
        if self.is_off_by_opt_out(COMPARE_MS) {
            0
        } else {
            self.configured_compare_ms()
        }
    }

    /// Whether the controller queries the brokers about their logs, for log comparisons or to
    /// detect sick brokers.
    pub fn sends_queries(self) -> bool {
        let needs_answers =
            !self.is_off_by_opt_out(COMPARE_MS) || self.sick_action() != SickBrokerAction::Off;
        needs_answers && self.configured_compare_ms() > 0
    }

    fn configured_compare_ms(self) -> u64 {
        let value = self.value(COMPARE_MS).and_then(|text| text.parse().ok());
        value.unwrap_or_else(|| self.static_config.compare_ms())
    }

    /// Whether the operator has set `kraftd.election.compare.ms`. An election then waits that long
    /// for every replica.
    pub fn has_explicit_compare_ms(self) -> bool {
        self.value(COMPARE_MS).is_some()
    }

    /// The longest time for which a controlled shutdown is delayed. 0 turns the shutdown guard off,
    /// and releases the brokers that are waiting.
    pub fn shutdown_guard_ms(self) -> u64 {
        self.number(SHUTDOWN_GUARD).map_or(0, i64::unsigned_abs)
    }

    pub fn disk_warn_percent(self) -> i64 {
        self.number(DISK_WARN).unwrap_or(90)
    }

    pub fn producers_warn_rate(self) -> u64 {
        self.number(PRODUCERS_WARN).map_or(100, i64::unsigned_abs)
    }

    /// Which topics allow unclean elections under this controller.
    pub fn unclean_elections(self) -> UncleanElections {
        let static_value = self.static_config.value(UNCLEAN_ELECTION_CONFIG);
        UncleanElections::resolve(self.image, self.static_config.node(), static_value)
    }

    pub fn detects_crashes(self) -> bool {
        self.boolean(CRASH_DETECTION)
            .unwrap_or_else(|| self.protections_enabled())
    }

    /// Whether the operator has explicitly enabled crash detection. It then also fences the exempt
    /// brokers early, although that can cost messages.
    pub fn detects_all_crashes(self) -> bool {
        self.boolean(CRASH_DETECTION) == Some(true)
    }
}

/// What the controller does about sick brokers: the values of `kraftd.sick.broker.action`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SickBrokerAction {
    Off,
    Report,
    Failover,
}

impl SickBrokerAction {
    /// Parses the config's value. A missing or unknown value means `report`.
    #[must_use]
    pub fn of(value: Option<&str>) -> Self {
        match value.map(str::trim) {
            Some("off") => Self::Off,
            Some("failover") => Self::Failover,
            _ => Self::Report,
        }
    }
}

/// The unparsed value of a config with a comma-separated list of broker ids; `None` if it is not
/// set.
#[derive(Clone, Copy, Debug, Default)]
pub struct BrokerList<'a>(pub Option<&'a str>);

impl BrokerList<'_> {
    /// Whether the config has any value, even an empty one.
    pub const fn is_set(self) -> bool {
        self.0.is_some()
    }

    /// Whether the list has the entry `*`, which stands for all brokers.
    pub fn is_wildcard(self) -> bool {
        let Self(value) = self;
        value.is_some_and(|list| list.split(',').any(|entry| entry.trim() == "*"))
    }

    /// The broker ids in the list. Entries that are not numbers, such as `*`, are skipped.
    pub fn ids(self) -> impl Iterator<Item = i32> {
        let Self(value) = self;
        value
            .into_iter()
            .flat_map(|list| list.split(','))
            .filter_map(|entry| entry.trim().parse().ok())
    }

    /// Whether the list has the entry `id` or `*`.
    pub fn contains(self, id: i32) -> bool {
        let Self(value) = self;
        let matches = |entry: &str| entry == "*" || entry.parse() == Ok(id);
        value.is_some_and(|list| list.split(',').map(str::trim).any(matches))
    }
}
