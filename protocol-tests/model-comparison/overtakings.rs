//! An invariant without an exception: an early fencing never overtakes the fencing of a host that
//! has died before the crash. That host may have lost its page cache, and would become the last
//! leader in place of the crashed broker, whose log is intact.

use kraftd_core::types::NodeId;

use crate::broker::Broker;
use crate::controller::EarlyFencing;

pub(crate) fn overtakes_dead_host(fencing: &EarlyFencing, brokers: &[Broker; 3]) -> bool {
    let crash = brokers[fencing.broker.0 as usize - 1].death;

    brokers.iter().any(|other| {
        let Some(death) = other.death.filter(|death| death.is_of_host) else {
            return false;
        };
        let registered = fencing.image.broker(NodeId(other.id)).expect("registered");
        let is_unfenced = registered.epoch.0 == death.epoch && !registered.fenced;
        is_unfenced && crash.is_none_or(|crash| death.time < crash.time)
    })
}
