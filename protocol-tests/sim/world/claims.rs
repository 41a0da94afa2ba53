//! Which replica keeps its claim to lead: a last leader that returns while an election waits does,
//! and a replica that a reassignment has removed does not.

use kafka_protocol::messages::{BrokerId, UnregisterBrokerRequest};
use kraftd_core::controller::Request;
use kraftd_core::types::NodeId;
use kraftd_core::types::features::ELR_VERSION;
use kraftd_harness::random_requests::SPARED;

use super::World;
use super::comparisons::Order;
use crate::clients::admin;

impl World {
    pub(super) fn change_claims(&mut self) {
        let order = self.order();
        if !self.config.cluster.has_elr {
            self.return_during_a_requested_election(order);
            self.administer(2, admin::upgrade(ELR_VERSION, 1));
            self.until_changed_after_an_election(|image| image.features().level(ELR_VERSION) > 0);
            self.until_in_sync();
        }

        self.erase_the_claim_of_a_returned_leader(order);
        self.unregister_a_returned_leader(order);
        self.forbid_unclean_elections_during_the_wait(order);
        self.crash_beside_one_other_replica(order);
        self.remove_the_last_leader(order);
        self.remove_an_eligible_replica(order);
    }

    /// The last leader returns after the upgrade, without its tail or on a new disk.
    pub(super) fn enable_elr_while_offline(&mut self) {
        let [first, second, third] = self.order();
        let messages = self.acknowledge_more(first);
        self.crash_in_turn(&[third, second, first]);
        self.administer(2, admin::upgrade(ELR_VERSION, 1));
        self.until_cluster("ELR", |world| {
            world
                .invariants
                .images
                .newest()
                .features()
                .level(ELR_VERSION)
                > 0
        });

        if self.queries.rng.below(2) == 0 {
            self.cut_tail(first, 1);
            self.start_in_turn(&[second, third, first]);
        } else {
            self.brokers[first].lose_disks(&mut self.queries.rng, &mut self.invariants.messages);
            self.start_in_turn(&[second, third, first]);
            self.until_answered(first);
            self.request_unclean_elections(60_000);
        }
        self.until_all_kept(first, &messages);
    }

    /// An unclean election of the second replica waits for the third, and the last leader returns.
    fn return_during_a_requested_election(&mut self, [first, second, third]: Order) {
        self.crash_in_turn(&[third, second, first]);
        self.start_in_turn(&[second]);
        self.request_unclean_elections(60_000);
        self.until_answered(second);
        self.start_in_turn(&[first]);
    }

    /// The request ends with its controller, so the next one has only the claims in the metadata.
    fn erase_the_claim_of_a_returned_leader(&mut self, order: Order) {
        self.return_during_a_requested_election(order);
        self.set_min_isr("1");
        self.resign(self.leader_now());
        self.until_in_sync();
        self.set_min_isr("2");
    }

    /// The last leader may have the longer log, but must not be elected just before it leaves.
    fn unregister_a_returned_leader(&mut self, order @ [first, ..]: Order) {
        self.return_during_a_requested_election(order);
        self.until_answered(first);
        self.wait(500);

        let id = self.brokers[first].id;
        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(id));
        self.administer(0, Request::UnregisterBroker(request));
        self.until_changed_after_an_election(|image| image.broker(NodeId(id)).is_none());

        self.stop_broker(first, -1);
        self.until_in_sync();
    }

    /// Only the default of the cluster allows the election that waits.
    fn forbid_unclean_elections_during_the_wait(&mut self, [first, second, third]: Order) {
        self.crash_in_turn(&[third, second, first]);
        self.set_default(admin::UNCLEAN, Some("true"));
        self.start_in_turn(&[second]);
        self.until_answered(second);

        self.set_default(admin::UNCLEAN, None);
        self.until_changed_after_an_election(|image| {
            let mut stored = image.configs();
            stored.all(|(_, _, configs)| configs.get(admin::UNCLEAN).is_none())
        });
        self.until_in_sync();
    }

    /// `crashes_fenced` judges the second crash, after which one replica would acknowledge alone.
    fn crash_beside_one_other_replica(&mut self, [_, second, third]: Order) {
        self.set_min_isr("1");
        self.shut_down(third);
        self.until_fenced(third, true);
        self.crash_in_turn(&[second]);
        self.until_in_sync();
        self.set_min_isr("2");
    }

    /// Only an added replica has stayed in sync, and a cancellation removes it while all are down.
    fn remove_the_last_leader(&mut self, [first, second, third]: Order) {
        self.reassign_to(&[first]);
        self.shut_down(third);
        self.reassign_to(&[first, second, third]);
        self.until_partition("an added replica", |partition| partition.isr().len() == 2);
        self.shut_down(first);
        self.shut_down(second);

        self.set_unclean_elections(Some("true"));
        self.administer(1, admin::reassign(SPARED, 0, None));
        self.until_partition("a cancellation", |partition| !partition.reassigning());
        self.set_unclean_elections(None);

        self.start_in_turn(&[first, second, third]);
        self.reassign_to(&[first, second, third]);
        self.until_in_sync();
    }

    /// The ISR stays below its minimum, so the ELR is never cleared. The replica that is added
    /// again cannot catch up before the leader stops.
    fn remove_an_eligible_replica(&mut self, [first, second, third]: Order) {
        self.set_min_isr("3");
        self.shut_down(second);
        self.reassign_to(&[first, third]);
        self.shut_down(third);

        self.brokers[second].apart_until = u64::MAX;
        self.start_in_turn(&[second]);
        self.reassign_to(&[first, second, third]);
        self.shut_down(first);
        self.brokers[second].apart_until = 0;
    }

    fn reassign_to(&mut self, target: &[usize]) {
        let ids = Vec::from_iter(target.iter().map(|at| self.brokers[*at].id));
        let replicas = ids.iter().copied().map(BrokerId).collect();
        self.administer(1, admin::reassign(SPARED, 0, Some(replicas)));
        self.until_partition("the new replicas", |partition| partition.replicas() == ids);
    }
}
