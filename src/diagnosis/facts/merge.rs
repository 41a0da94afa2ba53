//! Combines what this process has measured at a broker with what the quorum's leader has reported.

use super::broker::BrokerFacts;
use super::fact::Fact;
use super::readings::Disk;

/// How long a process must have measured to have its own growth rates. Before that, it may have
/// only one sample of each disk.
const MEASURING_MS_FOR_RATE_MIN: u64 = 2_000;

/// Adds the `reported` facts about a broker to the `local` ones.
pub(super) fn merge(local: &mut BrokerFacts, reported: BrokerFacts) {
    local.run = local.run.or(reported.run);

    if reported.is_replication_measured() {
        local.replication = reported.replication;
    } else {
        local.replication.replace_if_better(reported.replication);
    }

    // The local disk usage is newer, but the longer measurement has the better growth rates.
    if local.measured_for_ms < reported.measured_for_ms
        && let Fact::Known(disks) = &mut local.disks
        && let Some(reported_disks) = reported.disks.value()
    {
        let has_local_rate = local.measured_for_ms > MEASURING_MS_FOR_RATE_MIN;
        for disk in disks {
            add_leader_measurements(disk, reported_disks, has_local_rate);
        }
    }
    local.disks.replace_if_better(reported.disks);
    local.directory_count = local.directory_count.or(reported.directory_count);
    if local.nearly_full_disks.is_empty() {
        local.nearly_full_disks = reported.nearly_full_disks;
    }

    local.settings.replace_if_better(reported.settings);
    local.has_authorizer = local.has_authorizer.or(reported.has_authorizer);
    local.service.replace_if_better(reported.service);
    local.metadata_progress = local.metadata_progress.or(reported.metadata_progress);
    local.port_symptom = local.port_symptom.or(reported.port_symptom);
    if local.controllers_property_if_cut_off.is_none() {
        local.controllers_property_if_cut_off = reported.controllers_property_if_cut_off;
    }

    local
        .new_connection
        .replace_if_better(reported.new_connection);
    local.certificate.replace_if_worse(reported.certificate);
    // A JVM pauses only now and then, so one quick response does not refute a slow one.
    local.slow_response.replace_if_worse(reported.slow_response);

    local
        .stalled_coordinators
        .replace_if_longer(reported.stalled_coordinators);
    local
        .hanging_transactions
        .replace_if_longer(reported.hanging_transactions);

    // A complete local comparison is newer, which matters just after a fix.
    if local.config_differences.gap().is_some() {
        local
            .config_differences
            .replace_if_longer(reported.config_differences);
    }

    local.measured_for_ms = local.measured_for_ms.max(reported.measured_for_ms);
}

/// Adds the growth rates and topic sizes from the quorum leader's longer measurement to a locally
/// measured `disk`. `has_local_rate` says whether this process has measured a growth rate itself.
fn add_leader_measurements(disk: &mut Disk, reported_disks: &[Disk], has_local_rate: bool) {
    let Some(reported_disk) = reported_disks
        .iter()
        .find(|reported_disk| reported_disk.paths == disk.paths)
    else {
        return;
    };
    disk.lasting_rate = reported_disk.lasting_rate;

    // Prefer the leader's rate, which is averaged over a minute. Keep a local rate that is very
    // different, because the growth has then just begun or ended, unless the leader saw an urgent
    // volume that does not grow.
    let is_urgent_without_growth = reported_disk.rate == 0 && !reported_disk.topics.is_empty();
    let similar_rates = reported_disk.rate / 2..reported_disk.rate.saturating_mul(3) / 2;
    if !has_local_rate || is_urgent_without_growth || similar_rates.contains(&disk.rate) {
        disk.rate = reported_disk.rate;
    }

    if disk.topics.is_empty() {
        disk.topics.clone_from(&reported_disk.topics);
    }
}
