//! While a broker sends heartbeats, the report of a directory that it has never named changes
//! nothing. It sends heartbeats if it is unfenced and has missed none, or for a whole session if a
//! heartbeat has followed the refusal of another process in the last 30 s.

use kraftd_core::image::Broker;
use kraftd_core::types::Uuid;

use super::decision::Requests;
use super::{Decision, Soft, model};

pub(crate) const REFUSED: &str = "directory of a second process refused";

pub(super) fn must_refuse(
    decision: &Decision<'_>,
    soft: &Soft,
    broker: &Broker,
    directory: Uuid,
) -> bool {
    let (key, none) = ((broker.id.0, broker.epoch.0), Requests::default());
    let (requests, settings) = (soft.requests.get(&key).unwrap_or(&none), decision.settings);
    let age = |at: &u64| decision.now.instant.0 - at;
    let has_second = requests.refusals[..requests.outlived]
        .iter()
        .any(|at| age(at) <= 30_000);
    let runs = soft
        .contacts
        .get(&key)
        .map(age)
        .is_some_and(|ms| match has_second {
            true => ms <= settings.session_timeout_ms,
            false => !broker.fenced && ms < settings.heartbeat_interval_ms * 3 / 2,
        });
    let is_own = model::is_online(broker, directory) || requests.failed.contains(&directory);
    runs && !is_own && directory.as_u128() >= 100
}
