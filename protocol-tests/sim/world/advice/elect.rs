//! The operator runs `kraftd elect --execute`, with the product's choice and steps.

use kraftd::advice::PartitionName;
use kraftd::advice::elect::{
    Admin, Case, Obstacle, Options, Outcome, Refusals, Reorder, Restored, execute,
};
use kraftd::advice::remedy::Action;
use kraftd::controller::Request;
use kraftd::image::{ConfigResource, Image};
use kraftd::keys::DEMOTED;
use kraftd::types::{Failure, NodeId};

use crate::brokers::FIRST;
use crate::clients::remedies;
use crate::laws::advice_followed;
use crate::world::World;

struct Command<'a>(&'a mut World, &'a Action);

impl Command<'_> {
    /// A refusal breaks a law.
    fn send(&mut self, request: (i16, Request)) -> Option<String> {
        let answer = self.0.send_and_wait(request)?;
        advice_followed::accepted(self.1, &answer);
        None
    }
}

impl Admin for Command<'_> {
    fn read(&mut self) -> Result<Image, Failure> {
        Ok(self.0.laws.images.newest().clone())
    }

    fn save(&mut self, lists: &[Reorder]) -> Result<(), Failure> {
        lists
            .iter()
            .for_each(|_| self.0.count("elect reorders replicas"));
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
    pub(super) fn run_elect(&mut self, action: &Action, topic: &str, allows_unanswered: bool) {
        let options = Options {
            allows_unanswered,
            // The command names this flag itself.
            allows_empty: true,
            ..Options::default()
        };
        let mut cases = self.with_subject(|world, subject| {
            let image = world.laws.images.newest();
            let offline = image
                .partitions_without_leader()
                .filter(|it| it.0.name() == topic);
            Vec::from_iter(offline.map(|found @ (topic, index, it)| {
                Case::new(&subject, found, options, |id| {
                    let broker = &world.brokers[(id - FIRST) as usize];
                    let end = broker.log_end((topic.id(), index.0), it.leader_epoch());
                    let answer = broker
                        .has_open_ports()
                        .then_some(end)
                        .ok_or_else(|| "no connection".into());
                    image.broker(NodeId(id))?.is_active().then_some(answer)
                })
            }))
        });
        let (then, mut restored) = (self.laws.images.newest().clone(), Restored::default());
        execute(&mut Command(self, action), &then, &mut cases, &mut restored)
            .expect("no request fails");
        advice_followed::elected(&cases, &restored);
        // The command names this remedy itself.
        let is_demoted = |it: &Case| matches!(it.outcome, Outcome::Skipped(Obstacle::Demoted(_)));
        if cases.iter().any(is_demoted) {
            self.command(&Action::DeleteConfigs(
                ConfigResource::all_brokers(),
                vec![DEMOTED.into()],
            ));
        }
    }
}
