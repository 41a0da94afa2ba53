//! The values of kraftd's own keys. The controller and the advice resolve them only here, so both
//! come to the same result.

use crate::controller::configs::topic::Layers;
use crate::controller::configs::{number, own};
use crate::controller::settings::DEFAULT_COMPARE_MS;
use crate::controller::{Settings, View};
use crate::image::Image;
use crate::keys::{
    COMPARE_MS, CRASH_DETECTION, DEMOTED, DISK_WARN, PRODUCERS_WARN, PROTECTIONS, SHUTDOWN_GUARD,
    SICK_ACTION, SICK_BROKERS, TRUSTED_DISKS,
};
use crate::types::NodeId;

/// The file of the active controller, or what that controller has reported of its file.
pub trait StaticConfigSource {
    fn node(&self) -> Option<NodeId>;

    fn value(&self, key: &str) -> Option<&str>;

    fn compare_ms(&self) -> u64 {
        DEFAULT_COMPARE_MS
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
        self.compare_ms
    }
}

/// Each method reads its key when it is called: a heartbeat needs few of them.
#[derive(Clone, Copy)]
pub struct SafeguardPolicy<'a> {
    pub image: &'a Image,
    file: &'a dyn StaticConfigSource,
}

impl<'a> SafeguardPolicy<'a> {
    pub fn resolve(image: &'a Image, file: &'a dyn StaticConfigSource) -> Self {
        Self { image, file }
    }

    pub fn of(view: &View<'a>) -> Self {
        Self::resolve(view.image, view.settings)
    }

    /// A valid dynamic value, or else that of the file.
    pub fn value(self, key: &str) -> Option<&'a str> {
        self.dynamic(key)
            .or_else(|| self.file.value(key).map(str::trim))
    }

    pub fn dynamic(self, key: &str) -> Option<&'a str> {
        let mut values = Layers::of_broker(self.image, self.file.node()).lookup(key);
        values.next().map(|(_, text)| text.trim())
    }

    fn flag(self, key: &str) -> Option<bool> {
        // As Java trims, and as the validation does.
        let text = self.value(key)?.trim_matches(|letter| letter <= ' ');
        Some(text.eq_ignore_ascii_case("true"))
    }

    /// Whether the safeguards that change a leader, an ISR or a fencing are on by default. The key
    /// of a single safeguard overrides this default.
    pub fn protections_enabled(self) -> bool {
        self.flag(PROTECTIONS).unwrap_or(true)
    }

    /// Whether the safeguard of this key is off only because of `kraftd.protections.enable`.
    pub fn is_off_by_opt_out(self, key: &str) -> bool {
        !self.protections_enabled() && self.value(key).is_none()
    }

    /// The keys that are set, and with which elections differ from Java's.
    pub fn configs_departing_from_kafka(self) -> impl Iterator<Item = (&'static str, &'a str)> {
        let all = [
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
        let active = all.into_iter().filter(|(_, is_on)| *is_on);
        active.filter_map(move |(key, _)| Some((key, self.value(key)?)))
    }

    pub fn demoted(self) -> BrokerList<'a> {
        BrokerList(self.value(DEMOTED))
    }

    /// The brokers whose leaders the controller has moved away. No file has this key.
    pub fn sick_brokers(image: &'a Image) -> BrokerList<'a> {
        BrokerList(own::stored(image, SICK_BROKERS))
    }

    pub fn sick_action(self) -> SickBrokerAction {
        SickBrokerAction::of(self.value(SICK_ACTION))
    }

    pub fn trusted_disks(self) -> BrokerList<'a> {
        match self.is_off_by_opt_out(TRUSTED_DISKS) {
            true => BrokerList(Some("*")),
            false => BrokerList(self.value(TRUSTED_DISKS)),
        }
    }

    /// Whether the new disk of any broker can be kept from leading.
    pub fn holds_replaced_disks(self) -> bool {
        self.trusted_disks().0 != Some("*")
    }

    /// The longest wait of a doubtful election; 0 turns the comparison off.
    pub fn compare_ms(self) -> u64 {
        match self.is_off_by_opt_out(COMPARE_MS) {
            true => 0,
            false => self.configured_compare_ms(),
        }
    }

    /// Whether the controller queries the brokers, if only for its reports.
    pub fn sends_queries(self) -> bool {
        let has_use =
            !self.is_off_by_opt_out(COMPARE_MS) || self.sick_action() != SickBrokerAction::Off;
        has_use && self.configured_compare_ms() > 0
    }

    fn configured_compare_ms(self) -> u64 {
        let value = self.value(COMPARE_MS).and_then(|text| text.parse().ok());
        value.unwrap_or_else(|| self.file.compare_ms())
    }

    /// Whether the operator has set that time, which then applies to every replica.
    pub fn has_explicit_compare_ms(self) -> bool {
        self.value(COMPARE_MS).is_some()
    }

    /// The longest hold of a shutdown; 0 turns the guard off, and releases held brokers.
    pub fn shutdown_guard_ms(self) -> u64 {
        let value = self
            .value(SHUTDOWN_GUARD)
            .and_then(|text| number(SHUTDOWN_GUARD, text));
        value.map_or(0, i64::unsigned_abs)
    }

    pub fn disk_warn_percent(self) -> i64 {
        self.value(DISK_WARN)
            .and_then(|text| number(DISK_WARN, text))
            .unwrap_or(90)
    }

    pub fn producers_warn_rate(self) -> u64 {
        self.value(PRODUCERS_WARN)
            .and_then(|text| number(PRODUCERS_WARN, text))
            .map_or(100, i64::unsigned_abs)
    }

    pub fn detects_crashes(self) -> bool {
        self.flag(CRASH_DETECTION)
            .unwrap_or_else(|| self.protections_enabled())
    }

    /// Whether the operator has chosen the early fencing, also where it can cost messages.
    pub fn detects_all_crashes(self) -> bool {
        self.flag(CRASH_DETECTION) == Some(true)
    }
}

/// The values of `kraftd.sick.broker.action`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SickBrokerAction {
    Off,
    Report,
    Failover,
}

impl SickBrokerAction {
    #[must_use]
    pub fn of(value: Option<&str>) -> Self {
        match value.map(str::trim) {
            Some("off") => Self::Off,
            Some("failover") => Self::Failover,
            _ => Self::Report,
        }
    }
}

/// The value of a key with broker ids.
#[derive(Clone, Copy, Debug, Default)]
pub struct BrokerList<'a>(pub Option<&'a str>);

impl BrokerList<'_> {
    pub const fn is_set(self) -> bool {
        self.0.is_some()
    }

    pub fn ids(self) -> impl Iterator<Item = i32> {
        self.0
            .into_iter()
            .flat_map(|it| it.split(','))
            .filter_map(|it| it.trim().parse().ok())
    }

    pub fn contains(self, id: i32) -> bool {
        let matches = |entry: &str| entry == "*" || entry.parse() == Ok(id);
        self.0
            .is_some_and(|it| it.split(',').map(str::trim).any(matches))
    }
}
