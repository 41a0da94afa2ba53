//! The operator runs `kraftd elect --execute`, with the product's choice and steps.

use std::collections::BTreeMap;

use kraftd_common::Failure;
use kraftd_core::controller::Request;
use kraftd_core::image::{ConfigResource, FoundPartition, Image};
use kraftd_core::keys::DEMOTED;
use kraftd_core::types::NodeId;
use kraftd_diagnosis::PartitionName;
use kraftd_diagnosis::elect::{
    Admin, LogQueryResult, Obstacle, Options, Outcome, PartitionElection, Refusals, Reorder,
    RestoreResult, execute, first_query, next_queries,
};
use kraftd_diagnosis::remedies::Action;
use kraftd_harness::random_requests::SPARED;

use crate::brokers::FIRST;
use crate::clients::remedies;
use crate::invariants::advice_followed;
use crate::world::World;

struct Command<'a> {
    world: &'a mut World,
    action: &'a Action,
    /// The state for which the command has made its plan.
    planned: Image,
}

impl Command<'_> {
    /// The invariant judges a refusal.
    fn send(&mut self, request: (i16, Request)) -> Option<String> {
        self.world.send_remedy(self.action, &self.planned, request);
        None
    }
}

impl Admin for Command<'_> {
    fn read(&mut self) -> Result<Image, Failure> {
        Ok(self.world.invariants.images.newest().clone())
    }

    fn save(&mut self, lists: &[Reorder]) -> Result<(), Failure> {
        lists
            .iter()
            .for_each(|_| self.world.count("elect reorders replicas"));
        Ok(())
    }

    fn reassign(&mut self, targets: &[(&PartitionName, Vec<i32>)]) -> Result<Refusals, Failure> {
        let requests = targets
            .iter()
            .map(|(it, ids)| remedies::reassign(&it.topic, it.index, ids));
        Ok(requests.map(|it| self.send(it)).collect())
    }

    fn elect_unclean(&mut self, partitions: &[&PartitionName]) -> Result<Refusals, Failure> {
        let requests = partitions.iter().map(|it| remedies::elect_unclean(it));
        Ok(requests.map(|it| self.send(it)).collect())
    }
}

impl World {
    /// Those of the active brokers, after all rounds of questions.
    fn answers(&self, image: &Image, found: FoundPartition<'_>) -> BTreeMap<i32, LogQueryResult> {
        let (
            mut answers,
            FoundPartition {
                state: partition, ..
            },
        ) = (BTreeMap::<i32, LogQueryResult>::new(), found);
        let is_active = |id: &&i32| {
            image
                .broker(NodeId(**id))
                .is_some_and(|one| one.is_active())
        };
        let active = partition.replicas().iter().filter(is_active);
        let mut queries = Vec::from_iter(active.map(|id| (*id, first_query(found))));
        while !queries.is_empty() {
            for (id, query) in queries {
                let broker = &self.brokers[(id - FIRST) as usize];
                let replica = broker.replica_for(&query);
                let log = replica.and_then(|own| own.truth().answer(query.questions.as_deref()));
                let answer = broker.has_open_ports().then_some(log);
                answers.insert(id, answer.ok_or_else(|| "no connection".into()));
            }
            queries = next_queries(found, |id| answers.get(&id)?.as_ref().ok()?.as_ref().ok());
        }
        answers
    }

    /// The only replica in sync is dead, and Kafka would elect the shorter of the other two logs.
    pub(in crate::world) fn elect_the_best_replica(&mut self) {
        self.begin_watching();
        self.set_min_isr("1");

        let [leader, stale, best] = self.order();
        self.shut_down(stale);
        let messages = self.acknowledge_more(leader);
        self.shut_down(best);
        self.crash_in_turn(&[leader]);

        self.start_in_turn(&[stale, best]);
        self.until_cluster("open ports", |world| {
            [stale, best]
                .iter()
                .all(|at| world.brokers[*at].has_open_ports())
        });

        let partition = PartitionName {
            topic: SPARED.into(),
            index: 0,
        };
        let action = Action::ElectUnclean(partition, NodeId(self.brokers[best].id));
        self.run_elect(&action, SPARED, false);
        self.until_leading(best);
        self.until_all_kept(best, &messages);
    }

    pub(super) fn run_elect(&mut self, action: &Action, topic: &str, allows_unanswered: bool) {
        let options = Options {
            allows_unanswered,
            // The command names these flags itself.
            accepts_recommended: true,
            allows_empty: true,
            ..Options::default()
        };
        let mut cases = self.with_subject(|world, subject| {
            let image = world.invariants.images.newest();
            let offline = image
                .partitions_without_leader()
                .filter(|it| it.topic.name() == topic);
            Vec::from_iter(offline.map(|found| {
                let answers = world.answers(image, found);
                let case = |broker| {
                    let options = Options { broker, ..options };
                    PartitionElection::new(&subject, found, options, |id| answers.get(&id).cloned())
                };
                // The command asks the operator to name a broker.
                let named = answers.keys().map(|id| Some(*id));
                let mut cases = [None].into_iter().chain(named).map(case);
                let is_open = |case: &PartitionElection| {
                    use Obstacle::{BetterLogOn, OnlyRecommended, Undecided};
                    matches!(
                        case.outcome,
                        Outcome::Skipped(Undecided | OnlyRecommended | BetterLogOn(_))
                    )
                };
                cases
                    .find(|case| !is_open(case))
                    .unwrap_or_else(|| case(None))
            }))
        });
        let leader = self.hosts[self.leader_now()].raft().expect("a leader");
        let appended_end = leader.log_end();

        let (then, mut restored) = (
            self.invariants.images.newest().clone(),
            RestoreResult::default(),
        );
        execute(
            &mut Command {
                planned: self.invariants.images.newest().clone(),
                world: self,
                action,
            },
            &then,
            &mut cases,
            &mut restored,
        )
        .expect("no request fails");

        let images = &self.invariants.images;
        let decided = images.at(appended_end.min(images.end()));
        if let Some(event) = advice_followed::elected(&cases, &restored, decided) {
            self.count(event);
        }

        // The command names this remedy itself.
        let is_demoted =
            |it: &PartitionElection| matches!(it.outcome, Outcome::Skipped(Obstacle::Demoted(_)));
        if cases.iter().any(is_demoted) {
            self.command(&Action::DeleteConfigs(
                ConfigResource::all_brokers(),
                vec![DEMOTED.into()],
            ));
        }
    }
}
