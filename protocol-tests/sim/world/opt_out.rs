//! An operator keeps trying `kraftd.protections.enable=false` while a partition is offline.

use kraftd_core::image::ConfigResource;
use kraftd_core::keys::{COMPARE_MS, PROTECTIONS};

use super::World;
use super::link::{Call, Caller};
use crate::clients::admin;

impl World {
    pub(super) fn opt_out_while_offline(&mut self) {
        let [first, second, third] = self.order();
        let messages = self.acknowledge_more(first);
        // The election waits for the answer of the intact replica.
        self.crash_in_turn(&[third, second, first]);
        self.cut_tail(first, 1);
        self.queries
            .mute_until
            .insert(self.brokers[second].id, u64::MAX);
        self.start_in_turn(&[second, first]);
        self.insist_across_a_failover();
        self.queries.mute_until.clear();
        self.until_all_kept(first, &messages);
        // Only the hold protects the partition.
        self.set_default(COMPARE_MS, Some("0"));
        self.crash_in_turn(&[third, second, first]);
        self.brokers[first].lose_disks(&mut self.queries.rng, &mut self.invariants.messages);
        self.start_in_turn(&[second, first]);
        self.insist_across_a_failover();
        self.request_unclean_elections(60_000);
        self.until_all_kept(first, &messages);
    }

    /// The next leader gets the request as its first event.
    fn insist_across_a_failover(&mut self) {
        self.insist();
        let old = self.leader_now();
        self.keep_down(old);
        self.until_leader("the next leader", Some(old));
        self.insist();
        self.start_again(old);
        self.until_all_follow();
    }

    fn insist(&mut self) {
        for _ in 0..5 {
            let change = [(PROTECTIONS, Some("false"))];
            let (version, request) = admin::change(&ConfigResource::all_brokers(), change);
            self.call_arrived(Call::new(
                Caller::Absent,
                self.leader_now(),
                version,
                request,
            ));
            self.wait(100);
            let mut stored = self.invariants.images.newest().configs();
            invariant!(
                stored.all(|(_, _, settings)| settings.get(PROTECTIONS).is_none()),
                "the protections are off, although a partition needs them"
            );
        }
    }
}
