//! SIGTERM to the controllers, alone and together with the brokers.

use super::World;

/// The handover and the closing of the disk.
const STOP_MS: u64 = 300;
/// From the last broker's signal until all controllers have ended: some heartbeats, but no timeout.
const LAST_BROKER_MS: u64 = 3_000;

impl World {
    pub(super) fn stop_everything(&mut self) {
        for _ in 0..self.config.voters {
            let leader = self.leader_now();
            self.hosts[leader].stays_down = true;
            self.terminate(leader);
            let has_ended = |world: &Self| !world.hosts[leader].is_up();
            let is_in_time = self.run_until(self.now + 1_000 + STOP_MS, has_ended);
            invariant!(is_in_time, "a controller stays although no broker stops");
            self.start_again(leader);
            self.until_all_follow();
        }

        // With the last delay, one broker never gets its signal.
        for last_delay_ms in [0, 1_500, 3_000, 6_000, 20_000] {
            self.stop_with_the_brokers(last_delay_ms);
            (0..self.hosts.len()).for_each(|at| self.start_again(at));
            self.until_leader("a leader after the stop", None);
            self.until_all_follow();
            (0..self.brokers.len()).for_each(|at| self.bring_back(at));
            self.until_cluster("unfenced brokers", Self::are_brokers_unfenced);
            self.until_in_sync();
        }
    }

    /// The first broker gets its signal with the controllers, and the others after these times.
    fn stop_with_the_brokers(&mut self, last_delay_ms: u64) {
        let signalled_at = self.now;
        for at in 0..self.hosts.len() {
            self.hosts[at].stays_down = true;
            self.terminate(at);
        }

        let is_last_in_time = last_delay_ms < 9_000;
        let middle_delay_ms = self.rng.brokers.below(last_delay_ms.min(6_000) + 1);
        self.begin_shutdown(0);
        self.wait(middle_delay_ms);
        self.begin_shutdown(1);
        if is_last_in_time {
            self.wait(last_delay_ms - middle_delay_ms);
            self.begin_shutdown(2);
        }

        let have_all_ended = |world: &Self| world.hosts.iter().all(|host| !host.is_up());
        let limit_ms = 9_000.min(last_delay_ms + LAST_BROKER_MS);
        let is_in_time = self.run_until(signalled_at + limit_ms, have_all_ended);
        invariant!(is_in_time, "a controller needs over {limit_ms} ms to stop");

        // The last response may still be on its way.
        self.wait(STOP_MS);
        for broker in &self.brokers[..2 + usize::from(is_last_in_time)] {
            let is_clean = broker.session.is_none() && broker.clean_epoch >= 0;
            invariant!(is_clean, "broker {} has not stopped cleanly", broker.id);
        }
    }
}
